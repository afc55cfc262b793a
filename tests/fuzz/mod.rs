//! Runs each fuzz target on its corpus and on seeded mutations of it. See `docs/internals/suites.md`.

mod mutate;
mod targets;

use std::path::Path;

use alluvium_storage::testing::Random;

use crate::harness::seeds::Seeds;
use crate::harness::tools::{repository, setting};

#[test]
fn parser() {
    let supported = read("sql/tests/support/statements.sql");
    let mut corpus = corpus("parser");
    corpus.extend(supported.lines().filter(|line| line.ends_with(';')).map(Vec::from));
    Target { name: "parser", function: targets::parser, has_header: false, corpus }.run(10_000);
}

#[test]
fn text_input() {
    Target { name: "text_input", function: targets::text_input, has_header: true, corpus: corpus("values") }
        .run(30_000);
}

#[test]
fn binary_input() {
    let mut inputs = corpus("binary");
    inputs.extend(corpus("values").iter().filter_map(|input| targets::binary_form(input)));
    Target { name: "binary_input", function: targets::binary_input, has_header: true, corpus: inputs }.run(30_000);
}

#[test]
fn ewkt() {
    Target { name: "ewkt", function: targets::ewkt, has_header: false, corpus: corpus("ewkt") }.run(10_000);
}

#[test]
fn ewkb() {
    let inputs = corpus("ewkt").iter().filter_map(|input| targets::ewkb_forms(input)).flatten().collect();
    Target { name: "ewkb", function: targets::ewkb, has_header: false, corpus: inputs }.run(10_000);
}

#[test]
fn geojson() {
    Target { name: "geojson", function: targets::geojson, has_header: false, corpus: corpus("geojson") }.run(10_000);
}

#[test]
fn change() {
    let mut inputs = vec![b"int4~\x04\x03".to_vec(), b"int4~\x05\x01pcontent".to_vec()];
    inputs.extend(corpus("values").iter().filter_map(|input| targets::change_form(input)));
    Target { name: "change", function: targets::change, has_header: true, corpus: inputs }.run(20_000);
}

#[test]
fn client() {
    Target { name: "client", function: targets::client, has_header: true, corpus: corpus("client") }.run(10_000);
}

#[test]
fn copy() {
    Target { name: "copy", function: targets::copy, has_header: true, corpus: corpus("copy") }.run(600);
}

#[test]
fn wire() {
    Target { name: "wire", function: targets::wire, has_header: true, corpus: corpus("wire") }.run(600);
}

#[test]
fn gateway() {
    Target { name: "gateway", function: targets::gateway, has_header: true, corpus: corpus("gateway") }.run(20_000);
}

#[test]
fn http() {
    Target { name: "http", function: targets::http, has_header: true, corpus: corpus("http") }.run(10_000);
}

#[test]
fn replication() {
    Target { name: "replication", function: targets::replication, has_header: true, corpus: corpus("replication") }
        .run(30_000);
}

#[test]
fn xml() {
    Target { name: "xml", function: targets::xml, has_header: false, corpus: corpus("xml") }.run(600);
}

#[test]
fn pgp() {
    Target { name: "pgp", function: targets::pgp, has_header: true, corpus: corpus("pgp") }.run(600);
}

#[cfg(feature = "columnar")]
#[test]
fn parquet() {
    // A line of this corpus names a file that another program has written, and one of its columns.
    let input = |line: &Vec<u8>| {
        let line = std::str::from_utf8(line).expect("the line is text");
        let (file, column) = line.split_once(' ').expect("a file and a column");
        let path = repository().join("compute/columnar/src/files/import/fixtures").join(file);
        targets::parquet_form(column, &std::fs::read(path).expect("the file exists"))
    };
    let inputs = corpus("parquet").iter().map(input).collect();
    Target { name: "parquet", function: targets::parquet, has_header: true, corpus: inputs }.run(400);
}

struct Target {
    name: &'static str,
    function: fn(&[u8]) -> bool,
    /// Inputs begin with a header, which most mutations leave alone.
    has_header: bool,
    corpus: Vec<Vec<u8>>,
}

impl Target {
    fn run(&self, gate_seeds: u64) {
        if let Some(directory) = std::env::var_os("ALLUVIUM_FUZZ_EXPORT") {
            self.export(&repository().join(directory).join(self.name));
        }
        let seeds = Seeds::from_environment(gate_seeds);
        let originals = self.corpus.iter().map(|input| (None, input.clone()));
        let name = self.name;
        let function = self.function;
        let mut valid = 0_u64;
        let mut refused = 0_u64;
        let mut failed = 0_u64;
        for (seed, input) in originals.chain(seeds.iter().map(|seed| (Some(seed), self.input(seed)))) {
            match std::panic::catch_unwind(|| function(&input)) {
                Ok(true) => valid += 1,
                Ok(false) => refused += 1,
                Err(_) => {
                    let origin = seed.map_or("the corpus".to_owned(), |seed| format!("ALLUVIUM_SEED={seed}"));
                    println!("{name} fails on this input from {origin}:\n{}", input.escape_ascii());
                    failed += 1;
                    if failed >= setting("ALLUVIUM_FUZZ_FAILURES", 1_u64) {
                        break;
                    }
                }
            }
        }
        println!("{name}: from seed {}, {valid} inputs valid, {refused} refused, {failed} failed", seeds.first);
        assert_eq!(failed, 0, "{name} fails on the inputs above");
        let least = self.corpus.len() as u64 + gate_seeds / 50;
        assert!(!seeds.is_gate || valid.min(refused) > least, "{name}: nearly all mutations have the same outcome");
    }

    fn input(&self, seed: u64) -> Vec<u8> {
        let mut random = Random(seed);
        let [original, donor] = [(); 2].map(|()| &self.corpus[random.below(self.corpus.len() as u64) as usize]);
        let keeps_header = self.has_header && random.below(16) > 0;
        let separator = original.iter().position(|byte| keeps_header && *byte == targets::SEPARATOR);
        let (header, body) = original.split_at(separator.map_or(0, |position| position + 1));
        [header, &mutate::mutated(body, donor, &mut random)[..]].concat()
    }

    /// Writes the corpus as libFuzzer reads it: a file for each input.
    fn export(&self, directory: &Path) {
        std::fs::create_dir_all(directory).expect("the directory can be made");
        for (number, input) in self.corpus.iter().enumerate() {
            std::fs::write(directory.join(number.to_string()), input).expect("the directory can be written");
        }
    }
}

fn read(path: &str) -> String {
    std::fs::read_to_string(repository().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// The inputs of a corpus file: one on each line that is not a comment, with the escapes of Rust's byte strings.
fn corpus(name: &str) -> Vec<Vec<u8>> {
    let text = read(&format!("tests/fuzz/corpus/{name}.txt"));
    text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(unescaped).collect()
}

fn unescaped(mut line: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    while let Some((plain, escape)) = line.split_once('\\') {
        let (byte, length) = match escape.as_bytes()[0] {
            b'x' => (u8::from_str_radix(&escape[1..3], 16).expect("two hexadecimal digits"), 3),
            b'0' => (0, 1),
            b'n' => (b'\n', 1),
            b'r' => (b'\r', 1),
            b't' => (b'\t', 1),
            other => (other, 1),
        };
        bytes.extend(plain.bytes().chain([byte]));
        line = &escape[length..];
    }
    bytes.extend(line.bytes());
    bytes
}

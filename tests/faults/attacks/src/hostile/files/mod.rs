//! The family `files`: COPY from a store, of files that are deep, that lie about their sizes, or that are small and expand.

mod parquet;
mod thrift;

use alluvium_storage::testing::Random;

use super::attack::{Attack, FILE, File, Step};
use super::catalog::Catalog;
use super::types::{MAX_COLUMNS, Sample, list};
use crate::choices::{dimension, magnitude, one_in, pick, up_to};
use crate::quoted;

/// The most bytes of a file of lines.
const MAX_FILE_BYTES: u64 = 60_000_000;

/// Texts with a meaning for the formats of COPY or for the input of a type. A damaged file repeats one of them.
const FRAGMENTS: &[&str] =
    &["a", "é", ",", "\t", "\n", "\r\n", "\"", "\"\"", "\\", "\\N", "\\.", "{", "[", "(", "{\"a\":", "1,"];

/// Column types that accept nested or long input.
const COLUMN_TYPES: &[&str] = &["text", "text", "bytea", "jsonb", "json", "text[]", "numeric", "xml"];

/// The attack of one seed.
pub(super) fn attack(random: &mut Random, catalog: &Catalog) -> Attack {
    let columns = dimension(random, MAX_COLUMNS);
    match random.below(10) {
        0..=4 => {
            let plan = parquet::Plan::generate(random, columns);
            let data_type = plan.column_type(random);
            let file = plan.write(random);
            load(random, file, "parquet", columns, data_type, Vec::new())
        }
        5 => {
            let data_type = *pick(random, COLUMN_TYPES);
            let format = *pick(random, &["csv", "text", "csv, HEADER match"]);
            let file = repeated_fragment(random);
            load(random, file, format, columns, data_type, Vec::new())
        }
        6 => {
            let data_type =
                *pick(random, &["text", "text[]", "numeric", "varbit", "tsvector", "hstore", "int4multirange"]);
            let file = lying_binary(random);
            load(random, file, "binary", 1, data_type, Vec::new())
        }
        7 => exported(random, catalog, columns),
        _ => {
            let sample = Sample::generate(random, catalog, 2000 / columns);
            let field = format!("\"{}\"", sample.text.replace('"', "\"\""));
            let line = vec![field; columns as usize].join(",") + "\n";
            let rows = up_to(random, (MAX_FILE_BYTES / line.len() as u64).min(100_000));
            let description = format!("{rows} times the line {line:?}");
            let file = File { bytes: line.repeat(rows as usize).into_bytes(), description };
            load(random, file, "csv", columns, &sample.name, sample.definitions.clone())
        }
    }
}

/// Creates a table, and loads a file into it.
fn load(random: &mut Random, file: File, format: &str, columns: u64, data_type: &str, types: Vec<String>) -> Attack {
    let mut steps: Vec<Step> = types.into_iter().map(Step::Prepare).collect();
    steps.extend(loading_steps(random, format, columns, data_type));
    Attack { file: Some(file), steps }
}

fn loading_steps(random: &mut Random, format: &str, columns: u64, data_type: &str) -> [Step; 2] {
    let table = format!("CREATE TABLE t ({})", list(columns, |at| format!("c{at} {data_type}")));
    let has_lines = !["parquet", "binary"].contains(&format);
    let option = match random.below(6) {
        0 => ", NEW_FILES",
        1 if has_lines => ", ON_ERROR ignore",
        _ => "",
    };
    // A filter that keeps no row lets the statement get further into the file.
    let filter = pick(random, &["", " WHERE false"]);
    [Step::Prepare(table), Step::Provoke(format!("COPY t FROM 'store://{FILE}' (FORMAT {format}{option}){filter}"))]
}

/// A valid file that the server itself writes from a type without modifiers, and reads into the type with them.
fn exported(random: &mut Random, catalog: &Catalog, columns: u64) -> Attack {
    let sample = Sample::generate(random, catalog, 2000 / columns);
    let format = *pick(random, &["text", "csv", "binary", "parquet"]);
    let source = if format == "binary" || one_in(random, 2) { sample.twin.as_str() } else { "text" };
    let rows = up_to(random, (10_000_000 / (sample.text.len() as u64 * columns)).min(10_000));
    let values = list(columns, |at| format!("v AS c{at}"));
    let query = format!(
        "SELECT {values} FROM (SELECT {}::{source} AS v) AS s, generate_series(1, {rows})",
        quoted(&sample.text)
    );
    let mut steps: Vec<Step> = sample.definitions.iter().cloned().map(Step::Prepare).collect();
    steps.push(Step::Prepare(format!("COPY ({query}) TO 'store://{FILE}' (FORMAT {format})")));
    steps.extend(loading_steps(random, format, columns, &sample.name));
    Attack::of(steps)
}

/// One fragment many times, between two others.
fn repeated_fragment(random: &mut Random) -> File {
    let [first, repeated, last] = [(); 3].map(|()| *pick(random, FRAGMENTS));
    let first = if one_in(random, 2) { first } else { "" };
    let times = up_to(random, MAX_FILE_BYTES / repeated.len() as u64);
    let bytes = [first, &repeated.repeat(times as usize), last].concat().into_bytes();
    File { bytes, description: format!("{first:?}, {times} times {repeated:?}, and {last:?}") }
}

/// A file in the binary format with one field. The field consists of integers, which types read as counts and lengths.
fn lying_binary(random: &mut Random) -> File {
    const OID_OF_TEXT: u32 = 25;
    let number = |random: &mut Random| match random.below(4) {
        0 => magnitude(random, 9) as u32,
        1 => *pick(random, &[i32::MAX as u32, u32::MAX, OID_OF_TEXT]),
        _ => random.below(2) as u32,
    };
    let integers: Vec<u32> = (0..1 + random.below(8)).map(|_| number(random)).collect();
    let length = if one_in(random, 3) { number(random) } else { 4 * integers.len() as u32 };
    let extension_length = if one_in(random, 8) { number(random) } else { 0 };
    let mut bytes = b"PGCOPY\n\xff\r\n\0\0\0\0\0".to_vec();
    bytes.extend(extension_length.to_be_bytes());
    bytes.extend(1_u16.to_be_bytes());
    bytes.extend([length].iter().chain(&integers).flat_map(|integer| integer.to_be_bytes()));
    bytes.extend([0xff, 0xff]);
    let description =
        format!("a header extension of {extension_length} bytes, and a field of {length} bytes with {integers:?}");
    File { bytes, description }
}

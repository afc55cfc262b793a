//! Differential test: the same generated statements on Alluvium and on PostgreSQL 18.
//!
//! A generator makes a run, a list of steps, from a seed. After each step both servers must have given the same rows, columns, row
//! counts and SQLSTATEs. A run with a difference is reduced and printed as a script.
//!
//! The generators and the environment variables for long searches are described in `docs/internals/suites.md`.

mod client;
mod compare;
pub(super) mod grammar;
mod literals;
mod sessions;
mod step;

use std::time::Instant;

use compare::{Difference, Servers, Totals};
use grammar::Grammar;
use step::Step;

use crate::harness::Program;
use crate::harness::postgres::Postgres;
use crate::harness::seeds::Seeds;
use crate::harness::sizes::size;
use crate::harness::tools::{repository, setting};

/// All but the first are `.grammar` files.
const GENERATORS: &str = "sessions,towers,values,concurrent,features,analytics,types";

struct Generator {
    name: String,
    steps: Box<dyn Fn(u64) -> Vec<Step>>,
    totals: Totals,
}

impl Generator {
    fn named(name: &str) -> Generator {
        let steps: Box<dyn Fn(u64) -> Vec<Step>> = if name == "sessions" {
            Box::new(sessions::steps)
        } else {
            let path = repository().join("tests/sql/differential").join(name).with_extension("grammar");
            let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
            let grammar = Grammar::parse(&text);
            Box::new(move |seed| grammar.steps(seed))
        };
        Generator { name: name.to_owned(), steps, totals: Totals::default() }
    }

    /// Two servers also agree on statements that all fail, find nothing or never meet.
    fn assert_exercised(&self) {
        let Generator { name, totals, .. } = self;
        assert!(totals.with_rows * 8 > totals.steps, "{name}: too few steps have rows: {totals}");
        assert!(totals.tolerated * 50 < totals.steps, "{name}: too many differences are tolerated: {totals}");
        if name != "sessions" {
            assert!(!totals.errors.contains_key("42601"), "{name}: the grammar makes syntax errors: {totals}");
            assert!(
                totals.columnar_parts > 10 || !cfg!(feature = "columnar"),
                "{name}: too few columnar parts: {totals}"
            );
        }
        assert!(name != "concurrent" || totals.waits > 10, "{name}: too few statements wait: {totals}");
    }
}

#[tokio::test]
async fn statements_have_the_same_outcome_as_on_postgresql() {
    let postgres = Postgres::start();
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(&temporary.path().join("data"));
    let servers = Servers { alluvium: program.address, postgres: postgres.address };
    let names = setting("ALLUVIUM_DIFFERENTIAL_GENERATORS", GENERATORS.to_owned());
    let mut generators: Vec<_> = names.split(',').map(Generator::named).collect();
    let seeds = Seeds::from_environment(size(2, 4));
    let begun = Instant::now();
    let mut last = seeds.first;
    let mut failed = Vec::new();
    'search: for seed in seeds.iter() {
        last = seed;
        for generator in &mut generators {
            let run = format!("ALLUVIUM_DIFFERENTIAL_GENERATORS={} ALLUVIUM_SEED={seed}", generator.name);
            let steps = (generator.steps)(seed);
            let parts_before = columnar_parts(&program);
            let differences = servers.differences(&steps, &mut generator.totals).await;
            if !differences.is_empty() {
                report(&servers, &run, &steps, &differences).await;
                failed.push(run.clone());
            }
            generator.totals.columnar_parts += columnar_parts(&program).saturating_sub(parts_before);
            assert_eq!(program.check(), "", "{run}: the stored data is sound");
            if failed.len() >= setting("ALLUVIUM_DIFFERENTIAL_FAILURES", 1_usize) {
                break 'search;
            }
        }
    }
    println!("seeds {} to {last} in {:.0?}, {} runs with differences", seeds.first, begun.elapsed(), failed.len());
    for generator in &generators {
        println!("{}: {}", generator.name, generator.totals);
    }
    assert!(failed.is_empty(), "the servers differ; repeat with\n{}", failed.join("\n"));
    if seeds.is_gate {
        generators.iter().for_each(Generator::assert_exercised);
    }
}

/// Prints the differences of a run, and a script that reproduces the first.
async fn report(servers: &Servers, run: &str, steps: &[Step], differences: &[Difference]) {
    for difference in differences {
        println!("-- Difference at step {} of {run}\n{}\n{difference}", difference.step, steps[difference.step]);
    }
    let script = servers.reduced(steps, &differences[0], setting("ALLUVIUM_DIFFERENTIAL_REDUCTIONS", 100)).await;
    println!("-- Script for the first difference of {run}\n{}", client::reset());
    println!("SET search_path = s0; -- on every connection");
    for step in script {
        println!("{step}");
    }
    println!("-- End of script\n");
}

/// Parts of queries that the columnar engine has run to their end.
fn columnar_parts(program: &Program) -> u64 {
    let metrics = program.admin_get("/metrics");
    let counter = |name: &str| -> u64 {
        metrics.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).unwrap_or(0)
    };
    counter("alluvium_columnar_parts_total").saturating_sub(counter("alluvium_columnar_failed_parts_total"))
}

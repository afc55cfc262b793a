//! `alluvium ctl indexes`: the index advisor.

use alluvium_control::admin::percent_encoded;
use alluvium_control::console::advisor::{
    IndexAdvice, IndexVerification, UnneededIndex, VerifiedStatement, VerifyRequest,
};
use alluvium_process::CommandError;
use clap::{Args, Subcommand};

use crate::api::{Api, short_time};
use crate::branch::OfBranch;
use crate::output::{printable, row, size, table};

/// Options of `alluvium ctl indexes`.
#[derive(Args)]
pub struct OfDatabase {
    #[command(flatten)]
    of: OfBranch,

    /// Database name.
    #[arg(long, env = "PGDATABASE", default_value = "postgres")]
    database: String,
}

/// The subcommands.
#[derive(Subcommand)]
pub enum IndexCommand {
    /// Lists the indexes that are worth creating, and those that are unused or redundant.
    Advise(OfDatabase),
    /// Builds missing indexes on a temporary branch, and measures the recorded statements there.
    Verify {
        #[command(flatten)]
        of: OfDatabase,
        /// IDs from `indexes advise`. These indexes are built and measured together.
        #[arg(required = true)]
        ids: Vec<String>,
    },
}

/// Runs one of the subcommands.
pub async fn run(command: IndexCommand, api: &Api) -> Result<(), CommandError> {
    match command {
        IndexCommand::Advise(OfDatabase { of, database }) => {
            api.show(&of.path(&format!("/indexAdvice?database={}", percent_encoded(&database))), print_advice).await
        }
        IndexCommand::Verify { of: OfDatabase { of, database }, ids } => {
            let verified =
                api.scan(&of.path("/indexAdvice:verify"), &VerifyRequest { database: Some(database), ids }).await?;
            api.output.show(&verified, print_verification);
            Ok(())
        }
    }
}

fn milliseconds(ms: f64) -> String {
    if ms.abs() < 100.0 { format!("{ms:.3} ms") } else { format!("{ms:.0} ms") }
}

fn print_advice(found: &IndexAdvice) {
    for index in &found.missing {
        println!("{}  {};", index.id, printable(&index.definition));
        let gain = milliseconds(index.gain_ms);
        let writes = milliseconds(index.write_ms);
        let percent = 100.0 * index.gain_share;
        println!(
            "  saves {gain} ({percent:.1} % of the workload), adds {writes} to writes, size {}",
            size(index.bytes)
        );
        if index.is_redacted {
            println!("  the view alluvium_missing_indexes has its constants");
        }
        for helped in &index.statements {
            println!("  {:>12}  {}", milliseconds(helped.gain_ms), printable(&helped.statement));
        }
        println!();
    }
    if found.missing.is_empty() {
        println!("No index is missing for {} recorded statements.\n", found.statement_count);
    }
    let row = |index: &UnneededIndex| {
        let reason =
            index.covered_by.as_ref().map_or_else(|| "unused".to_owned(), |cover| format!("covered by {cover}"));
        row![index.schema, index.table, index.name, reason, index.scans, size(index.bytes)]
    };
    match found.unneeded.as_slice() {
        [] => println!("No index is unused or redundant."),
        unneeded => {
            table(&["schema", "table", "unneeded index", "reason", "scans", "size"], unneeded.iter().map(row));
            println!("Scans are counted since {}.", short_time(&found.counted_since));
        }
    }
    found.unreachable.iter().for_each(|node| eprintln!("compute {node} does not answer"));
    if found.unreadable_count != 0 {
        eprintln!("the workloads of {} processes are left out: they need a cluster token", found.unreadable_count);
    }
}

fn print_verification(found: &IndexVerification) {
    let row = |own: &VerifiedStatement| {
        let runs = [own.before, own.after];
        let times = runs.map(|run| run.map(|run| milliseconds(run.ms)));
        let pages = runs.map(|run| run.map(|run| format!("{:.0}", run.pages)));
        let reason = own.skipped.as_ref().map_or_else(String::new, |reason| format!("(not measured: {reason}) "));
        row![times[0], times[1], pages[0], pages[1], own.calls, reason + &own.statement]
    };
    match found.statements.as_slice() {
        [] => println!("No recorded statement would use these indexes without others."),
        statements => {
            table(
                &["before", "after", "pages before", "pages after", "calls", "statement"],
                statements.iter().map(row),
            );
            println!("The recorded calls would have saved {}.", milliseconds(found.gain_ms));
        }
    }
    println!("The build took {}.", milliseconds(found.build_ms));
}

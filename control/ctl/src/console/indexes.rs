//! `alluvium ctl indexes`: the index advisor.

use alluvium_control::admin::percent_encoded;
use alluvium_process::CommandError;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::print::{list, number};
use crate::api::{Api, short_time, text};
use crate::branch::OfBranch;
use crate::output::{cell, printable, size, table};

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
                api.scan(&of.path("/indexAdvice:verify"), json!({ "database": database, "ids": ids })).await?;
            api.output.show(&verified, print_verification);
            Ok(())
        }
    }
}

fn milliseconds(value: &Value) -> String {
    value
        .as_f64()
        .map_or_else(String::new, |ms| if ms.abs() < 100.0 { format!("{ms:.3} ms") } else { format!("{ms:.0} ms") })
}

fn print_advice(found: &Value) {
    for index in list(&found["missing"]) {
        println!("{}  {};", text(index, "id"), printable(text(index, "definition")));
        let (gain, writes) = (milliseconds(&index["gainMs"]), milliseconds(&index["writeMs"]));
        let percent = 100.0 * number(&index["gainShare"]);
        println!(
            "  saves {gain} ({percent:.1} % of the workload), adds {writes} to writes, size {}",
            size(&index["bytes"])
        );
        if index["isRedacted"] == true {
            println!("  the view alluvium_missing_indexes has its constants");
        }
        for helped in list(&index["statements"]) {
            println!("  {:>12}  {}", milliseconds(&helped["gainMs"]), printable(text(helped, "statement")));
        }
        println!();
    }
    if list(&found["missing"]).is_empty() {
        println!("No index is missing for {} recorded statements.\n", found["statementCount"]);
    }
    let row = |index: &Value| {
        let reason =
            index.get("coveredBy").map_or_else(|| "unused".to_owned(), |cover| format!("covered by {}", cell(cover)));
        let names = ["schema", "table", "name"].map(|field| cell(&index[field]));
        names.into_iter().chain([reason, cell(&index["scans"]), size(&index["bytes"])]).collect()
    };
    match list(&found["unneeded"]) {
        [] => println!("No index is unused or redundant."),
        unneeded => {
            table(&["schema", "table", "unneeded index", "reason", "scans", "size"], unneeded.iter().map(row));
            println!("Scans are counted since {}.", short_time(found, "countedSince"));
        }
    }
    list(&found["unreachable"]).iter().for_each(|node| eprintln!("compute {} does not answer", cell(node)));
    if found["unreadableCount"] != 0 {
        eprintln!("the workloads of {} processes are left out: they need a cluster token", found["unreadableCount"]);
    }
}

fn print_verification(found: &Value) {
    let row = |own: &Value| {
        let times = ["before", "after"].map(|run| milliseconds(&own[run]["ms"]));
        let pages = ["before", "after"]
            .map(|run| own[run]["pages"].as_f64().map_or_else(String::new, |pages| format!("{pages:.0}")));
        let reason = own.get("skipped").map_or_else(String::new, |reason| format!("(not measured: {}) ", cell(reason)));
        times.into_iter().chain(pages).chain([cell(&own["calls"]), reason + &cell(&own["statement"])]).collect()
    };
    match list(&found["statements"]) {
        [] => println!("No recorded statement would use these indexes without others."),
        statements => {
            table(
                &["before", "after", "pages before", "pages after", "calls", "statement"],
                statements.iter().map(row),
            );
            println!("The recorded calls would have saved {}.", milliseconds(&found["gainMs"]));
        }
    }
    println!("The build took {}.", milliseconds(&found["buildMs"]));
}

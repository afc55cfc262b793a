//! EXPLAIN of ALTER TABLE, CREATE INDEX, REINDEX and CLUSTER.
//!
//! ```text
//! ALTER TABLE: online
//!   Final Locks: AccessExclusiveLock on account
//!   ->  rewrite on account  (rows=5000000 bytes=671088640)
//! ```

use alluvium_base::error::{Result, SqlError};
use alluvium_ddl::SchemaChange;
use alluvium_monitoring::locks::mode_name;
use alluvium_planner::ExplainOptions;
use alluvium_syntax::ast::Ddl;
use serde_json::{Map, Value, json};

use super::Runner;

impl Runner {
    /// Returns the lines of EXPLAIN for a schema change. No event trigger fires, because nothing changes.
    pub(super) fn explain_change(
        &self,
        statement: &Ddl,
        source: &str,
        options: &ExplainOptions,
    ) -> Result<Vec<String>> {
        let command = statement.tag();
        if options.analyze {
            let hint = "To measure the statement, run it on a branch.";
            return Err(SqlError::unsupported(format!("EXPLAIN ANALYZE of {command}")).with_hint(hint));
        }
        let change = self.as_ddl_owner(|caller| {
            self.with_ddl_of(caller, |context| alluvium_ddl::describe_change(statement, source, context))
        })?;
        let document = Map::from_iter([("Schema Change".to_owned(), fields(&command, &change, options))]);
        Ok(options.format.write(document).map_or_else(|| lines(&command, &change, options), |text| vec![text]))
    }
}

fn strategy(change: &SchemaChange) -> &'static str {
    match change.blocking {
        Some(_) => "blocking",
        None if change.passes.is_empty() => "catalog only",
        None => "online",
    }
}

/// The text format.
fn lines(command: &str, change: &SchemaChange, options: &ExplainOptions) -> Vec<String> {
    let mut lines = vec![format!("{command}: {}", strategy(change))];
    lines.extend(change.blocking.iter().map(|reason| format!("  Reason: {reason}")));
    let locks: Vec<_> = change.locks.iter().map(|(name, mode)| format!("{} on {name}", mode_name(*mode))).collect();
    if !locks.is_empty() {
        lines.push(format!("  Final Locks: {}", locks.join(", ")));
    }
    for pass in &change.passes {
        let size = if options.costs { format!("  (rows={} bytes={})", pass.rows, pass.bytes) } else { String::new() };
        lines.push(format!("  ->  {} on {}{size}", pass.method, pass.table));
    }
    lines
}

/// The tree of JSON, XML and YAML.
fn fields(command: &str, change: &SchemaChange, options: &ExplainOptions) -> Value {
    let mut fields = json!({ "Command": command, "Strategy": strategy(change) });
    if let Some(reason) = &change.blocking {
        fields["Reason"] = json!(reason);
    }
    let locks = change.locks.iter().map(|(name, mode)| json!({ "Relation Name": name, "Mode": mode_name(*mode) }));
    fields["Final Locks"] = locks.collect();
    let passes = change.passes.iter().map(|pass| {
        let mut fields = json!({ "Method": pass.method, "Relation Name": pass.table });
        if options.costs {
            fields["Rows"] = json!(pass.rows);
            fields["Bytes"] = json!(pass.bytes);
        }
        fields
    });
    fields["Passes"] = passes.collect();
    fields
}

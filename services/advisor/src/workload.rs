//! [`Workload`]: the recorded statements and index scans of a database, in a form that another compute can take.

use std::collections::BTreeMap;

use alluvium_base::error::Result;
use alluvium_base::supervision::poll;
use alluvium_base::usage::Counter;
use alluvium_catalog::{Catalog, Oid};
use alluvium_session::Server;
use alluvium_syntax::StatementText;
use alluvium_types::functions::EvalContext;
use alluvium_types::{DataType, Datum, text};
use serde::{Deserialize, Serialize};

use crate::samples::{MAX_SAMPLES, Sample};
use crate::service::AdvisorService;

/// The maximum number of statements in a workload. Those that have taken the most time are kept.
const MAX_STATEMENTS: usize = 300;

/// The use of one database on one or more computes. It holds values of statements, so it must not be shown or logged.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Workload {
    /// The recorded statements, by descending time.
    pub(crate) statements: Vec<RecordedStatement>,
    /// The scans of each index that has any.
    pub(crate) scans: BTreeMap<Oid, u64>,
    /// The time since which all computes have counted scans, in microseconds since 2000-01-01 UTC.
    pub counted_since_us: i64,
}

/// A row of `pg_stat_statements` with its samples.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct RecordedStatement {
    pub role: Oid,
    pub id: i64,
    /// The statement's text, as `pg_stat_statements` shows it.
    #[serde(with = "whole_text")]
    pub text: StatementText,
    pub calls: i64,
    pub rows: i64,
    pub total_us: i64,
    /// The sampled executions. There is at least one, and they are distinct.
    pub samples: Vec<TextSample>,
}

/// A [`Sample`] with the OIDs of its types, and its values as text in the default formats.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct TextSample {
    #[serde(with = "whole_text")]
    pub text: StatementText,
    pub types: Vec<Oid>,
    pub values: Option<Vec<Option<String>>>,
    pub settings: Vec<(String, String)>,
}

/// Serializes a statement's text without redaction, because another compute must plan the statement. A workload is only
/// sent encrypted.
mod whole_text {
    use alluvium_syntax::{Disclosure, StatementText};
    use serde::{Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(text: &StatementText, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&text.show(Disclosure::Whole))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<StatementText, D::Error> {
        String::deserialize(deserializer).map(StatementText::new)
    }
}

impl TextSample {
    /// Converts a sample to text form. If the type of a value has been dropped, the result has no values.
    fn of(sample: &Sample, eval: &EvalContext) -> Self {
        let text = |(value, data_type): (&Datum, &DataType)| match value {
            Datum::Null => Some(None),
            _ => text::to_string(value, *data_type, eval).ok().map(Some),
        };
        Self {
            text: sample.text.clone(),
            types: sample.types.iter().map(|data_type| data_type.declared_oid()).collect(),
            values: sample.values.as_ref().and_then(|values| values.iter().zip(&sample.types).map(text).collect()),
            settings: sample.settings.clone(),
        }
    }
}

impl Workload {
    /// Adds the workload of another compute.
    pub fn merge(&mut self, other: Workload) {
        for more in other.statements {
            match self.statements.iter_mut().find(|own| (own.role, own.id) == (more.role, more.id)) {
                Some(own) => {
                    own.calls = own.calls.saturating_add(more.calls);
                    own.rows = own.rows.saturating_add(more.rows);
                    own.total_us = own.total_us.saturating_add(more.total_us);
                    add_samples(&mut own.samples, more.samples);
                }
                None => self.statements.push(more),
            }
        }
        self.statements.sort_by_key(|statement| (std::cmp::Reverse(statement.total_us), statement.id, statement.role));
        self.statements.truncate(MAX_STATEMENTS);
        for (index, scans) in other.scans {
            *self.scans.entry(index).or_default() += scans;
        }
        self.counted_since_us = self.counted_since_us.max(other.counted_since_us);
    }

    /// Drops the quarter of the statements that has taken the least time. False if there are none.
    pub fn shorten(&mut self) -> bool {
        let count = self.statements.len();
        self.statements.truncate(count * 3 / 4);
        count > 0
    }
}

fn add_samples(kept: &mut Vec<TextSample>, more: impl IntoIterator<Item = TextSample>) {
    for sample in more {
        if kept.len() < MAX_SAMPLES && !kept.contains(&sample) {
            kept.push(sample);
        }
    }
}

/// The workload of a database on this compute. 3D000 for an unknown one. May wait for pages.
pub fn workload(server: &Server, database: &str) -> Result<Workload> {
    workload_of(server, &*server.catalogs.committed(server.database_oid(database)?)?, |_| true)
}

/// Returns the workload of a database on this compute, limited to the statements of the roles that `has_role` accepts.
pub(crate) fn workload_of(server: &Server, catalog: &Catalog, has_role: impl Fn(Oid) -> bool) -> Result<Workload> {
    let database = catalog.database_oid();
    let mut totals = server.statement_totals();
    totals.retain(|totals| totals.database == database && has_role(totals.role));
    totals.sort_by(|a, b| b.total_ms.total_cmp(&a.total_ms).then((a.id, a.role).cmp(&(b.id, b.role))));
    let eval = EvalContext::detached_with(Some(server.catalogs.committed(database)?));
    let mut statements = Vec::new();
    for totals in totals {
        poll()?;
        let kept = AdvisorService::of(server).samples.of((totals.role, database, totals.id));
        let mut samples = Vec::new();
        add_samples(&mut samples, kept.iter().map(|sample| TextSample::of(sample, &eval)));
        if !samples.is_empty() {
            let role = totals.role;
            let id = totals.id;
            let calls = totals.calls;
            let rows = totals.rows;
            let text = totals.text;
            let total_us = (totals.total_ms * 1e3).round() as i64;
            statements.push(RecordedStatement { role, id, text, calls, rows, total_us, samples });
        }
        if statements.len() == MAX_STATEMENTS {
            break;
        }
    }
    let indexes: Vec<Oid> = catalog.tables().flat_map(|table| &table.indexes).map(|index| index.oid).collect();
    let (counters, counted_since_us) = server.relation_usage(database, &indexes);
    let scans = indexes.into_iter().zip(counters.iter().map(|counters| counters[Counter::Scans]));
    Ok(Workload { statements, scans: scans.filter(|(_, scans)| *scans > 0).collect(), counted_since_us })
}

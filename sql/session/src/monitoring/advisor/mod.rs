//! The index advisor, and the hypothetical indexes of `hypopg`.
//!
//! ```text
//! samples ─► workload ─► queries ─► choice ─► alluvium_missing_indexes
//!              │            └─────► verify    (on a branch)
//!              └─► unneeded ──────────────► alluvium_unneeded_indexes
//! ```
//!
//! # Invariants
//!
//! - A sample holds values of its statement. SQL shows it, and advice that follows from it, only to a role that may see the statement.
//!   Only superusers see the values.
//! - A recorded statement is bound, planned and replayed only as its own role, with its own settings.
//! - The advisor runs a statement, or any code of a role, only in [`Advisor::verify`].

mod choice;
pub(crate) mod hypothetical;
mod queries;
pub(crate) mod samples;
mod unneeded;
mod verify;
mod workload;

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::READ_ALL_STATS_OID;
use alluvium_syntax::Disclosure;
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::system::index_advice::AdviceCall;
use alluvium_types::{Array, DataType, Datum, Row};
pub use choice::{Advice, HelpedStatement, MissingIndex};
pub use unneeded::UnneededIndex;
pub use verify::{Advisor, Measurement, Verification, VerifiedStatement};
pub use workload::Workload;

use crate::SessionContext;
use crate::runner::Runner;

impl SessionContext {
    /// The rows of a function of `hypopg`, or of a view of the advisor.
    pub(crate) fn answer_advice(
        self: Arc<Self>,
        call: AdviceCall,
        args: &[Datum],
        eval: &EvalContext,
    ) -> Result<Vec<Row>> {
        let runner = Runner::of(self)?;
        match call {
            AdviceCall::Missing => runner.missing_rows(),
            AdviceCall::Unneeded => runner.unneeded_rows(),
            AdviceCall::Samples => runner.sample_rows(),
            _ => runner.call_hypopg(call, args, eval),
        }
    }
}

impl Runner {
    /// The statements of this compute that the current role may see.
    fn visible_workload(&self) -> Result<Workload> {
        let (catalog, reader) = (self.context.catalog()?, self.context.role());
        let sees_all = catalog.acts_as(reader, READ_ALL_STATS_OID);
        self.context.server.workload_of(&catalog, |role| sees_all || catalog.acts_as(reader, role))
    }

    /// The part of those statements that it may see.
    fn disclosure(&self) -> Result<Disclosure> {
        Ok(Disclosure::to_role(self.context.catalog()?.is_superuser(self.context.role())))
    }

    fn missing_rows(&self) -> Result<Vec<Row>> {
        let disclosure = self.disclosure()?;
        let workload = self.visible_workload()?;
        let row = |index: MissingIndex| {
            let ids = index.statements.iter().map(|helped| Datum::Int8(helped.id));
            let texts = index.statements.iter().map(|helped| Datum::text(helped.text.show(disclosure)));
            vec![
                Datum::Oid(index.table),
                Datum::text(&index.schema),
                Datum::text(&index.table_name),
                Datum::text(index.definition.show(disclosure)),
                Datum::Float8(index.gain_ms),
                Datum::Float8(index.gain_share),
                Datum::Float8(index.write_ms),
                Datum::Int8(index.bytes.cast_signed()),
                array(DataType::INT8, ids),
                array(DataType::TEXT, texts),
            ]
        };
        Ok(self.advise(&workload)?.missing.into_iter().map(row).collect())
    }

    fn unneeded_rows(&self) -> Result<Vec<Row>> {
        let workload = self.context.server.workload_of(&*self.context.catalog()?, |_| false)?;
        let row = |index: UnneededIndex| {
            vec![
                Datum::Oid(index.oid),
                Datum::text(&index.schema),
                Datum::text(&index.table_name),
                Datum::text(&index.name),
                Datum::text(if index.covered_by.is_some() { "redundant" } else { "unused" }),
                index.covered_by.as_ref().map_or(Datum::Null, Datum::text),
                Datum::Int8(index.scans.cast_signed()),
                Datum::Int8(index.bytes.cast_signed()),
                Datum::Timestamptz(workload.counted_since_us),
            ]
        };
        Ok(self.unneeded_indexes(&workload)?.into_iter().map(row).collect())
    }

    /// Parameters and settings are shown with the literals, or not at all.
    fn sample_rows(&self) -> Result<Vec<Row>> {
        let disclosure = self.disclosure()?;
        let shows_values = disclosure == Disclosure::Whole;
        let mut rows = Vec::new();
        for statement in &self.visible_workload()?.statements {
            for sample in &statement.samples {
                let text = |value: &Option<String>| value.as_ref().map_or(Datum::Null, Datum::text);
                let values = sample.values.as_ref().map(|values| array(DataType::TEXT, values.iter().map(text)));
                let settings = sample.settings.iter().map(|(name, value)| Datum::text(format!("{name}={value}")));
                rows.push(vec![
                    Datum::Oid(statement.role),
                    Datum::Int8(statement.id),
                    Datum::text(sample.text.show(disclosure)),
                    values.filter(|_| shows_values).unwrap_or(Datum::Null),
                    if shows_values { array(DataType::TEXT, settings) } else { Datum::Null },
                ]);
            }
        }
        Ok(rows)
    }
}

fn array(element: DataType, values: impl Iterator<Item = Datum>) -> Datum {
    Array::unchecked_list(element, values.collect())
}

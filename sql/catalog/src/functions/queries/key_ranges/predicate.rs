//! The SQL text of a range of keys, which means the same under all settings of the session that reads it.
//!
//! Operators are qualified, so the search path does not matter. Values are untyped literals, which get the type and the collation of
//! their column. A key of several columns is compared as `a > 1 OR (a = 1 AND b >= 2)`, which the planner turns into an end of an index
//! range. A row comparison would have only one operator for all columns, although their operators may be in different schemas.

use alluvium_types::BaseType;
use alluvium_types::functions::EvalContext;
use alluvium_types::text::quote_identifier;

use super::Bound;
use crate::{Catalog, Column, PG_CATALOG_OID};

/// The writer of conditions on the columns of one key.
pub(super) struct KeyWriter {
    operands: Vec<Operand>,
}

/// The parts of a comparison of one column.
struct Operand {
    /// The column, with a cast if it needs one.
    column: String,
    /// The quoted schema of the operators.
    schema: String,
    /// The cast of a literal, or nothing.
    literal_cast: String,
}

impl KeyWriter {
    /// Creates the writer for a key's columns. `neutral` is a context without a search path.
    pub fn new(columns: &[&Column], catalog: &Catalog, neutral: &EvalContext) -> KeyWriter {
        KeyWriter { operands: columns.iter().map(|column| Operand::new(column, catalog, neutral)).collect() }
    }

    /// Returns the condition that a key is at least `lower` and less than `upper`. A missing bound is an open end.
    pub fn between(&self, lower: Option<&Bound>, upper: Option<&Bound>) -> String {
        let lower = lower.map(|bound| self.compare(bound, ">", ">="));
        let upper = upper.map(|bound| self.compare(bound, "<", "<"));
        let ends: Vec<String> = lower.into_iter().chain(upper).collect();
        if ends.is_empty() { "true".to_owned() } else { ends.join(" AND ") }
    }

    /// Compares the key with a bound. The first column that differs decides by `leading`, and the last column by `last`.
    fn compare(&self, bound: &Bound, leading: &str, last: &str) -> String {
        let mut columns = self.operands.iter().zip(bound).rev();
        let (operand, value) = columns.next().expect("a key has a column");
        let mut condition = operand.compare(last, value);
        for (operand, value) in columns {
            condition =
                format!("({} OR ({} AND {condition}))", operand.compare(leading, value), operand.compare("=", value));
        }
        condition
    }
}

impl Operand {
    fn new(column: &Column, catalog: &Catalog, neutral: &EvalContext) -> Operand {
        let base = column.data_type.beneath();
        let extension = base.extension().filter(|_| !base.array);
        let schema = catalog.schema_of_builtin(extension).unwrap_or(PG_CATALOG_OID);
        let cast = format!("::{}", base.name(neutral));
        // A domain over an enum has no operators. In an extension's schema, other roles may have created operators for a domain.
        let needs_cast = column.data_type.is_domain() && (base.base == BaseType::Enum || schema != PG_CATALOG_OID);
        Operand {
            column: quote_identifier(&column.name) + if needs_cast { cast.as_str() } else { "" },
            schema: quote_identifier(catalog.schema_name(schema).unwrap_or_default()),
            // The operators of rows take any row type, so they give a literal none.
            literal_cast: if base.is_record() { cast } else { String::new() },
        }
    }

    fn compare(&self, operator: &str, value: &str) -> String {
        let Operand { column, schema, literal_cast } = self;
        // Only in an escape string is the meaning of a backslash independent of `standard_conforming_strings`.
        let prefix = if value.contains('\\') { "E" } else { "" };
        let escaped = value.replace('\\', r"\\").replace('\'', "''");
        format!("{column} OPERATOR({schema}.{operator}) {prefix}'{escaped}'{literal_cast}")
    }
}

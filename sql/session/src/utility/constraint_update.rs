//! `UPDATE pg_constraint SET convalidated = false`, the only change to a system catalog that is accepted.
//!
//! No DDL marks a constraint NOT VALID. Rails sends this statement after it has loaded fixtures, and then validates each foreign key.

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::Relation;
use alluvium_syntax::ast::{
    Alias, Assignment, Dml, Expr, FromItem, Ident, Literal, ParsedStatement, Pos, Query, QueryBody, Select, Target,
    Update,
};
use alluvium_types::{Datum, Row};

use crate::nested::Parameters;
use crate::runner::Runner;

/// The statement, if it has that form.
#[inline]
pub(crate) fn constraint_update(dml: &Dml) -> Option<&Update> {
    let Dml::Update(update) = dml else { return None };
    let name = &update.target.relation.name;
    let has_form = name.name == "pg_constraint"
        && name.schema().is_none_or(|schema| schema == "pg_catalog")
        && update.with.is_none()
        && update.from.is_empty()
        && update.returning.targets.is_empty()
        && crate::cursors::current_of::current_of(dml).is_none()
        && matches!(update.assignments.as_slice(), [Assignment::Single(target, value)]
            if target.column.name == "convalidated"
                && target.steps.is_empty()
                && value.as_literal() == Some(&Literal::Boolean(false)));
    has_form.then_some(update)
}

impl Runner {
    /// Marks the constraints that the statement selects as NOT VALID, and returns their number.
    pub fn invalidate_constraints(
        &self,
        update: &Update,
        parsed: &ParsedStatement,
        parameters: Parameters<'_>,
    ) -> Result<u64> {
        let relation = update.target.relation.clone();
        let found = self.context.catalog()?.relation_by_text(&relation.name.dotted(), &self.context.search_path());
        if !matches!(found, Some(Relation::System(_))) {
            return Err(SqlError::unsupported("this UPDATE of a table that hides pg_constraint"));
        }
        let alias = update.target.alias.clone().map(|name| Alias { name, columns: Vec::new() });
        let select = Select {
            targets: ["conrelid", "oid"]
                .map(|name| Target { expr: Expr::column(Ident::new(name)), alias: None })
                .into(),
            from: vec![FromItem::Relation { relation, alias, sample: None }],
            filter: update.filter.clone(),
            ..Select::default()
        };
        let query = Dml::Query(Box::new(Query::new(QueryBody::Select(Box::new(select)), Pos::NONE)));
        let plan = self.locked_plan(&self.prepare_with(parsed.part(query), parameters)?, parameters.values)?;
        let mut rows = self.start(&plan, parameters.values.clone(), self.context.eval_context(), u32::MAX)?;
        let (mut row, mut constraints) = (Row::new(), Vec::new());
        while rows.next(&mut row)? {
            let [Datum::Oid(table), Datum::Oid(constraint)] = row[..] else {
                return Err(SqlError::internal("pg_constraint has a row without OIDs"));
            };
            constraints.push((table, constraint));
        }
        drop(rows);
        self.with_ddl(|context| alluvium_ddl::invalidate_constraints(&constraints, context))?;
        Ok(constraints.len() as u64)
    }
}

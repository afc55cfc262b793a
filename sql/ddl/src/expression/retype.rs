//! The binding of a table's definitions after its columns have got other types. Each definition keeps its casts, as in PostgreSQL.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::stored::{Definition, Deparser, Dependency, Retyping};
use alluvium_catalog::{Oid, Table};
use alluvium_syntax::ast::Expr;
use alluvium_types::DataType;

use crate::transaction::DdlTransaction;

/// The use of a definition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// An expression of an index or of a statistics object.
    Value,
    Check,
    /// The condition of a partial index.
    Predicate,
}

impl DdlTransaction<'_> {
    /// Turns a definition over the columns of `old` into one over the columns of `new`.
    pub(crate) fn retyped_definition(
        &mut self,
        definition: &Definition,
        purpose: Purpose,
        old: &Table,
        new: &Table,
    ) -> Result<Definition> {
        let types = |at: usize| [old, new].map(|table| table.columns[at].data_type);
        if definition.columns().map(types).all(|[from, to]| from == to) {
            return Ok(definition.clone());
        }
        let plain = definition.expression_with_casts(Some(new), self.all_casts())?;
        let columns: Vec<usize> = definition.columns().filter(|at| !have_same_operators(types(*at))).collect();
        if columns.is_empty() {
            return self.rebind(&plain, purpose, new);
        }
        // All integers compare exactly, and the planner matches a list only with one of the same type.
        let is_integer = |of: DataType| matches!(of, DataType::INT2 | DataType::INT4 | DataType::INT8);
        let keeps_lists = purpose == Purpose::Predicate && columns.iter().copied().flat_map(types).all(is_integer);
        let change = Retyping { columns: &columns, keeps_lists };
        let written = self.write_out(definition, purpose, old, change)?;
        let explicit = self.rebind(&written, purpose, new)?;
        self.refuse_other_overloads(definition, purpose, old, new)?;
        // The plain form is better if it means the same, because it equals what a user writes in a query or for a new partition.
        let implicit = match self.rebind(&plain, purpose, new) {
            Err(error) if error.code().starts_with("42") => return Ok(explicit),
            outcome => outcome?,
        };
        let is_same =
            self.write_out(&implicit, purpose, new, change)? == self.write_out(&explicit, purpose, new, change)?;
        Ok(if is_same { implicit } else { explicit })
    }

    /// Fails with 0A000 if the names in a definition would find other routines for the new types. PostgreSQL switches to those,
    /// whereas a definition here refers to its routines by OID.
    fn refuse_other_overloads(
        &mut self,
        definition: &Definition,
        purpose: Purpose,
        old: &Table,
        new: &Table,
    ) -> Result<()> {
        if self.catalog.functions().next().is_none() && self.catalog.operators().next().is_none() {
            return Ok(());
        }
        let deparser =
            Deparser { catalog: &self.catalog, search_path: self.context.search_path, eval: self.context.eval };
        let text = deparser.expression(definition, Some(old), true)?;
        let by_name = match alluvium_syntax::parse_expression(&text).and_then(|expr| self.rebind(&expr, purpose, new)) {
            // The text does not fit the new types, so no other routine would be chosen.
            Err(error) if ["42", "22", "0A"].iter().any(|class| error.code().starts_with(class)) => return Ok(()),
            outcome => outcome?,
        };
        if !routines(definition).eq(routines(&by_name)) {
            let message = format!("the expression {text} on \"{}\" has other overloads for the new type", new.name);
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                .with_hint("Drop the constraint, index or statistics object, change the type, and create it again."));
        }
        Ok(())
    }

    /// Returns a definition with the casts that it applies over `table`. They are derived anew, because version 0.4.0 kept the
    /// annotations of a column's former type.
    fn write_out(
        &mut self,
        definition: &Definition,
        purpose: Purpose,
        table: &Table,
        change: Retyping<'_>,
    ) -> Result<Expr> {
        let annotated = self.rebind(&definition.with_separate_comparisons(table, change)?, purpose, table)?;
        annotated.written_out(table, change, self.all_casts())
    }

    fn rebind(&mut self, expr: &Expr, purpose: Purpose, table: &Table) -> Result<Definition> {
        match purpose {
            Purpose::Value => self.redefine_over(expr, table, None),
            Purpose::Check => self.redefine_condition(expr, table, "CHECK"),
            Purpose::Predicate => self.redefine_condition(expr, table, "WHERE"),
        }
    }

    fn all_casts(&self) -> Vec<Oid> {
        self.catalog.casts().map(|cast| cast.oid).collect()
    }
}

/// Returns the user-defined functions and operators that a definition calls, in a fixed order.
fn routines(definition: &Definition) -> impl Iterator<Item = &Dependency> {
    definition.dependencies().iter().filter(|on| matches!(on, Dependency::Function(_) | Dependency::Operator(_)))
}

/// Returns whether the types select the same operators and functions. `varchar` has only those of `text`.
fn have_same_operators(types: [DataType; 2]) -> bool {
    let [from, to] = types.map(|of| of.with_modifier(-1));
    from == to || (from, to) == (DataType::VARCHAR, DataType::TEXT)
}

//! The operator classes of one string type on the values of another, such as `text_pattern_ops` on `citext`.
//!
//! Such a class decides which values are equal. Keys are encoded by their type, so the key becomes a cast to the type of the class.

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::stored::identity;
use alluvium_catalog::{Index, IndexColumn, IndexExpression, ReplicaIdentity, Table};
use alluvium_syntax::ast::{Expr, ExprKind, Ident};
use alluvium_types::{BaseType, DataType};

use crate::transaction::DdlTransaction;

/// Returns the type of a class that accepts the values of `data_type` without a conversion, but compares them by other rules.
pub(super) fn foreign_input(class: &str, data_type: DataType) -> Option<DataType> {
    let owner = class.strip_suffix("_pattern_ops").or_else(|| class.strip_suffix("_ops"))?;
    match (owner, data_type.base) {
        _ if data_type.array => None,
        ("text" | "varchar", BaseType::Citext) => Some(DataType::TEXT),
        ("bpchar", BaseType::Text | BaseType::Varchar) => Some(DataType::BPCHAR),
        _ => None,
    }
}

impl DdlTransaction<'_> {
    /// Gives a key the equality of its operator class, if that class belongs to another type.
    pub(super) fn convert_to_class(&mut self, table: &Table, index: &mut Index, at: usize) -> Result<()> {
        let key = index.columns[at];
        let Some((_, class)) = index.classes.iter().find(|(of, _)| *of == at) else { return Ok(()) };
        let Some(data_type) = foreign_input(class, index.data_type(table, &key)) else { return Ok(()) };
        if !class.ends_with("_pattern_ops") {
            // The cast has this class by default.
            index.classes.retain(|(of, _)| *of != at);
        } else if !index.unique && !index.constraint {
            // No answer depends on the class of this index, so it keeps the definition that PostgreSQL shows.
            return Ok(());
        }
        let is_referenced = self.catalog.references_into(table).iter().any(|(_, key)| key.parent_index == index.oid);
        if is_referenced || table.marks.replica_identity == ReplicaIdentity::Index(index.oid) {
            let feature = "an operator class of another type in a referenced key or a replica identity";
            return Err(SqlError::unsupported(feature));
        }
        let operand = match key.expression() {
            Some(number) => index.expressions[number].definition.expression(Some(table))?,
            None => Expr::column(Ident::new(&table.columns[key.column].name)),
        };
        let cast = ExprKind::Cast { operand: Box::new(operand), to: Box::new(identity::type_name(data_type)) };
        let definition = self.redefine_over(&cast.into(), table, None)?;
        let expression = IndexExpression { definition, data_type, statistics_target: None };
        match key.expression() {
            Some(number) => index.expressions[number] = expression,
            None => {
                index.columns[at] =
                    IndexColumn::of_expression(index.expressions.len(), key.descending, key.nulls_first);
                index.expressions.push(expression);
            }
        }
        Ok(())
    }
}

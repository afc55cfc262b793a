//! The nodes of a definition that list the attributes of a row type by position. They are annotated in the stored tree, so that they
//! can follow a change of the type. A list whose node is not found here makes the definition refuse such a change.

use alluvium_catalog::Oid;
use alluvium_catalog::stored::Dependency;
use alluvium_syntax::ast::{Expr, ExprKind};
use alluvium_types::{BaseType, DataType};
use hashbrown::HashMap;

use super::number;
use crate::binder::Binder;

/// The recorder's state for nodes that list the attributes of a row type by position. An *object* is a composite type
/// or a relation.
#[derive(Default)]
pub(super) struct RowValues {
    /// Maps the number of each syntax node that lists attributes by position to the type or relation that owns the
    /// attributes.
    pub marked: HashMap<usize, Oid>,
    /// The owning type or relation of each positional attribute list whose syntax node has not been found yet.
    unplaced: Vec<Oid>,
    /// The type or relation whose attributes the current function returns, while a function WITH ORDINALITY is being
    /// bound.
    numbered: Option<Oid>,
}

impl RowValues {
    pub fn dependencies(&self) -> impl Iterator<Item = Dependency> + '_ {
        let unplaced = self.unplaced.iter().copied().chain(self.numbered).map(Dependency::Attributes);
        self.marked.values().copied().map(Dependency::Values).chain(unplaced)
    }

    /// Marks `node` as a positional attribute list of `object`, and removes one matching entry from the unplaced lists.
    fn place(&mut self, node: &Expr, object: Oid) {
        if let (Some(own), Some(at)) = (number(node.pos), self.unplaced.iter().rposition(|other| *other == object))
            && *self.marked.entry(own).or_insert(object) == object
        {
            self.unplaced.remove(at);
        }
    }
}

fn object_of(data_type: DataType) -> Option<Oid> {
    (data_type.base == BaseType::Record).then(|| DataType::composite(data_type.base_oid()).defining_object()).flatten()
}

impl Binder<'_> {
    /// Notes that the fields of a row type are given or read by position.
    pub(in crate::binder) fn record_attributes_of(&mut self, data_type: DataType) {
        if let Some(recorder) = &mut self.recorder {
            recorder.rows.unplaced.extend(object_of(data_type));
        }
    }

    /// Records the type that an operand was converted to. If the operand is `ROW(…)` or an array of such rows, each row
    /// is marked as a positional attribute list.
    pub(super) fn record_rows(&mut self, operand: &Expr, to: DataType) {
        let (Some(recorder), Some(object)) = (&mut self.recorder, object_of(to)) else { return };
        match &operand.kind {
            ExprKind::Array(elements) => elements.iter().for_each(|element| self.record_rows(element, to)),
            ExprKind::Row { fields, .. } => {
                recorder.rows.place(operand, object);
                // After `relation.*`, the fields are not at their written positions.
                let is_single = |field: &&Expr| number(field.pos).is_none_or(|own| !recorder.stars.contains_key(&own));
                let fields: Vec<&Expr> = fields.iter().take_while(is_single).collect();
                let context = self.context;
                for (field, (.., of)) in
                    fields.into_iter().zip(context.catalog.attributes(object).into_iter().flatten())
                {
                    self.record_rows(field, of);
                }
            }
            _ => {}
        }
    }

    /// Notes that a function in FROM returns the fields of a row type, and then its ordinality.
    pub(in crate::binder) fn record_numbered(&mut self, data_type: DataType) {
        self.record_fields_as_columns(data_type);
        if let Some(recorder) = &mut self.recorder {
            recorder.rows.unplaced.extend(std::mem::replace(&mut recorder.rows.numbered, object_of(data_type)));
        }
    }

    /// Finishes recording a function in FROM. `only` is the call, if the function supplies all columns of the FROM
    /// entry.
    pub(in crate::binder) fn record_function_end(&mut self, only: Option<&Expr>) {
        if let Some(recorder) = &mut self.recorder
            && let Some(object) = recorder.rows.numbered.take()
        {
            recorder.rows.unplaced.push(object);
            only.into_iter().for_each(|call| recorder.rows.place(call, object));
        }
    }
}

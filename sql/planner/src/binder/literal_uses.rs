//! [`LiteralUses`]: a record of the literals that the binder has taken as plain values.
//!
//! Only the binding of an expression adds a literal. A literal that other code reads from the syntax tree, such as the
//! position in `ORDER BY 1` or the length of a type, is absent from the record, and so never becomes a parameter.

use std::collections::BTreeMap;

use alluvium_base::error::Result;
use alluvium_syntax::Shape;
use alluvium_syntax::ast::{Dml, Expr};
use alluvium_types::{DataType, Datum, SqlString};
use hashbrown::HashMap;

use super::{Binder, Bound};
use crate::PlanContext;
use crate::logical::scalar::Scalar;

/// The uses of the literals of one statement, by their numbers in its shape.
#[derive(Default)]
pub(crate) struct LiteralUses {
    /// The literals that were bound as expressions.
    pub values: BTreeMap<usize, ValueUse>,
    /// The first literal of each IN list that was bound as a set, in which a repeated item has no effect.
    pub sets: Vec<usize>,
    /// The strings by their addresses. Each string is held, so that no other string gets its address.
    strings: HashMap<usize, (usize, SqlString)>,
}

/// The use of a literal as a value.
#[derive(Default)]
pub(crate) struct ValueUse {
    /// Whether the minus sign before the literal is a part of it.
    pub is_negated: bool,
    /// Whether the literal is a string, whose type its context decides.
    pub is_string: bool,
    /// The type of each reading of the literal. A string may be read as several types, or not at all.
    pub types: Vec<DataType>,
}

impl<'c> Binder<'c> {
    /// Binds a statement whose positions refer to `shape`, and records the uses of its literals. The client has not
    /// asked for this binding, so it fails where reading a string would run the checks of a domain. The parameters after
    /// the first `client_parameters` stand for literals.
    pub(crate) fn with_literal_uses(
        statement: &Dml,
        shape: &'c Shape<'c>,
        parameters: Vec<DataType>,
        client_parameters: usize,
        context: &'c PlanContext<'c>,
    ) -> Result<(Bound, LiteralUses)> {
        let fresh = || Self {
            parameters: parameters.clone(),
            client_parameters,
            literal_uses: Some((shape, Box::default())),
            ..Self::new(context)
        };
        let (mut binder, query) = Self::top_level(statement, &fresh)?;
        let (_, uses) = binder.literal_uses.take().expect("the record has just been set");
        Ok((binder.finish(query, super::statement_kind(statement))?, *uses))
    }

    /// Returns the record and the literal of a node, if a record is kept and the node is of the client's text.
    fn recorded_literal(&mut self, node: &Expr) -> Option<(&mut LiteralUses, (usize, bool))> {
        if self.literal_uses.is_none() || !self.has_source || self.in_stored() || self.is_inlining() {
            return None;
        }
        let (shape, uses) = self.literal_uses.as_mut()?;
        Some((uses, shape.literal_of(node)?))
    }

    /// Records that a literal has been bound as an expression.
    pub(super) fn note_literal(&mut self, node: &Expr, bound: &Scalar) {
        let Some((uses, (literal, is_negated))) = self.recorded_literal(node) else { return };
        let used = uses.values.entry(literal).or_default();
        used.is_negated = is_negated;
        if let Scalar::Literal { value: Datum::Text(text), .. } = bound {
            used.is_string = true;
            uses.strings.insert(text.as_ptr().addr(), (literal, text.clone()));
        } else {
            used.types.push(bound.data_type());
        }
    }

    /// Records that a string is read as a value of a type.
    pub(super) fn note_reading(&mut self, text: &str, data_type: DataType) {
        if let Some((_, uses)) = &mut self.literal_uses
            && let Some(&(literal, _)) = uses.strings.get(&text.as_ptr().addr())
        {
            uses.values.entry(literal).or_default().types.push(data_type);
        }
    }

    /// Records that an IN list has been bound as a set.
    pub(super) fn note_set(&mut self, list: &[Expr]) {
        if let Some((uses, (literal, _))) = list.first().and_then(|first| self.recorded_literal(first)) {
            uses.sets.push(literal);
        }
    }
}

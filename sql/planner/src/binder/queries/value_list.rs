//! Lists of values in VALUES and in `SET (…) = ROW(…)`, where `row.*` stands for the fields of a row.

use alluvium_base::error::Result;
use alluvium_syntax::ast::{ColumnRef, Expr, ExprKind, Pos, Step};

use crate::binder::Binder;
use crate::binder::names::Scope;
use crate::logical::scalar::Scalar;

/// A list of values in which each `row.*` is already bound. The other items may be DEFAULT, so they are bound once
/// their target columns are known.
pub(crate) struct ValueList<'e> {
    written: std::slice::Iter<'e, Expr>,
    /// The expanded fields of each remaining `row.*` item. The items are in reverse order.
    stars: Vec<Vec<Scalar>>,
    /// The remaining fields of the current `row.*`.
    fields: (Pos, std::vec::IntoIter<Scalar>),
    /// The number of values.
    pub width: usize,
}

/// An item of a [`ValueList`].
pub(crate) enum Value<'e> {
    Written(&'e Expr),
    /// A field of a `row.*`, with the source position of that item.
    Field(Pos, Scalar),
}

fn is_star(expr: &Expr) -> bool {
    match &expr.kind {
        ExprKind::Column(ColumnRef { star, .. }) => *star,
        ExprKind::Indirection { steps, .. } => steps.last() == Some(&Step::Star),
        _ => false,
    }
}

impl<'e> ValueList<'e> {
    /// A list of one value, in which a star means the whole row.
    pub fn single(value: &'e Expr) -> Self {
        Self {
            written: std::slice::from_ref(value).iter(),
            stars: Vec::new(),
            fields: (Pos::NONE, Vec::new().into_iter()),
            width: 1,
        }
    }
}

impl<'e> Iterator for ValueList<'e> {
    type Item = Value<'e>;

    fn next(&mut self) -> Option<Value<'e>> {
        loop {
            if let Some(field) = self.fields.1.next() {
                return Some(Value::Field(self.fields.0, field));
            }
            let expr = self.written.next()?;
            match self.stars.pop_if(|_| is_star(expr)) {
                Some(fields) => self.fields = (expr.start(), fields.into_iter()),
                None => return Some(Value::Written(expr)),
            }
        }
    }
}

impl Value<'_> {
    /// Returns whether the value is DEFAULT.
    pub fn is_default(&self) -> bool {
        matches!(self, Self::Written(expr) if crate::binder::writes::insert::is_default(expr))
    }

    /// Returns the source position where the value begins.
    pub fn start(&self) -> Pos {
        match self {
            Self::Written(expr) => expr.start(),
            Self::Field(pos, _) => *pos,
        }
    }
}

impl Binder<'_> {
    /// Creates a value list, binding and expanding its `row.*` items.
    pub(crate) fn value_list<'e>(&mut self, written: &'e [Expr], scope: &Scope<'_>) -> Result<ValueList<'e>> {
        let mut stars = Vec::new();
        let mut width = written.len();
        for star in written.iter().filter(|expr| is_star(expr)) {
            let mut items = Vec::new();
            self.expand_star(star, scope, &mut items).map_err(|error| self.place(error, star.start()))?;
            width = width - 1 + items.len();
            stars.push(items.into_iter().map(|item| item.scalar).collect());
        }
        stars.reverse();
        Ok(ValueList { written: written.iter(), stars, fields: (Pos::NONE, Vec::new().into_iter()), width })
    }

    /// Binds an item of a list.
    pub(crate) fn listed_value(&mut self, value: Value<'_>, scope: &Scope<'_>) -> Result<Scalar> {
        match value {
            Value::Written(expr) => self.expr(expr, scope),
            Value::Field(_, scalar) => Ok(scalar),
        }
    }
}

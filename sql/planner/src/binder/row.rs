//! Composite values: a relation's name as an expression, `(row).column`, subscripts.
//!
//! A row of FROM becomes a [`Scalar::Record`] that knows its columns' names. On the side of an outer join that may have
//! no row it is NULL there: this is seen from a column that is never NULL in a row (a table's key, else a computed marker).

use std::sync::Arc;

use syntax::ast::{Expr, Ident, Step};

use super::coerce::beneath_domain;
use super::logical::Rel;
use super::names::{Item, ItemColumns, Namespace, Scope};
use super::overloads::Operator;
use super::resolve::Context;
use super::scalar::{ColumnId, Scalar};
use super::{Binder, Columns};
use crate::error::{Result, SqlError, SqlState};
use crate::functions::EvalContext;
use crate::plan::{JoinKind, RowNames};
use crate::types::{BaseType, DataType, Datum, RowType};

/// The row of a FROM entry as a value.
pub(super) fn row_of(item: &Item) -> Scalar {
    if let Some(scan) = &item.renamed {
        let columns = ItemColumns::Table(scan.clone());
        return row_of(&Item { columns, renamed: None, ..item.clone() });
    }
    let (mut names, mut fields) = (Vec::new(), Vec::new());
    item.for_each_column(&mut |name, scalar| {
        names.push(name.to_owned());
        fields.push(scalar);
    });
    if item.is_value && fields.len() == 1 {
        return fields.remove(0);
    }
    let relation = match &item.columns {
        ItemColumns::Table(scan) => Some(scan.table.oid),
        ItemColumns::Listed(_) => item.entry.and_then(|entry| entry.relation),
    };
    let row = Scalar::Record { fields, names: Some(Arc::new(RowNames { relation, columns: names })) };
    let Some(id) = item.marker else { return row };
    let absent = Scalar::IsNull { expr: Box::new(Scalar::Column { id, data_type: DataType::BYTEA }), negated: false };
    Scalar::Case {
        branches: vec![(absent, Scalar::null(DataType::RECORD))],
        otherwise: Some(Box::new(row)),
        data_type: DataType::RECORD,
    }
}

/// A column that is not NULL in any row that a tree puts out, where one is at hand.
fn never_null(rel: &Rel) -> Option<ColumnId> {
    match rel {
        Rel::Scan(scan) => Some(scan.key()),
        Rel::Barrier { input } => never_null(input),
        Rel::Filter { input, .. } | Rel::Map { input, .. } | Rel::Sort { input, .. } | Rel::Limit { input, .. } => {
            never_null(input)
        }
        Rel::Join { kind: JoinKind::Inner | JoinKind::Left, left, .. } => never_null(left),
        _ => None,
    }
}

impl Columns {
    /// A new computed column of rows.
    pub(super) fn add_row(&mut self, row_type: &Arc<RowType>, name: &str) -> ColumnId {
        let id = self.add(DataType::RECORD, name);
        self.rows.insert(id, row_type.clone());
        id
    }

    /// Notes what a computed column of rows holds.
    pub(super) fn describe_row(&mut self, id: ColumnId, scalar: &Scalar) {
        if scalar.data_type().is_record()
            && let Some(row_type) = self.row_type(scalar)
        {
            self.rows.insert(id, row_type);
        }
    }

    /// The columns of a row, where they are known before it runs.
    pub(super) fn row_type(&self, scalar: &Scalar) -> Option<Arc<RowType>> {
        match scalar {
            Scalar::Record { fields, names } => {
                let types = fields.iter().map(Scalar::data_type);
                Some(Arc::new(match names {
                    None => RowType::anonymous(types),
                    Some(names) => RowType {
                        relation: names.relation,
                        columns: names.columns.iter().cloned().zip(types).collect(),
                    },
                }))
            }
            Scalar::Column { id, .. } => self.rows.get(id).cloned(),
            Scalar::Parameter { index, .. } => self.parameter_rows.get(index).cloned(),
            Scalar::Literal { value: Datum::Record(record), .. } => Some(record.row_type.clone()),
            Scalar::Case { branches, otherwise, .. } => {
                let results = branches.iter().map(|(_, result)| result).chain(otherwise.as_deref());
                results.filter_map(|result| self.row_type(result)).next()
            }
            Scalar::Coalesce { args, .. } => args.iter().find_map(|arg| self.row_type(arg)),
            Scalar::Subquery(subquery) => match subquery.output.as_slice() {
                [output] => self.rows.get(output).cloned(),
                _ => None,
            },
            _ => None,
        }
    }
}

impl Binder<'_> {
    /// Prepares one side of an outer join for [`row_of`]. A marker that no expression reads is taken out again by
    /// [`Binder::drop_markers`].
    pub(super) fn mark_absent(&mut self, rel: Rel, names: &mut Namespace) -> Rel {
        let mut marker: Option<ColumnId> = None;
        let mut added = None;
        for item in names.items.iter_mut().filter(|item| item.marker.is_none() && !item.is_value) {
            item.marker = Some(match &item.columns {
                ItemColumns::Table(scan) => scan.key(),
                ItemColumns::Listed(_) => *marker.get_or_insert_with(|| {
                    never_null(&rel).unwrap_or_else(|| *added.insert(self.columns.add(DataType::BYTEA, "present")))
                }),
            });
        }
        let Some(id) = added else { return rel };
        self.markers.push(id);
        let present = Scalar::Literal { value: Datum::Bytea(bytes::Bytes::new()), data_type: DataType::BYTEA };
        rel.mapped(vec![(id, present)])
    }

    /// Takes out the markers that are not read: they would only stand in the planner's way.
    pub(super) fn drop_markers(&self, rel: &mut Rel) {
        if self.markers.is_empty() {
            return;
        }
        let mut read = Vec::new();
        rel.for_each_scalar_deep(&mut |scalar| scalar.for_each_column(&mut |id| read.push(id)));
        let unread: Vec<ColumnId> = self.markers.iter().copied().filter(|id| !read.contains(id)).collect();
        rel.for_each_rel_mut(&mut |rel| {
            if let Rel::Map { input, exprs } = rel
                && matches!(exprs.as_slice(), [(id, _)] if unread.contains(id))
            {
                *rel = std::mem::replace(input.as_mut(), Rel::unit());
            }
        });
    }

    /// `row.column`.
    pub(super) fn field(&mut self, row: Scalar, name: &str) -> Result<Scalar> {
        let data_type = row.data_type();
        if !data_type.is_record() {
            let message = format!(
                "column notation .{name} applied to type {}, which is not a composite type",
                data_type.name(&self.context.eval)
            );
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        let row_type = self.columns.row_type(&row);
        let found = row_type.as_ref().and_then(|row_type| row_type.columns.iter().position(|column| column.0 == name));
        match (row_type, found) {
            (Some(row_type), Some(at)) => Ok(field_at(row, at, row_type.columns[at].1)),
            _ => {
                let message = format!("could not identify column \"{name}\" in record data type");
                Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message))
            }
        }
    }

    /// `(row).*`: names and values.
    pub(super) fn all_fields(&mut self, row: Scalar) -> Result<Vec<(String, Scalar)>> {
        let Some(row_type) = self.columns.row_type(&row) else {
            let message = if row.data_type().is_record() {
                "record type has not been registered".to_owned()
            } else {
                format!("type {} is not composite", row.data_type().name(&self.context.eval))
            };
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        };
        let columns = row_type.columns.iter().enumerate();
        Ok(columns.map(|(at, (name, data_type))| (name.clone(), field_at(row.clone(), at, *data_type))).collect())
    }

    /// Subscripts and fields behind a name or an expression: `a[1]`, `t.a[1:2]`, `(t).a`, `j['key'][0]`.
    pub(super) fn access(&mut self, root: &Expr, mut steps: &[Step], scope: &Scope<'_>) -> Result<Scalar> {
        let mut value = self.expr(root, scope)?;
        while let Some(next) = steps.first() {
            let subscripts = steps.iter().take_while(|step| is_subscript(step)).count();
            value = match next {
                Step::Field(name) => {
                    self.record_fields(name.pos, &value, Some(&name.name))?;
                    self.field(value, &name.name)
                        .map_err(|error| self.place(named_row(error, root, name), root.start()))?
                }
                Step::Star => return Err(self.place(misplaced_star(), root.start())),
                _ => self.subscripts(value, root, &steps[..subscripts], scope)?,
            };
            steps = &steps[subscripts.max(1)..];
        }
        Ok(value)
    }

    /// `ROW(a, b)` or `(a, b)`. `ROW(t.*, 1)` has the columns of `t`.
    pub(super) fn row_constructor(&mut self, values: &[Expr], scope: &Scope<'_>) -> Result<Scalar> {
        let (mut fields, mut expanded) = (Vec::with_capacity(values.len()), Vec::new());
        for value in values {
            if self.expand_star(value, scope, &mut expanded).map_err(|error| self.place(error, value.start()))? {
                fields.extend(expanded.drain(..).map(|item| item.scalar));
            } else {
                fields.push(self.expr(value, scope)?);
            }
        }
        Ok(Scalar::Record { fields, names: None })
    }

    fn subscripts(&mut self, value: Scalar, root: &Expr, chain: &[Step], scope: &Scope<'_>) -> Result<Scalar> {
        if value.data_type().same_type(DataType::JSONB) {
            return self.members(value, chain, scope);
        }
        let data_type = value.data_type();
        if let ([Step::Index(index)], true) = (chain, data_type.same_type(DataType::NAME)) {
            let position = self.expr(index, scope)?;
            let position = self.coerce(position, DataType::INT4, Context::Assignment)?;
            let function = crate::functions::FunctionRef::builtin(&crate::functions::NAME_CHARACTER);
            return Ok(Scalar::Call { function, args: vec![value, position], data_type: DataType::INTERNAL_CHAR });
        }
        let Some(element) = data_type.element() else {
            let name = data_type.name(&self.context.eval);
            let message = format!("cannot subscript type {name} because it does not support subscripting");
            return Err(self.place(SqlError::new(SqlState::DATATYPE_MISMATCH, message), root.start()));
        };
        if is_slice(chain) {
            return self.slice(value, chain, scope);
        }
        let mut indexes = Vec::with_capacity(chain.len());
        for access in chain {
            let Step::Index(index) = access else { continue };
            let index = self.expr(index, scope)?;
            indexes.push(self.coerce(index, DataType::INT4, Context::Assignment)?);
        }
        Ok(Scalar::Subscript { array: Box::new(value), indexes, data_type: element })
    }

    /// `document['key'][0]`
    fn members(&mut self, document: Scalar, chain: &[Step], scope: &Scope<'_>) -> Result<Scalar> {
        let path = self.json_path(chain, scope)?;
        self.operator(Operator::builtin("#>"), document, path)
    }

    /// Subscripts of a jsonb as a path of texts.
    pub(super) fn json_path(&mut self, chain: &[Step], scope: &Scope<'_>) -> Result<Scalar> {
        let mut elements = Vec::with_capacity(chain.len());
        for access in chain {
            let Step::Index(index) = access else {
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, "jsonb subscript does not support slices"));
            };
            let bound = self.expr(index, scope)?;
            let given = bound.data_type();
            if !matches!(
                given.base,
                BaseType::Int2
                    | BaseType::Int4
                    | BaseType::Int8
                    | BaseType::Text
                    | BaseType::Varchar
                    | BaseType::Unknown
            ) {
                let message = format!("subscript type {} is not supported", given.name(&self.context.eval));
                let error = SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                    .with_hint("jsonb subscript must be coercible to either integer or text.");
                return Err(self.place(error, index.start()));
            }
            elements.push(self.coerce(bound, DataType::TEXT, Context::Assignment)?);
        }
        Ok(Scalar::ArrayLiteral { elements, data_type: DataType::TEXT.to_array() })
    }

    /// `a[1:2]`. Beside a slice, an index is a slice from 1.
    fn slice(&mut self, array: Scalar, chain: &[Step], scope: &Scope<'_>) -> Result<Scalar> {
        let data_type = array.data_type().beneath();
        let mut args = vec![array];
        args.extend(self.bounds(chain, scope)?);
        Ok(Scalar::Call { function: crate::functions::array::slice_function(), args, data_type })
    }

    /// For each subscript its lower and upper bound, each with whether it was given.
    pub(super) fn bounds(&mut self, chain: &[Step], scope: &Scope<'_>) -> Result<Vec<Scalar>> {
        let number = |value: i32| Scalar::Literal { value: Datum::Int4(value), data_type: DataType::INT4 };
        let mut bounds = Vec::with_capacity(chain.len() * 4);
        for access in chain {
            let (lower, upper) = match access {
                Step::Slice(lower, upper) => (lower.as_ref(), upper.as_ref()),
                Step::Index(index) => (None, Some(index)),
                Step::Field(_) | Step::Star => return Err(SqlError::internal("a field stands among subscripts")),
            };
            let from_one = matches!(access, Step::Index(_));
            for bound in [lower, upper] {
                let (value, given) = match bound {
                    Some(bound) => {
                        let bound = self.expr(bound, scope)?;
                        (self.coerce(bound, DataType::INT4, Context::Assignment)?, 1)
                    }
                    None => (number(1), i32::from(from_one)),
                };
                bounds.extend([value, number(given)]);
            }
        }
        Ok(bounds)
    }

    /// `SET a[1] = value`: the whole new value of the column.
    pub(super) fn assign_part(
        &mut self,
        current: Scalar,
        chain: &[Step],
        value: Scalar,
        scope: &Scope<'_>,
    ) -> Result<Scalar> {
        let whole = current.data_type();
        if whole.is_domain() {
            // The rules of the domain hold for the value with all its parts.
            let current = self.coerce(beneath_domain(current), whole.beneath(), Context::Explicit)?;
            let assigned = self.assign_part(current, chain, value, scope)?;
            return self.coerce(assigned, whole, Context::Assignment);
        }
        let data_type = whole;
        if data_type.same_type(DataType::JSONB) {
            let path = self.json_path(chain, scope)?;
            let from = value.data_type();
            let to_jsonb = |binder: &mut Self, scalar| binder.try_coerce(scalar, DataType::JSONB, Context::Assignment);
            let value = to_jsonb(self, value)?.ok_or_else(|| mistaken(DataType::JSONB, from, &self.context.eval))?;
            let function = crate::functions::assign::member_assignment();
            return Ok(Scalar::Call { function, args: vec![current, path, value], data_type });
        }
        if data_type.element().is_none() {
            let message = format!(
                "cannot subscript type {} because it does not support subscripting",
                data_type.name(&self.context.eval)
            );
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        let (wanted, from) = (part_type(data_type, chain), value.data_type());
        let slice = is_slice(chain);
        let bound = self
            .try_coerce(value, wanted, Context::Assignment)?
            .ok_or_else(|| mistaken(wanted, from, &self.context.eval))?;
        let mut args = vec![current, bound];
        args.extend(self.bounds(chain, scope)?);
        Ok(Scalar::Call { function: crate::functions::assign::array_assignment(slice), args, data_type })
    }

    /// A relation's row written as `relation.*`.
    pub(super) fn starred_row(&mut self, parts: &[Ident], scope: &Scope<'_>) -> Result<Scalar> {
        let row = row_of(starred_item(parts, scope)?);
        self.accesses.read(&row);
        Ok(row)
    }

    /// A common table expression's columns keep what is known of their rows.
    pub(super) fn copy_rows(&mut self, from: &[ColumnId], to: &[ColumnId]) {
        for (from, to) in from.iter().zip(to) {
            if let Some(row_type) = self.columns.rows.get(from).cloned() {
                self.columns.rows.insert(*to, row_type);
            }
        }
    }
}

/// Column `at` of a row: what it was made of, where that can be seen.
pub(super) fn field_at(row: Scalar, at: usize, data_type: DataType) -> Scalar {
    match row {
        Scalar::Record { mut fields, .. } => fields.swap_remove(at),
        // A row of an outer join: where there is none, its columns are NULL.
        Scalar::Case { otherwise: Some(otherwise), branches, .. }
            if matches!(*otherwise, Scalar::Record { .. })
                && matches!(
                    branches.as_slice(),
                    [(Scalar::IsNull { .. }, Scalar::Literal { value: Datum::Null, .. })]
                ) =>
        {
            field_at(*otherwise, at, data_type)
        }
        row => {
            let position = Scalar::Literal { value: Datum::Int4(at as i32), data_type: DataType::INT4 };
            Scalar::Call { function: crate::functions::field_function(), args: vec![row, position], data_type }
        }
    }
}

/// A column that a relation's row does not have is named as `relation.column`.
fn named_row(error: SqlError, root: &Expr, column: &Ident) -> SqlError {
    match root.as_name() {
        Some(relation) if error.state() == SqlState::UNDEFINED_COLUMN => SqlError::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column {}.{} does not exist", relation.name, column.name),
        ),
        _ => error,
    }
}

/// The entry of FROM that the names before `.*` mean.
pub(super) fn starred_item<'s>(parts: &[Ident], scope: &'s Scope<'_>) -> Result<&'s Item> {
    let (schema, relation) = match parts {
        [] => return Err(misplaced_star()),
        [relation] => (None, relation),
        [schema, relation] | [_, schema, relation] => (Some(schema.name.as_str()), relation),
        _ => return Err(super::expr::too_many_names(parts)),
    };
    scope.item(schema, &relation.name).ok_or_else(|| scope.no_entry(&relation.name))
}

/// 0A000 for `.*` where only one value can stand.
pub(super) fn misplaced_star() -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "row expansion via \"*\" is not supported here")
}

/// Whether a step is an index or a slice.
pub(super) fn is_subscript(step: &Step) -> bool {
    matches!(step, Step::Index(_) | Step::Slice(..))
}

fn is_slice(chain: &[Step]) -> bool {
    chain.iter().any(|access| matches!(access, Step::Slice(..)))
}

/// The type of a part of a column that these subscripts name.
pub(super) fn part_type(column: DataType, chain: &[Step]) -> DataType {
    if is_slice(chain) { column } else { column.element().unwrap_or(column) }
}

fn mistaken(wanted: DataType, given: DataType, eval: &EvalContext) -> SqlError {
    let message = format!(
        "subscripted assignment to \"{}\" requires type {} but expression is of type {}",
        wanted.name(eval),
        wanted.name(eval),
        given.name(eval)
    );
    SqlError::new(SqlState::DATATYPE_MISMATCH, message).with_hint("You will need to rewrite or cast the expression.")
}

/// Whether it is a `ROW(…)`, which compares column by column, and not a row that came from somewhere.
pub(super) fn is_constructor(scalar: &Scalar) -> bool {
    matches!(scalar, Scalar::Record { names: None, .. })
}

/// What a common type of a comparison leaves open is settled before a function gets a row.
pub(super) fn settled_row(binder: &mut Binder<'_>, scalar: Scalar) -> Result<Scalar> {
    if is_constructor(&scalar) { binder.settle(scalar) } else { Ok(scalar) }
}

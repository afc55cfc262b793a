//! Composite values: a relation's name as an expression, `(row).column`, subscripts.
//!
//! A row of FROM becomes a [`Scalar::Record`] that knows its columns' names. On the side of an outer join that may have
//! no row it is NULL there: this is seen from a column that is never NULL in a row (a table's key, else a computed marker).

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{Expr, Ident, Pos, Step};
use alluvium_types::cast::CastContext as Context;
use alluvium_types::functions::extensions::{MapType, map_type};
use alluvium_types::{BaseType, DataType, Datum, RowType};

use crate::binder::calls::overloads::Operator;
use crate::binder::names::{Item, ItemColumns, Namespace, Scope};
use crate::binder::{Binder, Columns};
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::RowNames;
use crate::proofs::nulls::never_null;

/// The row of a FROM entry as a value.
pub(crate) fn row_of(item: &Item) -> Scalar {
    if let Some(scan) = &item.renamed {
        let columns = ItemColumns::Table(scan.clone());
        return row_of(&Item { columns, renamed: None, ..item.clone() });
    }
    let mut columns = Vec::new();
    let mut fields = Vec::new();
    item.for_each_column(&mut |name, scalar| {
        columns.push((name.to_owned(), scalar.data_type()));
        fields.push(scalar);
    });
    if item.is_value && fields.len() == 1 {
        return fields.remove(0);
    }
    let (data_type, row_type) = match (&item.columns, &item.row) {
        (_, Some(names)) if names.row_type.columns.len() == fields.len() => (names.data_type, names.row_type.clone()),
        (ItemColumns::Table(scan), _) => {
            (DataType::row_of(scan.table.oid), Arc::new(RowType::new(Some(scan.table.oid), columns)))
        }
        (ItemColumns::Listed(_), _) => {
            (DataType::RECORD, Arc::new(RowType::new(item.entry.and_then(|entry| entry.relation), columns)))
        }
    };
    let names = RowNames { data_type, row_type, is_optional: item.marker.is_some() };
    let row = Scalar::Record { fields, names: Some(Arc::new(names)) };
    let Some(id) = item.marker else { return row };
    let absent = Scalar::IsNull { expr: Box::new(Scalar::Column { id, data_type: DataType::BYTEA }), negated: false };
    Scalar::Case { branches: vec![(absent, Scalar::null(data_type))], otherwise: Some(Box::new(row)), data_type }
}

impl Columns {
    /// Adds a computed column whose values are rows of this type.
    pub(crate) fn add_row(&mut self, row_type: &Arc<RowType>, name: &str) -> ColumnId {
        let id = self.add(DataType::RECORD, name);
        self.rows.insert(id, row_type.clone());
        id
    }

    /// Records the row type of a computed column of type `record`, if it is known.
    pub(crate) fn describe_row(&mut self, id: ColumnId, scalar: &Scalar) {
        if scalar.data_type() == DataType::RECORD
            && let Some(row_type) = self.row_type(scalar)
        {
            self.rows.insert(id, row_type);
        }
    }

    /// Returns the columns of an anonymous row, if they are known before execution.
    pub(crate) fn row_type(&self, scalar: &Scalar) -> Option<Arc<RowType>> {
        match scalar {
            Scalar::Record { names: Some(names), .. } => Some(names.row_type.clone()),
            Scalar::Record { fields, names: None } => {
                Some(Arc::new(RowType::anonymous(fields.iter().map(Scalar::data_type))))
            }
            Scalar::Column { id, .. } => self.rows.get(id).cloned(),
            Scalar::Call { function, .. } if let Some(routine) = function.as_routine() => routine.row_type.clone(),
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
    /// Gives the FROM items on the nullable side of an outer join a marker column, by which [`row_of`] detects a
    /// missing row. [`Binder::drop_markers`] removes unused markers later.
    pub(crate) fn mark_absent(&mut self, rel: Rel, names: &mut Namespace) -> Rel {
        let mut marker: Option<ColumnId> = None;
        let mut added = None;
        for item in
            names.items.iter_mut().filter(|item| item.marker.is_none() && !item.is_value && !item.is_using_alias)
        {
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

    /// Removes the outer-join marker columns that nothing reads, because they would hinder planning.
    pub(crate) fn drop_markers(&self, rel: &mut Rel) {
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
    pub(crate) fn field(&mut self, row: Scalar, field: &Ident) -> Result<Scalar> {
        let name = &field.name;
        let data_type = row.data_type();
        if !data_type.is_record() {
            let message = format!(
                "column notation .{name} applied to type {}, which is not a composite type",
                data_type.name(&self.context.eval)
            );
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        let row_type = self.row_type(&row);
        let found = row_type.as_ref().and_then(|row_type| self.field_position(row_type, field));
        match (row_type, found) {
            (Some(row_type), Some(at)) => Ok(field_at(row, at, row_type.columns[at].1)),
            _ => {
                let message = match data_type.is_composite() {
                    true => format!("column \"{name}\" not found in data type {}", data_type.name(&self.context.eval)),
                    false => format!("could not identify column \"{name}\" in record data type"),
                };
                Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message))
            }
        }
    }

    /// `(row).*`: names and values.
    pub(crate) fn all_fields(&mut self, row: Scalar) -> Result<Vec<(String, Scalar)>> {
        let Some(row_type) = self.row_type(&row) else {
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
    pub(crate) fn access(&mut self, root: &Expr, mut steps: &[Step], scope: &Scope<'_>) -> Result<Scalar> {
        let mut value = self.expr(root, scope)?;
        while let Some(next) = steps.first() {
            let subscripts = steps.iter().take_while(|step| is_subscript(step)).count();
            value = match next {
                Step::Field(name) => {
                    if name.identity.is_none() {
                        self.record_fields(name.pos, &value, Some(&name.name));
                    }
                    let is_entry =
                        !matches!(value, Scalar::Column { .. } | Scalar::Call { .. } | Scalar::Parameter { .. });
                    self.field(value, name).map_err(|error| {
                        self.place(if is_entry { named_row(error, root, name) } else { error }, root.start())
                    })?
                }
                Step::Star => return Err(self.place(misplaced_star(), root.start())),
                _ => self.subscripts(value, root.start(), &steps[..subscripts], scope)?,
            };
            steps = &steps[subscripts.max(1)..];
        }
        Ok(value)
    }

    /// `ROW(a, b)` or `(a, b)`. `ROW(t.*, 1)` has the columns of `t`.
    pub(crate) fn row_constructor(&mut self, values: &[Expr], scope: &Scope<'_>) -> Result<Scalar> {
        let mut fields = Vec::with_capacity(values.len());
        let mut expanded = Vec::new();
        for value in values {
            if self.expand_star(value, scope, &mut expanded).map_err(|error| self.place(error, value.start()))? {
                fields.extend(expanded.drain(..).map(|item| item.scalar));
            } else {
                fields.push(self.expr(value, scope)?);
            }
        }
        Ok(Scalar::Record { fields, names: None })
    }

    pub(crate) fn subscripts(&mut self, value: Scalar, pos: Pos, chain: &[Step], scope: &Scope<'_>) -> Result<Scalar> {
        if value.data_type().same_type(DataType::JSONB) {
            return self.members(value, chain, scope);
        }
        let data_type = value.data_type();
        if let Some(map) = map_type(data_type) {
            let key = self.map_key(map, chain, scope)?;
            return self.operator(Operator::builtin("->"), value, key);
        }
        if let ([Step::Index(index)], true) = (chain, data_type.same_type(DataType::NAME)) {
            let position = self.expr(index, scope)?;
            let position = self.coerce(position, DataType::INT4, Context::Assignment)?;
            let function = alluvium_types::functions::FunctionRef::builtin(&alluvium_types::functions::NAME_CHARACTER);
            return Ok(Scalar::Call { function, args: vec![value, position], data_type: DataType::INTERNAL_CHAR });
        }
        let Some(element) = self.array_of_domain_under(data_type).unwrap_or(data_type).subscripted() else {
            let name = data_type.name(&self.context.eval);
            let message = format!("cannot subscript type {name} because it does not support subscripting");
            return Err(self.place(SqlError::new(SqlState::DATATYPE_MISMATCH, message), pos));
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

    /// Binds the subscripts of a JSON document, as in `document['key'][0]`.
    fn members(&mut self, document: Scalar, chain: &[Step], scope: &Scope<'_>) -> Result<Scalar> {
        let path = self.json_path(chain, scope)?;
        self.operator(Operator::builtin("#>"), document, path)
    }

    /// The subscript of a map.
    pub(crate) fn map_key(&mut self, map: MapType, chain: &[Step], scope: &Scope<'_>) -> Result<Scalar> {
        let name = map.base.info().name;
        let [Step::Index(index)] = chain else {
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, format!("{name} allows only one subscript")));
        };
        let key = self.expr(index, scope)?;
        let mismatch = || SqlError::new(SqlState::DATATYPE_MISMATCH, format!("{name} subscript must have type text"));
        self.try_coerce(key, DataType::TEXT, Context::Assignment)?.ok_or_else(|| self.place(mismatch(), index.start()))
    }

    /// Subscripts of a jsonb as a path of texts.
    pub(crate) fn json_path(&mut self, chain: &[Step], scope: &Scope<'_>) -> Result<Scalar> {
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

    /// Binds an array slice such as `a[1:2]`. If any subscript is a slice, a plain index is treated as a slice from 1.
    fn slice(&mut self, array: Scalar, chain: &[Step], scope: &Scope<'_>) -> Result<Scalar> {
        let data_type = array.data_type().beneath();
        if data_type.element().is_none() {
            return Err(alluvium_types::geometry::subscript::no_slices());
        }
        let mut args = vec![array];
        args.extend(self.bounds(chain, scope)?);
        Ok(Scalar::Call { function: alluvium_types::functions::containers::array::slice_function(), args, data_type })
    }

    /// Returns the lower and upper bound of each subscript. Each bound comes with a flag that says whether it was
    /// given.
    pub(crate) fn bounds(&mut self, chain: &[Step], scope: &Scope<'_>) -> Result<Vec<Scalar>> {
        let number = |value: i32| Scalar::Literal { value: Datum::Int4(value), data_type: DataType::INT4 };
        let mut bounds = Vec::with_capacity(chain.len() * 4);
        for access in chain {
            let (lower, upper) = match access {
                Step::Slice(lower, upper) => (lower.as_ref(), upper.as_ref()),
                Step::Index(index) => (None, Some(index)),
                Step::Field(_) | Step::Star => {
                    return Err(SqlError::internal("unexpected field selection among subscripts"));
                }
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

    /// A relation's row written as `relation.*`.
    pub(crate) fn starred_row(&mut self, parts: &[Ident], scope: &Scope<'_>) -> Result<Scalar> {
        self.require_own_database(parts)?;
        let row = row_of(starred_item(parts, scope)?);
        self.accesses.read(&row);
        Ok(row)
    }

    /// Copies the known row types from the columns `from` to the columns `to`, so that a CTE's columns keep them.
    pub(crate) fn copy_rows(&mut self, from: &[ColumnId], to: &[ColumnId]) {
        for (from, to) in from.iter().zip(to) {
            if let Some(row_type) = self.columns.rows.get(from).cloned() {
                self.columns.rows.insert(*to, row_type);
            }
        }
    }
}

/// Returns an expression for field `at` of a row. If the row's construction is visible, this is the field's original
/// expression.
pub(crate) fn field_at(row: Scalar, at: usize, data_type: DataType) -> Scalar {
    match row {
        Scalar::Record { mut fields, .. } => fields.swap_remove(at),
        // A row of an outer join: where there is none, its columns are NULL.
        Scalar::Case { otherwise: Some(otherwise), .. } if matches!(&*otherwise, Scalar::Record { names: Some(names), .. } if names.is_optional) => {
            field_at(*otherwise, at, data_type)
        }
        row => {
            let position = Scalar::Literal { value: Datum::Int4(at as i32), data_type: DataType::INT4 };
            Scalar::Call { function: alluvium_types::functions::field_function(), args: vec![row, position], data_type }
        }
    }
}

/// Rewrites the error for a missing field of a relation's row so that it names `relation.column`.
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
pub(crate) fn starred_item<'s>(parts: &[Ident], scope: &'s Scope<'_>) -> Result<&'s Item> {
    let (schema, relation) = match parts {
        [] => return Err(misplaced_star()),
        [relation] => (None, relation),
        [schema, relation] | [_, schema, relation] => (Some(schema.name.as_str()), relation),
        _ => return Err(super::expr::too_many_names(parts)),
    };
    scope.item(schema, &relation.name).ok_or_else(|| scope.no_entry(&relation.name))
}

/// 0A000 for `.*` where only one value can stand.
pub(crate) fn misplaced_star() -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "row expansion via \"*\" is not supported here")
}

/// Whether a step is an index or a slice.
pub(crate) fn is_subscript(step: &Step) -> bool {
    matches!(step, Step::Index(_) | Step::Slice(..))
}

pub(crate) fn is_slice(chain: &[Step]) -> bool {
    chain.iter().any(|access| matches!(access, Step::Slice(..)))
}

/// Returns whether an expression is a `ROW(…)` constructor, which is compared column by column, rather than another row
/// value.
pub(crate) fn is_constructor(scalar: &Scalar) -> bool {
    matches!(scalar, Scalar::Record { names: None, .. })
}

/// Resolves the unknown field types of a row constructor before it is passed to a function. A row comparison would
/// leave them unknown.
pub(crate) fn settled_row(binder: &mut Binder<'_>, scalar: Scalar) -> Result<Scalar> {
    if is_constructor(&scalar) { binder.settle(scalar) } else { Ok(scalar) }
}

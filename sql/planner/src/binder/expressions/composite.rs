//! Named row types: their fields, the conversion of rows to them, and functions in FROM that return them.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::stored::identity;
use alluvium_catalog::{Catalog, Oid};
use alluvium_syntax::ast::{Alias, Ident};
use alluvium_types::cast::{CastContext as Context, FieldMismatch, cannot_cast_record};
use alluvium_types::{BaseType, DataType, RowType};

use super::row::field_at;
use crate::binder::Binder;
use crate::binder::calls::resolve;
use crate::binder::names::Namespace;
use crate::logical::rel::Rel;
use crate::logical::scalar::Scalar;
use crate::plan::RowNames;

impl Binder<'_> {
    /// Makes the plan depend on the relations whose row types occur in `data_type`.
    pub(crate) fn depends_on_type(&mut self, data_type: DataType) {
        let context = self.context;
        if data_type.base == BaseType::Record
            && data_type.custom != 0
            && let Some(catalog) = Catalog::of_types(&context.eval)
        {
            for object in catalog.objects_in([data_type]) {
                if catalog.custom_type(object).is_none() {
                    self.depends_on(object);
                }
            }
        }
    }

    /// The fields of a named row type.
    pub(crate) fn fields_of(&mut self, data_type: DataType) -> Result<Arc<RowType>> {
        self.depends_on_type(data_type);
        self.context.eval.row_type(data_type)
    }

    /// Returns the fields of a row expression, if they are known before execution.
    pub(crate) fn row_type(&mut self, row: &Scalar) -> Option<Arc<RowType>> {
        match row.data_type() {
            data_type if data_type.is_composite() && !matches!(row, Scalar::Record { .. }) => {
                self.fields_of(data_type).ok()
            }
            _ => self.columns.row_type(row),
        }
    }

    /// The position of a field, by its name or by its identity in a stored expression.
    pub(crate) fn field_position(&self, row_type: &RowType, name: &Ident) -> Option<usize> {
        if let Some(position) = identity::field_of(name) {
            return (position < row_type.columns.len()).then_some(position);
        }
        let of_identity = |(object, position)| Catalog::of_types(&self.context.eval)?.attribute_name(object, position);
        let name = identity::column_of(name).and_then(of_identity).unwrap_or(&name.name);
        row_type.columns.iter().position(|(own, _)| own == name)
    }

    /// The type and the fields of the rows of a view.
    pub(crate) fn names_of_rows(&self, relation: Oid) -> Option<Arc<RowNames>> {
        let data_type = DataType::row_of(relation);
        self.context.catalog.row_type(data_type).map(|row_type| RowNames::new(data_type, row_type))
    }

    /// Builds a row of the named type `to` from these fields.
    pub(crate) fn convert_fields(&mut self, fields: Vec<Scalar>, to: DataType, context: Context) -> Result<Scalar> {
        let row_type = self.fields_of(to)?;
        let plan = self.context;
        if fields.len() != row_type.columns.len() {
            return Err(cannot_cast_record(to, FieldMismatch::Count(fields.len(), row_type.columns.len()), &plan.eval));
        }
        let mut converted = Vec::with_capacity(fields.len());
        for (at, (field, (_, wanted))) in fields.into_iter().zip(&row_type.columns).enumerate() {
            let given = field.data_type();
            // An implicit conversion would neither apply the modifier nor change the representation.
            let field = match context != Context::Implicit || alluvium_types::cast::can_cast(given, *wanted, context) {
                true => self.try_coerce(field, *wanted, context.max(Context::Assignment))?,
                false => None,
            };
            converted.push(
                field.ok_or_else(|| cannot_cast_record(to, FieldMismatch::Type(at, given, *wanted), &plan.eval))?,
            );
        }
        Ok(Scalar::Record { fields: converted, names: Some(RowNames::new(to.beneath(), row_type)) })
    }

    /// The operands of a built-in comparison of two rows. 42804 if their fields are known and cannot be compared.
    pub(crate) fn comparable_rows(&mut self, left: Scalar, right: Scalar) -> Result<(Scalar, Scalar)> {
        let left_type = left.data_type();
        let right_type = right.data_type();
        if !left_type.is_record()
            || !right_type.is_record()
            || left_type.is_composite() && left_type.same_type(right_type)
        {
            return Ok((left, right));
        }
        let (Some(left_fields), Some(right_fields)) = (self.row_type(&left), self.row_type(&right)) else {
            return Ok((left, right));
        };
        if left_fields.columns.len() != right_fields.columns.len() {
            let message = "cannot compare record types with different numbers of columns";
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        let left = self.typed_like(left, &right_fields)?;
        let right = self.typed_like(right, &left_fields)?;
        let (Some(left_fields), Some(right_fields)) = (self.row_type(&left), self.row_type(&right)) else {
            return Ok((left, right));
        };
        let is_integer =
            |of: DataType| !of.array && matches!(of.base, BaseType::Int2 | BaseType::Int4 | BaseType::Int8);
        for (number, (&(_, a), &(_, b))) in (1..).zip(left_fields.columns.iter().zip(&right_fields.columns)) {
            if !(resolve::is_relabelling(a, b) || resolve::is_relabelling(b, a) || is_integer(a) && is_integer(b)) {
                let a = a.name(&self.context.eval);
                let b = b.name(&self.context.eval);
                let message = format!("cannot compare dissimilar column types {a} and {b} at record column {number}");
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
            }
        }
        Ok((left, right))
    }

    /// Gives the untyped fields of `ROW(…)` the types of another row's fields.
    fn typed_like(&mut self, row: Scalar, other: &RowType) -> Result<Scalar> {
        let Scalar::Record { fields, names: None } = row else { return Ok(row) };
        let typed = |(field, (_, wanted)): (Scalar, &(String, DataType))| match field.data_type().is_unknown() {
            true => self.coerce(field, wanted.bare(), Context::Implicit),
            false => Ok(field),
        };
        Ok(Scalar::Record {
            fields: fields.into_iter().zip(&other.columns).map(typed).collect::<Result<_>>()?,
            names: None,
        })
    }

    /// The arguments of a set-returning function, coerced.
    pub(crate) fn table_arguments(
        &mut self,
        resolved: &resolve::ResolvedTable,
        given: Vec<Scalar>,
    ) -> Result<Vec<Scalar>> {
        self.note_call(&resolved.function);
        if given.first().is_some_and(|model| model.data_type().is_domain()) && resolved.function.needs_model_row() {
            return Err(SqlError::unsupported(format!("{} of a domain", resolved.function.name())));
        }
        let mut args = Vec::with_capacity(given.len());
        for (position, arg) in given.into_iter().enumerate() {
            let to = resolved.args.get(position).copied().unwrap_or(arg.data_type());
            let arg = self.coerce(arg, to, Context::Implicit)?;
            args.push(super::row::settled_row(self, arg)?);
        }
        if let Some(model) = args.first_mut().filter(|model| model.data_type().is_composite())
            && resolved.function.needs_model_row()
        {
            let data_type = model.data_type().beneath();
            let row_type = self.fields_of(data_type)?;
            let fields = row_type.columns.iter().map(|(_, of)| Scalar::null(*of)).collect();
            let nulls = Scalar::Record { fields, names: Some(RowNames::new(data_type, row_type)) };
            *model = Scalar::Coalesce { args: vec![model.clone(), nulls], data_type };
        }
        Ok(args)
    }

    /// Builds the FROM item for a function's output `columns`. The last column may be the ordinality. A value of a
    /// named row type is expanded into its fields.
    pub(crate) fn function_entry(
        &mut self,
        rel: Rel,
        mut columns: Vec<(String, Scalar)>,
        ordinality: bool,
        visible: String,
        alias: Option<&Alias>,
    ) -> Result<(Rel, Namespace)> {
        let is_single = columns.len() == 1 + usize::from(ordinality);
        if !is_single || !columns[0].1.data_type().is_composite() {
            let mut names = self.listed(visible, None, columns, alias)?;
            names.items[0].is_value = is_single && !ordinality;
            return Ok((rel, names));
        }
        let (_, row) = columns.remove(0);
        let data_type = row.data_type();
        let row_type = self.fields_of(data_type)?;
        let mut computed = Vec::new();
        let mut fields = self.expand_row(&row, &row_type, &mut computed);
        fields.append(&mut columns);
        let mut names = self.listed(visible, None, fields, alias)?;
        if ordinality {
            self.record_numbered(data_type);
        } else {
            self.record_populated(row_type.relation);
            names.items[0].row = Some(RowNames::new(data_type.beneath(), row_type));
        }
        Ok((rel.mapped(computed), names))
    }

    /// A new column for each field of a row. Their definitions are added to `computed`.
    pub(crate) fn expand_row(
        &mut self,
        row: &Scalar,
        row_type: &RowType,
        computed: &mut Vec<(crate::logical::scalar::ColumnId, Scalar)>,
    ) -> Vec<(String, Scalar)> {
        let mut columns = Vec::with_capacity(row_type.columns.len());
        for (at, (name, data_type)) in row_type.columns.iter().enumerate() {
            let id = self.columns.add(*data_type, name);
            computed.push((id, field_at(row.clone(), at, *data_type)));
            columns.push((name.clone(), self.columns.scalar(id)));
        }
        columns
    }
}

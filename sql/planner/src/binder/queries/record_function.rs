//! Record-returning functions in FROM: `json_to_recordset(…) AS t (a int, b text)` and
//! `json_populate_recordset(NULL::record, …) AS t (a int, b text)`.
//!
//! Each gives JSON objects; their members become columns by [`alluvium_types::functions::member_function`].

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{Alias, Expr, TypedColumn};
use alluvium_types::functions::Overloads;
use alluvium_types::functions::extensions::tablefunc;
use alluvium_types::{DataType, Datum, Parts, RowType};

use crate::binder::Binder;
use crate::binder::calls::resolve;
use crate::binder::names::{Namespace, Scope};
use crate::logical::rel::Rel;
use crate::logical::scalar::Scalar;

/// The requested columns. Each has a name, a type, and the value to use if the JSON object lacks that member.
type Wanted = Vec<(String, DataType, Scalar)>;

impl Binder<'_> {
    pub(crate) fn record_function(
        &mut self,
        name: &str,
        exprs: &[&Expr],
        definitions: &[TypedColumn],
        ordinality: bool,
        alias: Option<&Alias>,
        scope: &Scope<'_>,
    ) -> Result<(Rel, Namespace)> {
        self.note_call_of(name);
        let (wanted, from) = match (name.contains("populate"), exprs) {
            (true, [base, from]) => (self.columns_of_base(base, definitions, scope)?, from),
            (false, [from]) => (self.defined_columns(definitions)?, from),
            _ => {
                let message = format!("function {name} does not exist with {} arguments", exprs.len());
                return Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message));
            }
        };
        let document = if name.starts_with("jsonb") { DataType::JSONB } else { DataType::JSON };
        let bound = self.expr(from, scope)?;
        let from = self.coerce(bound, document, alluvium_types::cast::CastContext::Implicit);
        let from = from.map_err(|error| self.place(error, exprs[exprs.len() - 1].start()))?;
        // As jsonb an object is read once, not for each of its members. Columns of json want the text as it stands.
        let texts = document == DataType::JSON && wanted.iter().any(|(_, data_type, _)| *data_type == DataType::JSON);
        let (document, elements) = match texts {
            true => (DataType::JSON, "json_array_elements"),
            false => (DataType::JSONB, "jsonb_array_elements"),
        };
        let from = self.coerce(from, document, alluvium_types::cast::CastContext::Explicit)?;
        let item = self.columns.add(document, "item");
        let number = ordinality.then(|| self.columns.add(DataType::INT8, "ordinality"));
        let ids = [item].into_iter().chain(number).collect();
        let rel = if name.ends_with("set") {
            let Some(resolved) =
                resolve::table_function(&Overloads::builtin(elements).naming(&self.context.eval), &[document])?
            else {
                return Err(SqlError::internal(format!("{elements} is not registered")));
            };
            Rel::Function {
                function: resolved.function,
                args: vec![from],
                ordinality,
                columns: ids,
                alias: name.to_owned(),
            }
        } else {
            let first = number.map(|_| Scalar::Literal { value: Datum::Int8(1), data_type: DataType::INT8 });
            Rel::Values { rows: vec![[from].into_iter().chain(first).collect()], columns: ids }
        };
        let mut columns = Vec::with_capacity(wanted.len());
        let mut computed = Vec::with_capacity(wanted.len());
        for (column, data_type, missing) in wanted {
            let id = self.columns.add(data_type, &column);
            let key = Scalar::Literal { value: Datum::text(&column), data_type: DataType::TEXT };
            let args = vec![self.columns.scalar(item), key, missing];
            let member = Scalar::Call {
                function: alluvium_types::functions::member_function(),
                args,
                data_type: data_type.beneath(),
            };
            let member = self.coerce(member, data_type, alluvium_types::cast::CastContext::Assignment)?;
            computed.push((id, member));
            columns.push((column, self.columns.scalar(id)));
        }
        columns.extend(number.map(|id| ("ordinality".to_owned(), self.columns.scalar(id))));
        let visible = alias.map_or_else(|| name.to_owned(), |alias| alias.name.name.clone());
        let names = self.listed(visible, None, columns, alias)?;
        Ok((rel.mapped(computed), names))
    }

    /// Returns the columns of a column definition list. The fields of the anonymous row `base` supply the values of
    /// members that the JSON object lacks.
    fn columns_of_base(&mut self, base: &Expr, definitions: &[TypedColumn], scope: &Scope<'_>) -> Result<Wanted> {
        let row = self.expr(base, scope)?;
        let row = self.settle(row)?;
        if row.data_type() != DataType::RECORD {
            let message = "a column definition list is redundant for a function returning a named composite type";
            return Err(self.place(SqlError::new(SqlState::SYNTAX_ERROR, message), base.start()));
        }
        let mut wanted = self.defined_columns(definitions)?;
        if matches!(row, Scalar::Literal { value: Datum::Null, .. }) {
            return Ok(wanted);
        }
        let fields = self.all_fields(row).map_err(|error| self.place(error, base.start()))?;
        let mut pairs = fields.iter().zip(&wanted);
        if fields.len() != wanted.len() || !pairs.all(|((_, field), (_, to, _))| field.data_type().same_type(*to)) {
            let message = "function return row and query-specified return row do not match";
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        wanted.iter_mut().zip(fields).for_each(|((.., missing), (_, field))| *missing = field);
        Ok(wanted)
    }

    /// Applies a column definition list to a function that returns `record`. `columns` holds the record and,
    /// optionally, the ordinality.
    pub(crate) fn define_fields(
        &mut self,
        mut rel: Rel,
        mut columns: Vec<(String, Scalar)>,
        ordinality: bool,
        definitions: &[TypedColumn],
    ) -> Result<(Rel, Vec<(String, Scalar)>)> {
        let number = columns.pop_if(|_| ordinality);
        let row = columns.pop().filter(|(_, row)| columns.is_empty() && row.data_type() == DataType::RECORD);
        let message = "a column definition list is only allowed for functions returning \"record\"";
        let (_, row) = row.ok_or_else(|| SqlError::new(SqlState::SYNTAX_ERROR, message))?;
        let integer = |value: usize| crate::binder::expressions::expr::integer(value as i64);
        let mut computed = Vec::with_capacity(definitions.len());
        let wanted = self.defined_columns(definitions)?;
        if let Rel::Function { function, args, .. } = &mut rel
            && function.extension() == Some(tablefunc::EXTENSION.name)
        {
            let shape = Arc::new(RowType::anonymous(wanted.iter().map(|(_, data_type, _)| *data_type)));
            let value = Parts::of(vec![Datum::Null; wanted.len()])?.into_record(&shape)?;
            args.push(Scalar::Literal { value, data_type: DataType::RECORD });
        }
        for (at, (name, data_type, null)) in wanted.into_iter().enumerate() {
            let args = vec![row.clone(), integer(at), integer(definitions.len()), null];
            let field = Scalar::Call {
                function: alluvium_types::functions::defined_field_function(),
                args,
                data_type: data_type.bare(),
            };
            let id = self.columns.add(data_type, &name);
            computed.push((id, self.coerce(field, data_type, alluvium_types::cast::CastContext::Assignment)?));
            columns.push((name, self.columns.scalar(id)));
        }
        columns.extend(number);
        Ok((rel.mapped(computed), columns))
    }

    /// `AS t (a int, b text)`
    pub(crate) fn defined_columns(&mut self, definitions: &[TypedColumn]) -> Result<Wanted> {
        if definitions.is_empty() {
            let message = "a column definition list is required for functions returning \"record\"";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        let column = |column: &TypedColumn| {
            if column.collation.is_some() {
                return Err(SqlError::unsupported("COLLATE in a column definition list"));
            }
            let data_type = self.data_type(&column.type_name)?;
            Ok((column.name.name.clone(), data_type, Scalar::null(data_type)))
        };
        definitions.iter().map(column).collect()
    }
}

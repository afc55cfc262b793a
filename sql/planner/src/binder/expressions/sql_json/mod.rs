//! SQL/JSON: the constructors and IS JSON. Each becomes a call of a function of [`alluvium_types::functions::documents::sql_json`], or of an aggregate.

mod query;
mod table;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{self, Expr, ExprKind, JsonCall, JsonFunction, JsonKind, JsonValue, Pos, QualifiedName};
use alluvium_types::cast::CastContext as Context;
use alluvium_types::functions::documents::sql_json::Form;
use alluvium_types::{BaseType, Category, DataType, Datum};

use crate::binder::Binder;
use crate::binder::names::Scope;
use crate::logical::scalar::Scalar;

impl Binder<'_> {
    /// A function of SQL/JSON in an expression.
    pub(crate) fn json_call(&mut self, call: &JsonCall, pos: Pos, scope: &Scope<'_>) -> Result<Scalar> {
        use JsonFunction::*;
        let (document, has_jsonb) = match call.function {
            Exists | Value | Query => return self.json_query_call(call, scope),
            Table => return Err(SqlError::internal("unexpected JSON_TABLE in an expression")),
            Object | Array => self.json_constructor(call, pos, scope)?,
            ObjectAgg | ArrayAgg => self.json_aggregate(call, pos, scope)?,
            Scalar => {
                let value = self.json_value(&call.args[0], scope)?;
                (self.json_form(Form::Scalar, vec![value], DataType::JSON), false)
            }
            Parse | Serialize => {
                let value = self.expr(&call.args[0].expr, scope)?;
                let document = self.json_document(value, DataType::JSON)?;
                (
                    if call.unique_keys {
                        self.json_form(Form::Unique, vec![document], DataType::JSON)
                    } else {
                        document
                    },
                    false,
                )
            }
        };
        let to = match &call.returning {
            Some(returning) => self.data_type(&returning.type_name)?,
            None if call.function == Serialize => DataType::TEXT,
            None if has_jsonb => DataType::JSONB,
            None => DataType::JSON,
        };
        if to.same_type(DataType::BYTEA) {
            let text = self.coerce(document, DataType::TEXT, Context::Explicit)?;
            let bytes = self.named("convert_to", vec![text, text_constant("UTF8")])?;
            return self.coerce(bytes, to, Context::Assignment);
        }
        if is_string(to) {
            let text = self.coerce(document, DataType::TEXT, Context::Explicit)?;
            return self.coerce(text, to, Context::Assignment);
        }
        if call.function == Serialize {
            let message =
                format!("cannot use type {} in RETURNING clause of JSON_SERIALIZE()", to.name(&self.context.eval));
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        self.coerce(document, to, Context::Explicit)
    }

    /// Binds JSON_OBJECT or JSON_ARRAY as a `json` expression. Also returns whether any input value is `jsonb`.
    fn json_constructor(&mut self, call: &JsonCall, pos: Pos, scope: &Scope<'_>) -> Result<(Scalar, bool)> {
        if let Some(query) = &call.query {
            let mut elements = self.array_subquery(query, pos, scope)?;
            let has_jsonb = elements.data_type().base == BaseType::Jsonb;
            // As in `json_agg`, rows and arrays begin lines of their own.
            let mut is_structured = elements.data_type().base == BaseType::Record;
            // An array of arrays takes neither NULL nor different lengths, so each becomes a document first.
            if let Scalar::Subquery(subquery) = &mut elements
                && self.columns.infos[subquery.output[0]].data_type.array
            {
                let document = self.named("to_json", vec![self.columns.scalar(subquery.output[0])])?;
                let id = self.columns.add(DataType::JSON, "to_json");
                subquery.query = std::mem::replace(&mut subquery.query, crate::logical::rel::Rel::unit())
                    .mapped(vec![(id, document)]);
                subquery.output = vec![id];
                is_structured = true;
                subquery.data_type = DataType::JSON.to_array();
            }
            let separator = text_constant(if is_structured { ", \n " } else { ", " });
            return Ok((self.json_form(Form::Elements, vec![elements, separator], DataType::JSON), has_jsonb));
        }
        let mut args = vec![Scalar::bool(call.absent_on_null), Scalar::bool(call.unique_keys)];
        for arg in &call.args {
            args.push(self.json_value(arg, scope)?);
        }
        let has_jsonb = args.iter().any(|arg| arg.data_type().same_type(DataType::JSONB));
        let form = if call.function == JsonFunction::Object { Form::Object } else { Form::Array };
        Ok((self.json_form(form, args, DataType::JSON), has_jsonb))
    }

    /// Binds JSON_OBJECTAGG or JSON_ARRAYAGG as the `json` aggregate with the same clauses. Also returns whether the
    /// input value is `jsonb`.
    fn json_aggregate(&mut self, call: &JsonCall, pos: Pos, scope: &Scope<'_>) -> Result<(Scalar, bool)> {
        let stem = if call.function == JsonFunction::ObjectAgg { "json_object_agg" } else { "json_agg" };
        let name =
            [stem, if call.unique_keys { "_unique" } else { "" }, if call.absent_on_null { "_strict" } else { "" }]
                .concat();
        let argument = |value: &JsonValue| match value.format_json {
            true => {
                let parse = JsonCall { args: vec![value.clone()], ..JsonCall::new(JsonFunction::Parse) };
                ExprKind::Json(Box::new(parse)).into()
            }
            false => value.expr.clone(),
        };
        let aggregate = ast::Call {
            order_by: call.order_by.clone(),
            filter: call.filter.clone(),
            over: call.over.clone(),
            ..ast::Call::new(QualifiedName::system(&name, pos), call.args.iter().map(argument).collect())
        };
        let result = self.function(&aggregate, scope)?;
        let is_jsonb = |args: &[Scalar]| args.last().is_some_and(|arg| arg.data_type().same_type(DataType::JSONB));
        let is_result = |column| matches!(result, Scalar::Column { id, .. } if id == column);
        let has_jsonb = std::iter::successors(Some(scope), |scope| scope.parent).any(|scope| {
            scope.level.aggregates.borrow().iter().any(|(id, found)| is_result(*id) && is_jsonb(&found.args))
                || scope.level.windows.borrow().iter().any(|(id, found)| match &found.function {
                    crate::logical::rel::WindowFunction::Aggregate(found) => is_result(*id) && is_jsonb(&found.args),
                    crate::logical::rel::WindowFunction::Plain(_) => false,
                })
        });
        Ok((result, has_jsonb))
    }

    /// `operand IS JSON …`.
    pub(crate) fn json_test(
        &mut self,
        operand: &Expr,
        kind: JsonKind,
        unique_keys: bool,
        scope: &Scope<'_>,
    ) -> Result<Scalar> {
        let value = self.expr(operand, scope)?;
        let value = self.settle(value)?;
        let of = value.data_type();
        if !is_string(of) && !is_json(of) && !of.same_type(DataType::BYTEA) {
            let message = format!("cannot use type {} in IS JSON predicate", of.name(&self.context.eval));
            return Err(self.place(SqlError::new(SqlState::DATATYPE_MISMATCH, message), operand.start()));
        }
        // The characters that a document of this kind may begin with.
        let beginnings = match kind {
            JsonKind::Value => "{[\"-0123456789tfn",
            JsonKind::Object => "{",
            JsonKind::Array => "[",
            JsonKind::Scalar => "\"-0123456789tfn",
        };
        Ok(self.json_form(
            Form::Test,
            vec![value, text_constant(beginnings), Scalar::bool(unique_keys)],
            DataType::BOOL,
        ))
    }

    /// Binds a value that becomes part of a JSON document.
    fn json_value(&mut self, value: &JsonValue, scope: &Scope<'_>) -> Result<Scalar> {
        let bound = self.expr(&value.expr, scope)?;
        let of = bound.data_type();
        if value.format_json && !is_json(of) {
            if !is_string(of) && !of.is_unknown() && !of.same_type(DataType::BYTEA) {
                let message = "cannot use non-string types with explicit FORMAT JSON clause";
                return Err(self.place(SqlError::new(SqlState::DATATYPE_MISMATCH, message), value.expr.start()));
            }
            return self.json_document(bound, DataType::JSON);
        }
        let bound = self.settle(bound)?;
        super::row::settled_row(self, bound)
    }

    /// Converts text, UTF-8 bytes or a JSON document to `json` or `jsonb`.
    fn json_document(&mut self, mut value: Scalar, to: DataType) -> Result<Scalar> {
        if value.data_type().same_type(DataType::BYTEA) {
            value = self.named("convert_from", vec![value, text_constant("UTF8")])?;
        }
        // A parameter is text, as it is for the other arguments of these functions.
        if matches!(value, Scalar::Parameter { .. }) {
            value = self.settle(value)?;
        }
        self.coerce(value, to, Context::Explicit)
    }

    /// Builds a call of the SQL/JSON function `form`. The call is immutable unless the text form of an argument or of
    /// the result depends on a setting or the catalog.
    fn json_form(&self, form: Form, args: Vec<Scalar>, data_type: DataType) -> Scalar {
        let varies = |of: DataType| {
            matches!(of.base, BaseType::Record | BaseType::Money | BaseType::Regclass | BaseType::Regtype)
                || of.base.range_subtype().is_some()
                || matches!(DataType::new(of.base).category(), Category::DateTime | Category::Timespan)
        };
        let is_stable = varies(data_type)
            || args.iter().any(|arg| varies(arg.data_type()))
            || query::path_reads_settings(form, &args);
        self.fold_call(Scalar::Call { function: form.function(is_stable), args, data_type })
    }
}

fn is_string(data_type: DataType) -> bool {
    data_type.category() == Category::String
}

fn is_json(data_type: DataType) -> bool {
    data_type.same_type(DataType::JSON) || data_type.same_type(DataType::JSONB)
}

pub(super) fn text_constant(text: &str) -> Scalar {
    Scalar::Literal { value: Datum::text(text), data_type: DataType::TEXT }
}

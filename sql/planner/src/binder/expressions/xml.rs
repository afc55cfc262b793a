//! SQL/XML. Each function becomes a call of a [`Form`]. XMLTABLE is a set-returning function of texts, which are cast to its columns.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{Alias, Expr, XmlCall, XmlColumn, XmlFunction, XmlNamed};
use alluvium_types::cast::{self, CastContext as Context};
use alluvium_types::xml::{self, ColumnKind, Form};
use alluvium_types::{BaseType, Category, DataType};
use hashbrown::HashSet;

use super::expr::integer;
use super::sql_json::text_constant;
use crate::binder::Binder;
use crate::binder::names::{Namespace, Scope};
use crate::logical::rel::Rel;
use crate::logical::scalar::Scalar;

impl Binder<'_> {
    /// A function of SQL/XML in an expression.
    pub(crate) fn xml_call(&mut self, call: &XmlCall, scope: &Scope<'_>) -> Result<Scalar> {
        let clause = call.function.name().to_ascii_uppercase();
        let mut args = Vec::new();
        for (at, arg) in call.args.iter().enumerate() {
            let to = match (&call.function, at) {
                (XmlFunction::Element(_), _) => break,
                (XmlFunction::Concat | XmlFunction::Serialize { .. }, _) => xml::TYPE,
                (XmlFunction::Root { .. }, 0) | (XmlFunction::Exists, 1) => xml::TYPE,
                _ => DataType::TEXT,
            };
            args.push(self.xml_argument(arg, to, &clause, scope)?);
        }
        let form = match &call.function {
            XmlFunction::Concat => Form::Concat,
            XmlFunction::Element(name) => {
                let mut names = HashSet::new();
                if let Some(twice) = call.named.iter().find(|named| !names.insert(xml_name(named))) {
                    let message = format!("XML attribute name \"{}\" appears more than once", xml_name(twice));
                    return Err(self.place(SqlError::new(SqlState::SYNTAX_ERROR, message), twice.value.start()));
                }
                args = vec![text_constant(&xml::name_of_identifier(&name.name, false)), integer(names.len() as i64)];
                return self.xml_constructor(Form::Element, args, call, scope);
            }
            XmlFunction::Forest => return self.xml_constructor(Form::Forest, args, call, scope),
            XmlFunction::Exists => return Ok(self.xml_form(Form::Exists, args, DataType::BOOL)),
            XmlFunction::Parse { is_document, .. } => {
                args.push(Scalar::bool(*is_document));
                Form::Parse
            }
            XmlFunction::Instruction(target) => {
                args.insert(0, text_constant(&xml::name_of_identifier(&target.name, false)));
                Form::Instruction
            }
            XmlFunction::Root { standalone } => {
                args.extend(standalone.map(|value| value.map_or(Scalar::null(DataType::BOOL), Scalar::bool)));
                Form::Root
            }
            XmlFunction::Serialize { is_document, to, indents } => {
                args.extend([Scalar::bool(*is_document), Scalar::bool(*indents)]);
                let text = self.xml_form(Form::Serialize, args, DataType::TEXT);
                let to = self.data_type(to)?;
                let value = self.try_coerce(text, to.bare(), Context::Implicit)?.ok_or_else(|| {
                    let message = format!("cannot cast XMLSERIALIZE result to {}", to.name(&self.context.eval));
                    SqlError::new(SqlState::new("42846"), message)
                })?;
                return self.coerce(value, to, Context::Assignment);
            }
            XmlFunction::Table(_) => return Err(SqlError::internal("unexpected XMLTABLE in an expression")),
        };
        Ok(self.xml_form(form, args, xml::TYPE))
    }

    /// `operand IS DOCUMENT`.
    pub(crate) fn document_test(&mut self, operand: &Expr, scope: &Scope<'_>) -> Result<Scalar> {
        let operand = self.xml_argument(operand, xml::TYPE, "IS DOCUMENT", scope)?;
        Ok(self.xml_form(Form::IsDocument, vec![operand], DataType::BOOL))
    }

    fn xml_argument(&mut self, arg: &Expr, to: DataType, clause: &str, scope: &Scope<'_>) -> Result<Scalar> {
        let bound = self.expr(arg, scope)?;
        let from = bound.data_type();
        let coerced = self.try_coerce(bound, to, Context::Assignment).and_then(|coerced| {
            coerced.ok_or_else(|| {
                let to = to.name(&self.context.eval);
                let from = from.name(&self.context.eval);
                SqlError::new(
                    SqlState::DATATYPE_MISMATCH,
                    format!("argument of {clause} must be type {to}, not type {from}"),
                )
            })
        });
        coerced.map_err(|error| self.place(error, arg.start()))
    }

    fn xml_form(&self, form: Form, args: Vec<Scalar>, data_type: DataType) -> Scalar {
        self.fold_call(Scalar::Call { function: form.function(false), args, data_type })
    }

    /// Binds XMLELEMENT or XMLFOREST. The values, which may have any type, are appended to `args`. The call is stable
    /// if the text form of a value depends on a setting.
    fn xml_constructor(
        &mut self,
        form: Form,
        mut args: Vec<Scalar>,
        call: &XmlCall,
        scope: &Scope<'_>,
    ) -> Result<Scalar> {
        let named = call.named.iter().map(|named| (Some(xml_name(named)), &named.value));
        for (name, value) in named.chain(call.args.iter().map(|value| (None, value))) {
            let value = self.expr(value, scope)?;
            let value = self.settle(value)?;
            args.extend(name.as_deref().map(text_constant));
            args.push(super::row::settled_row(self, value)?);
        }
        let is_stable = args.iter().map(|arg| DataType::new(arg.data_type().base)).any(|of| {
            of == DataType::BYTEA
                || of != DataType::new(BaseType::Date)
                    && of != DataType::TIMESTAMP
                    && !cast::is_immutable(of, DataType::TEXT)
        });
        Ok(self.fold_call(Scalar::Call { function: form.function(is_stable), args, data_type: xml::TYPE }))
    }

    /// XMLTABLE in FROM.
    pub(in crate::binder) fn xml_table(
        &mut self,
        call: &XmlCall,
        definitions: &[XmlColumn],
        alias: Option<&Alias>,
        scope: &Scope<'_>,
    ) -> Result<(Rel, Namespace)> {
        check_names(call, definitions, alias)?;
        let row_path = self.xml_argument(&call.args[0], DataType::TEXT, "XMLTABLE", scope)?;
        let document = self.xml_argument(&call.args[1], xml::TYPE, "XMLTABLE", scope)?;
        let mut namespaces = Vec::new();
        for XmlNamed { value, name, .. } in &call.named {
            namespaces
                .extend([text_constant(&name.name), self.xml_argument(value, DataType::TEXT, "XMLTABLE", scope)?]);
        }
        let function = xml::table_rows();
        let ids: Vec<_> = function.columns().into_iter().map(|(name, of)| self.columns.add(of, name)).collect();
        let mut paths = Vec::new();
        let mut kinds = Vec::new();
        let mut computed = Vec::new();
        let mut columns = Vec::new();
        for column in definitions {
            let mut value = self.columns.scalar(ids[1]);
            if let Some(type_name) = &column.type_name {
                let to = self.data_type(type_name)?;
                paths.push(match &column.path {
                    Some(path) => self.xml_argument(path, DataType::TEXT, "XMLTABLE", scope)?,
                    None => text_constant(&column.name.name),
                });
                kinds.push(integer(match to.category() {
                    _ if to.beneath().same_type(xml::TYPE) => ColumnKind::Xml,
                    Category::Numeric => ColumnKind::Number,
                    _ => ColumnKind::Other,
                } as i64));
                let array = Box::new(self.columns.scalar(ids[0]));
                let indexes = vec![integer(paths.len() as i64)];
                value =
                    self.xml_cell(Scalar::Subscript { array, indexes, data_type: DataType::TEXT }, column, to, scope)?;
            }
            let id = self.columns.add(value.data_type(), &column.name.name);
            computed.push((id, value));
            columns.push((column.name.name.clone(), self.columns.scalar(id)));
        }
        let list = |of: DataType, elements| Scalar::ArrayLiteral { elements, data_type: of.to_array() };
        let args = vec![
            document,
            row_path,
            list(DataType::TEXT, namespaces),
            list(DataType::TEXT, paths),
            list(DataType::INT4, kinds),
        ];
        let visible = alias.map_or_else(|| call.function.name().to_owned(), |alias| alias.name.name.clone());
        let rel = Rel::Function { function, args, ordinality: false, columns: ids, alias: visible.clone() };
        Ok((rel.mapped(computed), self.listed(visible, None, columns, alias)?))
    }

    /// Builds the value of an XMLTABLE column from `text`, which is NULL if the column's path matched nothing.
    fn xml_cell(&mut self, text: Scalar, column: &XmlColumn, to: DataType, scope: &Scope<'_>) -> Result<Scalar> {
        // An explicit cast to the modifier would cut a text that is too long.
        let data_type = to.beneath().bare();
        let mut value = self.coerce(text, data_type, Context::Explicit)?;
        if let Some(default) = &column.default {
            let args = vec![value, self.xml_argument(default, data_type, "XMLTABLE", scope)?];
            value = Scalar::Coalesce { args, data_type };
        }
        if column.not_null {
            value = self.xml_form(Form::NotNull, vec![value, text_constant(&column.name.name)], data_type);
        }
        self.coerce(value, to, Context::Assignment)
    }
}

fn xml_name(named: &XmlNamed) -> String {
    xml::name_of_identifier(&named.name.name, named.is_implied)
}

/// Checks the names of the namespaces and columns of XMLTABLE.
fn check_names(call: &XmlCall, columns: &[XmlColumn], alias: Option<&Alias>) -> Result<()> {
    let mut prefixes = HashSet::new();
    let mut names = HashSet::new();
    let message = if columns.iter().filter(|column| column.type_name.is_none()).count() > 1 {
        "only one FOR ORDINALITY column is allowed".to_owned()
    } else if let Some(twice) = columns.iter().find(|column| !names.insert(&column.name.name)) {
        format!("column name \"{}\" is not unique", twice.name.name)
    } else if let Some(twice) = call.named.iter().find(|named| !prefixes.insert(&named.name.name)) {
        format!("namespace name \"{}\" is not unique", twice.name.name)
    } else if let Some(given) = alias.map(|alias| alias.columns.len()).filter(|given| *given > columns.len()) {
        let message =
            format!("XMLTABLE function has {} columns available but {given} columns specified", columns.len());
        return Err(SqlError::new(SqlState::new("42P10"), message));
    } else {
        return Ok(());
    };
    Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
}

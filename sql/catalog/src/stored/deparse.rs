//! Stored definitions as `pg_get_viewdef` and `pg_get_expr` show them. The text means the same as the definition when it is read
//! with the session's search path and settings, here and in PostgreSQL.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_syntax::ast::{
    self, Alias, Annotation, Expr, ExprKind, FromItem, FunctionName, Ident, Literal, Pos, QualifiedName, Query,
    QueryBody, Select, Step, Target, TypeName, TypedValue,
};
use alluvium_syntax::{Printer, Style, VisitorMut, Walk};
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::extensions::CaselessType;
use alluvium_types::{DataType, Datum, text};

use super::annotations::{self, RemoveAnnotations};
use super::caseless::Comparisons;
use super::documents::DocumentForms;
use super::equivalents::{Equivalents, omit_placeholder_names};
use super::using::ShowUsing;
use super::{Definition, Dependency, constant, identity, names, prefixes, query_of};
use crate::{Catalog, Function, Oid, Table};

/// Converts stored definitions to SQL text for one session.
#[derive(Clone, Copy)]
pub struct Deparser<'a> {
    /// The catalog in which object names are looked up.
    pub catalog: &'a Catalog,
    /// The search path. Objects that it finds are shown without their schemas.
    pub search_path: &'a [String],
    /// The settings in which constants are shown.
    pub eval: &'a EvalContext,
}

impl Deparser<'_> {
    /// Deparses an expression over the rows of a table, or over none. `pretty` omits the parentheses that precedence
    /// does not need.
    pub fn expression(&self, definition: &Definition, table: Option<&Table>, pretty: bool) -> Result<String> {
        let mut out = Printer::new(Style { parenthesizes: !pretty, of_domain: table.is_none(), indents: true });
        out.node(&self.tree(definition, table)?);
        Ok(out.finish())
    }

    /// Deparses an expression as a key of an index: in parentheses of its own unless it is a call.
    pub fn index_key(&self, definition: &Definition, table: &Table, pretty: bool) -> Result<String> {
        let mut out = Printer::new(Style { parenthesizes: !pretty, of_domain: false, indents: true });
        out.index_key(&self.tree(definition, Some(table))?);
        Ok(out.finish())
    }

    /// Deparses the query of a view whose columns have these names.
    pub fn query(&self, definition: &Definition, columns: &[&str], pretty: bool) -> Result<String> {
        let mut query = self.named_query(definition)?;
        name_outputs(&mut query, columns);
        prefixes::omit(&mut query)?;
        query.walk_mut(&mut Shown { deparser: *self })?;
        let mut out = Printer::new(Style { parenthesizes: !pretty, of_domain: false, indents: true });
        out.node(&query).text(";");
        Ok(out.finish())
    }

    pub fn policy_condition(&self, definition: &Definition) -> Result<String> {
        let mut out = Printer::new(Style { parenthesizes: true, of_domain: false, indents: true });
        out.node(&self.condition(definition)?.over_table()?);
        Ok(out.finish())
    }

    /// Deparses the WHEN condition of a trigger.
    pub fn trigger_condition(&self, definition: &Definition, pretty: bool) -> Result<String> {
        let mut out = Printer::new(Style { parenthesizes: !pretty, of_domain: false, indents: true });
        out.node(&self.condition(definition)?.expr);
        Ok(out.finish())
    }

    fn condition(&self, definition: &Definition) -> Result<super::Condition> {
        let mut query = self.named_query(definition)?;
        query.walk_mut(&mut Shown { deparser: *self })?;
        super::Condition::of(*query)
    }

    /// A query with the names of its relations and columns, in the forms that PostgreSQL shows.
    fn named_query(&self, definition: &Definition) -> Result<Box<Query>> {
        query_of(self.named(definition.stored_statement()?)?)
    }

    fn named<T: Walk>(&self, mut query: T) -> Result<T> {
        query.walk_mut(&mut ShowUsing { catalog: self.catalog, search_path: self.search_path })?;
        query.walk_mut(&mut RemoveAnnotations { shows_casts: true })?;
        names::of_query(&mut query, self.catalog, Some(self.search_path))?;
        self.put_equivalents(&mut query)?;
        Ok(query)
    }

    fn put_equivalents(&self, tree: &mut impl Walk) -> Result<()> {
        tree.walk_mut(&mut ConstantsAsText { deparser: *self })?;
        tree.walk_mut(&mut Equivalents)?;
        tree.walk_mut(&mut DocumentForms)?;
        CaselessType::all().try_for_each(|of| {
            tree.walk_mut(&mut Comparisons { of, are_visible: self.extension_schema(of.extension).is_none() })
        })
    }

    /// Deparses a statement of the bound body of a routine; with `only_value`, the one expression of its select list.
    pub fn body_statement(&self, definition: &Definition, function: &Function, only_value: bool) -> Result<String> {
        let mut statement = self.named(definition.stored_statement()?)?;
        statement.walk_mut(&mut Shown { deparser: *self })?;
        let is_qualified = !matches!(statement, ast::Dml::Query(_));
        statement.walk_mut(&mut ParameterNames { function, is_qualified })?;
        let mut out =
            Printer::new(Style { parenthesizes: true, of_domain: false, indents: !only_value }).with_margin(1);
        if let ast::Dml::Query(query) = &mut statement
            && let QueryBody::Select(select) = &mut query.body
        {
            if only_value && let [value] = select.targets.as_slice() {
                out.node(&value.expr);
                return Ok(out.finish());
            }
            omit_placeholder_names(query);
        }
        out.node(&statement);
        Ok(out.finish().trim_start().to_owned())
    }

    fn tree(&self, definition: &Definition, table: Option<&Table>) -> Result<Expr> {
        let mut expr = definition.named_expression(table, true)?;
        if definition.is_bound() {
            self.put_equivalents(&mut expr)?;
        }
        expr.walk_mut(&mut Shown { deparser: *self })?;
        Ok(expr)
    }

    /// The schema of an extension, if it exists and the search path does not have it.
    pub(crate) fn extension_schema(&self, name: &str) -> Option<&str> {
        self.catalog.extension_qualifier(name, self.search_path)
    }

    /// Formats a stored constant according to the session's settings.
    fn constant(&self, stored: &TypedValue) -> Result<String> {
        let (value, data_type) = constant::load(stored, self.catalog)?;
        if let (Datum::Oid(oid), true) = (&value, data_type == DataType::REGCLASS) {
            return Ok(self.catalog.relation_name(*oid, self.search_path).unwrap_or_else(|| oid.to_string()));
        }
        if data_type.custom == 0 {
            return text::to_string(&value, data_type, self.eval);
        }
        // The context may know another catalog, or none.
        text::to_string(&value, data_type, &self.eval.with_types(Arc::new(self.catalog.clone())))
    }
}

/// Replaces the values of constants by their text.
struct ConstantsAsText<'a> {
    deparser: Deparser<'a>,
}

impl VisitorMut for ConstantsAsText<'_> {
    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        if let ExprKind::Literal(Literal::Value(value)) = &expr.kind {
            expr.kind = ExprKind::Literal(Literal::String(self.deparser.constant(value)?));
        }
        Ok(())
    }
}

/// Shows the parameters of a routine by their names. A column of the same name would hide an unqualified one.
struct ParameterNames<'a> {
    function: &'a Function,
    is_qualified: bool,
}

impl VisitorMut for ParameterNames<'_> {
    fn select(&mut self, select: &mut Select) -> Result<()> {
        self.is_qualified |= !select.from.is_empty();
        Ok(())
    }

    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        if let ExprKind::Parameter(number) = expr.kind
            && let Some(parameter) = (number as usize).checked_sub(1).and_then(|at| self.function.inputs().nth(at))
            && !parameter.name.is_empty()
        {
            let qualifier = self.is_qualified.then(|| Ident::new(&self.function.name));
            let parts = qualifier.into_iter().chain([Ident::new(&parameter.name)]).collect();
            expr.kind = ExprKind::Column(ast::ColumnRef { parts, star: false });
        }
        Ok(())
    }
}

/// Makes a query give its columns the names that the view has now.
fn name_outputs(query: &mut Query, columns: &[&str]) {
    let mut open = vec![&mut *query];
    let mut is_named = None;
    // The sides of set operations from left to right. The first one names the result.
    while let Some(side) = open.pop() {
        let names_columns = match &mut side.body {
            QueryBody::SetOperation { left, right, .. } => {
                open.extend([&mut **right, &mut **left]);
                continue;
            }
            // A bound query refers to its outputs by position, so that they can be renamed in place.
            QueryBody::Select(select) => {
                let targets = select.targets.iter_mut().zip(columns);
                targets.for_each(|(target, name)| target.alias = Some(Ident::new(*name)));
                true
            }
            QueryBody::Values(_) => (1..).zip(columns).all(|(at, name)| **name == format!("column{at}")),
        };
        is_named.get_or_insert(names_columns);
    }
    if is_named == Some(false) {
        let names: Vec<Ident> = columns.iter().map(|name| Ident::new(*name)).collect();
        let targets = names.iter().map(|name| Target { expr: Expr::column(name.clone()), alias: None }).collect();
        let alias = Some(Alias { name: Ident::new("query"), columns: names });
        let from = vec![FromItem::Subquery { lateral: false, query: Box::new(query.clone()), alias, pos: Pos::NONE }];
        *query = Query::new(QueryBody::Select(Box::new(Select { targets, from, ..Select::default() })), Pos::NONE);
    }
}

/// Removes the aliases that only repeat the names of columns.
fn omit_repeated_names(targets: &mut [Target]) {
    for Target { expr, alias } in targets {
        if let ExprKind::Column(ast::ColumnRef { parts, star: false }) = &expr.kind {
            alias.take_if(|alias| parts.last() == Some(&*alias));
        }
    }
}

/// The field of a row at a position, as `(SELECT … FROM (SELECT (row).*) …)`. Its name would select an earlier field.
fn field_by_position(row: Expr, position: usize) -> ExprKind {
    let select = |expr: Expr, from| {
        let select = Select { targets: vec![Target { expr, alias: None }], from, ..Select::default() };
        Box::new(Query::new(QueryBody::Select(Box::new(select)), Pos::NONE))
    };
    let columns: Vec<Ident> = (0..=position).map(|at| Ident::new(format!("?field{}?", at + 1))).collect();
    let field = Expr::column(columns[position].clone());
    let query = select(ExprKind::Indirection { base: Box::new(row), steps: vec![Step::Star] }.into(), Vec::new());
    let alias = Some(Alias { name: Ident::new("fields"), columns });
    ExprKind::Subquery(select(field, vec![FromItem::Subquery { lateral: false, query, alias, pos: Pos::NONE }]))
}

/// A visitor that prepares a stored definition for display, by replacing its remaining resolved references and
/// annotations.
struct Shown<'a> {
    deparser: Deparser<'a>,
}

impl Shown<'_> {
    /// Names the operators of an annotation that the search path does not find, where the syntax has a place for them.
    fn name_operators(&self, expr: &mut Expr, oids: &[Oid]) {
        let Deparser { catalog, search_path, .. } = self.deparser;
        let hidden = |symbol: &str| {
            let mut operators = oids.iter().filter_map(|oid| catalog.operator(*oid));
            operators.find(|found| found.name == symbol && !catalog.is_operator_visible(found, search_path))
        };
        if let ExprKind::InQuery { operand, query, negated: false } = &expr.kind
            && hidden("=").is_some()
        {
            let op = ast::OperatorName(QualifiedName::new(None, "="));
            expr.kind = ExprKind::QuantifiedQuery { left: operand.clone(), op, all: false, query: query.clone() };
        }
        match &mut expr.kind {
            ExprKind::And(terms) | ExprKind::Or(terms) => {
                terms.iter_mut().for_each(|term| self.name_operators(term, oids));
            }
            ExprKind::Binary { op, .. }
            | ExprKind::QuantifiedArray { op, .. }
            | ExprKind::QuantifiedQuery { op, .. } => {
                if let Some(found) = hidden(&op.0.name) {
                    identity::set_routine(&mut op.0, found.oid);
                }
            }
            _ => {}
        }
    }

    /// Gives a built-in function or type its schema if it belongs to an extension that the search path does not find.
    fn qualify(&self, name: &mut QualifiedName, extension: Option<Dependency>) {
        name.identity = None;
        if let Some(Dependency::Extension(extension)) = extension {
            name.qualifiers = self.deparser.extension_schema(&extension).map(str::to_owned).into_iter().collect();
        }
    }
}

impl VisitorMut for Shown<'_> {
    fn collation(&mut self, ast::CollationName(name): &mut ast::CollationName) -> Result<()> {
        let Deparser { catalog, search_path, .. } = self.deparser;
        if let Some(found) = catalog.collation_of_syntax(name, &[]) {
            let schema =
                catalog.schema_name(found.schema).filter(|_| !catalog.is_collation_visible(found, search_path));
            *name = QualifiedName::new(schema, &found.name);
        }
        Ok(())
    }

    fn dml(&mut self, statement: &mut ast::Dml) -> Result<()> {
        if let Some((.., returning)) = statement.written_mut() {
            returning.old.take_if(|row| row.name == "old");
            returning.new.take_if(|row| row.name == "new");
            omit_repeated_names(&mut returning.targets);
        }
        if let ast::Dml::Insert(insert) = statement
            && let Some(source) = &mut insert.source
        {
            omit_placeholder_names(source);
        }
        Ok(())
    }

    fn query(&mut self, query: &mut Query) -> Result<()> {
        match &mut query.body {
            QueryBody::Select(select) => omit_repeated_names(&mut select.targets),
            QueryBody::SetOperation { right, .. } => omit_placeholder_names(right),
            QueryBody::Values(_) => {}
        }
        Ok(())
    }

    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        if let ExprKind::Annotated { annotation, operand } = &mut expr.kind
            && let Annotation::Operators(oids) = &**annotation
        {
            self.name_operators(operand, oids);
            *expr = annotations::take(operand);
        }
        let ExprKind::Indirection { base, steps } = &mut expr.kind else { return Ok(()) };
        if let Some(Step::Field(last)) = steps.last()
            && let Some(position) = identity::field_of(last)
        {
            steps.pop();
            let row = if steps.is_empty() { annotations::take(base) } else { annotations::take(expr) };
            expr.kind = field_by_position(row, position);
            return Ok(());
        }
        for step in steps {
            if let Step::Field(field) = step
                && let Some((object, position)) = identity::column_of(field)
                && let Some(name) = self.deparser.catalog.attribute_name(object, position)
            {
                *field = Ident::new(name);
            }
        }
        Ok(())
    }

    fn function(&mut self, FunctionName(name): &mut FunctionName) -> Result<()> {
        let Deparser { catalog, search_path, .. } = self.deparser;
        if let Some(found) = name.oid().and_then(|oid| catalog.function(oid)) {
            let is_found = catalog.is_function_visible(found, search_path);
            *name = QualifiedName::new(catalog.schema_name(found.schema).filter(|_| !is_found), &found.name);
            return Ok(());
        }
        let extension = Dependency::of_function(name);
        if name.is_system() && !catalog.hides_builtin(&name.name, search_path) {
            name.qualifiers.clear();
        }
        self.qualify(name, extension);
        Ok(())
    }

    fn operator(&mut self, ast::OperatorName(name): &mut ast::OperatorName) -> Result<()> {
        let Deparser { catalog, search_path, .. } = self.deparser;
        if let Some(found) = name.oid().and_then(|oid| catalog.operator(oid)) {
            let is_found = catalog.is_operator_visible(found, search_path);
            *name = QualifiedName::new(catalog.schema_name(found.schema).filter(|_| !is_found), &found.name);
            return Ok(());
        }
        let extension = Dependency::of_operator(name);
        self.qualify(name, extension);
        Ok(())
    }

    fn type_name(&mut self, TypeName { name, .. }: &mut TypeName) -> Result<()> {
        let Deparser { catalog, search_path, .. } = self.deparser;
        match name.oid().and_then(|oid| Some((oid, catalog.type_address(oid)?))) {
            Some((oid, (schema, own))) => {
                let schema = catalog.schema_name(schema).filter(|_| !catalog.is_type_visible(oid, search_path));
                *name = QualifiedName::new(schema, own);
            }
            None => {
                let extension = Dependency::of_type_name(&name.name);
                self.qualify(name, extension);
            }
        }
        Ok(())
    }
}

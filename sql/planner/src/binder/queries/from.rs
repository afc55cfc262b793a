//! FROM: tables, views, CTEs, subqueries, functions, joins.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_catalog::{Privilege, Relation, View};
use alluvium_syntax::ast::{self, Alias, FromItem, JoinCondition, QualifiedName};
use alluvium_types::functions::Overloads;
use alluvium_types::functions::extensions::extension_of_function;
use alluvium_types::{BaseType, DataType, Datum};

use super::derived_locks::{derived, tables_below};
use crate::binder::Binder;
use crate::binder::calls::builtin_form::BuiltinForm;
use crate::binder::calls::resolve;
use crate::binder::calls::routine_call::Meaning;
use crate::binder::expressions::coerce::as_result;
use crate::binder::names::{Clause, Item, ItemColumns, Level, Namespace, Scope};
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{Precheck, Rel, Scan, SetCall, WindowCall};
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::JoinKind;

/// The error for a lateral reference in a RIGHT or FULL join.
fn no_lateral(error: SqlError) -> SqlError {
    const MISSING: &str = "missing FROM-clause entry for table";
    if error.state() != SqlState::UNDEFINED_TABLE || !error.message().starts_with(MISSING) {
        return error;
    }
    let message = error.message().replace(MISSING, "invalid reference to FROM-clause entry for table");
    let detail = "The combining JOIN type must be INNER or LEFT for a LATERAL reference.";
    SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message).with_detail(detail)
}

impl Binder<'_> {
    /// A FROM list.
    pub(crate) fn from(&mut self, tables: &[FromItem], parent: Option<&Scope<'_>>) -> Result<(Rel, Namespace)> {
        let mut rel: Option<Rel> = None;
        let mut namespace = Namespace::default();
        for table in tables {
            let level = Level::default();
            let earlier = namespace.clone();
            let around = Scope { namespace: &earlier, parent, level: &level, clause: Clause::From };
            let (right, names) =
                self.joins(table, if earlier.items.is_empty() { parent } else { Some(&around) }, parent)?;
            namespace.join(names)?;
            rel = Some(match rel {
                None => right,
                Some(left) => {
                    Rel::Join { kind: JoinKind::Inner, left: Box::new(left), right: Box::new(right), on: Vec::new() }
                }
            });
        }
        Ok((rel.unwrap_or_else(Rel::unit), namespace))
    }

    /// Binds one FROM entry with its joins. LATERAL entries see the scope `lateral` and the left sides of the joins.
    /// Ordinary entries see the scope `parent`.
    fn joins(
        &mut self,
        item: &FromItem,
        lateral: Option<&Scope<'_>>,
        parent: Option<&Scope<'_>>,
    ) -> Result<(Rel, Namespace)> {
        alluvium_base::supervision::descend()?;
        // A chain of joins leans to the left, and is walked in a loop.
        let mut spine = Vec::new();
        let mut first = item;
        let (mut rel, mut names) = loop {
            match first {
                FromItem::Join(join) => {
                    spine.push((first, join));
                    first = &join.left;
                }
                FromItem::Relation { relation, alias, sample } => {
                    let (rel, names) = self.relation(&relation.name, alias.as_ref(), relation.only)?;
                    break (
                        if let Some(sample) = sample { self.sampled(rel, &names, sample, parent)? } else { rel },
                        names,
                    );
                }
                FromItem::Subquery { lateral: is_lateral, query, alias, .. } => {
                    break self.subquery_in_from(query, alias.as_ref(), if *is_lateral { lateral } else { parent })?;
                }
                FromItem::Functions(functions) => break self.functions_in_from(functions, lateral)?,
            }
        };
        rel = self.record_entry(first, rel, &mut names)?;
        for (written, join) in spine.into_iter().rev() {
            let kind = match join.kind {
                ast::JoinKind::Inner => JoinKind::Inner,
                ast::JoinKind::Left => JoinKind::Left,
                ast::JoinKind::Right => JoinKind::Right,
                ast::JoinKind::Full => JoinKind::Full,
            };
            let level = Level::default();
            // The earlier entries of this FROM list are on the same query level as the left side, so neither hides the other.
            let earlier = lateral.filter(|lateral| parent.is_none_or(|parent| !std::ptr::eq(*lateral, parent)));
            let mut left_names = earlier.map(|earlier| earlier.namespace.clone()).unwrap_or_default();
            left_names.extend(names.clone());
            let around = Scope { namespace: &left_names, parent, level: &level, clause: Clause::From };
            let sees_left = !matches!(kind, JoinKind::Right | JoinKind::Full);
            let factor = self.joins(&join.right, if sees_left { Some(&around) } else { lateral }, parent);
            let (mut right, mut right_names) =
                factor.map_err(|error| if sees_left { error } else { no_lateral(error) })?;
            if matches!(kind, JoinKind::Left | JoinKind::Full) {
                right = self.mark_absent(right, &mut right_names);
            }
            if matches!(kind, JoinKind::Right | JoinKind::Full) {
                rel = self.mark_absent(rel, &mut names);
            }
            let (on, joined) = self.join_condition(kind, &join.condition, names, right_names, parent)?;
            self.record_join(written);
            names = joined;
            names.items.iter_mut().for_each(|item| item.is_joined = true);
            rel = Rel::Join { kind, left: Box::new(rel), right: Box::new(right), on };
            if let Some(alias) = &join.alias {
                (rel, names) = derived(rel, self.listed(alias.name.name.clone(), None, names.visible(), Some(alias))?);
            }
        }
        Ok((rel, names))
    }

    fn join_condition(
        &mut self,
        kind: JoinKind,
        constraint: &JoinCondition,
        left: Namespace,
        right: Namespace,
        parent: Option<&Scope<'_>>,
    ) -> Result<(Vec<Scalar>, Namespace)> {
        let shared: Vec<String> = match constraint {
            JoinCondition::Using { columns, .. } => columns.iter().map(|column| column.name.clone()).collect(),
            JoinCondition::Natural => {
                let right_names: Vec<String> = right.visible().into_iter().map(|(name, _)| name).collect();
                let left_names = left.visible().into_iter().map(|(name, _)| name);
                left_names.filter(|name| right_names.contains(name)).collect()
            }
            _ => Vec::new(),
        };
        let mut on = Vec::new();
        let mut merged = Vec::new();
        for name in &shared {
            let missing = |side: &str| {
                SqlError::new(
                    SqlState::UNDEFINED_COLUMN,
                    format!("column \"{name}\" specified in USING clause does not exist in {side} table"),
                )
            };
            let from_left = left.column(name)?.ok_or_else(|| missing("left"))?;
            let from_right = right.column(name)?.ok_or_else(|| missing("right"))?;
            self.accesses.read(&from_left);
            self.accesses.read(&from_right);
            on.push(self.using_equality(name, &from_left, &from_right)?);
            let left_type = from_left.data_type();
            let right_type = from_right.data_type();
            let (mut pair, data_type) = self.unify(vec![from_left, from_right], "JOIN/USING")?;
            let from_right = pair.pop().expect("two columns");
            let from_left = pair.pop().expect("two columns");
            let column = match kind {
                JoinKind::Right => from_right,
                // The side that needs no conversion may have more digits, as 1.00 beside the integer 1.
                JoinKind::Inner if left_type != data_type && right_type == data_type => from_right,
                JoinKind::Full => Scalar::Coalesce { args: vec![from_left, from_right], data_type },
                _ => from_left,
            };
            // A string keeps its length, which rounds no value. A relabelled column would not match the expressions of its indexes.
            let own = column.data_type();
            let is_string = !own.has_domain() && matches!(own.base, BaseType::Varchar | BaseType::Bpchar);
            merged.push((name.clone(), if is_string { column } else { as_result(column, data_type) }));
        }
        let alias = match constraint {
            JoinCondition::Using { alias: Some(alias), .. } => {
                let mut names = self.listed(alias.name.clone(), None, merged.clone(), None)?;
                names.items[0].is_using_alias = true;
                Some(names)
            }
            _ => None,
        };
        let mut names = left;
        if !merged.is_empty() {
            for (name, scalar) in names.visible().into_iter().chain(right.visible()) {
                if !shared.contains(&name) {
                    merged.push((name, scalar));
                }
            }
        }
        names.join(right)?;
        alias.map_or(Ok(()), |alias| names.join(alias))?;
        if !merged.is_empty() {
            names.merged = Some(merged);
        }
        if let JoinCondition::On(condition) = constraint {
            let level = Level::default();
            let scope = Scope { namespace: &names, parent, level: &level, clause: Clause::On };
            on = self.conjuncts(condition, &scope, "JOIN/ON")?;
        }
        Ok((on, names))
    }

    fn subquery_in_from(
        &mut self,
        query: &ast::Query,
        alias: Option<&Alias>,
        around: Option<&Scope<'_>>,
    ) -> Result<(Rel, Namespace)> {
        let name = alias.map_or_else(String::new, |alias| alias.name.name.clone());
        let is_values = matches!(query.body, ast::QueryBody::Values(_));
        let mut query = self.derived_table(query, around)?;
        // A lateral row of VALUES is a select list: a recheck computes it again, unlike the row of a function.
        if is_values
            && let Rel::Values { rows, columns } = &query.rel
            && let [row] = rows.as_slice()
            && !ColumnSet::free(&query.rel).is_empty()
        {
            query.rel = Rel::unit().mapped(columns.iter().copied().zip(row.iter().cloned()).collect());
        }
        let columns: Vec<_> = query.output.into_iter().map(|o| (o.name, self.columns.scalar(o.id))).collect();
        Ok(derived(query.rel, self.listed(name, None, columns, alias)?))
    }

    /// A namespace of one entry with these columns, renamed by the alias' column list.
    pub(crate) fn listed(
        &self,
        name: String,
        schema: Option<String>,
        mut columns: Vec<(String, Scalar)>,
        alias: Option<&Alias>,
    ) -> Result<Namespace> {
        if let Some(alias) = alias {
            if alias.columns.len() > columns.len() {
                let error = SqlError::new(
                    SqlState::INVALID_COLUMN_REFERENCE,
                    format!(
                        "table \"{name}\" has {} columns available but {} columns specified",
                        columns.len(),
                        alias.columns.len()
                    ),
                );
                return Err(self.place(error, alias.name.pos));
            }
            for (column, renamed) in columns.iter_mut().zip(&alias.columns) {
                column.0 = renamed.name.clone();
            }
        }
        let item = Item::new(name, schema, ItemColumns::Listed(Arc::from(columns)), None);
        Ok(Namespace { items: vec![item], merged: None })
    }

    /// A relation by name: CTE, table, view or system view.
    fn relation(&mut self, name: &QualifiedName, alias: Option<&Alias>, only: bool) -> Result<(Rel, Namespace)> {
        let schema = self.written_schema(name)?;
        let relation_name = &name.name;
        if schema.is_none()
            && let Some(found) = self.cte_reference(relation_name)?.or_else(|| self.transition_table(relation_name))
        {
            let (rel, columns) = found;
            let visible = alias.map_or(relation_name, |alias| &alias.name.name).clone();
            return Ok((rel, self.listed(visible, None, columns, alias)?));
        }
        let found = self.context.catalog.require_relation(schema, relation_name, self.context.search_path);
        let found = found.map_err(|error| self.place(error, name.pos))?;
        if schema.is_some() {
            self.accesses.look_into(found.schema());
        }
        let visible = alias.map_or_else(|| relation_name.clone(), |alias| alias.name.name.clone());
        match found {
            Relation::Table(table) => {
                self.lock_table(table.oid, TableLockMode::AccessShare);
                let schema = alias.is_none().then(|| self.schema_of(table.schema)).flatten();
                let first = self.columns.add_table(&table, &visible);
                let inherit = !only && self.context.catalog.is_parent(&table);
                let scan = Scan { table, first, alias: visible.clone(), inherit, sample: None };
                self.accesses.open(scan.table.oid, (first..=scan.key()).collect(), &[Privilege::Select]);
                self.accesses.leads_to(scan.table.oid, first);
                let rel = self.visible_rows(&scan)?;
                let columns = ItemColumns::Table(scan.clone());
                let item = Item::new(visible.clone(), schema.clone(), columns, Some(scan.table.oid));
                if alias.is_some_and(|alias| !alias.columns.is_empty()) {
                    let mut columns = Vec::new();
                    item.for_each_column(&mut |name, scalar| columns.push((name.to_owned(), scalar)));
                    let mut names = self.listed(visible, schema, columns, alias)?;
                    names.items[0].oid = item.oid;
                    names.items[0].renamed = Some(scan.clone());
                    return Ok((rel, names));
                }
                Ok((rel, Namespace { items: vec![item], merged: None }))
            }
            Relation::System(view) => {
                self.depends_on(view.oid);
                let ids: Vec<ColumnId> =
                    view.columns.iter().map(|(name, data_type)| self.columns.add(*data_type, name)).collect();
                self.accesses.open(view.oid, ids.clone(), &[Privilege::Select]);
                let columns =
                    view.columns.iter().zip(&ids).map(|((name, _), id)| ((*name).to_owned(), self.columns.scalar(*id)));
                let columns = columns.collect();
                let schema = alias.is_none().then(|| view.schema.to_owned());
                let rel = Rel::System { view, columns: ids, alias: visible.clone() };
                let mut names = self.listed(visible, schema, columns, alias)?;
                names.items[0].oid = Some(view.oid);
                names.items[0].row = self.names_of_rows(view.oid);
                Ok((rel, names))
            }
            Relation::View(view) => {
                let schema = alias.is_none().then(|| self.schema_of(view.schema)).flatten();
                let (rel, columns) = self.view(&view)?;
                tables_below(&rel).iter().for_each(|scan| self.accesses.leads_to(view.oid, scan.first));
                let mut names = self.listed(visible, schema, columns, alias)?;
                names.items[0].row = self.names_of_rows(view.oid);
                Ok(derived(rel, names))
            }
            Relation::Sequence(sequence) => self.sequence(&sequence, visible, alias),
            index @ Relation::Index(_) => Err(self.place(index.cannot_open(), name.pos)),
        }
    }

    pub(crate) fn schema_of(&self, oid: u32) -> Option<String> {
        self.context.catalog.schema_name(oid).map(str::to_owned)
    }

    /// A view, expanded in place.
    fn view(&mut self, view: &View) -> Result<(Rel, Vec<(String, Scalar)>)> {
        let (rel, columns) = self.view_rows(view)?;
        let mut ids = Vec::with_capacity(columns.len());
        columns.iter().for_each(|(_, column)| column.for_each_column(&mut |id| ids.push(id)));
        self.accesses.open(view.oid, ids, &[Privilege::Select]);
        Ok((rel, columns))
    }

    /// Fails with 55000 if `restrict_nonsystem_relation_kind` forbids views. pg_dump sets it, so that the owner of a table cannot
    /// have code run by replacing the table with a view during the dump.
    pub(crate) fn require_unrestricted_view(&self, view: &View) -> Result<()> {
        // A statement without policies is a definition that is not run now, or an internal query of tables.
        if !self.ignores_policies() && self.context.eval.caller()?.restricts_views() {
            let message = format!("access to non-system view \"{}\" is restricted", view.name);
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        Ok(())
    }

    /// Binds the rows of a view, regardless of the privileges on the view.
    pub(crate) fn view_rows(&mut self, view: &View) -> Result<(Rel, Vec<(String, Scalar)>)> {
        self.require_unrestricted_view(view)?;
        if self.views.contains(&view.oid) {
            return Err(SqlError::new(
                SqlState::INVALID_OBJECT_DEFINITION,
                format!("infinite recursion detected in rules for relation \"{}\"", view.name),
            ));
        }
        self.depends_on(view.oid);
        let parsed = view.query.query(&self.context.catalog)?;
        let outside = std::mem::take(&mut self.ctes);
        self.views.push(view.oid);
        let caller = self.accesses.enter_view(view);
        let query = self.in_definition(&view.query, |binder| binder.derived_table(&parsed, None));
        self.accesses.leave_view(caller);
        self.views.pop();
        self.ctes = outside;
        let query = query?;
        let columns = view.columns.iter().zip(&query.output);
        let columns = columns.map(|((name, _), output)| (name.clone(), self.columns.scalar(output.id))).collect();
        let rel = if view.has_option("security_barrier") {
            Rel::Barrier { input: Box::new(query.rel), precheck: Precheck::default(), is_policy: false }
        } else {
            query.rel
        };
        Ok((rel, columns))
    }

    /// `unnest(a, b, …)`: the arrays beside each other, shorter ones filled up with NULL.
    fn side_by_side(
        &mut self,
        arrays: Vec<Scalar>,
        ordinality: bool,
        visible: String,
        alias: Option<&Alias>,
    ) -> Result<(Rel, Namespace)> {
        let mut sets = Vec::with_capacity(arrays.len());
        let mut columns = Vec::with_capacity(arrays.len() + 1);
        let mut computed = Vec::new();
        for array in arrays {
            let Some(resolved) = resolve::table_function(
                &Overloads::builtin("unnest").naming(&self.context.eval),
                &[array.data_type()],
            )?
            else {
                continue;
            };
            self.note_call(&resolved.function);
            let args = vec![self.coerce(array, resolved.args[0], alluvium_types::cast::CastContext::Implicit)?];
            let column = self.columns.add(resolved.columns[0], "unnest");
            let element = self.columns.scalar(column);
            match self.row_type(&element) {
                Some(fields) => {
                    self.record_attributes_of(element.data_type());
                    self.record_fields_as_columns(element.data_type());
                    columns.extend(self.expand_row(&element, &fields, &mut computed));
                }
                None => columns.push(("unnest".to_owned(), element)),
            }
            let row_type = resolved.row_type();
            sets.push(SetCall { column, function: resolved.function, args, row_type });
        }
        let mut rel = Rel::ProjectSet { input: Box::new(Rel::unit()), sets }.mapped(computed);
        if ordinality {
            let id = self.columns.add(DataType::INT8, "ordinality");
            columns.push(("ordinality".to_owned(), self.columns.scalar(id)));
            rel = Rel::Window { input: Box::new(rel), calls: vec![(id, WindowCall::row_number())] };
        }
        Ok((rel, self.listed(visible, None, columns, alias)?))
    }

    /// A function in FROM. `definitions` are the columns of one that returns records.
    pub(crate) fn function_in_from(
        &mut self,
        expr: &ast::Expr,
        definitions: &[ast::TypedColumn],
        ordinality: bool,
        alias: Option<&Alias>,
        lateral: Option<&Scope<'_>>,
    ) -> Result<(Rel, Namespace)> {
        let function_name = super::output_names::output_name(expr);
        if let ast::ExprKind::Json(call) = &expr.kind
            && let Some(table) = &call.table
        {
            return self.json_table(call, table, alias, lateral).map_err(|error| self.place(error, expr.pos));
        }
        let call = match &expr.kind {
            ast::ExprKind::Call(call) if !call.star && !call.distinct && call.order_by.is_empty() => Some(call),
            _ => None,
        };
        let empty = Namespace::default();
        let level = Level::default();
        let scope = match lateral {
            Some(lateral) => lateral.in_clause(Clause::From),
            None => Scope { namespace: &empty, parent: None, level: &level, clause: Clause::From },
        };
        if let ast::ExprKind::Xml(call) = &expr.kind
            && let ast::XmlFunction::Table(columns) = &call.function
        {
            return self.xml_table(call, columns, alias, &scope).map_err(|error| self.place(error, expr.pos));
        }
        if let Some(call) = call {
            self.look_into_existing_schema(&call.name.0)?;
            self.refuse_absent(&function_name).map_err(|error| self.place(error, expr.pos))?;
        }
        let visible = alias.map_or_else(|| function_name.clone(), |alias| alias.name.name.clone());
        let form = call.and_then(|call| BuiltinForm::of(&function_name, &self.overloads(&call.name.0)));
        let mut bound = None;
        if let Some((call, functions)) = call.and_then(|call| Some((call, self.user_functions(&call.name.0)?))) {
            let meaning = match self.resolve_call(call, &functions, &scope) {
                Err(error) if error.state() == SqlState::UNDEFINED_FUNCTION && form.is_some() => Meaning::Builtin(None),
                meaning => meaning.map_err(|error| self.place(error, expr.pos))?,
            };
            match meaning {
                Meaning::Routine(call) => {
                    let entry = self.routine_in_from(call, definitions, ordinality, visible, alias);
                    return entry.map_err(|error| self.place(error, expr.pos));
                }
                Meaning::Aggregate(_) => {
                    let message = "aggregate functions are not allowed in functions in FROM";
                    return Err(self.place(SqlError::new(SqlState::GROUPING_ERROR, message), expr.pos));
                }
                Meaning::Builtin(args) => bound = args,
            }
        }
        let args =
            call.map(|call| self.call_arguments(call)).transpose().map_err(|error| self.place(error, expr.pos))?;
        if args.as_ref().is_some_and(Vec::is_empty)
            && let Some(BuiltinForm::View(view)) = form
        {
            self.note_call_of(&function_name);
            if let Some(added) = crate::binder::calls::builtin_form::added_column(view) {
                let (rel, names) = self.relation(&QualifiedName::system(view, expr.pos), None, false)?;
                let columns = names.visible().into_iter().filter(|(name, _)| name != added).collect();
                return Ok((rel, self.listed(visible, None, columns, alias)?));
            }
            let called =
                alias.cloned().unwrap_or_else(|| Alias { name: ast::Ident::new(function_name), columns: Vec::new() });
            return self.relation(&QualifiedName::system(view, expr.pos), Some(&called), false);
        }
        if let Some(args) = &args
            && matches!(
                (&form, definitions),
                (Some(BuiltinForm::ToRecord), _) | (Some(BuiltinForm::PopulateRecord), [_, ..])
            )
        {
            return self.record_function(&function_name, args, definitions, ordinality, alias, &scope);
        }
        if !definitions.is_empty() {
            let (rel, names) = self.function_in_from(expr, &[], ordinality, None, lateral)?;
            let (rel, columns) = self
                .define_fields(rel, names.visible(), ordinality, definitions)
                .map_err(|error| self.place(error, expr.pos))?;
            return Ok((rel, self.listed(visible, None, columns, alias)?));
        }
        let Some(args) = args else {
            let value = self.expr(expr, &scope)?;
            let value = self.settle(value)?;
            return self.value_in_from(value, ordinality, visible, alias);
        };
        let bound = bound.map_or_else(|| self.args(&args, &scope), Ok)?;
        let is_hidden = extension_of_function(&function_name).is_some()
            && call.is_some_and(|call| !self.overloads(&call.name.0).has_builtins());
        let overloads = if is_hidden { Overloads::new(&function_name) } else { Overloads::builtin(&function_name) };
        let overloads = overloads.naming(&self.context.eval).casting(self.implicit_casts());
        // Syntax, as in PostgreSQL.
        if function_name == "unnest" && bound.len() > 1 {
            return self.side_by_side(bound, ordinality, visible, alias);
        }
        let types = resolve::argument_types(&function_name, &bound, call.is_some_and(|call| call.variadic));
        let Some(resolved) =
            resolve::table_function(&overloads, &types).map_err(|error| self.place(error, expr.pos))?
        else {
            let resolved = overloads.function(&types).map_err(|error| self.place(error, expr.pos))?;
            let call = self.call(resolved, bound)?;
            return self.value_in_from(call, ordinality, visible, alias);
        };
        let args = self.table_arguments(&resolved, bound)?;
        let single = resolved.columns.len() == 1;
        let mut ids = Vec::new();
        let mut columns = Vec::new();
        for ((column, _), data_type) in resolved.function.columns().into_iter().zip(&resolved.columns) {
            // A column that the function names keeps its name, else it is called as the function is here.
            let column = if single && column == resolved.function.name() { visible.as_str() } else { column };
            let id = self.columns.add(*data_type, column);
            ids.push(id);
            columns.push((column.to_owned(), self.columns.scalar(id)));
        }
        if ordinality {
            let id = self.columns.add(DataType::INT8, "ordinality");
            ids.push(id);
            columns.push(("ordinality".to_owned(), self.columns.scalar(id)));
        }
        let rel = Rel::Function { function: resolved.function, args, ordinality, columns: ids, alias: visible.clone() };
        self.function_entry(rel, columns, ordinality, visible, alias)
    }

    /// One row with the value of a function that returns no set.
    fn value_in_from(
        &mut self,
        call: Scalar,
        ordinality: bool,
        visible: String,
        alias: Option<&Alias>,
    ) -> Result<(Rel, Namespace)> {
        let id = self.columns.add(call.data_type(), &visible);
        let mut columns = vec![(visible.clone(), self.columns.scalar(id))];
        let mut row = vec![call];
        let mut ids = vec![id];
        if ordinality {
            let id = self.columns.add(DataType::INT8, "ordinality");
            row.push(Scalar::Literal { value: Datum::Int8(1), data_type: DataType::INT8 });
            ids.push(id);
            columns.push(("ordinality".to_owned(), self.columns.scalar(id)));
        }
        let rel = Rel::Values { rows: vec![row], columns: ids };
        self.function_entry(rel, columns, ordinality, visible, alias)
    }
}

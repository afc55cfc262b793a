//! Replacement of the nodes of a bound definition by their stored forms.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::stored::{annotations, constant, entries, identity};
use alluvium_catalog::types::type_name::built_in_type;
use alluvium_syntax::VisitorMut;
use alluvium_syntax::ast::{
    Alias, Annotation, ColumnRef, Expr, ExprKind, FromItem, FunctionName, Grouping, Ident, JoinCondition, JoinKind,
    JsonReturning, Literal, OperatorName, QualifiedName, Query, QueryBody, Select, SpecialForm, Step, Target, TypeName,
};
use alluvium_types::functions::extensions::EXTENSIONS;
use alluvium_types::functions::extensions::{CaselessType, extension_with_namesake};
use alluvium_types::{BaseType, DataType};

use super::recorder::{Recorder, Star, unstorable, written_name};
use super::{entry_number, number};
use crate::PlanContext;
use crate::binder::data_type_of;
use crate::binder::queries::output_names::output_name;

/// Whether the meaning of a type's text depends on the time zone, a style setting or the clock.
fn is_time(data_type: DataType) -> bool {
    use BaseType::*;
    matches!(
        data_type.base,
        Date | Time
            | Timetz
            | Timestamp
            | Timestamptz
            | Interval
            | DateRange
            | TsRange
            | TstzRange
            | DateMultirange
            | TsMultirange
            | TstzMultirange
    )
}

pub(super) struct Rewrite<'a> {
    pub recorder: &'a Recorder,
    pub context: &'a PlanContext<'a>,
    /// The dependencies that the stored tree does not show.
    pub implied: Vec<alluvium_catalog::stored::Dependency>,
}

impl Rewrite<'_> {
    /// The names and values that a `*` stands for.
    fn expansion(&self, expr: &Expr) -> Option<Vec<(String, Expr)>> {
        Some(match (self.recorder.stars.get(&number(expr.pos)?)?, &expr.kind) {
            (Star::Columns(columns), _) => columns.clone(),
            (Star::Fields(fields), ExprKind::Indirection { base, steps }) => {
                let field = |(name, stored): &(String, Ident)| {
                    let steps = [&steps[..steps.len() - 1], &[Step::Field(stored.clone())]].concat();
                    (name.clone(), ExprKind::Indirection { base: base.clone(), steps }.into())
                };
                fields.iter().map(field).collect()
            }
            (Star::Fields(_), _) => return None,
        })
    }

    /// Wraps a whole-row reference in COALESCE, so that it stays one value in a list where `relation.*` would be
    /// expanded.
    fn single(&self, expr: Expr) -> Expr {
        let stored = number(expr.pos).and_then(|number| self.recorder.columns.get(&number));
        match stored.map(|stored| &stored.kind) {
            Some(ExprKind::Column(ColumnRef { star: true, .. })) => {
                ExprKind::Special { form: SpecialForm::Coalesce, args: vec![expr] }.into()
            }
            _ => expr,
        }
    }

    /// Expands each `*` in a list of values.
    pub(super) fn expand(&self, list: &mut Vec<Expr>) {
        for expr in std::mem::take(list) {
            match self.expansion(&expr) {
                Some(columns) => list.extend(columns.into_iter().map(|(_, column)| column)),
                None => list.push(self.single(expr)),
            }
        }
    }

    /// Expands each `*` in a select list, and gives each output its name.
    pub(super) fn expand_targets(&self, select: &mut Select) {
        for Target { expr, alias } in std::mem::take(&mut select.targets) {
            let outputs = self.expansion(&expr).unwrap_or_else(|| {
                vec![(alias.map_or_else(|| output_name(&expr), |alias| alias.name), self.single(expr))]
            });
            select
                .targets
                .extend(outputs.into_iter().map(|(name, expr)| Target { expr, alias: Some(Ident::new(name)) }));
        }
    }

    /// Whether the columns in a join have the same names in stored form as they were written with.
    fn keeps_names(&self, item: &FromItem) -> bool {
        let mut open = vec![item];
        while let Some(next) = open.pop() {
            if let FromItem::Join(join) = next {
                let is_renamed = join.alias.as_ref().is_some_and(|alias| !alias.columns.is_empty());
                if is_renamed && !std::ptr::eq(next, item) {
                    return false;
                }
                open.extend([&join.left, &join.right]);
                continue;
            }
            let entry = entry_number(next).and_then(|number| self.recorder.entries.get(&number));
            if entry.is_none_or(|entry| entry.needs_column_list || entry.has_identities && entry.source.is_none()) {
                return false;
            }
        }
        true
    }

    /// Converts a syntax node to the form stored in the catalog. Its operands must already have been converted.
    fn finish(&self, expr: &mut Expr) -> Result<()> {
        let type_of = |pos| number(pos).and_then(|number| self.recorder.types.get(&number));
        let own_type = type_of(expr.pos);
        if let Some(constant) = self.constant(expr)? {
            *expr = constant;
            return Ok(());
        }
        CaselessType::all().for_each(|of| self.mark_caseless(of, expr));
        match &mut expr.kind {
            ExprKind::Indirection { steps, .. } => {
                for step in steps {
                    if let Step::Field(name) = step
                        && let Some(stored) = number(name.pos).and_then(|number| self.recorder.fields.get(&number))
                    {
                        name.clone_from(stored);
                    }
                }
            }
            // The tree was loaded with this annotation. The operand has got a new one if it still needs it.
            ExprKind::Annotated { annotation, operand } if matches!(**annotation, Annotation::Operators(_)) => {
                *expr = annotations::take(operand);
            }
            // A cast to the operand's own type is not kept. A bare constant could be taken for the position of an output.
            ExprKind::Cast { operand, .. }
                if own_type.is_some_and(|own| type_of(operand.pos) == Some(own) && !own.is_record())
                    && super::casts::reads_column(operand) =>
            {
                *expr = annotations::take(operand);
            }
            // A constant with a written cast needs no second one, except to the base type of a domain.
            ExprKind::Cast { operand, to } if number(operand.pos).is_none() => {
                if let ExprKind::Cast { operand: constant, to: read_as } = &operand.kind
                    && constant.as_literal().is_some()
                    && to.name.oid() == read_as.name.oid()
                {
                    *operand = constant.clone();
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Whether an operand in stored form is of a type.
    fn is_of_type(&self, of: CaselessType, operand: &Expr) -> bool {
        match annotations::cast_type(operand) {
            Some(to) => to.name.name == of.name() && to.array_bounds.is_empty(),
            None => {
                number(operand.pos).and_then(|number| self.recorder.types.get(&number)) == Some(&DataType::new(of.base))
            }
        }
    }

    /// Marks the functions and implied operators of a case-insensitive text type. If printed without their schema, they
    /// could be resolved to those of `text`.
    fn mark_caseless(&self, of: CaselessType, expr: &mut Expr) {
        let mark = |item: &mut Expr| {
            if annotations::cast_type(item).is_none() && self.is_of_type(of, item) {
                annotations::extension_operand(item, of);
            }
        };
        match &mut expr.kind {
            ExprKind::Call(call)
                if call.name.0.is_system()
                    && extension_with_namesake(&call.name.0.name) == Some(of.extension)
                    && call.args.iter().take(2).all(|arg| self.is_of_type(of, &arg.value)) =>
            {
                identity::set_extension(&mut call.name.0, of.extension);
            }
            ExprKind::Like { operand, pattern, .. } if self.is_of_type(of, operand) => {
                annotations::extension_operand(pattern, of);
            }
            ExprKind::InList { operand, list, .. } if self.is_of_type(of, operand) => list.iter_mut().for_each(mark),
            ExprKind::Between { operand, low, high, .. } if self.is_of_type(of, operand) => {
                mark(low);
                mark(high);
            }
            ExprKind::InQuery { operand, .. } if self.is_of_type(of, operand) => {
                annotations::extension_operand(operand, of)
            }
            ExprKind::InQuery { operand: left, .. } | ExprKind::QuantifiedQuery { left, .. } => {
                if let ExprKind::Row { fields, .. } = &mut left.kind {
                    let fields = fields.iter_mut().filter(|field| self.is_of_type(of, field));
                    fields.for_each(|field| annotations::extension_operand(field, of));
                }
            }
            ExprKind::Binary { left, right, .. } if matches!(left.kind, ExprKind::Row { .. }) => {
                self.mark_compared(of, left, &mut [&mut **right]);
            }
            ExprKind::Special { form: SpecialForm::NullIf, args } => {
                if let [left, right] = args.as_mut_slice() {
                    self.mark_compared(of, left, &mut [right]);
                }
            }
            ExprKind::Distinct { left, right, .. } => self.mark_compared(of, left, &mut [&mut **right]),
            ExprKind::InList { operand, list, .. } => {
                self.mark_compared(of, operand, &mut list.iter_mut().collect::<Vec<_>>())
            }
            ExprKind::Between { operand, low, high, .. } => {
                self.mark_compared(of, operand, &mut [&mut **low, &mut **high])
            }
            ExprKind::Case { operand: Some(operand), branches, .. } => {
                self.mark_compared(of, operand, &mut branches.iter_mut().map(|(value, _)| value).collect::<Vec<_>>());
            }
            _ => {}
        }
    }

    /// Marks the operands of a comparison if all have the case-insensitive type `of`. Rows are compared field by field.
    fn mark_compared(&self, of: CaselessType, operand: &mut Expr, others: &mut [&mut Expr]) {
        if let ExprKind::Row { fields, .. } = &mut operand.kind {
            for (at, field) in fields.iter_mut().enumerate() {
                let beside = others.iter_mut().map(|other| match &mut other.kind {
                    ExprKind::Row { fields, .. } => fields.get_mut(at),
                    _ => None,
                });
                if let Some(mut beside) = beside.collect::<Option<Vec<_>>>() {
                    self.mark_compared(of, field, &mut beside);
                }
            }
        } else if self.is_of_type(of, operand) && others.iter().all(|other| self.is_of_type(of, other)) {
            annotations::extension_operand(operand, of);
            others.iter_mut().for_each(|other| annotations::extension_operand(other, of));
        }
    }

    /// Replaces the name of a user-defined function or operator by a reference to the resolved object. Returns false
    /// for a built-in one.
    fn identify(&self, name: &mut QualifiedName) -> bool {
        let oid = number(name.pos).and_then(|number| *self.recorder.routines.borrow().get(&number)?);
        oid.map(|oid| identity::set_routine(name, oid)).is_some()
    }

    /// The extension of the built-in aggregate or operator that a name was resolved to.
    fn extension_of(&self, name: &QualifiedName) -> Option<&'static str> {
        self.recorder.extensions.borrow().get(&number(name.pos)?).copied()
    }

    /// The stored form of a string constant, if the binder gave it a type.
    fn constant(&self, expr: &Expr) -> Result<Option<Expr>> {
        let readings = number(expr.pos).and_then(|number| self.recorder.constants.get(&number));
        let (Some(Literal::String(written)), Some([(data_type, value), others @ ..])) =
            (expr.as_literal(), readings.map(Vec::as_slice))
        else {
            return Ok(None);
        };
        let to = identity::type_name(*data_type);
        let data_type = *data_type;
        if others.iter().any(|(other, _)| *other != data_type) {
            let varies = |of: DataType| is_time(of) || of.custom != 0 || of.base.info().name.starts_with("reg");
            let is_fixed = !varies(data_type) && !others.iter().any(|(of, _)| varies(*of));
            return if is_fixed { Ok(None) } else { Err(unstorable("a constant that is read as several types")) };
        }
        if data_type.custom == 0 && built_in_type(&to).is_err() {
            return Ok(None);
        }
        let stored = constant::store(value, data_type, &self.context.catalog)?;
        let operand = stored.map_or_else(|| Literal::String(written.clone()), Literal::Value);
        Ok(Some(ExprKind::Cast { operand: Box::new(operand.into()), to: Box::new(to) }.into()))
    }
}

impl VisitorMut for Rewrite<'_> {
    fn collation(&mut self, name: &mut alluvium_syntax::ast::CollationName) -> Result<()> {
        let found = self.context.catalog.require_collation(&name.0, self.context.search_path)?;
        name.0.qualifiers.clear();
        if found.oid >= alluvium_catalog::FIRST_USER_OID {
            name.0 = identity::object(found.oid);
        }
        Ok(())
    }

    fn dml(&mut self, statement: &mut alluvium_syntax::ast::Dml) -> Result<()> {
        let written = self.store_target(statement)?;
        self.implied.extend(written);
        Ok(())
    }

    fn query(&mut self, query: &mut Query) -> Result<()> {
        let select = match &mut query.body {
            QueryBody::Select(select) => select,
            QueryBody::Values(rows) => {
                rows.iter_mut().for_each(|row| self.expand(row));
                return Ok(());
            }
            QueryBody::SetOperation { .. } => return Ok(()),
        };
        self.expand_targets(select);
        for lock in &mut query.locking {
            for locked in &mut lock.of {
                let item = entries(&select.from).into_iter().find(|item| written_name(item) == locked.name);
                let entry = item.and_then(entry_number).and_then(|number| self.recorder.entries.get(&number));
                let Some(entry) = entry else {
                    let message = format!("{} cannot be applied to a join", lock.strength.clause());
                    return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
                };
                *locked = entry.alias.clone().into();
            }
        }
        // A key that names a plain column is shown as that column. Under grouping sets two such outputs can differ.
        if select.group_by.iter().all(|key| matches!(key, Grouping::Expr(_))) {
            for key in query.order_by.iter_mut().map(|key| &mut key.expr).chain(select.distinct.iter_mut().flatten()) {
                let position = number(key.pos).and_then(|number| self.recorder.positions.get(&number));
                let target = position.and_then(|at| select.targets.get(*at));
                if let Some(target) = target.filter(|target| matches!(target.expr.kind, ExprKind::Column(_))) {
                    key.clone_from(&target.expr);
                }
            }
        }
        Ok(())
    }

    fn from_item(&mut self, item: &mut FromItem) -> Result<()> {
        // An entry without a number has been put in, and is in stored form.
        let Some(number) = entry_number(item) else { return Ok(()) };
        let keeps_names = self.keeps_names(item);
        let entry =
            self.recorder.entries.get(&number).ok_or_else(|| SqlError::internal("an entry of FROM was not bound"))?;
        let (alias, lists_columns) = match item {
            FromItem::Join(join) => {
                join.alias = None;
                if matches!(join.condition, JoinCondition::Natural | JoinCondition::Using { .. }) {
                    let equalities = self.recorder.joins.get(&number).cloned().unwrap_or_default();
                    join.condition = match equalities.len() {
                        0 if join.kind == JoinKind::Inner => JoinCondition::Cross,
                        0 => JoinCondition::On(Literal::Boolean(true).into()),
                        _ => JoinCondition::On(annotations::using(equalities, keeps_names)),
                    };
                }
                return Ok(());
            }
            FromItem::Relation { relation, alias, .. } => {
                entry.source.iter().for_each(|source| relation.name.clone_from(source));
                (alias, false)
            }
            FromItem::Subquery { alias, .. } => (alias, false),
            // A function's only column is called after the alias, which may have changed.
            FromItem::Functions(functions) => (&mut functions.alias, functions.definitions.is_empty()),
        };
        let columns = match alias.take() {
            _ if entry.has_identities => Vec::new(),
            _ if entry.needs_column_list || lists_columns => entry.columns.clone(),
            written => written.map(|alias| alias.columns).unwrap_or_default(),
        };
        *alias = Some(Alias { name: entry.alias.clone(), columns });
        Ok(())
    }

    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        let Some(own) = number(expr.pos) else { return Ok(()) };
        if let Some((_, bound)) = self.recorder.notations.get(&own).filter(|(written, _)| *written == expr.kind) {
            expr.kind.clone_from(bound);
        }
        match &mut expr.kind {
            ExprKind::Column(_) => {
                let position = self.recorder.positions.get(&own).map(|at| Literal::Integer(*at as i64 + 1).into());
                let stored = position.or_else(|| self.recorder.columns.get(&own).cloned());
                expr.kind = stored.ok_or_else(|| unstorable("a column reference that is never evaluated"))?.kind;
            }
            ExprKind::Case { otherwise: otherwise @ None, .. } => {
                let data_type = self.recorder.types.get(&own).filter(|of| !of.is_record() && !of.has_domain());
                *otherwise = data_type.map(|of| Box::new(annotations::implicit_cast(Literal::Null.into(), of.bare())));
            }
            ExprKind::Row { fields, explicit } => {
                self.expand(fields);
                *explicit |= fields.len() < 2;
            }
            // PostgreSQL shows the result type wherever the syntax has a place for it.
            ExprKind::Json(call) if call.returning.is_none() && call.function.takes_returning() => {
                call.returning = self.recorder.types.get(&own).map(|result| {
                    let name = QualifiedName::new(Some("pg_catalog"), result.base.info().name);
                    JsonReturning { type_name: TypeName::new(name), format_json: false }
                });
            }
            // These arguments are keywords in the call's syntax.
            ExprKind::Call(call) if call.sql_syntax => {
                let keyword = match call.name.0.name.as_str() {
                    "extract" => call.args.first_mut(),
                    "normalize" | "is_normalized" => call.args.get_mut(1),
                    _ => None,
                };
                keyword.into_iter().for_each(|keyword| keyword.value.pos = alluvium_syntax::ast::Pos::NONE);
            }
            _ => {}
        }
        Ok(())
    }

    fn after_expr(&mut self, expr: &mut Expr) -> Result<()> {
        let cast = number(expr.pos).and_then(|number| self.recorder.casts.get(&number));
        let row = number(expr.pos).and_then(|number| self.recorder.rows.marked.get(&number));
        let operators = number(expr.pos).and_then(|number| self.recorder.operators.annotated.get(&number));
        self.finish(expr)?;
        if let Some(oids) = operators {
            *expr = annotations::take(expr).annotated(Annotation::Operators(oids.clone()));
        }
        if let Some(object) = row {
            *expr = annotations::take(expr).annotated(Annotation::AttributesOf(*object));
        }
        if let Some(to) = cast {
            *expr = annotations::implicit_cast(annotations::take(expr), *to);
        }
        Ok(())
    }

    fn function(&mut self, FunctionName(name): &mut FunctionName) -> Result<()> {
        if self.identify(name) {
            return Ok(());
        }
        // An alias is in pg_catalog and in an extension: the schema tells which of them is meant.
        drop_database(name);
        let names_extension = name.extension().is_some() || (name.is_qualified() && !name.is_system());
        let of_alias = EXTENSIONS.iter().find(|found| names_extension && found.aliases.contains(&name.name.as_str()));
        let extension = self.extension_of(name).or(of_alias.map(|found| found.name));
        name.identity = None;
        extension.into_iter().for_each(|extension| identity::set_extension(name, extension));
        if name.qualifiers != ["information_schema"] {
            name.qualifiers = vec!["pg_catalog".to_owned()];
        }
        Ok(())
    }

    fn operator(&mut self, OperatorName(name): &mut OperatorName) -> Result<()> {
        // An operator without a number has been put in, and is in stored form.
        if number(name.pos).is_none() || self.identify(name) {
            return Ok(());
        }
        name.identity = None;
        drop_database(name);
        if let Some(extension) = self.extension_of(name) {
            name.qualifiers.clear();
            identity::set_extension(name, extension);
        }
        Ok(())
    }

    fn type_name(&mut self, name: &mut TypeName) -> Result<()> {
        let PlanContext { eval, search_path, .. } = self.context;
        drop_database(&mut name.name);
        match data_type_of(name, eval, search_path)? {
            found if found.custom != 0 || name.name.qualifiers == ["information_schema"] => {
                *name = identity::type_name(found)
            }
            _ => {
                name.name.qualifiers = vec!["pg_catalog".to_owned()];
                identity::unqualify(name);
            }
        }
        Ok(())
    }
}

/// Removes the database, which the binder has checked, from a name. A stored definition must outlast a rename or a copy of its database.
fn drop_database(name: &mut QualifiedName) {
    if name.qualifiers.len() == 2 {
        name.qualifiers.remove(0);
    }
}

//! SELECT: the select list and the order in which the clauses become operators.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{RowLockMode, TableLockMode, WaitPolicy};
use alluvium_syntax::ast::{self, ColumnRef, ExprKind, LockStrength, LockWait, Select, Step};

use super::derived_locks::check_lockable;
use super::group::ungrouped_arguments;
use super::order;
use super::output_names::{Item, output_name};
use crate::binder::names::{Clause, ItemColumns, Level, Namespace, Scope};
use crate::binder::{Binder, Output, Query};
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{LockItem, Rel, SetCall};
use crate::logical::scalar::{ColumnId, Order, Scalar};
use crate::plan::Recheck;

/// The maximum number of output columns of a query, as in PostgreSQL (`MaxTupleAttributeNumber`).
const MAX_TARGETS: usize = 1664;

/// 54011 for a select list or a row of VALUES with too many columns.
pub(crate) fn check_width(columns: usize) -> Result<()> {
    if columns <= MAX_TARGETS {
        return Ok(());
    }
    Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, format!("target lists can have at most {MAX_TARGETS} entries")))
}

/// The target of an ORDER BY or DISTINCT ON item.
enum Target {
    Item(usize),
    Scalar(Scalar),
}

impl Binder<'_> {
    pub(crate) fn select(
        &mut self,
        select: &Select,
        tail: &ast::Query,
        parent: Option<&Scope<'_>>,
        settle: bool,
    ) -> Result<Query> {
        if let Some(into) = &select.into {
            let error = SqlError::new(SqlState::SYNTAX_ERROR, "SELECT ... INTO is not allowed here");
            return Err(self.place(error, into.name.pos));
        }
        let first_use = self.uses.len();
        let (mut rel, namespace) = self.from(&select.from, parent)?;
        let level = Level::default();
        self.define_windows(&select.windows, &level)?;
        let scope = Scope { namespace: &namespace, parent, level: &level, clause: Clause::Select };

        let mut items = self.select_list(&select.targets, &scope)?;
        self.record_windows(&select.windows, &scope)?;
        let conditions = match &select.filter {
            Some(condition) => self.conjuncts(condition, &scope.in_clause(Clause::Where), "WHERE")?,
            None => Vec::new(),
        };
        let has_group_by = !select.group_by.is_empty();
        let mut groups = self.group_by(select, &mut items, &scope)?;
        let mut having = match &select.having {
            Some(condition) => vec![self.condition(condition, &scope.in_clause(Clause::Having), "HAVING")?],
            None => Vec::new(),
        };
        let mut sort: Vec<(Target, &ast::OrderBy)> = Vec::new();
        for item in &tail.order_by {
            let target = self.target(&item.expr, &items, &scope.in_clause(Clause::OrderBy), "ORDER BY")?;
            sort.push((target, item));
        }
        let mut distinct_on = match &select.distinct {
            Some(exprs) if !exprs.is_empty() => {
                let mut targets = Vec::new();
                for expr in exprs {
                    targets.push(self.target(
                        expr,
                        &items,
                        &scope.in_clause(Clause::DistinctOn),
                        "SELECT DISTINCT ON",
                    )?);
                }
                Some(targets)
            }
            _ => None,
        };
        if settle {
            for item in &mut items {
                let scalar = std::mem::replace(&mut item.scalar, Scalar::bool(true));
                item.scalar = self.settle(scalar)?;
            }
        }

        // Everything is bound: the operators, from the bottom.
        rel = match rel {
            // WHERE stays apart from a subquery in FROM that reads an outer row: PostgreSQL never joins such an EXISTS.
            Rel::Filter { .. } | Rel::Map { .. } if parent.is_some() && !ColumnSet::free(&rel).is_empty() => {
                Rel::Filter { input: Box::new(rel), predicates: conditions }
            }
            // It also stays apart from the one-time conditions of a view, which do not become those of an anti join.
            Rel::Filter { ref predicates, .. }
                if parent.is_some() && predicates.iter().any(Scalar::is_stable_constant) =>
            {
                Rel::Filter { input: Box::new(rel), predicates: conditions }
            }
            _ => rel.filtered(conditions),
        };
        // `GROUP BY unnest(a)` groups the rows that the function makes.
        let (below, above): (Vec<_>, Vec<_>) = level.sets.take().into_iter().partition(|set| groups.reads(set.column));
        rel = with_sets(rel, below);
        level.sets.replace(above);
        let aggregates = level.aggregates.take();
        if !aggregates.is_empty() && select.from.iter().any(|table| self.names_working_table(table)) {
            let message = "aggregate functions are not allowed in a recursive query's recursive term";
            return Err(SqlError::new(SqlState::INVALID_RECURSION, message));
        }
        if !aggregates.is_empty() || has_group_by || select.having.is_some() {
            self.forbid_locks(tail, if has_group_by { "GROUP BY clause" } else { "aggregate functions" })?;
            let mut windows = level.windows.borrow_mut();
            let mut sets = level.sets.borrow_mut();
            groups.replace_constant_items(&mut items);
            let mut scalars: Vec<&mut Scalar> = items.iter_mut().map(|item| &mut item.scalar).collect();
            scalars.extend(having.iter_mut());
            let targets = sort.iter_mut().map(|(target, _)| target).chain(distinct_on.iter_mut().flatten());
            scalars.extend(targets.filter_map(|target| match target {
                Target::Scalar(scalar) => Some(scalar),
                Target::Item(_) => None,
            }));
            scalars.extend(sets.iter_mut().flat_map(|set| &mut set.args));
            let groupings = level.groupings.take();
            rel =
                self.grouped(rel, &mut groups, aggregates, groupings, scalars, &mut windows, &namespace, first_use)?;
        }
        if !level.groupings.borrow().is_empty() {
            return Err(ungrouped_arguments());
        }
        // It is split only now, because a conjunction may be a key of the groups.
        let conjuncts = |condition| if let Scalar::And(terms) = condition { terms } else { vec![condition] };
        rel = rel.filtered(having.into_iter().flat_map(conjuncts).collect());
        let windows = level.windows.take();
        let is_set = |id: ColumnId| level.sets.borrow().iter().any(|set| set.column == id);
        let mut reads_set = false;
        windows.iter().for_each(|(_, call)| {
            call.for_each_scalar(&mut |scalar| scalar.for_each_column(&mut |id| reads_set |= is_set(id)));
        });
        if reads_set {
            let message = "window function calls cannot contain set-returning function calls";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        if !windows.is_empty() {
            self.forbid_locks(tail, "window functions")?;
            rel = Rel::Window { input: Box::new(rel), calls: windows };
        }
        let mut sets = level.sets.take();
        if !sets.is_empty() {
            self.forbid_locks(tail, "set-returning functions in the target list")?;
        }
        let plain_distinct = select.distinct.as_ref().is_some_and(Vec::is_empty);
        let targets = || sort.iter().map(|(target, _)| target).chain(distinct_on.iter().flatten());
        // What no key reads is computed behind the sort: sequences count on in the order of the result, and only for
        // its rows.
        // Without ORDER BY, DISTINCT ON chooses among the rows that functions have made.
        let has_keys = !sort.is_empty() && !plain_distinct;
        let reads_sets = |scalar: &Scalar| {
            scalar.any(&|part| matches!(part, Scalar::Column { id, .. } if sets.iter().any(|set| set.column == *id)))
        };
        let sets_last = has_keys
            && !targets().any(|target| match target {
                Target::Item(position) => reads_sets(&items[*position].scalar),
                Target::Scalar(scalar) => reads_sets(scalar),
            });
        let late_positions: Vec<usize> = if has_keys {
            let is_key =
                |at: usize| targets().any(|target| matches!(target, Target::Item(position) if *position == at));
            let late = |at: &usize| {
                let scalar = &items[*at].scalar;
                !is_key(*at) && (scalar.is_volatile() || sets_last && reads_sets(scalar))
            };
            (0..items.len()).filter(late).collect()
        } else {
            Vec::new()
        };
        if !sets.is_empty() && !sets_last {
            rel = with_sets(rel, std::mem::take(&mut sets));
        }
        self.uses.truncate(first_use);

        if !tail.locking.is_empty() {
            if select.distinct.is_some() {
                self.forbid_locks(tail, "DISTINCT clause")?;
            }
            // A volatile sort key is put out with the value that it was sorted by.
            for (target, _) in &sort {
                if let Target::Item(position) = target
                    && items[*position].scalar.is_volatile()
                {
                    let Item { name, scalar, .. } = &mut items[*position];
                    let id = self.columns.add(scalar.data_type(), name);
                    rel = rel.mapped(vec![(id, std::mem::replace(scalar, self.columns.scalar(id)))]);
                }
            }
            let keys = sort.into_iter().map(|(target, item)| {
                let scalar = match target {
                    Target::Item(position) => items[position].scalar.clone(),
                    Target::Scalar(scalar) => scalar,
                };
                self.order_key(scalar, item)
            });
            let keys: Vec<Order> = keys.collect::<Result<_>>()?;
            if !keys.is_empty() {
                rel = Rel::Sort { input: Box::new(rel), keys };
            }
            rel = self.locked(rel, &tail.locking, &namespace)?;
            let (exprs, output) = self.project(items, &rel, parent);
            let rel = self.limit(rel.mapped(exprs), tail, parent)?;
            return Ok(Query { rel, output });
        }

        let (exprs, output) = self.project(items, &rel, parent);
        let is_late = |(id, _): &(ColumnId, Scalar)| late_positions.iter().any(|position| output[*position].id == *id);
        let (late, exprs): (Vec<_>, Vec<_>) = exprs.into_iter().partition(is_late);
        rel = rel.mapped(exprs);
        let columns: Vec<ColumnId> = output.iter().map(|output| output.id).collect();
        let resolve = |binder: &Self, target: Target| match target {
            Target::Item(position) => binder.columns.scalar(columns[position]),
            Target::Scalar(scalar) => scalar,
        };
        if plain_distinct {
            if let Some((_, item)) = sort.iter().find(|(target, _)| matches!(target, Target::Scalar(_))) {
                let error = SqlError::new(
                    SqlState::INVALID_COLUMN_REFERENCE,
                    "for SELECT DISTINCT, ORDER BY expressions must appear in select list",
                );
                return Err(self.place(error, item.expr.start()));
            }
            columns
                .iter()
                .try_for_each(|id| order::require_equality(self.columns.infos[*id].data_type, &self.context.eval))?;
            rel = Rel::Distinct { input: Box::new(rel), columns: columns.clone(), on: None };
        }
        let mut keys: Vec<Order> = Vec::with_capacity(sort.len());
        for (target, item) in sort {
            let scalar = resolve(self, target);
            let scalar = self.settle(scalar)?;
            keys.push(self.order_key(scalar, item)?);
        }
        let on = distinct_on.map(|targets| targets.into_iter().map(|t| resolve(self, t)).collect::<Vec<_>>());
        if let Some(on) = &on {
            let matched = keys.iter().take(on.len()).all(|key| on.iter().any(|expr| expr.same(&key.expr)));
            if !keys.is_empty() && !matched {
                return Err(SqlError::new(
                    SqlState::INVALID_COLUMN_REFERENCE,
                    "SELECT DISTINCT ON expressions must match initial ORDER BY expressions",
                ));
            }
            for expr in on {
                order::require_equality(expr.data_type(), &self.context.eval)?;
                if !keys.iter().any(|key| key.expr.same(expr)) {
                    keys.push(Order { expr: expr.clone(), descending: false, nulls_first: false });
                }
            }
        }
        if !keys.is_empty() {
            rel = Rel::Sort { input: Box::new(rel), keys };
        }
        if on.is_some() {
            rel = Rel::Distinct { input: Box::new(rel), columns, on };
        }
        rel = with_sets(rel, sets);
        let rel = self.limit(rel.mapped(late), tail, parent)?;
        Ok(Query { rel, output })
    }

    /// The select list, stars expanded.
    pub(crate) fn select_list(&mut self, targets: &[ast::Target], scope: &Scope<'_>) -> Result<Vec<Item>> {
        let mut items = Vec::with_capacity(targets.len());
        for (position, ast::Target { expr, alias }) in targets.iter().enumerate() {
            if !self.expand_star(expr, scope, &mut items).map_err(|error| self.place(error, expr.start()))? {
                let scalar = self.expr(expr, scope)?;
                items.push(Item {
                    name: alias.as_ref().map_or_else(|| output_name(expr), |alias| alias.name.clone()),
                    scalar,
                    target: Some(position),
                });
            }
            check_width(items.len())?;
        }
        Ok(items)
    }

    /// Adds the columns of `*`, `relation.*` or `(row).*`. Returns false for any other expression.
    pub(crate) fn expand_star(&mut self, expr: &ast::Expr, scope: &Scope<'_>, items: &mut Vec<Item>) -> Result<bool> {
        match &expr.kind {
            ExprKind::Column(column @ ColumnRef { parts, star: true }) => {
                if let Some(row) = self.variable(column, scope)? {
                    items.extend(self.all_fields(row)?.into_iter().map(|(name, scalar)| Item {
                        name,
                        scalar,
                        target: None,
                    }));
                    return Ok(true);
                }
                self.require_own_database(parts)?;
                let first = items.len();
                let mut add = |name: &str, scalar| {
                    self.accesses.read(&scalar);
                    items.push(Item { name: name.to_owned(), scalar, target: None });
                };
                if !parts.is_empty() {
                    crate::binder::expressions::row::starred_item(parts, scope)?.for_each_column(&mut add);
                } else if scope.namespace.items.is_empty() {
                    return Err(SqlError::new(
                        SqlState::SYNTAX_ERROR,
                        "SELECT * with no tables specified is not valid",
                    ));
                } else {
                    scope.namespace.for_each_visible(&mut add);
                }
                self.record_star(expr.pos, &items[first..])?;
            }
            ExprKind::Indirection { base, steps } if let [steps @ .., Step::Star] = steps.as_slice() => {
                let row = self.access(base, steps, scope)?;
                self.record_fields(expr.pos, &row, None);
                items.extend(self.all_fields(row)?.into_iter().map(|(name, scalar)| Item {
                    name,
                    scalar,
                    target: None,
                }));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Converts a select list into computed columns and the query's output.
    pub(crate) fn project(
        &mut self,
        items: Vec<Item>,
        rel: &Rel,
        parent: Option<&Scope<'_>>,
    ) -> (Vec<(ColumnId, Scalar)>, Vec<Output>) {
        // Columns of queries around are not the input's: they are computed like any other expression.
        let mut own = Vec::new();
        if parent.is_some() {
            rel.for_each_output(&mut |id| own.push(id));
        }
        let is_input = |columns: &crate::binder::Columns, id: ColumnId, data_type: alluvium_types::DataType| {
            (parent.is_none() || own.contains(&id)) && columns.infos[id].data_type.same_type(data_type)
        };
        let mut exprs: Vec<(ColumnId, Scalar)> = Vec::new();
        let mut output = Vec::with_capacity(items.len());
        for Item { name, scalar, .. } in items {
            let id = match &scalar {
                Scalar::Column { id, data_type } if is_input(&self.columns, *id, *data_type) => *id,
                // One whose type is still open may go to columns of different types.
                scalar => {
                    match exprs.iter().find(|(_, present)| !present.data_type().is_unknown() && present.same(scalar)) {
                        Some((id, _)) => *id,
                        None => {
                            let id = self.columns.add(scalar.data_type(), &name);
                            self.columns.describe_row(id, scalar);
                            exprs.push((id, scalar.clone()));
                            id
                        }
                    }
                }
            };
            output.push(Output { name, id });
        }
        (exprs, output)
    }

    /// Resolves an ORDER BY or DISTINCT ON item: as an output position, an output name, or else an expression.
    fn target(&mut self, expr: &ast::Expr, items: &[Item], scope: &Scope<'_>, clause: &str) -> Result<Target> {
        let place = |binder: &Self, error| binder.place(error, expr.start());
        if let Some(position) = order::output_position(expr, items.len(), clause).map_err(|e| place(self, e))? {
            return Ok(Target::Item(position));
        }
        if let Some(ast::Ident { name, .. }) = expr.as_name() {
            let mut named = items.iter().enumerate().filter(|(_, item)| item.name == *name);
            if let Some((position, first)) = named.next() {
                if named.any(|(_, other)| !other.scalar.same(&first.scalar)) {
                    let error = SqlError::new(SqlState::AMBIGUOUS_COLUMN, format!("{clause} \"{name}\" is ambiguous"));
                    return Err(place(self, error));
                }
                self.record_output(expr, position);
                return Ok(Target::Item(position));
            }
        }
        let scalar = self.expr(expr, scope)?;
        Ok(match items.iter().position(|item| item.scalar.same_key(&scalar)) {
            Some(position) => Target::Item(position),
            None => Target::Scalar(scalar),
        })
    }

    fn forbid_locks(&self, tail: &ast::Query, what: &str) -> Result<()> {
        let Some(lock) = tail.locking.first() else { return Ok(()) };
        Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("{} is not allowed with {what}", lock.strength.clause()),
        ))
    }

    /// FOR UPDATE and FOR SHARE.
    fn locked(&mut self, mut rel: Rel, locks: &[ast::Locking], namespace: &Namespace) -> Result<Rel> {
        let mut targets: Vec<LockItem> = Vec::new();
        let mut is_derived = false;
        let mut wait = WaitPolicy::Block;
        // A clause without OF stands for all entries.
        let named = locks.iter().flat_map(|lock| {
            lock.of.iter().map(Some).chain(lock.of.is_empty().then_some(None)).map(move |of| (lock, of))
        });
        for (lock, of) in named {
            match lock.wait {
                LockWait::NoWait => wait = WaitPolicy::Error,
                LockWait::SkipLocked => wait = WaitPolicy::Skip,
                LockWait::Wait => {}
            }
            let mode = match lock.strength {
                LockStrength::KeyShare => RowLockMode::KeyShare,
                LockStrength::Share => RowLockMode::Share,
                LockStrength::NoKeyUpdate => RowLockMode::NoKeyUpdate,
                LockStrength::Update => RowLockMode::Exclusive,
            };
            let mut found = false;
            for item in &namespace.items {
                if of.is_some_and(|of| of.name != item.alias) {
                    continue;
                }
                if of.is_some() && item.is_using_alias {
                    let message = format!("{} cannot be applied to a join", lock.strength.clause());
                    return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
                }
                found = true;
                is_derived |= !item.tables_below.is_empty();
                let own = if let ItemColumns::Table(scan) = &item.columns { Some(scan) } else { item.renamed.as_ref() };
                // As in PostgreSQL, a locking clause does not reach into a function.
                let below: Vec<_> =
                    item.tables_below.iter().filter(|scan| !self.inlining.has_column(scan.first)).collect();
                for scan in own.into_iter().chain(below) {
                    if scan.table.materialized.is_some() {
                        let message = format!("cannot lock rows in materialized view \"{}\"", scan.table.name);
                        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
                    }
                    self.lock_table(scan.table.oid, TableLockMode::RowShare);
                    self.accesses.lock(scan.first);
                    match targets.iter_mut().find(|target| target.scan.first == scan.first) {
                        Some(target) => target.mode = target.mode.max(mode),
                        None => targets.push(LockItem { scan: scan.clone(), mode }),
                    }
                }
            }
            if let (Some(ast::QualifiedName { name, pos, .. }), false) = (of, found) {
                let error = SqlError::new(
                    SqlState::UNDEFINED_TABLE,
                    format!("relation \"{name}\" in {} clause not found in FROM clause", lock.strength.clause()),
                );
                return Err(self.place(error, *pos));
            }
        }
        if targets.is_empty() {
            return Ok(rel);
        }
        self.writes = true;
        for target in &targets {
            is_derived |= self.restrict_locked(&mut rel, &target.scan)?;
        }
        if is_derived {
            check_lockable(&rel, &targets)?;
        }
        Ok(Rel::Lock { input: Box::new(rel), targets, recheck: Recheck::default(), wait })
    }
}

/// Adds set-returning calls above a tree. A call that takes the result of another such call as an argument runs over
/// that call's rows.
pub(crate) fn with_sets(mut rel: Rel, mut sets: Vec<SetCall>) -> Rel {
    while !sets.is_empty() {
        let waits = |set: &SetCall| {
            let of_set =
                |part: &Scalar| matches!(part, Scalar::Column { id, .. } if sets.iter().any(|set| set.column == *id));
            set.args.iter().any(|arg| arg.any(&of_set))
        };
        let ready: Vec<bool> = sets.iter().map(|set| !waits(set)).collect();
        let mut ready = ready.into_iter();
        let (now, later) = sets.into_iter().partition(|_| ready.next().unwrap_or(true));
        rel = Rel::ProjectSet { input: Box::new(rel), sets: now };
        sets = later;
    }
    rel
}

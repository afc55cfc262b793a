//! GROUP BY: keys, grouping sets, and the check for ungrouped columns.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Catalog, Relation};
use alluvium_syntax::ast::{Expr, ExprKind, Grouping, Select, Target};
use alluvium_types::functions::Intrinsic;
use alluvium_types::{DataType, Datum};

use super::order;
use super::output_names::Item;
use crate::binder::Binder;
use crate::binder::names::{Clause, ItemColumns, Namespace, Scope};
use crate::logical::rel::{Rel, WindowCall};
use crate::logical::scalar::{Aggregate, ColumnId, Scalar};
use crate::plan::{FrameBound, WindowFrame};

/// A bound GROUP BY clause.
pub(crate) struct Groups<'s> {
    /// The select list as it is written.
    targets: &'s [Target],
    /// Distinct key expressions.
    keys: Vec<(ColumnId, Scalar)>,
    /// For each key of the clause, the item of the select list that it stands for.
    items: Vec<Option<usize>>,
    /// The select list items that repeat an earlier key but count as separate keys, each with its column.
    twins: Vec<(usize, ColumnId)>,
    /// Grouping sets, as positions in `keys`; `None` for a plain GROUP BY.
    sets: Option<Vec<Vec<usize>>>,
}

impl Groups<'_> {
    /// Makes the items of the select list that are constant keys read those keys, which are NULL where a grouping set omits
    /// them. As in PostgreSQL, an equal constant anywhere else in the query keeps its value.
    pub fn replace_constant_items(&self, items: &mut [Item]) {
        for ((id, key), item) in self.keys.iter().zip(&self.items) {
            if let Some(item) = item.filter(|_| self.is_nullable_constant(key)) {
                items[item].scalar = Scalar::Column { id: *id, data_type: key.data_type() };
            }
        }
    }

    fn is_nullable_constant(&self, key: &Scalar) -> bool {
        self.sets.is_some() && matches!(key, Scalar::Literal { .. })
    }

    /// The keys that every grouping set has.
    fn common_keys(&self) -> Vec<ColumnId> {
        let is_common = |position: &usize| self.sets.iter().flatten().all(|set| set.contains(position));
        (0..self.keys.len()).filter(is_common).map(|position| self.keys[position].0).collect()
    }

    /// Whether a key reads a column.
    pub fn reads(&self, id: ColumnId) -> bool {
        let mut found = false;
        self.keys.iter().for_each(|(_, key)| key.for_each_column(&mut |read| found |= read == id));
        found
    }

    /// Returns whether an expression reads a grouping key that some grouping set omits.
    fn reads_omitted_key(&self, scalar: &Scalar) -> bool {
        let mut columns = Vec::new();
        columns_read(scalar, false, &mut columns);
        let mut read = columns.iter().filter_map(|(id, _)| self.keys.iter().position(|(key, _)| key == id));
        read.any(|key| self.sets.iter().flatten().any(|set| !set.contains(&key)))
    }
}

/// More than this many grouping sets are refused, as in Postgres.
const MAX_GROUPING_SETS: usize = 4_096;

impl Binder<'_> {
    pub(crate) fn group_by<'s>(
        &mut self,
        select: &'s Select,
        items: &mut [Item],
        scope: &Scope<'_>,
    ) -> Result<Groups<'s>> {
        let mut groups =
            Groups { targets: &select.targets, keys: Vec::new(), items: Vec::new(), twins: Vec::new(), sets: None };
        let mut sets: Vec<Vec<usize>> = vec![Vec::new()];
        for entry in &select.group_by {
            let alternatives = self.grouping_sets(entry, items, scope, &mut groups)?;
            limit_sets(sets.len() * alternatives.len())?;
            let joined = |set: Vec<usize>| alternatives.iter().map(move |more| [set.as_slice(), more].concat());
            sets = sets.into_iter().flat_map(joined).collect();
        }
        let several = select.group_by.iter().any(|entry| !matches!(entry, Grouping::Expr(_) | Grouping::Empty));
        if several {
            for set in &mut sets {
                set.sort_unstable();
                set.dedup();
            }
            if select.group_distinct {
                let mut seen = hashbrown::HashSet::new();
                sets.retain(|set| seen.insert(set.clone()));
            }
            groups.sets = Some(sets);
        }
        for (item, id) in &groups.twins {
            if several || items[*item].scalar.is_volatile() {
                items[*item].scalar = self.columns.scalar(*id);
            }
        }
        Ok(groups)
    }

    /// The grouping sets that an entry of GROUP BY stands for.
    fn grouping_sets(
        &mut self,
        entry: &Grouping,
        items: &[Item],
        scope: &Scope<'_>,
        groups: &mut Groups<'_>,
    ) -> Result<Vec<Vec<usize>>> {
        alluvium_base::supervision::descend()?;
        let mut key_sets = |parts: &[Expr]| -> Result<Vec<Vec<usize>>> {
            parts.iter().map(|part| self.key_set(part, items, scope, groups)).collect()
        };
        Ok(match entry {
            Grouping::Empty => vec![Vec::new()],
            Grouping::Expr(expr) => key_sets(std::slice::from_ref(expr))?,
            Grouping::Rollup(parts) => {
                limit_sets(parts.len() + 1)?;
                let parts = key_sets(parts)?;
                (0..=parts.len()).rev().map(|length| parts[..length].concat()).collect()
            }
            Grouping::Cube(parts) if parts.len() > 12 => {
                return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, "CUBE is limited to 12 elements"));
            }
            Grouping::Cube(parts) => {
                let parts = key_sets(parts)?;
                let subset = |mask: usize| {
                    let chosen = parts.iter().enumerate().filter(|(at, _)| mask & (1 << at) == 0);
                    chosen.flat_map(|(_, part)| part.iter().copied()).collect()
                };
                (0..1usize << parts.len()).map(subset).collect()
            }
            Grouping::Sets(entries) => {
                let mut sets = Vec::new();
                for entry in entries {
                    sets.extend(self.grouping_sets(entry, items, scope, groups)?);
                    limit_sets(sets.len())?;
                }
                sets
            }
        })
    }

    /// The keys of `a` or of `(a, b)`.
    fn key_set(
        &mut self,
        expr: &Expr,
        items: &[Item],
        scope: &Scope<'_>,
        groups: &mut Groups<'_>,
    ) -> Result<Vec<usize>> {
        let exprs = match &expr.kind {
            ExprKind::Row { fields, explicit: false } => fields,
            _ => std::slice::from_ref(expr),
        };
        exprs.iter().map(|expr| self.group_key(expr, items, scope, groups)).collect()
    }

    /// Binds one GROUP BY key. The key is tried as an output position, a column of FROM, an output name, and finally an
    /// expression.
    fn group_key(&mut self, expr: &Expr, items: &[Item], scope: &Scope<'_>, groups: &mut Groups<'_>) -> Result<usize> {
        let place = |binder: &Self, error| binder.place(error, expr.start());
        let position = order::output_position(expr, items.len(), "GROUP BY").map_err(|error| place(self, error))?;
        let by_name = || -> Result<Option<usize>> {
            let Some(name) = expr.as_name().map(|ident| &ident.name) else { return Ok(None) };
            let is_system = scope
                .namespace
                .items
                .iter()
                .any(|item| !item.is_joined && matches!(item.system_column(name), Ok(Some(_))));
            if scope.namespace.column(name)?.is_some() || is_system {
                return Ok(None);
            }
            Ok(items.iter().position(|item| item.name == *name))
        };
        let position = match position {
            Some(position) => Some(position),
            None => by_name().map_err(|error| place(self, error))?,
        };
        let scalar = match position {
            Some(position) => {
                self.record_output(expr, position);
                let scalar = items[position].scalar.clone();
                let windows = scope.level.windows.borrow();
                if scalar.any(&|s| matches!(s, Scalar::Column { id, .. } if windows.iter().any(|(w, _)| w == id))) {
                    let error =
                        SqlError::new(SqlState::WINDOWING_ERROR, "window functions are not allowed in GROUP BY");
                    return Err(place(self, error));
                }
                let aggregates = scope.level.aggregates.borrow();
                if scalar.any(&|s| matches!(s, Scalar::Column { id, .. } if aggregates.iter().any(|(a, _)| a == id))) {
                    let error =
                        SqlError::new(SqlState::GROUPING_ERROR, "aggregate functions are not allowed in GROUP BY");
                    return Err(place(self, error));
                }
                let windows = scope.level.windows.borrow();
                if scalar.any(&|s| matches!(s, Scalar::Column { id, .. } if windows.iter().any(|(w, _)| w == id))) {
                    let message = "window functions are not allowed in GROUP BY";
                    return Err(place(self, SqlError::new(SqlState::WINDOWING_ERROR, message)));
                }
                scalar
            }
            None => self.expr(expr, &scope.in_clause(Clause::GroupBy))?,
        };
        let scalar = self.settle(scalar)?;
        order::require_equality(scalar.data_type(), &self.context.eval).map_err(|error| place(self, error))?;
        // Two items with one expression are two keys: a grouping set may hold only one, and a volatile one has two values.
        let is_key = |item: &Item| match scalar {
            // Constants have been folded, so only their spelling tells `0 + 1` from `1`.
            Scalar::Literal { .. } => item.target.is_some_and(|at| groups.targets[at].expr == *expr),
            _ => item.scalar.same_key(&scalar),
        };
        let item = position.or_else(|| items.iter().position(is_key));
        let alike: Vec<usize> = (0..groups.keys.len()).filter(|at| groups.keys[*at].1.same_key(&scalar)).collect();
        if let Some(found) = alike.iter().find(|at| item.is_none() || groups.items[**at] == item) {
            return Ok(*found);
        }
        let id = match &scalar {
            Scalar::Column { id, .. } if alike.is_empty() && scope.namespace.owns(*id) => *id,
            scalar => self.columns.add(scalar.data_type(), &super::output_names::output_name(expr)),
        };
        groups.twins.extend(item.filter(|_| !alike.is_empty()).map(|item| (item, id)));
        groups.items.push(item);
        groups.keys.push((id, scalar));
        Ok(groups.keys.len() - 1)
    }

    /// Puts the aggregation over `rel` and makes `scalars` and window calls read its output.
    #[allow(clippy::too_many_arguments)]
    pub(crate) fn grouped(
        &mut self,
        rel: Rel,
        groups: &mut Groups<'_>,
        aggregates: Vec<(ColumnId, Aggregate)>,
        groupings: Vec<(ColumnId, Vec<Scalar>)>,
        mut scalars: Vec<&mut Scalar>,
        windows: &mut [(ColumnId, WindowCall)],
        namespace: &Namespace,
        first_use: usize,
    ) -> Result<Rel> {
        // A column of an outer query is a key like any expression: the input does not have it.
        let is_input = |key: &Scalar| matches!(key, Scalar::Column { id, .. } if namespace.owns(*id));
        let computed: Vec<(ColumnId, Scalar)> = groups
            .keys
            .iter()
            .filter(|(_, key)| !is_input(key) && !groups.is_nullable_constant(key))
            .cloned()
            .collect();
        let mut check = |binder: &mut Self, scalar: &mut Scalar| -> Result<()> {
            if !computed.is_empty() {
                replace_keys(scalar, &computed);
            }
            let mut columns = Vec::new();
            columns_read(scalar, false, &mut columns);
            for (id, in_subquery) in columns {
                if namespace.owns(id) && !groups.keys.iter().any(|(key, _)| *key == id) {
                    if depends_on_key(&binder.context.catalog, id, namespace, &groups.common_keys()) {
                        binder.record_key_of(id);
                        let position = groups.keys.len();
                        groups.sets.iter_mut().flatten().for_each(|set| set.push(position));
                        groups.keys.push((id, binder.columns.scalar(id)));
                        continue;
                    }
                    return Err(binder.ungrouped(id, in_subquery, first_use));
                }
            }
            Ok(())
        };
        for scalar in &mut scalars {
            check(self, scalar)?;
        }
        for (_, call) in windows {
            // The offsets of a frame are evaluated without a row, also if they equal a key of the groups.
            let mut frame = call.frame.clone();
            let mut failed = None;
            let ungrouped = call.order_by.first().map(|order| order.expr.clone());
            call.for_each_scalar_mut(&mut |scalar| {
                if failed.is_none() {
                    failed = check(self, scalar).err();
                }
            });
            if let (Some(ungrouped), Some(grouped)) = (&ungrouped, call.order_by.first()) {
                replace_range_key(&mut frame, ungrouped, &grouped.expr);
            }
            call.frame = frame;
            if let Some(error) = failed {
                return Err(error);
            }
        }
        let mut direct: Vec<Scalar> = aggregates.iter().flat_map(|(_, call)| direct_args(call)).cloned().collect();
        for arg in &mut direct {
            let detail = "Direct arguments of an ordered-set aggregate must use only grouped columns.";
            check(self, arg).map_err(|error| error.with_detail(detail))?;
        }
        // Direct arguments are computed from the input rows, in which a key outside the grouping set is not NULL.
        if direct.iter().any(|arg| groups.reads_omitted_key(arg)) {
            return Err(SqlError::unsupported("a percentile fraction that reads a key outside a grouping set"));
        }
        let mut positioned = Vec::with_capacity(groupings.len());
        for (id, args) in groupings {
            let mut positions = Vec::with_capacity(args.len());
            for arg in &args {
                let found = groups.keys.iter().position(|(_, key)| key.same_key(arg));
                positions.push(found.ok_or_else(ungrouped_arguments)?);
            }
            positioned.push((id, positions));
        }
        let masks = self.grouping_masks(groups, &positioned);
        let keys = std::mem::take(&mut groups.keys);
        Ok(Rel::Aggregate { input: Box::new(rel), keys, aggregates, sets: groups.sets.take() }.mapped(masks))
    }

    /// Returns the expressions that compute calls of `GROUPING` from the output of the aggregation. The arguments of each
    /// call are positions in `groups.keys`.
    ///
    /// A key that is NULL does not tell whether its grouping set omits it. Each such key therefore gets a *marker*: a
    /// constant key that belongs to the same sets. A marker divides no group, and is NULL exactly where its key is omitted.
    fn grouping_masks(&mut self, groups: &mut Groups<'_>, calls: &[(ColumnId, Vec<usize>)]) -> Vec<(ColumnId, Scalar)> {
        let Some(sets) = &mut groups.sets else {
            return calls.iter().map(|(id, _)| (*id, integer(0))).collect();
        };
        let mut markers = vec![None; groups.keys.len()];
        for key in calls.iter().flat_map(|(_, args)| args) {
            if markers[*key].is_some() || sets.iter().all(|set| set.contains(key)) {
                continue;
            }
            let marker = self.columns.add(DataType::INT4, "grouping");
            sets.iter_mut().filter(|set| set.contains(key)).for_each(|set| set.push(groups.keys.len()));
            groups.keys.push((marker, integer(*key as i32)));
            markers[*key] = Some(marker);
        }
        let sets: Vec<&[usize]> = sets.iter().map(Vec::as_slice).collect();
        calls.iter().map(|(id, args)| (*id, grouping_mask(args, &sets, &markers, 0))).collect()
    }

    fn ungrouped(&self, id: ColumnId, in_subquery: bool, first_use: usize) -> SqlError {
        let name = self.columns.qualified_name(id);
        let message = match in_subquery {
            true => format!("subquery uses ungrouped column \"{name}\" from outer query"),
            false => {
                format!("column \"{name}\" must appear in the GROUP BY clause or be used in an aggregate function")
            }
        };
        let error = SqlError::new(SqlState::GROUPING_ERROR, message);
        match self.uses[first_use.min(self.uses.len())..].iter().find(|(column, _)| *column == id) {
            Some((_, pos)) => self.place(error, *pos),
            None => error,
        }
    }
}

fn integer(value: i32) -> Scalar {
    Scalar::Literal { value: Datum::Int4(value), data_type: DataType::INT4 }
}

/// Builds the result of `GROUPING` for the groups of `sets`, as a tree of CASE expressions with at most one leaf for each
/// set. `mask` holds the bits of the arguments before `args`, and `markers` the marker of each key that some set omits.
fn grouping_mask(args: &[usize], sets: &[&[usize]], markers: &[Option<ColumnId>], mask: i32) -> Scalar {
    let Some((key, later_args)) = args.split_first() else { return integer(mask) };
    let (having, omitting): (Vec<&[usize]>, Vec<&[usize]>) = sets.iter().partition(|set| set.contains(key));
    let if_present = || grouping_mask(later_args, &having, markers, mask << 1);
    let if_omitted = || grouping_mask(later_args, &omitting, markers, (mask << 1) | 1);
    if omitting.is_empty() {
        return if_present();
    }
    if having.is_empty() {
        return if_omitted();
    }
    let id = markers[*key].expect("a key that a set omits has a marker");
    let is_omitted =
        Scalar::IsNull { expr: Box::new(Scalar::Column { id, data_type: DataType::INT4 }), negated: false };
    let otherwise = Some(Box::new(if_present()));
    Scalar::Case { branches: vec![(is_omitted, if_omitted())], otherwise, data_type: DataType::INT4 }
}

/// 54001 for more grouping sets than are allowed.
fn limit_sets(count: usize) -> Result<()> {
    if count <= MAX_GROUPING_SETS {
        return Ok(());
    }
    let message = format!("too many grouping sets present (maximum {MAX_GROUPING_SETS})");
    Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message))
}

/// The arguments before WITHIN GROUP, which have one value for each group.
pub(crate) fn direct_args(call: &Aggregate) -> &[Scalar] {
    match call.args.split_last() {
        Some((_, direct)) if call.function.intrinsic() == Some(Intrinsic::OrderedSet) => direct,
        _ => &[],
    }
}

/// Collects the columns that an expression reads. Each column is flagged if it is read inside a subquery.
pub(crate) fn columns_read(scalar: &Scalar, in_subquery: bool, columns: &mut Vec<(ColumnId, bool)>) {
    if let Scalar::Column { id, .. } = scalar {
        columns.push((*id, in_subquery));
    }
    if let Scalar::Subquery(subquery) = scalar {
        subquery.query.for_each_scalar_deep(&mut |inner| columns_read(inner, true, columns));
    }
    scalar.for_each_child(&mut |child| columns_read(child, in_subquery, columns));
}

/// Replaces subexpressions that equal a grouping key with the key's column, outermost first.
fn replace_keys(scalar: &mut Scalar, keys: &[(ColumnId, Scalar)]) {
    if let Some((id, key)) = keys.iter().find(|(_, key)| key.same_key(scalar)) {
        *scalar = Scalar::Column { id: *id, data_type: key.data_type() };
        return;
    }
    // The binder has folded NOT into such a test, and has merged nested conjunctions.
    let column = |(id, _): &(ColumnId, Scalar)| Scalar::Column { id: *id, data_type: DataType::BOOL };
    match scalar {
        Scalar::IsNull { .. } | Scalar::InList { .. } | Scalar::Distinct { .. } => {
            let opposite = crate::binder::expressions::constant::not(scalar.clone());
            if let Some(key) = keys.iter().find(|(_, key)| key.same_key(&opposite)) {
                *scalar = Scalar::Not(Box::new(column(key)));
                return;
            }
        }
        Scalar::And(terms) => {
            for key in keys {
                if let Scalar::And(parts) = &key.1
                    && let Some(at) = terms
                        .windows(parts.len())
                        .position(|run| run.iter().zip(parts).all(|(term, part)| part.same_key(term)))
                {
                    terms.splice(at..at + parts.len(), [column(key)]);
                }
            }
        }
        _ => {}
    }
    scalar.for_each_child_mut(&mut |child| replace_keys(child, keys));
    if let Scalar::Subquery(subquery) = scalar {
        subquery.query.for_each_scalar_deep_mut(&mut |inner| replace_keys(inner, keys));
    }
}

/// Replaces the ORDER BY expression in the key and the edges of a RANGE frame.
fn replace_range_key(frame: &mut WindowFrame<Scalar>, from: &Scalar, to: &Scalar) {
    /// Replaces `from` with `to`, descending only into first operands. That is where the ORDER BY expression is found,
    /// below casts and the operator of a frame edge.
    fn replace_first(scalar: &mut Scalar, from: &Scalar, to: &Scalar) {
        if scalar.same_key(from) {
            *scalar = to.clone();
            return;
        }
        let mut is_first = true;
        scalar.for_each_child_mut(&mut |child| {
            if std::mem::take(&mut is_first) {
                replace_first(child, from, to);
            }
        });
    }
    let edges = [&mut frame.start, &mut frame.end].into_iter().filter_map(|bound| match bound {
        FrameBound::Offset { edge, .. } => edge.as_mut(),
        _ => None,
    });
    edges.chain(&mut frame.key).for_each(|scalar| replace_first(scalar, from, to));
}

/// Returns whether a column belongs to a table or a system catalog whose primary key is among the keys. The caller makes such
/// a column a further key, so no result relies on the uniqueness of the primary key.
fn depends_on_key(catalog: &Catalog, id: ColumnId, namespace: &Namespace, keys: &[ColumnId]) -> bool {
    let is_among = |scalar: &Scalar, ids: &[ColumnId]| matches!(scalar, Scalar::Column { id, .. } if ids.contains(id));
    namespace.items.iter().any(|item| match (item.scan(), &item.columns) {
        (Some(scan), _) if (scan.first..=scan.key()).contains(&id) => {
            crate::proofs::keys::declares_primary_key_among(&scan.table, |column| keys.contains(&(scan.first + column)))
        }
        (None, ItemColumns::Listed(columns)) if columns.iter().any(|(_, scalar)| is_among(scalar, &[id])) => {
            let Some(Relation::System(view)) = item.oid.and_then(|oid| catalog.relation_by_oid(oid)) else {
                return false;
            };
            !view.primary_key.is_empty() && view.primary_key.iter().all(|at| is_among(&columns[*at].1, keys))
        }
        _ => false,
    })
}

/// Returns error 42803 for an argument of GROUPING that is not a grouping key.
pub(crate) fn ungrouped_arguments() -> SqlError {
    let message = "arguments to GROUPING must be grouping expressions of the associated query level";
    SqlError::new(SqlState::GROUPING_ERROR, message)
}

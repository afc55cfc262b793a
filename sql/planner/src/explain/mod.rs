//! EXPLAIN: shows a plan with PostgreSQL's node names and layout.
//!
//! Filters and projections are shown as part of the operator below them, and an index join as a nested
//! loop over an index scan: that is how Postgres runs the same thing.

pub(crate) mod buffers;
pub(crate) mod deparse;
pub(crate) mod format;
pub(crate) mod outline;
mod rows_read;
mod scans;
mod streaming;
pub(crate) mod summary;

use std::cell::RefCell;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::page_reads::PageReads;
use alluvium_base::plan_options::{OperatorMethods, ScanMethods};
use alluvium_syntax::ast::UtilityOption;
use alluvium_types::functions::EvalContext;
use alluvium_types::text::{quote_identifier, quoted_identifier};
use serde_json::{Map, Value, json};

use self::deparse::{Names, aggregate, deparse, sort_key};
use self::format::ExplainFormat;
use self::summary::{Measurements, Serialization};
use crate::plan::{Actuals, Expr, JoinKind, Node, Plan, ScanOutput, SetOperation};

/// The label of a node that the plan uses although a setting such as `enable_seqscan` has turned it off.
const DISABLED: &str = "Disabled";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExplainOptions {
    /// Run the statement and show what actually happened.
    pub analyze: bool,
    /// Show the plan that does not depend on the values of parameters, which need not be given.
    pub generic_plan: bool,
    /// Show output columns.
    pub verbose: bool,
    /// Show estimates.
    pub costs: bool,
    /// Show times (with ANALYZE).
    pub timing: bool,
    /// Show page reads (with ANALYZE).
    pub buffers: bool,
    /// Show the summary; by default with ANALYZE.
    pub summary: bool,
    /// Convert the result rows as for the client, and show the cost (with ANALYZE).
    pub serialize: Option<Serialization>,
    /// FORMAT.
    pub format: ExplainFormat,
}

impl ExplainOptions {
    /// The options of an EXPLAIN statement.
    pub fn of(options: &[UtilityOption]) -> Result<Self> {
        let format = ExplainFormat::Text;
        let mut found = Self {
            analyze: false,
            generic_plan: false,
            verbose: false,
            costs: true,
            timing: true,
            buffers: false,
            summary: false,
            serialize: None,
            format,
        };
        let mut summary = None;
        let mut timing = None;
        let mut buffers = None;
        let mut wal = false;
        for option in options {
            match option.name.name.as_str() {
                "analyze" => found.analyze = option.boolean()?,
                "verbose" => found.verbose = option.boolean()?,
                "costs" => found.costs = option.boolean()?,
                "timing" => timing = Some(option.boolean()?),
                "summary" => summary = Some(option.boolean()?),
                "wal" => wal = option.boolean()?,
                "buffers" => buffers = Some(option.boolean()?),
                "settings" | "memory" => _ = option.boolean()?,
                "format" => found.format = ExplainFormat::named(&option.text()?)?,
                "generic_plan" => found.generic_plan = option.boolean()?,
                "serialize" => found.serialize = Serialization::of(option)?,
                other => {
                    return Err(SqlError::new(
                        SqlState::SYNTAX_ERROR,
                        format!("unrecognized EXPLAIN option \"{other}\""),
                    ));
                }
            }
        }
        let need_analyze = [("WAL", wal), ("TIMING", timing == Some(true)), ("SERIALIZE", found.serialize.is_some())];
        if let Some((name, _)) = need_analyze.into_iter().find(|(_, is_on)| *is_on && !found.analyze) {
            let message = format!("EXPLAIN option {name} requires ANALYZE");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        if found.analyze && found.generic_plan {
            let message = "EXPLAIN options ANALYZE and GENERIC_PLAN cannot be used together";
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        found.timing = timing.unwrap_or(true);
        found.buffers = buffers.unwrap_or(found.analyze);
        found.summary = summary.unwrap_or(found.analyze);
        Ok(found)
    }
}

/// A plan node prepared for EXPLAIN output.
struct Shown {
    title: String,
    /// Labelled lines: `Filter`, `Sort Key` …
    properties: Vec<(&'static str, String)>,
    children: Vec<(Option<String>, Shown)>,
    estimate: Option<(f64, f64, f64, usize)>,
    actual: Option<(f64, f64, f64, u64)>,
    /// The page reads, for the BUFFERS option.
    reads: Option<PageReads>,
    never_run: bool,
}

/// The lines of EXPLAIN.
pub fn explain(
    planned: &super::PlannedStatement,
    options: &ExplainOptions,
    measurements: &Measurements,
    eval: &EvalContext,
) -> Vec<String> {
    let plan = &*planned.plan;
    let unused: Vec<_> =
        planned.columnar_refusals.iter().map(|reason| format!("left to the row engine: {reason}")).collect();
    let explainer = Explainer {
        scans: planned.scans,
        operators: planned.operators,
        ..Explainer::new(plan, options, measurements.actuals.as_ref(), eval)
    };
    let mut shown = explainer.show(plan, &mut Vec::new());
    if !unused.is_empty() {
        shown.note_columnar(unused.join("; "));
    }
    if options.format != ExplainFormat::Text {
        let mut top = Map::new();
        top.insert("Plan".into(), to_json(&shown, None, options));
        measurements.add_fields(options, &mut top);
        return options.format.write(top).into_iter().collect();
    }
    let mut lines = Vec::new();
    write_lines(&shown, 0, None, options, &mut lines);
    measurements.add_lines(options, &mut lines);
    lines
}

impl Shown {
    /// Adds to the line `Columnar`, of which a node has one at most.
    fn note_columnar(&mut self, note: String) {
        match self.properties.iter_mut().find(|(label, _)| *label == "Columnar") {
            Some((_, present)) => *present = format!("{present}; {note}"),
            None => self.properties.push(("Columnar", note)),
        }
    }
}

struct Explainer<'a> {
    eval: &'a EvalContext,
    options: &'a ExplainOptions,
    actuals: Option<&'a Actuals>,
    /// OIDs and names of the tables; more than one entry makes names qualified.
    tables: Vec<(u32, String)>,
    /// Subqueries of the node being shown, with their labels.
    subplans: RefCell<Vec<(*const Plan, String, bool)>>,
    next: RefCell<usize>,
    ctes: RefCell<Vec<(usize, String)>>,
    /// Shows the plan as it was made, without constants and without the state of the columnar engine.
    hides_constants: bool,
    /// The number of parameters that do not stand for constants.
    shown_parameters: usize,
    scans: ScanMethods,
    operators: OperatorMethods,
}

impl<'a> Explainer<'a> {
    fn new(plan: &Plan, options: &'a ExplainOptions, actuals: Option<&'a Actuals>, eval: &'a EvalContext) -> Self {
        let mut tables = Vec::new();
        collect_tables(plan, &mut tables);
        let (subplans, ctes) = Default::default();
        Self {
            eval,
            options,
            actuals,
            tables,
            subplans,
            next: RefCell::new(1),
            ctes,
            hides_constants: false,
            shown_parameters: usize::MAX,
            scans: ScanMethods::default(),
            operators: OperatorMethods::default(),
        }
    }

    /// Returns whether the settings under which the plan was made have turned a node's method off.
    fn is_disabled(&self, node: &Node) -> bool {
        match node {
            Node::SeqScan { .. } | Node::SystemScan { .. } => !self.scans.sequential,
            Node::IndexScan { .. } => !self.scans.index,
            Node::NestedLoopJoin { .. } | Node::IndexJoin { .. } => !self.operators.nested_loop,
            Node::HashJoin { .. } => !self.operators.hash_join,
            Node::MergeJoin { .. } => !self.operators.merge_join,
            Node::Sort { .. } => !self.operators.sort,
            Node::Aggregate { keys, .. } => !keys.is_empty() && !self.operators.hash_aggregate,
            Node::Distinct { on: None, .. } => !self.operators.hash_aggregate,
            _ => false,
        }
    }

    /// Names of a node's output columns, by the aliases of the tables they come from.
    fn names(&self, plan: &Plan) -> Vec<String> {
        let names = match &plan.node {
            Node::SeqScan { table, output, .. }
            | Node::IndexScan { table, output, .. }
            | Node::KeyScan { table, output, .. }
            | Node::NearestScan { table, output, .. }
            | Node::VectorScan { table, output, .. } => self.scan_names(table, output),
            Node::IndexJoin { kind: JoinKind::Semi | JoinKind::Anti, left: input, .. }
            | Node::NestedLoopJoin { kind: JoinKind::Semi | JoinKind::Anti, left: input, .. }
            | Node::HashJoin { kind: JoinKind::Semi | JoinKind::Anti, left: input, .. }
            | Node::MergeJoin { kind: JoinKind::Semi | JoinKind::Anti, left: input, .. }
            | Node::Memoize { input, .. }
            | Node::IncrementalSort { input, .. }
            | Node::Filter { input, .. }
            | Node::OneTimeFilter { input, .. }
            | Node::Precheck { input, .. }
            | Node::Sort { input, .. }
            | Node::Limit { input, .. }
            | Node::LockRows { input, .. } => self.names(input),
            Node::IndexJoin { .. } | Node::NestedLoopJoin { .. } | Node::HashJoin { .. } | Node::MergeJoin { .. } => {
                self.input_names(plan)
            }
            _ => Vec::new(),
        };
        if names.len() == plan.columns.len() {
            return names;
        }
        plan.columns
            .iter()
            .map(|column| match column.origin.filter(|_| self.tables.len() > 1) {
                Some((oid, _)) => match self.tables.iter().find(|(table, _)| *table == oid) {
                    Some((_, table)) => format!("{table}.{}", column.name),
                    None => column.name.clone(),
                },
                None => column.name.clone(),
            })
            .collect()
    }

    fn label(&self, expr: &Expr) -> String {
        let Expr::Subquery(subquery) = expr else { return String::new() };
        let pointer: *const Plan = &raw const *subquery.plan;
        let mut subplans = self.subplans.borrow_mut();
        if let Some((_, label, _)) = subplans.iter().find(|(known, ..)| *known == pointer) {
            return label.clone();
        }
        let number = *self.next.borrow();
        *self.next.borrow_mut() += 1;
        let label = if subquery.correlated { format!("SubPlan {number}") } else { format!("InitPlan {number}") };
        subplans.push((pointer, label.clone(), subquery.correlated));
        label
    }

    fn show(&self, plan: &Plan, outer: &mut Vec<Vec<String>>) -> Shown {
        let outside = self.subplans.take();
        let mut shown = self.node(plan, outer);
        // Subqueries met in this node's expressions come before its inputs.
        let mut found = Vec::new();
        for (pointer, label, _) in self.subplans.replace(outside) {
            if let Some(subplan) = find_subplan(plan, pointer) {
                outer.push(self.input_names(plan));
                found.push((Some(label), self.show(subplan, outer)));
                outer.pop();
            }
        }
        found.append(&mut shown.children);
        shown.children = found;
        let width = plan.columns.iter().map(|column| width(column.data_type)).sum();
        shown.estimate = self.options.costs.then_some((plan.startup_cost, plan.total_cost, plan.rows, width));
        if self.is_disabled(&plan.node) {
            shown.properties.insert(0, (DISABLED, true.to_string()));
        }
        if self.options.verbose {
            let at = shown.properties.iter().take_while(|(label, _)| *label == DISABLED).count();
            shown.properties.insert(at, ("Output", self.names(plan).join(", ")));
        }
        if let Some(actuals) = self.actuals {
            match measured(plan, actuals) {
                Some(node) if node.loops > 0 => {
                    shown.reads = self.options.buffers.then_some(node.reads);
                    let per_loop = |us: u64| us as f64 / 1000.0 / node.loops as f64;
                    shown.actual = Some((
                        per_loop(node.startup_us),
                        per_loop(node.total_us),
                        node.rows as f64 / node.loops as f64,
                        node.loops,
                    ));
                }
                _ => shown.never_run = shown.actual.is_none(),
            }
            rows_read::add(plan, actuals, &mut shown);
        }
        shown
    }

    /// Names of the row that a node's expressions read.
    fn input_names(&self, plan: &Plan) -> Vec<String> {
        match &plan.node {
            Node::SeqScan { .. }
            | Node::IndexScan { .. }
            | Node::KeyScan { .. }
            | Node::NearestScan { .. }
            | Node::VectorScan { .. }
            | Node::SystemScan { .. } => self.names(plan),
            Node::NestedLoopJoin { left, right, .. }
            | Node::HashJoin { left, right, .. }
            | Node::MergeJoin { left, right, .. } => {
                let mut names = self.names(left);
                names.extend(self.names(right));
                names
            }
            Node::IndexJoin { left, table, output, .. } => {
                let mut names = self.names(left);
                names.extend(self.scan_names(table, output));
                names
            }
            Node::Columnar { .. } | Node::Append { .. } => self.names(plan),
            Node::Update(update) => self.names(&update.input),
            Node::Delete(delete) => self.names(&delete.input),
            Node::Merge(merge) => self.names(&merge.input),
            Node::Insert(insert) => self.names(&insert.input),
            _ => single_input(plan).map_or_else(Vec::new, |input| self.names(input)),
        }
    }

    fn scan_names(&self, table: &alluvium_catalog::Table, output: &ScanOutput) -> Vec<String> {
        let qualified = |column: &str| match self.tables.len() {
            0 | 1 => column.to_owned(),
            _ => format!("{}.{column}", output.alias),
        };
        let columns = output.columns.iter().map(|at| qualified(&table.columns[*at].name));
        columns.chain(output.with_key.then(|| "ctid".to_owned())).collect()
    }

    fn node(&self, plan: &Plan, outer: &mut Vec<Vec<String>>) -> Shown {
        let input = self.input_names(plan);
        let label = |expr: &Expr| self.label(expr);
        let around = outer.clone();
        let names = Names {
            input: &input,
            outer: &around,
            subplans: &label,
            eval: self.eval,
            hides_constants: self.hides_constants,
            shown_parameters: self.shown_parameters,
        };
        let text = |expr: &Expr| deparse(expr, &names);
        let list = |exprs: &[Expr]| exprs.iter().map(text).collect::<Vec<_>>().join(", ");
        let mut properties: Vec<(&'static str, String)> = Vec::new();
        let mut children: Vec<(Option<String>, Shown)> = Vec::new();
        let title = match &plan.node {
            Node::Project { input, exprs } => {
                exprs.iter().for_each(|expr| _ = text(expr));
                return self.node_of_input(input, outer);
            }
            Node::Filter { input, predicate } => {
                let condition = text(predicate);
                let mut shown = self.node_of_input(input, outer);
                match shown.properties.iter_mut().find(|(label, _)| *label == "Filter") {
                    Some((_, present)) => *present = format!("({present} AND {condition})"),
                    None => shown.properties.push(("Filter", condition)),
                }
                return shown;
            }
            Node::OneTimeFilter { input, conditions } => {
                properties.push(("One-Time Filter", conjunction(conditions.iter().map(text).collect())));
                children.push((None, self.show(input, outer)));
                "Result".into()
            }
            Node::Choice { tests, narrow, wide, .. } => {
                let terms = tests.iter().map(|test| scans::restriction_term(&test.operand, &test.restriction, &text));
                properties.push(("Chosen By", terms.collect::<Vec<_>>().join(" OR ")));
                // EXPLAIN ANALYZE shows only the plan that has run, as it does for partitions.
                let has_run = |input: &Plan| self.actuals.is_some_and(|actuals| measured(input, actuals).is_some());
                let shown = [narrow, wide].into_iter().filter(|input| has_run(input) || !has_run(plan));
                children.extend(shown.map(|input| (None, self.show(input, outer))));
                "Choose Plan".into()
            }
            Node::Precheck { input, operands, .. } => {
                properties.push(("Operands", list(operands)));
                outer.push(operands.iter().map(text).collect());
                children.push((None, self.show(input, outer)));
                outer.pop();
                "Result".into()
            }
            Node::Values { rows } => match rows.as_slice() {
                [] => {
                    properties.push(("One-Time Filter", "false".into()));
                    "Result".into()
                }
                [row] => {
                    row.iter().for_each(|expr| _ = text(expr));
                    "Result".into()
                }
                _ => "Values Scan on \"*VALUES*\"".into(),
            },
            Node::Constant { .. } => "Result".into(),
            Node::SystemScan { view, filter, .. } => {
                properties.extend(filter.iter().map(|filter| ("Filter", text(filter))));
                format!("Seq Scan on {}", view.name)
            }
            Node::SeqScan { .. }
            | Node::IndexScan { .. }
            | Node::KeyScan { .. }
            | Node::NearestScan { .. }
            | Node::VectorScan { .. } => {
                return scans::show(&plan.node, &names);
            }
            Node::FunctionScan { function, args, .. } => {
                properties.extend(
                    self.options.verbose.then(|| ("Function Call", format!("{}({})", function.name(), list(args)))),
                );
                format!("Function Scan on {}", quote_identifier(function.name()))
            }
            Node::ProjectSet { input, .. } => {
                children.push((None, self.show(input, outer)));
                "ProjectSet".into()
            }
            Node::NestedLoopJoin { kind, left, right, on, lateral } => {
                properties.extend(on.iter().map(|on| ("Join Filter", text(on))));
                children.push((None, self.show(left, outer)));
                if *lateral {
                    outer.push(self.names(left));
                }
                children.push((None, self.show(right, outer)));
                if *lateral {
                    outer.pop();
                }
                format!("Nested Loop{}", join_suffix(*kind))
            }
            Node::IndexJoin { kind, left, .. } => {
                children.push((None, self.show(left, outer)));
                children.push((None, scans::show(&plan.node, &names)));
                format!("Nested Loop{}", join_suffix(*kind))
            }
            Node::HashJoin { kind, left, right, left_keys, right_keys, filter, .. } => {
                let keys = left_keys.iter().zip(right_keys);
                properties.push(("Hash Cond", self.equal_keys(left, right, keys, &names)));
                properties.extend(filter.iter().map(|filter| ("Join Filter", text(filter))));
                children.push((None, self.show(left, outer)));
                let inner = self.show(right, outer);
                let hash = Shown {
                    title: "Hash".into(),
                    properties: Vec::new(),
                    estimate: inner.estimate,
                    actual: inner.actual,
                    reads: None,
                    never_run: inner.never_run,
                    children: vec![(None, inner)],
                };
                children.push((None, hash));
                match kind {
                    JoinKind::Inner => "Hash Join".into(),
                    kind => format!("Hash{}", join_suffix(*kind)),
                }
            }
            Node::MergeJoin { .. }
            | Node::Memoize { .. }
            | Node::IncrementalSort { .. }
            | Node::GroupAggregate { .. } => return self.streaming_node(plan, &names, outer),
            Node::Sort { input, keys, .. } => {
                let keys: Vec<String> = keys.iter().map(|key| sort_key(key, &names)).collect();
                properties.push(("Sort Key", keys.join(", ")));
                children.push((None, self.show(input, outer)));
                "Sort".into()
            }
            Node::Limit { input, .. } => {
                children.push((None, self.show(input, outer)));
                "Limit".into()
            }
            Node::Aggregate { input, keys, aggregates, sets } => {
                aggregates.iter().for_each(|call| _ = aggregate(call, &names));
                match sets {
                    Some(sets) => {
                        for set in sets {
                            let keys: Vec<String> = set.iter().map(|at| text(&keys[*at])).collect();
                            let keys = if keys.is_empty() { "()".to_owned() } else { keys.join(", ") };
                            properties.push(("Hash Key", keys));
                        }
                    }
                    None if !keys.is_empty() => properties.push(("Group Key", list(keys))),
                    None => {}
                }
                children.push((None, self.show(input, outer)));
                if keys.is_empty() { "Aggregate".into() } else { "HashAggregate".into() }
            }
            Node::Window { input, .. } | Node::SortedWindow { input, .. } => {
                if let Node::SortedWindow { run_condition: Some(condition), .. } = &plan.node {
                    let output = self.names(plan);
                    properties.push(("Run Condition", deparse(condition, &Names { input: &output, ..names })));
                }
                children.push((None, self.show(input, outer)));
                "WindowAgg".into()
            }
            Node::Distinct { input, on } => {
                let title = match on {
                    Some(_) => "Unique",
                    None => {
                        properties.push(("Group Key", self.names(input).join(", ")));
                        "HashAggregate"
                    }
                };
                children.push((None, self.show(input, outer)));
                title.into()
            }
            Node::SetOp { operation, all, left, right } => {
                children.push((None, self.show(left, outer)));
                children.push((None, self.show(right, outer)));
                let all = if *all { " All" } else { "" };
                match operation {
                    SetOperation::Union => "HashSetOp Union".to_owned() + all,
                    SetOperation::Intersect => "HashSetOp Intersect".to_owned() + all,
                    SetOperation::Except => "HashSetOp Except".to_owned() + all,
                }
            }
            Node::Append { inputs, pruning, order } => {
                let is_run = |input: &&Plan| {
                    pruning.is_none() || self.actuals.is_none_or(|actuals| measured(input, actuals).is_some())
                };
                children.extend(inputs.iter().filter(is_run).map(|input| (None, self.show(input, outer))));
                let keys: Vec<String> = order.iter().map(|key| sort_key(key, &names)).collect();
                properties.extend((!keys.is_empty()).then(|| ("Sort Key", keys.join(", "))));
                let removed = inputs.len() - children.len();
                properties.extend((removed > 0).then(|| ("Subplans Removed", removed.to_string())));
                if order.is_empty() { "Append".into() } else { "Merge Append".into() }
            }
            Node::With { ctes, input } => {
                for cte in ctes {
                    self.ctes.borrow_mut().push((cte.id, cte.name.clone()));
                    let mut inner = self.show(&cte.plan, outer);
                    if let Some((term, _)) = &cte.recursive {
                        let term = self.show(term, outer);
                        inner = Shown {
                            title: "Recursive Union".into(),
                            properties: Vec::new(),
                            estimate: inner.estimate,
                            actual: inner.actual,
                            reads: None,
                            never_run: inner.never_run,
                            children: vec![(None, inner), (None, term)],
                        };
                    }
                    children.push((Some(format!("CTE {}", cte.name)), inner));
                }
                let mut shown = self.node_of_input(input, outer);
                children.append(&mut shown.children);
                shown.children = children;
                return shown;
            }
            Node::Columnar { part, fallback, order, options } => {
                let falls_back = match self.actuals {
                    Some(actuals) => measured(fallback, actuals).is_some_and(|node| node.loops > 0),
                    None => !self.hides_constants && !options.waits && !part.is_ready(),
                };
                if falls_back {
                    let mut shown = self.node_of_input(fallback, outer);
                    shown.note_columnar(part.outcome());
                    return shown;
                }
                if !order.is_empty() {
                    let keys: Vec<_> = order.iter().map(|key| sort_key(key, &names)).collect();
                    properties.push(("Sort Key", keys.join(", ")));
                }
                properties.extend((!self.hides_constants).then(|| ("Columnar", part.outcome())));
                children.push((None, self.show(part.plan(), outer)));
                "Custom Scan (Columnar)".into()
            }
            Node::CteScan { id } => {
                let ctes = self.ctes.borrow();
                let name = ctes.iter().find(|(cte, _)| cte == id).map_or("cte", |(_, name)| name.as_str());
                format!("CTE Scan on {}", quote_identifier(name))
            }
            Node::LockRows { input, .. } => {
                children.push((None, self.show(input, outer)));
                "LockRows".into()
            }
            Node::Insert(insert) => {
                children.push((None, self.show(&insert.input, outer)));
                format!("Insert on {}", quote_identifier(&insert.target.table.name))
            }
            Node::Update(update) => {
                children.push((None, self.show(&update.input, outer)));
                format!("Update on {}", quote_identifier(&update.target.table.name))
            }
            Node::Merge(merge) => {
                children.push((None, self.show(&merge.input, outer)));
                format!("Merge on {}", aliased(&merge.target.table.name, &merge.alias))
            }
            Node::Delete(delete) => {
                children.push((None, self.show(&delete.input, outer)));
                format!("Delete on {}", quote_identifier(&delete.target.table.name))
            }
        };
        Shown { title, properties, children, estimate: None, actual: None, reads: None, never_run: false }
    }

    /// An input that is shown as part of its parent.
    fn node_of_input(&self, input: &Plan, outer: &mut Vec<Vec<String>>) -> Shown {
        let mut shown = self.show(input, outer);
        shown.properties.retain(|(label, _)| *label != "Output");
        shown
    }
}

fn measured(plan: &Plan, actuals: &Actuals) -> Option<crate::plan::NodeActuals> {
    actuals.of(plan).or_else(|| match &plan.node {
        Node::Project { input, .. } | Node::Filter { input, .. } | Node::With { input, .. } => measured(input, actuals),
        _ => None,
    })
}

fn conjunction(mut terms: Vec<String>) -> String {
    if terms.len() == 1 { terms.remove(0) } else { format!("({})", terms.join(" AND ")) }
}

fn join_suffix(kind: JoinKind) -> &'static str {
    match kind {
        JoinKind::Inner => "",
        JoinKind::Left => " Left Join",
        JoinKind::Right => " Right Join",
        JoinKind::Full => " Full Join",
        JoinKind::Semi => " Semi Join",
        JoinKind::Anti => " Anti Join",
    }
}

fn width(data_type: alluvium_types::DataType) -> usize {
    match data_type.length() {
        length if length > 0 => length as usize,
        _ => 32,
    }
}

fn single_input(plan: &Plan) -> Option<&Plan> {
    match &plan.node {
        Node::Filter { input, .. }
        | Node::OneTimeFilter { input, .. }
        | Node::Project { input, .. }
        | Node::ProjectSet { input, .. }
        | Node::Sort { input, .. }
        | Node::Limit { input, .. }
        | Node::Aggregate { input, .. }
        | Node::Window { input, .. }
        | Node::SortedWindow { input, .. }
        | Node::GroupAggregate { input, .. }
        | Node::IncrementalSort { input, .. }
        | Node::Memoize { input, .. }
        | Node::Distinct { input, .. }
        | Node::With { input, .. }
        | Node::LockRows { input, .. } => Some(input),
        _ => None,
    }
}

/// A table with its alias, where it has one.
fn aliased(name: &str, alias: &str) -> String {
    if alias == name {
        quote_identifier(name)
    } else {
        format!("{} {}", quote_identifier(name), quote_identifier(alias))
    }
}

/// Splits a title at the first `separator` that is not inside a quoted identifier.
fn split_title<'t>(title: &'t str, separator: &str) -> (&'t str, Option<&'t str>) {
    let is_outside = |(at, _): &(usize, &str)| title[..*at].matches('"').count().is_multiple_of(2);
    match title.match_indices(separator).find(is_outside) {
        Some((at, _)) => (&title[..at], Some(&title[at + separator.len()..])),
        None => (title, None),
    }
}

fn unquoted(identifier: &str) -> Value {
    json!(
        quoted_identifier(identifier)
            .filter(|(_, rest)| rest.is_empty())
            .map_or_else(|| identifier.to_owned(), |(name, _)| name)
    )
}

fn collect_tables(plan: &Plan, tables: &mut Vec<(u32, String)>) {
    plan.for_each_node(&mut |node| {
        tables.extend(node.node.table_scan().map(|(table, output, _)| (table.oid, output.alias.to_string())));
    });
}

/// Finds the plan of a subquery in a node's expressions, including the projections and filters that are shown with the
/// node.
fn find_subplan(plan: &Plan, pointer: *const Plan) -> Option<&Plan> {
    let mut found = None;
    plan.for_each_subplan(&mut |subplan| {
        if std::ptr::eq(subplan, pointer) {
            found = Some(subplan);
        }
    });
    found.or_else(|| single_input(plan).and_then(|input| find_subplan(input, pointer)))
}

fn write_lines(shown: &Shown, indent: usize, label: Option<&str>, options: &ExplainOptions, lines: &mut Vec<String>) {
    let mut indent = indent;
    if let Some(label) = label {
        lines.push(format!("{}{label}", " ".repeat(indent)));
        indent += 2;
    }
    let arrow = if lines.is_empty() { "" } else { "->  " };
    let mut line = format!("{}{arrow}{}", " ".repeat(indent), shown.title);
    if let Some((startup, total, rows, width)) = shown.estimate {
        line.push_str(&format!("  (cost={startup:.2}..{total:.2} rows={:.0} width={width})", rows.max(0.0)));
    }
    if let Some((startup, total, rows, loops)) = shown.actual {
        let time = if options.timing { format!("time={startup:.3}..{total:.3} ") } else { String::new() };
        line.push_str(&format!(" (actual {time}rows={rows:.2} loops={loops})"));
    } else if shown.never_run {
        line.push_str(" (never executed)");
    }
    lines.push(line);
    let inner = indent + if arrow.is_empty() { 2 } else { 6 };
    let buffers = shown.reads.map(|reads| buffers::lines(&reads, options.timing)).unwrap_or_default();
    for (name, value) in shown.properties.iter().chain(&buffers) {
        lines.push(format!("{}{name}: {value}", " ".repeat(inner)));
    }
    for (label, child) in &shown.children {
        write_lines(child, inner, label.as_deref(), options, lines);
    }
}

fn to_json(shown: &Shown, label: Option<&str>, options: &ExplainOptions) -> Value {
    let mut node = Map::new();
    let (kind, relation) = split_title(&shown.title, " on ");
    let (kind, index) = split_title(kind, " using ");
    let (relation, index) = if kind == "Bitmap Index Scan" { (None, relation) } else { (relation, index) };
    node.insert("Node Type".into(), json!(kind));
    if let Some(label) = label {
        node.insert("Subplan Name".into(), json!(label));
    }
    node.extend(index.map(|index| ("Index Name".to_owned(), unquoted(index))));
    if let Some(relation) = relation {
        let (table, alias) = split_title(relation, " ");
        node.insert("Relation Name".into(), unquoted(table));
        node.insert("Alias".into(), unquoted(alias.unwrap_or(table)));
    }
    let round = |value: f64| json!((value * 100.0).round() / 100.0);
    if let Some((startup, total, rows, width)) = shown.estimate {
        node.insert("Startup Cost".into(), round(startup));
        node.insert("Total Cost".into(), round(total));
        node.insert("Plan Rows".into(), json!(rows.round() as i64));
        node.insert("Plan Width".into(), json!(width));
    }
    if let Some((startup, total, rows, loops)) = shown.actual {
        if options.timing {
            node.insert("Actual Startup Time".into(), json!(startup));
            node.insert("Actual Total Time".into(), json!(total));
        }
        node.insert("Actual Rows".into(), round(rows));
        node.insert("Actual Loops".into(), json!(loops));
    }
    node.insert(DISABLED.into(), json!(false));
    for (name, value) in &shown.properties {
        node.insert((*name).to_owned(), rows_read::field(name, value));
    }
    if let Some(reads) = &shown.reads {
        buffers::add_fields(reads, options.timing, &mut node);
    }
    if !shown.children.is_empty() {
        let children = shown.children.iter().map(|(label, child)| to_json(child, label.as_deref(), options)).collect();
        node.insert("Plans".into(), Value::Array(children));
    }
    Value::Object(node)
}

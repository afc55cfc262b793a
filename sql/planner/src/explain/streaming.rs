//! EXPLAIN of the operators that use the order of their input, and of Memoize.

use super::deparse::{Names, aggregate, deparse, sort_key};
use super::format::ExplainFormat;
use super::{Explainer, Shown, conjunction, join_suffix, measured};
use crate::plan::{Expr, JoinKind, Node, Plan};

fn list<'e>(exprs: impl IntoIterator<Item = &'e Expr>, names: &Names<'_>) -> String {
    exprs.into_iter().map(|expr| deparse(expr, names)).collect::<Vec<_>>().join(", ")
}

impl Explainer<'_> {
    /// A merge join, a Memoize, an incremental sort or a sorted aggregation.
    pub(super) fn streaming_node(&self, plan: &Plan, names: &Names<'_>, outer: &mut Vec<Vec<String>>) -> Shown {
        let mut properties: Vec<(&'static str, String)> = Vec::new();
        let title: String = match &plan.node {
            Node::MergeJoin { kind, left, right, left_keys, right_keys, filter } => {
                let keys = left_keys.iter().map(|key| &key.expr).zip(right_keys);
                properties.push(("Merge Cond", self.equal_keys(left, right, keys, names)));
                properties.extend(filter.iter().map(|filter| ("Join Filter", deparse(filter, names))));
                if *kind == JoinKind::Inner { "Merge Join".into() } else { format!("Merge{}", join_suffix(*kind)) }
            }
            Node::Memoize { input, keys, .. } => {
                properties.push(("Cache Key", list(keys, names)));
                properties.push(("Cache Mode", "binary".into()));
                properties.extend(self.cache_counters(plan, input));
                "Memoize".into()
            }
            Node::IncrementalSort { keys, presorted, .. } => {
                let all: Vec<String> = keys.iter().map(|key| sort_key(key, names)).collect();
                properties.push(("Sort Key", all.join(", ")));
                properties.push(("Presorted Key", list(keys[..*presorted].iter().map(|key| &key.expr), names)));
                "Incremental Sort".into()
            }
            Node::GroupAggregate { keys, aggregates, presorted, .. } => {
                // Deparsing also finds the subqueries of expressions that are not shown.
                aggregates.iter().for_each(|call| _ = aggregate(call, names));
                properties.extend((!aggregates.is_empty()).then_some(("Group Key", list(keys, names))));
                if *presorted < keys.len() {
                    properties.push(("Presorted Key", list(&keys[..*presorted], names)));
                }
                if aggregates.is_empty() { "Unique".into() } else { "GroupAggregate".into() }
            }
            _ => unreachable!("the caller shows all other nodes"),
        };
        let mut children = Vec::new();
        plan.for_each_input(&mut |input| children.push((None, self.show(input, outer))));
        Shown { title, properties, children, estimate: None, actual: None, reads: None, never_run: false }
    }

    /// The condition of a join on pairs of keys, each over the row of its own side.
    pub(super) fn equal_keys<'e>(
        &self,
        left: &Plan,
        right: &Plan,
        keys: impl Iterator<Item = (&'e Expr, &'e Expr)>,
        names: &Names<'_>,
    ) -> String {
        let text = |key: &Expr, side: &Plan| {
            let input = self.names(side);
            deparse(key, &Names { input: &input, ..*names })
        };
        conjunction(keys.map(|(a, b)| format!("({} = {})", text(a, left), text(b, right))).collect())
    }

    /// The hits and misses of a Memoize that has run. Each miss runs its input.
    fn cache_counters(&self, plan: &Plan, input: &Plan) -> Vec<(&'static str, String)> {
        let loops = |plan: &Plan| self.actuals.and_then(|actuals| measured(plan, actuals)).map(|node| node.loops);
        let (Some(lookups), Some(misses)) = (loops(plan), loops(input)) else { return Vec::new() };
        let hits = lookups.saturating_sub(misses);
        match self.options.format {
            ExplainFormat::Text => vec![("Hits", format!("{hits}  Misses: {misses}"))],
            _ => vec![("Cache Hits", hits.to_string()), ("Cache Misses", misses.to_string())],
        }
    }
}

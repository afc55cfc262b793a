//! Candidates for the index advisor: the indexes that would answer the conditions of one scan, or give the order that is wanted of it.
//!
//! The planner asks for the paths of a table with each set of join conditions and each useful order, so these are covered too. A
//! proposal need not be good, or even usable: the advisor plans the statement with it.

use std::cell::RefCell;

use alluvium_base::error::Result;
use alluvium_catalog::access_method::{self, KeyColumn};
use alluvium_catalog::terms::TermClass;
use alluvium_catalog::{Index, IndexMethod, OperatorClass};
use alluvium_storage::key::KeyOrder;
use alluvium_types::DataType;
use alluvium_types::text::quote_identifier;

use super::indexes::IndexKey;
use super::matcher::{Matcher, terms};
use crate::Planner;
use crate::explain::deparse::{Names, deparse};
use crate::logical::column_set::ColumnSet;
use crate::logical::scalar::{ColumnId, Order, Scalar};
use crate::plan::KeyMatch;
use crate::proofs::casts::{conversion, estimated_column};
use crate::what_if::Candidate;

/// The maximum number of candidate indexes for one statement.
const MAX_CANDIDATES: usize = 64;
/// The maximum number of operands that are considered for one scan.
const MAX_OPERANDS: usize = 12;
/// The maximum number of equality keys in a candidate index. The same limit applies to its ordering keys.
const MAX_KEYS_OF_A_KIND: usize = 3;
/// The maximum number of nodes in an indexed expression.
const MAX_EXPRESSION_SIZE: usize = 12;
/// The maximum number of OR branches that are considered.
const MAX_BRANCHES: usize = 4;

/// One key of an index that the index advisor may propose.
#[derive(Clone)]
struct Key {
    expr: Scalar,
    /// The operator class and the direction, each after a blank.
    options: String,
}

impl Key {
    fn of(expr: &Scalar) -> Self {
        Self { expr: expr.clone(), options: String::new() }
    }
}

/// The access method and keys of an index that the index advisor may propose.
type Shape = (IndexMethod, Vec<Key>);

impl Planner<'_> {
    /// Adds the indexes that could serve a scan to `found`, as candidates for the index advisor.
    #[cold]
    pub(super) fn propose(
        &mut self,
        matcher: Matcher<'_>,
        order: &[Order],
        found: &RefCell<Vec<Candidate>>,
    ) -> Result<()> {
        let mut shapes = self.shapes(matcher, order);
        for predicate in matcher.predicates {
            if let Scalar::Or(branches) = predicate
                && branches.len() <= MAX_BRANCHES
            {
                for branch in branches {
                    shapes.extend(self.shapes(Matcher { predicates: terms(branch), ..matcher }, &[]));
                }
            }
        }
        for (method, keys) in shapes {
            if let Some(candidate) = self.candidate(matcher, method, keys)? {
                let mut found = found.borrow_mut();
                if found.len() < MAX_CANDIDATES && !found.contains(&candidate) {
                    found.push(candidate);
                }
            }
        }
        Ok(())
    }

    /// Proposes B-tree and inverted indexes for a scan. A B-tree begins with the equality keys and continues with a
    /// range key or the sort keys.
    fn shapes(&self, matcher: Matcher<'_>, order: &[Order]) -> Vec<Shape> {
        let mut equal = Vec::new();
        let mut ranged = Vec::new();
        let mut shapes = Vec::new();
        for operand in operands(matcher) {
            let key = index_key(operand, None);
            let own = Key::of(operand.ordered_by().0);
            match matcher.single(key.operand()) {
                // Tests of NULL and of truth values seldom narrow a search, so they begin no longer key.
                Some((_, KeyMatch::Null)) => shapes.push((IndexMethod::BTree, vec![own.clone()])),
                Some(_) if key.column.data_type == DataType::BOOL => {
                    shapes.push((IndexMethod::BTree, vec![own.clone()]));
                }
                Some((at, _)) => equal.push((self.selectivity(&matcher.predicates[at]), own.clone())),
                None if self.key_list(matcher, &[key.operand()]).is_some() => ranged.push(own.clone()),
                None => {
                    let used = matcher.bounds(std::slice::from_ref(&key));
                    let is_pattern = used.iter().any(|bounds| needs_byte_order(&matcher.predicates[bounds.predicate]));
                    let by_bytes = is_pattern && self.context.catalog.has_collations();
                    let options = if by_bytes { " text_pattern_ops" } else { "" }.to_owned();
                    ranged.extend((!used.is_empty()).then(|| Key { options, ..own.clone() }));
                }
            }
            let answers = |key: &[IndexKey], method: &dyn access_method::AccessMethod| {
                let takes = |key: &KeyColumn, operator, value| method.answers(key, operator, value);
                matcher.predicates.iter().any(|predicate| {
                    matcher.operation(predicate, key, takes).is_some()
                        || matcher.listed_operation(predicate, key, takes).is_some()
                })
            };
            shapes.extend(self.inverted_shape(&own.expr, answers));
        }
        shapes.extend(order.first().and_then(|first| self.nearest_shape(matcher, &first.expr)));
        equal.sort_by(|a, b| a.0.total_cmp(&b.0));
        let equal: Vec<Key> = equal.into_iter().map(|(_, key)| key).collect();
        let ordered = order_keys(matcher, order, &equal);
        let mut prefixes: Vec<&[Key]> = vec![&[]];
        prefixes.extend(equal.chunks(1));
        prefixes.extend((2..=equal.len().min(MAX_KEYS_OF_A_KIND)).map(|keys| &equal[..keys]));
        for prefix in prefixes {
            let tails = ranged.chunks(1).chain([&ordered[..ordered.len().min(1)], &ordered, &[]]);
            shapes.extend(tails.map(|tail| (IndexMethod::BTree, [prefix, tail].concat())));
        }
        shapes
    }

    /// Proposes an index with the best operator class for which `is_useful` holds. GIN is preferred to GiST.
    /// `jsonb_path_ops` is preferred to the default class because it is smaller.
    fn inverted_shape(
        &self,
        expr: &Scalar,
        is_useful: impl Fn(&[IndexKey], &dyn access_method::AccessMethod) -> bool,
    ) -> Option<Shape> {
        let fitting = OperatorClass::all().iter().filter(|class| {
            let index = Index { method: class.method, ..Index::default() };
            matches!(class.method, IndexMethod::Gin | IndexMethod::Gist)
                && !matches!(class.terms, TermClass::Scalar)
                && class.accepts(expr.data_type())
                && class.extension.is_none_or(|name| self.context.catalog.extension_schema(name).is_some())
                && is_useful(&[index_key(expr, Some(class))], access_method::of(Some(&index)))
        });
        let class = fitting.min_by_key(|class| (class.method != IndexMethod::Gin, class.is_default))?;
        let options = if class.is_default { String::new() } else { format!(" {}", class.name) };
        Some((class.method, vec![Key { expr: expr.clone(), options }]))
    }

    /// Returns the method and keys of a candidate index that would return rows ordered by `distance`.
    fn nearest_shape(&self, matcher: Matcher<'_>, distance: &Scalar) -> Option<Shape> {
        let Scalar::Call { args, .. } = distance else { return None };
        let operand = args.iter().find(|arg| is_indexable(arg, matcher.own))?;
        self.inverted_shape(operand, |key, method| {
            matcher.operation(distance, key, |key, operator, value| method.orders_by(key, operator, value)).is_some()
        })
    }

    /// Builds a candidate index from these keys. Returns `None` if the primary key already serves the same purpose.
    fn candidate(
        &mut self,
        matcher: Matcher<'_>,
        method: IndexMethod,
        mut keys: Vec<Key>,
    ) -> Result<Option<Candidate>> {
        let scan = matcher.scan;
        let catalog = self.context.catalog.clone();
        let primary = scan.table.primary_key.as_ref().map_or(&[][..], |key| &key.columns);
        let is_primary = |keys: &[Key]| {
            let is_own = |(key, at): (&Key, &usize)| {
                key.options.is_empty() && matches!(key.expr, Scalar::Column { id, .. } if id == scan.first + at)
            };
            keys.len() <= primary.len() && keys.iter().zip(primary).all(is_own)
        };
        if keys.is_empty() || method == IndexMethod::BTree && is_primary(&keys) {
            return Ok(None);
        }
        // Every entry ends with the primary key.
        if let Some(end) = (1..keys.len()).find(|end| is_primary(&keys[*end..])) {
            keys.truncate(end);
        }
        let layout: Vec<ColumnId> = scan.columns().collect();
        let input: Vec<String> = scan.table.columns.iter().map(|column| quote_identifier(&column.name)).collect();
        let mut texts = Vec::new();
        for Key { expr, options } in &keys {
            let lowered = self.lower(expr, &layout)?;
            let subplans = &|_: &_| String::new();
            let eval = &self.context.eval;
            let names = Names {
                input: &input,
                outer: &[],
                subplans,
                eval,
                hides_constants: false,
                shown_parameters: usize::MAX,
            };
            let text = deparse(&lowered, &names);
            texts.push(if matches!(expr, Scalar::Column { .. }) {
                text + options
            } else {
                format!("({text}){options}")
            });
        }
        let mut table = scan.table.oid;
        while let Some(parent) = catalog.table(table).and_then(|found| found.partition_of()) {
            table = parent;
        }
        Ok(Some(Candidate { table, method: method.name(), keys: texts }))
    }
}

/// Returns the distinct predicate operands that could be index keys. An operand that is compared by its collation sort
/// key includes that key.
fn operands<'a>(matcher: Matcher<'a>) -> Vec<&'a Scalar> {
    let mut found = Vec::<&Scalar>::new();
    let mut sides = Vec::new();
    for predicate in matcher.predicates {
        // The first branch has the keys of a list of rows, and the first key of a comparison of rows.
        let first = if let Scalar::Or(branches) = predicate { branches.first() } else { Some(predicate) };
        for term in first.into_iter().flat_map(terms) {
            match term {
                Scalar::Column { .. } => sides.push(term),
                _ => term.for_each_child(&mut |side| sides.push(side)),
            }
        }
    }
    for side in sides {
        let side = match conversion(side) {
            Some((expr, _)) if estimated_column(side).is_some() => expr,
            _ => side,
        };
        if found.len() < MAX_OPERANDS
            && is_indexable(side.ordered_by().0, matcher.own)
            && !found.iter().any(|known| known.same(side))
        {
            found.push(side);
        }
    }
    found
}

/// Whether a scalar is a column of the scan, or a small expression over its columns that calls only built-in immutable functions.
fn is_indexable(scalar: &Scalar, own: &ColumnSet) -> bool {
    let is_foreign = |part: &Scalar| match part {
        Scalar::Column { id, .. } => !own.contains(*id),
        Scalar::Call { function, .. } => !function.may_be_folded(),
        Scalar::Literal { .. } | Scalar::Cast { .. } | Scalar::Coalesce { .. } => false,
        _ => true,
    };
    !ColumnSet::of(scalar).is_empty() && scalar.size() <= MAX_EXPRESSION_SIZE && !scalar.any(&is_foreign)
}

/// Whether a predicate searches text by its bytes, whatever its collation is.
fn needs_byte_order(predicate: &Scalar) -> bool {
    predicate.any(&|part| match part {
        Scalar::Call { function, .. } | Scalar::Quantified { operator: function, .. } => {
            function.comparison().is_none() && function.value_test(0).is_some() && function.args()[0] == DataType::TEXT
        }
        _ => false,
    })
}

/// Converts an operand to an index key in the form that the matcher expects.
fn index_key(operand: &Scalar, class: Option<&'static OperatorClass>) -> IndexKey {
    let (expr, collator) = operand.ordered_by();
    let data_type = expr.data_type();
    let collator = collator.cloned();
    let column = KeyColumn {
        column: usize::MAX,
        data_type,
        order: KeyOrder::ASCENDING,
        collator,
        class,
        lists_empty_values: true,
        has_ascii_trigrams: false,
    };
    IndexKey { expr: expr.clone(), column, is_never_null: false, is_repeat: false }
}

/// Returns index keys for the leading keys of `order` that no equality fixes. The first key is always ascending,
/// because an index can be read backward.
fn order_keys(matcher: Matcher<'_>, order: &[Order], equal: &[Key]) -> Vec<Key> {
    let own = order.iter().map(|key| (key.expr.ordered_by().0, key));
    let own = own.take_while(|(expr, _)| is_indexable(expr, matcher.own));
    let free: Vec<_> = own.filter(|(expr, _)| !equal.iter().any(|key| key.expr.same(expr))).collect();
    let is_backward = free.first().is_some_and(|(_, key)| key.descending);
    let key = |(expr, key): (&Scalar, &Order)| {
        let options = match (key.descending != is_backward, key.nulls_first != is_backward) {
            (false, false) => "",
            (false, true) => " NULLS FIRST",
            (true, true) => " DESC",
            (true, false) => " DESC NULLS LAST",
        };
        Key { expr: expr.clone(), options: options.to_owned() }
    };
    free.into_iter().take(MAX_KEYS_OF_A_KIND).map(key).collect()
}

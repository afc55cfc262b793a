//! WITH: common table expressions.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{self, Dml, FromItem, QueryBody, SetOperator};
use alluvium_syntax::{Visitor, Walk};
use alluvium_types::DataType;
use hashbrown::HashSet;

use super::recursion;
use super::search_cycle::Traversal;
use crate::binder::names::Scope;
use crate::binder::{Binder, Query};
use crate::logical::rel::{Cte, Rel};
use crate::logical::scalar::{ColumnId, Scalar};

/// A relation with its columns' names.
type Named = (Rel, Vec<(String, Scalar)>);

/// A CTE in scope.
pub(crate) struct CteEntry {
    name: String,
    id: usize,
    columns: Vec<(String, DataType)>,
    /// The output columns of the CTE's query.
    output: Vec<ColumnId>,
    /// Whether the CTE's recursive term is being bound. A reference then reads the working table.
    working: bool,
    /// Whether the CTE is a data change without RETURNING, which cannot be read.
    lacks_returning: bool,
    /// The columns that SEARCH and CYCLE add to the working table.
    traversal: Option<Traversal>,
}

impl Binder<'_> {
    /// Binds a statement with the CTEs of its WITH in scope.
    pub(crate) fn with_ctes(
        &mut self,
        with: &Option<ast::With>,
        parent: Option<&Scope<'_>>,
        body: impl FnOnce(&mut Self) -> Result<Query>,
    ) -> Result<Query> {
        alluvium_base::supervision::descend()?;
        let is_top_level = std::mem::take(&mut self.at_top_level);
        let Some(with) = with else { return body(self) };
        let outer = self.ctes.len();
        let ctes = self.with(with, is_top_level, parent)?;
        let bound = body(self);
        self.ctes.truncate(outer);
        bound.map(|Query { rel, output }| Query { rel: Rel::With { ctes, input: Box::new(rel) }, output })
    }

    /// Binds the CTEs of a WITH and brings them into scope.
    fn with(&mut self, with: &ast::With, is_top_level: bool, parent: Option<&Scope<'_>>) -> Result<Vec<Cte>> {
        let mut ctes = Vec::with_capacity(with.ctes.len());
        for cte in binding_order(with)? {
            let name = cte.name.name.clone();
            if ctes.iter().any(|present: &Cte| present.name == name) {
                let error = SqlError::new(
                    SqlState::DUPLICATE_ALIAS,
                    format!("WITH query name \"{name}\" specified more than once"),
                );
                return Err(self.place(error, cte.name.pos));
            }
            let refused = match cte.body {
                Dml::Query(_) => None,
                _ => (!is_top_level)
                    .then_some("WITH clause containing a data-modifying statement must be at the top level"),
            };
            if let Some(message) = refused {
                return Err(self.place(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message), cte.name.pos));
            }
            let id = self.next_cte;
            self.next_cte += 1;
            let recursive = with.recursive && mentions(&cte.body, &name)?;
            if !recursive && (cte.search.is_some() || cte.cycle.is_some()) {
                let error = SqlError::new(SqlState::SYNTAX_ERROR, "WITH query is not recursive");
                return Err(self.place(error, cte.name.pos));
            }
            let bound = if recursive {
                self.recursive(cte, id, &name, parent, &[])?
            } else {
                let query = self.dml(&cte.body, parent)?;
                let query = self.with_own_columns(query);
                let columns = self.cte_columns(cte, &query)?;
                let output: Vec<ColumnId> = query.output.iter().map(|output| output.id).collect();
                self.ctes.push(CteEntry {
                    name: name.clone(),
                    id,
                    columns,
                    output: output.clone(),
                    working: false,
                    lacks_returning: output.is_empty() && !matches!(cte.body, Dml::Query(_)),
                    traversal: None,
                });
                let materialized = cte.materialized == Some(true);
                Cte { id, name, query: query.rel, output, recursive: None, materialized }
            };
            ctes.push(bound);
        }
        Ok(ctes)
    }

    fn cte_columns(&self, cte: &ast::Cte, query: &Query) -> Result<Vec<(String, DataType)>> {
        if cte.columns.len() > query.output.len() {
            let error = SqlError::new(
                SqlState::INVALID_COLUMN_REFERENCE,
                format!(
                    "WITH query \"{}\" has {} columns available but {} columns specified",
                    cte.name.name.clone(),
                    query.output.len(),
                    cte.columns.len()
                ),
            );
            return Err(self.place(error, cte.name.pos));
        }
        let mut columns: Vec<_> =
            query.output.iter().map(|o| (o.name.clone(), self.columns.infos[o.id].data_type)).collect();
        for (column, renamed) in columns.iter_mut().zip(&cte.columns) {
            column.0 = renamed.name.clone();
        }
        Ok(columns)
    }

    /// Binds a recursive query. The columns at the positions in `widened` lose the modifiers and domains of the first term.
    ///
    /// A column must not promise more than both terms give, because casts and assignments trust its type. PostgreSQL refuses
    /// such a query. Here it is bound again with the wider type: stored views contain such queries, and a few expressions, such
    /// as CASE without ELSE, keep a modifier that PostgreSQL drops.
    fn recursive(
        &mut self,
        cte: &ast::Cte,
        id: usize,
        name: &str,
        parent: Option<&Scope<'_>>,
        widened: &[usize],
    ) -> Result<Cte> {
        alluvium_base::supervision::descend()?;
        let not_recursive = || {
            SqlError::new(
                SqlState::INVALID_RECURSION,
                format!(
                    "recursive query \"{name}\" does not have the form non-recursive-term UNION [ALL] recursive-term"
                ),
            )
        };
        let Dml::Query(whole) = &cte.body else { return Err(not_recursive()) };
        let QueryBody::SetOperation { op: SetOperator::Union, all, ref left, ref right } = whole.body else {
            return Err(not_recursive());
        };
        if !whole.order_by.is_empty() || whole.limit.is_some() || whole.offset.is_some() {
            return Err(SqlError::unsupported("ORDER BY or LIMIT in a recursive query"));
        }
        if !whole.locking.is_empty() {
            return Err(SqlError::unsupported("FOR UPDATE or FOR SHARE in a recursive query"));
        }
        if mentions(left, name)? {
            return Err(recursion::misplaced(name, "within its non-recursive term"));
        }
        if whole
            .with
            .iter()
            .flat_map(|with| &with.ctes)
            .try_fold(false, |any, cte| mentions(&cte.body, name).map(|found| any || found))?
        {
            return Err(recursion::misplaced(name, "within a subquery"));
        }
        let outer = self.ctes.len();
        // Each term gets its own copy of a WITH at the head, which is the same only if its queries are not volatile.
        let term_of = |binder: &mut Self, term: &ast::Query| {
            let bound = binder.with_ctes(&whole.with, parent, |binder| binder.query(term, parent, false))?;
            match &bound.rel {
                Rel::With { ctes, .. } if whole.with.is_some() && ctes.iter().any(|cte| cte.query.is_volatile()) => {
                    Err(SqlError::unsupported("a volatile WITH query at the head of a recursive query"))
                }
                _ => Ok(bound),
            }
        };
        let base = term_of(self, left)?;
        let mut types: Vec<DataType> = base
            .output
            .iter()
            .map(|output| match self.columns.infos[output.id].data_type {
                unknown if unknown.is_unknown() => DataType::TEXT,
                known => known,
            })
            .collect();
        widened.iter().for_each(|at| types[*at] = types[*at].bare());
        let columns = self.cte_columns(cte, &base)?;
        let mut columns: Vec<_> = columns.into_iter().zip(&types).map(|((name, _), t)| (name, *t)).collect();
        let (query, mut output) = self.convert_output(base, &types, "UNION")?;
        let traversal = self.traversal(cte, right, &columns).map_err(|error| self.place(error, cte.name.pos))?;
        let query = match &traversal {
            Some(traversal) => self.begin_traversal(traversal, query, &mut output, &mut columns)?,
            None => query,
        };
        self.ctes.push(CteEntry {
            name: name.to_owned(),
            id,
            columns: columns.clone(),
            output: output.clone(),
            working: true,
            lacks_returning: false,
            traversal,
        });
        let term = term_of(self, right)?;
        recursion::check_term(&term.rel, id, name)?;
        if term.output.len() != types.len() {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "each UNION query must have the same number of columns"));
        }
        for (position, (column, base)) in term.output.iter().zip(&types).enumerate() {
            let found = self.columns.infos[column.id].data_type;
            if found.is_unknown() || crate::binder::calls::resolve::is_relabelling(found, *base) {
                continue;
            }
            let overall = self.common_type_of(&[*base, found], "UNION")?;
            if !overall.same_type(*base) {
                return Err(SqlError::new(
                    SqlState::DATATYPE_MISMATCH,
                    format!(
                        "recursive query \"{name}\" column {} has type {} in non-recursive term but type {} overall",
                        position + 1,
                        base.name(&self.context.eval),
                        overall.name(&self.context.eval)
                    ),
                )
                .with_hint("Cast the output of the non-recursive term to the correct type."));
            }
        }
        let is_too_narrow = |at: &usize| {
            types[*at] != types[*at].bare() && types[*at] != self.columns.infos[term.output[*at].id].data_type
        };
        let too_narrow: Vec<usize> = (0..types.len()).filter(is_too_narrow).collect();
        if !too_narrow.is_empty() {
            self.ctes.truncate(outer);
            return self.recursive(cte, id, name, parent, &[widened, too_narrow.as_slice()].concat());
        }
        let (mut term, mut term_output) = self.convert_output(term, &types, "UNION")?;
        if let Some(traversal) = self.ctes[outer].traversal.take() {
            term = self.continue_traversal(&traversal, term, &mut term_output)?;
        }
        self.ctes.truncate(outer);
        self.ctes.push(CteEntry {
            name: name.to_owned(),
            id,
            columns,
            output: output.clone(),
            working: false,
            lacks_returning: false,
            traversal: None,
        });
        if !all {
            types.iter().copied().try_for_each(|of| super::order::require_equality(of, &self.context.eval))?;
        }
        Ok(Cte {
            id,
            name: name.to_owned(),
            query,
            output,
            recursive: Some((term, term_output, all)),
            materialized: true,
        })
    }

    /// Whether a FROM entry names the working table of a recursive query, outside any subquery.
    pub(crate) fn names_working_table(&self, item: &FromItem) -> bool {
        match item {
            FromItem::Relation { relation: ast::RelationRef { name, .. }, .. } if !name.is_qualified() => {
                self.ctes.iter().rfind(|entry| entry.name == name.name).is_some_and(|entry| entry.working)
            }
            FromItem::Join(join) => self.names_working_table(&join.right) || self.names_working_table(&join.left),
            _ => false,
        }
    }

    /// The CTE of a name, when one is in scope.
    pub(crate) fn cte_reference(&mut self, name: &str) -> Result<Option<Named>> {
        let Some(at) = self.ctes.iter().rposition(|entry| entry.name == name) else { return Ok(None) };
        let entry = &self.ctes[at];
        if entry.lacks_returning {
            let message = format!("WITH query \"{name}\" does not have a RETURNING clause");
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let id = entry.id;
        let columns = entry.columns.clone();
        let output = entry.output.clone();
        let ids: Vec<ColumnId> = columns.iter().map(|(name, data_type)| self.columns.add(*data_type, name)).collect();
        self.copy_rows(&output, &ids);
        let mut named: Vec<_> =
            columns.into_iter().zip(&ids).map(|((name, _), id)| (name, self.columns.scalar(*id))).collect();
        if let Some(traversal) = &mut self.ctes[at].traversal {
            traversal.read_working_table(&mut named);
        }
        Ok(Some((Rel::Cte { id, name: name.to_owned(), columns: ids }, named)))
    }
}

/// The queries of a WITH clause in the order in which they are bound. With RECURSIVE, one may read another that is written later.
/// 0A000 if they read each other.
fn binding_order(with: &ast::With) -> Result<Vec<&ast::Cte>> {
    if !with.recursive || with.ctes.len() == 1 {
        return Ok(with.ctes.iter().collect());
    }
    let mut waiting = with.ctes.iter().map(|cte| Ok((cte, Relations::of(&cte.body)?))).collect::<Result<Vec<_>>>()?;
    let mut unbound: HashSet<&str> = with.ctes.iter().map(|cte| cte.name.name.as_str()).collect();
    let mut ordered = Vec::with_capacity(waiting.len());
    while !waiting.is_empty() {
        alluvium_base::supervision::poll()?;
        let is_ready = |cte: &ast::Cte, names: &HashSet<String>| {
            names.iter().all(|name| *name == cte.name.name || !unbound.contains(name.as_str()))
        };
        let next = waiting.iter().position(|(cte, read)| is_ready(cte, &read.all));
        let next =
            next.or_else(|| waiting.iter().position(|(cte, read)| is_ready(cte, &read.outer))).ok_or_else(|| {
                SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "mutual recursion between WITH items is not implemented")
            })?;
        let (cte, _) = waiting.remove(next);
        unbound.remove(cte.name.name.as_str());
        ordered.push(cte);
    }
    Ok(ordered)
}

/// Whether a query names a relation anywhere (an upper bound: aliases are not told apart).
fn mentions(tree: &dyn Walk, name: &str) -> Result<bool> {
    Ok(Relations::of(tree)?.all.contains(name))
}

/// The unqualified names of relations in a query.
#[derive(Default)]
struct Relations {
    all: HashSet<String>,
    /// The relation names that no enclosing WITH inside the query defines.
    outer: HashSet<String>,
    /// The names that each enclosing query defines.
    defined: Vec<HashSet<String>>,
}

impl Relations {
    fn of(tree: &dyn Walk) -> Result<Self> {
        let mut found = Self::default();
        tree.walk(&mut found)?;
        Ok(found)
    }
}

impl Visitor for Relations {
    fn query(&mut self, query: &ast::Query) -> Result<()> {
        self.defined.push(query.with.iter().flat_map(|with| &with.ctes).map(|cte| cte.name.name.clone()).collect());
        Ok(())
    }

    fn after_query(&mut self, _: &ast::Query) -> Result<()> {
        self.defined.pop();
        Ok(())
    }

    fn relation(&mut self, relation: &ast::RelationRef) -> Result<()> {
        if !relation.name.is_qualified() {
            let name = &relation.name.name;
            self.all.insert(name.clone());
            self.outer.extend((!self.defined.iter().any(|names| names.contains(name))).then(|| name.clone()));
        }
        Ok(())
    }
}

//! Stored definitions: the queries of views, and defaults, checks, generated columns and index expressions.
//!
//! The binder turns what a statement wrote into SQL text in which nothing depends on a name that can change, or on a setting:
//!
//! | written | stored |
//! |---|---|
//! | relation | `"#"."16400"`; a system view by schema and name |
//! | entry of FROM | an alias that hides no other; `"#7"` for a relation that had none |
//! | column of a relation | `alias."#16400.3"`: OID and attribute number |
//! | column of the definition's own table | `"#0.3"` |
//! | `*` | the columns that it stood for |
//! | USING, NATURAL | `ON "#using"(name => left = right)` |
//! | implicit cast | `"#cast"(operand::type)`, for display only |
//! | `ROW(…)` of a named type; a function of one WITH ORDINALITY | `"#row"(16400, …)`, so that it can follow its attributes |
//! | output name in ORDER BY and GROUP BY | the position or the column |
//! | enum, domain, user-defined collation | `"#16400"` |
//! | built-in function | `pg_catalog.name`; its typed arguments select the signature |
//! | built-in operator | its symbol, whatever the search path has |
//! | user-defined function, operator | `"#16400".name`, `OPERATOR("#16400".===)`; the name is not read |
//! | string constant | a cast of its value's text in UTC and ISO style; OIDs for `regclass` and the like |
//! | label of an enum | `"#label"('16401')::"#16400"` |
//!
//! [`Definition::query`] and [`Definition::expression`] put the current names back, which gives a tree that binds in only one
//! way. [`Deparser`] does the same for display. The dependencies are read off the identities and stored beside the text.

mod caseless;
mod condition;
mod deparse;
mod equivalents;
pub mod identity;
pub mod markers;
mod names;
mod type_change;
mod using;

use alluvium_base::error::Result;
use alluvium_syntax::ast::{
    self, ColumnRef, Expr, ExprKind, FunctionName, Literal, Query, RelationRef, Step, TypeName,
};
use alluvium_syntax::{Print, Visitor, Walk};
use alluvium_types::data_type::custom::element_of_array;
use alluvium_types::functions::extensions::{extension_of_function, extension_of_type, extension_with_namesake};
pub use condition::{Condition, condition_query, has_subquery};
pub use deparse::Deparser;
pub use names::{UniqueNames, entries, own_entries};
use serde::{Deserialize, Serialize};
pub use type_change::TypeChange;

use super::{Catalog, FIRST_USER_OID, Oid, Table};

/// A query or an expression as the catalog stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    text: String,
    /// Sorted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    dependencies: Vec<Dependency>,
    /// The text has names as they were written, which are resolved at each use.
    #[serde(default, skip_serializing_if = "super::descriptor::is_default")]
    unbound: bool,
}

/// An object that a definition refers to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Dependency {
    /// A relation that is read.
    Relation(Oid),
    /// A column of such a relation or an attribute of a composite type, by position.
    Column(Oid, usize),
    /// A column of the table that the definition belongs to, by position.
    OwnColumn(usize),
    /// A relation that a `regclass` constant names.
    Regclass(Oid),
    /// A user-defined type, or the row type of a relation.
    Type(Oid),
    /// The list of attributes of a composite type or a relation, where the text relies on their positions and cannot follow a change.
    Attributes(Oid),
    /// A type or a relation whose values the text spells out, by the positions of attributes or the names of labels. A
    /// [`TypeChange`] keeps it up to date.
    Values(Oid),
    /// The primary key of a table, which lets a grouped query select columns that it does not group by.
    PrimaryKey(Oid),
    /// A text search configuration or dictionary.
    TextSearch(Oid),
    /// A function, type or operator class of the extension of this name.
    Extension(String),
    /// A user-defined function or aggregate.
    Function(Oid),
    /// A user-defined operator.
    Operator(Oid),
    /// A user-defined cast.
    Cast(Oid),
    /// A user-defined collation.
    Collation(Oid),
}

impl Dependency {
    /// OID of the relation or type.
    pub fn object(&self) -> Option<Oid> {
        match *self {
            Self::Relation(oid) | Self::Column(oid, _) | Self::Regclass(oid) => Some(oid),
            Self::Function(oid) | Self::Operator(oid) | Self::Cast(oid) => Some(oid),
            Self::Attributes(oid) | Self::Values(oid) | Self::PrimaryKey(oid) => Some(oid),
            Self::TextSearch(oid) | Self::Collation(oid) => Some(oid),
            Self::Type(oid) => Some(alluvium_types::relation_of_type(oid).map_or(oid, |(relation, _)| relation)),
            Self::OwnColumn(_) | Self::Extension(_) => None,
        }
    }

    /// The extension that has a built-in type of this name.
    pub fn of_type_name(name: &str) -> Option<Self> {
        let name = name.strip_prefix('_').unwrap_or(name);
        extension_of_type(name).map(|extension| Self::Extension(extension.to_owned()))
    }

    /// The user-defined function of an identity, or the extension that has a function of this name.
    fn of_function(name: &ast::QualifiedName) -> Option<Self> {
        if let Some(oid) = name.schema().and_then(identity::routine_of) {
            return Some(Self::Function(oid));
        }
        let is_namesake = name.schema().is_some_and(|schema| schema != "pg_catalog");
        let namesake = extension_with_namesake(&name.name).filter(|_| is_namesake);
        let extension = namesake.or_else(|| extension_of_function(&name.name))?;
        Some(Self::Extension(extension.to_owned()))
    }

    /// The extension that has an operator.
    fn of_operator(name: &ast::QualifiedName) -> Option<Self> {
        name.schema().and_then(identity::extension_of).map(|extension| Self::Extension(extension.to_owned()))
    }
}

impl Definition {
    /// The definition of a tree in stored form. `implied` are dependencies that the tree does not show.
    pub fn bound(tree: &(impl Walk + Print), implied: Vec<Dependency>) -> Result<Self> {
        Ok(Self { text: tree.to_sql(), dependencies: dependencies(tree, implied)?, unbound: false })
    }

    /// An expression that cannot be bound yet, because its table is incomplete.
    pub fn pending(expr: &Expr) -> Self {
        Self { text: expr.to_sql(), dependencies: Vec::new(), unbound: true }
    }

    /// The default of a serial column.
    pub fn next_value(sequence: Oid) -> Self {
        let text = format!("pg_catalog.nextval('{sequence}'::regclass)");
        Self { text, dependencies: vec![Dependency::Regclass(sequence)], unbound: false }
    }

    /// Whether it has identities. A [`Definition::pending`] one has none.
    fn is_bound(&self) -> bool {
        !self.unbound
    }

    /// The objects that it refers to.
    pub fn dependencies(&self) -> &[Dependency] {
        &self.dependencies
    }

    /// Whether evaluating it may run a user-defined function.
    pub fn calls_routines(&self) -> bool {
        let calls =
            |on: &Dependency| matches!(on, Dependency::Function(_) | Dependency::Operator(_) | Dependency::Cast(_));
        self.dependencies.iter().any(calls)
    }

    /// The relations that a query reads.
    pub fn relations(&self) -> impl Iterator<Item = Oid> + '_ {
        self.dependencies.iter().filter_map(|dependency| match dependency {
            Dependency::Relation(oid) => Some(*oid),
            _ => None,
        })
    }

    /// Positions of the columns of its own table that an expression reads, ascending.
    pub fn columns(&self) -> impl Iterator<Item = usize> + '_ {
        self.dependencies.iter().filter_map(|dependency| match dependency {
            Dependency::OwnColumn(position) => Some(*position),
            _ => None,
        })
    }

    /// Whether an expression reads a column of its own table.
    pub fn reads(&self, column: usize) -> bool {
        self.dependencies.contains(&Dependency::OwnColumn(column))
    }

    /// The expression, with the current names of the columns of its table. Defaults and the checks of domains need none.
    pub fn expression(&self, table: Option<&Table>) -> Result<Expr> {
        self.unmarked(table, false)
    }

    fn unmarked(&self, table: Option<&Table>, shows_casts: bool) -> Result<Expr> {
        let mut expr = alluvium_syntax::parse_expression(&self.text)?;
        if self.is_bound() {
            expr.walk_mut(&mut markers::Unmark { shows_casts })?;
        }
        if let Some(table) = table.filter(|_| self.is_bound()) {
            names::of_expression(&mut expr, table)?;
        }
        Ok(expr)
    }

    /// The query, with current names. Every relation has its schema.
    pub fn query(&self, catalog: &Catalog) -> Result<Box<Query>> {
        let mut query = alluvium_syntax::parse_query(&self.text)?;
        query.walk_mut(&mut markers::Unmark { shows_casts: false })?;
        names::of_query(&mut query, catalog, None)?;
        Ok(query)
    }

    /// A statement of a routine's body, with current names.
    pub fn statement(&self, catalog: &Catalog) -> Result<ast::Dml> {
        let mut statement = alluvium_syntax::parse_dml(&self.text)?;
        statement.walk_mut(&mut markers::Unmark { shows_casts: false })?;
        names::of_query(&mut statement, catalog, None)?;
        Ok(statement)
    }

    /// The name that an expression over a table has as a column of an index: that of its function or column, also beneath casts,
    /// and otherwise that of the type that it is cast to.
    pub(crate) fn attribute_name(&self, table: &crate::Table) -> Option<String> {
        let (mut expr, mut cast_to) = (alluvium_syntax::parse_expression(&self.text).ok()?, None);
        while let ExprKind::Cast { operand, to } = expr.kind {
            cast_to.get_or_insert(to.name.name);
            expr = *operand;
        }
        let name = match expr.kind {
            ExprKind::Call(call) => Some(call.name.0.name),
            ExprKind::Special { form, .. } => Some(form.name().to_owned()),
            ExprKind::Column(column) => {
                let position = column.parts.last().and_then(|name| identity::column_of(&name.name));
                position.and_then(|(_, at)| Some(table.columns.get(at)?.name.clone()))
            }
            _ => None,
        };
        name.into_iter().chain(cast_to).find(|name| !name.starts_with('#'))
    }
}

/// The dependencies that the identities in a tree show, added to others.
fn dependencies(tree: &dyn Walk, others: Vec<Dependency>) -> Result<Vec<Dependency>> {
    let mut found = Identities(others);
    tree.walk(&mut found)?;
    found.0.sort_unstable();
    found.0.dedup();
    Ok(found.0)
}

struct Identities(Vec<Dependency>);

impl Identities {
    fn add_column(&mut self, name: &ast::Ident) {
        self.0.extend(identity::column_of(&name.name).map(|column| match column {
            (identity::OWN_TABLE, position) => Dependency::OwnColumn(position),
            (relation, position) => Dependency::Column(relation, position),
        }));
    }

    /// The OIDs in a constant of an object identifier type, or of an array of such.
    fn add_objects(&mut self, text: &str, type_name: &str) {
        let oids = text.split(['{', '}', ',']).filter_map(|digits| digits.parse::<Oid>().ok());
        self.0.extend(oids.filter(|oid| *oid >= FIRST_USER_OID).filter_map(|oid| match type_name {
            "regconfig" | "regdictionary" => Some(Dependency::TextSearch(oid)),
            "regclass" => Some(Dependency::Regclass(oid)),
            "regproc" | "regprocedure" => Some(Dependency::Function(oid)),
            "regtype" => Some(Dependency::Type(element_of_array(oid).unwrap_or(oid))),
            _ => None,
        }));
    }
}

impl Visitor for Identities {
    fn collation(&mut self, name: &ast::CollationName) -> Result<()> {
        self.0.extend(super::collation::oid_of_identity(&name.0.name).map(Dependency::Collation));
        Ok(())
    }

    fn relation(&mut self, relation: &RelationRef) -> Result<()> {
        self.0.extend(identity::relation_of(&relation.name).map(Dependency::Relation));
        Ok(())
    }

    fn column(&mut self, column: &ColumnRef) -> Result<()> {
        column.parts.iter().for_each(|part| self.add_column(part));
        Ok(())
    }

    fn function(&mut self, name: &FunctionName) -> Result<()> {
        self.0.extend(Dependency::of_function(&name.0));
        Ok(())
    }

    fn operator(&mut self, name: &ast::OperatorName) -> Result<()> {
        self.0.extend(name.0.schema().and_then(identity::routine_of).map(Dependency::Operator));
        self.0.extend(Dependency::of_operator(&name.0));
        Ok(())
    }

    fn type_name(&mut self, TypeName { name, .. }: &TypeName) -> Result<()> {
        let of_rows = || identity::relation_of(name).map(Dependency::Relation);
        let custom = identity::type_of(name).map(Dependency::Type);
        self.0.extend(custom.or_else(of_rows).or_else(|| Dependency::of_type_name(&name.name)));
        Ok(())
    }

    fn expr(&mut self, expr: &Expr) -> Result<()> {
        match &expr.kind {
            ExprKind::Indirection { steps, .. } => {
                for step in steps {
                    if let Step::Field(name) = step {
                        self.add_column(name);
                    }
                }
            }
            ExprKind::Cast { operand, to } if to.name.name.starts_with("reg") => {
                if let Some(Literal::String(text)) = operand.as_literal() {
                    self.add_objects(text, &to.name.name);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

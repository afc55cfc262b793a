//! Stored definitions: views, defaults, checks, generated columns, policies, the conditions of triggers, the expressions of indexes and
//! statistics, and the bodies of routines in `BEGIN ATOMIC`.
//!
//! The binder turns what a statement wrote into a tree in which nothing depends on a name that can change, or on a setting:
//!
//! | written | stored |
//! |---|---|
//! | relation | its OID; a system view by schema and name |
//! | constraint of ON CONFLICT | its OID, and that of its table |
//! | entry of FROM | an alias that hides no other; a number for a relation that had none |
//! | column of a relation | the alias of its entry, the relation's OID and the column's position |
//! | `*` | the columns that it stood for |
//! | USING, NATURAL | ON with the equalities, annotated with the names |
//! | implicit cast | an annotation, for display and for a [`Retyping`]; a user-defined one is a dependency, and the binder sees no other |
//! | `ROW(…)` of a named type; a function of one WITH ORDINALITY | annotated with the type, so that it can follow its attributes |
//! | output name in ORDER BY and GROUP BY | the position or the column |
//! | user-defined type, function, operator or collation | its OID |
//! | built-in function | `pg_catalog.name`; its typed arguments select the signature |
//! | built-in operator | its symbol, whatever the search path has |
//! | string constant | a cast of its [value](constant) |
//!
//! [`Definition::query`] and [`Definition::expression`] put the current names back, which gives a tree that binds in only one
//! way. They take no session, so they cannot run code. [`Deparser`] does the same for display. The dependencies are read off the
//! tree and stored beside it.

pub mod annotations;
mod caseless;
mod casts;
mod condition;
pub mod constant;
mod deparse;
mod documents;
mod equivalents;
mod format;
pub mod identity;
mod names;
pub(crate) mod node_tree;
mod prefixes;
mod type_change;
mod using;
mod written_out;

use alluvium_base::error::{Result, SqlError};
use alluvium_syntax::ast::{
    self, Annotation, Call, ColumnRef, ConflictTarget, Dml, Expr, ExprKind, FunctionName, Literal, Pos, QualifiedName,
    Query, RelationRef, Step, TypeName,
};
use alluvium_syntax::{Visitor, VisitorMut, Walk};
use alluvium_types::functions::extensions::{extension_of_function, extension_of_type, extension_with_namesake};
use alluvium_types::{DataType, Datum};
pub use condition::{Condition, condition_query, has_subquery};
pub use deparse::Deparser;
use format::EncodedTree;
pub use format::Tree;
pub use names::{UniqueNames, entries, own_entries};
use serde::{Deserialize, Serialize};
pub use type_change::TypeChange;
pub use written_out::Retyping;

use super::{Catalog, Oid, Table};

/// A query or an expression as the catalog stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    tree: EncodedTree,
    /// The objects that the definition refers to, sorted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    dependencies: Vec<Dependency>,
    /// Whether the syntax tree is still as the client wrote it, with unresolved names. Such a definition exists only
    /// while a statement builds a table.
    #[serde(default, skip_serializing_if = "super::descriptor::is_default")]
    unbound: bool,
}

/// An object that a definition refers to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Dependency {
    /// A relation that is read.
    Relation(Oid),
    /// A column of a relation that is read, or an attribute of a composite type, by position.
    Column(Oid, usize),
    /// A column of the table that the definition belongs to, by position.
    OwnColumn(usize),
    /// A relation that a `regclass` constant names.
    Regclass(Oid),
    /// A user-defined type, or the row type of a relation.
    Type(Oid),
    /// The list of attributes of a composite type or a relation, where the tree relies on their positions and cannot follow a change.
    Attributes(Oid),
    /// A type or a relation of which the tree has a constant or a `ROW(…)`. A [`TypeChange`] keeps it up to date.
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
    /// The constraint that ON CONFLICT names; the fields identify the table and constraint.
    Constraint(Oid, Oid),
    /// A schema that a `regnamespace` constant names.
    Schema(Oid),
}

impl Dependency {
    /// OID of the relation or type.
    pub fn object(&self) -> Option<Oid> {
        match *self {
            Self::Relation(oid) | Self::Column(oid, _) | Self::Regclass(oid) => Some(oid),
            Self::Function(oid) | Self::Operator(oid) | Self::Cast(oid) => Some(oid),
            Self::Attributes(oid) | Self::Values(oid) | Self::PrimaryKey(oid) => Some(oid),
            Self::TextSearch(oid) | Self::Collation(oid) | Self::Constraint(oid, _) | Self::Schema(oid) => Some(oid),
            Self::Type(oid) => Some(alluvium_types::relation_of_type(oid).map_or(oid, |(relation, _)| relation)),
            Self::OwnColumn(_) | Self::Extension(_) => None,
        }
    }

    /// The extension that has a built-in type of this name.
    pub fn of_type_name(name: &str) -> Option<Self> {
        let name = name.strip_prefix('_').unwrap_or(name);
        extension_of_type(name).map(|extension| Self::Extension(extension.to_owned()))
    }

    /// Returns the dependency for a function name: the user-defined function that it was resolved to, or the extension
    /// that has a function of this name.
    fn of_function(name: &ast::QualifiedName) -> Option<Self> {
        if let Some(oid) = name.oid() {
            return Some(Self::Function(oid));
        }
        let is_namesake = name.extension().is_some();
        let namesake = extension_with_namesake(&name.name).filter(|_| is_namesake);
        let extension = namesake.or_else(|| extension_of_function(&name.name))?;
        Some(Self::Extension(extension.to_owned()))
    }

    /// The extension that has an operator.
    fn of_operator(name: &ast::QualifiedName) -> Option<Self> {
        name.extension().map(|extension| Self::Extension(extension.to_owned()))
    }
}

impl Definition {
    /// Creates a definition from a syntax tree whose names are resolved. `implied` are dependencies that the tree does
    /// not show.
    pub fn bound(tree: &Tree, implied: Vec<Dependency>, catalog: &Catalog) -> Result<Self> {
        let encoded = EncodedTree::new(tree)?;
        let mut identities = Identities { catalog, found: implied };
        // The tree is read back, so that one that is too deep to be loaded is refused now.
        encoded.decode()?.root().walk(&mut identities)?;
        let mut dependencies = identities.found;
        dependencies.sort_unstable();
        dependencies.dedup();
        Ok(Self { tree: encoded, dependencies, unbound: false })
    }

    /// Creates a definition for an expression that cannot be bound yet, because its table is incomplete. The expression
    /// was written by a client or loaded from another table.
    pub fn pending(expr: &Expr) -> Result<Self> {
        let tree = EncodedTree::new(&Tree::Expression(expr.clone()))?;
        Ok(Self { tree, dependencies: Vec::new(), unbound: !expr.pos.is_stored() })
    }

    /// The default of a serial column.
    pub fn next_value(sequence: Oid, catalog: &Catalog) -> Result<Self> {
        let value = constant::store(&Datum::Oid(sequence), DataType::REGCLASS, catalog)?;
        let operand = Box::new(Literal::Value(value.expect("an OID has a stored form")).into());
        let argument = ExprKind::Cast { operand, to: Box::new(identity::type_name(DataType::REGCLASS)) };
        let call = Call::new(QualifiedName::system("nextval", Pos::NONE), vec![argument.into()]);
        Self::bound(&Tree::Expression(ExprKind::Call(Box::new(call)).into()), Vec::new(), catalog)
    }

    /// Returns whether the definition's names have been resolved to identities. This is false for a client's expression
    /// while it is [`Definition::pending`].
    fn is_bound(&self) -> bool {
        !self.unbound
    }

    /// Returns the objects that the definition refers to.
    pub fn dependencies(&self) -> &[Dependency] {
        &self.dependencies
    }

    /// Returns whether evaluating the definition may run a user-defined function.
    pub fn calls_routines(&self) -> bool {
        let calls =
            |on: &Dependency| matches!(on, Dependency::Function(_) | Dependency::Operator(_) | Dependency::Cast(_));
        self.dependencies.iter().any(calls)
    }

    /// Returns whether evaluating the definition may run a user-defined function or a domain check.
    pub fn may_run_code(&self) -> bool {
        self.calls_routines() || self.dependencies.iter().any(|on| matches!(on, Dependency::Type(_)))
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

    fn named_expression(&self, table: Option<&Table>, shows_casts: bool) -> Result<Expr> {
        let mut expr = self.stored_expression()?;
        if !self.is_bound() {
            expr.walk_mut(&mut AsWritten)?;
            return Ok(expr);
        }
        expr.walk_mut(&mut annotations::RemoveAnnotations { shows_casts })?;
        if let Some(table) = table {
            names::of_expression(&mut expr, table)?;
        }
        Ok(expr)
    }

    /// Returns the query, with the current names of the objects that it uses. Every relation has its schema.
    pub fn query(&self, catalog: &Catalog) -> Result<Box<Query>> {
        query_of(self.statement(catalog)?)
    }

    /// Returns a statement of a routine's body, with the current names of the objects that it uses.
    pub fn statement(&self, catalog: &Catalog) -> Result<Dml> {
        let mut statement = self.stored_statement()?;
        statement.walk_mut(&mut annotations::RemoveAnnotations { shows_casts: false })?;
        names::of_query(&mut statement, catalog, None)?;
        if let Dml::Query(query) = &mut statement {
            query.origin = self.origin();
        } else if let Some((target, ..)) = statement.written_mut() {
            target.origin = self.origin();
        }
        Ok(statement)
    }

    fn stored_expression(&self) -> Result<Expr> {
        match self.tree.decode()? {
            Tree::Expression(expr) => Ok(expr),
            Tree::Statement(_) => Err(SqlError::internal("a stored statement is used as an expression")),
        }
    }

    fn stored_statement(&self) -> Result<Dml> {
        match self.tree.decode()? {
            Tree::Statement(statement) => Ok(statement),
            Tree::Expression(_) => Err(SqlError::internal("a stored expression is used as a statement")),
        }
    }

    /// Returns the name of an expression as an index column. This is the name of its function or column, looking
    /// through casts. Otherwise it is the name of the cast's target type.
    pub(crate) fn attribute_name(&self, table: &crate::Table) -> Option<String> {
        let mut expr = self.stored_expression().ok()?;
        let mut cast_to = None;
        while let ExprKind::Cast { operand, to } = expr.kind {
            cast_to.get_or_insert(to.name.name);
            expr = *operand;
        }
        let name = match expr.kind {
            ExprKind::Call(call) => Some(call.name.0.name),
            ExprKind::Special { form, .. } => Some(form.name().to_owned()),
            ExprKind::Column(column) => {
                let position = column.parts.last().and_then(identity::column_of);
                position.and_then(|(_, at)| Some(table.columns.get(at)?.name.clone()))
            }
            _ => None,
        };
        // A user-defined type has an identity and no name.
        name.or(cast_to.filter(|name| !name.is_empty()))
    }
}

fn query_of(statement: Dml) -> Result<Box<Query>> {
    match statement {
        Dml::Query(query) => Ok(query),
        _ => Err(SqlError::internal("a stored data change is used as a query")),
    }
}

impl Tree {
    fn root(&mut self) -> &mut dyn Walk {
        match self {
            Self::Expression(expr) => expr,
            Self::Statement(statement) => statement,
        }
    }
}

/// A visitor that turns a tree back into the form that a client writes, in which names are looked up along the search
/// path.
struct AsWritten;

impl VisitorMut for AsWritten {
    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        expr.pos = Pos::NONE;
        Ok(())
    }
}

/// A visitor that collects the dependencies of a syntax tree from its resolved references and its constants.
struct Identities<'a> {
    catalog: &'a Catalog,
    found: Vec<Dependency>,
}

impl Identities<'_> {
    fn add_column(&mut self, name: &ast::Ident) {
        self.found.extend(identity::column_of(name).map(|column| match column {
            (identity::OWN_TABLE, position) => Dependency::OwnColumn(position),
            (relation, position) => Dependency::Column(relation, position),
        }));
    }
}

impl Visitor for Identities<'_> {
    fn collation(&mut self, name: &ast::CollationName) -> Result<()> {
        self.found.extend(name.0.oid().map(Dependency::Collation));
        Ok(())
    }

    fn relation(&mut self, relation: &RelationRef) -> Result<()> {
        self.found.extend(relation.name.oid().map(Dependency::Relation));
        Ok(())
    }

    fn dml(&mut self, statement: &Dml) -> Result<()> {
        if let Dml::Insert(insert) = statement
            && let Some(ConflictTarget::Constraint(name)) =
                insert.on_conflict.as_ref().and_then(|it| it.target.as_ref())
        {
            self.found.extend(identity::constraint_of(name).map(|(table, oid)| Dependency::Constraint(table, oid)));
        }
        Ok(())
    }

    fn column(&mut self, column: &ColumnRef) -> Result<()> {
        column.parts.iter().for_each(|part| self.add_column(part));
        Ok(())
    }

    fn function(&mut self, name: &FunctionName) -> Result<()> {
        self.found.extend(Dependency::of_function(&name.0));
        Ok(())
    }

    fn operator(&mut self, name: &ast::OperatorName) -> Result<()> {
        self.found.extend(name.0.oid().map(Dependency::Operator));
        self.found.extend(Dependency::of_operator(&name.0));
        Ok(())
    }

    fn type_name(&mut self, TypeName { name, .. }: &TypeName) -> Result<()> {
        self.found.extend(name.oid().map(Dependency::Type).or_else(|| Dependency::of_type_name(&name.name)));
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
            ExprKind::Literal(Literal::Value(value)) => self.found.extend(constant::dependencies(value, self.catalog)?),
            ExprKind::Annotated { annotation, .. } if let Annotation::Operators(oids) = &**annotation => {
                self.found.extend(oids.iter().copied().map(Dependency::Operator));
            }
            _ => {}
        }
        Ok(())
    }
}

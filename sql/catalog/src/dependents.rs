//! The dependency graph. Each catalog row stores its outgoing edges, in its definitions and column types. The catalog indexes them
//! by the referenced object, so that DROP and ALTER find the dependents without a search. `pg_depend` lists the same edges.

use std::sync::Arc;

use alluvium_types::DataType;

use super::stored::{Definition, Dependency};
use super::{Catalog, CustomType, CustomTypeKind, Oid, Sequence, Table, View, collation};
use crate::OperatorClass;
use crate::snapshot::shared_map::SharedMap;

/// An object, or a part of one, that depends on another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dependent {
    /// The query of a view or materialized view.
    Query(Oid),
    /// The type of a column; the fields identify the table and position.
    Column(Oid, usize),
    /// The default of a column.
    Default(Oid, usize),
    /// The expression of a generated column.
    Generated(Oid, usize),
    /// A CHECK constraint; the fields identify the table and constraint.
    Check(Oid, Oid),
    /// An index; the fields identify the table and index.
    Index(Oid, Oid),
    /// A policy; the fields identify the table and policy.
    Policy(Oid, Oid),
    /// The expressions of a statistics object; the fields identify the table and object.
    Statistics(Oid, Oid),
    /// The signature, the defaults or the bound body of a routine.
    Function(Oid),
    Operator(Oid),
    Cast(Oid),
    /// A trigger; the fields identify the table or view and trigger.
    Trigger(Oid, Oid),
    /// A whole table, which depends on an object through its type or its partition key.
    Typed(Oid),
    /// The type of an attribute; the fields identify the composite type and position.
    Attribute(Oid, usize),
    /// The base type or the default of a domain, or the definition of a range type.
    Domain(Oid),
    /// A CHECK constraint; the fields identify the domain and constraint.
    DomainCheck(Oid, Oid),
}

impl Dependent {
    /// Returns the OID of the catalog row that holds the dependent object.
    pub fn row(self) -> Oid {
        use Dependent::*;
        match self {
            Query(oid) | Function(oid) | Operator(oid) | Cast(oid) | Typed(oid) | Domain(oid) => oid,
            Column(oid, _) | Default(oid, _) | Generated(oid, _) | Attribute(oid, _) => oid,
            Check(oid, _) | Index(oid, _) | Policy(oid, _) | Statistics(oid, _) | Trigger(oid, _) => oid,
            DomainCheck(oid, _) => oid,
        }
    }
}

/// An edge of the dependency graph.
pub type Edge = (Dependent, Dependency);

/// The key that all extensions share in the index of dependencies. They are referred to by name, because they need not
/// have been created.
const EXTENSIONS_KEY: Oid = 0;

/// The reverse index of dependencies. Each pair has the OID of a referenced object and the OID of a catalog row that
/// depends on it.
#[derive(Clone, Debug, Default)]
pub(super) struct Dependents(SharedMap<(Oid, Oid), ()>);

impl Dependents {
    pub fn add(&mut self, dependent: Oid, on: impl IntoIterator<Item = Oid>) {
        on.into_iter().for_each(|object| _ = self.0.insert((object, dependent), ()));
    }

    pub fn remove(&mut self, dependent: Oid, on: impl IntoIterator<Item = Oid>) {
        on.into_iter().for_each(|object| _ = self.0.remove(&(object, dependent)));
    }

    pub fn of(&self, object: Oid) -> impl Iterator<Item = Oid> + '_ {
        self.0.find_all(move |(other, _)| other.cmp(&object)).map(|((_, dependent), ())| *dependent)
    }
}

fn key(dependency: &Dependency) -> Option<Oid> {
    if matches!(dependency, Dependency::Extension(_)) { Some(EXTENSIONS_KEY) } else { dependency.object() }
}

/// Returns the keys under which the index of dependencies lists a catalog row with these dependency edges.
pub(super) fn referenced(edges: Vec<Edge>) -> impl Iterator<Item = Oid> {
    edges.into_iter().filter_map(|(_, dependency)| key(&dependency))
}

pub(super) fn add<'a>(
    edges: &mut Vec<Edge>,
    dependent: Dependent,
    definitions: impl IntoIterator<Item = &'a Definition>,
) {
    let dependencies = definitions.into_iter().flat_map(Definition::dependencies);
    edges.extend(dependencies.map(|dependency| (dependent, dependency.clone())));
}

fn add_triggers(edges: &mut Vec<Edge>, relation: Oid, triggers: &[super::Trigger]) {
    for trigger in triggers {
        let dependent = Dependent::Trigger(relation, trigger.oid);
        add(edges, dependent, &trigger.condition);
        let function = match super::BuiltinTrigger::of(trigger.function) {
            Some(builtin) => builtin.extension().map(|name| Dependency::Extension(name.to_owned())),
            None => Some(Dependency::Function(trigger.function)),
        };
        edges.extend(function.map(|function| (dependent, function)));
        edges.extend(trigger.columns.iter().map(|at| (dependent, Dependency::Column(relation, *at))));
        let referenced = trigger.constraint.and_then(|constraint| constraint.referenced);
        edges.extend(referenced.map(|table| (dependent, Dependency::Relation(table))));
    }
}

pub(super) fn of_type(data_type: DataType) -> Option<Dependency> {
    match data_type.custom {
        0 => Dependency::of_type_name(data_type.base.info().name),
        custom => Some(Dependency::Type(custom)),
    }
}

impl Table {
    /// The name of the primary key, unique constraint or exclusion constraint with this OID in `pg_constraint`.
    pub(crate) fn name_of_key(&self, constraint: Oid) -> Option<&str> {
        let primary = self.primary_key.iter().map(|key| (key.constraint_oid, &key.name));
        let others = self.indexes.iter().map(|index| (index.constraint_oid, &index.name));
        primary.chain(others).find(|(oid, _)| *oid == constraint).map(|(_, name)| name.as_str())
    }

    /// Returns the dependencies of the table's columns, checks, indexes and query.
    pub fn edges(&self) -> Vec<Edge> {
        let mut edges = Vec::from_iter(self.of_type.map(|oid| (Dependent::Typed(self.oid), Dependency::Type(oid))));
        for (at, column) in self.live_columns() {
            // The columns of a materialized view follow from its query.
            let typed =
                if self.materialized.is_some() { Dependent::Query(self.oid) } else { Dependent::Column(self.oid, at) };
            edges.extend(of_type(column.data_type).map(|dependency| (typed, dependency)));
            edges.extend(collation::dependency(column.collation).map(|dependency| (typed, dependency)));
            add(&mut edges, Dependent::Default(self.oid, at), &column.default);
            add(&mut edges, Dependent::Generated(self.oid, at), &column.generated);
        }
        for definition in self.inheritance.key.iter().flat_map(|key| key.definitions()) {
            add(&mut edges, Dependent::Typed(self.oid), [definition]);
        }
        for part in self.inheritance.key.iter().flat_map(|key| &key.parts) {
            edges.extend(collation::dependency(part.collation).map(|on| (Dependent::Typed(self.oid), on)));
        }
        for check in &self.checks {
            add(&mut edges, Dependent::Check(self.oid, check.oid), [&check.expression]);
        }
        add_triggers(&mut edges, self.oid, &self.triggers);
        for policy in &self.row_security.policies {
            add(&mut edges, Dependent::Policy(self.oid, policy.oid), policy.definitions());
        }
        for object in &self.statistics_objects {
            add(&mut edges, Dependent::Statistics(self.oid, object.oid), &object.expressions);
        }
        for index in self.declared_indexes() {
            let dependent = Dependent::Index(self.oid, index.oid);
            add(&mut edges, dependent, index.definitions());
            let collations = index.collations.iter().filter_map(|(_, oid)| collation::dependency(Some(*oid)));
            edges.extend(collations.map(|dependency| (dependent, dependency)));
            let owners = (0..index.columns.len()).filter_map(|at| OperatorClass::of_column(index, self, at)?.extension);
            edges.extend(owners.map(|owner| (dependent, Dependency::Extension(owner.to_owned()))));
        }
        add(&mut edges, Dependent::Query(self.oid), self.materialized.iter().map(|view| &view.query));
        edges
    }
}

impl View {
    /// Returns the dependencies of the view's query.
    pub fn edges(&self) -> Vec<Edge> {
        let mut edges = Vec::new();
        add(&mut edges, Dependent::Query(self.oid), [&self.query]);
        for (at, default) in &self.defaults {
            add(&mut edges, Dependent::Default(self.oid, *at), [default]);
        }
        add_triggers(&mut edges, self.oid, &self.triggers);
        edges
    }
}

impl CustomType {
    /// Returns the dependencies of the type's attributes or subtype, or of a domain's base type, default and checks.
    pub fn edges(&self) -> Vec<Edge> {
        let domain = match &self.kind {
            CustomTypeKind::Domain(domain) => domain,
            CustomTypeKind::Enum(_) | CustomTypeKind::Multirange(_) => return Vec::new(),
            CustomTypeKind::Range(range) => {
                let difference =
                    (range.difference >= super::FIRST_USER_OID).then_some(Dependency::Function(range.difference));
                let dependencies =
                    of_type(range.subtype).into_iter().chain(difference).chain(collation::dependency(range.collation));
                return dependencies.map(|dependency| (Dependent::Domain(self.oid), dependency)).collect();
            }
            CustomTypeKind::Composite(composite) => {
                let types = composite.live_attributes().flat_map(|(at, own)| {
                    of_type(own.data_type)
                        .into_iter()
                        .chain(collation::dependency(own.collation))
                        .map(move |on| (at, on))
                });
                return types.map(|(at, dependency)| (Dependent::Attribute(self.oid, at), dependency)).collect();
            }
        };
        let mut edges = Vec::from_iter(of_type(domain.data_type).map(|base| (Dependent::Domain(self.oid), base)));
        edges.extend(collation::dependency(domain.collation).map(|on| (Dependent::Domain(self.oid), on)));
        add(&mut edges, Dependent::Domain(self.oid), &domain.default);
        for check in &domain.checks {
            add(&mut edges, Dependent::DomainCheck(self.oid, check.oid), [&check.expression]);
        }
        edges
    }
}

impl Catalog {
    /// The dependents on a relation or a type, or on a part of it, each once and in the order of their rows' OIDs.
    ///
    /// A definition does not count if it merely has the type inside a constant: the constant loses that attribute with its own type.
    pub fn dependents_on_object(&self, object: Oid) -> Vec<Dependent> {
        self.dependents_where(object, |on| on.object() == Some(object) && !matches!(on, Dependency::Values(_)))
    }

    /// Returns the objects that have exactly this dependency.
    pub fn dependents_on(&self, wanted: &Dependency) -> Vec<Dependent> {
        key(wanted).map_or_else(Vec::new, |key| self.dependents_where(key, |dependency| dependency == wanted))
    }

    /// The definitions that need an index or its constraint, each once. The index may be that of a primary key.
    pub fn dependents_on_index(&self, oid: Oid) -> Vec<Dependent> {
        let Some(index) = self.index_by_oid(oid) else { return Vec::new() };
        let table = index.table.oid;
        let needs_constraint = |on: &Dependency| match *on {
            Dependency::Constraint(_, constraint) => index.constraint_oid() == Some(constraint),
            Dependency::PrimaryKey(of) => of == table && index.is_primary(),
            _ => false,
        };
        let mut found = self.dependents_where(table, needs_constraint);
        let naming = self.dependents_on(&Dependency::Regclass(oid));
        found.retain(|dependent| !naming.contains(dependent));
        found.extend(naming);
        found
    }

    /// Returns the outgoing dependency edges of a table, view, routine or type.
    pub fn edges_of(&self, row: Oid) -> Vec<Edge> {
        let edges = self.table(row).map(|table| table.edges()).or_else(|| self.view(row).map(|view| view.edges()));
        let edges = edges.or_else(|| self.edges_of_routine(row));
        edges.or_else(|| self.custom_type(row).map(|custom| custom.edges())).unwrap_or_default()
    }

    fn dependents_where(&self, key: Oid, matches: impl Fn(&Dependency) -> bool) -> Vec<Dependent> {
        let edges = self.dependents.of(key).flat_map(|row| self.edges_of(row));
        let mut found = Vec::new();
        for (dependent, _) in edges.filter(|(_, dependency)| matches(dependency)) {
            if !found.contains(&dependent) {
                found.push(dependent);
            }
        }
        found
    }

    /// The sequences that a table owns.
    pub fn owned_sequences(&self, table: Oid) -> impl Iterator<Item = &Arc<Sequence>> {
        self.dependents.of(table).filter_map(move |oid| self.sequence(oid))
    }

    /// The tables that have columns of a type, or name it.
    pub fn tables_using_type(&self, custom_type: Oid) -> impl Iterator<Item = &Arc<Table>> {
        self.dependents.of(custom_type).filter_map(move |oid| self.table(oid))
    }
}

//! The rows of `pg_depend`: the edges of the dependency graph, and those that follow from the structure of the descriptors.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::{row_array_oid, row_type_oid};

use super::SystemContext;
use super::operator_classes::{is_extension_class, operator_class};
use super::relations::{derived_oid, indexes_of};
use super::rows::{Rows, row, system_views};
use crate::stored::Dependency;
use crate::{Catalog, CustomTypeKind, Dependent, Oid, OperatorClass, Table, class};

system_views! {
    pg_depend,
}

/// An object address as in `pg_depend`: the catalog's OID, the object's OID and the sub-object number.
type Address = (Oid, Oid, i32);

fn relation(oid: Oid) -> Address {
    (class::RELATION, oid, 0)
}

fn column(table: Oid, position: usize) -> Address {
    (class::RELATION, table, position as i32 + 1)
}

/// The row of `pg_class` that has the attributes of a relation or a composite type.
fn class_of(catalog: &Catalog, object: Oid) -> Oid {
    catalog.custom_type(object).and_then(|found| found.composite()).map_or(object, |composite| composite.relation)
}

fn address(dependent: Dependent) -> Address {
    match dependent {
        Dependent::Query(view) => (class::REWRITE, derived_oid(view, 0), 0),
        Dependent::Column(table, at) | Dependent::Attribute(table, at) => column(table, at),
        Dependent::Default(table, at) | Dependent::Generated(table, at) => {
            (class::DEFAULT, derived_oid(table, at as u32), 0)
        }
        Dependent::Check(_, check) | Dependent::DomainCheck(_, check) => (class::CONSTRAINT, check, 0),
        Dependent::Index(_, oid) | Dependent::Typed(oid) => relation(oid),
        Dependent::Policy(_, policy) => (class::POLICY, policy, 0),
        Dependent::Statistics(_, object) => (class::STATISTICS, object, 0),
        Dependent::Trigger(_, trigger) => (class::TRIGGER, trigger, 0),
        Dependent::Function(oid) => (class::FUNCTION, oid, 0),
        Dependent::Operator(oid) => (class::OPERATOR, oid, 0),
        Dependent::Cast(oid) => (class::CAST, oid, 0),
        Dependent::Domain(domain) => (class::TYPE, domain, 0),
    }
}

/// Returns the referenced object of a dependency edge, and the type of the dependency.
fn referenced(catalog: &Catalog, dependent: Dependent, dependency: &Dependency) -> Option<(Address, &'static str)> {
    let address = match (dependency, dependent) {
        (
            &Dependency::OwnColumn(at),
            Dependent::Check(table, _) | Dependent::Index(table, _) | Dependent::Statistics(table, _),
        ) => {
            return Some((column(table, at), "a"));
        }
        (&Dependency::OwnColumn(at), Dependent::Generated(table, _)) => column(table, at),
        (Dependency::OwnColumn(_) | Dependency::Attributes(_) | Dependency::Values(_), _) => return None,
        (&Dependency::Relation(oid), Dependent::Trigger(..)) => return Some((relation(oid), "a")),
        (&Dependency::Relation(oid), Dependent::Policy(table, policy)) => {
            let policy = catalog.table(table)?.row_security.policies.iter().find(|known| known.oid == policy)?;
            let mut others = policy.definitions().flat_map(|condition| condition.dependencies());
            let reads_column = others.any(|other| matches!(other, Dependency::Column(of, _) if *of == oid));
            (oid != table && !reads_column).then(|| relation(oid))?
        }
        (&Dependency::Relation(oid), Dependent::Query(view)) => {
            // A dependency on a column stands for that on its relation.
            let view = catalog.relation_by_oid(view)?;
            let is_column = |other: &Dependency| matches!(other, Dependency::Column(of, _) if *of == oid);
            (!view.definition()?.dependencies().iter().any(is_column)).then(|| relation(oid))?
        }
        (&(Dependency::Relation(oid) | Dependency::Regclass(oid)), _) => relation(catalog.relation_by_oid(oid)?.oid()),
        (&Dependency::Column(oid, at), _) => column(class_of(catalog, oid), at),
        (Dependency::Type(_), Dependent::Column(table, at)) => {
            (class::TYPE, catalog.table(table)?.columns[at].data_type.declared_oid(), 0)
        }
        (&Dependency::Type(oid), _) => (class::TYPE, oid, 0),
        (&Dependency::Function(oid), _) => (class::FUNCTION, oid, 0),
        (&Dependency::Operator(oid), _) => (class::OPERATOR, oid, 0),
        (&Dependency::Cast(oid), _) => (class::CAST, oid, 0),
        (&Dependency::Collation(oid), _) => (class::COLLATION, oid, 0),
        (&Dependency::Schema(oid), _) => (class::SCHEMA, oid, 0),
        (&Dependency::Constraint(_, oid), _) => (class::CONSTRAINT, oid, 0),
        (&Dependency::PrimaryKey(table), _) => (class::CONSTRAINT, catalog.table(table)?.primary_constraint()?, 0),
        (&Dependency::TextSearch(oid), _) => {
            (crate::text_search_class(catalog.text_search_object(oid)?.kind()), oid, 0)
        }
        // Clients would read this edge as DEPENDS ON EXTENSION. `add_parts` lists the operator classes instead.
        (Dependency::Extension(_), Dependent::Index(..)) => return None,
        (Dependency::Extension(name), _) => {
            (class::EXTENSION, catalog.extensions().find(|extension| extension.name == *name)?.oid, 0)
        }
    };
    Some((address, "n"))
}

fn pg_depend(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let catalog = context.catalog;
    let mut seen = hashbrown::HashSet::new();
    let mut add = |from: Address, to: Address, deptype: &'static str| {
        if seen.insert((from, to, deptype)) {
            row!(rows, classid: from.0, objid: from.1, objsubid: from.2, refclassid: to.0, refobjid: to.1, refobjsubid: to.2,
                deptype: deptype);
        }
    };
    for (class, oid, extension) in super::extensions::installed_members(context) {
        add((class, oid, 0), (class::EXTENSION, extension, 0), "e");
    }
    for extension in catalog.extensions().filter(|extension| catalog.schema(extension.schema).is_some()) {
        add((class::EXTENSION, extension.oid, 0), (class::SCHEMA, extension.schema, 0), "n");
    }
    for extension in catalog.extensions() {
        for required in catalog.extensions().filter(|other| extension.requires(other)) {
            add((class::EXTENSION, extension.oid, 0), (class::EXTENSION, required.oid, 0), "n");
        }
    }
    for (from, to, deptype) in super::text_search::dependencies(catalog) {
        add((from.0, from.1, 0), (to.0, to.1, 0), deptype);
    }
    for sequence in context.sequences() {
        add(relation(sequence.oid), (class::SCHEMA, sequence.schema, 0), "n");
        if let Some((table, at)) = sequence.owned_by {
            add(relation(sequence.oid), column(table, at), if sequence.identity { "i" } else { "a" });
        }
    }
    for oid in context.tables().map(|table| table.oid).chain(context.views().map(|view| view.oid)) {
        add((class::TYPE, row_type_oid(oid), 0), relation(oid), "i");
        add((class::TYPE, row_array_oid(oid), 0), (class::TYPE, row_type_oid(oid), 0), "i");
    }
    for view in context.defined_relations() {
        add(address(Dependent::Query(view.oid())), relation(view.oid()), "i");
    }
    for custom in context.custom_types() {
        let own = (class::TYPE, custom.oid, 0);
        add(own, (class::SCHEMA, custom.schema, 0), "n");
        add((class::TYPE, custom.data_type().array_type().oid(), 0), own, "i");
        match &custom.kind {
            CustomTypeKind::Composite(composite) => add(relation(composite.relation), own, "i"),
            CustomTypeKind::Multirange(range) => add(own, (class::TYPE, *range, 0), "i"),
            _ => {}
        }
        for (oid, _) in custom.domain().into_iter().flat_map(|domain| domain.constraints()) {
            add((class::CONSTRAINT, oid, 0), own, "a");
        }
    }
    for view in context.views() {
        add(relation(view.oid), (class::SCHEMA, view.schema, 0), "n");
        view.defaults
            .iter()
            .for_each(|(at, _)| add(address(Dependent::Default(view.oid, *at)), column(view.oid, *at), "a"));
    }
    for owner in context.triggered_relations() {
        for trigger in owner.triggers() {
            let own = (class::TRIGGER, trigger.oid, 0);
            add(own, relation(owner.oid()), "a");
            trigger.constraint.iter().for_each(|constraint| add((class::CONSTRAINT, constraint.oid, 0), own, "i"));
        }
    }
    for function in context.functions() {
        add((class::FUNCTION, function.oid, 0), (class::SCHEMA, function.schema, 0), "n");
        if let Some(oid) = function.constructed_type() {
            add((class::FUNCTION, function.oid, 0), (class::TYPE, oid, 0), "i");
        }
    }
    for collation in context.user_collations() {
        add((class::COLLATION, collation.oid, 0), (class::SCHEMA, collation.schema, 0), "n");
    }
    for operator in context.operators() {
        add((class::OPERATOR, operator.oid, 0), (class::SCHEMA, operator.schema, 0), "n");
    }
    for trigger in catalog.event_triggers() {
        add((class::EVENT_TRIGGER, trigger.oid, 0), (class::FUNCTION, trigger.function, 0), "n");
    }
    for member in context.publication_members() {
        let (own, of) = match member.is_schema {
            true => ((class::PUBLICATION_SCHEMA, member.oid, 0), class::SCHEMA),
            false => ((class::PUBLICATION_TABLE, member.oid, 0), class::RELATION),
        };
        add(own, (class::PUBLICATION, member.publication, 0), "a");
        add(own, (of, member.object, 0), "a");
        member.used_columns().for_each(|at| add(own, column(member.object, at), "n"));
    }
    context.tables().for_each(|table| add_parts(catalog, table, &mut add));
    for (dependent, dependency) in context.edges() {
        if let Some((to, deptype)) = referenced(catalog, dependent, &dependency) {
            let (class, object, sub) = address(dependent);
            add((class, if class == class::RELATION { class_of(catalog, object) } else { object }, sub), to, deptype);
        }
    }
    Ok(())
}

/// The dependencies of a table's indexes, keys and defaults on the table.
fn add_parts(catalog: &Catalog, table: &Arc<Table>, add: &mut dyn FnMut(Address, Address, &'static str)) {
    add(relation(table.oid), (class::SCHEMA, table.schema, 0), "n");
    for parent in &table.inheritance.parents {
        add(relation(table.oid), relation(*parent), if table.is_partition() { "a" } else { "n" });
    }
    if let Some(key) = &table.inheritance.key {
        for (at, _) in table.live_columns().filter(|(at, _)| key.reads(*at)) {
            add(column(table.oid, at), relation(table.oid), "i");
        }
    }
    for index in indexes_of(table) {
        for (at, key) in index.columns().iter().enumerate() {
            let inverted = index.index.as_ref().and_then(|own| OperatorClass::of_column(own, table, at));
            let oid =
                inverted.map_or_else(|| operator_class(index.attribute(key).1, index.class(at)), |found| found.oid);
            if is_extension_class(catalog, oid) {
                add(relation(index.oid()), (class::OPERATOR_CLASS, oid, 0), "n");
            }
        }
        match index.constraint_oid() {
            Some(constraint) => {
                add(relation(index.oid()), (class::CONSTRAINT, constraint, 0), "i");
                index
                    .columns()
                    .iter()
                    .filter(|key| key.expression().is_none())
                    .for_each(|key| add((class::CONSTRAINT, constraint, 0), column(table.oid, key.column), "a"));
            }
            None => {
                let keys = index.columns();
                let plain = keys.iter().filter(|key| key.expression().is_none()).map(|key| key.column);
                let columns = std::collections::BTreeSet::from_iter(plain.chain(index.included().iter().copied()));
                columns.iter().for_each(|at| add(relation(index.oid()), column(table.oid, *at), "a"));
                // The index has only expressions, which need not read any column.
                if columns.is_empty() {
                    add(relation(index.oid()), relation(table.oid), "a");
                }
            }
        }
        if let Some(whole) = table.attached_to(index.oid()) {
            add(relation(index.oid()), relation(whole), "P");
            add(relation(index.oid()), relation(table.oid), "S");
            let constraints =
                index.constraint_oid().zip(catalog.index_by_oid(whole).and_then(|whole| whole.constraint_oid()));
            if let Some((own, whole)) = constraints {
                add((class::CONSTRAINT, own, 0), (class::CONSTRAINT, whole, 0), "P");
                add((class::CONSTRAINT, own, 0), relation(table.oid), "S");
            }
        }
    }
    for check in &table.checks {
        check.expression.columns().for_each(|at| add((class::CONSTRAINT, check.oid, 0), column(table.oid, at), "n"));
    }
    for policy in &table.row_security.policies {
        add((class::POLICY, policy.oid, 0), relation(table.oid), "a");
    }
    for object in &table.statistics_objects {
        let own = (class::STATISTICS, object.oid, 0);
        add(own, (class::SCHEMA, object.schema, 0), "n");
        object.columns.iter().for_each(|at| add(own, column(table.oid, *at), "a"));
        if object.columns.is_empty() {
            add(own, relation(table.oid), "a");
        }
    }
    for (at, constraint) in table.not_nulls() {
        add((class::CONSTRAINT, constraint.oid, 0), column(table.oid, at), "a");
    }
    for key in &table.foreign_keys {
        let own = (class::CONSTRAINT, key.oid, 0);
        key.columns.iter().for_each(|at| add(own, column(table.oid, *at), "a"));
        key.parent_columns.iter().for_each(|at| add(own, column(key.parent, *at), "n"));
        add(own, relation(key.parent_index), "n");
        if let Some(whole) = table.attached_to(key.oid) {
            add(own, (class::CONSTRAINT, whole, 0), "P");
            add(own, relation(table.oid), "S");
        }
    }
    for (at, found) in table.live_columns() {
        let own = address(Dependent::Default(table.oid, at));
        if found.default.is_some() || found.generated.is_some() {
            add(own, column(table.oid, at), if found.default.is_some() { "a" } else { "i" });
        }
    }
}

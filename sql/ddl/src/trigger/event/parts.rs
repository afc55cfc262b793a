//! The objects that one catalog row holds, as PostgreSQL counts them: a table has columns, indexes, constraints, a row type and more.

use alluvium_catalog::persistence::object::{ObjectKey, ObjectKind};
use alluvium_catalog::stored::Dependency;
use alluvium_catalog::system::derived_oid;
use alluvium_catalog::{Catalog, CustomType, Oid, Table, Trigger, View, class, text_search_class};
use alluvium_types::{row_array_oid, row_type_oid};

use crate::drop::Target;

/// The system catalog, the OID and the column number of an object.
pub(crate) type ObjectId = (Oid, Oid, i32);

/// Returns the objects that one catalog row defines, starting with its main object. The list is empty if the row does
/// not exist or defines nothing that event triggers cover.
pub(super) fn of_row(catalog: &Catalog, ObjectKey { kind, oid, .. }: ObjectKey) -> Vec<ObjectId> {
    let of = match kind {
        ObjectKind::Table => return catalog.table(oid).map_or_else(Vec::new, |table| of_table(table)),
        ObjectKind::View => return catalog.view(oid).map_or_else(Vec::new, |view| of_view(view)),
        ObjectKind::Type => return catalog.custom_type(oid).map_or_else(Vec::new, |custom| of_type(custom)),
        ObjectKind::Schema => catalog.schema(oid).map(|_| class::SCHEMA),
        ObjectKind::Sequence => catalog.sequence(oid).map(|_| class::RELATION),
        ObjectKind::Extension => catalog.extension(oid).map(|_| class::EXTENSION),
        ObjectKind::Function => catalog.function(oid).map(|_| class::FUNCTION),
        ObjectKind::Operator => catalog.operator(oid).map(|_| class::OPERATOR),
        ObjectKind::Cast => catalog.cast(oid).map(|_| class::CAST),
        ObjectKind::TextSearch => catalog.text_search_object(oid).map(|found| text_search_class(found.kind())),
        ObjectKind::Collation => catalog.user_collation(oid).map(|_| class::COLLATION),
        ObjectKind::Publication => catalog.publication(oid).map(|_| class::PUBLICATION),
        ObjectKind::PublicationMember => catalog
            .publication_member(oid)
            .map(|member| if member.is_schema { class::PUBLICATION_SCHEMA } else { class::PUBLICATION_TABLE }),
        ObjectKind::Subscription => catalog.subscription(oid).map(|_| class::SUBSCRIPTION),
        _ => None,
    };
    Vec::from_iter(of.map(|of| (of, oid, 0)))
}

/// The column of a relation at a position.
pub(super) fn column(relation: Oid, at: usize) -> ObjectId {
    (class::RELATION, relation, at as i32 + 1)
}

fn default_value(relation: Oid, at: usize) -> ObjectId {
    (class::DEFAULT, derived_oid(relation, at as u32), 0)
}

pub(super) fn rule(view: Oid) -> ObjectId {
    (class::REWRITE, derived_oid(view, 0), 0)
}

fn of_relation(oid: Oid, triggers: &[Trigger]) -> Vec<ObjectId> {
    let mut found =
        vec![(class::RELATION, oid, 0), (class::TYPE, row_type_oid(oid), 0), (class::TYPE, row_array_oid(oid), 0)];
    found.extend(triggers.iter().map(|trigger| (class::TRIGGER, trigger.oid, 0)));
    found
}

fn of_table(table: &Table) -> Vec<ObjectId> {
    let mut found = of_relation(table.oid, &table.triggers);
    for (at, own) in table.live_columns() {
        found.push(column(table.oid, at));
        found.extend((own.default.is_some() || own.generated.is_some()).then(|| default_value(table.oid, at)));
    }
    found.extend(table.not_nulls().map(|(_, constraint)| (class::CONSTRAINT, constraint.oid, 0)));
    if let Some(key) = &table.primary_key {
        found.extend([(class::RELATION, key.oid, 0), (class::CONSTRAINT, key.constraint_oid, 0)]);
    }
    for index in table.declared_indexes() {
        found.push((class::RELATION, index.oid, 0));
        found.extend(index.constraint.then_some((class::CONSTRAINT, index.constraint_oid, 0)));
    }
    found.extend(table.checks.iter().map(|check| (class::CONSTRAINT, check.oid, 0)));
    found.extend(table.foreign_keys.iter().map(|key| (class::CONSTRAINT, key.oid, 0)));
    found.extend(table.row_security.policies.iter().map(|policy| (class::POLICY, policy.oid, 0)));
    found.extend(table.statistics_objects.iter().map(|object| (class::STATISTICS, object.oid, 0)));
    found.extend(table.materialized.is_some().then(|| rule(table.oid)));
    found
}

fn of_view(view: &View) -> Vec<ObjectId> {
    let mut found = of_relation(view.oid, &view.triggers);
    found.push(rule(view.oid));
    found.extend(view.defaults.iter().map(|(at, _)| default_value(view.oid, *at)));
    found
}

fn of_type(custom: &CustomType) -> Vec<ObjectId> {
    let mut found =
        vec![(class::TYPE, custom.oid, 0), (class::TYPE, custom.data_type().array_type().declared_oid(), 0)];
    if let Some(composite) = custom.composite() {
        found.push((class::RELATION, composite.relation, 0));
        found.extend(composite.live_attributes().map(|(at, _)| column(composite.relation, at)));
    }
    let constraints = custom.domain().into_iter().flat_map(|domain| domain.constraints());
    found.extend(constraints.map(|(oid, _)| (class::CONSTRAINT, oid, 0)));
    found
}

/// Returns the sub-objects of a relation that also have a normal dependency, as in `pg_depend`, on the relation or its
/// sequences. The rule of a view is included, because a cascade reaches the view through it.
pub(super) fn with_normal_dependency(catalog: &Catalog, relation: Oid) -> Vec<ObjectId> {
    let mut found = vec![rule(relation)];
    if let Some(table) = catalog.table(relation) {
        found.extend(table.checks.iter().map(|check| (class::CONSTRAINT, check.oid, 0)));
        for (at, own) in table.live_columns() {
            let mut dependencies = own.default.iter().chain(&own.generated).flat_map(|value| value.dependencies());
            if dependencies.any(|on| matches!(on, Dependency::Regclass(_) | Dependency::OwnColumn(_))) {
                found.push(default_value(relation, at));
            }
        }
    }
    found
}

/// The object that a target of DROP stands for.
pub(crate) fn of_target(catalog: &Catalog, target: Target) -> Option<ObjectId> {
    let of = match target {
        Target::Column(table, at) => return Some(column(table, at)),
        Target::Attribute(oid, at) => return Some(column(catalog.custom_type(oid)?.composite()?.relation, at)),
        Target::Default(relation, at) => return Some(default_value(relation, at)),
        Target::Table(_) | Target::View(_) | Target::Sequence(_) | Target::Index(..) => class::RELATION,
        Target::Check(..) | Target::DomainCheck(..) | Target::ForeignKey(..) => class::CONSTRAINT,
        Target::TextSearch(oid) => text_search_class(catalog.text_search_object(oid)?.kind()),
        Target::Schema(_) => class::SCHEMA,
        Target::Type(_) => class::TYPE,
        Target::Extension(_) => class::EXTENSION,
        Target::Function(_) => class::FUNCTION,
        Target::Operator(_) => class::OPERATOR,
        Target::Cast(_) => class::CAST,
        Target::Collation(_) => class::COLLATION,
        Target::Publication(_) => class::PUBLICATION,
        Target::PublicationMember(..) => class::PUBLICATION_TABLE,
        Target::EventTrigger(_) => class::EVENT_TRIGGER,
        Target::Policy(..) => class::POLICY,
        Target::Statistics(..) => class::STATISTICS,
        Target::Trigger(..) => class::TRIGGER,
    };
    Some((of, target.oid(), 0))
}

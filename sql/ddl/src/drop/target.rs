//! [`Target`]: an object, or a part of one, that a DROP removes.

use alluvium_catalog::{Oid, Relation};

/// An object, or a part of an object, that a DROP removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Schema(Oid),
    Table(Oid),
    View(Oid),
    Sequence(Oid),
    /// A user-defined type.
    Type(Oid),
    Extension(Oid),
    /// A function, procedure or aggregate.
    Function(Oid),
    Operator(Oid),
    Cast(Oid),
    Collation(Oid),
    EventTrigger(Oid),
    Publication(Oid),
    /// A table's membership in a publication, identified by the OIDs of the table and of the membership.
    PublicationMember(Oid, Oid),
    /// A text search configuration or dictionary.
    TextSearch(Oid),
    /// An index that belongs to no constraint, by table and index.
    Index(Oid, Oid),
    /// A column, by table and position.
    Column(Oid, usize),
    /// An attribute, by composite type and position.
    Attribute(Oid, usize),
    /// A CHECK constraint, by table and constraint.
    Check(Oid, Oid),
    /// A CHECK constraint, by domain and constraint.
    DomainCheck(Oid, Oid),
    /// A policy, by table and policy.
    Policy(Oid, Oid),
    /// A statistics object, by table and object.
    Statistics(Oid, Oid),
    /// A trigger, by table or view and trigger.
    Trigger(Oid, Oid),
    /// The default of a column.
    Default(Oid, usize),
    /// A foreign key, by table and constraint.
    ForeignKey(Oid, Oid),
}

impl Target {
    /// Returns the drop target for a table, view or sequence.
    pub fn of(relation: &Relation) -> Option<Self> {
        match relation {
            Relation::Table(table) => Some(Target::Table(table.oid)),
            Relation::View(view) => Some(Target::View(view.oid)),
            Relation::Sequence(sequence) => Some(Target::Sequence(sequence.oid)),
            Relation::Index(_) | Relation::System(_) => None,
        }
    }

    /// OID of the object, or of its table.
    pub fn oid(self) -> Oid {
        match self {
            Target::Schema(oid) | Target::Table(oid) | Target::View(oid) | Target::Sequence(oid) => oid,
            Target::Function(oid) | Target::Operator(oid) | Target::Cast(oid) => oid,
            Target::TextSearch(oid) | Target::Collation(oid) => oid,
            Target::EventTrigger(oid) | Target::Publication(oid) | Target::PublicationMember(_, oid) => oid,
            Target::Type(oid) | Target::Extension(oid) | Target::Index(_, oid) => oid,
            Target::ForeignKey(_, oid)
            | Target::Policy(_, oid)
            | Target::Statistics(_, oid)
            | Target::Trigger(_, oid)
            | Target::Check(_, oid)
            | Target::DomainCheck(_, oid)
            | Target::Default(oid, _)
            | Target::Attribute(oid, _)
            | Target::Column(oid, _) => oid,
        }
    }

    /// Returns the object whose exclusive lock a DROP of the target needs. The other targets take their locks themselves.
    pub fn locked_object(self) -> Option<Oid> {
        match self {
            Target::Extension(_)
            | Target::EventTrigger(_)
            | Target::Publication(_)
            | Target::PublicationMember(..)
            | Target::Statistics(..) => None,
            Target::DomainCheck(domain, _) => Some(domain),
            _ => Some(self.table().unwrap_or(self.oid())),
        }
    }

    /// Returns the table, view or composite type that the target is part of.
    pub fn table(self) -> Option<Oid> {
        match self {
            Target::Default(table, _)
            | Target::ForeignKey(table, _)
            | Target::Check(table, _)
            | Target::Policy(table, _)
            | Target::PublicationMember(table, _)
            | Target::Statistics(table, _)
            | Target::Trigger(table, _)
            | Target::Index(table, _)
            | Target::Attribute(table, _)
            | Target::Column(table, _) => Some(table),
            _ => None,
        }
    }
}

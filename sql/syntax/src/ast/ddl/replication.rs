//! Statements that define publications and subscriptions. DROP, RENAME and OWNER TO have the nodes that all kinds share.

use crate::ast::{Definition, Expr, Ident, RelationRef};

/// `CREATE PUBLICATION name [FOR ALL TABLES | FOR objects] [WITH (options)]`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreatePublication {
    pub name: Ident,
    pub all_tables: bool,
    pub objects: Vec<PublicationObject>,
    pub options: Vec<Definition>,
}

/// An entry in the list of a publication.
#[derive(Clone, Debug, PartialEq)]
pub enum PublicationObject {
    Table(PublicationTable),
    /// `TABLES IN SCHEMA name`. `None` is CURRENT_SCHEMA.
    Schema(Option<Ident>),
}

/// `TABLE [ONLY] relation [(columns)] [WHERE (filter)]`.
#[derive(Clone, Debug, PartialEq)]
pub struct PublicationTable {
    pub relation: RelationRef,
    pub columns: Vec<Ident>,
    pub filter: Option<Box<Expr>>,
}

/// `ALTER PUBLICATION name action`.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterPublication {
    pub name: Ident,
    pub action: PublicationAction,
}

/// A change of a publication.
#[derive(Clone, Debug, PartialEq)]
pub enum PublicationAction {
    /// `{ADD | SET | DROP} objects`.
    Objects(ListChange, Vec<PublicationObject>),
    /// `SET (options)`.
    Options(Vec<Definition>),
}

phrases! {
    /// Whether a statement adds to a list (ADD), replaces it (SET) or removes from it (DROP).
    ListChange {
        Add = "ADD",
        Set = "SET",
        Drop = "DROP",
    }
}

/// `CREATE SUBSCRIPTION name CONNECTION 'connection' PUBLICATION publications [WITH (options)]`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateSubscription {
    pub name: Ident,
    pub connection: String,
    pub publications: Vec<Ident>,
    pub options: Vec<Definition>,
}

/// `ALTER SUBSCRIPTION name action`.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterSubscription {
    pub name: Ident,
    pub action: SubscriptionAction,
}

/// A change of a subscription.
#[derive(Clone, Debug, PartialEq)]
pub enum SubscriptionAction {
    /// `CONNECTION 'connection'`.
    Connection(String),
    /// `{ADD | SET | DROP} PUBLICATION names [WITH (options)]`.
    Publications { change: ListChange, names: Vec<Ident>, options: Vec<Definition> },
    /// `REFRESH PUBLICATION [WITH (options)]`.
    RefreshPublication(Vec<Definition>),
    /// `REFRESH SEQUENCES`.
    RefreshSequences,
    /// `ENABLE` or `DISABLE`.
    Enable(bool),
    /// `SET (options)`.
    Options(Vec<Definition>),
    /// `SKIP (options)`.
    Skip(Vec<Definition>),
}

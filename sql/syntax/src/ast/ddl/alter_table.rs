//! ALTER of relations. As in PostgreSQL, all kinds of relations share one set of actions.

use crate::ast::{
    CollationName, ColumnDefinition, Constraint, ConstraintAttributes, Definition, Expr, ForeignOption, Ident,
    ObjectKind, PartitionBound, QualifiedName, RelationRef, RoleSpec, SequenceOption, TypeName,
};

/// `ALTER kind [IF EXISTS] relation action, …`.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterTable {
    pub kind: ObjectKind,
    pub if_exists: bool,
    pub relation: RelationRef,
    pub actions: Vec<TableAction>,
}

/// One change to a relation. The variants up to `Sequence` cannot be combined with other actions in a statement.
#[derive(Clone, Debug, PartialEq)]
pub enum TableAction {
    /// `RENAME TO name`.
    Rename(Ident),
    RenameColumn {
        from: Ident,
        to: Ident,
    },
    RenameConstraint {
        from: Ident,
        to: Ident,
    },
    SetSchema(Ident),
    /// `[NO] DEPENDS ON EXTENSION extension`.
    Depends {
        extension: Ident,
        remove: bool,
    },
    /// `ATTACH PARTITION name [bound]`. An index has no bound.
    AttachPartition {
        name: QualifiedName,
        bound: Option<PartitionBound>,
    },
    DetachPartition {
        name: QualifiedName,
        mode: Option<DetachMode>,
    },
    /// The options of ALTER SEQUENCE.
    Sequence(Vec<SequenceOption>),
    AddColumn {
        if_not_exists: bool,
        column: ColumnDefinition,
    },
    DropColumn {
        if_exists: bool,
        name: Ident,
        cascade: bool,
    },
    AlterColumn {
        name: Ident,
        action: ColumnAction,
    },
    /// `ALTER COLUMN number SET STATISTICS target`, for an expression of an index.
    ExpressionStatistics {
        number: u32,
        target: Option<i32>,
    },
    AddConstraint(Constraint),
    AlterConstraint {
        name: Ident,
        attributes: ConstraintAttributes,
    },
    /// `ALTER CONSTRAINT name INHERIT`.
    InheritConstraint(Ident),
    ValidateConstraint(Ident),
    DropConstraint {
        if_exists: bool,
        name: Ident,
        cascade: bool,
    },
    /// `OWNER TO role`.
    Owner(RoleSpec),
    /// `SET (options)` or `RESET (options)`.
    Options {
        options: Vec<Definition>,
        reset: bool,
    },
    /// `OPTIONS (…)`.
    ForeignOptions(Vec<ForeignOption>),
    SetTablespace(Ident),
    /// `SET ACCESS METHOD name`. `None` stands for `DEFAULT`.
    SetAccessMethod(Option<Ident>),
    ClusterOn(Ident),
    /// `mode TRIGGER which`.
    Triggers {
        mode: FiringMode,
        which: TriggerSelection,
    },
    /// `mode RULE name`.
    Rule {
        mode: FiringMode,
        name: Ident,
    },
    /// `[NO] INHERIT parent`.
    Inherit {
        parent: QualifiedName,
        remove: bool,
    },
    /// `OF type`.
    OfType(QualifiedName),
    /// `REPLICA IDENTITY USING INDEX name`.
    ReplicaIndex(Ident),
    Switch(TableSwitch),
}

phrases! {
    /// The ALTER TABLE actions that take no argument, such as SET LOGGED.
    TableSwitch {
        SetLogged = "SET LOGGED",
        SetUnlogged = "SET UNLOGGED",
        SetWithoutOids = "SET WITHOUT OIDS",
        SetWithoutCluster = "SET WITHOUT CLUSTER",
        NotOf = "NOT OF",
        EnableRowSecurity = "ENABLE ROW LEVEL SECURITY",
        DisableRowSecurity = "DISABLE ROW LEVEL SECURITY",
        ForceRowSecurity = "FORCE ROW LEVEL SECURITY",
        NoForceRowSecurity = "NO FORCE ROW LEVEL SECURITY",
        ReplicaDefault = "REPLICA IDENTITY DEFAULT",
        ReplicaFull = "REPLICA IDENTITY FULL",
        ReplicaNothing = "REPLICA IDENTITY NOTHING",
    }
}

phrases! {
    /// The two steps of detaching a partition without blocking its readers.
    DetachMode {
        Concurrently = "CONCURRENTLY",
        Finalize = "FINALIZE",
    }
}

phrases! {
    /// The values of `session_replication_role` under which a trigger or rule fires.
    FiringMode {
        Origin = "ENABLE",
        Replica = "ENABLE REPLICA",
        Always = "ENABLE ALWAYS",
        Disabled = "DISABLE",
    }
}

/// The triggers that are enabled or disabled.
#[derive(Clone, Debug, PartialEq)]
pub enum TriggerSelection {
    Named(Ident),
    All,
    User,
}

/// The part of `ALTER COLUMN` after the name.
#[derive(Clone, Debug, PartialEq)]
pub enum ColumnAction {
    /// `SET DEFAULT expr`, or `DROP DEFAULT` for `None`.
    SetDefault(Option<Expr>),
    /// `{ SET | DROP } NOT NULL`.
    SetNotNull(bool),
    /// `[SET DATA] TYPE type [COLLATE collation] [USING using]`.
    SetType {
        data_type: TypeName,
        collation: Option<CollationName>,
        using: Option<Expr>,
    },
    /// `SET EXPRESSION AS (expr)`.
    SetExpression(Expr),
    DropExpression {
        if_exists: bool,
    },
    /// `ADD GENERATED { ALWAYS | BY DEFAULT } AS IDENTITY [(options)]`.
    AddIdentity {
        always: bool,
        options: Vec<SequenceOption>,
    },
    /// Any number of `SET GENERATED { ALWAYS | BY DEFAULT }`, `SET option` and `RESTART`.
    SetIdentity {
        always: Option<bool>,
        options: Vec<SequenceOption>,
    },
    DropIdentity {
        if_exists: bool,
    },
    /// `SET STATISTICS target`. `None` stands for `DEFAULT`.
    SetStatistics(Option<i32>),
    SetStorage(Ident),
    SetCompression(Ident),
    /// `SET (options)` or `RESET (options)`.
    Options {
        options: Vec<Definition>,
        reset: bool,
    },
    /// `OPTIONS (…)`.
    ForeignOptions(Vec<ForeignOption>),
}

/// `ALTER kind ALL IN TABLESPACE from [OWNED BY owners] SET TABLESPACE to [NOWAIT]`.
#[derive(Clone, Debug, PartialEq)]
pub struct MoveAll {
    pub kind: ObjectKind,
    pub from: Ident,
    pub owners: Vec<RoleSpec>,
    pub to: Ident,
    pub nowait: bool,
}

//! Kinds and addresses of objects, and the statements that apply to objects of any kind.

use crate::ast::{FunctionName, Ident, Literal, OperatorName, QualifiedName, RoleSpec, TypeName};

phrases! {
    ObjectKind {
        AccessMethod = "ACCESS METHOD",
        Aggregate = "AGGREGATE",
        Cast = "CAST",
        Collation = "COLLATION",
        Column = "COLUMN",
        Constraint = "CONSTRAINT",
        Conversion = "CONVERSION",
        Database = "DATABASE",
        Domain = "DOMAIN",
        EventTrigger = "EVENT TRIGGER",
        Extension = "EXTENSION",
        ForeignDataWrapper = "FOREIGN DATA WRAPPER",
        ForeignTable = "FOREIGN TABLE",
        Function = "FUNCTION",
        Index = "INDEX",
        Language = "LANGUAGE",
        LargeObject = "LARGE OBJECT",
        MaterializedView = "MATERIALIZED VIEW",
        Operator = "OPERATOR",
        OperatorClass = "OPERATOR CLASS",
        OperatorFamily = "OPERATOR FAMILY",
        Parameter = "PARAMETER",
        Policy = "POLICY",
        Procedure = "PROCEDURE",
        Publication = "PUBLICATION",
        Role = "ROLE",
        Routine = "ROUTINE",
        Rule = "RULE",
        Schema = "SCHEMA",
        Sequence = "SEQUENCE",
        Server = "SERVER",
        Statistics = "STATISTICS",
        Store = "STORE",
        Subscription = "SUBSCRIPTION",
        Table = "TABLE",
        Tablespace = "TABLESPACE",
        TextSearchConfiguration = "TEXT SEARCH CONFIGURATION",
        TextSearchDictionary = "TEXT SEARCH DICTIONARY",
        TextSearchParser = "TEXT SEARCH PARSER",
        TextSearchTemplate = "TEXT SEARCH TEMPLATE",
        Transform = "TRANSFORM",
        Trigger = "TRIGGER",
        Type = "TYPE",
        View = "VIEW",
    }
}

impl ObjectKind {
    /// The kind in lower case, as messages name it.
    pub fn noun(self) -> String {
        self.sql().to_lowercase()
    }

    /// Whether objects of this kind are relations.
    pub fn is_relation(self) -> bool {
        use ObjectKind::*;
        matches!(self, Table | Index | Sequence | View | MaterializedView | ForeignTable)
    }
}

/// The syntax that identifies a database object of a known kind.
#[derive(Clone, Debug, PartialEq)]
pub enum ObjectAddress {
    /// A name. It has one part for the kinds that belong to no schema.
    Name(QualifiedName),
    /// A type or domain in DROP and COMMENT.
    Type(TypeName),
    /// A function, procedure or aggregate.
    Routine(RoutineSignature),
    /// `name (left, right)`. `NONE` stands for a missing operand.
    Operator { name: OperatorName, left: Option<TypeName>, right: Option<TypeName> },
    /// `(from AS to)`.
    Cast { from: TypeName, to: TypeName },
    /// `FOR type LANGUAGE language`.
    Transform { data_type: TypeName, language: Ident },
    /// `name USING method`: an operator class or family.
    OfMethod { name: QualifiedName, method: Ident },
    /// `name ON relation`: a constraint, policy, rule or trigger.
    OnRelation { name: Ident, relation: QualifiedName },
    /// `name ON DOMAIN domain`: a constraint.
    OnDomain { name: Ident, domain: QualifiedName },
    /// The number of a large object.
    Number(Literal),
}

/// `name [(parameters)]`.
#[derive(Clone, Debug, PartialEq)]
pub struct RoutineSignature {
    pub name: FunctionName,
    /// The parameters, or `None` if no parentheses are written. The `(*)` of an aggregate is an empty list.
    pub parameters: Option<Vec<RoutineParameter>>,
    /// The parameters after the `ORDER BY` of an ordered-set aggregate.
    pub ordered: Vec<RoutineParameter>,
}

/// `[mode] [name] type`.
#[derive(Clone, Debug, PartialEq)]
pub struct RoutineParameter {
    pub mode: Option<ParameterMode>,
    pub name: Option<Ident>,
    pub data_type: TypeName,
    /// `%TYPE`: `data_type` is the name of a column, and its type is meant.
    pub of_column: bool,
}

phrases! {
    /// The direction of a routine's parameter.
    ParameterMode {
        In = "IN",
        Out = "OUT",
        InOut = "INOUT",
        Variadic = "VARIADIC",
    }
}

/// `[namespace.]name [= value]`: a storage parameter, or an attribute of a new type or collation.
#[derive(Clone, Debug, PartialEq)]
pub struct Definition {
    pub namespace: Option<Ident>,
    pub name: Ident,
    pub value: Option<DefinitionValue>,
}

/// The value of a [`Definition`].
#[derive(Clone, Debug, PartialEq)]
pub enum DefinitionValue {
    /// A type, or any other name.
    Name(TypeName),
    Operator(OperatorName),
    /// A number or a string. A reserved word is read as a string.
    Literal(Literal),
}

/// `DROP kind [CONCURRENTLY] [IF EXISTS] object, … [CASCADE]`.
#[derive(Clone, Debug, PartialEq)]
pub struct DropObjects {
    pub kind: ObjectKind,
    pub concurrently: bool,
    pub if_exists: bool,
    pub objects: Vec<ObjectAddress>,
    pub cascade: bool,
}

/// `COMMENT ON kind object IS { text | NULL }`.
#[derive(Clone, Debug, PartialEq)]
pub struct Comment {
    pub kind: ObjectKind,
    pub object: ObjectAddress,
    pub text: Option<String>,
}

/// `ALTER kind object action`, for anything but a relation.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterObject {
    pub kind: ObjectKind,
    /// Whether `IF EXISTS` is written. Only policies accept this clause.
    pub if_exists: bool,
    pub object: ObjectAddress,
    pub action: ObjectAction,
}

/// A change that is written alike for all kinds of objects.
#[derive(Clone, Debug, PartialEq)]
pub enum ObjectAction {
    /// `RENAME TO name`.
    Rename(Ident),
    /// `OWNER TO role`.
    Owner(RoleSpec),
    /// `SET SCHEMA name`.
    SetSchema(Ident),
    /// `[NO] DEPENDS ON EXTENSION extension`.
    Depends { extension: Ident, remove: bool },
    /// `REFRESH VERSION` of a collation.
    RefreshVersion,
    /// `SET STATISTICS target` of a statistics object. `None` is DEFAULT.
    SetStatistics(Option<i32>),
}

//! [`DataType`]: the type of a value, with its modifier.

pub mod custom;
pub(crate) mod info;
pub(crate) mod lookup;
pub(crate) mod row_type;

/// The base types. Discriminants are PostgreSQL's type OIDs (`pg_type.oid`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
#[repr(u16)]
#[allow(missing_docs)]
pub enum BaseType {
    /// A user-defined enum, identified by [`DataType::custom`]. No PostgreSQL type has this OID.
    Enum = 1,
    /// A user-defined range type, identified by `DataType::custom`. No PostgreSQL type has this OID.
    Range = 2,
    /// The multirange type of a user-defined range type.
    Multirange = 3,
    Bool = 16,
    Bytea = 17,
    /// `"char"`: one byte, used by the system catalog.
    InternalChar = 18,
    Name = 19,
    Int8 = 20,
    Int2 = 21,
    Int2Vector = 22,
    Int4 = 23,
    Regproc = 24,
    Text = 25,
    Oid = 26,
    /// The location of a row, derived from its key.
    Tid = 27,
    Xid = 28,
    Cid = 29,
    OidVector = 30,
    Json = 114,
    Xml = 142,
    PgNodeTree = 194,
    Point = 600,
    Lseg = 601,
    Path = 602,
    Box = 603,
    Polygon = 604,
    Line = 628,
    Circle = 718,
    Cidr = 650,
    Float4 = 700,
    Float8 = 701,
    Macaddr8 = 774,
    Money = 790,
    Macaddr = 829,
    Inet = 869,
    /// An entry of an access control list.
    Aclitem = 1033,
    /// The type of an untyped literal or parameter until it is resolved.
    Unknown = 705,
    /// `char(n)`: blank-padded.
    Bpchar = 1042,
    Varchar = 1043,
    Date = 1082,
    Time = 1083,
    Timestamp = 1114,
    Timestamptz = 1184,
    Interval = 1186,
    Timetz = 1266,
    Bit = 1560,
    Varbit = 1562,
    Numeric = 1700,
    /// The name of a cursor.
    Refcursor = 1790,
    Regprocedure = 2202,
    Regoper = 2203,
    Regoperator = 2204,
    Regclass = 2205,
    Regtype = 2206,
    /// A row. [`DataType::custom`] names its type, unless that is the pseudo-type `record`.
    Record = 2249,
    Void = 2278,
    /// Pseudo-type of signatures: any type at all.
    Any = 2276,
    /// Pseudo-type of signatures: an array of what [`BaseType::AnyElement`] stands for.
    AnyArray = 2277,
    /// Pseudo-type of signatures: the same type wherever it stands in a call.
    AnyElement = 2283,
    Uuid = 2950,
    Int4Range = 3904,
    NumRange = 3906,
    TsRange = 3908,
    TstzRange = 3910,
    DateRange = 3912,
    Int8Range = 3926,
    Int4Multirange = 4451,
    NumMultirange = 4532,
    TsMultirange = 4533,
    TstzMultirange = 4534,
    DateMultirange = 4535,
    Int8Multirange = 4536,
    PgLsn = 3220,
    Xid8 = 5069,
    PgSnapshot = 5038,
    TxidSnapshot = 2970,
    Tsvector = 3614,
    Tsquery = 3615,
    Regconfig = 3734,
    Regdictionary = 3769,
    Jsonb = 3802,
    Jsonpath = 4072,
    Regnamespace = 4089,
    Regrole = 4096,
    /// Pseudo-type of signatures: an enum, the same one wherever it stands in a call.
    AnyEnum = 3500,
    /// Case-insensitive text, from the extension citext. Extension types have fixed OIDs from 15100 to 15999, because
    /// drivers treat OIDs below 10000 as built-in types and look up only the others.
    Citext = 15_100,
    /// The type `hstore` of the extension hstore.
    Hstore = 15_102,
    /// The type `ltree`. It and the next two types belong to the extension ltree.
    Ltree = 15_104,
    Lquery = 15_106,
    Ltxtquery = 15_108,
    /// The type `cube` of the extension cube.
    Cube = 15_120,
    /// The type `query_int` of the extension intarray.
    QueryInt = 15_130,
    /// The type `vector`. It and the next two types belong to the extension vector.
    Vector = 15_110,
    Halfvec = 15_112,
    Sparsevec = 15_114,
    /// The type `geometry`. It and the next four types belong to the extension postgis.
    Geometry = 15_140,
    Geography = 15_142,
    Box2d = 15_144,
    Box3d = 15_146,
    Spheroid = 15_148,
    /// Pseudo-type of signatures: the common type of all arguments that stand for it.
    AnyCompatible = 5077,
    /// Pseudo-type of signatures: an array of what [`BaseType::AnyCompatible`] stands for.
    AnyCompatibleArray = 5078,
    /// Pseudo-type of signatures: [`BaseType::AnyElement`], if that is no array.
    AnyNonArray = 2776,
    /// Pseudo-type of signatures: a range of what [`BaseType::AnyElement`] stands for.
    AnyRange = 3831,
    /// Pseudo-type of signatures: the multirange of what [`BaseType::AnyRange`] stands for.
    AnyMultirange = 4537,
    /// The pseudo-type that corresponds to [`BaseType::AnyNonArray`] in the [`BaseType::AnyCompatible`] family.
    AnyCompatibleNonArray = 5079,
    /// The pseudo-type that corresponds to [`BaseType::AnyRange`] in the [`BaseType::AnyCompatible`] family.
    AnyCompatibleRange = 5080,
    /// The pseudo-type that corresponds to [`BaseType::AnyMultirange`] in the [`BaseType::AnyCompatible`] family.
    AnyCompatibleMultirange = 4538,
    /// Pseudo-type: the result of a trigger function.
    Trigger = 2279,
    /// Pseudo-type: the result of an event trigger function.
    EventTrigger = 3838,
    /// Pseudo-type of the input and output functions of types.
    Cstring = 2275,
    /// Pseudo-type of functions that cannot be called from SQL.
    Internal = 2281,
}

/// The type of a column or an expression. It consists of a base type, an array flag and PostgreSQL's `typmod`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub struct DataType {
    /// The (element) type.
    pub base: BaseType,
    /// An array of `base`, of any dimension.
    pub array: bool,
    /// PostgreSQL's `atttypmod`: -1 is none; n + 4 for varchar(n) and char(n);
    /// ((precision << 16) | (scale & 0x7ff)) + 4 for numeric; fractional digits for time types; fields and digits
    /// for interval (`datetime/interval_fields.rs`); bits for bit and bit varying.
    pub modifier: i32,
    /// OID of the outermost user-defined type of the value or of its elements; 0: a built-in type.
    #[serde(default, skip_serializing_if = "is_default")]
    pub custom: u32,
    /// If `custom` is a domain, the OID of the enum, row type or range type that it is ultimately based on.
    /// Otherwise 0.
    #[serde(default, skip_serializing_if = "is_default")]
    pub underlying: u32,
    /// Whether the type is a domain over an array or an array of a domain. This applies if `custom` is a domain and
    /// `array` is set.
    #[serde(default, skip_serializing_if = "is_default")]
    pub scope: DomainScope,
}

/// The part of a value that a domain applies to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum DomainScope {
    /// The whole value, which may be an array.
    #[default]
    Value,
    /// Each element of an array.
    Elements,
    /// Each element of an array, which is itself an array. No built-in type has this representation.
    NestedArrays,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl DataType {
    /// The type without modifier.
    pub const fn new(base: BaseType) -> Self {
        Self { base, array: false, modifier: -1, custom: 0, underlying: 0, scope: DomainScope::Value }
    }

    /// An array of the type.
    pub const fn array_of(base: BaseType) -> Self {
        Self { array: true, ..Self::new(base) }
    }

    /// Returns the enum type with this OID.
    pub const fn enumeration(oid: u32) -> Self {
        Self { custom: oid, ..Self::new(BaseType::Enum) }
    }

    /// The same type with another modifier.
    #[must_use]
    pub const fn with_modifier(self, modifier: i32) -> Self {
        Self { modifier, ..self }
    }

    /// Returns the OID of the enum, row type or range type that this type or its element type is based on, looking
    /// through all domains. Returns 0 for a built-in type.
    #[inline]
    pub fn base_oid(self) -> u32 {
        use BaseType::*;
        match self.base {
            Enum | Range | Multirange | Record if self.underlying == 0 => self.custom,
            _ => self.underlying,
        }
    }

    /// Returns whether the type is a domain or an array of a domain.
    #[inline]
    pub fn has_domain(self) -> bool {
        self.custom != 0 && self.custom != self.base_oid()
    }

    /// Returns whether the type is a domain, that is, another type with constraints on its values.
    #[inline]
    pub fn is_domain(self) -> bool {
        self.has_domain() && self.scope == DomainScope::Value
    }

    /// Returns the domain with the OID `domain`, which has this type as its base type.
    #[must_use]
    pub fn under_domain(self, domain: u32) -> Self {
        Self { custom: domain, underlying: self.base_oid(), scope: DomainScope::Value, ..self }
    }

    /// Returns the base type, with all domains removed from the type and its elements. An array of arrays has no such
    /// form and is returned unchanged.
    #[must_use]
    #[inline]
    pub fn beneath(self) -> Self {
        if self.custom == 0 || self.scope == DomainScope::NestedArrays {
            return self;
        }
        Self { custom: self.base_oid(), underlying: 0, scope: DomainScope::Value, ..self }
    }

    /// Returns whether both types have the same representation and OID, ignoring modifiers. A domain counts as its base
    /// type.
    #[inline]
    pub fn same_type(self, other: Self) -> bool {
        let identity = |of: Self| (of.base_oid(), of.scope == DomainScope::NestedArrays);
        self.base == other.base
            && self.array == other.array
            && (self.custom | other.custom == 0 || identity(self) == identity(other))
    }
}

macro_rules! shorthands {
    ($($name:ident = $base:ident),* $(,)?) => {
        #[allow(missing_docs)]
        impl DataType {
            $(pub const $name: DataType = DataType::new(BaseType::$base);)*
        }
    };
}

shorthands! {
    BOOL = Bool, INT2 = Int2, INT4 = Int4, INT8 = Int8, FLOAT4 = Float4, FLOAT8 = Float8,
    NUMERIC = Numeric, TEXT = Text, VARCHAR = Varchar, BPCHAR = Bpchar, NAME = Name, BYTEA = Bytea,
    DATE = Date, TIME = Time, TIMESTAMP = Timestamp, TIMESTAMPTZ = Timestamptz, INTERVAL = Interval,
    UUID = Uuid, JSON = Json, JSONB = Jsonb, OID = Oid, UNKNOWN = Unknown, VOID = Void,
    REGCLASS = Regclass, REGTYPE = Regtype, REGPROC = Regproc, RECORD = Record, PG_LSN = PgLsn,
    INTERNAL_CHAR = InternalChar, XID = Xid, REGNAMESPACE = Regnamespace, REGROLE = Regrole,
    REGPROCEDURE = Regprocedure, REGOPER = Regoper, REGOPERATOR = Regoperator,
    REFCURSOR = Refcursor, TID = Tid, JSONPATH = Jsonpath, INET = Inet, CIDR = Cidr, MONEY = Money, BIT = Bit, VARBIT = Varbit, TIMETZ = Timetz,
    CITEXT = Citext, HSTORE = Hstore, INT4RANGE = Int4Range, NUMRANGE = NumRange, TSRANGE = TsRange,
    TSTZRANGE = TstzRange, DATERANGE = DateRange, INT8RANGE = Int8Range, INT4MULTIRANGE = Int4Multirange,
    NUMMULTIRANGE = NumMultirange, TSMULTIRANGE = TsMultirange, TSTZMULTIRANGE = TstzMultirange,
    DATEMULTIRANGE = DateMultirange, INT8MULTIRANGE = Int8Multirange,
    ANYELEMENT = AnyElement, ANYRANGE = AnyRange, ANYMULTIRANGE = AnyMultirange,
    XID8 = Xid8, OIDVECTOR = OidVector, INT2VECTOR = Int2Vector, PG_NODE_TREE = PgNodeTree, TRIGGER = Trigger,
}

//! Type metadata, as in `pg_type`, and the lookup of types by name.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::custom;
use crate::extension::{self, ExtensionType, ModifierInput};
use crate::functions::ValueContext;
use crate::functions::extensions::{extension_of_base, extension_of_type, postgis, vector};
use crate::{BaseType, DataType, DomainScope, IntervalFields};

/// Type categories as in `pg_type.typcategory`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(missing_docs)]
pub enum Category {
    Array = b'A' as isize,
    Boolean = b'B' as isize,
    BitString = b'V' as isize,
    Composite = b'C' as isize,
    DateTime = b'D' as isize,
    Enum = b'E' as isize,
    Geometric = b'G' as isize,
    Network = b'I' as isize,
    Numeric = b'N' as isize,
    Pseudo = b'P' as isize,
    Range = b'R' as isize,
    String = b'S' as isize,
    Timespan = b'T' as isize,
    UserDefined = b'U' as isize,
    Unknown = b'X' as isize,
    Internal = b'Z' as isize,
}

/// One row of `pg_type`.
#[derive(Clone, Copy, Debug)]
pub struct TypeInfo {
    /// The type.
    pub base: BaseType,
    /// `typname`
    pub name: &'static str,
    /// The name in SQL, as `format_type` prints it.
    pub sql_name: &'static str,
    /// `typlen`: bytes; -1 is variable, -2 a C string.
    pub length: i16,
    /// `typcategory`
    pub category: Category,
    /// `typispreferred`
    pub preferred: bool,
    /// `typarray`; 0 is none.
    pub array_oid: u32,
}

macro_rules! types {
    (
        { $($base:ident $name:literal $sql:literal $length:literal $category:ident $preferred:literal $array:literal)* }
        extensions { $($extension:ident $table:path,)* }
    ) => {
        /// Every base type.
        pub static TYPES: &[TypeInfo] = &[
            $(TypeInfo {
                base: BaseType::$base,
                name: $name,
                sql_name: $sql,
                length: $length,
                category: Category::$category,
                preferred: $preferred,
                array_oid: $array,
            },)*
            $($table.info,)*
        ];

        impl BaseType {
            /// Returns the type's table of operations, if the type is defined by one.
            #[inline]
            pub fn extension(self) -> Option<&'static ExtensionType> {
                match self {
                    $(BaseType::$extension => Some(&$table),)*
                    _ => None,
                }
            }
        }

        /// Position in [`TYPES`].
        fn position(base: BaseType) -> usize {
            #[repr(usize)]
            enum Position { $($base,)* $($extension,)* }
            match base {
                $(BaseType::$base => Position::$base as usize,)*
                $(BaseType::$extension => Position::$extension as usize,)*
                BaseType::Enum => TYPES.len(),
 BaseType::Range => TYPES.len() + 1,
 BaseType::Multirange => TYPES.len() + 2,
            }
        }
    };
}

types! {{
    Bool "bool" "boolean" 1 Boolean true 1000
    Bytea "bytea" "bytea" -1 UserDefined false 1001
    InternalChar "char" "\"char\"" 1 Internal false 1002
    Name "name" "name" 64 String false 1003
    Int8 "int8" "bigint" 8 Numeric false 1016
    Int2 "int2" "smallint" 2 Numeric false 1005
    Int2Vector "int2vector" "int2vector" -1 Array false 1006
    Int4 "int4" "integer" 4 Numeric false 1007
    Regproc "regproc" "regproc" 4 Numeric false 1008
    Text "text" "text" -1 String true 1009
    Oid "oid" "oid" 4 Numeric true 1028
    Tid "tid" "tid" 6 UserDefined false 1010
    Xid "xid" "xid" 4 UserDefined false 1011
    OidVector "oidvector" "oidvector" -1 Array false 1013
    Json "json" "json" -1 UserDefined false 199
    PgNodeTree "pg_node_tree" "pg_node_tree" -1 Internal false 0
    Float4 "float4" "real" 4 Numeric false 1021
    Float8 "float8" "double precision" 8 Numeric true 1022
    Unknown "unknown" "unknown" -2 Unknown false 0
    Bpchar "bpchar" "character" -1 String false 1014
    Varchar "varchar" "character varying" -1 String false 1015
    Date "date" "date" 4 DateTime false 1182
    Time "time" "time without time zone" 8 DateTime false 1183
    Timestamp "timestamp" "timestamp without time zone" 8 DateTime false 1115
    Timestamptz "timestamptz" "timestamp with time zone" 8 DateTime true 1185
    Interval "interval" "interval" 16 Timespan true 1187
    Numeric "numeric" "numeric" -1 Numeric false 1231
    Refcursor "refcursor" "refcursor" -1 UserDefined false 2201
    Timetz "timetz" "time with time zone" 12 DateTime false 1270
    Inet "inet" "inet" -1 Network true 1041
    Cidr "cidr" "cidr" -1 Network false 651
    Money "money" "money" 8 Numeric false 791
    Bit "bit" "bit" -1 BitString false 1561
    Varbit "varbit" "bit varying" -1 BitString true 1563
    Regprocedure "regprocedure" "regprocedure" 4 Numeric false 2207
    Regoper "regoper" "regoper" 4 Numeric false 2208
    Regoperator "regoperator" "regoperator" 4 Numeric false 2209
    Regclass "regclass" "regclass" 4 Numeric false 2210
    Regtype "regtype" "regtype" 4 Numeric false 2211
    Record "record" "record" -1 Pseudo false 2287
    Void "void" "void" 4 Pseudo false 0
    Any "any" "\"any\"" 4 Pseudo false 0
    AnyArray "anyarray" "anyarray" -1 Pseudo false 0
    AnyElement "anyelement" "anyelement" 4 Pseudo false 0
    Uuid "uuid" "uuid" 16 UserDefined false 2951
    Citext "citext" "citext" -1 String false 15101
    Hstore "hstore" "hstore" -1 UserDefined false 15103
    Int4Range "int4range" "int4range" -1 Range false 3905
    NumRange "numrange" "numrange" -1 Range false 3907
    TsRange "tsrange" "tsrange" -1 Range false 3909
    TstzRange "tstzrange" "tstzrange" -1 Range false 3911
    DateRange "daterange" "daterange" -1 Range false 3913
    Int8Range "int8range" "int8range" -1 Range false 3927
    Int4Multirange "int4multirange" "int4multirange" -1 Range false 6150
    NumMultirange "nummultirange" "nummultirange" -1 Range false 6151
    TsMultirange "tsmultirange" "tsmultirange" -1 Range false 6152
    TstzMultirange "tstzmultirange" "tstzmultirange" -1 Range false 6153
    DateMultirange "datemultirange" "datemultirange" -1 Range false 6155
    Int8Multirange "int8multirange" "int8multirange" -1 Range false 6157
    PgLsn "pg_lsn" "pg_lsn" 8 UserDefined false 3221
    Jsonb "jsonb" "jsonb" -1 UserDefined false 3807
    Jsonpath "jsonpath" "jsonpath" -1 UserDefined false 4073
    Regnamespace "regnamespace" "regnamespace" 4 Numeric false 4090
    Regrole "regrole" "regrole" 4 Numeric false 4097
    Regconfig "regconfig" "regconfig" 4 Numeric false 3735
    Regdictionary "regdictionary" "regdictionary" 4 Numeric false 3770
    AnyEnum "anyenum" "anyenum" 4 Pseudo false 0
    AnyCompatible "anycompatible" "anycompatible" 4 Pseudo false 0
    AnyCompatibleArray "anycompatiblearray" "anycompatiblearray" -1 Pseudo false 0
    AnyNonArray "anynonarray" "anynonarray" 4 Pseudo false 0
    AnyRange "anyrange" "anyrange" -1 Pseudo false 0
    AnyMultirange "anymultirange" "anymultirange" -1 Pseudo false 0
    AnyCompatibleNonArray "anycompatiblenonarray" "anycompatiblenonarray" 4 Pseudo false 0
    AnyCompatibleRange "anycompatiblerange" "anycompatiblerange" -1 Pseudo false 0
    AnyCompatibleMultirange "anycompatiblemultirange" "anycompatiblemultirange" -1 Pseudo false 0
    Trigger "trigger" "trigger" 4 Pseudo false 0
    EventTrigger "event_trigger" "event_trigger" 4 Pseudo false 0
    Cstring "cstring" "cstring" -2 Pseudo false 1263
    Internal "internal" "internal" 8 Pseudo false 0
}
extensions {
    Cid extension::cid::CID,
    Aclitem extension::aclitem::ACLITEM,
    Xml crate::xml::XML,
    Macaddr extension::macaddr::MACADDR,
    Macaddr8 extension::macaddr::MACADDR8,
    Xid8 extension::snapshot::XID8,
    PgSnapshot extension::snapshot::PG_SNAPSHOT,
    TxidSnapshot extension::snapshot::TXID_SNAPSHOT,
    Tsvector extension::text_search::TSVECTOR,
    Tsquery extension::text_search::TSQUERY,
    Point crate::geometry::POINT,
    Lseg crate::geometry::LSEG,
    Path crate::geometry::PATH,
    Box crate::geometry::BOX,
    Polygon crate::geometry::POLYGON,
    Line crate::geometry::LINE,
    Circle crate::geometry::CIRCLE,
    Cube crate::functions::extensions::cube::CUBE,
    Ltree extension::ltree::LTREE,
    Lquery extension::ltree::LQUERY,
    Ltxtquery extension::ltree::LTXTQUERY,
    QueryInt crate::functions::extensions::intarray::query::QUERY_INT,
    Vector vector::VECTOR,
    Halfvec vector::HALFVEC,
    Sparsevec vector::SPARSEVEC,
    Geometry postgis::GEOMETRY,
    Geography postgis::GEOGRAPHY,
    Box2d postgis::BOX_2D,
    Box3d postgis::BOX_3D,
    Spheroid postgis::SPHEROID,
}}

/// Properties common to all user-defined types of a kind; their names stand in the catalog.
static USER_DEFINED: [TypeInfo; 3] = {
    const fn kind(base: BaseType, name: &'static str, length: i16, category: Category) -> TypeInfo {
        TypeInfo { base, name, sql_name: name, length, category, preferred: false, array_oid: 0 }
    }
    [
        kind(BaseType::Enum, "enum", 4, Category::Enum),
        kind(BaseType::Range, "range", -1, Category::Range),
        kind(BaseType::Multirange, "multirange", -1, Category::Range),
    ]
};

impl BaseType {
    /// Returns the type's `pg_type` entry.
    pub fn info(self) -> &'static TypeInfo {
        let at = position(self);
        TYPES.get(at).unwrap_or_else(|| &USER_DEFINED[at - TYPES.len()])
    }

    /// Returns the function that reads the type's modifier, if that consists of words.
    pub fn modifier_of_words(self) -> Option<extension::WordsInput> {
        match self.extension()?.modifier.as_ref()?.input {
            ModifierInput::Words(input) => Some(input),
            ModifierInput::Numbers(_) => None,
        }
    }

    /// Returns whether the type's OID is in the range for extension types.
    pub(crate) fn has_extension_oid(self) -> bool {
        self >= BaseType::Citext
    }

    /// Returns whether this is a polymorphic type, which stands for other types in signatures.
    pub fn is_polymorphic(self) -> bool {
        use BaseType::*;
        matches!(self, Any | AnyArray | AnyElement | AnyEnum | AnyNonArray | AnyRange | AnyMultirange)
            || self.is_compatible_family()
    }

    /// Returns whether this is a polymorphic type whose arguments are converted to their common type.
    pub fn is_compatible_family(self) -> bool {
        use BaseType::*;
        matches!(
            self,
            AnyCompatible | AnyCompatibleArray | AnyCompatibleNonArray | AnyCompatibleRange | AnyCompatibleMultirange
        )
    }

    /// Returns whether this is a pseudo-type that occurs in signatures and has no storable values.
    pub fn is_signature_only(self) -> bool {
        use BaseType::*;
        self.is_polymorphic() || matches!(self, Trigger | EventTrigger | Cstring | Internal)
    }
}

impl DataType {
    /// Returns the `pg_type.oid` of the declared type. For a domain, this is the domain's own OID.
    pub fn declared_oid(self) -> u32 {
        if self.is_domain() { self.custom } else { self.oid() }
    }

    /// Returns the `pg_type.oid` that is reported to clients. For a domain, this is the OID of its base type.
    pub fn oid(self) -> u32 {
        match (self.base_oid(), self.array) {
            _ if self.scope != DomainScope::Value => custom::array_oid(self.custom),
            (0, true) => self.base.info().array_oid,
            (0, false) => self.base as u32,
            (custom, true) => custom::array_oid(custom),
            (custom, false) => custom,
        }
    }

    /// The built-in type of an OID.
    pub fn from_oid(oid: u32) -> Option<Self> {
        TYPES.iter().find_map(|info| match oid {
            0 => None,
            _ if oid == info.base as u32 => Some(Self::new(info.base)),
            _ if oid == info.array_oid => Some(Self::array_of(info.base)),
            _ => None,
        })
    }

    /// Returns the value of `pg_type.typlen`.
    pub fn length(self) -> i16 {
        if self.array { -1 } else { self.base.info().length }
    }

    /// Returns the value of `pg_type.typcategory`.
    pub fn category(self) -> Category {
        match self.base {
            _ if self.array => Category::Array,
            BaseType::Record if self.custom != 0 => Category::Composite,
            base => base.info().category,
        }
    }

    /// Returns the value of `pg_type.typispreferred`.
    pub fn is_preferred(self) -> bool {
        !self.array && self.base.info().preferred
    }

    /// Returns whether this is the type of an untyped literal or parameter.
    pub fn is_unknown(self) -> bool {
        self.base == BaseType::Unknown && !self.array
    }

    /// Returns whether this is an enum type, or the pseudo-type for enums in signatures.
    pub fn is_enum(self) -> bool {
        !self.array && matches!(self.base, BaseType::Enum | BaseType::AnyEnum)
    }

    /// The type of the elements of an array (also of the vectors of the catalog).
    pub fn element(self) -> Option<Self> {
        match (self.array, self.base) {
            (true, _) if self.scope != DomainScope::Value => {
                Some(Self { array: self.scope == DomainScope::NestedArrays, scope: DomainScope::Value, ..self })
            }
            (true, base) => Some(Self { array: false, base, ..self.beneath() }),
            (false, BaseType::OidVector) => Some(Self::OID),
            (false, BaseType::Int2Vector) => Some(Self::INT2),
            _ => None,
        }
    }

    /// Returns `pg_type.typelem`: the result type of subscripting an array or a geometric value.
    pub fn subscripted(self) -> Option<Self> {
        self.element().or_else(|| crate::geometry::subscript::part_type(self))
    }

    /// Returns whether the type has an `=` operator that tests true equality, so that its values can be grouped.
    pub fn has_equality(self) -> bool {
        !matches!(self.base, BaseType::Json | BaseType::Jsonpath | BaseType::Xml | BaseType::QueryInt)
            && !matches!(self.base, BaseType::Box2d | BaseType::Box3d | BaseType::Spheroid)
            && !self.base.is_geometric()
    }

    /// Returns whether the type is `int2vector` or `oidvector`. These catalog arrays are written without braces.
    pub fn is_vector(self) -> bool {
        !self.array && matches!(self.base, BaseType::Int2Vector | BaseType::OidVector)
    }

    /// Returns the array type of this type (`pg_type.typarray`). An array of a domain keeps the domain. An array type
    /// is returned unchanged.
    #[must_use]
    pub fn array_type(self) -> Self {
        match (self.is_domain(), self.array) {
            (true, true) => Self { scope: DomainScope::NestedArrays, ..self },
            (true, false) => Self { array: true, scope: DomainScope::Elements, ..self },
            (false, _) => Self { array: true, ..self },
        }
    }

    /// Returns the array type of this type or, for a domain, of its base type.
    pub fn to_array(self) -> Self {
        Self { array: true, ..self.beneath() }
    }

    /// Returns the type without its modifier and without domain constraints.
    #[must_use]
    pub fn bare(self) -> Self {
        if self.scope == DomainScope::NestedArrays { self } else { Self { modifier: -1, ..self.beneath() } }
    }

    /// Returns the type of an expression that uses a value of this type as one of its base type. The modifier of a domain's base type
    /// belongs to the domain, and is removed with it.
    #[must_use]
    pub fn outside_domain(self) -> Self {
        if self.has_domain() { self.unconstrained() } else { self }
    }

    /// Returns the type without its domain and its modifier, like [`Self::bare`]. But `character` keeps its length, which rounds no
    /// value, and which the columnar engine needs to restore trailing blanks.
    #[must_use]
    pub fn unconstrained(self) -> Self {
        if self.base == BaseType::Bpchar { self.beneath() } else { self.bare() }
    }

    /// Returns whether a value of this type must be converted or checked to become one of `common`, the common type of a construct.
    /// An array of a domain over an array has no base type, so the common type of two such arrays is one of them.
    pub fn needs_conversion_to(self, common: Self) -> bool {
        !self.same_type(common) || common.scope == DomainScope::NestedArrays && self.custom != common.custom
    }

    /// `pg_type.typname`: `int4`, `_int4`.
    pub fn internal_name(self, context: &ValueContext) -> String {
        if self.custom == 0 {
            return self.builtin_internal_name();
        }
        let name = custom::plain_name(self.custom, context);
        if self.array && !self.is_domain() { format!("_{name}") } else { name }
    }

    /// Returns the name of the extension that provides the type's underlying representation.
    pub fn extension(self) -> Option<&'static str> {
        extension_of_base(self.base)
    }

    /// The name as messages show it: `format_type` without modifier.
    pub fn name(self, context: &ValueContext) -> String {
        if self.custom == 0 {
            return self.with_schema(self.builtin_name(), context);
        }
        let name = context.type_name(self.custom).unwrap_or_else(|| custom::UNKNOWN_TYPE.to_owned());
        if self.array && !self.is_domain() { format!("{name}[]") } else { name }
    }

    /// The name with modifier, as `format_type(oid, typmod)` prints it.
    pub fn full_name(self, context: &ValueContext) -> String {
        if self.custom == 0 { self.with_schema(self.builtin_full_name(), context) } else { self.name(context) }
    }

    /// Qualifies the name of a built-in type with its extension's schema, if that schema is not in the search path.
    fn with_schema(self, name: String, context: &ValueContext) -> String {
        let qualifier = self
            .extension()
            .and_then(|extension| context.types()?.extension_qualifier(extension, &context.search_path()));
        qualifier.map(|schema| format!("{}.{name}", crate::text::quote_identifier(schema))).unwrap_or(name)
    }

    /// Returns the [`DataType::internal_name`] of the underlying built-in type. A domain gets the name of its base
    /// type.
    pub fn builtin_internal_name(self) -> String {
        format!("{}{}", if self.array { "_" } else { "" }, self.base.info().name)
    }

    /// Returns the [`DataType::name`] of the underlying built-in type.
    pub fn builtin_name(self) -> String {
        format!("{}{}", self.base.info().sql_name, if self.array { "[]" } else { "" })
    }

    /// Returns the [`DataType::full_name`] of the underlying built-in type, including the modifier.
    pub fn builtin_full_name(self) -> String {
        let brackets = if self.array { "[]" } else { "" };
        let info = self.base.info();
        if self.modifier < 0 {
            // char without length is written otherwise: "character" alone means char(1).
            let name = if self.base == BaseType::Bpchar && !self.array { "bpchar" } else { info.sql_name };
            return format!("{name}{brackets}");
        }
        let modifier = self.modifier;
        match self.base {
            BaseType::Varchar | BaseType::Bpchar => format!("{}({}){brackets}", info.sql_name, modifier - 4),
            BaseType::Numeric => match crate::Numeric::precision_and_scale(modifier) {
                Some((precision, scale)) => format!("numeric({precision},{scale}){brackets}"),
                None => format!("numeric{brackets}"),
            },
            BaseType::Interval => format!("interval{}{brackets}", IntervalFields::of_modifier(modifier)),
            BaseType::Bit | BaseType::Varbit => format!("{}({modifier}){brackets}", info.sql_name),
            BaseType::Time | BaseType::Timetz | BaseType::Timestamp | BaseType::Timestamptz => {
                let (word, rest) = info.sql_name.split_once(' ').unwrap_or((info.sql_name, ""));
                format!("{word}({modifier}) {rest}{brackets}")
            }
            base if let Some(operations) = base.extension().and_then(|found| found.modifier.as_ref()) => {
                format!("{}{}{brackets}", info.sql_name, (operations.output)(modifier))
            }
            _ => format!("{}{brackets}", info.sql_name),
        }
    }

    /// Returns the type of a name as SQL writes it: `int`, `varchar(10)`, `timestamp(3) with time zone`, `text[]`,
    /// `pg_catalog.int4`, `_int4`. Fails with 42704 when there is none.
    pub fn from_name(name: &str) -> Result<Self> {
        let unknown = || SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type \"{name}\" does not exist"));
        let quoted = name.trim().strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        if quoted == Some("char") {
            return Ok(Self::INTERNAL_CHAR);
        }
        let lower = quoted.map_or_else(|| name.trim().to_ascii_lowercase(), str::to_owned);
        let mut text = lower.strip_prefix("pg_catalog.").unwrap_or(&lower).trim();
        // Types of extensions are found in whatever schema these were created.
        if let Some((_, name)) = text
            .split_once('.')
            .filter(|(_, name)| extension_of_type(name.split(['(', '[']).next().unwrap_or(name)).is_some())
        {
            text = name;
        }
        let mut array = false;
        while let Some(rest) = text.strip_suffix(']').and_then(|rest| {
            let open = rest.rfind('[')?;
            rest[open + 1..].trim().bytes().all(|byte| byte.is_ascii_digit()).then(|| rest[..open].trim_end())
        }) {
            text = rest;
            array = true;
        }
        if let Some(rest) = text.strip_suffix(" array") {
            text = rest.trim_end();
            array = true;
        }
        let (word, arguments) = match (text.find('('), text.find(')')) {
            (Some(open), Some(close)) if open < close => {
                if let Some(base) = base_by_name(text[..open].trim()).filter(|_| close + 1 == text.len())
                    && let Some(input) = base.modifier_of_words()
                {
                    let modifier = input(&text[open + 1..close].split(',').collect::<Vec<_>>())?;
                    return Ok(Self { array, modifier, ..Self::new(base) });
                }
                let numbers: Result<Vec<i32>, _> = text[open + 1..close].split(',').map(|n| n.trim().parse()).collect();
                let word = format!("{} {}", text[..open].trim(), text[close + 1..].trim());
                (word, numbers.map_err(|_| unknown())?)
            }
            _ => (text.to_owned(), Vec::new()),
        };
        let words: Vec<&str> = word.split_ascii_whitespace().collect();
        if let ["interval", first @ last] | ["interval", first, "to", last] = words.as_slice() {
            let digits = arguments.first().map(|digits| (*digits).clamp(0, 6));
            let modifier = IntervalFields::between(first, Some(last), digits).ok_or_else(unknown)?;
            return Ok(Self { array, modifier, ..Self::INTERVAL });
        }
        let base = base_by_name(&words.join(" ")).or_else(|| {
            let element = word.trim().strip_prefix('_')?;
            let info = TYPES.iter().find(|info| info.name == element && info.array_oid != 0)?;
            array = true;
            Some(info.base)
        });
        let base = base.ok_or_else(unknown)?;
        // The n of `float(n)` is a number of bits.
        if let (["float"], [bits]) = (words.as_slice(), arguments.as_slice()) {
            let base = match bits {
                1..=24 => BaseType::Float4,
                25..=53 => BaseType::Float8,
                _ => {
                    let limit = if *bits < 1 { "at least 1 bit" } else { "less than 54 bits" };
                    let message = format!("precision for type float must be {limit}");
                    return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
                }
            };
            return Ok(Self { array, ..Self::new(base) });
        }
        let mut modifier = Self::new(base).modifier_of(&arguments)?;
        if base == BaseType::Bpchar && arguments.is_empty() && words.first() != Some(&"bpchar") {
            modifier = 1 + 4;
        }
        Ok(Self { array, modifier, ..Self::new(base) })
    }

    /// Computes the `typmod` from the numbers in parentheses after a type's name. Returns -1 if there are no numbers.
    pub fn modifier_of(self, arguments: &[i32]) -> Result<i32> {
        let invalid = |message: String| Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        let name = self.base.info().name;
        match (self.base, arguments) {
            (_, []) => Ok(-1),
            (base, _) if let Some(operations) = base.extension().and_then(|found| found.modifier.as_ref()) => {
                match operations.input {
                    ModifierInput::Numbers(input) => input(arguments),
                    ModifierInput::Words(_) => invalid(format!("the modifier of type {name} must begin with a word")),
                }
            }
            (BaseType::Varchar | BaseType::Bpchar, [length]) => {
                let shown = if self.base == BaseType::Bpchar { "char" } else { name };
                match length {
                    ..1 => invalid(format!("length for type {shown} must be at least 1")),
                    10_485_761.. => invalid(format!("length for type {shown} cannot exceed 10485760")),
                    length => Ok(length + 4),
                }
            }
            (BaseType::Numeric, [precision]) => Self::NUMERIC.modifier_of(&[*precision, 0]),
            (BaseType::Numeric, [precision, scale]) => match (precision, scale) {
                (1..=1_000, -1_000..=1_000) => Ok(crate::Numeric::modifier(*precision, *scale)),
                (1..=1_000, _) => invalid(format!("NUMERIC scale {scale} must be between -1000 and 1000")),
                _ => invalid(format!("NUMERIC precision {precision} must be between 1 and 1000")),
            },
            (BaseType::Bit | BaseType::Varbit, [length]) => match length {
                ..1 => invalid(format!("length for type {name} must be at least 1")),
                83_886_081.. => invalid(format!("length for type {name} cannot exceed 83886080")),
                length => Ok(*length),
            },
            (
                BaseType::Time | BaseType::Timetz | BaseType::Timestamp | BaseType::Timestamptz | BaseType::Interval,
                [digits],
            ) => {
                let shown = self.base.info().name.trim_end_matches("tz").to_ascii_uppercase();
                let zone =
                    if matches!(self.base, BaseType::Timestamptz | BaseType::Timetz) { " WITH TIME ZONE" } else { "" };
                match digits {
                    ..0 => invalid(format!("{shown}({digits}){zone} precision must not be negative")),
                    // Postgres lowers it with a warning.
                    digits if self.base == BaseType::Interval => Ok(IntervalFields::digits((*digits).min(6))),
                    digits => Ok((*digits).min(6)),
                }
            }
            _ => {
                let message = format!("type modifier is not allowed for type \"{name}\"");
                Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
            }
        }
    }
}

fn base_by_name(name: &str) -> Option<BaseType> {
    Some(match name {
        "int" | "integer" => BaseType::Int4,
        "smallint" => BaseType::Int2,
        "bigint" => BaseType::Int8,
        "boolean" => BaseType::Bool,
        "real" => BaseType::Float4,
        "float" | "double precision" => BaseType::Float8,
        "decimal" | "dec" => BaseType::Numeric,
        "character varying" | "char varying" | "nchar varying" | "national character varying" => BaseType::Varchar,
        "bit varying" => BaseType::Varbit,
        "character" | "char" | "nchar" | "national character" => BaseType::Bpchar,
        "time without time zone" => BaseType::Time,
        "time with time zone" => BaseType::Timetz,
        "timestamp without time zone" => BaseType::Timestamp,
        "timestamp with time zone" => BaseType::Timestamptz,
        _ => return TYPES.iter().find(|info| info.name == name && info.base != BaseType::InternalChar).map(|i| i.base),
    })
}

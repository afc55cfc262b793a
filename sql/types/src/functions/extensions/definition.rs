//! [`AvailableExtension`]: the definition of an extension. Visibility, dependencies, system catalogs and dumps are derived from it.

use crate::extension::Cast;
use crate::functions::{AggregateFunction, ScalarFunction, TableFunction};
use crate::{BaseType, DataType};

/// An extension that CREATE EXTENSION accepts. Its objects are compiled in, and exist in a database once it is created there.
pub struct AvailableExtension {
    /// `pg_extension.extname`
    pub name: &'static str,
    /// The extension's only version.
    pub version: &'static str,
    /// The comment that CREATE EXTENSION attaches to the extension.
    pub comment: &'static str,
    /// Whether a role with CREATE on the database may create the extension. An untrusted extension requires a
    /// superuser.
    pub trusted: bool,
    /// Whether the extension can be in any schema. Otherwise it is in `pg_catalog`.
    pub relocatable: bool,
    /// The databases that have the extension's objects.
    pub presence: Presence,
    /// The extensions that must be created before this extension.
    pub requires: &'static [&'static AvailableExtension],
    /// The extension's types, each with its array type. A built-in function that takes or returns such a type is also a
    /// member of the extension.
    pub types: &'static [BaseType],
    /// The extension's functions and operators, in groups.
    pub functions: &'static [&'static [ScalarFunction]],
    /// The extension's aggregates.
    pub aggregates: &'static [AggregateFunction],
    /// The extension's set-returning functions.
    pub table_functions: &'static [TableFunction],
    /// The extension's casts between an array type and a non-array type. Other casts are listed by its types.
    pub array_casts: &'static [Cast<DataType>],
    /// The names of `pg_catalog` functions that also appear in the extension's schema.
    pub aliases: &'static [&'static str],
    /// The extension's index access methods, each as `pg_am.amname` and OID.
    pub access_methods: &'static [(&'static str, u32)],
    /// The extension's operator classes.
    pub operator_classes: &'static [ClassDefinition],
    /// The extension's settings. They exist in every database, and their prefixes are reserved in databases that have
    /// the extension.
    pub settings: &'static [SettingDefinition],
    /// The extension's type that is subscripted by key, if any.
    pub map_type: Option<MapType>,
    /// The extension's case-insensitive type, if any. It has the operators of `text`, applied to lower-cased values.
    pub caseless_type: Option<BaseType>,
    /// The names of the extension's functions that order their arguments by a collation.
    pub collated_functions: &'static [&'static str],
    /// The OIDs of the extension's functions and operators.
    pub oids: Oids,
    /// The part of CREATE EXTENSION that stores objects in the catalog.
    pub script: Option<Script>,
}

/// A setting of an extension, which any session may change.
#[derive(Clone, Copy, Debug)]
pub struct SettingDefinition {
    /// The setting's name, which consists of a prefix, a dot and a word.
    pub name: &'static str,
    /// The values that the setting accepts.
    pub values: SettingValues,
    /// The setting's value at the start of a session.
    pub default: &'static str,
    /// The setting's effect, in one sentence. `None` for a hint without effect.
    pub effect: Option<&'static str>,
    /// Whether sessions with different values of the setting need separate plans.
    pub changes_plans: bool,
}

/// The values of a [`SettingDefinition`]. Ranges include both ends.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs)]
pub enum SettingValues {
    Integer(i64, i64),
    Real(f64, f64),
    Words(&'static [&'static str]),
}

impl SettingDefinition {
    /// Defines a setting that is checked and shown, and has no effect.
    pub const fn hint(name: &'static str, values: SettingValues, default: &'static str) -> Self {
        Self { name, values, default, effect: None, changes_plans: false }
    }

    /// Defines a setting that is read when a statement runs.
    pub const fn new(name: &'static str, values: SettingValues, default: &'static str, effect: &'static str) -> Self {
        Self { effect: Some(effect), ..Self::hint(name, values, default) }
    }
}

/// A type that maps texts to texts. `value[key]` is read by its operator `->`.
#[derive(Clone, Copy)]
pub struct MapType {
    /// The type.
    pub base: BaseType,
    /// `value[key] := text`, with these three arguments.
    pub assignment: &'static ScalarFunction,
}

/// The rule that determines in which databases an extension's objects exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The objects exist in the databases in which the extension has been created.
    Created,
    /// The objects exist in all databases. The extension can still be created and dropped, which moves its objects.
    Implicit,
    /// The objects exist in all databases. The extension is created with the database, and cannot be dropped.
    Permanent,
}

/// The scripts of extensions. `sql/ddl/src/databases/extension.rs` runs them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Script {
    /// The script that creates the schema `cron` with its tables and functions.
    Jobs,
    /// The script that creates the text search dictionary `unaccent`.
    UnaccentDictionary,
    /// The script that creates the domain `earth` and its functions.
    Earth,
    /// The script that creates the domain `lo` and the trigger function `lo_manage`.
    LargeObject,
    /// The script that creates the views of `hypopg`.
    HypotheticalViews,
    /// The script that creates the views of `postgis`, and its functions that change tables.
    Spatial,
}

/// Tables of OIDs, in the syntax of [`crate::functions::framework::oids`]. Stored operators and casts refer to these numbers, so
/// they must never change.
#[derive(Clone, Copy, Debug)]
pub struct Oids {
    /// The OIDs of functions, in the format of `functions.txt`.
    pub functions: &'static str,
    /// The OIDs of operators, in the format of `operators.txt`.
    pub operators: &'static str,
    /// The OIDs for types, in the format of `types.txt`.
    pub types: &'static str,
}

impl Oids {
    /// Empty tables.
    pub const NONE: Self = Self { functions: "", operators: "", types: "" };
}

/// An operator class of an extension.
#[derive(Clone, Copy, Debug)]
pub struct ClassDefinition {
    /// `pg_am.amname`
    pub method: &'static str,
    /// `pg_opclass.opcname`
    pub name: &'static str,
    /// The type that the operator class indexes.
    pub input: DataType,
    /// Whether this operator class is used by an index that names no class.
    pub is_default: bool,
    /// The entries that an index has for a value.
    pub entries: ClassEntries,
}

/// The entries that an index has for a value. The access methods of the catalog implement them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClassEntries {
    /// The index stores the value, as the key of a B-tree.
    Ordered,
    /// The index stores the value, as the one term of an inverted index.
    Scalar,
    /// The index stores the elements of an array.
    Elements,
    /// The index stores the trigrams of a text.
    Trigrams,
    /// The index stores the keys and the values of a map.
    Keys,
    /// A label path, or each path in an array.
    Path,
    /// The index stores the bounding box of a cube or a shape.
    Extent,
    /// The index stores a quantized vector, from which this distance is estimated.
    Vector(super::vector::Metric),
}

impl ClassDefinition {
    /// Defines the default operator class of a type for an access method.
    pub const fn new(method: &'static str, name: &'static str, input: DataType, entries: ClassEntries) -> Self {
        Self { method, name, input, is_default: true, entries }
    }

    /// Makes the operator class non-default, so that only indexes that name it use it.
    #[must_use]
    pub const fn optional(self) -> Self {
        Self { is_default: false, ..self }
    }
}

impl AvailableExtension {
    /// A trusted, relocatable extension without objects.
    pub const fn new(name: &'static str, version: &'static str, comment: &'static str) -> Self {
        Self {
            name,
            version,
            comment,
            trusted: true,
            relocatable: true,
            presence: Presence::Created,
            requires: &[],
            types: &[],
            functions: &[],
            aggregates: &[],
            table_functions: &[],
            array_casts: &[],
            aliases: &[],
            access_methods: &[],
            operator_classes: &[],
            settings: &[],
            map_type: None,
            caseless_type: None,
            collated_functions: &[],
            oids: Oids::NONE,
            script: None,
        }
    }

    /// Looks up an available extension by name.
    pub fn named(name: &str) -> Option<&'static Self> {
        super::EXTENSIONS.iter().copied().find(|extension| extension.name == name)
    }

    /// Returns whether the extension's tables list this function, which may be of any kind.
    pub(crate) fn lists<F>(&self, function: &F) -> bool {
        fn holds<T, F>(table: &[T], function: &F) -> bool {
            table.as_ptr_range().contains(&std::ptr::from_ref(function).cast())
        }
        self.functions.iter().any(|group| holds(group, function))
            || holds(self.aggregates, function)
            || holds(self.table_functions, function)
    }
}

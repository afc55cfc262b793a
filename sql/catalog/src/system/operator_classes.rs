//! Access methods and operator classes: `pg_am`, `pg_opclass`, `pg_opfamily`, `pg_amop`.

use std::sync::LazyLock;

use alluvium_base::error::Result;
use alluvium_types::functions::extensions::{ClassDefinition, ClassEntries, EXTENSIONS};
use alluvium_types::functions::framework::oids::operator_oids;
use alluvium_types::{BaseType, DataType, TYPES};

use super::SystemContext;
use super::routines::operators;
use super::rows::{Rows, row, system_views};
use crate::{Catalog, IndexMethod, Oid, OperatorClass};

system_views! {
    pg_am,
    pg_opclass,
    pg_opfamily,
    pg_amop,
}

/// `pg_am.oid` of B-trees.
const BTREE: Oid = 403;

/// The `pg_opclass.oid` of the operator class that hashes enums.
pub(super) const HASH_ENUM_CLASS: Oid = 10_070;

type Class = (Oid, &'static str, Oid, &'static str, &'static str);

/// B-tree operator classes: OID and name, OID and name of the family, and the type's name. All are their type's default.
const CLASSES: &[Class] = &[
    (1978, "int4_ops", 1976, "integer_ops", "int4"),
    (1979, "int2_ops", 1976, "integer_ops", "int2"),
    (1981, "oid_ops", 1989, "oid_ops", "oid"),
    (3122, "date_ops", 434, "datetime_ops", "date"),
    (3123, "float8_ops", 1970, "float_ops", "float8"),
    (3124, "int8_ops", 1976, "integer_ops", "int8"),
    (3125, "numeric_ops", 1988, "numeric_ops", "numeric"),
    (3126, "text_ops", 1994, "text_ops", "text"),
    (3127, "timestamptz_ops", 434, "datetime_ops", "timestamptz"),
    (3128, "timestamp_ops", 434, "datetime_ops", "timestamp"),
    (10_000, "array_ops", 397, "array_ops", "anyarray"),
    (10_002, "bit_ops", 423, "bit_ops", "bit"),
    (10_003, "bool_ops", 424, "bool_ops", "bool"),
    (10_004, "bpchar_ops", 426, "bpchar_ops", "bpchar"),
    (10_006, "bytea_ops", 428, "bytea_ops", "bytea"),
    (10_007, "char_ops", 429, "char_ops", "char"),
    (10_012, "float4_ops", 1970, "float_ops", "float4"),
    (10_015, "inet_ops", 1974, "network_ops", "inet"),
    (10_022, "interval_ops", 1982, "interval_ops", "interval"),
    (10_028, "name_ops", 1994, "text_ops", "name"),
    (10_032, "oidvector_ops", 1991, "oidvector_ops", "oidvector"),
    (10_034, "record_ops", 2994, "record_ops", "record"),
    (10_038, "time_ops", 1996, "time_ops", "time"),
    (10_041, "timetz_ops", 2000, "timetz_ops", "timetz"),
    (10_043, "varbit_ops", 2002, "varbit_ops", "varbit"),
    (10_065, "uuid_ops", 2968, "uuid_ops", "uuid"),
    (10_067, "pg_lsn_ops", 3253, "pg_lsn_ops", "pg_lsn"),
    (10_069, "enum_ops", 3522, "enum_ops", "anyenum"),
    (10_071, "tsvector_ops", 3626, "tsvector_ops", "tsvector"),
    (10_074, "tsquery_ops", 3683, "tsquery_ops", "tsquery"),
    (10_076, "range_ops", 3901, "range_ops", "anyrange"),
    (10_080, "multirange_ops", 4199, "multirange_ops", "anymultirange"),
    (10_088, "jsonb_ops", 4033, "jsonb_ops", "jsonb"),
];

/// The operator classes that an index has only when it names them. They order as the default ones do.
const NAMED_CLASSES: &[Class] = &[
    (4217, "text_pattern_ops", 2095, "text_pattern_ops", "text"),
    (4218, "varchar_pattern_ops", 2095, "text_pattern_ops", "text"),
    (4219, "bpchar_pattern_ops", 2097, "bpchar_pattern_ops", "bpchar"),
    (10_044, "varchar_ops", 1994, "text_ops", "text"),
];

/// Returns the operator classes whose types exist in this server.
fn classes() -> impl Iterator<Item = (&'static Class, BaseType)> {
    CLASSES.iter().filter_map(with_type)
}

fn named_classes() -> impl Iterator<Item = (&'static Class, BaseType)> {
    NAMED_CLASSES.iter().filter_map(with_type)
}

fn with_type(class: &'static Class) -> Option<(&'static Class, BaseType)> {
    Some((class, TYPES.iter().find(|info| info.name == class.4)?.base))
}

/// The first OID for the B-tree operator classes of extensions. The OID of each class is followed by that of its
/// family.
const FIRST_EXTENSION_CLASS: Oid = 10_600;

/// Returns the B-tree operator classes of extensions, each with its OID and the name of its extension.
pub(super) fn extension_classes() -> impl Iterator<Item = (&'static ClassDefinition, Oid, &'static str)> {
    let all = EXTENSIONS.iter().flat_map(|of| of.operator_classes.iter().map(|class| (class, of.name)));
    let ordered = all.filter(|(class, _)| class.entries == ClassEntries::Ordered);
    ordered.zip((FIRST_EXTENSION_CLASS..).step_by(2)).map(|((class, extension), oid)| (class, oid, extension))
}

/// Returns the `pg_opclass.oid` for an indexed column: the named operator class, or else the default class of its type.
pub(super) fn operator_class(data_type: DataType, named: Option<&str>) -> Oid {
    if let Some(class) = NAMED_CLASSES.iter().find(|class| named == Some(class.1)) {
        return class.0;
    }
    let is_meant = |class: &ClassDefinition| named.map_or(class.is_default, |name| name == class.name);
    if data_type.extension().is_some()
        && let Some((_, oid, _)) =
            extension_classes().find(|(class, ..)| class.input.same_type(data_type) && is_meant(class))
    {
        return oid;
    }
    let base = match data_type.base {
        _ if data_type.array => BaseType::AnyArray,
        BaseType::Varchar => BaseType::Text,
        BaseType::Enum => BaseType::AnyEnum,
        BaseType::Regproc | BaseType::Regclass | BaseType::Regtype | BaseType::Regnamespace | BaseType::Regrole => {
            BaseType::Oid
        }
        base if base.is_multirange() => BaseType::AnyMultirange,
        base if base == BaseType::Range || base.range_subtype().is_some() => BaseType::AnyRange,
        base => base,
    };
    classes().find(|(_, found)| *found == base).map_or(0, |(class, _)| class.0)
}

/// An operator class of any access method, with its family, as the catalogs list it.
pub(crate) struct ListedClass {
    oid: Oid,
    name: &'static str,
    family: Oid,
    family_name: &'static str,
    pub method: IndexMethod,
    input: Oid,
    is_default: bool,
    pub extension: Option<&'static str>,
}

static LISTED: LazyLock<Vec<ListedClass>> = LazyLock::new(|| {
    let built_in = |(class, base): (&Class, BaseType), method, is_default| {
        let (oid, name, family, family_name, _) = *class;
        ListedClass { oid, name, family, family_name, method, input: base as Oid, is_default, extension: None }
    };
    let mut all: Vec<_> = classes().map(|class| built_in(class, IndexMethod::BTree, true)).collect();
    all.extend(named_classes().map(|class| built_in(class, IndexMethod::BTree, false)));
    all.extend(extension_classes().map(|(class, oid, extension)| ListedClass {
        oid,
        name: class.name,
        family: oid + 1,
        family_name: class.name,
        method: IndexMethod::BTree,
        input: class.input.oid(),
        is_default: class.is_default,
        extension: Some(extension),
    }));
    let of_enums = (HASH_ENUM_CLASS, "enum_ops", 3523, "enum_ops", "anyenum");
    all.push(built_in((&of_enums, BaseType::AnyEnum), IndexMethod::Hash, true));
    all.extend(OperatorClass::all().iter().map(|class| ListedClass {
        oid: class.oid,
        name: &class.name,
        family: class.family,
        family_name: &class.name,
        method: class.method,
        input: class.input_oid(),
        is_default: class.is_default,
        extension: class.extension,
    }));
    all
});

impl ListedClass {
    /// Looks up a row of `pg_opclass` or `pg_opfamily`, as `table` says. Returns its name, and the class or a class of the family.
    pub fn find(table: Oid, oid: Oid) -> Option<(&'static str, &'static Self)> {
        LISTED.iter().find_map(|found| match table {
            crate::class::OPERATOR_CLASS if found.oid == oid => Some((found.name, found)),
            crate::class::OPERATOR_FAMILY if found.family == oid => Some((found.family_name, found)),
            _ => None,
        })
    }
}

/// Returns whether the OID is that of an operator class of an installed extension.
pub(super) fn is_extension_class(catalog: &Catalog, oid: Oid) -> bool {
    let is_installed = |name| catalog.extension_named(name).is_some();
    oid < crate::FIRST_USER_OID
        && LISTED.iter().any(|class| class.oid == oid && class.extension.is_some_and(is_installed))
}

/// Returns the operator classes that exist in a database, each with its schema.
fn existing_classes(catalog: &Catalog) -> impl Iterator<Item = (&'static ListedClass, Oid)> {
    LISTED.iter().filter_map(|class| Some((class, catalog.schema_of_builtin(class.extension)?)))
}

impl IndexMethod {
    /// Returns the value of `pg_am.oid`.
    pub fn oid(self) -> Oid {
        match self {
            Self::BTree => BTREE,
            Self::Hash => 405,
            Self::Gist => 783,
            Self::Gin => 2742,
            Self::SpGist => 4000,
            Self::Brin => 3580,
            Self::Hnsw | Self::Ivfflat | Self::Bloom => {
                let mut methods = EXTENSIONS.iter().flat_map(|extension| extension.access_methods);
                methods.find(|(name, _)| *name == self.name()).expect("an extension has the method").1
            }
        }
    }
}

fn pg_am(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    row!(rows, oid: 2u32, amname: "heap", amhandler: 3u32, amtype: "t");
    for method in IndexMethod::ALL {
        let handler = match method {
            _ if context.catalog.schema_of_builtin(method.extension()).is_none() => continue,
            IndexMethod::BTree => 330u32,
            IndexMethod::Hash => 331,
            IndexMethod::Gist => 332,
            IndexMethod::Gin => 333,
            IndexMethod::SpGist => 334,
            IndexMethod::Brin => 335,
            IndexMethod::Hnsw | IndexMethod::Ivfflat | IndexMethod::Bloom => 0,
        };
        row!(rows, oid: method.oid(), amname: method.name(), amhandler: handler, amtype: "i");
    }
    Ok(())
}

fn pg_opclass(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for (class, schema) in existing_classes(context.catalog) {
        row!(rows,
            oid: class.oid, opcmethod: class.method.oid(), opcname: class.name, opcnamespace: schema, opcowner: 10u32,
            opcfamily: class.family, opcintype: class.input, opcdefault: class.is_default);
    }
    Ok(())
}

fn pg_opfamily(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let mut seen = hashbrown::HashSet::new();
    for (class, schema) in existing_classes(context.catalog).filter(|(class, _)| seen.insert(class.family)) {
        row!(rows,
            oid: class.family, opfmethod: class.method.oid(), opfname: class.family_name, opfnamespace: schema,
            opfowner: 10u32);
    }
    Ok(())
}

fn pg_amop(_: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let known: hashbrown::HashSet<u32> = operators().map(|(_, found)| found.oid).collect();
    let mut oid = 10_100u32;
    for ((_, _, family, ..), left) in classes() {
        for (_, right) in classes().filter(|((_, _, other, ..), _)| other == family) {
            for (strategy, symbol) in (1i16..).zip(["<", "<=", "=", ">=", ">"]) {
                let operands = [DataType::new(left), DataType::new(right)];
                let Some(found) = operator_oids(symbol, &operands).filter(|found| known.contains(&found.oid)) else {
                    continue;
                };
                row!(rows,
                    oid: oid, amopfamily: *family, amoplefttype: left as u32, amoprighttype: right as u32,
                    amopstrategy: strategy, amoppurpose: "s", amopopr: found.oid, amopmethod: BTREE);
                oid += 1;
            }
        }
    }
    Ok(())
}

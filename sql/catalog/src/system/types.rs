//! System catalogs of types: `pg_type`, `pg_cast`, `pg_collation`, `pg_language`.

use std::sync::LazyLock;

use alluvium_base::error::Result;
use alluvium_types::cast::{CastContext, cast_context, is_object};
use alluvium_types::extension::Cast;
use alluvium_types::functions::framework::oids::{TypeFunctions, function_oid, type_functions};
use alluvium_types::{BaseType, DataType, Datum, TYPES, row_array_oid, row_type_oid};

use super::SystemContext;
use super::operator_classes::operator_class;
use super::relations::{by_value, type_layout};
use super::rows::{Rows, ToDatum, acl_items, row, system_views};
use crate::collation::Provider;
use crate::security::acl::Securable;
use crate::{Catalog, CustomTypeKind, Domain, Function, Oid, PG_CATALOG_OID};

system_views! {
    pg_type,
    pg_range,
    pg_collation,
    pg_enum,
    pg_cast,
    pg_language,
}

/// The first OID of the built-in casts. PostgreSQL numbers its casts from the same OID.
const FIRST_CAST_OID: u32 = 10_034;

/// Pseudo-types of functions that cannot be called from SQL, by OID, name and length: no value here has them.
pub const PSEUDO_TYPES: &[(u32, &str, i16)] = &[
    (TABLE_HANDLER, "table_am_handler", 4),
    (INDEX_HANDLER, "index_am_handler", 4),
    (LANGUAGE_HANDLER, "language_handler", 4),
];
pub(super) const CSTRING: u32 = 2275;
pub(super) const INTERNAL: u32 = 2281;
pub(super) const TABLE_HANDLER: u32 = 269;
pub(super) const INDEX_HANDLER: u32 = 325;
pub(super) const LANGUAGE_HANDLER: u32 = 2280;
const ARRAY_SUBSCRIPT_HANDLER: u32 = 6179;
/// The OID of the function `raw_array_subscript_handler`.
const SHAPE_SUBSCRIPT_HANDLER: u32 = 6180;

/// A built-in type's name by OID, as `format_type` shows it.
pub(super) fn type_name(oid: u32) -> String {
    let pseudo = PSEUDO_TYPES.iter().find(|(known, ..)| *known == oid);
    match DataType::from_oid(oid) {
        Some(DataType { base: BaseType::Any, array: false, .. }) => "\"any\"".to_owned(),
        Some(data_type) => data_type.builtin_name(),
        None => pseudo.map_or_else(|| "???".to_owned(), |(_, name, _)| (*name).to_owned()),
    }
}

/// The fields of `pg_type` that differ between types; the rest follows from the name.
struct TypeRow<'a> {
    oid: u32,
    name: &'a str,
    schema: Oid,
    owner: Oid,
    /// `pg_type.typtype` and `typcategory`.
    kind: &'static str,
    category: char,
    length: i16,
    /// The relation of a composite type. The next two fields hold an array's element type, and the array type of this
    /// type.
    relation: Oid,
    element: u32,
    array: u32,
}

/// Adds a type of variable length, or a pseudo-type. The functions are those of its own name, or of all such types.
fn add_row(rows: &mut Rows<'_>, found: &TypeRow<'_>, functions: TypeFunctions) {
    let composite = found.relation != 0 || found.element != 0;
    row!(rows,
        oid: found.oid, typname: found.name, typnamespace: found.schema, typowner: found.owner,
        typlen: found.length, typbyval: matches!(found.length, 4 | 8), typtype: found.kind,
        typcategory: found.category.to_string(), typisdefined: true, typdelim: ",", typrelid: found.relation,
        typsubscript: if found.element == 0 { 0 } else { ARRAY_SUBSCRIPT_HANDLER }, typelem: found.element,
        typarray: found.array, typinput: functions.input, typoutput: functions.output,
        typreceive: functions.receive, typsend: functions.send,
        typalign: if found.length == -2 { "c" } else if composite || found.length == 8 { "d" } else { "i" },
        typstorage: if composite { "x" } else { "p" }, typtypmod: -1i32);
}

fn pg_type(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for info in TYPES {
        let base = DataType::new(info.base);
        let is_wanted = context.wants(base.oid(), info.name)
            || context.wants_oid(info.array_oid)
            || base.subscripted().is_some_and(|element| context.wants_oid(element.oid()));
        if !is_wanted {
            continue;
        }
        let Some(schema) = context.catalog.schema_of_builtin(base.extension()) else { continue };
        add_type(rows, base, schema, info.array_oid);
        rows.amend("typacl", context.built_in_acl(Securable::Type, base.oid()));
        if info.array_oid != 0 {
            add_type(rows, base.to_array(), schema, 0);
        }
    }
    for (oid, name, length) in PSEUDO_TYPES.iter().copied().filter(|(oid, name, _)| context.wants(*oid, name)) {
        let schema = PG_CATALOG_OID;
        let owner = 10;
        let array = 0;
        let kind = "p";
        let category = 'P';
        let element = 0;
        let found = TypeRow { oid, name, schema, owner, kind, category, length, relation: 0, element, array };
        add_row(rows, &found, type_functions(name));
    }
    add_custom_types(context, rows)?;
    let tables = context.tables().map(|table| (table.oid, table.name.as_str(), table.schema, table.owner));
    let views = context.views().map(|view| (view.oid, view.name.as_str(), view.schema, view.owner));
    let system = context.system_views().map(|view| (view.oid, view.name, view.schema_oid(), 10));
    // Each relation has a composite type and an array type, which counts as a base type.
    if !rows.admits("typtype", "c") && !rows.admits("typtype", "b") {
        return Ok(());
    }
    for (relation, name, schema, owner) in tables.chain(views).chain(system) {
        if !rows.admits("typnamespace", schema) {
            continue;
        }
        let oid = row_type_oid(relation);
        let array = row_array_oid(relation);
        let kind = "c";
        let category = 'C';
        let length = -1;
        let found = TypeRow { oid, name, schema, owner, kind, category, length, relation, element: 0, array };
        add_row(rows, &found, type_functions("record"));
        if rows.reads("typacl") {
            let (_, stored) = context.catalog.type_acl(DataType::row_of(relation));
            rows.amend("typacl", acl_items(context.catalog.acl_items(Securable::Type, owner, stored, None)));
        }
        let name = ["_", name].concat();
        let found =
            TypeRow { oid: array, name: &name, kind: "b", category: 'A', relation: 0, element: oid, array: 0, ..found };
        add_row(rows, &found, type_functions(&name));
    }
    Ok(())
}

/// Adds the user-defined types and their array types.
fn add_custom_types(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for found in context.custom_types() {
        let array = found.data_type().array_type();
        for data_type in [found.data_type(), array] {
            let (align, storage, collation) = type_layout(data_type);
            let is_array = array == data_type;
            let kind = match &found.kind {
                _ if is_array => "b",
                CustomTypeKind::Enum(_) => "e",
                CustomTypeKind::Domain(_) => "d",
                CustomTypeKind::Composite(_) => "c",
                CustomTypeKind::Range(_) => "r",
                CustomTypeKind::Multirange(_) => "m",
            };
            let mut functions = match data_type.base {
                BaseType::Range if !data_type.array => type_functions("numrange"),
                BaseType::Multirange if !data_type.array => type_functions("nummultirange"),
                _ => type_functions(&data_type.builtin_internal_name()),
            };
            if kind == "d" {
                functions.input = DOMAIN_INPUT;
                functions.receive = DOMAIN_RECEIVE;
                functions.modifier_input = 0;
                functions.modifier_output = 0;
            }
            let element = if is_array { found.oid } else { 0 };
            row!(rows,
                oid: data_type.declared_oid(), typname: data_type.internal_name(context.eval), typnamespace: found.schema,
                typowner: found.owner, typlen: data_type.length(), typbyval: by_value(data_type), typtype: kind,
                typcategory: char::from(data_type.category() as u8).to_string(), typisdefined: true,
                typdelim: data_type.delimiter().to_string(),
                typsubscript: if element == 0 { 0 } else { ARRAY_SUBSCRIPT_HANDLER }, typelem: element,
                typrelid: found.composite().filter(|_| !is_array).map_or(0, |composite| composite.relation),
                typarray: if is_array { 0 } else { array.oid() }, typinput: functions.input,
                typoutput: functions.output, typreceive: functions.receive, typsend: functions.send,
                typalign: align, typstorage: storage, typtypmod: -1i32,
                typcollation: context.catalog.type_collation(data_type).unwrap_or(collation));
            let acl = context.catalog.acl_items(Securable::Type, found.owner, &found.privileges, None);
            rows.amend("typacl", acl_items(acl.filter(|_| !is_array)));
            let Some(domain) = found.domain().filter(|_| !is_array) else { continue };
            let base = domain.data_type;
            let default = default_of_domain(context, domain)?;
            rows.amend("typnotnull", Datum::Bool(domain.not_null.is_some()));
            rows.amend("typbasetype", Datum::Oid(base.declared_oid()));
            rows.amend("typtypmod", Datum::Int4(if base.has_domain() { -1 } else { base.modifier }));
            rows.amend("typndims", Datum::Int4(i32::from(base.array && !base.is_domain())));
            rows.amend("typdefaultbin", default.clone().to_datum());
            rows.amend("typdefault", default.to_datum());
        }
    }
    Ok(())
}

/// The OID of the function `domain_in`. `DOMAIN_RECEIVE` is that of `domain_recv`.
const DOMAIN_INPUT: u32 = 2597;
const DOMAIN_RECEIVE: u32 = 2598;

/// A domain's default as `pg_get_expr` shows it.
pub(super) fn default_of_domain(context: &SystemContext<'_>, domain: &Domain) -> Result<Option<String>> {
    context.deparse(|shown| domain.default.as_ref().map(|default| shown.expression(default, None, false)).transpose())
}

fn pg_enum(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for found in context.custom_types() {
        for (label, order) in found.labels().iter().zip(alluvium_types::EnumLabel::sort_orders(found.labels())) {
            row!(rows,
                oid: label.oid, enumtypid: found.oid, enumsortorder: order, enumlabel: &label.name);
        }
    }
    Ok(())
}

fn add_type(rows: &mut Rows<'_>, data_type: DataType, schema: Oid, array: u32) {
    let (align, storage, collation) = type_layout(data_type);
    let category = char::from(data_type.category() as u8).to_string();
    let pseudo = matches!(category.as_str(), "P" | "X");
    let kind = match (pseudo, data_type.base.range_subtype(), data_type.base.range_of_multirange()) {
        _ if data_type.array => "b",
        (true, ..) => "p",
        (false, Some(_), None) => "r",
        (false, _, Some(_)) => "m",
        (false, None, None) => "b",
    };
    let name = data_type.builtin_internal_name();
    let functions = type_functions(&data_type.builtin_internal_name());
    // An array takes the modifiers of its elements.
    let scalar = type_functions(data_type.base.info().name);
    let element = data_type.subscripted().map_or(0, DataType::oid);
    let subscript = match (element, data_type.element()) {
        (0, _) => 0,
        (_, Some(_)) => ARRAY_SUBSCRIPT_HANDLER,
        (_, None) => SHAPE_SUBSCRIPT_HANDLER,
    };
    row!(rows,
        oid: data_type.oid(), typname: name, typnamespace: schema, typowner: 10u32,
        typlen: data_type.length(), typbyval: by_value(data_type), typtype: kind,
        typcategory: category, typispreferred: data_type.is_preferred(), typisdefined: true,
        typdelim: data_type.delimiter().to_string(),
        typsubscript: subscript, typelem: element, typarray: array, typinput: functions.input,
        typoutput: functions.output, typreceive: functions.receive, typsend: functions.send,
        typmodin: scalar.modifier_input, typmodout: scalar.modifier_output, typalign: align,
        typstorage: storage, typtypmod: -1i32, typcollation: collation);
}

fn pg_range(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for info in TYPES {
        let Some(range) = info.base.range_of_multirange() else { continue };
        let Some(subtype) = range.range_subtype() else { continue };
        if !context.wants_oid(range as u32) && !context.wants_oid(info.base as u32) {
            continue;
        }
        let (canonical, difference) = match range {
            BaseType::Int4Range => (3914u32, 3922u32),
            BaseType::Int8Range => (3928, 3923),
            BaseType::DateRange => (3915, 3925),
            BaseType::NumRange => (0, 3924),
            BaseType::TsRange => (0, 3929),
            _ => (0, 3930),
        };
        row!(rows,
            rngtypid: range as u32, rngsubtype: subtype.oid(), rngmultitypid: info.base as u32, rngcollation: 0u32,
            rngsubopc: operator_class(subtype, None), rngcanonical: canonical, rngsubdiff: difference);
    }
    for found in context.custom_types() {
        let CustomTypeKind::Range(range) = &found.kind else { continue };
        row!(rows,
            rngtypid: found.oid, rngsubtype: range.subtype.declared_oid(), rngmultitypid: range.multirange,
            rngcollation: range.collation.or(context.catalog.type_collation(range.subtype)).unwrap_or(0),
            rngsubopc: operator_class(range.subtype, None), rngcanonical: 0u32, rngsubdiff: range.difference);
    }
    Ok(())
}

fn pg_collation(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for found in context.catalog.all_collations().filter(|found| context.wants(found.oid, &found.name)) {
        let provider = found.provider.letter();
        let encoding: i32 = if found.is_for_utf8() { 6 } else { -1 };
        let is_libc = found.provider == Provider::Libc;
        let has_locale = matches!(found.provider, Provider::Icu | Provider::Builtin);
        row!(rows,
            oid: found.oid, collname: &found.name, collnamespace: found.schema, collowner: found.owner,
            collprovider: provider, collisdeterministic: found.deterministic, collencoding: encoding,
            collcollate: is_libc.then_some(&found.locale), collctype: is_libc.then_some(&found.ctype),
            colllocale: has_locale.then_some(&found.locale), collversion: found.version.as_ref());
    }
    Ok(())
}

/// Pairs of types of which one can be cast to the other.
pub(super) fn casts() -> impl Iterator<Item = (DataType, DataType)> {
    let types =
        || TYPES.iter().map(|info| DataType::new(info.base)).filter(|data_type| !data_type.base.is_signature_only());
    let pairs = types().flat_map(move |from| types().map(move |to| (from, to)));
    let of_arrays = Cast::of_arrays().map(|cast| (cast.from, cast.to));
    let fitted = types().filter(|of| of.base.extension().is_some_and(|of| of.modifier.is_some()));
    let listed = pairs.filter(|(from, to)| from != to && alluvium_types::cast::is_listed(from.base, to.base));
    listed.chain(of_arrays).chain(fitted.map(|of| (of, of)))
}

/// Returns the function of a cast, which is named after the target type or after both types.
pub(crate) fn cast_function(from: DataType, to: DataType) -> Option<u32> {
    let name = to.builtin_internal_name();
    let with_modifier = |name: &str| function_oid(name, &[from, DataType::INT4, DataType::BOOL]);
    let source = if from.array { "array" } else { from.base.info().name };
    let of_extension = || with_modifier(&format!("{source}_to_{}", to.base.info().name));
    function_oid(&name, &[from]).or_else(|| with_modifier(&name)).or_else(of_extension)
}

/// Returns the type whose representation a type shares, and whose cast functions therefore serve it too.
fn representation(data_type: DataType) -> DataType {
    match data_type.base {
        _ if data_type.array => data_type,
        BaseType::Varchar | BaseType::Bpchar => DataType::TEXT,
        BaseType::Cidr => DataType::INET,
        base if is_object(base) => DataType::OID,
        _ => data_type,
    }
}

/// Returns the `castmethod` and the `castfunc` of a built-in cast.
fn cast_method(from: DataType, to: DataType) -> (&'static str, u32) {
    use BaseType::{Bit, Bpchar, Cidr, Citext, Inet, Int2, Int4, PgNodeTree, Text, Varbit, Varchar, Xml};
    let is_like_oid = |base| base == Int4 || is_object(base);
    let function = match (from.base, to.base) {
        _ if from.array || to.array || from == to => cast_function(from, to),
        (Text | Varchar | Citext | Xml | PgNodeTree, Text | Varchar | Bpchar | Citext)
        | (Cidr, Inet)
        | (Bit | Varbit, Bit | Varbit) => return ("b", 0),
        (source, target) if is_like_oid(source) && is_like_oid(target) => return ("b", 0),
        (Int2, target) if is_object(target) => cast_function(from, DataType::INT4),
        _ => {
            let pairs = [from, representation(from)].map(|source| [(source, to), (source, representation(to))]);
            pairs.into_iter().flatten().find_map(|(source, target)| cast_function(source, target))
        }
    };
    function.map_or(("i", 0), |oid| ("f", oid))
}

/// Returns the function that `pg_cast` names for a built-in cast. A cast between arrays calls the function of their elements, and
/// a cast of a domain calls that of its base type.
pub(crate) fn function_called_by_cast(from: DataType, to: DataType) -> Option<u32> {
    let is_by_element = from.array && to.array;
    let converted = |side: DataType| DataType { array: side.array && !is_by_element, ..side.bare() };
    let (_, function) = cast_method(converted(from), converted(to));
    (function != 0).then_some(function)
}

/// Returns the casts from user-defined ranges to their multiranges: the OID of each, and the constructor that performs it.
fn multirange_casts(catalog: &Catalog) -> impl Iterator<Item = (Oid, &Function)> {
    catalog.functions().filter_map(|function| {
        let range = catalog.custom_type(function.constructed_type()?)?.range_of_multirange()?;
        let takes_range = matches!(&function.parameters[..], [only] if only.data_type.declared_oid() == range);
        takes_range.then(|| (super::derived_oid(function.oid, 0), &**function))
    })
}

/// Returns the built-in casts that exist in a database: the source and target types of each, and its OID.
fn existing_casts(catalog: &Catalog) -> impl Iterator<Item = ((DataType, DataType), Oid)> {
    static ALL: LazyLock<Vec<(DataType, DataType)>> = LazyLock::new(|| {
        let mut all: Vec<_> = casts().collect();
        // The OIDs follow from this order, and the casts of PostGIS are newer than the others.
        all.sort_by_key(|(from, to)| from.base.max(to.base) >= BaseType::Geometry);
        all
    });
    let exists = |side: DataType| catalog.has_builtin_type(None, side, &[]);
    ALL.iter().copied().zip(FIRST_CAST_OID..).filter(move |((from, to), _)| exists(*from) && exists(*to))
}

/// Returns the source and target types of any row of `pg_cast`.
pub(crate) fn cast_types(catalog: &Catalog, oid: Oid) -> Option<(DataType, DataType)> {
    if let Some(cast) = catalog.cast(oid) {
        return Some((cast.source, cast.target));
    }
    let of_ranges =
        multirange_casts(catalog).map(|(own, function)| ((function.parameters[0].data_type, function.result), own));
    existing_casts(catalog).chain(of_ranges).find(|(_, own)| *own == oid).map(|(types, _)| types)
}

fn pg_cast(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    super::routines::user_routines::add_casts(context, rows);
    for (oid, function) in multirange_casts(context.catalog) {
        row!(rows,
            oid: oid, castsource: function.parameters[0].data_type.declared_oid(),
            casttarget: function.result.declared_oid(), castfunc: function.oid, castcontext: "e", castmethod: "f");
    }
    for ((from, to), oid) in existing_casts(context.catalog) {
        let letter = match cast_context(from, to) {
            _ if from == to => "i",
            Some(CastContext::Implicit) => "i",
            Some(CastContext::Assignment) => "a",
            _ => "e",
        };
        let (method, function) = cast_method(from, to);
        row!(rows,
            oid: oid, castsource: from.oid(), casttarget: to.oid(), castfunc: function,
            castcontext: letter, castmethod: method);
    }
    Ok(())
}

/// The OIDs of the functions that `pg_language` names for PL/pgSQL. Like the handlers of access methods, they cannot be called.
pub(super) const PLPGSQL_CALL_HANDLER: u32 = 13_992;
pub(super) const PLPGSQL_INLINE_HANDLER: u32 = 13_993;
pub(super) const PLPGSQL_VALIDATOR: u32 = 13_994;

/// The languages: OID, name, whether it is trusted, and its validator.
pub const LANGUAGES: [(u32, &str, bool, u32); 4] = [
    (12, "internal", false, 2246),
    (13, "c", false, 2247),
    (14, "sql", true, 2248),
    (13_991, "plpgsql", true, PLPGSQL_VALIDATOR),
];

fn pg_language(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for (oid, name, trusted, validator) in LANGUAGES {
        row!(rows,
            oid: oid, lanname: name, lanowner: 10u32, lanispl: name == "plpgsql", lanpltrusted: trusted,
            lanvalidator: validator, lanacl: context.built_in_acl(Securable::Language, oid));
        if name == "plpgsql" {
            rows.amend("lanplcallfoid", Datum::Oid(PLPGSQL_CALL_HANDLER));
            rows.amend("laninline", Datum::Oid(PLPGSQL_INLINE_HANDLER));
        }
    }
    Ok(())
}

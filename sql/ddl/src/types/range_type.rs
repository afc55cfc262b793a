//! CREATE TYPE … AS RANGE, which makes a range type, its multirange type and their constructors.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::{
    CustomType, CustomTypeKind, Function, Oid, Parameter, ParameterMode, RangeType, RoutineKind, system,
};
use alluvium_syntax::ast::{self, CollationName, Definition, DefinitionValue, Literal, TypeName};
use alluvium_types::functions::Volatility;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::text::truncate_name;
use alluvium_types::{BaseType, DataType};

use crate::transaction::{DdlTransaction, QualifiedName, qualified};

const ATTRIBUTES: [&str; 6] =
    ["subtype", "collation", "subtype_diff", "multirange_type_name", "subtype_opclass", "canonical"];

/// The values of [`ATTRIBUTES`], all of which are names.
fn attributes(written: &[Definition]) -> Result<[Option<TypeName>; 6]> {
    let mut found: [Option<TypeName>; 6] = Default::default();
    let invalid = |message: String| Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    for Definition { name, value, .. } in written {
        let Some(at) = ATTRIBUTES.iter().position(|known| *known == name.name) else {
            return invalid(format!("type attribute \"{}\" not recognized", name.name));
        };
        let value = match value {
            Some(DefinitionValue::Name(value)) => value.clone(),
            Some(DefinitionValue::Literal(Literal::String(text))) => TypeName::new(ast::QualifiedName::new(None, text)),
            _ => return invalid(format!("argument of {} must be a name", name.name)),
        };
        if found[at].replace(value).is_some() {
            return invalid("conflicting or redundant options".to_owned());
        }
    }
    Ok(found)
}

/// `CREATE TYPE name AS RANGE (SUBTYPE = type, …)`
pub(crate) fn create(work: &mut DdlTransaction<'_>, name: QualifiedName, written: &[Definition]) -> Result<()> {
    let schema = work.claim_type_name(&name)?;
    let [subtype, collation, difference, multirange_name, class, canonical] = attributes(written)?;
    let missing = || SqlError::new(SqlState::SYNTAX_ERROR, "type attribute \"subtype\" is required");
    let subtype = checked_subtype(work, &subtype.ok_or_else(missing)?)?;
    if class.is_some() || canonical.is_some() {
        return Err(SqlError::unsupported("SUBTYPE_OPCLASS or CANONICAL of a range type"));
    }
    let collation = collation.map_or(Ok(None), |name| checked_collation(work, name, subtype))?;
    if work.catalog.collator_of(subtype, collation.or_else(|| work.catalog.type_collation(subtype)))?.is_some() {
        return Err(
            SqlError::unsupported("a range type that is not ordered by bytes").with_hint("Add COLLATION = \"C\".")
        );
    }
    let difference = difference.map_or(Ok(0), |name| difference_function(work, &name.name, subtype))?;

    let oid = work.allocate_oid_in(schema)?;
    let multirange = work.allocate_oid_in(schema)?;
    let owner = work.context.creator;
    let kind = CustomTypeKind::Range(RangeType { subtype, multirange, collation, difference });
    let range = CustomType { oid, schema, name: name.name, owner, kind, privileges: Vec::new() };
    work.put(Object::Type(range.clone()))?;
    let name = match multirange_name {
        Some(given) => qualified(&given.name, work)?,
        None => QualifiedName {
            schema: work.catalog.schema_name(schema).map(str::to_owned),
            name: derived_name(&range.name),
        },
    };
    let schema = work.claim_type_name(&name)?;
    let kind = CustomTypeKind::Multirange(oid);
    let multirange = CustomType { oid: multirange, schema, name: name.name, owner, kind, privileges: Vec::new() };
    work.put(Object::Type(multirange.clone()))?;

    let bound = (ParameterMode::In, subtype);
    let member = range.data_type();
    add_constructor(work, &range, "range_constructor2", &[bound, bound])?;
    add_constructor(work, &range, "range_constructor3", &[bound, bound, (ParameterMode::In, DataType::TEXT)])?;
    add_constructor(work, &multirange, "multirange_constructor0", &[])?;
    add_constructor(work, &multirange, "multirange_constructor1", &[(ParameterMode::In, member)])?;
    add_constructor(work, &multirange, "multirange_constructor2", &[(ParameterMode::Variadic, member.to_array())])
}

/// The name of the multirange type where none is given.
fn derived_name(range: &str) -> String {
    match range.contains("range") {
        true => truncate_name(&range.replacen("range", "multirange", 1)).to_owned(),
        false => format!("{}_multirange", &range[..range.floor_char_boundary(52)]),
    }
}

fn checked_subtype(work: &mut DdlTransaction<'_>, name: &TypeName) -> Result<DataType> {
    let subtype = work.data_type(name)?;
    if subtype.is_pseudo_record()
        || subtype.base.is_signature_only()
        || matches!(subtype.base, BaseType::Void | BaseType::Unknown)
    {
        let message = format!("range subtype cannot be {}", subtype.builtin_name());
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    if subtype.base == BaseType::Record || subtype.base.is_custom_range() {
        return Err(SqlError::unsupported("a range of rows or of user-defined ranges"));
    }
    crate::indexes::index::require_indexable(subtype, work.context.eval)?;
    Ok(if subtype.has_domain() { subtype } else { subtype.bare() })
}

fn checked_collation(work: &mut DdlTransaction<'_>, name: TypeName, subtype: DataType) -> Result<Option<Oid>> {
    if !alluvium_types::functions::strings::collation::is_collatable(subtype) {
        let message = "range collation specified but subtype does not support collation";
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    work.declared_collation(Some(&CollationName(name.name)), subtype)
}

/// The function of SUBTYPE_DIFF.
fn difference_function(work: &DdlTransaction<'_>, name: &ast::QualifiedName, subtype: DataType) -> Result<Oid> {
    let shown = subtype.name(work.context.eval);
    let shown = format!("{}({shown}, {shown})", name.dotted());
    let invalid = |rule: &str| {
        Err(SqlError::new(
            SqlState::INVALID_OBJECT_DEFINITION,
            format!("range subtype diff function {shown} must {rule}"),
        ))
    };
    let schema = work.catalog.written_schema(name)?;
    match work.catalog.function_with_arguments(schema, &name.name, &[subtype, subtype], work.context.search_path) {
        Some(found) if found.result != DataType::FLOAT8 => invalid("return type double precision"),
        Some(found) if found.volatility != Volatility::Immutable => invalid("be immutable"),
        Some(found) => work.catalog.require_execute(work.context.role, found).map(|()| found.oid),
        None => match system::function_by_signature(&name.name, &[subtype.oid(); 2]) {
            Some(oid) => work.catalog.require_built_in_function(work.context.role, oid).map(|()| oid),
            None => Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function {shown} does not exist"))),
        },
    }
}

/// Adds a function with the name of a type. `source` is its `pg_proc.prosrc`.
fn add_constructor(
    work: &mut DdlTransaction<'_>,
    of: &CustomType,
    source: &str,
    parameters: &[(ParameterMode, DataType)],
) -> Result<()> {
    let name = ast::QualifiedName::new(work.catalog.schema_name(of.schema), &of.name);
    let parameter = |&(mode, data_type): &(ParameterMode, DataType)| Parameter {
        name: String::new(),
        mode,
        data_type,
        default: None,
    };
    let function = Function {
        owner: BOOTSTRAP_ROLE_OID,
        parameters: parameters.iter().map(parameter).collect(),
        result: of.data_type(),
        volatility: Volatility::Immutable,
        strict: of.data_type().base.is_multirange(),
        parallel: 's',
        cost: 1.0,
        source: source.to_owned(),
        ..work.new_function(&name, RoutineKind::Function)?
    };
    work.put_function(function, false).map(drop)
}

impl DdlTransaction<'_> {
    /// 2BP01 for dropping an object that is a part of a range type.
    pub fn part_of_type(&self, described: &str, whole: Oid) -> SqlError {
        let whole = self.shown_type(whole);
        SqlError::new(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            format!("cannot drop {described} because type {whole} requires it"),
        )
        .with_hint(format!("You can drop type {whole} instead."))
    }
}

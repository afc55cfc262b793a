//! CREATE and DROP of casts.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::temporary::is_temporary_oid;
use alluvium_catalog::{Cast, CastMethod, Oid, RoutineKind};
use alluvium_syntax::ast::{self, CreateCast, ObjectAddress, ObjectKind, RoutineSignature, TypeName};
use alluvium_types::cast::{CastContext, cast_context};
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::{BaseType, Category, DataType};

use super::routine::Found;
use crate::drop::Target;
use crate::transaction::DdlTransaction;

fn invalid(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message)
}

/// The two types of a cast, of which the current role must own one.
fn own_types(work: &mut DdlTransaction<'_>, from: &TypeName, to: &TypeName) -> Result<(DataType, DataType)> {
    let source = work.address_type(from, false)?;
    let target = work.address_type(to, false)?;
    let catalog = &work.catalog;
    let owner = |object: Oid| {
        catalog.custom_type(object).map(|it| it.owner).or_else(|| Some(catalog.relation_by_oid(object)?.owner()))
    };
    let owns = |of: DataType| {
        catalog.acts_as(work.context.role, of.defining_object().and_then(owner).unwrap_or(BOOTSTRAP_ROLE_OID))
    };
    if owns(source) || owns(target) {
        return Ok((source, target));
    }
    let message =
        format!("must be owner of type {} or type {}", source.name(work.context.eval), target.name(work.context.eval));
    Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
}

fn shown(work: &DdlTransaction<'_>, source: DataType, target: DataType) -> String {
    format!("cast from type {} to type {}", source.name(work.context.eval), target.name(work.context.eval))
}

pub(crate) fn create(work: &mut DdlTransaction<'_>, statement: &CreateCast) -> Result<()> {
    let (source, target) = own_types(work, &statement.from, &statement.to)?;
    for (side, data_type) in [("source", source), ("target", target)] {
        work.require_type_usage(data_type)?;
        if data_type.category() == Category::Pseudo && !data_type.is_composite() || data_type.is_unknown() {
            let message = format!("{side} data type {} is a pseudo-type", data_type.builtin_name());
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        if data_type.is_domain() {
            work.warning_of(
                SqlState::WRONG_OBJECT_TYPE,
                format!("cast will be ignored because the {side} data type is a domain"),
            );
        }
    }
    let method = match &statement.method {
        ast::CastMethod::Function(signature) => CastMethod::Function(function(work, signature, source, target)?),
        ast::CastMethod::Text => CastMethod::Text,
        ast::CastMethod::Binary => require_same_form(work, source, target).map(|()| CastMethod::Binary)?,
    };
    if source == target {
        return Err(invalid("source data type and target data type are the same"));
    }
    let context = match statement.implicit {
        None => CastContext::Explicit,
        Some(false) => CastContext::Assignment,
        Some(true) => CastContext::Implicit,
    };
    let cast = Cast { oid: 0, source, target, method, context };
    // A cast has no schema. It is temporary if an object that it uses is, and those have the highest OIDs.
    let newest_used = cast.edges().iter().filter_map(|(_, dependency)| dependency.object()).max().unwrap_or(0);
    let space = if is_temporary_oid(newest_used) { newest_used } else { alluvium_catalog::PG_CATALOG_OID };
    work.lock_name(space, &format!("{}::{}", source.declared_oid(), target.declared_oid()))?;
    // Conversions through text are implied, and have no entry.
    let is_string = |of: DataType| of.category() == Category::String;
    let is_builtin = source.custom == 0
        && target.custom == 0
        && !source.array
        && cast_context(source, target)
            .is_some_and(|context| context == CastContext::Implicit || !is_string(source) && !is_string(target));
    if is_builtin || work.catalog.casts().any(|cast| (cast.source, cast.target) == (source, target)) {
        return Err(SqlError::new(
            SqlState::DUPLICATE_OBJECT,
            format!("{} already exists", shown(work, source, target)),
        ));
    }
    let oid = work.allocate_oid_in(newest_used)?;
    work.put(Object::Cast(Cast { oid, ..cast }))
}

/// Validates a cast WITHOUT FUNCTION. Its result in PostgreSQL depends on PostgreSQL's storage formats, so this fails
/// with 0A000 unless both types are stored as text.
fn require_same_form(work: &DdlTransaction<'_>, source: DataType, target: DataType) -> Result<()> {
    work.current_role()?.require_superuser("must be superuser to create a cast WITHOUT FUNCTION")?;
    let either = |is_meant: fn(DataType) -> bool| is_meant(source) || is_meant(target);
    let is_text = |of: DataType| {
        matches!(of.base, BaseType::Text | BaseType::Varchar | BaseType::Citext | BaseType::Json | BaseType::Xml)
    };
    Err(match () {
        () if source.length() != target.length() => {
            invalid("source and target data types are not physically compatible")
        }
        () if either(|of| of.is_composite()) => invalid("composite data types are not binary-compatible"),
        () if either(|of| of.array) => invalid("array data types are not binary-compatible"),
        () if either(|of| of.is_domain()) => invalid("domain data types must not be marked binary-compatible"),
        () if either(|of| of.base == BaseType::Enum) => invalid("enum data types are not binary-compatible"),
        () if is_text(source) && is_text(target) => return Ok(()),
        () => SqlError::unsupported(format!("a {} WITHOUT FUNCTION", shown(work, source, target)))
            .with_hint("Use WITH INOUT, or a function."),
    })
}

/// The function of a new cast.
fn function(
    work: &mut DdlTransaction<'_>,
    signature: &RoutineSignature,
    source: DataType,
    target: DataType,
) -> Result<Oid> {
    let oid = match work.find_routine(ObjectKind::Function, signature)? {
        Found::Defined(found) if found.kind != RoutineKind::Function => {
            return Err(invalid("cast function must be a normal function"));
        }
        Found::Defined(found) if found.returns_set => return Err(invalid("cast function must not return a set")),
        Found::Defined(found) => found.oid,
        Found::Builtin(oid) => oid,
    };
    let function =
        work.catalog.scalar_function(oid).ok_or_else(|| SqlError::unsupported("a cast by this built-in function"))?;
    let is_text = |of: DataType| of == DataType::TEXT || of == DataType::VARCHAR;
    let fits = |from: DataType, to: DataType| from.same_type(to) || is_text(from) && is_text(to);
    let problem = match function.args() {
        [] | [_, _, _, _, ..] => "cast function must take one to three arguments",
        [first, ..] if !fits(source, *first) && !first.base.is_polymorphic() => {
            "argument of cast function must match or be binary-coercible from source data type"
        }
        [_, second, ..] if *second != DataType::INT4 => "second argument of cast function must be type integer",
        [_, _, third] if *third != DataType::BOOL => "third argument of cast function must be type boolean",
        _ if !fits(function.signature().result, target) => {
            "return data type of cast function must match or be binary-coercible to target data type"
        }
        _ => return work.use_function(oid).map(|()| oid),
    };
    Err(invalid(problem))
}

/// Looks up and locks the user-defined cast that `object` names. The current role must own one of its types.
pub(crate) fn lock(work: &mut DdlTransaction<'_>, object: &ObjectAddress) -> Result<Oid> {
    let ObjectAddress::Cast { from, to } = object else {
        return Err(SqlError::internal(format!("a cast is expected, not {object:?}")));
    };
    let (source, target) = own_types(work, from, to)?;
    let found = work.catalog.casts().find(|cast| (cast.source, cast.target) == (source, target)).map(|cast| cast.oid);
    let missing =
        || SqlError::new(SqlState::UNDEFINED_OBJECT, format!("{} does not exist", shown(work, source, target)));
    let oid = found.ok_or_else(missing)?;
    work.lock(oid, TableLockMode::AccessExclusive)?;
    work.refresh().map(|()| oid)
}

/// The cast that a DROP names, locked.
pub(crate) fn find_root(
    work: &mut DdlTransaction<'_>,
    object: &ObjectAddress,
    if_exists: bool,
) -> Result<Option<Target>> {
    match lock(work, object) {
        Err(error) if if_exists => work.skip_missing(error),
        found => found.map(|oid| Some(Target::Cast(oid))),
    }
}

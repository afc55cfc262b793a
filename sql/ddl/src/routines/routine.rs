//! DDL common to functions, procedures and aggregates: lookup by signature, DROP, RENAME, SET SCHEMA and OWNER.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::security::acl::{Securable, grants_of_new_owner};
use alluvium_catalog::{Catalog, Function, Oid, RoutineKind, system};
use alluvium_syntax::ast::{ObjectAction, ObjectAddress, ObjectKind, RoutineSignature};
use alluvium_types::DataType;

use super::signature::{as_written, mode_of};
use crate::drop::Target;
use crate::transaction::{DdlTransaction, QualifiedName, qualified};

/// The routine that a signature names.
pub(crate) enum Found {
    Defined(Arc<Function>),
    /// A built-in function, by OID.
    Builtin(Oid),
}

/// The signature in the address of a routine.
pub(crate) fn signature_of(object: &ObjectAddress) -> Result<&RoutineSignature> {
    match object {
        ObjectAddress::Routine(signature) => Ok(signature),
        other => Err(SqlError::internal(format!("a routine is expected, not {other:?}"))),
    }
}

/// Whether a statement about this kind of object can mean the routine.
fn is_of_kind(function: &Function, kind: ObjectKind) -> bool {
    match kind {
        ObjectKind::Function => function.kind != RoutineKind::Procedure,
        ObjectKind::Procedure => function.kind == RoutineKind::Procedure,
        ObjectKind::Aggregate => function.kind == RoutineKind::Aggregate,
        _ => true,
    }
}

/// Whether a built-in extension has a function with the schema, the name and the argument types of `function`. Calls would find only the
/// built-in one.
pub(crate) fn has_built_in_signature(catalog: &Catalog, function: &Function) -> bool {
    let types = Vec::from_iter(function.argument_types().iter().map(|input| input.declared_oid()));
    system::function_by_signature(&function.name, &types)
        .is_some_and(|oid| catalog.built_in_functions_in(function.schema).any(|own| own == oid))
}

/// Returns the error for a second routine of one signature (42723).
pub(crate) fn duplicate_routine(name: &str) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_FUNCTION, format!("function \"{name}\" already exists with same argument types"))
}

impl DdlTransaction<'_> {
    /// Finds the routine with a signature. Fails with 42883 if there is none, with 42725 if the signature is ambiguous,
    /// and with 42809 if the routine is of another kind.
    pub fn find_routine(&mut self, kind: ObjectKind, signature: &RoutineSignature) -> Result<Found> {
        let name = qualified(&signature.name.0, self)?;
        self.require_named_schema(&signature.name.0)?;
        self.require_usage(&name)?;
        let noun = if kind == ObjectKind::Routine { "function".to_owned() } else { kind.noun() };
        let Some(written) = &signature.parameters else { return self.only_routine(kind, &name, &noun) };
        let mut inputs = Vec::new();
        let mut all = Vec::new();
        for parameter in written.iter().chain(&signature.ordered) {
            let data_type = self.address_type(&parameter.data_type, parameter.of_column)?;
            inputs.extend(mode_of(parameter).is_input().then_some(data_type));
            all.push(data_type);
        }
        let catalog = &self.catalog;
        let schema = name.schema.as_deref();
        let path = self.context.search_path;
        let visible = catalog.visible_functions(schema, &name.name, path);
        // The output parameters of a procedure may be listed without their mode.
        let by_all_parameters = || {
            let has_all =
                |function: &Function| function.parameters.iter().map(|it| it.data_type).eq(all.iter().copied());
            let found = visible.functions.iter().copied().find(|it| it.kind == RoutineKind::Procedure && has_all(it));
            found.filter(|_| kind != ObjectKind::Function && written.iter().all(|parameter| parameter.mode.is_none()))
        };
        let by_inputs = catalog.function_with_arguments(schema, &name.name, &inputs, path);
        if by_inputs
            .zip(by_all_parameters())
            .is_some_and(|(one, other)| one.oid != other.oid && one.schema == other.schema)
        {
            let message = format!("{} name \"{name}\" is not unique", kind.noun());
            return Err(SqlError::new(SqlState::AMBIGUOUS_FUNCTION, message));
        }
        let shown: Vec<String> = inputs.iter().map(|input| input.name(self.context.eval)).collect();
        let shown = if kind == ObjectKind::Aggregate && shown.is_empty() { "*".to_owned() } else { shown.join(", ") };
        let oids: Vec<Oid> = inputs.iter().map(|input| DataType::oid(*input)).collect();
        let message = match by_inputs.or_else(by_all_parameters) {
            Some(found) if is_of_kind(found, kind) => return Ok(Found::Defined(Arc::clone(found))),
            Some(_) if kind == ObjectKind::Aggregate => format!("function {name}({shown}) is not an aggregate"),
            Some(_) => format!("{name}({shown}) is not a {noun}"),
            None => {
                // No call can name the input and output functions of an extension's types, but dumps grant on them.
                let is_in_schema = |oid: &Oid| {
                    let named = schema.and_then(|schema| catalog.schema_oid(schema));
                    named.is_some_and(|named| catalog.built_in_functions_in(named).any(|own| own == *oid))
                };
                let builtin = system::function_by_signature(&name.name, &oids)
                    .filter(|oid| visible.builtins_at.is_some() || is_in_schema(oid));
                let message = format!("{noun} {name}({shown}) does not exist");
                return builtin.map(Found::Builtin).ok_or_else(|| SqlError::new(SqlState::UNDEFINED_FUNCTION, message));
            }
        };
        Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
    }

    /// Looks up a routine that is named without an argument list.
    fn only_routine(&self, kind: ObjectKind, name: &QualifiedName, noun: &str) -> Result<Found> {
        let visible = self.catalog.visible_functions(name.schema.as_deref(), &name.name, self.context.search_path);
        let found: Vec<_> = visible.functions.into_iter().filter(|function| is_of_kind(function, kind)).collect();
        let builtin = visible
            .builtins_at
            .filter(|_| kind != ObjectKind::Procedure)
            .map(|_| system::function_by_name(&name.name, &name.name));
        let builtin = builtin
            .filter(|found| found.as_ref().err().is_none_or(|error| error.state() == SqlState::AMBIGUOUS_FUNCTION));
        match (found.as_slice(), builtin) {
            ([], None) => {
                let article = if kind == ObjectKind::Aggregate { "an" } else { "a" };
                let message = format!("could not find {article} {noun} named \"{name}\"");
                Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message))
            }
            ([], Some(Ok(oid))) => Ok(Found::Builtin(oid)),
            ([first, hidden @ ..], None) if hidden.iter().all(|other| other.takes(&first.argument_types())) => {
                Ok(Found::Defined(Arc::clone(first)))
            }
            _ => {
                let noun = kind.noun();
                Err(SqlError::new(SqlState::AMBIGUOUS_FUNCTION, format!("{noun} name \"{name}\" is not unique"))
                    .with_hint(format!("Specify the argument list to select the {noun} unambiguously.")))
            }
        }
    }

    /// Looks up a user-defined routine, and locks it if `check` succeeds.
    pub fn lock_function(
        &mut self,
        kind: ObjectKind,
        signature: &RoutineSignature,
        mode: TableLockMode,
        check: impl Fn(&Self, &Function) -> Result<()>,
    ) -> Result<Arc<Function>> {
        loop {
            let Found::Defined(found) = self.find_routine(kind, signature)? else {
                return Err(SqlError::unsupported("changing a built-in function"));
            };
            check(self, &found)?;
            self.lock(found.oid, mode)?;
            self.refresh()?;
            match self.catalog.function(found.oid) {
                Some(again) if (again.schema, &again.name, again.owner) == (found.schema, &found.name, found.owner) => {
                    return Ok(Arc::clone(again));
                }
                _ => {}
            }
        }
    }

    /// Looks up and locks a routine, which the current role must own.
    pub fn lock_own_function(
        &mut self,
        kind: ObjectKind,
        signature: &RoutineSignature,
        mode: TableLockMode,
    ) -> Result<Arc<Function>> {
        self.lock_function(kind, signature, mode, |work, found| {
            work.require_owner(found.owner, &kind.noun(), &signature.name.0.dotted())
        })
    }

    /// 42501 unless the current role owns an object or its schema.
    pub fn require_may_drop(&self, owner: Oid, schema: Oid, kind: &str, name: &str) -> Result<()> {
        let owns_schema =
            self.catalog.schema(schema).is_some_and(|it| self.catalog.acts_as(self.context.role, it.owner));
        if owns_schema { Ok(()) } else { self.require_owner(owner, kind, name) }
    }

    /// Changes the owner of a routine, also in its access control list.
    pub fn give_function(&mut self, function: &Function, owner: Oid) -> Result<()> {
        let privileges = grants_of_new_owner(Securable::Function, &function.privileges, function.owner, owner);
        self.put(Object::Function(Function { owner, privileges, ..function.clone() }))
    }

    /// For DROP IF EXISTS, turns an error about a missing component of the object's name or signature into a notice.
    pub fn skip_missing(&self, error: SqlError) -> Result<Option<Target>> {
        let states = [SqlState::UNDEFINED_OBJECT, SqlState::INVALID_SCHEMA_NAME, SqlState::UNDEFINED_FUNCTION];
        if !states.contains(&error.state()) {
            return Err(error);
        }
        self.notice(SqlState::SUCCESSFUL_COMPLETION, format!("{}, skipping", error.message()));
        Ok(None)
    }
}

/// The routine that a DROP names, locked.
pub(crate) fn find_root(
    work: &mut DdlTransaction<'_>,
    kind: ObjectKind,
    object: &ObjectAddress,
    if_exists: bool,
) -> Result<Option<Target>> {
    let signature = signature_of(object)?;
    match work.find_routine(kind, signature) {
        Err(error) if if_exists && error.state() == SqlState::UNDEFINED_FUNCTION => {
            let inputs = signature.parameters.iter().flatten().filter(|parameter| mode_of(parameter).is_input());
            let types: Vec<String> =
                inputs.chain(&signature.ordered).map(|input| as_written(&input.data_type)).collect();
            let message = format!("{} {}({}) does not exist", kind.noun(), signature.name.0.dotted(), types.join(","));
            work.skip_missing(SqlError::new(error.state(), message))
        }
        Err(error) if if_exists => work.skip_missing(error),
        Err(error) => Err(error),
        Ok(Found::Builtin(oid)) => {
            let shown = system::function_signature(oid).unwrap_or_default();
            let message = format!("cannot drop function {shown} because it is required by the database system");
            Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message))
        }
        Ok(Found::Defined(found)) if kind == ObjectKind::Function && found.kind == RoutineKind::Aggregate => {
            Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is an aggregate function", found.name))
                .with_hint("Use DROP AGGREGATE to drop aggregate functions."))
        }
        Ok(Found::Defined(found)) if let Some(whole) = found.constructed_type() => {
            Err(work.part_of_type(&work.describe(Target::Function(found.oid)), whole))
        }
        Ok(Found::Defined(_)) => {
            let check = |work: &DdlTransaction<'_>, it: &Function| {
                work.require_may_drop(it.owner, it.schema, &kind.noun(), &signature.name.0.dotted())
            };
            Ok(Some(Target::Function(work.lock_function(kind, signature, TableLockMode::AccessExclusive, check)?.oid)))
        }
    }
}

/// RENAME TO, SET SCHEMA and OWNER TO.
pub(crate) fn alter(
    work: &mut DdlTransaction<'_>,
    kind: ObjectKind,
    object: &ObjectAddress,
    action: &ObjectAction,
) -> Result<()> {
    let old = work.lock_own_function(kind, signature_of(object)?, TableLockMode::AccessExclusive)?;
    let mut new = Function::clone(&old);
    match action {
        ObjectAction::Rename(to) => {
            work.catalog.require_schema_privilege(
                work.context.role,
                old.schema,
                alluvium_catalog::Privilege::Create,
            )?;
            new.name.clone_from(&to.name);
        }
        ObjectAction::SetSchema(schema) if work.catalog.schema_oid(&schema.name) == Some(old.schema) => return Ok(()),
        ObjectAction::SetSchema(schema) => {
            new.schema =
                work.creation_schema(&QualifiedName { schema: Some(schema.name.clone()), name: old.name.clone() })?;
        }
        ObjectAction::Owner(role) => {
            let owner = work.role(role)?.oid;
            if owner != old.owner {
                work.require_new_owner(owner, old.schema)?;
            }
            return work.give_function(&old, owner);
        }
        _ => return Err(SqlError::unsupported("DEPENDS ON EXTENSION")),
    }
    work.lock_name(new.schema, &format!("{}()", new.name))?;
    let types = new.argument_types();
    if work.catalog.functions_in(new.schema, &new.name).iter().any(|other| other.takes(&types))
        || has_built_in_signature(&work.catalog, &new)
    {
        let types: Vec<String> = types.iter().map(|data_type| data_type.name(work.context.eval)).collect();
        let schema = work.catalog.schema_name(new.schema).unwrap_or_default();
        let message = format!("function {}({}) already exists in schema \"{schema}\"", new.name, types.join(", "));
        return Err(SqlError::new(SqlState::DUPLICATE_FUNCTION, message));
    }
    work.put(Object::Function(new))
}

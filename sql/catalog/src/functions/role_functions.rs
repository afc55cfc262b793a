//! The functions that reach the catalog: `current_user`, `current_setting`, `has_table_privilege` and others.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::Datum;
use alluvium_types::functions::CatalogFunction as F;
use alluvium_types::functions::framework::define::{oid, string};

use super::information_functions::Call;
use crate::Oid;
use crate::reach::{CatalogContext, ReachesCatalog};
use crate::security::acl::Securable;

/// Calls a function with arguments that match its signature.
pub(crate) fn call(function: F, args: &[Datum], context: &CatalogContext<'_>) -> Result<Datum> {
    if args.iter().any(Datum::is_null) {
        return Ok(Datum::Null);
    }
    let caller = context.caller()?;
    // Any other name for a dropped role could pass a policy.
    let name_of = |role: Oid| match caller.catalog()?.role(role) {
        Some(found) => Ok(Datum::text(&found.name)),
        None => Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("invalid role OID: {role}"))),
    };
    let ask = |question: &dyn Fn(Call<'_>) -> Result<Datum>| {
        question(Call {
            catalog: &*caller.catalog()?,
            search_path: &context.search_path(),
            caller: caller.current_role(),
        })
    };
    let on = |kind: Securable| ask(&|call| call.has_privilege(function.name(), kind, false, args));
    match function {
        F::CurrentUser | F::CurrentRole | F::User => name_of(caller.current_role()),
        F::SessionUser => name_of(caller.session_role()),
        F::AlluviumInvoker => name_of(caller.invoker()),
        F::CurrentDatabase | F::CurrentCatalog => Ok(Datum::text(caller.database_name())),
        F::CurrentSetting if matches!(args, [_, Datum::Bool(true)]) => {
            Ok(caller.setting_if_known(string(&args[0])?)?.map_or(Datum::Null, Datum::text))
        }
        F::CurrentSetting => caller.setting(string(&args[0])?).map(Datum::text),
        F::PgGetUserbyid => {
            let role = oid(&args[0])?;
            let name = caller.catalog()?.role(role).map(|found| found.name.clone());
            Ok(Datum::text(name.unwrap_or_else(|| format!("unknown (OID={role})"))))
        }
        F::RowSecurityActive => ask(&|call| {
            let table = match &args[0] {
                Datum::Text(name) => call.relation(name)?,
                other => oid(other)?,
            };
            let table = call.catalog.table(table);
            Ok(Datum::Bool(table.is_some_and(|table| call.catalog.is_subject_to_policies(call.caller, table))))
        }),
        F::PgHasRole => ask(&|call| call.has_role(args)),
        F::HasTablePrivilege => on(Securable::Relation),
        F::HasAnyColumnPrivilege => on(Securable::Column),
        F::HasColumnPrivilege => ask(&|call| call.has_privilege(function.name(), Securable::Column, true, args)),
        F::HasSequencePrivilege => on(Securable::Sequence),
        F::HasDatabasePrivilege => on(Securable::Database),
        F::HasFunctionPrivilege | F::HasTypePrivilege | F::HasTablespacePrivilege | F::HasLanguagePrivilege => {
            ask(&|call| call.has_fixed_privilege(function, args, context))
        }
    }
}

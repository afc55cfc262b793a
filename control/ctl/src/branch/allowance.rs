//! `alluvium ctl branch allow` and `disallow`: the roles that a branch admits, and the stores to which it may write.

use alluvium_control::admin::{Allowed, Branch};
use alluvium_process::{CommandError, command_error};
use axum::http::Method;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;

use super::path;
use crate::api::Api;
use crate::output::{row, table};

/// The options that name roles and stores.
#[derive(Args)]
pub struct AllowArguments {
    /// Role that may log in to the branch besides the superusers of main. Repeat the option for several roles.
    #[arg(long, value_name = "ROLE", value_parser = NonEmptyStringValueParser::new())]
    user: Vec<String>,
    /// All roles may log in, with the privileges that they have in the branch.
    #[arg(long)]
    all_roles: bool,
    /// Named store in which the branch may create objects. It never replaces those of main. Repeat the option for several stores.
    #[arg(long, value_name = "STORE")]
    write_store: Vec<String>,
}

impl From<AllowArguments> for Allowed {
    fn from(given: AllowArguments) -> Allowed {
        Allowed { roles: given.user, all_roles: given.all_roles, writable_stores: given.write_store }
    }
}

/// Adds to the allowance of a branch, and prints all of it.
pub(super) async fn allow(name: &str, added: &Allowed, api: &Api) -> Result<(), CommandError> {
    let branch = match added.is_any() {
        true => api.call(Method::POST, &format!("{}/allowed:add", path(name)), added).await?,
        false => api.get(&path(name)).await?,
    };
    show(branch, api);
    Ok(())
}

/// Removes from the allowance of a branch, and prints the rest.
pub(super) async fn disallow(name: &str, removed: &Allowed, api: &Api) -> Result<(), CommandError> {
    if !removed.is_any() {
        return Err(command_error!("give --user, --all-roles or --write-store"));
    }
    show(api.call(Method::POST, &format!("{}/allowed:remove", path(name)), removed).await?, api);
    Ok(())
}

fn show(branch: Branch, api: &Api) {
    api.output.show(&branch.allowed.unwrap_or_default(), |allowed| {
        let all = allowed.all_roles.then(|| row!["logins", "(all roles)"]);
        let roles = allowed.roles.iter().map(|role| row!["logins", role]);
        let stores = allowed.writable_stores.iter().map(|store| row!["writes", store]);
        table(&["allowed", "role or store"], all.into_iter().chain(roles).chain(stores));
    });
}

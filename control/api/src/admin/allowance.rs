//! The roles that a branch admits and the stores to which it may write, over HTTP.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_cluster::branches::allowance::{Allowance, MAX_NAMED_ROLES};
use alluvium_cluster::{BranchStatus, Refusal, RefusalKind};
use async_trait::async_trait;
use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State};
use axum::http::HeaderMap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::branches::{MAIN, body};
use super::error::ErrorBody;
use super::query::Query;
use super::resource::Branch;
use super::{Admin, Answer, Scope, Shared, openapi};

/// The roles that a branch admits besides the superusers of `main`, and the named stores to which it may write.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Allowed {
    /// The admitted roles. One that is renamed, or dropped and created again, must be named again.
    pub roles: Vec<String>,
    /// Whether all roles are admitted.
    pub all_roles: bool,
    /// The stores in which the branch may create objects, and replace its own.
    pub writable_stores: Vec<String>,
}

impl Allowed {
    /// Converts a stored allowance to its resource. Returns `None` if nothing is allowed.
    pub(super) fn of(allowance: Allowance) -> Option<Allowed> {
        let Allowance { all_roles, roles, stores } = allowance;
        let writable_stores = stores.into_keys().collect();
        Some(Allowed { roles: roles.into_keys().collect(), all_roles, writable_stores }).filter(Allowed::is_any)
    }

    /// Returns whether any role or store is named.
    pub fn is_any(&self) -> bool {
        *self != Allowed::default()
    }
}

/// The way to the catalogs of branches.
#[async_trait]
pub trait RoleLookup: Send + Sync {
    /// Returns the OIDs of those of the roles that exist in a branch. This may start the branch's compute.
    async fn role_oids(&self, branch: &str, names: &[String]) -> Result<BTreeMap<String, u32>, ErrorBody>;
}

fn not_found(message: String) -> ErrorBody {
    Refusal::new(RefusalKind::NotFound, message).into()
}

impl Admin {
    /// Adds to the allowance of a branch. Fails without a change if a role or a store does not exist.
    pub(super) async fn allow(&self, branch: &BranchStatus, wanted: &Allowed) -> Result<(), ErrorBody> {
        let roles = self.identify(&branch.name, &wanted.roles).await?;
        let mut added = Allowance { all_roles: wanted.all_roles, roles, stores: BTreeMap::new() };
        for name in &wanted.writable_stores {
            let found = self.storage.store(name).await?.filter(|store| store.bucket.is_some());
            let store = found.ok_or_else(|| not_found(format!("there is no store {name:?}")))?;
            added.stores.insert(store.name, store.created_us);
        }
        Ok(self.storage.change_allowance(&branch.number.to_string(), |allowance| allowance.add(&added)).await?)
    }

    /// Returns the OIDs that the roles have in `main`, and those in the branch wherever its own roles can log in.
    async fn identify(&self, branch: &str, names: &[String]) -> Result<BTreeMap<String, BTreeSet<u32>>, ErrorBody> {
        if names.is_empty() {
            return Ok(BTreeMap::new());
        }
        if names.len() > MAX_NAMED_ROLES {
            return Err(ErrorBody::invalid(format!("at most {MAX_NAMED_ROLES} roles can be named for a branch")));
        }
        let elsewhere = || ErrorBody::invalid("this port cannot look up roles: use that of `alluvium control`");
        let lookup = self.roles.as_ref().ok_or_else(elsewhere)?;
        let in_main = lookup.role_oids(MAIN, names).await?;
        let (instances, _) = self.computes.instances().await?;
        let has_instance = instances.iter().any(|instance| instance.branch_name == branch);
        let in_branch = match has_instance || names.iter().any(|name| !in_main.contains_key(name)) {
            true => lookup.role_oids(branch, names).await?,
            false => BTreeMap::new(),
        };
        let identified = |name: &String| {
            let oids: BTreeSet<u32> = in_main.get(name).into_iter().chain(in_branch.get(name)).copied().collect();
            match oids.is_empty() {
                true => Err(not_found(format!("there is no role {name:?}"))),
                false => Ok((name.clone(), oids)),
            }
        };
        names.iter().map(identified).collect()
    }
}

/// Admits further roles to a branch, or lets it write to further stores. It takes effect at once.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/branches/{branch}/allowed:add",
    params(("cluster" = String, Path), ("branch" = String, Path)),
    request_body = Allowed, responses((status = 200, body = Branch), openapi::Failures))]
pub(super) async fn add_allowed(
    State(admin): Shared,
    Path((cluster, branch)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    bytes: Bytes,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    Query::parse_immediate(query.as_deref(), &[])?;
    let wanted: Allowed = body(&bytes)?;
    let found = admin.storage.branch(&branch).await?;
    admin.allow(&found, &wanted).await?;
    admin.answer_branch(&found).await
}

/// Takes back what `allowed:add` has allowed. Fails for anything that is not listed. Open sessions go on.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/branches/{branch}/allowed:remove",
    params(("cluster" = String, Path), ("branch" = String, Path)),
    request_body = Allowed, responses((status = 200, body = Branch), openapi::Failures))]
pub(super) async fn remove_allowed(
    State(admin): Shared,
    Path((cluster, branch)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    bytes: Bytes,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    Query::parse_immediate(query.as_deref(), &[])?;
    let removed: Allowed = body(&bytes)?;
    let found = admin.storage.branch(&branch).await?;
    // A mistyped name, or a role that is still admitted, must not look like a success.
    let present = admin.storage.allowance(found.id()).await?;
    if present.all_roles && !removed.all_roles && !removed.roles.is_empty() {
        return Err(ErrorBody::invalid(format!("branch {:?} admits all roles: take that back first", found.name)));
    }
    let roles = removed.roles.iter().filter(|name| !present.roles.contains_key(*name));
    let stores = removed.writable_stores.iter().filter(|name| !present.stores.contains_key(*name));
    if let Some(name) = roles.chain(stores).next() {
        return Err(not_found(format!("{name:?} has not been named for branch {:?}", found.name)));
    }
    let remove = |allowance: &mut Allowance| {
        allowance.all_roles &= !removed.all_roles;
        allowance.roles.retain(|name, _| !removed.roles.contains(name));
        allowance.stores.retain(|name, _| !removed.writable_stores.contains(name));
    };
    admin.storage.change_allowance(&found.number.to_string(), remove).await?;
    admin.answer_branch(&found).await
}

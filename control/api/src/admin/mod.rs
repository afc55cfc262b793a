//! The admin API: instances and operations on them, over HTTP with JSON, in the shape that AlloyDB's users know.
//!
//! Each change is an operation that the cluster remembers (see [`alluvium_cluster::instances::operation`]), so that any process that serves this
//! API can tell its state, and none has to stay alive for it.

mod access;
mod allowance;
mod audit;
mod backup_resources;
mod backups;
mod branches;
mod connection_string;
mod deleted;
mod error;
mod limits;
mod memory;
mod openapi;
mod processes;
mod query;
mod resource;
mod restart;
mod restore_points;
mod retention;
mod stores;
#[cfg(test)]
mod tests;
mod write_stop;

use std::sync::Arc;

pub(crate) use access::as_caller;
pub use access::{Access, CurrentAccess, InvalidTokens, Scope, Token, as_owner};
pub use allowance::{Allowed, RoleLookup};
use alluvium_cluster::{AutoScaling, Computes, Instance, InstanceType, Operation, Progress, Request, Storage, Verb};
use axum::Router;
use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::{delete, get, post, put};
pub use backup_resources::{
    BackupJob, BackupResource, BackupRetentionChange, BackupVerification, BackupsResource, DeletedBackupResource,
    RegionalStandby,
};
pub use backups::{
    Archive, ArchivedBranch, BackupRetentionRequest, DisasterRecovery, DisasterRecoveryRequest, RecoveredBranch,
};
pub(crate) use branches::Creation;
pub use branches::{RestoreRequest, Restored, percent_encoded};
pub use deleted::{DeletedResource, DeletedResources, UndeleteRequest, Undeleted};
pub use error::{ErrorAnswer, ErrorBody};
pub use limits::BranchLimits;
pub use memory::{CacheNode, CacheNodes, Resize};
pub(crate) use openapi::Failures;
pub use openapi::{Branches, Clusters, Instances, document};
pub use processes::{RunningProcess, RunningProcesses};
use query::Query;
pub(crate) use query::decoded;
pub use resource::{
    AutoScalingConfig, Availability, Branch, Cluster, InstanceResource, Node, OperationMetadata, OperationResource,
    PageServer, ReadPoolConfig, Retention,
};
pub use restart::Restart;
pub use restore_points::{RestorePoint, RestorePoints};
pub use retention::{Lease, Leases, LostHistory, RetentionChange, RetentionEffect, RetentionPolicy};
use serde::Serialize;
pub use stores::{Store, StoreRequest, Stores};

/// Page that shows the OpenAPI document.
const REFERENCE: &str = include_str!("reference.html");

/// State of the admin API.
pub struct Admin {
    /// The name of the only cluster.
    pub cluster: String,
    /// The cluster's computes.
    pub computes: Arc<Computes>,
    /// The cluster's branches and page servers.
    pub storage: Arc<Storage>,
    /// The cluster's archive and backups.
    pub backups: Arc<alluvium_backup::Service>,
    pub access: Access,
    /// The `host:port` at which clients reach the primary of `main`. With `None`, the address that the compute
    /// advertises is used.
    pub write_address: Option<String>,
    /// The queue of requests to restart a branch, if this process runs the computes of all branches.
    pub restarts: Option<tokio::sync::mpsc::Sender<Restart>>,
    /// The way to the roles of branches, if this process has a console.
    pub roles: Option<Arc<dyn RoleLookup>>,
}

type Shared = State<Arc<Admin>>;
type Answer = Result<Response, ErrorBody>;

/// Every route of the API.
pub fn router(admin: Admin) -> Router {
    let admin = Arc::new(admin);
    Router::new()
        .route("/v1/openapi.json", get(|| std::future::ready(json(&document()))))
        .route("/v1/reference", get(|| std::future::ready(Html(REFERENCE))))
        .route("/v1/clusters", get(list_clusters))
        .route("/v1/clusters/{cluster}", get(get_cluster))
        .route("/v1/clusters/{cluster}/instances", get(list_instances).post(create_instance))
        .route(
            "/v1/clusters/{cluster}/instances/{instance}",
            get(get_instance).patch(update_instance).delete(delete_instance).post(order),
        )
        .route("/v1/clusters/{cluster}/branches", get(branches::list_branches).post(branches::create_branch))
        .route(
            "/v1/clusters/{cluster}/branches/{branch}",
            get(branches::get_branch)
                .patch(branches::update_branch)
                .delete(branches::delete_branch)
                .post(branches::restore_branch),
        )
        .route("/v1/clusters/{cluster}/branches/{branch}/commits/{time}", get(branches::get_commit))
        .route("/v1/clusters/{cluster}/branches/{branch}/allowed:add", post(allowance::add_allowed))
        .route("/v1/clusters/{cluster}/branches/{branch}/allowed:remove", post(allowance::remove_allowed))
        .route("/v1/clusters/{cluster}/branches/{branch}/limits", put(limits::set_limits))
        .route("/v1/clusters/{cluster}/branches/{branch}/retention", put(retention::set_retention))
        .route(
            "/v1/clusters/{cluster}/branches/{branch}/protection",
            put(branches::protect_branch).delete(branches::unprotect_branch),
        )
        .route("/v1/clusters/{cluster}/retention", get(retention::get_policy).patch(retention::change_policy))
        .route("/v1/clusters/{cluster}/deleted/{collection}", get(deleted::list_deleted))
        .route("/v1/clusters/{cluster}/deleted/{collection}/{id}", post(deleted::undelete).delete(deleted::purge))
        .route("/v1/clusters/{cluster}/branches/{branch}/leases", get(retention::list_leases))
        .route(
            "/v1/clusters/{cluster}/branches/{branch}/leases/{lease}",
            put(retention::put_lease).delete(retention::delete_lease),
        )
        .route(
            "/v1/clusters/{cluster}/restorePoints",
            get(restore_points::list_restore_points).post(restore_points::create_restore_point),
        )
        .route("/v1/clusters/{cluster}/restorePoints/{restorePoint}", delete(restore_points::delete_restore_point))
        .route("/v1/clusters/{cluster}/stores", get(stores::list_stores))
        .route("/v1/clusters/{cluster}/stores/{store}", put(stores::put_store).delete(stores::delete_store))
        .route("/v1/clusters/{cluster}/processes", get(processes::list_processes))
        .route("/v1/clusters/{cluster}/tokenRotations", post(processes::record_rotation))
        .route("/v1/clusters/{cluster}/cacheNodes", get(memory::list_cache_nodes))
        .route(
            "/v1/clusters/{cluster}/cacheNodes/{node}",
            axum::routing::patch(memory::resize_cache_node).delete(memory::delete_cache_node),
        )
        .route("/v1/clusters/{cluster}/nodes/{node}", axum::routing::patch(memory::resize_node))
        .route("/v1/operations", get(list_operations))
        .route("/v1/operations/{operation}", get(get_operation))
        .merge(backups::routes())
        .route_layer(axum::middleware::from_fn_with_state(admin.clone(), write_stop::unless_stopped))
        .layer(axum::middleware::from_fn_with_state(admin.access.clone(), as_caller))
        .layer(axum::middleware::map_response(in_json))
        .with_state(admin)
}

/// Converts the router's own errors, such as a body that is too long, to the JSON format of all other errors.
pub(crate) async fn in_json(answer: Response) -> Response {
    let is_json = answer.headers().get(header::CONTENT_TYPE).is_some_and(|kind| kind == "application/json");
    let status = answer.status();
    if is_json || !(status.is_client_error() || status.is_server_error()) {
        return answer;
    }
    let reason = status.canonical_reason().unwrap_or("an error").to_lowercase();
    ErrorBody::new(status, &reason.to_uppercase().replace(' ', "_"), reason).into_response()
}

pub(crate) fn json(value: &impl Serialize) -> Response {
    let body = serde_json::to_vec(value).expect("texts, numbers and lists are JSON");
    ([(header::CONTENT_TYPE, "application/json")], body).into_response()
}

impl Admin {
    fn check(&self, headers: &HeaderMap, needed: Scope, cluster: &str) -> Result<(), ErrorBody> {
        self.access.check(headers, needed)?;
        match cluster == self.cluster {
            true => Ok(()),
            false => {
                let message = format!("there is no cluster {cluster:?}; this is {:?}", self.cluster);
                Err(ErrorBody::new(StatusCode::NOT_FOUND, "NOT_FOUND", message))
            }
        }
    }

    async fn cluster(&self, headers: &HeaderMap) -> Result<Cluster, ErrorBody> {
        let (instances, idle) = self.computes.instances().await?;
        let (_, servers) = self.storage.load().await?;
        let is_ready = instances.iter().all(|found| found.ready() == found.instance.wanted_nodes());
        Ok(Cluster {
            name: format!("clusters/{}", self.cluster),
            state: if is_ready { "READY" } else { "MAINTENANCE" }.to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            can_operate: self.access.check(headers, Scope::Operate).is_ok(),
            idle_nodes: idle.iter().map(Node::of).collect(),
            page_servers: servers.into_iter().map(PageServer::of).collect(),
        })
    }

    async fn show(&self, operation: &Operation, progress: &Progress) -> OperationResource {
        let instance = match operation.ended_us {
            Some(_) if operation.error.is_none() => self.computes.instance(&operation.instance).await.ok(),
            _ => None,
        };
        let instance = instance.map(|instance| InstanceResource::of(&self.cluster, &instance));
        OperationResource::of(&self.cluster, operation, progress, instance)
    }

    async fn begin(&self, request: &Request, query: &Query) -> Answer {
        let operation = self.computes.begin(request, query.validate_only).await?;
        if query.validate_only {
            let progress = Progress { ready: 0, wanted: 0, waits_for: String::new() };
            let shown = OperationResource::of(&self.cluster, &operation, &progress, None);
            // Nothing was begun that could be asked for.
            return Ok(json(&OperationResource { name: String::new(), done: true, ..shown }));
        }
        let (operation, progress) = self.computes.operation(&operation.id).await?;
        Ok(json(&self.show(&operation, &progress).await))
    }
}

fn request(verb: Verb, instance: &str, query: &Query) -> Request {
    Request {
        verb,
        instance: instance.to_owned(),
        wanted: None,
        etag: query.etag.clone(),
        request_id: query.request_id.clone(),
        node: None,
    }
}

fn body(bytes: &Bytes) -> Result<InstanceResource, ErrorBody> {
    serde_json::from_slice(bytes).map_err(|error| ErrorBody::invalid(format!("invalid request body: {error}")))
}

/// Lists the clusters. There is exactly one.
#[utoipa::path(get, path = "/v1/clusters", responses((status = 200, body = openapi::Clusters), openapi::Failures))]
async fn list_clusters(State(admin): Shared, headers: HeaderMap) -> Answer {
    admin.access.check(&headers, Scope::Read)?;
    Ok(json(&openapi::Clusters { clusters: vec![admin.cluster(&headers).await?] }))
}

/// Returns the cluster, with its idle computes and page servers.
#[utoipa::path(get, path = "/v1/clusters/{cluster}", params(("cluster" = String, Path)),
    responses((status = 200, body = Cluster), openapi::Failures))]
async fn get_cluster(State(admin): Shared, Path(cluster): Path<String>, headers: HeaderMap) -> Answer {
    admin.check(&headers, Scope::Read, &cluster)?;
    Ok(json(&admin.cluster(&headers).await?))
}

/// Lists the instances with their nodes.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/instances", params(("cluster" = String, Path)),
    responses((status = 200, body = openapi::Instances), openapi::Failures))]
async fn list_instances(State(admin): Shared, Path(cluster): Path<String>, headers: HeaderMap) -> Answer {
    admin.check(&headers, Scope::Read, &cluster)?;
    let (instances, _) = admin.computes.instances().await?;
    let instances = instances.iter().map(|found| InstanceResource::of(&admin.cluster, found)).collect();
    Ok(json(&openapi::Instances { instances }))
}

/// Returns an instance with its nodes.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/instances/{instance}",
    params(("cluster" = String, Path), ("instance" = String, Path)),
    responses((status = 200, body = InstanceResource), openapi::Failures))]
async fn get_instance(
    State(admin): Shared,
    Path((cluster, instance)): Path<(String, String)>,
    headers: HeaderMap,
) -> Answer {
    admin.check(&headers, Scope::Read, &cluster)?;
    let found = admin.computes.instance(&instance).await?;
    Ok(json(&InstanceResource::of(&admin.cluster, &found)))
}

/// Creates an instance. Idle computes join it immediately.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/instances", params(("cluster" = String, Path),
        ("instanceId" = String, Query, description = "The name of the new resource"), query::Common),
    request_body = InstanceResource, responses((status = 200, body = OperationResource), openapi::Failures))]
async fn create_instance(
    State(admin): Shared,
    Path(cluster): Path<String>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    bytes: Bytes,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    let query = Query::parse(query.as_deref(), &["instanceId"])?;
    let id = query.instance_id.clone().ok_or_else(|| ErrorBody::invalid("instanceId is missing"))?;
    let given = body(&bytes)?;
    let instance_type = given.instance_type.ok_or_else(|| ErrorBody::invalid("instanceType is missing"))?;
    let auto_scaling = auto_scaling(&given);
    let node_count = node_count(&given, instance_type)?.unwrap_or(auto_scaling.map_or(1, |limits| limits.min_nodes));
    let wanted = Instance::new(instance_type, given.branch.as_deref().unwrap_or("main"), node_count);
    let wanted = Instance { auto_scaling, suspend_after_seconds: suspend_after(&given), ..wanted };
    admin.begin(&Request { wanted: Some(wanted), ..request(Verb::Create, &id, &query) }, &query).await
}

/// Returns the autoscaling limits that a request gives a read pool, if any.
fn auto_scaling(given: &InstanceResource) -> Option<AutoScaling> {
    let limits = given.read_pool_config.as_ref()?.auto_scaling?;
    Some(AutoScaling { min_nodes: limits.min_node_count, max_nodes: limits.max_node_count })
}

/// Returns the suspend timeout of a request, in seconds. A timeout of zero means never, and gives `None`.
fn suspend_after(given: &InstanceResource) -> Option<u32> {
    given.suspend_timeout_seconds.filter(|seconds| *seconds > 0)
}

/// The number of nodes that a request gives, if it does.
fn node_count(given: &InstanceResource, instance_type: InstanceType) -> Result<Option<u32>, ErrorBody> {
    let of_type = match (instance_type, given.availability_type, &given.read_pool_config) {
        (InstanceType::Primary, availability, None) => Ok(availability.map(|availability| match availability {
            Availability::Zonal => 1,
            Availability::Regional => 2,
        })),
        (InstanceType::ReadPool, None, pool) => Ok(pool.as_ref().and_then(|pool| pool.node_count)),
        (InstanceType::Primary, ..) => Err(ErrorBody::invalid("readPoolConfig applies only to read pools")),
        (InstanceType::ReadPool, ..) => Err(ErrorBody::invalid("availabilityType applies only to primaries")),
    };
    match (of_type?, given.node_count) {
        (Some(_), Some(_)) => {
            Err(ErrorBody::invalid("nodeCount cannot be combined with availabilityType or readPoolConfig.nodeCount"))
        }
        (of_type, given) => Ok(of_type.or(given)),
    }
}

/// Updates an instance's number of nodes, autoscaling limits or suspend timeout. `PATCH
/// …/instances/pool?updateMask=readPoolConfig.nodeCount` scales a read pool.
#[utoipa::path(patch, path = "/v1/clusters/{cluster}/instances/{instance}",
    params(("cluster" = String, Path), ("instance" = String, Path),
        ("updateMask" = Option<String>, Query, description = "Comma-separated fields to update; by default all fields in the body"),
        query::Common),
    request_body = InstanceResource, responses((status = 200, body = OperationResource), openapi::Failures))]
async fn update_instance(
    State(admin): Shared,
    Path((cluster, id)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    bytes: Bytes,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    let mut query = Query::parse(query.as_deref(), &["updateMask"])?;
    let mut given = body(&bytes)?;
    let mut changes_scaling = auto_scaling(&given).is_some();
    if let Some(mask) = &query.update_mask {
        let fields: Vec<&str> = mask.split(',').map(str::trim).collect();
        let known = [
            "readPoolConfig",
            "readPoolConfig.nodeCount",
            "readPoolConfig.autoScaling",
            "availabilityType",
            "nodeCount",
            "suspendTimeoutSeconds",
        ];
        if let Some(unknown) = fields.iter().find(|field| !known.contains(field)) {
            return Err(ErrorBody::invalid(format!("updateMask: {unknown:?} cannot be changed")));
        }
        let has = |field: &str| fields.contains(&"readPoolConfig") || fields.contains(&field);
        changes_scaling = has("readPoolConfig.autoScaling");
        given.read_pool_config = given.read_pool_config.take().map(|pool| ReadPoolConfig {
            node_count: pool.node_count.filter(|_| has("readPoolConfig.nodeCount")),
            auto_scaling: pool.auto_scaling.filter(|_| changes_scaling),
        });
        given.availability_type = given.availability_type.filter(|_| fields.contains(&"availabilityType"));
        given.node_count = given.node_count.filter(|_| fields.contains(&"nodeCount"));
        given.suspend_timeout_seconds =
            fields.contains(&"suspendTimeoutSeconds").then(|| given.suspend_timeout_seconds.unwrap_or(0));
    }
    let found = admin.computes.instance(&id).await?;
    let differs = given.instance_type.is_some_and(|given| given != found.instance.instance_type)
        || given.branch.as_ref().is_some_and(|given| ![&found.branch_name, &found.instance.branch].contains(&given));
    if differs {
        return Err(ErrorBody::invalid("instanceType and branch cannot be changed: create another instance"));
    }
    let node_count = node_count(&given, found.instance.instance_type)?;
    if node_count.is_none() && !changes_scaling && given.suspend_timeout_seconds.is_none() {
        return Err(ErrorBody::invalid("the body has no field that can be updated"));
    }
    let auto_scaling = if changes_scaling { auto_scaling(&given) } else { found.instance.auto_scaling };
    query.etag = query.etag.or(Some(given.etag.clone()).filter(|etag| !etag.is_empty()));
    let node_count = node_count.unwrap_or(found.instance.node_count);
    let suspend_after_seconds = match given.suspend_timeout_seconds {
        Some(_) => suspend_after(&given),
        None => found.instance.suspend_after_seconds,
    };
    let wanted = Some(Instance { node_count, auto_scaling, suspend_after_seconds, ..found.instance });
    admin.begin(&Request { wanted, ..request(Verb::Update, &id, &query) }, &query).await
}

/// Deletes an instance. Its nodes become idle; no data is lost.
#[utoipa::path(delete, path = "/v1/clusters/{cluster}/instances/{instance}",
    params(("cluster" = String, Path), ("instance" = String, Path), query::Common),
    responses((status = 200, body = OperationResource), openapi::Failures))]
async fn delete_instance(
    State(admin): Shared,
    Path((cluster, id)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    let query = Query::parse(query.as_deref(), &[])?;
    admin.begin(&request(Verb::Delete, &id, &query), &query).await
}

/// Runs an operation on an instance: `switchover` waits for open transactions and promotes a standby, `failover` promotes one
/// immediately, `restart` restarts all nodes, and `injectFault` crashes a node.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/instances/{instance}:{verb}",
    params(("cluster" = String, Path), ("instance" = String, Path),
        ("verb" = String, Path, description = "switchover, failover, restart or injectFault"),
        ("node" = Option<String>, Query, description = "For injectFault: the node to crash; by default the primary, or the first node"),
        query::Common),
    responses((status = 200, body = OperationResource), openapi::Failures))]
async fn order(
    State(admin): Shared,
    Path((cluster, target)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    let (id, verb) = target.split_once(':').unwrap_or((&target, ""));
    let verb = match verb {
        "switchover" => Verb::Switchover,
        "failover" => Verb::Failover,
        "restart" => Verb::Restart,
        "injectFault" => Verb::InjectFault,
        _ => {
            let message =
                format!("POST needs a verb after the name: {id}:switchover, :failover, :restart or :injectFault");
            return Err(ErrorBody::new(StatusCode::NOT_FOUND, "NOT_FOUND", message));
        }
    };
    let query = Query::parse(query.as_deref(), if verb == Verb::InjectFault { &["node"] } else { &[] })?;
    admin.begin(&Request { node: query.node.clone(), ..request(verb, id, &query) }, &query).await
}

/// Lists the last hundred operations, newest first.
#[utoipa::path(get, path = "/v1/operations", responses((status = 200, body = openapi::Operations), openapi::Failures))]
async fn list_operations(State(admin): Shared, headers: HeaderMap) -> Answer {
    admin.access.check(&headers, Scope::Read)?;
    let mut operations = Vec::new();
    for (operation, progress) in admin.computes.operations().await? {
        operations.push(OperationResource::of(&admin.cluster, &operation, &progress, None));
    }
    Ok(json(&openapi::Operations { operations }))
}

/// Returns an operation and its progress.
#[utoipa::path(get, path = "/v1/operations/{operation}", params(("operation" = String, Path)),
    responses((status = 200, body = OperationResource), openapi::Failures))]
async fn get_operation(State(admin): Shared, Path(id): Path<String>, headers: HeaderMap) -> Answer {
    admin.access.check(&headers, Scope::Read)?;
    let (operation, progress) = admin.computes.operation(&id).await?;
    Ok(json(&admin.show(&operation, &progress).await))
}

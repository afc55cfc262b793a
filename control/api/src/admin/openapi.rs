//! The OpenAPI document, made from the handlers.

use serde::{Deserialize, Serialize};
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityScheme};
use utoipa::{IntoResponses, Modify, OpenApi, ToSchema};

use super::error::ErrorAnswer;
use super::resource::{Branch, Cluster, InstanceResource, OperationResource};

/// All clusters.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Clusters {
    pub clusters: Vec<Cluster>,
}

/// All instances.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Instances {
    pub instances: Vec<InstanceResource>,
}

/// All branches.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Branches {
    pub branches: Vec<Branch>,
}

/// The last operations.
#[derive(Serialize, ToSchema)]
pub(super) struct Operations {
    pub(super) operations: Vec<OperationResource>,
}

/// Error responses common to all requests.
#[derive(IntoResponses)]
#[expect(dead_code, reason = "only the document is made of it")]
pub(crate) enum Failures {
    /// The request is invalid, or a precondition is not met.
    #[response(status = 400)]
    Invalid(ErrorAnswer),
    /// The token is missing or unknown.
    #[response(status = 401)]
    Unauthenticated(ErrorAnswer),
    /// The token is read-only.
    #[response(status = 403)]
    Denied(ErrorAnswer),
    /// The resource does not exist.
    #[response(status = 404)]
    NotFound(ErrorAnswer),
    /// The resource already exists, or has changed concurrently.
    #[response(status = 409)]
    Conflict(ErrorAnswer),
    /// The log service is unavailable.
    #[response(status = 503)]
    Unavailable(ErrorAnswer),
}

struct Bearer;

impl Modify for Bearer {
    fn modify(&self, document: &mut utoipa::openapi::OpenApi) {
        let scheme = SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer));
        document.components.get_or_insert_default().add_security_scheme("token", scheme);
    }
}

#[derive(OpenApi)]
#[openapi(
    info(title = "Alluvium admin API", description = "Manages the instances, branches, backups and storage of a cluster."),
    paths(
        super::list_clusters,
        super::get_cluster,
        super::list_instances,
        super::get_instance,
        super::create_instance,
        super::update_instance,
        super::delete_instance,
        super::order,
        super::processes::list_processes,
        super::processes::record_rotation,
        super::memory::list_cache_nodes,
        super::memory::resize_cache_node,
        super::memory::delete_cache_node,
        super::memory::resize_node,
        super::list_operations,
        super::get_operation,
        super::branches::list_branches,
        super::branches::get_branch,
        super::branches::get_commit,
        super::branches::create_branch,
        super::branches::update_branch,
        super::branches::restore_branch,
        super::restart::restart_branch,
        super::branches::delete_branch,
        super::allowance::add_allowed,
        super::allowance::remove_allowed,
        super::limits::set_limits,
        super::branches::protect_branch,
        super::branches::unprotect_branch,
        super::deleted::list_deleted,
        super::deleted::undelete,
        super::deleted::purge,
        super::retention::get_policy,
        super::retention::change_policy,
        super::retention::set_retention,
        super::retention::list_leases,
        super::retention::put_lease,
        super::retention::delete_lease,
        super::stores::list_stores,
        super::stores::put_store,
        super::stores::delete_store,
        super::restore_points::list_restore_points,
        super::restore_points::create_restore_point,
        super::restore_points::delete_restore_point
    ),
    components(schemas(ErrorAnswer)),
    modifiers(&Bearer),
    security(("token" = []))
)]
struct Document;

/// The API's description, as of OpenAPI 3.1.
pub fn document() -> utoipa::openapi::OpenApi {
    Document::openapi().merge_from(crate::console::Document::openapi()).merge_from(super::backups::Document::openapi())
}

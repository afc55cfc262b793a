//! The restart of a branch's compute in `alluvium dev`, with which an application can test how it handles a failover.

use axum::http::StatusCode;
use tokio::sync::oneshot;

use super::error::ErrorBody;
use super::resource::Branch;
use super::{Admin, Answer, openapi};

/// A request to the process that runs the computes of all branches.
pub struct Restart {
    /// The name of the branch.
    pub branch: String,
    /// The signal that the old sessions have ended, and that new ones can begin.
    pub done: oneshot::Sender<()>,
}

/// Restarts the compute of a branch in `alluvium dev`. As in a failover, its sessions end and its commits remain. A restart of `main` also
/// ends the sessions of all other branches. Read replicas keep running.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/branches/{branch}:restart",
    params(("cluster" = String, Path), ("branch" = String, Path)),
    responses((status = 200, body = Branch), openapi::Failures))]
pub(super) async fn restart_branch(admin: &Admin, name: &str) -> Answer {
    let Some(restarts) = &admin.restarts else {
        let message = "only `alluvium dev` restarts a branch; in a cluster, restart an instance or fail it over";
        return Err(ErrorBody::new(StatusCode::BAD_REQUEST, "FAILED_PRECONDITION", message));
    };
    let found = admin.storage.branch(name).await?;
    let stopping = || ErrorBody::new(StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE", "the server is stopping");
    let (done, restarted) = oneshot::channel();
    restarts.send(Restart { branch: found.name.clone(), done }).await.map_err(|_| stopping())?;
    restarted.await.map_err(|_| stopping())?;
    admin.answer_branch(&found).await
}

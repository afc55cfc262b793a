//! Refusal of changes during a switchover to another region, whose last backup would not have them.
//!
//! The switchover stops writes, and then backs up all metadata. A change that sees no stop after it was made is therefore kept.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;

use super::{Admin, Answer, ErrorBody, Scope};

/// The collections of a cluster that a backup holds.
const BACKED_UP: [&str; 7] =
    ["backupRetention", "branches", "deleted", "instances", "restorePoints", "retention", "stores"];

/// Runs a request, unless writes are stopped and the request would change a collection that backups hold.
pub(super) async fn unless_stopped(State(admin): State<Arc<Admin>>, request: Request, next: Next) -> Answer {
    let collection = request.uri().path().strip_prefix("/v1/clusters/").and_then(|rest| rest.split('/').nth(1));
    let is_change = !request.method().is_safe() && collection.is_some_and(|name| BACKED_UP.contains(&name));
    // The handler refuses other callers.
    if !is_change || admin.access.check(request.headers(), Scope::Operate).is_err() {
        return Ok(next.run(request).await);
    }
    if admin.computes.are_writes_stopped().await? {
        let message = "a switchover to another region has stopped writes";
        return Err(ErrorBody::new(StatusCode::BAD_REQUEST, "FAILED_PRECONDITION", message));
    }
    let answer = next.run(request).await;
    if answer.status().is_success() && admin.computes.are_writes_stopped().await? {
        let message = "the change was made while a switchover began, and the other region may lack it";
        return Err(ErrorBody::new(StatusCode::CONFLICT, "ABORTED", message));
    }
    Ok(answer)
}

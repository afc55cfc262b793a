//! The audit of the admin API: each call that can change something leaves two lines in the server log.
//!
//! The first line is written before the call runs, so that a call which never ends is recorded too. The second line has
//! the call's status. Neither has the query or the body, because these can contain passwords and SQL with values.

use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_cluster::health::actor::Actor;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;

/// Longer paths are truncated. No route has a path of this length.
const MAX_PATH_BYTES: usize = 512;

/// The number of the next audited call of this process. It connects the two lines of a call.
static NEXT_CALL: AtomicU64 = AtomicU64::new(1);

/// Runs a request of `caller`, and records it unless its method only reads.
pub(super) async fn run_audited(caller: &Actor, request: Request, next: Next) -> Response {
    let method = request.method().clone();
    if method.is_safe() {
        return next.run(request).await;
    }
    let path = request.uri().path();
    let path = path[..path.floor_char_boundary(MAX_PATH_BYTES)].to_owned();
    let call = NEXT_CALL.fetch_add(1, Ordering::Relaxed);
    // The filter of a server's log always lets the target `audit` pass.
    tracing::info!(target: "audit", call, %method, path, caller = caller.to_string(), "admin API call received");
    let response = next.run(request).await;
    let status = response.status().as_u16();
    tracing::info!(target: "audit", call, %method, path, caller = caller.to_string(), status, "admin API call answered");
    response
}

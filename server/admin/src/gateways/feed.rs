//! [`Feed`]: the routes of a compute's admin port that serve gateways.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use alluvium_cluster::{Node, NodeState};
use alluvium_control::admin::{Access, ErrorBody, Scope, Token};
use alluvium_control::status::Role;
use alluvium_gateway::shell::{Duty, HEARTBEAT, Report};
use alluvium_transport::secret::Secret;
use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use futures::{StreamExt, stream};
use tokio::sync::watch;
use tokio::time::sleep;

use super::{CENSUS_PATH, MAX_MESSAGE_BYTES, ROUTES_PATH, bearer};
use crate::Observatory;
use crate::connections::BOUNDS;
use crate::status::{Served, role_of};

/// The lag beyond which a replica gets no new session.
const MAX_LAG_BYTES: u64 = 64 << 20;
/// The length of one response. It ends before the port takes the connection for idle, and the next request shows the token again.
const STREAM_FOR: Duration = Duration::from_secs(BOUNDS.idle.as_secs() / 2);

/// The sources of a compute's reports.
#[derive(Clone)]
pub struct Feed {
    /// The gateway tokens. Without them, every request is refused.
    pub tokens: Option<Secret>,
    /// The address at which the compute listens for clients.
    pub address: SocketAddr,
    /// The record of the node.
    pub record: watch::Receiver<Node>,
    /// The branch that it serves.
    pub served: watch::Receiver<Served>,
    /// The place for the censuses of gateways.
    pub observatory: Arc<Observatory>,
}

impl Feed {
    /// Returns the routes.
    pub fn router(self) -> Router {
        let census = post(take_census).layer(DefaultBodyLimit::max(MAX_MESSAGE_BYTES));
        Router::new().route(ROUTES_PATH, get(stream_reports)).route(CENSUS_PATH, census).with_state(self)
    }

    fn check(&self, headers: &HeaderMap) -> Result<(), ErrorBody> {
        let tokens = self.tokens.iter().flat_map(Secret::tokens);
        let tokens = tokens.map(|token| Token::unnamed(&bearer(&token), Scope::Read));
        Access::Tokens(tokens.collect()).check(headers, Scope::Read)
    }

    fn line(&mut self) -> String {
        let served = self.served.borrow_and_update().clone();
        let record = self.record.borrow_and_update().clone();
        let compute = served.compute.as_deref();
        let duty = match role_of(&served) {
            Role::Primary => Duty::Primary,
            Role::InDoubt { .. } => Duty::InDoubt,
            Role::Suspended => Duty::Suspended,
            Role::Replica if compute.is_some_and(|compute| compute.lag_bytes() > MAX_LAG_BYTES) => Duty::Lagging,
            Role::Replica if record.state == NodeState::Replica => Duty::Replica,
            Role::Replica => Duty::Standby,
            Role::Draining => Duty::Draining,
            Role::None => Duty::Idle,
        };
        let report = Report {
            address: self.address,
            certificate: record.certificate,
            branch: served.branch_name,
            branch_id: served.branch.0,
            instance: served.instance,
            duty,
            epoch: compute.and_then(|compute| compute.epoch()).map(|epoch| epoch.0),
            takes_links: true,
        };
        format!("{}\n", serde_json::json!(report))
    }
}

async fn stream_reports(State(mut feed): State<Feed>, headers: HeaderMap) -> Result<Body, ErrorBody> {
    feed.check(&headers)?;
    let first = stream::iter([feed.line()]);
    let later = stream::unfold(feed, |mut feed| async move {
        tokio::select! {
            Ok(()) = feed.served.changed() => {}
            Ok(()) = feed.record.changed() => {}
            () = sleep(HEARTBEAT) => {}
        }
        Some((feed.line(), feed))
    });
    Ok(Body::from_stream(first.chain(later).take_until(sleep(STREAM_FOR)).map(Ok::<_, Infallible>)))
}

async fn take_census(State(feed): State<Feed>, headers: HeaderMap, body: Bytes) -> Result<StatusCode, ErrorBody> {
    feed.check(&headers)?;
    let invalid =
        |error| ErrorBody::new(StatusCode::BAD_REQUEST, "INVALID_ARGUMENT", format!("invalid request body: {error}"));
    let is_listed = feed.observatory.gateways.record(serde_json::from_slice(&body).map_err(invalid)?);
    Ok(if is_listed { StatusCode::NO_CONTENT } else { StatusCode::TOO_MANY_REQUESTS })
}

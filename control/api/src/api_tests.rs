//! Every route against a source whose answer is known.

use std::sync::Arc;

use async_trait::async_trait;
use axum::body::Body;
use axum::http::{Request, StatusCode};
use http_body_util::BodyExt;
use metrics_exporter_prometheus::PrometheusBuilder;
use tower::ServiceExt;

use super::*;
use crate::status::{ActivityStatus, ClusterStatus, ColumnarStatus, ComputeStatus, StatementStatus};

/// A replica that is 2 MiB behind the log.
struct Fixed(ClusterStatus);

#[async_trait]
impl StatusSource for Fixed {
    fn role(&self) -> (Role, Assignment) {
        (Role::Replica, Assignment { branch: "main".to_owned(), instance: "reads".to_owned() })
    }

    fn lag_bytes(&self) -> u64 {
        2 << 20
    }

    async fn status(&self) -> ClusterStatus {
        self.0.clone()
    }
}

fn state(reasons: &[&str]) -> ClusterStatus {
    ClusterStatus {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        healthy: reasons.is_empty(),
        reasons: reasons.iter().map(|&reason| reason.to_owned()).collect(),
        problems: Vec::new(),
        compute: Some(ComputeStatus {
            role: "PRIMARY".to_owned(),
            branch: 1,
            applied_lsn: "0/30".to_owned(),
            sealed_lsn: "0/20".to_owned(),
            durable_lsn: "0/10".to_owned(),
            unconfirmed_bytes: 32,
            page_reads: Default::default(),
            working_set_bytes: 0,
            limits: Vec::new(),
        }),
        activity: None,
        log: None,
        page_server: None,
        regional_standby: None,
    }
}

async fn ask(state: ClusterStatus, path: &str) -> (StatusCode, String) {
    ask_with(state, path, Access::Open).await
}

async fn ask_with(state: ClusterStatus, path: &str, access: Access) -> (StatusCode, String) {
    let handle = crate::metrics::Metrics::of(PrometheusBuilder::new().build_recorder().handle());
    let request = Request::get(path).body(Body::empty()).expect("a request without a body is valid");
    let answer = router(Arc::new(Fixed(state)), handle, access).oneshot(request).await.expect("the router never fails");
    let status = answer.status();
    let body = answer.into_body().collect().await.expect("the body is in memory").to_bytes();
    (status, String::from_utf8(body.to_vec()).expect("all answers are text"))
}

#[tokio::test]
async fn every_route_answers() {
    let cases: &[(&str, &[&str], StatusCode, &str)] = &[
        ("/healthz", &[], StatusCode::OK, "ok 0/10\n"),
        ("/healthz", &["the log does not answer"], StatusCode::SERVICE_UNAVAILABLE, "the log does not answer\n"),
        ("/v1/status", &["slow"], StatusCode::OK, r#""reasons":["slow"]"#),
        ("/v1/status", &[], StatusCode::OK, r#""unconfirmed_bytes":32"#),
        ("/", &[], StatusCode::OK, "<title>Alluvium"),
        ("/metrics", &[], StatusCode::OK, ""),
        ("/primary", &[], StatusCode::SERVICE_UNAVAILABLE, "replica"),
        ("/replica", &[], StatusCode::OK, "replica, 2097152 bytes behind"),
        ("/replica?lag=2MB", &[], StatusCode::OK, "replica"),
        ("/read-only?lag=1048576", &[], StatusCode::SERVICE_UNAVAILABLE, "replica"),
        ("/replica?lag=much", &[], StatusCode::BAD_REQUEST, "lag=much"),
        ("/replica?branch=main&instance=reads", &[], StatusCode::OK, "replica"),
        ("/replica?branch=other", &[], StatusCode::SERVICE_UNAVAILABLE, "another branch"),
        ("/read-only?instance=other", &[], StatusCode::SERVICE_UNAVAILABLE, "another branch or instance"),
        ("/replica?brunch=other", &[], StatusCode::BAD_REQUEST, "brunch=other"),
        ("/replica?instance=", &[], StatusCode::BAD_REQUEST, "instance=NAME"),
        ("/nothing", &[], StatusCode::NOT_FOUND, "/v1/status"),
    ];
    for (path, reasons, status, text) in cases {
        let (found, body) = ask(state(reasons), path).await;
        assert_eq!(found, *status, "{path}");
        assert!(body.contains(text), "{path}: {body}");
    }
}

#[tokio::test]
async fn statements_and_topology_need_a_token() {
    let slowest = vec![StatementStatus { text: "SELECT secret".to_owned(), ..StatementStatus::default() }];
    let columnar = vec![ColumnarStatus { table: "secret_table".to_owned(), ..ColumnarStatus::default() }];
    let activity = Some(ActivityStatus { clients: 77, slowest, columnar, ..ActivityStatus::default() });
    let state = ClusterStatus { activity, ..state(&[]) };
    let (_, open) = ask(state.clone(), "/v1/status").await;
    let (_, closed) = ask_with(state, "/v1/status", Access::Tokens(Vec::new())).await;
    assert!(
        open.contains("SELECT secret")
            && open.contains("secret_table")
            && !closed.contains("secret")
            && !closed.contains("77")
            && !closed.contains("PRIMARY"),
        "{open}\n{closed}"
    );
}

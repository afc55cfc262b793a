//! The route by which a control process asks a compute about sessions, tables and history, and its client.
//!
//! Admin ports need not be encrypted. A request therefore carries no token, but an HMAC of its body under the cluster token: an
//! eavesdropper cannot make up another question, and a repeated order to interrupt names a session that is gone or the same.

use std::sync::Arc;

use alluvium_control::admin::{Access, ErrorAnswer, ErrorBody, Scope, Token};
use alluvium_control::console::Question;
use alluvium_process::http;
use alluvium_transport::secret::Secret;
use axum::Router;
use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use serde_json::Value;

use crate::{Observatory, observed};

const PATH: &str = "/node";
const MAX_ANSWER_BYTES: usize = 16 << 20;

fn signature(token: &str, body: &[u8]) -> String {
    alluvium_base::scram::base64(&alluvium_base::scram::hmac(token.as_bytes(), &[b"node:", body]))
}

/// Returns the route on which a compute answers the questions of a control process. In a cluster without a token, the
/// port's `access` decides who may call it.
pub fn router(observatory: Arc<Observatory>, secret: Secret, access: Access) -> Router {
    let handler = move |headers: HeaderMap, body: Bytes| async move {
        let signer = |token: &str| Token::unnamed(&signature(token, &body), Scope::Read);
        let access = match secret.is_empty() {
            true => access,
            false => Access::Tokens(secret.tokens().iter().map(|token| signer(token)).collect()),
        };
        access.check(&headers, Scope::Read)?;
        let unknown = |error| {
            ErrorBody::new(StatusCode::BAD_REQUEST, "INVALID_ARGUMENT", format!("invalid admin API request: {error}"))
        };
        let answer =
            observed::answer(observatory, serde_json::from_slice(&body).map_err(unknown)?, Some(&secret)).await?;
        Ok::<Response, ErrorBody>(([(header::CONTENT_TYPE, "application/json")], answer.to_string()).into_response())
    };
    Router::new().route(PATH, post(handler))
}

/// Asks the compute at an admin address. The caller limits the time.
pub async fn ask(secret: &Secret, address: &str, question: &Question) -> Result<Value, ErrorBody> {
    let unavailable = |reason: String| {
        ErrorBody::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "UNAVAILABLE",
            format!("request to the compute node at {address} failed: {reason}"),
        )
    };
    let body = serde_json::json!(question).to_string();
    let request =
        http::to_tier(secret, reqwest::Method::POST, address, PATH).map_err(|error| unavailable(error.to_string()))?;
    let request = request.bearer_auth(signature(&secret.text(), body.as_bytes())).body(body);
    let (status, body) = http::send(request, MAX_ANSWER_BYTES).await.map_err(|error| unavailable(error.to_string()))?;
    let found: Value = serde_json::from_slice(&body).map_err(|_| unavailable("its response is not JSON".to_owned()))?;
    let message = |found| serde_json::from_value(found).map(|ErrorAnswer { error }| error.message).unwrap_or_default();
    match status {
        StatusCode::OK => Ok(found),
        StatusCode::NOT_FOUND => Err(ErrorBody::new(StatusCode::NOT_FOUND, "NOT_FOUND", message(found))),
        _ => Err(unavailable(message(found))),
    }
}

//! The route by which a control process asks a compute about sessions, tables and history, and its client.
//!
//! Admin ports are not encrypted. A request therefore carries no token, but an HMAC of its body under the cluster token: an
//! eavesdropper cannot make up another question, and a repeated order to interrupt names a session that is gone or the same.

use axum::Router;
use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use control::admin::{Access, ErrorBody, Scope};
use control::console::Question;
use logstore::secret::Secret;
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::admin::observed;

const PATH: &str = "/node";
const MAX_ANSWER_BYTES: u64 = 16 << 20;

fn signature(token: &str, body: &[u8]) -> String {
    sql::scram::base64(&sql::scram::hmac(token.as_bytes(), &[b"node:", body]))
}

/// The route. In a cluster without a token, `access` (that of the port) decides.
pub fn router(secret: Secret, access: Access) -> Router {
    let handler = move |headers: HeaderMap, body: Bytes| async move {
        let signer = |token: &str| (Sha256::digest(signature(token, &body)).into(), Scope::Read);
        let access = match secret.is_empty() {
            true => access,
            false => Access::Tokens(secret.tokens().iter().map(|token| signer(token)).collect()),
        };
        access.check(&headers, Scope::Read)?;
        let unknown =
            |error| ErrorBody::new(StatusCode::BAD_REQUEST, "INVALID_ARGUMENT", format!("unknown question: {error}"));
        let answer = observed::answer(serde_json::from_slice(&body).map_err(unknown)?).await?;
        Ok::<Response, ErrorBody>(([(header::CONTENT_TYPE, "application/json")], answer.to_string()).into_response())
    };
    Router::new().route(PATH, post(handler))
}

/// Asks the compute at an admin address. The caller limits the time.
pub async fn ask(secret: &Secret, address: &str, question: &Question) -> Result<Value, ErrorBody> {
    let unavailable = |reason: String| {
        ErrorBody::new(StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE", format!("the compute at {address}: {reason}"))
    };
    let body = serde_json::json!(question).to_string();
    let (signature, length) = (signature(&secret.text(), body.as_bytes()), body.len());
    let headers = format!(
        "Host: localhost\r\nAuthorization: Bearer {signature}\r\nConnection: close\r\nContent-Length: {length}"
    );
    let exchange = async {
        let mut stream = TcpStream::connect(address).await?;
        stream.write_all(format!("POST {PATH} HTTP/1.1\r\n{headers}\r\n\r\n{body}").as_bytes()).await?;
        let mut answer = String::new();
        stream.take(MAX_ANSWER_BYTES).read_to_string(&mut answer).await?;
        Ok::<String, std::io::Error>(answer)
    };
    let answer = exchange.await.map_err(|error| unavailable(error.to_string()))?;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
    let found: Value = serde_json::from_str(body).map_err(|_| unavailable("its answer is not JSON".to_owned()))?;
    let message = || found["error"]["message"].as_str().unwrap_or_default().to_owned();
    match head.split(' ').nth(1) {
        Some("200") => Ok(found),
        Some("404") => Err(ErrorBody::new(StatusCode::NOT_FOUND, "NOT_FOUND", message())),
        _ => Err(unavailable(message())),
    }
}

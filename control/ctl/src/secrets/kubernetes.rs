//! The secrets of a cluster in one Kubernetes Secret, which has a key for each file.
//!
//! The Helm chart runs this in a job, so its templates hold no secret: rendering them again or uninstalling them changes none. The Secret
//! is replaced only if it is still at the version that was read, so two jobs cannot leave a mixture.

use std::path::Path;
use std::time::Duration;

use alluvium_process::{CommandError, Context, command_error, http, tokens};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use reqwest::{Client, Method, StatusCode};
use serde_json::{Value, json};

use super::{ENCRYPTION_KEY, Files};

/// The mount point of a pod's service account.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The size limit for a response of the API server. A Secret holds at most 1 MiB, and the response has it in Base64.
const MAX_RESPONSE_BYTES: usize = 4 << 20;

/// The place of the secrets in Kubernetes.
#[derive(Args)]
pub struct KubernetesArguments {
    /// In a pod: keep the files in the Kubernetes Secret of this name, in the pod's namespace. DIRECTORY must be empty.
    #[arg(long, requires = "distribute")]
    kubernetes_secret: Option<String>,
    /// Generate no encryption key while the PersistentVolumeClaim of this name exists, because its data needs the earlier key.
    #[arg(long, requires = "kubernetes_secret")]
    kubernetes_claim: Option<String>,
}

impl KubernetesArguments {
    /// The Secret that the options name, reached with the pod's service account. Fails outside a pod.
    pub(super) fn secret(&self) -> Result<Option<KubernetesSecret>, CommandError> {
        let Some(name) = self.kubernetes_secret.clone() else { return Ok(None) };
        let variable = |name| {
            std::env::var(name)
                .map_err(|_| command_error!("--kubernetes-secret works only in a pod: {name} is not set"))
        };
        let host = variable("KUBERNETES_SERVICE_HOST")?;
        let port = variable("KUBERNETES_SERVICE_PORT")?;
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        let account = Path::new(ACCOUNT);
        let namespace = tokens::read(&account.join("namespace"))?;
        Ok(Some(KubernetesSecret {
            client: http::encrypted(Some(&account.join("ca.crt")))?,
            namespace_url: format!("https://{host}:{port}/api/v1/namespaces/{}", namespace.trim()),
            token: tokens::read(&account.join("token"))?.trim().to_owned(),
            name,
            claim: self.kubernetes_claim.clone(),
        }))
    }
}

/// A Secret, which need not exist yet, and the way to the API server.
pub(super) struct KubernetesSecret {
    client: Client,
    namespace_url: String,
    token: String,
    name: String,
    claim: Option<String>,
}

impl KubernetesSecret {
    /// Copies the Secret into the empty directory of `files`, calls `change`, and stores the directory if it has changed.
    pub(super) async fn update(
        &self,
        files: &Files,
        change: impl FnOnce() -> Result<(), CommandError>,
    ) -> Result<(), CommandError> {
        if data_of(&files.directory)? != json!({}) {
            return Err(command_error!(
                "--kubernetes-secret needs an empty directory, but {} has files",
                files.directory.display()
            ));
        }
        let path = format!("secrets/{}", self.name);
        let stored = self.call(Method::GET, &path, None).await?;
        // The API server allows only plain file names as keys.
        for (name, encoded) in stored.iter().filter_map(|secret| secret["data"].as_object()).flatten() {
            let bytes = encoded.as_str().and_then(|encoded| STANDARD.decode(encoded).ok());
            let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
            files.write(name, &text.with_context(|| format!("{name} in the Secret {} is not text", self.name))?)?;
        }
        if let Some(claim) = self.claim.as_ref().filter(|_| !files.has(ENCRYPTION_KEY))
            && self.call(Method::GET, &format!("persistentvolumeclaims/{claim}"), None).await?.is_some()
        {
            return Err(command_error!(
                "the volume {claim} belongs to a database, but the Secret {} has no {ENCRYPTION_KEY}: restore it from your copy",
                self.name
            ));
        }
        change()?;
        let data = data_of(&files.directory)?;
        match stored {
            Some(secret) if secret["data"] == data => return Ok(()),
            Some(mut secret) => {
                secret["data"] = data;
                self.call(Method::PUT, &path, Some(secret)).await?
            }
            None => {
                let secret =
                    json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": self.name }, "data": data });
                self.call(Method::POST, "secrets", Some(secret)).await?
            }
        };
        Ok(())
    }

    /// The object with which the API server answers; none if a GET finds nothing.
    async fn call(&self, method: Method, path: &str, body: Option<Value>) -> Result<Option<Value>, CommandError> {
        let failed = |reason: String| command_error!("the Kubernetes API: {method} {path}: {reason}");
        let url = format!("{}/{path}", self.namespace_url);
        let mut request = self.client.request(method.clone(), url).bearer_auth(&self.token).timeout(REQUEST_TIMEOUT);
        if let Some(body) = body {
            request = request.header("content-type", "application/json").body(body.to_string());
        }
        let (status, body) =
            http::send(request, MAX_RESPONSE_BYTES).await.map_err(|error| failed(error.to_string()))?;
        let answer: Value =
            serde_json::from_slice(&body).map_err(|_| failed(format!("HTTP {status}: the response is not JSON")))?;
        match status {
            StatusCode::NOT_FOUND if method == Method::GET => Ok(None),
            _ if status.is_success() => Ok(Some(answer)),
            _ => Err(failed(format!("HTTP {status}: {}", answer["message"].as_str().unwrap_or_default()))),
        }
    }
}

/// The files of a directory as the `data` of a Secret.
fn data_of(directory: &Path) -> Result<Value, CommandError> {
    let mut data = json!({});
    for entry in std::fs::read_dir(directory).context(directory.display())? {
        let entry = entry.context(directory.display())?;
        data[entry.file_name().to_string_lossy().as_ref()] = STANDARD.encode(tokens::read(&entry.path())?).into();
    }
    Ok(data)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::{Arc, Mutex};

    use axum::http::Uri;

    use super::*;

    /// The objects of a namespace, by path.
    type Objects = Arc<Mutex<BTreeMap<String, Value>>>;

    /// Starts an API server that checks the versions of updates.
    async fn serve() -> (KubernetesSecret, Objects) {
        let objects = Objects::default();
        let shared = objects.clone();
        let answer = move |method: Method, uri: Uri, body: String| {
            let path = if method == Method::POST { "/secrets/db" } else { uri.path() };
            let mut objects = shared.lock().unwrap();
            let mut sent = serde_json::from_str(&body).unwrap_or(json!({}));
            let version = objects.get(path).and_then(|found| found["metadata"]["resourceVersion"].as_u64());
            let (status, object) = match objects.get(path) {
                Some(found) if method == Method::GET => (StatusCode::OK, found.clone()),
                None if method == Method::GET => (StatusCode::NOT_FOUND, json!({})),
                _ if sent["metadata"]["resourceVersion"].as_u64() != version => {
                    (StatusCode::CONFLICT, json!({ "message": "modified" }))
                }
                _ => {
                    sent["metadata"]["resourceVersion"] = json!(version.unwrap_or(0) + 1);
                    objects.insert(path.to_owned(), sent.clone());
                    (StatusCode::OK, sent)
                }
            };
            std::future::ready((status, object.to_string()))
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let namespace_url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(axum::serve(listener, axum::Router::new().fallback(answer)).into_future());
        let name = "db".to_owned();
        let claim = Some("log".to_owned());
        (
            KubernetesSecret { client: http::plain().clone(), namespace_url, token: "token".to_owned(), name, claim },
            objects,
        )
    }

    /// Runs a job that gives `text` to those of `names` that are missing, and calls `meanwhile` before it stores them.
    async fn job(
        secret: &KubernetesSecret,
        names: &[&str],
        text: &str,
        meanwhile: impl FnOnce(),
    ) -> Result<(), CommandError> {
        let directory = tempfile::tempdir().unwrap();
        let files = Files { directory: directory.path().to_owned(), distribute: None };
        let change = || {
            meanwhile();
            names.iter().try_for_each(|name| files.kept(name, || text.to_owned()).map(drop))
        };
        secret.update(&files, change).await
    }

    #[tokio::test]
    async fn stored_secrets_are_kept_and_missing_ones_added() {
        let (secret, objects) = serve().await;
        job(&secret, &[ENCRYPTION_KEY], "first", || ()).await.unwrap();
        for text in ["second", "third"] {
            job(&secret, &[ENCRYPTION_KEY, "token"], text, || ()).await.unwrap();
        }
        let stored = objects.lock().unwrap()["/secrets/db"].clone();
        assert_eq!(
            stored["data"],
            json!({ "encryption-key": STANDARD.encode("first"), "token": STANDARD.encode("second") })
        );
        assert_eq!(stored["metadata"]["resourceVersion"], 2, "the third job had nothing to store");
    }

    #[tokio::test]
    async fn a_concurrent_job_is_not_overwritten() {
        let (secret, objects) = serve().await;
        for version in [1, 2] {
            let other = json!({ "metadata": { "resourceVersion": version } });
            let meanwhile = || drop(objects.lock().unwrap().insert("/secrets/db".to_owned(), other.clone()));
            assert!(job(&secret, &[ENCRYPTION_KEY], "late", meanwhile).await.unwrap_err().to_string().contains("409"));
            assert_eq!(objects.lock().unwrap()["/secrets/db"], other);
        }
    }

    #[tokio::test]
    async fn a_response_beyond_the_limit_does_not_pass_for_a_missing_secret() {
        let (secret, objects) = serve().await;
        let of_length = |bytes: usize| json!({ "x": "x".repeat(bytes - r#"{"x":""}"#.len()) });
        objects.lock().unwrap().insert("/secrets/db".to_owned(), of_length(MAX_RESPONSE_BYTES));
        assert!(secret.call(Method::GET, "secrets/db", None).await.unwrap().is_some());
        objects.lock().unwrap().insert("/secrets/db".to_owned(), of_length(MAX_RESPONSE_BYTES + 1));
        assert!(job(&secret, &[ENCRYPTION_KEY], "new", || ()).await.unwrap_err().to_string().contains("exceeds"));
        assert!(objects.lock().unwrap()["/secrets/db"]["data"].is_null());
    }

    #[tokio::test]
    async fn no_key_is_generated_for_an_existing_database() {
        let (secret, objects) = serve().await;
        objects.lock().unwrap().insert("/persistentvolumeclaims/log".to_owned(), json!({}));
        assert!(
            job(&secret, &[ENCRYPTION_KEY], "new", || ())
                .await
                .unwrap_err()
                .to_string()
                .contains("restore it from your copy")
        );
        assert!(!objects.lock().unwrap().contains_key("/secrets/db"));
        let restored =
            json!({ "metadata": { "resourceVersion": 1 }, "data": { "encryption-key": STANDARD.encode("old") } });
        objects.lock().unwrap().insert("/secrets/db".to_owned(), restored);
        job(&secret, &[ENCRYPTION_KEY, "token"], "new", || ()).await.unwrap();
        assert_eq!(objects.lock().unwrap()["/secrets/db"]["data"][ENCRYPTION_KEY], STANDARD.encode("old"));
    }
}

//! An account for each tier in the object store, with a policy that allows only the tier's own objects.
//!
//! S3 has no requests for accounts, so they are created through the admin API of MinIO and its forks. The keys of the objects are in
//! `docs/internals/formats.md`.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::path::Path;
use std::time::Duration;

use alluvium_base::scram::hmac;
use alluvium_objects::S3Credentials;
use alluvium_process::{CommandError, Context, command_error, http, shell};
use reqwest::{Client, Url};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{Files, STORE_CREDENTIALS, random_text};
use crate::options::store::{StoreArguments, read_credentials};

/// The tiers that have an account in the object store. Compactors belong to `pages`.
pub const TIERS: [&str; 4] = ["log", "pages", "compute", "control"];
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_RESPONSE_BYTES: usize = 64 << 10;

pub(super) fn file_name(tier: &str) -> String {
    format!("{STORE_CREDENTIALS}-{tier}")
}

/// The access key of a generated account.
fn account_name(tier: &str) -> String {
    format!("bundled-{tier}")
}

pub(super) fn credentials_text(key: &str, secret: &str) -> String {
    format!("[default]\naws_access_key_id = {key}\naws_secret_access_key = {secret}\n")
}

/// The access key and the secret in a text that [`credentials_text`] has made.
fn parts(text: &str) -> Option<(&str, &str)> {
    text.strip_prefix("[default]\naws_access_key_id = ")?.trim_end().split_once("\naws_secret_access_key = ")
}

/// The secret in a tier's credentials, if they are generated ones.
fn generated_secret<'t>(tier: &str, text: &'t str) -> Option<&'t str> {
    parts(text).filter(|(key, _)| *key == account_name(tier)).map(|(_, secret)| secret)
}

/// Generates the tiers' missing credentials for the bundled store. With any other store, generated credentials are
/// removed, because that store does not know them.
pub(super) fn generate(files: &Files, is_bundled: bool) -> Result<(), CommandError> {
    for (tier, name) in TIERS.map(|tier| (tier, file_name(tier))) {
        if is_bundled {
            files.kept(&name, || credentials_text(&account_name(tier), &random_text()))?;
        } else if files.has(&name) && generated_secret(tier, &files.read(&name)?).is_some() {
            files.remove(&name)?;
        }
    }
    Ok(())
}

/// Removes the tiers' credentials from the files that are `given` by name, checks them, and returns them.
pub(super) fn take_imported(given: &mut BTreeMap<String, String>) -> Result<Vec<(String, String)>, CommandError> {
    let found = TIERS.into_iter().filter_map(|tier| given.remove_entry(&file_name(tier)));
    let check = |(name, text): (String, String)| match S3Credentials::parse(&text, "default") {
        Ok(_) => Ok((name, text)),
        Err(error) => Err(command_error!("--import: {name}: {error}")),
    };
    found.map(check).collect()
}

/// The bucket of an `s3://` URL, and the beginning of the names of its objects, both as resources of a policy.
fn resources(url: &str) -> Option<(String, String)> {
    let path = url.strip_prefix("s3://")?.trim_end_matches('/');
    Some((format!("arn:aws:s3:::{}", path.split('/').next()?), format!("arn:aws:s3:::{path}/")))
}

const WRITE: [&str; 4] = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:AbortMultipartUpload"];

fn allow(actions: &[&str], resources: Vec<String>) -> Value {
    json!({ "Effect": "Allow", "Action": actions, "Resource": resources })
}

fn document(statements: Vec<Value>) -> Value {
    json!({ "Version": "2012-10-17", "Statement": statements })
}

/// The policy of `control`, whose backups and restores read and write whole stores. Each is given as by [`resources`].
fn control_policy(stores: impl Iterator<Item = (String, String)>) -> Value {
    let (buckets, objects) = stores.map(|(bucket, prefix)| (bucket, format!("{prefix}*"))).unzip();
    document(vec![allow(&["s3:ListBucket", "s3:CreateBucket"], buckets), allow(&WRITE, objects)])
}

/// The IAM policy of a tier for the database at `store`, whose backups are at `backups`. It names no other store.
pub fn policy(tier: &str, store: &str, backups: Option<&str>) -> Result<Value, CommandError> {
    // In a policy, these characters would stand for the names of other buckets.
    if let Some(url) = backups.into_iter().chain([store]).find(|url| url.contains(['*', '?', '$'])) {
        return Err(command_error!("{url} cannot be named in a policy, because it contains *, ? or $"));
    }
    let (bucket, prefix) = resources(store).with_context(|| format!("{store} is not an s3:// URL"))?;
    let (read, written) = match tier {
        "log" => ("keys/* identity/*", "probe/* log/*"),
        "pages" => ("*", "probe/* branches/* identity/* repair/*"),
        "compute" => (
            "keys/* identity/*",
            "probe/* branches/*/columns/* branches/*/columns-* branches/*/pages-in-use/* exports/*",
        ),
        _ => return Ok(control_policy([(bucket, prefix)].into_iter().chain(backups.and_then(resources)))),
    };
    let objects = |patterns: &str| patterns.split(' ').map(|pattern| format!("{prefix}{pattern}")).collect::<Vec<_>>();
    let mut buckets = vec![bucket];
    let mut read = objects(read);
    // Page servers repair layers from backups.
    if let Some((bucket, prefix)) = backups.filter(|_| tier == "pages").and_then(resources) {
        buckets.push(bucket);
        read.push(format!("{prefix}*"));
    }
    // Without the right to list, a missing object is 403 instead of 404.
    Ok(document(vec![
        allow(&["s3:ListBucket"], buckets),
        allow(&["s3:GetObject"], read),
        allow(&WRITE, objects(written)),
    ]))
}

/// Creates or updates the accounts whose generated credentials are in `directory/store-TIER`. `store` holds the
/// credentials of the root account.
pub async fn create(store: &StoreArguments, directory: &Path, backups: Option<&str>) -> Result<(), CommandError> {
    for tier in TIERS {
        let own = read_credentials(&directory.join(format!("store-{tier}")).join(STORE_CREDENTIALS))?;
        let Some(secret) = generated_secret(tier, &own) else { continue };
        let admin = StoreAdmin::new(store)?;
        let name = account_name(tier);
        let user = json!({ "secretKey": secret, "status": "enabled" }).to_string();
        let policy = match tier {
            // Generated accounts exist only in the bundled store, all of whose buckets are the cluster's.
            "control" => control_policy(resources("s3://*").into_iter()).to_string(),
            _ => policy(tier, &store.store, backups)?.to_string(),
        };
        admin.put("add-canned-policy", &format!("name={name}"), policy.into_bytes()).await?;
        admin.put("add-user", &format!("accessKey={name}"), admin.sealed(user.as_bytes())).await?;
        let attachment = format!("isGroup=false&policyName={name}&userOrGroup={name}");
        admin.put("set-user-or-group-policy", &attachment, Vec::new()).await?;
    }
    Ok(())
}

/// A client of MinIO's admin API.
struct StoreAdmin {
    client: Client,
    endpoint: Url,
    key: String,
    secret: String,
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

impl StoreAdmin {
    fn new(store: &StoreArguments) -> Result<StoreAdmin, CommandError> {
        let given = store.s3.store_endpoint.as_ref().zip(store.s3.store_credentials.as_ref());
        let (endpoint, credentials) = given.context("--accounts needs --store-endpoint and --store-credentials")?;
        let credentials = read_credentials(credentials)?;
        let (key, secret) =
            parts(&credentials).context("--accounts needs the credentials of `alluvium ctl secrets`")?;
        let endpoint = Url::parse(endpoint).context("--store-endpoint")?;
        Ok(StoreAdmin { client: http::encrypted(None)?, endpoint, key: key.to_owned(), secret: secret.to_owned() })
    }

    /// Sends a request with AWS Signature Version 4. `query` must be sorted and need no escapes.
    async fn put(&self, action: &str, query: &str, body: Vec<u8>) -> Result<(), CommandError> {
        let time = jiff::Timestamp::from_microsecond(shell::clock_since_1970().cast_signed()).unwrap_or_default();
        let time = time.strftime("%Y%m%dT%H%M%SZ").to_string();
        let path = format!("/minio/admin/v3/{action}");
        let host = self.endpoint.authority();
        let hash = hex(&Sha256::digest(&body));
        let names = "host;x-amz-content-sha256;x-amz-date";
        let scope = format!("{}/us-east-1/s3/aws4_request", &time[..8]);
        let request = format!(
            "PUT\n{path}\n{query}\nhost:{host}\nx-amz-content-sha256:{hash}\nx-amz-date:{time}\n\n{names}\n{hash}"
        );
        let signed = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", hex(&Sha256::digest(request)));
        let first = format!("AWS4{}", self.secret).into_bytes();
        let signature =
            scope.split('/').chain([signed.as_str()]).fold(first, |key, part| hmac(&key, &[part.as_bytes()]).to_vec());
        let authorization = format!(
            "AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders={names}, Signature={}",
            self.key,
            hex(&signature)
        );
        let request = self.client.put(format!("{}://{host}{path}?{query}", self.endpoint.scheme()));
        let request = request
            .header("x-amz-content-sha256", hash)
            .header("x-amz-date", time)
            .header("authorization", authorization);
        let request = request.header("content-length", body.len()).body(body).timeout(REQUEST_TIMEOUT);
        let step = format!("cannot create the tiers' accounts in the object store: {action}");
        match http::send(request, MAX_RESPONSE_BYTES).await.context(&step)? {
            (status, _) if status.is_success() => Ok(()),
            (status, body) => Err(command_error!("{step}: HTTP {status}: {}", String::from_utf8_lossy(&body).trim())),
        }
    }

    /// Encrypts a request body of at most 16 KiB as MinIO's admin API requires for secrets. The result consists of the
    /// salt, the algorithm, the nonce, and one final fragment of an AES-256-GCM stream. The key is derived from the
    /// caller's secret by PBKDF2.
    fn sealed(&self, body: &[u8]) -> Vec<u8> {
        const PBKDF2_AES_GCM: u8 = 2;
        const ITERATIONS: NonZeroU32 = NonZeroU32::new(8192).expect("not zero");
        const LAST_FRAGMENT: u8 = 0x80;
        #[expect(clippy::disallowed_methods, reason = "a salt and a nonce must not repeat")]
        let (salt, nonce): ([u8; 32], [u8; 8]) = rand::random();
        let mut key = [0; 32];
        ring::pbkdf2::derive(ring::pbkdf2::PBKDF2_HMAC_SHA256, ITERATIONS, &salt, self.secret.as_bytes(), &mut key);
        let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key).expect("it has 32 bytes"));
        let seal = |number: u32, associated: &[u8], mut data: Vec<u8>| {
            let nonce = Nonce::try_assume_unique_for_key(&[&nonce[..], &number.to_le_bytes()].concat())
                .expect("it has 12 bytes");
            key.seal_in_place_append_tag(nonce, Aad::from(associated), &mut data).expect("the data is short");
            data
        };
        let associated = [vec![LAST_FRAGMENT], seal(0, &[], Vec::new())].concat();
        [&salt[..], &[PBKDF2_AES_GCM], &nonce, &seal(1, &associated, body.to_vec())].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_stores_response_is_bounded() {
        for (bytes, is_accepted) in [(MAX_RESPONSE_BYTES, true), (MAX_RESPONSE_BYTES + 1, false)] {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let endpoint = Url::parse(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
            tokio::spawn(
                axum::serve(listener, axum::Router::new().fallback(async move || vec![0_u8; bytes])).into_future(),
            );
            let admin =
                StoreAdmin { client: http::plain().clone(), endpoint, key: "k".to_owned(), secret: "s".to_owned() };
            let outcome = admin.put("add-user", "", Vec::new()).await;
            assert_eq!(
                outcome.map_err(|error| error.to_string().contains("exceeds")),
                if is_accepted { Ok(()) } else { Err(true) }
            );
        }
    }

    #[test]
    fn a_tier_changes_only_its_own_objects() {
        let allowed = |action: &str, object: &str| {
            let allows = |statement: &Value| {
                let mut patterns =
                    statement["Resource"].as_array().unwrap().iter().map(|pattern| pattern.as_str().unwrap());
                statement["Action"].as_array().unwrap().contains(&json!(action))
                    && patterns
                        .any(|pattern| glob::Pattern::new(pattern).unwrap().matches(&format!("arn:aws:s3:::{object}")))
            };
            let policy = |tier| policy(tier, "s3://bucket/database/", Some("s3://backups")).unwrap();
            let tiers =
                TIERS.into_iter().filter(|tier| policy(tier)["Statement"].as_array().unwrap().iter().any(allows));
            tiers.collect::<Vec<_>>().join(" ")
        };
        let columns = |timeline| {
            format!(
                "bucket/database/{}/manifest",
                alluvium_objects::stored_columns::prefix(alluvium_directory::record::MAIN_BRANCH, timeline)
            )
        };
        for (object, readers, writers) in [
            ("bucket/database/branches/9/shards/0/layers/00000001-00000001", "pages control", "pages control"),
            (&columns(0), "pages compute control", "pages compute control"),
            (&columns(1), "pages compute control", "pages compute control"),
            ("bucket/database/branches/9/pages-in-use/primary", "pages compute control", "pages compute control"),
            ("bucket/database/log/recovery", "log pages control", "log control"),
            ("bucket/database/keys/ring", "log pages compute control", "control"),
            ("bucket/database2/log/recovery", "", ""),
            ("payroll/2026.csv", "", ""),
            ("backups/backup/catalog", "pages control", "control"),
        ] {
            assert_eq!(allowed("s3:GetObject", object), readers, "{object}");
            assert_eq!([allowed("s3:PutObject", object), allowed("s3:DeleteObject", object)], [writers; 2], "{object}");
        }
    }
}

//! Requests to the stores of each provider, whose fake refuses those that the store's credentials have not signed.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Output};

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

use super::{CREDENTIALS, ctl};
use crate::harness::Program;
use crate::harness::s3::{Fault, Honesty, Request, S3Server};
use crate::harness::tools::succeeded;
use crate::replication::{error_of, run};

/// Writes, lists and reads with the first credentials, and is refused with the second.
async fn check(scheme: &str, [good, bad]: [String; 2], is_signed: impl Fn(&Request) -> bool + Send + Sync + 'static) {
    let directory = tempfile::tempdir().expect("a directory");
    let server = S3Server::start(
        Honesty::Honest,
        move |_, request| if is_signed(request) { Fault::None } else { Fault::Status(403) },
    )
    .await;
    let program = Program::start(&directory.path().join("data"));
    let file = directory.path().join("credentials");
    let add = |credentials: String| {
        std::fs::write(&file, credentials).expect("a file");
        let endpoint = server.endpoint();
        let file = file.display();
        succeeded(
            "ctl",
            ctl(&program, &format!("store add s {scheme}://shop/in --endpoint {endpoint} --credentials {file}")),
        );
    };
    add(good);
    // A name that is no valid path blocks no other.
    server.put("shop/in/a//b", "7\n");
    server.put("shop/in/c\u{1}", "8\n");
    let load = "COPY t FROM 'store://s/**/*' (NEW_FILES)";
    run(program.address, &format!("CREATE TABLE t (n int); COPY (SELECT 1) TO 'store://s/d'; {load}; {load}"));
    let found = run(program.address, "TABLE t; SELECT state FROM alluvium_loaded_files('t') ORDER BY file");
    assert_eq!(found, "1\nunreadable\nunreadable\nloaded");
    add(bad);
    assert!(error_of(program.address, load).contains("58030"));
}

fn header<'a>(request: &'a Request, name: &str) -> &'a str {
    request.headers.get(name).map_or("", String::as_str)
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_to_amazon_name_the_access_key() {
    let credentials = [CREDENTIALS.to_owned(), CREDENTIALS.replace("producer", "other")];
    check("s3", credentials, |request| header(request, "authorization").contains("Credential=producer/")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_to_azure_are_signed_with_the_shared_key() {
    const SIGNED: &str = "content-encoding content-language content-length content-md5 content-type date if-modified-since \
                          if-match if-none-match if-unmodified-since range";
    let credentials = ["good", "bad"].map(|key| format!("AccountName=firm;AccountKey={}", STANDARD.encode(key)));
    check("az", credentials, |request| {
        let line = |(name, value): (&String, &String)| format!("{name}:{value}");
        let mut lines = vec![request.method.clone()];
        lines.extend(SIGNED.split(' ').map(|name| header(request, name).trim_start_matches('0').to_owned()));
        lines.extend(
            BTreeMap::from_iter(&request.headers).into_iter().map(line).filter(|line| line.starts_with("x-ms-")),
        );
        lines.push(format!("/firm/{}", request.path.replace('\u{fffd}', "%EF%BF%BD")));
        lines.extend(BTreeMap::from_iter(&request.query).into_iter().map(line));
        let keyed = Hmac::<Sha256>::new_from_slice(b"good").expect("any length");
        let signature = STANDARD.encode(keyed.chain_update(lines.join("\n")).finalize().into_bytes());
        header(request, "authorization") == format!("SharedKey firm:{signature}")
    })
    .await;
}

fn openssl(directory: &Path, line: &str) -> Output {
    Command::new("openssl").args(line.split(' ')).current_dir(directory).output().expect("openssl starts")
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_to_google_have_a_token_of_the_service_account() {
    let directory = tempfile::tempdir().expect("a directory");
    let credentials = ["good", "bad"].map(|name| {
        let key = succeeded("openssl", openssl(directory.path(), "genrsa 2048"));
        std::fs::write(directory.path().join(name), &key).expect("a file");
        serde_json::json!({ "private_key": key, "private_key_id": "1", "client_email": "a@example.org" }).to_string()
    });
    let directory = parking_lot::Mutex::new(directory);
    check("gs", credentials, move |request| {
        let token = header(request, "authorization").trim_start_matches("Bearer ");
        let (claims, signature) = token.rsplit_once('.').unwrap_or_default();
        let directory = directory.lock();
        std::fs::write(directory.path().join("claims"), claims).expect("a file");
        std::fs::write(directory.path().join("signature"), URL_SAFE_NO_PAD.decode(signature).expect("base64"))
            .expect("a file");
        openssl(directory.path(), "dgst -sha256 -prverify good -signature signature claims").status.success()
    })
    .await;
}

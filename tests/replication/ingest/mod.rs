//! Continuous ingest: named stores, `COPY … (NEW_FILES)` and scheduled jobs.

mod failover;
mod jobs;
mod providers;
mod stores;

use std::path::Path;
use std::process::{Command, Output};

use alluvium_objects::{Bucket, ObjectStore, RetryPolicy};

use crate::harness::s3::S3Server;
use crate::harness::{Program, binary};

const CREDENTIALS: &str = "[default]\naws_access_key_id = producer\naws_secret_access_key = hush\n";
const URL: &str = "s3://alluvium/landing";
const LOAD: &str = "COPY t FROM 'store://landing/*.csv' (FORMAT csv, NEW_FILES)";

/// The store as a producer of files sees it.
fn producer(server: &S3Server) -> ObjectStore {
    let endpoint = Some(server.endpoint());
    let credentials = Some(CREDENTIALS.to_owned());
    let bucket = Bucket { url: URL.to_owned(), endpoint, region: None, credentials };
    bucket.open_foreign(RetryPolicy::immediate(3)).expect("it opens")
}

/// The command of `ctl` that adds that store.
fn add_command(name: &str, server: &S3Server, directory: &Path) -> String {
    let file = directory.join("credentials");
    std::fs::write(&file, CREDENTIALS).expect("a file");
    format!("store add {name} {URL} --endpoint {} --credentials {}", server.endpoint(), file.display())
}

fn ctl(program: &Program, line: &str) -> Output {
    let api = format!("http://{}", program.address_of("watch"));
    Command::new(binary()).arg("ctl").args(line.split(' ')).args(["--api", &api]).output().expect("it starts")
}

//! `alluvium ctl store`: adds, lists and removes named stores.

use std::path::PathBuf;

use alluvium_control::admin::percent_encoded;
use alluvium_options::store::read_credentials;
use alluvium_process::CommandError;
use axum::http::Method;
use clap::Subcommand;
use serde_json::{Value, json};

use super::api::{Api, list, short_name, short_time};
use super::output::{Consent, cell, table};

/// The commands of `alluvium ctl store`.
#[derive(Subcommand)]
pub enum StoreCommand {
    /// Adds a store, or replaces the credentials of one with the same name and address.
    Add {
        /// Name of the store, as in `store://NAME/file`.
        name: String,
        /// Bucket and prefix: `s3://bucket/prefix`, `gs://bucket/prefix` or `az://container/prefix`.
        url: String,
        /// File with credentials: an AWS shared credentials file with the profile `default`, the JSON key of a Google service
        /// account, or an Azure connection string with the account's name and key.
        #[arg(long)]
        credentials: PathBuf,
        /// URL of the service, unless it is the provider's.
        #[arg(long)]
        endpoint: Option<String>,
        /// Region of an S3 bucket. Default: us-east-1.
        #[arg(long)]
        region: Option<String>,
    },
    /// Lists the stores.
    List,
    /// Removes a store and the privileges on it. Its objects stay.
    Remove {
        /// Name of the store.
        name: String,
        #[command(flatten)]
        consent: Consent,
    },
}

/// Runs one of them.
pub async fn run(command: StoreCommand, api: &Api) -> Result<(), CommandError> {
    let path = |name: &str| format!("stores/{}", percent_encoded(name));
    match command {
        StoreCommand::Add { name, url, credentials, endpoint, region } => {
            let credentials = read_credentials(&credentials)?;
            let body = json!({ "url": url, "credentials": credentials, "endpoint": endpoint, "region": region });
            api.change(Method::PUT, &path(&name), body, format!("store://{name} is {url}")).await
        }
        StoreCommand::List => api.show("stores", print).await,
        StoreCommand::Remove { name, consent } => {
            consent.confirm_at_terminal(&format!("Remove store {name} and all privileges on it?"))?;
            api.change(Method::DELETE, &path(&name), Value::Null, format!("store {name} is removed")).await
        }
    }
}

fn print(found: &Value) {
    let row = |store: &Value| {
        let [url, endpoint, region] = ["url", "endpoint", "region"].map(|field| cell(&store[field]));
        vec![short_name(store).to_owned(), url, endpoint, region, short_time(store, "createTime")]
    };
    table(&["name", "url", "endpoint", "region", "created"], list(found, "stores").iter().map(row));
}

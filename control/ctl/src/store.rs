//! `alluvium ctl store`: adds, lists and removes named stores.

use std::path::PathBuf;

use alluvium_control::admin::{Store, StoreRequest, Stores, percent_encoded};
use alluvium_process::CommandError;
use axum::http::Method;
use clap::Subcommand;

use crate::api::{Api, short_name, short_time};
use crate::options::store::read_credentials;
use crate::output::{Consent, row, table};

/// The commands of `alluvium ctl store`.
#[derive(Subcommand)]
pub enum StoreCommand {
    /// Adds a store, or replaces the credentials of one with the same name and address.
    ///
    /// After a disaster recovery or a promotion, a store is read-only until it is added again.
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
            let message = format!("store://{name} is {url}");
            let body = StoreRequest { url, endpoint, region, credentials };
            api.change(Method::PUT, &path(&name), &body, message).await
        }
        StoreCommand::List => api.show("stores", print).await,
        StoreCommand::Remove { name, consent } => {
            consent.confirm_at_terminal(&format!("Remove store {name} and all privileges on it?"))?;
            api.change(Method::DELETE, &path(&name), &(), format!("store {name} is removed")).await
        }
    }
}

fn print(found: &Stores) {
    let row = |store: &Store| {
        let note = store.read_only.then_some("read-only until it is added again");
        row![short_name(&store.name), store.url, store.endpoint, store.region, short_time(&store.create_time), note]
    };
    table(&["name", "url", "endpoint", "region", "created", "note"], found.stores.iter().map(row));
}

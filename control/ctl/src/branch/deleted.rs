//! The commands that delete branches and restore points, list the deleted ones, bring them back and purge them.

use alluvium_control::admin::{DeletedResource, DeletedResources, UndeleteRequest, Undeleted, percent_encoded};
use alluvium_process::CommandError;
use axum::http::Method;
use clap::{Args, Subcommand};

use crate::api::{Api, Empty, short_name, short_time};
use crate::output::{Consent, row, table};

/// A kind of object that can be undeleted: branches or restore points.
pub struct Collection {
    /// The name of the collection in the API.
    path: &'static str,
    /// The collection's command in `alluvium ctl`.
    command: &'static str,
    /// Its name in a sentence.
    noun: &'static str,
}

pub const BRANCHES: Collection = Collection { path: "branches", command: "branch", noun: "branch" };
pub const RESTORE_POINTS: Collection =
    Collection { path: "restorePoints", command: "restore-point", noun: "restore point" };

/// The arguments of `delete`.
#[derive(Args)]
pub struct DeleteArguments {
    /// Its name.
    name: String,
    /// Delete it permanently, so that its space is freed and it cannot be undeleted.
    #[arg(long)]
    purge: bool,
    #[command(flatten)]
    consent: Consent,
}

/// The commands for what has been deleted.
#[derive(Subcommand)]
pub enum DeletedCommand {
    /// Lists the deleted and expired ones that can be undeleted.
    Deleted,
    /// Brings back a deleted or expired one. It has no expiry time afterwards.
    Undelete {
        /// Its former name, or its id from the list of deleted ones.
        name: String,
        /// Its new name. Default: the former name.
        #[arg(long = "as")]
        new_name: Option<String>,
    },
    /// Removes a deleted or expired one permanently.
    Purge {
        /// Its former name, or its id from the list of deleted ones.
        name: String,
        #[command(flatten)]
        consent: Consent,
    },
}

impl Collection {
    /// Deletes a live branch or restore point.
    pub async fn delete(&self, arguments: DeleteArguments, api: &Api) -> Result<(), CommandError> {
        let Collection { path, command, noun } = self;
        let DeleteArguments { name, purge, consent } = arguments;
        let effect = if purge { "This cannot be undone." } else { "It can be undeleted until it is purged." };
        consent.confirm_at_terminal(&format!("Delete {noun} {name}? {effect}"))?;
        let path = format!("{path}/{}?purge={purge}", percent_encoded(&name));
        let deleted: Empty = api.call(Method::DELETE, &path, &()).await?;
        eprintln!("{noun} {name} is deleted");
        if !purge {
            eprintln!("to undo this: alluvium ctl {command} undelete {name}");
        }
        api.output.finish(&deleted);
        Ok(())
    }

    /// Runs a command on deleted branches or restore points.
    pub async fn run(&self, command: DeletedCommand, api: &Api) -> Result<(), CommandError> {
        let noun = self.noun;
        let all = format!("deleted/{}", self.path);
        match command {
            DeletedCommand::Deleted => return api.show(&all, print).await,
            DeletedCommand::Undelete { name, new_name } => {
                let path = format!("{all}/{}:undelete", percent_encoded(&name));
                let back: Undeleted = api.call(Method::POST, &path, &UndeleteRequest { new_name }).await?;
                eprintln!("{noun} {} is back", short_name(&back.name));
                api.output.finish(&back);
            }
            DeletedCommand::Purge { name, consent } => {
                consent.confirm(&format!("Purge the deleted {noun} {name}? This cannot be undone."))?;
                let purged: Empty = api.call(Method::DELETE, &format!("{all}/{}", percent_encoded(&name)), &()).await?;
                eprintln!("{noun} {name} is purged");
                api.output.finish(&purged);
            }
        }
        Ok(())
    }
}

fn print(found: &DeletedResources) {
    let row = |one: &DeletedResource| {
        row![one.id, one.former_name, short_time(&one.delete_time), short_time(&one.purge_time)]
    };
    table(&["id", "name", "deleted", "kept until"], found.deleted.iter().map(row));
}

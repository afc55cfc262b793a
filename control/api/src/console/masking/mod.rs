//! The creation of a masked branch, which can be handed out.
//!
//! ```text
//! parent ──► staging branch ── the scripts run, derived data is rebuilt ──► masked branch; the staging branch is purged
//! ```
//!
//! The masked branch is created only after the last commit of the scripts. So no login, replica, slot or child can reach it too
//! early, and its computes have never had an earlier row or statement in memory. A failure at any step leaves at most the staging
//! branch, which admits only superusers of `main`, and expires.
//!
//! The scripts run in ordinary sessions with the password of such a superuser, because an API token grants no access to rows.

use std::collections::BTreeMap;
use std::time::Duration;

use alluvium_cluster::branches::deleted::Kind;
use alluvium_cluster::health::actor;
use alluvium_cluster::{BranchStatus, Refusal, RefusalKind, Source};
use alluvium_directory::branches::{BranchPoint, check_name};
use alluvium_directory::terms::{Derivation, Terms};
use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State};
use axum::http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use utoipa::ToSchema;

use super::advisor::LEASE_US;
use super::node::unavailable;
use super::parameters::{Parameters, request};
use super::sql::Peer;
use super::sql_client::{self, Step};
use super::{Answer, Backend, Console, Shared, SqlFailure, SqlRequest, SqlTarget, invalid};
use crate::admin::{Branch, Creation, ErrorBody, Failures, Scope, json};

/// The name prefix of a staging branch. The time of the request follows it, in microseconds since 1970.
const STAGING_PREFIX: &str = "alluvium-staging-";
/// The settings of all sessions. Those that the owner of a database has stored must not change the effect of a statement.
const SETTINGS: &str =
    "SET ROLE NONE; SET search_path = pg_catalog; SET synchronous_commit = on; SET event_triggers = off;
    SET statement_timeout = 0; SET transaction_timeout = 0; SET default_transaction_read_only = off;
    SET standard_conforming_strings = on; SET alluvium.online_ddl = off";
/// The query for each database's name, its quoted name, and whether it has a subscription.
const DATABASES: &str =
    "SELECT datname, quote_ident(datname), oid IN (SELECT subdbid FROM pg_subscription) FROM pg_database";
/// The maximum size of the result of [`DATABASES`].
const MAX_DATABASES_BYTES: usize = 16 << 20;

/// A request to create a masked branch.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct MaskRequest {
    /// The parent, the branch point, the expiry and the limits, as for any new branch.
    #[serde(default)]
    pub branch: Branch,
    /// The role that runs the scripts. It must be a superuser of `main`.
    pub user: String,
    /// That role's password. It is optional only in `alluvium dev` without tokens.
    pub password: Option<String>,
    /// The SQL script for each database that the branch keeps. All other databases are dropped.
    pub scripts: BTreeMap<String, String>,
}

type Caller = oneshot::Sender<Result<BranchStatus, ErrorBody>>;

/// The sessions on one staging branch.
struct Staging<'a> {
    backend: &'a dyn Backend,
    target: SqlTarget,
    request: &'a MaskRequest,
}

fn failed(database: &str, failure: &SqlFailure) -> ErrorBody {
    let SqlFailure { sqlstate, message, details, .. } = failure;
    let summary = format!("the branch was not created: database {database:?}: {message} (SQLSTATE {sqlstate})");
    let message = details.iter().fold(summary, |text, detail| format!("{text}\n{detail}"));
    Refusal::new(RefusalKind::FailedPrecondition, message).into()
}

impl Staging<'_> {
    fn login(&self, database: &str) -> SqlRequest {
        let MaskRequest { user, password, .. } = self.request;
        let database = Some(database.to_owned());
        SqlRequest { user: user.clone(), password: password.clone(), database, ..SqlRequest::default() }
    }

    async fn run(&self, database: &str, steps: &[Step<'_>]) -> Result<(), ErrorBody> {
        let outcome = sql_client::run_steps(self.backend, &self.target, &self.login(database), steps).await;
        outcome.map_err(|failure| failed(database, &failure))
    }

    async fn mask(&self) -> Result<(), ErrorBody> {
        self.remove_inherited().await?;
        for (database, script) in &self.request.scripts {
            // These steps share a session. A new one might reach a new compute, which has lost the script's asynchronous commits.
            let steps = [
                Step { sql: SETTINGS, purpose: "preparing the session" },
                Step { sql: "SET search_path = public; SET row_security = off", purpose: "preparing the session" },
                Step { sql: script, purpose: "running the script" },
                Step { sql: "DISCARD ALL", purpose: "checking that the script has ended its transaction" },
                Step { sql: SETTINGS, purpose: "rebuilding derived data" },
                Step { sql: include_str!("trees.sql"), purpose: "rebuilding tables and indexes" },
                Step { sql: include_str!("derived.sql"), purpose: "rebuilding derived data" },
                // The change feed has old rows, and the branch has no slot that needs them.
                Step { sql: "CHECKPOINT", purpose: "emptying the change feed" },
            ];
            self.run(database, &steps).await?;
        }
        Ok(())
    }

    /// Removes all passwords and subscriptions, and the databases without a script.
    async fn remove_inherited(&self) -> Result<(), ErrorBody> {
        let purpose = "removing passwords, subscriptions and the databases without a script";
        let kept = self.request.scripts.keys().next().expect("the request has a script");
        let listing = SqlRequest { sql: format!("{SETTINGS}; {DATABASES}"), ..self.login(kept) };
        let results = sql_client::read_all(self.backend, &self.target, &listing, MAX_DATABASES_BYTES).await;
        let malformed = || unavailable("the list of databases is malformed".to_owned());
        let databases = results.map_err(|failure| failed(kept, &failure))?.pop().ok_or_else(malformed)?;
        let mut statements = vec![SETTINGS.to_owned(), include_str!("passwords.sql").to_owned()];
        for row in &databases.rows {
            let [Some(name), Some(quoted), Some(subscribes)] = &row[..] else { return Err(malformed()) };
            if subscribes == "t" {
                let steps = [Step { sql: SETTINGS, purpose }, Step { sql: include_str!("subscriptions.sql"), purpose }];
                self.run(name, &steps).await?;
            }
            if self.request.scripts.contains_key(name) {
                continue;
            }
            statements.push(format!("ALTER DATABASE {quoted} IS_TEMPLATE false"));
            statements.push(format!("DROP DATABASE {quoted} WITH (FORCE)"));
            // Clients expect these two databases, so they return empty.
            let is_template = name == "template1";
            if is_template || name == "postgres" {
                statements.push(format!("CREATE DATABASE {quoted} TEMPLATE template0 IS_TEMPLATE {is_template}"));
            }
        }
        let steps: Vec<_> = statements.iter().map(|sql| Step { sql, purpose }).collect();
        self.run(kept, &steps).await
    }
}

impl Console {
    /// Creates the masked branch `name`. Stops if the caller disconnects while the scripts run.
    async fn create_masked(
        &self,
        name: &str,
        request: &MaskRequest,
        peer: Peer,
        caller: &mut Caller,
    ) -> Result<BranchStatus, ErrorBody> {
        let Creation { source, expiry, limits } = Creation::of(&request.branch)?;
        let staging_name = format!("{STAGING_PREFIX}{}", self.storage.now().to_unix_us());
        let (_permit, target) = self.admit(&staging_name, peer).await?;
        let terms = Terms { derivation: Derivation::BeginMasking, ..Terms::default() };
        let expires = self.storage.end_of(Duration::from_micros(LEASE_US)).await?;
        let created = self.storage.create_with(&staging_name, &source, Some(expires), terms).await?;
        let number = created.number.to_string();
        let staging = Staging { backend: &*self.backend, target, request };
        let masking = async {
            tokio::select! {
                outcome = staging.mask() => outcome?,
                () = caller.closed() => return Err(unavailable("the caller has gone".to_owned())),
            }
            let source = Source::Branch(number.clone(), BranchPoint::Now);
            let terms = Terms { derivation: Derivation::EndMasking, limits };
            Ok(self.storage.create_with(name, &source, self.storage.time_of(expiry).await?, terms).await?)
        };
        let masked = tokio::select! {
            masked = masking => masked,
            never = self.keep_trial(&number) => match never {},
        };
        if let Err(error) = self.storage.delete_and_purge(Kind::Branch, &number).await {
            tracing::warn!(%error, branch = staging_name, "cannot delete a staging branch");
        }
        masked.map(|masked| BranchStatus { parent: None, ..masked })
    }
}

/// Creates a branch that can be handed out. The branch appears only when the scripts have committed, and has no earlier history. It
/// accepts only the passwords that the scripts set. Closing the connection cancels the request.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/branches:createMasked", params(("cluster" = String, Path),
        ("branchId" = String, Query, description = "The name of the new resource")),
    request_body = MaskRequest, responses((status = 200, body = Branch), Failures))]
pub(super) async fn create_masked_branch(
    State(console): Shared,
    Path(cluster): Path<String>,
    RawQuery(query): RawQuery,
    peer: Peer,
    headers: HeaderMap,
    body: Bytes,
) -> Answer {
    console.check(&headers, Scope::Operate, &cluster)?;
    let parameters = Parameters::parse(query.as_deref(), &["branchId"])?;
    let name = parameters.text("branchId").ok_or_else(|| invalid("branchId is missing"))?.to_owned();
    let wanted: MaskRequest = request(None, &body)?;
    if wanted.user.is_empty() || wanted.scripts.is_empty() {
        return Err(invalid("a masked branch needs a user and a script"));
    }
    if wanted.branch.allowed.is_some() {
        return Err(invalid("a masked branch admits only its own roles, and cannot use stores"));
    }
    // The creation checks the name again, but the scripts may take hours.
    check_name(&name).map_err(Refusal::from)?;
    if console.storage.branch(&name).await.is_ok_and(|found| !found.deleting) {
        return Err(Refusal::new(RefusalKind::AlreadyExists, format!("branch {name:?} already exists")).into());
    }
    // A task of its own deletes the staging branch, whatever becomes of the request.
    let (mut caller, created) = oneshot::channel();
    tokio::spawn(actor::carry(async move {
        let created = console.create_masked(&name, &wanted, peer, &mut caller).await;
        _ = caller.send(created);
    }));
    let ended = |_| ErrorBody::new(StatusCode::INTERNAL_SERVER_ERROR, "INTERNAL", "the masking has ended abnormally");
    Ok(json(&Branch::of(&cluster, &created.await.map_err(ended)??)))
}

//! The answers of a compute process to the questions of the index advisor.
//!
//! Admin ports are not encrypted, and a workload has values of statements. It therefore leaves a process only as ChaCha20-Poly1305
//! ciphertext, under a key that is derived from the cluster token. That also keeps others from making up statements for a replay.
//! Without a token the key is the process's own.

use std::sync::Arc;
use std::time::Duration;

use alluvium_advisor::{Advisor, Workload};
use alluvium_base::error::{SqlError, SqlState};
use alluvium_base::scram::hmac;
use alluvium_control::admin::ErrorBody;
use alluvium_control::console::advisor::{
    AdvisorQuestion, HelpedStatement, IndexAdvice, IndexVerification, Measurement, MissingIndex, TRIAL_PREFIX,
    UnneededIndex, VerifiedStatement,
};
use alluvium_control::console::time_text;
use alluvium_process::shell;
use alluvium_session::Server;
use alluvium_syntax::Disclosure;
use alluvium_transport::secret::Secret;
use axum::http::StatusCode;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use serde_json::{Value, json};

use crate::observed::listed_text;
use crate::{Observatory, observed};

/// The time between two checks of a running advisor.
const SUPERVISION_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of statements that are shown with one index.
const MAX_SHOWN_STATEMENTS: usize = 10;
/// The maximum number of unneeded indexes in one response.
const MAX_UNNEEDED: usize = 2000;

/// The keys of a process. The first one encrypts.
struct Keys(Vec<[u8; 32]>);

impl Keys {
    fn of(observatory: &Observatory, secret: Option<&Secret>) -> Self {
        let tokens =
            secret.filter(|secret| !secret.is_empty()).map(|secret| [vec![secret.text()], secret.tokens()].concat());
        let key = |token: &Arc<str>| hmac(token.as_bytes(), &[b"workload"]);
        Self(tokens.map_or_else(|| vec![observatory.workload_key], |tokens| tokens.iter().map(key).collect()))
    }

    fn cipher(key: &[u8; 32]) -> LessSafeKey {
        let key = hmac(key, &[b"cipher"]);
        LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, &key).expect("the key has 32 bytes"))
    }

    /// Encrypts bytes, and returns the nonce and the ciphertext in Base64.
    #[expect(clippy::disallowed_methods, reason = "a nonce must not repeat")]
    fn seal(&self, mut bytes: Vec<u8>) -> String {
        let nonce: [u8; NONCE_LEN] = rand::random();
        let sealed = Self::cipher(&self.0[0]).seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::empty(),
            &mut bytes,
        );
        sealed.expect("a workload is far below the cipher's limit");
        STANDARD.encode([&nonce[..], &bytes].concat())
    }

    fn open(&self, sealed: &str) -> Option<Vec<u8>> {
        let sealed = STANDARD.decode(sealed).ok()?;
        let (nonce, ciphertext) = sealed.split_first_chunk()?;
        self.0.iter().find_map(|key| {
            let nonce = Nonce::assume_unique_for_key(*nonce);
            let mut bytes = ciphertext.to_vec();
            Self::cipher(key).open_in_place(nonce, Aad::empty(), &mut bytes).ok().map(|text| text.to_vec())
        })
    }

    /// Decrypts and merges workloads. Also returns the number of workloads that could not be decrypted.
    fn merge(&self, sealed: &[String]) -> (Workload, u64) {
        let mut sum = Workload::default();
        let mut unreadable = 0;
        for sealed in sealed {
            match self.open(sealed).and_then(|bytes| serde_json::from_slice(&bytes).ok()) {
                Some(workload) => sum.merge(workload),
                None => unreadable += 1,
            }
        }
        (sum, unreadable)
    }

    /// Returns the ID of an index. The ID is a keyed hash, so that the constants of the definition cannot be guessed
    /// from it.
    fn id_of(&self, definition: &str) -> String {
        hmac(&self.0[0], &[b"index:", definition.as_bytes()])[..5].iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

/// A guard that stops an advisor when its request is abandoned.
struct StopOnDrop(Arc<Advisor>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop();
    }
}

/// Answers a question about a database of a branch. `secret`: the cluster token, if this process has one.
pub async fn answer(
    observatory: &Observatory,
    secret: Option<&Secret>,
    branch: &str,
    database: &str,
    asked: AdvisorQuestion,
) -> Result<Value, ErrorBody> {
    respond(observatory, Keys::of(observatory, secret), branch, database.to_owned(), asked).await.map_err(|error| {
        match error.state() {
            SqlState::INVALID_CATALOG_NAME | SqlState::UNDEFINED_OBJECT => {
                ErrorBody::new(StatusCode::NOT_FOUND, "NOT_FOUND", error.message())
            }
            _ => ErrorBody::new(StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE", error.message()),
        }
    })
}

async fn respond(
    observatory: &Observatory,
    keys: Keys,
    branch: &str,
    database: String,
    asked: AdvisorQuestion,
) -> Result<Value, SqlError> {
    let failed = |error: tokio::task::JoinError| {
        SqlError::internal(format!("the index advisor has failed: task {}", error.id()))
    };
    let servers = || -> Vec<Arc<Server>> {
        let mut all = observatory.computes();
        all.sort_by_key(|found| found.compute.is_replica());
        all.iter().filter(|found| &*found.branch == branch).map(|found| found.server.clone()).collect()
    };
    let (workloads, ids) = match asked {
        AdvisorQuestion::Workload { max_bytes } => {
            let servers = servers();
            return tokio::task::spawn_blocking(move || export(&keys, &servers, &database, max_bytes))
                .await
                .map_err(failed)?;
        }
        AdvisorQuestion::Advise { workloads } => (workloads, None),
        AdvisorQuestion::Verify { workloads, ids } if branch.starts_with(TRIAL_PREFIX) => (workloads, Some(ids)),
        AdvisorQuestion::Verify { .. } => {
            return Err(SqlError::internal("indexes are verified only on a temporary branch"));
        }
    };
    let _hosted = observed::host_branch(observatory, branch).await?;
    let Some(server) = servers().into_iter().next() else { return Ok(Value::Null) };
    let own = server.clone();
    let advisor = tokio::task::spawn_blocking(move || Advisor::new(own, &database)).await.map_err(failed)??;
    let advisor = StopOnDrop(Arc::new(advisor.with_thread_clock(shell::thread_cpu_us)));
    let own = advisor.0.clone();
    let mut running = tokio::task::spawn_blocking(move || match ids {
        None => advise(&keys, &server, &own, &workloads).map(|advice| json!(advice)),
        Some(ids) => verify(&keys, &own, &workloads, &ids).map(|verification| json!(verification)),
    });
    loop {
        advisor.0.supervise();
        if let Ok(outcome) = tokio::time::timeout(SUPERVISION_INTERVAL, &mut running).await {
            return outcome.map_err(failed)?;
        }
    }
}

/// Returns the encrypted workload of some computes. If it exceeds `max_bytes`, the statements with the least time are
/// left out.
fn export(keys: &Keys, servers: &[Arc<Server>], database: &str, max_bytes: usize) -> Result<Value, SqlError> {
    if servers.is_empty() {
        return Ok(Value::Null);
    }
    let mut workload = Workload::default();
    for server in servers {
        workload.merge(alluvium_advisor::workload(server, database)?);
    }
    loop {
        let bytes = serde_json::to_vec(&workload).map_err(|error| SqlError::internal(error.to_string()))?;
        if bytes.len() <= max_bytes {
            return Ok(json!(keys.seal(bytes)));
        }
        if !workload.shorten() {
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "the database has too many indexes in use"));
        }
    }
}

fn advise(keys: &Keys, server: &Server, advisor: &Advisor, workloads: &[String]) -> Result<IndexAdvice, SqlError> {
    let (workload, unreadable_count) = keys.merge(workloads);
    let (advice, unneeded) = advisor.advise(&workload)?;
    let helped = |helped: &alluvium_advisor::HelpedStatement| HelpedStatement {
        query_id: helped.id.to_string(),
        statement: listed_text(&helped.text),
        calls: helped.calls.unsigned_abs(),
        gain_ms: helped.gain_ms,
    };
    let missing = advice.missing.iter().map(|index| MissingIndex {
        id: keys.id_of(&index.definition.show(Disclosure::Whole)),
        definition: index.definition.show(Disclosure::WithoutValues).into_owned(),
        is_redacted: !index.definition.is(&index.definition.show(Disclosure::WithoutValues)),
        gain_ms: index.gain_ms,
        gain_share: index.gain_share,
        write_ms: index.write_ms,
        bytes: index.bytes,
        statement_count: index.statements.len() as u64,
        statements: index.statements.iter().take(MAX_SHOWN_STATEMENTS).map(helped).collect(),
    });
    // Without a workload no compute has counted scans.
    let unneeded = unneeded.into_iter().filter(|index| !workloads.is_empty() || index.covered_by.is_some());
    let unneeded = unneeded.take(MAX_UNNEEDED).map(|index| UnneededIndex {
        schema: index.schema,
        table: index.table_name,
        name: index.name,
        covered_by: index.covered_by,
        scans: index.scans,
        bytes: index.bytes,
    });
    let mut databases: Vec<String> =
        crate::inspection::database_names(server)?.into_iter().map(|(_, name)| name).collect();
    databases.sort();
    let since_us = if workloads.is_empty() { server.started_us } else { workload.counted_since_us };
    Ok(IndexAdvice {
        databases,
        missing: missing.collect(),
        unneeded: unneeded.collect(),
        statement_count: advice.statements as u64,
        skipped_count: advice.skipped as u64,
        counted_since: time_text((since_us + shell::POSTGRES_EPOCH_US).unsigned_abs()),
        unreachable: Vec::new(),
        unreadable_count,
    })
}

fn verify(keys: &Keys, advisor: &Advisor, workloads: &[String], ids: &[String]) -> Result<IndexVerification, SqlError> {
    let verified = advisor.verify(&keys.merge(workloads).0, ids, &|definition| keys.id_of(definition))?;
    let mut answer = IndexVerification { build_ms: verified.build_ms, ..IndexVerification::default() };
    for own in verified.statements {
        let shown = |run: alluvium_advisor::Measurement| Measurement { ms: run.ms, pages: run.pages };
        let (before, after) = own.measured.as_ref().ok().map(|(before, after)| (shown(*before), shown(*after))).unzip();
        answer.gain_ms += before.zip(after).map_or(0.0, |(before, after)| (before.ms - after.ms) * own.calls as f64);
        answer.statements.push(VerifiedStatement {
            query_id: own.id.to_string(),
            statement: listed_text(&own.text),
            calls: own.calls.unsigned_abs(),
            before,
            after,
            skipped: own.measured.err().map(|reason| reason.to_string()),
        });
    }
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_workload_is_opened_only_with_a_token_of_its_cluster() {
        let observatory = Observatory::new();
        let keys = |token: &str| Keys::of(&observatory, Some(&Secret::new(token)));
        let sealed = keys("old").seal(b"a captured value".to_vec());
        assert!(!STANDARD.decode(&sealed).unwrap().windows(8).any(|part| part == b"captured"));
        let rotated = Secret::new("old");
        rotated.replace(&["new", "old"]);
        assert_eq!(Keys::of(&observatory, Some(&rotated)).open(&sealed).unwrap(), b"a captured value");
        for other in [keys("new"), keys(""), Keys::of(&observatory, None)] {
            assert_eq!(other.open(&sealed), None);
        }
        for damaged in [&sealed[4..], &sealed[..8], "?"] {
            assert_eq!(keys("old").open(damaged), None);
        }
    }
}

//! The check that a store honours conditional PUT.
//!
//! Conditional PUT alone decides which server owns a shard. A store that ignores the conditions, or looks at them a moment
//! before it writes, lets two servers both believe that they own a shard, and each would delete the other's layers.

use std::sync::atomic::Ordering;

use alluvium_storage::object::ObjectError;
use bytes::Bytes;
use futures::future::join_all;
use object_store::{PutMode, PutOptions, PutPayload};

use super::{ObjectStore, SwapError, Versioned};

/// The number of rounds in which concurrent writers create the same object and then replace it.
const RACES: usize = 3;
/// The number of concurrent writers in a round.
const RACERS: usize = 8;

/// Why a store is not used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProbeError {
    /// The store does not honour conditional PUT. It must never be used, because a shard could have two owners.
    #[error("unsafe object store: conditional PUT is not honoured: {0}")]
    Dishonest(String),
    /// The probe was inconclusive. Retry, or report the error to the operator.
    #[error(transparent)]
    Object(#[from] ObjectError),
}

impl ObjectStore {
    /// Tries conditional PUTs on objects below `key`, a prefix of its own, and removes them again. A store for which the
    /// key is wrong or missing is refused first.
    pub async fn probe(&self, key: &str) -> Result<(), ProbeError> {
        self.check_key().await?;
        let store = self.unprotected();
        let outcome = store.probe_below(key).await;
        for name in (0..RACES).map(|round| format!("{key}/race-{round}")).chain([format!("{key}/one")]) {
            // What stays behind costs a few bytes.
            let _ = store.delete(&name).await;
        }
        outcome
    }

    async fn probe_below(&self, key: &str) -> Result<(), ProbeError> {
        let one = format!("{key}/one");
        let first = self.must_swap(&one, None, "first").await?;
        self.must_refuse(&one, PutMode::Create, "a create-only PUT overwrote an existing object").await?;
        let first = self.find_e_tag_form(&one, first).await?;
        let second = self.must_swap(&one, Some(&first), "second").await?;
        let stale = PutMode::Update(self.condition(&first));
        self.must_refuse(&one, stale, "a PUT with a stale ETag replaced an object").await?;
        match self.read_versioned(&one).await? {
            Some(found) if found.bytes == second.bytes => {}
            _ => return Err(ProbeError::Dishonest("a refused PUT changed the object".to_owned())),
        }
        for round in 0..RACES {
            let name = format!("{key}/race-{round}");
            self.race(&name, &PutMode::Create, "created the same object").await?;
            // Nothing is there if every answer got lost.
            if let Some(found) = self.read_versioned(&name).await? {
                self.race(&name, &PutMode::Update(self.condition(&found)), "replaced the same version of an object")
                    .await?;
            }
        }
        Ok(())
    }

    /// Sends concurrent conditional PUTs, each over its own connection, of which only one may succeed.
    async fn race(&self, key: &str, mode: &PutMode, what: &str) -> Result<(), ProbeError> {
        let kind = if matches!(mode, PutMode::Create) { "creator" } else { "writer" };
        let racers = (0..RACERS).map(|racer| self.put_once(key, mode.clone(), format!("{kind} {racer}")));
        // An answer that got lost is no proof of anything.
        let winners = join_all(racers).await.into_iter().filter(Result::is_ok).count();
        if winners > 1 {
            return Err(ProbeError::Dishonest(format!("{winners} of {RACERS} simultaneous writers all {what}")));
        }
        Ok(())
    }

    /// Determines the form in which the store compares ETags. Ceph's gateway rejects its own ETags unless their quotes
    /// are removed. Returns the object's state after the test.
    async fn find_e_tag_form(&self, key: &str, mut found: Versioned) -> Result<Versioned, ProbeError> {
        for trial in 1..=self.retry.attempts() {
            for bare in [false, true] {
                self.bare_e_tags.store(bare, Ordering::Relaxed);
                let text = format!("trial {trial}, {}", if bare { "bare" } else { "quoted" });
                let outcome = self.put_once(key, PutMode::Update(self.condition(&found)), text.clone()).await;
                // A repeated request collides with itself: only the object tells whether it took effect.
                let now = self.read_versioned(key).await?;
                found =
                    now.ok_or_else(|| ProbeError::Dishonest("an object disappeared without being deleted".to_owned()))?;
                if found.bytes == text {
                    return Ok(found);
                }
                if !matches!(outcome, Err(object_store::Error::Precondition { .. })) {
                    break;
                }
            }
            self.retry.wait(trial).await;
        }
        self.bare_e_tags.store(false, Ordering::Relaxed);
        Ok(found)
    }

    async fn put_once(&self, key: &str, mode: PutMode, text: String) -> Result<(), object_store::Error> {
        let path =
            self.path(key).map_err(|error| object_store::Error::Generic { store: "probe", source: error.into() })?;
        let options = PutOptions { mode, ..Default::default() };
        self.inner.put_opts(&path, PutPayload::from_bytes(Bytes::from(text)), options).await.map(|_| ())
    }

    async fn must_swap(&self, key: &str, expected: Option<&Versioned>, text: &str) -> Result<Versioned, ProbeError> {
        self.swap(key, expected, Bytes::from(text.to_owned())).await.map_err(|error| match error {
            SwapError::Object(error) => error.into(),
            SwapError::Doubtful { key, reason } => ObjectError::Transient { key, reason }.into(),
            SwapError::Conflict { key, .. } => {
                ProbeError::Dishonest(format!("a PUT of {key:?} was refused although its condition held"))
            }
        })
    }

    /// Sends a conditional PUT whose condition is false, and checks that the store rejects it. A correct store always
    /// does.
    async fn must_refuse(&self, key: &str, mode: PutMode, otherwise: &str) -> Result<(), ProbeError> {
        use object_store::Error;
        let mut last = String::new();
        for trial in 1..=self.retry.attempts() {
            if trial > 1 {
                self.retry.wait(trial - 1).await;
            }
            match self.put_once(key, mode.clone(), "late".to_owned()).await {
                Ok(()) => return Err(ProbeError::Dishonest(otherwise.to_owned())),
                Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => return Ok(()),
                Err(Error::NotImplemented { .. }) => {
                    return Err(ProbeError::Dishonest("the store does not support conditional PUT".to_owned()));
                }
                Err(error) => last = error.to_string(),
            }
        }
        Err(ObjectError::Transient { key: key.to_owned(), reason: last }.into())
    }
}

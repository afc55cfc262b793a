//! Events of the cluster: failovers, operations, missing nodes, branches, backups.
//!
//! Each event is a value of the metadata map, as JSON, under `events/<time>-<hash>`. Their order is that in which the log has stored
//! them, because their times come from many clocks. The oldest are removed beyond [`MAX_EVENTS`].
//! Recording is best effort: no action fails because its event could not be stored.

use std::time::Duration;

use alluvium_logstore_api::client::{LogError, MetadataClient, MetadataValue};
use serde::{Deserialize, Serialize};

use crate::health::actor::Actor;
use crate::instances::operation::Refusal;
use crate::metadata::{decode, encode};

const EVENTS: &str = "events/";
/// Number of events that are kept. With the limits on their texts they take about a tenth of the metadata map at most.
pub const MAX_EVENTS: usize = 500;
/// The prefix of the event kinds for changes of a compute's memory size.
pub(crate) const MEMORY_KINDS: &str = "memory.";
/// The number of memory resize events that are kept, so that a fluctuating load does not displace all other events.
pub(crate) const MAX_MEMORY_EVENTS: usize = 100;
const MAX_SUBJECT_BYTES: usize = 128;
const MAX_MESSAGE_BYTES: usize = 512;
/// The longest wait in [`record`].
const RECORD_TIMEOUT: Duration = Duration::from_secs(2);

/// The urgency of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Severity {
    /// A change that was asked for, or the end of a problem.
    Info,
    /// The cluster serves, with less redundancy or after an interruption.
    Warning,
    /// Clients are not served, or an action has failed.
    Error,
}

/// One event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Wall clock in microseconds since 1970 UTC; set by [`record`].
    pub time_us: u64,
    /// The urgency of the event.
    pub severity: Severity,
    /// The machine-readable class of the event, such as `branch.created` or `primary.failover`.
    pub kind: String,
    /// The name of the branch, instance or node that the event concerns.
    pub subject: String,
    /// A human-readable description in one sentence.
    pub message: String,
    /// The caller or process that caused the event.
    #[serde(default)]
    pub actor: Actor,
}

impl Event {
    /// An event of any severity, caused by [`Actor::current`]. Long texts are truncated.
    pub fn new(severity: Severity, kind: &str, subject: &str, message: impl AsRef<str>) -> Event {
        let clipped = |text: &str, bytes| text[..text.floor_char_boundary(bytes)].to_owned();
        let subject = clipped(subject, MAX_SUBJECT_BYTES);
        let message = clipped(message.as_ref(), MAX_MESSAGE_BYTES);
        Event { time_us: 0, severity, kind: kind.to_owned(), subject, message, actor: Actor::current() }
    }

    /// Returns this event, attributed to `actor`.
    #[must_use]
    pub fn by(self, actor: Actor) -> Event {
        Event { actor, ..self }
    }

    /// An event of [`Severity::Info`].
    pub fn info(kind: &str, subject: &str, message: impl AsRef<str>) -> Event {
        Event::new(Severity::Info, kind, subject, message)
    }

    /// An event of [`Severity::Warning`].
    pub fn warning(kind: &str, subject: &str, message: impl AsRef<str>) -> Event {
        Event::new(Severity::Warning, kind, subject, message)
    }

    /// An event of [`Severity::Error`].
    pub fn error(kind: &str, subject: &str, message: impl AsRef<str>) -> Event {
        Event::new(Severity::Error, kind, subject, message)
    }

    /// Returns the event's key in the metadata map. Equal events have the same key, so a repeated [`record`] stores
    /// only one.
    fn key(&self) -> String {
        let texts = self.kind.bytes().chain(self.subject.bytes()).chain(self.message.bytes());
        let fnv = texts.fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
        format!("{EVENTS}{:016x}-{fnv:08x}", self.time_us)
    }
}

/// Stores an event that happened at `time_us` (microseconds since 1970 UTC). Takes two seconds at most. An event that cannot be
/// stored goes to the server log as a warning.
pub async fn record(metadata: &dyn MetadataClient, time_us: u64, event: Event) {
    let event = Event { time_us, ..event };
    let error = match tokio::time::timeout(RECORD_TIMEOUT, store(metadata, &event)).await {
        Ok(Ok(())) => return,
        Ok(Err(error)) => error.to_string(),
        Err(_) => "the log service does not answer".to_owned(),
    };
    tracing::warn!(
        error,
        kind = event.kind,
        event = event.message,
        "a cluster health event may not have been recorded"
    );
}

/// Stores an event like [`record`], but without a timeout.
pub(crate) async fn store(metadata: &dyn MetadataClient, event: &Event) -> Result<(), LogError> {
    metadata.compare_and_swap(&event.key(), None, Some(encode(event))).await?;
    let mut stored = oldest_first(metadata).await?;
    let mut most = MAX_EVENTS;
    if event.kind.starts_with(MEMORY_KINDS) {
        let mut alike = stored.clone();
        alike.retain(|(key, value)| decode::<Event>(key, value).is_ok_and(|old| old.kind.starts_with(MEMORY_KINDS)));
        if alike.len() > MAX_MEMORY_EVENTS {
            stored = alike;
            most = MAX_MEMORY_EVENTS;
        }
    }
    for (key, value) in &stored[..stored.len().saturating_sub(most)] {
        metadata.compare_and_swap(key, Some(value.version), None).await?;
    }
    Ok(())
}

async fn oldest_first(metadata: &dyn MetadataClient) -> Result<Vec<(String, MetadataValue)>, LogError> {
    let mut stored = metadata.list(EVENTS).await?;
    stored.sort_by_key(|(_, value)| value.version);
    Ok(stored)
}

/// All events that are kept, the newest first. Fails if the log service does not answer.
pub async fn list(metadata: &dyn MetadataClient) -> Result<Vec<Event>, Refusal> {
    oldest_first(metadata).await?.iter().rev().map(|(key, value)| decode(key, value)).collect()
}

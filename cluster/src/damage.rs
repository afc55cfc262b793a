//! Damaged objects as operators see them: problems, events, and the order to repair.

use std::ops::RangeInclusive;

use pageserver::client::PageError;
use pageserver::damage::{Damage, ShardCheck};
use serde::{Deserialize, Serialize};
use storage::PageNo;

use crate::events::{Event, Severity};
use crate::health::Problem;
use crate::operation::{Refusal, RefusalKind};
use crate::storage::{Storage, live};

/// The kind of the problem, and of the event of its beginning.
pub const DAMAGED: &str = "storage.damaged";
/// Relations that a message names.
const MAX_NAMED: usize = 3;
/// Bytes that a check on request reads in a second, for each shard.
const SCRUB_BYTES_PER_SECOND: u64 = 256 << 20;

/// A damaged object of a branch, with all that it affects there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedObject {
    /// Name of the branch.
    pub branch: String,
    /// The findings of all shards and layers about the object, joined.
    pub damage: Damage,
}

/// The tables and indexes that have pages in a damaged object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Affected {
    /// Those with a page that cannot be read now, such as `table postgres.public.orders`.
    pub unreadable: Vec<String>,
    /// The others.
    pub readable: Vec<String>,
    /// All relations were looked at.
    pub is_complete: bool,
}

fn listed(names: &[String]) -> String {
    match names.split_at_checked(MAX_NAMED) {
        Some((first, rest)) if !rest.is_empty() => format!("{} and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}

impl DamagedObject {
    /// Its identity in problems and events.
    pub fn subject(&self) -> String {
        format!("{}/{}", self.branch, self.damage.object)
    }

    /// The pages that may be affected.
    pub fn pages(&self) -> &[RangeInclusive<PageNo>] {
        &self.damage.pages
    }

    /// The problem of damage that lasts.
    pub fn problem(&self, affected: &Affected) -> Problem {
        let (branch, Damage { object, fault, pages, .. }) = (&self.branch, &self.damage);
        let (severity, effect) = match affected {
            _ if object.is_empty() => {
                let message = format!("a page of branch {branch} is damaged: {fault}");
                return Problem::new(Severity::Error, DAMAGED, &self.subject(), message);
            }
            _ if pages.is_empty() => (Severity::Warning, "no page is affected".to_owned()),
            Affected { unreadable, .. } if !unreadable.is_empty() => {
                (Severity::Error, format!("parts of {} cannot be read", listed(unreadable)))
            }
            Affected { is_complete: false, .. } => {
                let (first, last) =
                    (pages.iter().map(|pages| pages.start()).min(), pages.iter().map(|pages| pages.end()).max());
                let [first, last] = [first, last].map(|page| page.map_or(0, |page| page.0));
                (
                    Severity::Error,
                    format!("pages between {first} and {last} are affected, whose tables are not known yet"),
                )
            }
            Affected { readable, .. } if !readable.is_empty() => (
                Severity::Warning,
                format!("{} can be read now, but perhaps not as of an earlier time", listed(readable)),
            ),
            _ => (Severity::Warning, "no table uses its pages now, so only history is affected".to_owned()),
        };
        let message = format!("object {object} of branch {branch} is damaged ({fault}): {effect}");
        Problem::new(severity, DAMAGED, &self.subject(), message)
    }

    /// The event of its repair; none while the damage lasts.
    pub fn repair_event(&self, affected: &Affected) -> Option<Event> {
        let (branch, Damage { object, fault, remedy, .. }) = (&self.branch, &self.damage);
        let remedy = remedy.as_ref().filter(|_| !object.is_empty())?;
        let names = [&affected.unreadable[..], &affected.readable[..]].concat();
        let content = if names.is_empty() { String::new() } else { format!(", with pages of {},", listed(&names)) };
        let message =
            format!("object {object} of branch {branch}{content} was damaged ({fault}) and is repaired: {remedy}");
        Some(Event::warning("storage.repaired", &self.subject(), message))
    }
}

/// Adds a finding to the entry of its object.
fn add(objects: &mut Vec<DamagedObject>, branch: &str, damage: Damage) {
    let is_same = |known: &&mut DamagedObject| {
        known.branch == branch
            && (&known.damage.object, known.damage.remedy.is_some()) == (&damage.object, damage.remedy.is_some())
    };
    match objects.iter_mut().find(is_same) {
        Some(known) => known.damage.pages.extend(damage.pages),
        None => objects.push(DamagedObject { branch: branch.to_owned(), damage }),
    }
}

impl Storage {
    /// The damage that page servers have published: that which lasts, and that which was repaired in the last minutes.
    pub async fn damage(&self) -> Result<Vec<DamagedObject>, Refusal> {
        let (found, mut objects) = (self.directory.load().await?, Vec::new());
        for ((branch, _), text) in &found.damage {
            if let Some(record) = found.branches.get(branch).filter(|record| record.is_served()) {
                ShardCheck::decode(text).damage.into_iter().for_each(|damage| add(&mut objects, &record.name, damage));
            }
        }
        Ok(objects)
    }

    /// Has all shards of a branch repair their known damage, and returns what is left. With `scrubs` they read all their layers first.
    pub async fn repair(&self, branch: &str, scrubs: bool) -> Result<Vec<DamagedObject>, Refusal> {
        let found = self.directory.load().await?;
        let record = live(&found, branch)?;
        let repairs = record.layout.ids().map(|shard| async move {
            if scrubs {
                self.pages.scrub(record.branch, shard, SCRUB_BYTES_PER_SECOND).await?;
            }
            self.pages.repair(record.branch, shard).await
        });
        let left: Result<Vec<_>, PageError> = futures::future::try_join_all(repairs).await;
        let mut objects = Vec::new();
        for damage in left.map_err(|error| Refusal::new(RefusalKind::Unavailable, error.to_string()))?.concat() {
            add(&mut objects, &record.name, damage);
        }
        Ok(objects)
    }
}

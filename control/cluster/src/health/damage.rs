//! Damaged objects as operators see them: problems, events, and the order to repair.

use std::ops::RangeInclusive;
use std::time::Duration;

use alluvium_directory::record::BranchRecord;
use alluvium_logstore_api::client::{LogError, MetadataClient};
use alluvium_logstore_api::findings;
use alluvium_pageserver_api::client::PageError;
use alluvium_pageserver_api::damage::{Damage, ShardCheck};
use alluvium_storage::object::finding::Outcome;
use alluvium_storage::{BranchId, PageNo, ShardId};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::health::events::{Event, Severity};
use crate::health::{Problem, ProblemKind, events};
use crate::instances::operation::{Refusal, RefusalKind};
use crate::storage::{FOLLOWED_WITHIN, Storage, live};

/// The kind of the event of a repair.
const REPAIRED: &str = "storage.repaired";
/// The interval between requests to a shard that is being attached again.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// The number of deleted branches that are repaired at a time. Each may have to be attached first.
const BRANCHES_AT_ONCE: usize = 8;
/// The maximum number of relations that a message names.
const MAX_NAMED: usize = 3;
/// Bytes that a check on request reads in a second, for each shard.
pub const SCRUB_BYTES_PER_SECOND: u64 = 256 << 20;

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
    /// The relations with a page that cannot be read now, such as `table postgres.public.orders`.
    pub unreadable: Vec<String>,
    /// The affected relations whose pages can still be read.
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
    /// Returns the object's identity in problems and events.
    pub fn subject(&self) -> String {
        format!("{}/{}", self.branch, self.damage.object)
    }

    /// The pages that may be affected.
    pub fn pages(&self) -> &[RangeInclusive<PageNo>] {
        &self.damage.pages
    }

    /// Returns the problem that reports unrepaired damage.
    pub fn problem(&self, affected: &Affected) -> Problem {
        let branch = &self.branch;
        let Damage { object, fault, pages, .. } = &self.damage;
        let (severity, effect) = match affected {
            _ if object.is_empty() => {
                let message = format!("a page of branch {branch} is damaged: {fault}");
                return Problem::new(Severity::Error, ProblemKind::StorageDamaged, &self.subject(), message);
            }
            _ if pages.is_empty() => (Severity::Warning, "no page is affected".to_owned()),
            Affected { unreadable, .. } if !unreadable.is_empty() => {
                (Severity::Error, format!("parts of {} cannot be read", listed(unreadable)))
            }
            Affected { is_complete: false, .. } => {
                let first = pages.iter().map(|pages| pages.start()).min();
                let last = pages.iter().map(|pages| pages.end()).max();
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
        Problem::new(severity, ProblemKind::StorageDamaged, &self.subject(), message)
    }

    /// Returns the event for the object's repair, or `None` while the object is still damaged.
    pub fn repair_event(&self, affected: &Affected) -> Option<Event> {
        let branch = &self.branch;
        let Damage { object, fault, remedy, .. } = &self.damage;
        let remedy = remedy.as_ref().filter(|_| !object.is_empty())?;
        let names = [&affected.unreadable[..], &affected.readable[..]].concat();
        let content = if names.is_empty() { String::new() } else { format!(", with pages of {},", listed(&names)) };
        let message =
            format!("object {object} of branch {branch}{content} was damaged ({fault}) and is repaired: {remedy}");
        Some(Event::warning(REPAIRED, &self.subject(), message))
    }
}

/// One problem for each report of lasting damage.
pub(crate) async fn reported_problems(metadata: &dyn MetadataClient) -> Result<Vec<Problem>, Refusal> {
    let findings = findings::lasting(metadata).await?.into_iter().map(|report| report.finding);
    Ok(findings
        .map(|finding| {
            Problem::new(Severity::Warning, ProblemKind::StorageDamaged, &finding.object, finding.to_string())
        })
        .collect())
}

/// Replaces the damage reports of repaired or unneeded objects by events. Among concurrent callers, the one that
/// removes a report records its event.
pub async fn record_reports(metadata: &dyn MetadataClient, now_us: u64) -> Result<(), LogError> {
    for report in findings::reports(metadata).await? {
        let kind = match report.finding.outcome {
            Outcome::Lasting => continue,
            Outcome::Repaired => REPAIRED,
            Outcome::Unneeded => ProblemKind::StorageDamaged.name(),
        };
        if report.remove(metadata).await? {
            let event = Event::warning(kind, &report.finding.object, report.finding.to_string());
            events::record(metadata, now_us, event).await;
        }
    }
    Ok(())
}

/// Adds a finding to the entry of its object.
fn add(objects: &mut Vec<DamagedObject>, branch: &str, damage: Damage) {
    let is_same = |known: &&mut DamagedObject| {
        known.branch == branch
            && (&known.damage.object, known.damage.remedy.is_some()) == (&damage.object, damage.remedy.is_some())
    };
    match objects.iter_mut().find(is_same) {
        // An object that is damaged and repaired again has another event.
        Some(known) if damage.remedy.is_some() && damage.found_us > known.damage.found_us => {
            known.damage = Damage { pages: [&known.damage.pages[..], &damage.pages].concat(), ..damage };
        }
        Some(known) => known.damage.pages.extend(damage.pages),
        None => objects.push(DamagedObject { branch: branch.to_owned(), damage }),
    }
}

impl Storage {
    /// Returns the damage that page servers have published: unrepaired damage, and damage that was repaired in the last
    /// few minutes.
    pub async fn damage(&self) -> Result<Vec<DamagedObject>, Refusal> {
        let found = self.directory.load().await?;
        let mut objects = Vec::new();
        // A shard with damage does not become dormant.
        for record in found.active.values().filter(|record| record.is_served()) {
            for text in record.layout.ids().filter_map(|shard| found.damage.get(&(record.branch, shard))) {
                ShardCheck::decode(text).damage.into_iter().for_each(|damage| add(&mut objects, &record.name, damage));
            }
        }
        Ok(objects)
    }

    /// Makes all shards of a branch repair their known damage, and returns the remaining damage. With `scrubs`, the
    /// shards read all their layers first.
    pub async fn repair(&self, branch: &str, scrubs: bool) -> Result<Vec<DamagedObject>, Refusal> {
        let found = self.directory.load().await?;
        self.repair_branch(live(&found, branch)?, scrubs).await
    }

    /// Repairs like [`Storage::repair`] all branches that are deleted and not purged. Backups include them.
    pub async fn repair_deleted(&self, scrubs: bool) -> Result<Vec<DamagedObject>, Refusal> {
        let found = self.directory.load().await?;
        // Without a scrub, only an attached shard can have damage to repair.
        let branches = if scrubs { &found.branches } else { &found.active };
        let deleted: Vec<_> = branches.values().filter(|record| record.is_served() && !record.is_live()).collect();
        let mut objects = Vec::new();
        for records in deleted.chunks(BRANCHES_AT_ONCE) {
            let outcomes =
                futures::future::join_all(records.iter().map(|record| self.repair_branch(record, scrubs))).await;
            for (record, outcome) in records.iter().zip(outcomes) {
                // The branch may have been purged meanwhile.
                if outcome.is_ok()
                    || self.directory.branch_record(record.branch).await?.is_some_and(|now| now.is_served())
                {
                    objects.extend(outcome?);
                }
            }
        }
        Ok(objects)
    }

    async fn repair_branch(&self, record: &BranchRecord, scrubs: bool) -> Result<Vec<DamagedObject>, Refusal> {
        let repairs = record.layout.ids().map(|shard| self.repair_shard(record.branch, shard, scrubs));
        let left: Result<Vec<_>, PageError> = futures::future::try_join_all(repairs).await;
        let mut objects = Vec::new();
        for damage in left.map_err(|error| Refusal::new(RefusalKind::Unavailable, error.to_string()))?.concat() {
            add(&mut objects, &record.name, damage);
        }
        Ok(objects)
    }

    /// Asks one shard to repair its damage. A failed request is retried for a while, because a shard with a missing
    /// manifest is repaired by being attached again.
    async fn repair_shard(&self, branch: BranchId, shard: ShardId, scrubs: bool) -> Result<Vec<Damage>, PageError> {
        let deadline = Instant::now() + FOLLOWED_WITHIN;
        loop {
            let attempt = async {
                if scrubs {
                    self.pages.scrub(branch, shard, SCRUB_BYTES_PER_SECOND).await?;
                }
                self.pages.repair(branch, shard).await
            };
            match attempt.await {
                Err(error) if error.is_transient() && Instant::now() < deadline => sleep(RETRY_AFTER).await,
                outcome => return outcome,
            }
        }
    }
}

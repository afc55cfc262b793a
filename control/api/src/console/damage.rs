//! Damaged objects: the tables that they affect, the events of their repair, and the order to repair.

use std::collections::HashMap;
use std::time::Duration;

use alluvium_cluster::health::Problem;
use alluvium_cluster::health::damage::{Affected, DamagedObject};
use alluvium_storage::object::finding::Outcome;
use axum::extract::{Path, RawQuery, State};
use axum::http::HeaderMap;
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};
use utoipa::ToSchema;

use super::parameters::Parameters;
use super::{Answer, Console, MONITOR_EVERY, Question, Shared};
use crate::admin::{Failures, Scope, json};

/// The maximum number of damaged objects whose tables are looked up in one monitoring round.
const LOOKUPS_IN_ROUND: usize = 4;
/// The maximum wait for a lookup of affected tables, for all computes together.
const LOOKUP_WITHIN: Duration = Duration::from_secs(4);
/// The bounds of the delay before the affected tables are looked up again, since a table may be dropped or rebuilt.
/// Within these bounds, the delay is a quarter of the damage's age.
const LOOK_AGAIN: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(600));

/// Lookups for the objects that page servers report now, by subject and by whether they are repaired.
pub(super) type Lookups = HashMap<(String, bool), Lookup>;

pub(super) struct Lookup {
    object: DamagedObject,
    affected: Affected,
    first: Instant,
    /// The time of the next lookup, or `None` until the object's tables have been looked up once.
    next: Option<Instant>,
    /// Whether the event for the object's repair has been stored.
    is_recorded: bool,
}

/// The outcome of a repair.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Repair {
    /// The keys of the objects that were repaired.
    pub repaired: Vec<String>,
    /// The remaining damage.
    pub damaged: Vec<Damage>,
}

/// A damaged object without an intact copy.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Damage {
    /// The key in the object store.
    pub object: String,
    /// A description.
    pub message: String,
    /// The tables and indexes with pages that cannot be read.
    pub unreadable: Vec<String>,
}

fn key_of(object: &DamagedObject) -> (String, bool) {
    (object.subject(), object.damage.remedy.is_some())
}

impl Console {
    /// Asks the first compute that serves the object's branch which relations are affected. No compute is started for
    /// this.
    async fn affected(&self, object: &DamagedObject) -> Affected {
        let pages = object.pages().iter().map(|pages| (pages.start().0, pages.end().0)).collect();
        let question = Question::Affected { branch: object.branch.clone(), pages };
        let asked = async {
            for process in self.processes().await.ok()? {
                if let Ok(Some(affected)) = self.ask::<Option<Affected>>(&process, &question).await {
                    return Some(affected);
                }
            }
            None
        };
        timeout(LOOKUP_WITHIN, asked).await.ok().flatten().unwrap_or_default()
    }

    /// Returns one problem for each object that is still damaged. While the directory cannot be read, the previously
    /// known problems are returned.
    pub(super) async fn damage_problems(&self) -> Vec<Problem> {
        if let Ok(Ok(objects)) = timeout(MONITOR_EVERY, self.storage.damage()).await {
            let due = self.note_damage(objects);
            let answers = join_all(due.iter().map(|object| self.affected(object))).await;
            let mut lookups = self.damage.lock();
            for (object, affected) in due.iter().zip(answers) {
                if let Some(lookup) = lookups.get_mut(&key_of(object)) {
                    lookup.next = Some(Instant::now() + (lookup.first.elapsed() / 4).clamp(LOOK_AGAIN.0, LOOK_AGAIN.1));
                    if affected != Affected::default() {
                        lookup.affected = affected;
                    }
                }
            }
        }
        let lookups = self.damage.lock();
        let lasting = lookups.values().filter(|lookup| lookup.object.damage.remedy.is_none());
        let mut problems: Vec<_> = lasting.map(|lookup| lookup.object.problem(&lookup.affected)).collect();
        problems.sort_by(|one, other| one.subject.cmp(&other.subject));
        problems
    }

    /// Records the currently reported objects, and returns those whose tables must be looked up.
    fn note_damage(&self, objects: Vec<DamagedObject>) -> Vec<DamagedObject> {
        let mut lookups = self.damage.lock();
        let now = Instant::now();
        let mut known = std::mem::take(&mut *lookups);
        for object in objects {
            let lookup = match known.remove(&key_of(&object)) {
                Some(known) if known.object.damage.found_us == object.damage.found_us => Lookup { object, ..known },
                _ => Lookup { object, affected: Affected::default(), first: now, next: None, is_recorded: false },
            };
            lookups.insert(key_of(&lookup.object), lookup);
        }
        let mut due: Vec<_> =
            lookups.values().filter(|lookup| !lookup.is_recorded && lookup.next <= Some(now)).collect();
        due.sort_by_key(|lookup| lookup.next);
        due.into_iter().take(LOOKUPS_IN_ROUND).map(|lookup| lookup.object.clone()).collect()
    }

    /// Records an event for each repair. Most take less time than a round, and never show as a problem.
    pub(super) async fn record_repairs(&self) {
        let mut events = Vec::new();
        for lookup in self.damage.lock().values_mut().filter(|lookup| !lookup.is_recorded && lookup.next.is_some()) {
            if let Some(event) = lookup.object.repair_event(&lookup.affected) {
                lookup.is_recorded = true;
                events.push((lookup.object.damage.found_us, event));
            }
        }
        for (time_us, event) in events {
            self.monitor.record_once(time_us, event).await;
        }
    }
}

/// Repairs the known damage of a branch from intact copies, and returns what remains. Page servers also do this automatically.
/// With `main` it also repairs the deleted branches, and the objects that belong to no branch: identities, the log archive, and the catalog and descriptors of backups.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/branches/{branch}/damage:repair",
    params(("cluster" = String, Path), ("branch" = String, Path),
        ("scrub" = Option<u32>, Query, description = "1: read all objects first, to find undetected damage")),
    responses((status = 200, body = Repair), Failures))]
pub(super) async fn repair_damage(
    State(console): Shared,
    Path(path): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    let branch = console.branch(&headers, Scope::Operate, &path).await?;
    let scrubs = Parameters::parse(query.as_deref(), &["scrub"])?.number("scrub", 0..=1, 0)? == 1;
    let before = console.storage.damage().await?;
    let mut left = console.storage.repair(&branch, scrubs).await?;
    if branch == "main" {
        left.extend(console.storage.repair_deleted(scrubs).await?);
    }
    let is_repaired = |object: &DamagedObject| {
        object.branch == branch
            && object.damage.remedy.is_none()
            && left.iter().all(|left| left.subject() != object.subject())
    };
    let mut repaired: Vec<_> = before.into_iter().filter(is_repaired).map(|object| object.damage.object).collect();
    let mut damaged = Vec::new();
    for objects in left.chunks(LOOKUPS_IN_ROUND) {
        let answers = join_all(objects.iter().map(|object| console.affected(object))).await;
        damaged.extend(objects.iter().zip(answers).map(|(object, affected)| Damage {
            object: object.damage.object.clone(),
            message: object.problem(&affected).message,
            unreadable: affected.unreadable,
        }));
    }
    // Last, so that a store of backups that is away holds up no repair of pages.
    let findings = if branch == "main" { console.backups.repair(scrubs).await? } else { Vec::new() };
    for finding in findings {
        match finding.outcome {
            Outcome::Repaired => repaired.push(finding.object),
            Outcome::Lasting => {
                damaged.push(Damage { message: finding.to_string(), object: finding.object, unreadable: Vec::new() });
            }
            Outcome::Unneeded => {}
        }
    }
    Ok(json(&Repair { repaired, damaged }))
}

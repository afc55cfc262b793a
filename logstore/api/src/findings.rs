//! Reports of damaged objects in the metadata map. Any process writes them, and the monitor turns them into events and problems.
//!
//! ```text
//! log/damage/<object>    text: outcome · tab · fault · tab · remedy
//! ```
//!
//! A report of lasting damage stays until the object is repaired or no longer needed. The others go once their event is recorded.
//! Page servers publish the damage of a shard's objects in the shard's own record instead.

use std::time::Duration;

use alluvium_storage::object::Finding;
use alluvium_storage::object::finding::Outcome;

use crate::client::{LogError, MetadataClient, SwapOutcome};

const PREFIX: &str = "log/damage/";
/// The maximum number of damage reports in the metadata map. Further findings only go to the server log.
pub const MAX_REPORTS: usize = 64;
/// The maximum length of a corruption report's fault description and of its remedy, in characters.
const MAX_TEXT: usize = 240;
/// The longest wait in [`report`].
const REPORT_WITHIN: Duration = Duration::from_secs(2);
const OUTCOMES: [(Outcome, &str); 3] =
    [(Outcome::Repaired, "repaired"), (Outcome::Lasting, "lasting"), (Outcome::Unneeded, "unneeded")];

/// A report of a damaged object in the metadata map.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    pub finding: Finding,
    version: u64,
}

impl Report {
    /// Removes the report from the metadata map. Returns false if it was removed or replaced after it was listed.
    pub async fn remove(&self, metadata: &dyn MetadataClient) -> Result<bool, LogError> {
        let key = format!("{PREFIX}{}", self.finding.object);
        Ok(matches!(metadata.compare_and_swap(&key, Some(self.version), None).await?, SwapOutcome::Swapped { .. }))
    }
}

/// Logs a finding and stores it, in place of an earlier one of the same object. Takes two seconds at most: no repair fails because
/// it could not be reported.
pub async fn report(metadata: &dyn MetadataClient, finding: &Finding) {
    tracing::warn!("{finding}");
    if !matches!(tokio::time::timeout(REPORT_WITHIN, store(metadata, finding)).await, Ok(Ok(true))) {
        tracing::warn!(object = finding.object, "cannot save the corruption report; cluster health may not show it");
    }
}

async fn store(metadata: &dyn MetadataClient, finding: &Finding) -> Result<bool, LogError> {
    let key = format!("{PREFIX}{}", finding.object);
    let stored = metadata.list(PREFIX).await?;
    let version = stored.iter().find(|(other, _)| *other == key).map(|(_, value)| value.version);
    if version.is_none() && stored.len() >= MAX_REPORTS {
        return Ok(false);
    }
    let (_, outcome) = OUTCOMES.iter().find(|(outcome, _)| *outcome == finding.outcome).expect("all are listed");
    let [fault, remedy] = [&finding.fault, &finding.remedy]
        .map(|text| text.replace('\t', " ").chars().take(MAX_TEXT).collect::<String>());
    let value = format!("{outcome}\t{fault}\t{remedy}");
    Ok(matches!(metadata.compare_and_swap(&key, version, Some(value.into())).await?, SwapOutcome::Swapped { .. }))
}

/// Returns all damage reports, ordered by object. A report with an unknown outcome counts as lasting damage.
pub async fn reports(metadata: &dyn MetadataClient) -> Result<Vec<Report>, LogError> {
    let reports = metadata.list(PREFIX).await?.into_iter().map(|(key, value)| {
        let text = String::from_utf8_lossy(&value.bytes);
        let mut fields = text.split('\t');
        let [name, fault, remedy] = [(); 3].map(|()| fields.next().unwrap_or_default());
        let outcome =
            OUTCOMES.iter().find(|(_, known)| *known == name).map_or(Outcome::Lasting, |(outcome, _)| *outcome);
        Report { finding: Finding::new(outcome, &key[PREFIX.len()..], fault, remedy), version: value.version }
    });
    Ok(reports.collect())
}

/// Returns the reports of corruption that has not been repaired.
pub async fn lasting(metadata: &dyn MetadataClient) -> Result<Vec<Report>, LogError> {
    Ok(reports(metadata).await?.into_iter().filter(|report| report.finding.outcome == Outcome::Lasting).collect())
}

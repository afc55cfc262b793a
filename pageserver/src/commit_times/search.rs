//! Combines the search results of single LSN ranges into one for the whole history. Pure.

use alluvium_pageserver_api::client::CommitAt;
use alluvium_pageserver_api::clock::CLOCKS_DIFFER_US;
use alluvium_storage::Lsn;
use alluvium_storage::commit::{Commit, Moment, Neighbours};

/// The result of searching for a moment in one sequence of commits with ascending times.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Probe {
    pub first: Commit,
    pub last: Commit,
    pub found: Neighbours,
}

/// Searches `commits`, which must be in log order, for a moment. Returns one result for each sequence with ascending
/// times.
pub(crate) fn probe_commits(commits: &[Commit], moment: Moment) -> impl Iterator<Item = Probe> {
    stretches(commits).map(move |stretch| Probe {
        first: stretch[0],
        last: stretch[stretch.len() - 1],
        found: Neighbours::among(stretch, moment),
    })
}

/// Splits `commits` wherever the commit time goes backwards.
pub(super) fn stretches(commits: &[Commit]) -> impl Iterator<Item = &[Commit]> {
    commits.chunk_by(|one, next| one.time_us <= next.time_us)
}

/// The first commit in the log that lies after the moment, and the one before it.
///
/// The two are doubtful if an earlier commit has a later time than the first of them, or a later commit an earlier time than the
/// second. A clock was wrong then, and the log does not tell which one or since when.
pub(super) fn resolve(probes: &[Probe], dropped_time_us: u64) -> CommitAt {
    let (before, rest) = probes.split_at(probes.iter().take_while(|probe| probe.found.next.is_none()).count());
    let found = rest.first().map(|probe| probe.found).unwrap_or_default();
    let at = found.at.or(before.last().map(|probe| probe.last));
    let latest = |probes: &[Probe]| probes.iter().map(|probe| probe.last.time_us).max().unwrap_or(0);
    let is_behind = |at: Commit| at.time_us < latest(before).max(dropped_time_us);
    let is_ahead = |next: Commit| rest.iter().skip(1).any(|later| later.first.time_us < next.time_us);
    CommitAt {
        at,
        next: found.next,
        is_doubtful: at.is_some_and(is_behind) || found.next.is_some_and(is_ahead),
        latest_us: latest(probes),
        read_lsn: Lsn::ZERO,
    }
}

/// The LSN of the state at the beginning of the window, given probes for that time. [`Lsn::MAX`] if no commit is within the window.
///
/// Commits that are ahead of the clock go once a later commit has left the window. Otherwise one commit that is dated ten years
/// ahead would hold all history for ten years.
pub(super) fn retained_from(probes: &[Probe], now_us: u64) -> Lsn {
    let mut retained = Lsn::ZERO;
    let mut is_held = false;
    for probe in probes {
        if let Some(at) = probe.found.at {
            retained = at.lsn;
            is_held = false;
        }
        match probe.found.next {
            Some(next) if next.time_us > now_us.saturating_add(CLOCKS_DIFFER_US) => is_held = true,
            Some(_) => return retained,
            None => {}
        }
    }
    if is_held || probes.is_empty() { retained } else { Lsn::MAX }
}

//! Times are looked up where they are known: a page server that lags does not know the last commits before one.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use alluvium_directory::Directory;
use alluvium_directory::record::{BranchRecord, Placement, ServerRecord};
use alluvium_directory::times::find_commit;
use alluvium_pageserver_api::client::{CommitAt, GetPage, PageClient, PageError, PageImage, PageServerStatus};
use alluvium_storage::commit::{Commit, Moment, Neighbours};
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{BranchId, Lsn};
use async_trait::async_trait;
use parking_lot::Mutex;
use uuid::Uuid;

use super::servers::Metadata;
use crate::cluster::routes::RoutedPages;

const BRANCH: BranchId = BranchId(1);

/// How far each server has read the log, by address; `None`: it is dead. A commit every ten bytes, at LSN × 1000 µs.
type Reached = Arc<Mutex<HashMap<String, Option<u64>>>>;

struct Server {
    address: String,
    reached: Reached,
}

impl Server {
    fn reached(&self) -> Result<u64, PageError> {
        let dead = || PageError::Unavailable { reason: format!("{} is dead", self.address) };
        self.reached.lock().get(&self.address).copied().flatten().ok_or_else(dead)
    }
}

#[async_trait]
impl PageClient for Server {
    async fn get_pages(&self, _: BranchId, _: &[GetPage]) -> Vec<Result<PageImage, PageError>> {
        Vec::new()
    }

    async fn commit_at(&self, _: BranchId, moment: Moment) -> Result<CommitAt, PageError> {
        let reached = self.reached()?;
        let commits: Vec<_> =
            (10..=reached).step_by(10).map(|lsn| Commit { lsn: Lsn(lsn), time_us: lsn * 1000 }).collect();
        let Neighbours { at, next } = Neighbours::among(&commits, moment);
        Ok(CommitAt { at, next, read_lsn: Lsn(reached), ..CommitAt::default() })
    }

    async fn status(&self, _: BranchId) -> Result<PageServerStatus, PageError> {
        Ok(PageServerStatus { ingested_lsn: Lsn(self.reached()?), ..PageServerStatus::default() })
    }
}

async fn find_time(pages: &dyn PageClient, time_us: u64) -> Option<Lsn> {
    find_commit(pages, BRANCH, Moment::Time(time_us), Lsn(200)).await.expect("known").at.map(|commit| commit.lsn)
}

async fn routed(reached: &Reached) -> RoutedPages {
    let directory = Directory::new(Arc::new(Metadata::default()));
    let addresses = ["first:1", "second:1"];
    let placement = |address: &str| Placement { owner: address.to_owned(), moving_to: String::new() };
    let layout = ShardLayout::new(2, 16).expect("within the limits");
    let record =
        BranchRecord { placements: addresses.map(placement).into(), ..BranchRecord::new(BRANCH, "main", layout) };
    directory.change_branch(BRANCH, &|_| Ok(Some(record.clone()))).await.expect("room");
    for address in addresses {
        let server = ServerRecord { incarnation: Uuid::nil(), beat: 1, address: address.to_owned() };
        directory.change_server(address, &|_| Ok(Some(server.clone()))).await.expect("room");
    }
    let reached = reached.clone();
    RoutedPages::new(directory, move |address| {
        Arc::new(Server { address: address.to_owned(), reached: reached.clone() })
    })
}

#[tokio::test]
async fn a_time_is_found_by_whoever_has_read_that_far() {
    let reached = |first: Option<u64>, second: Option<u64>| {
        Arc::new(Mutex::new(HashMap::from([("first:1".to_owned(), first), ("second:1".to_owned(), second)])))
    };
    let check = async |first: u64, second: u64, time_us: u64, expected: Option<u64>| {
        let pages = routed(&reached(Some(first), Some(second))).await;
        let found = find_time(&pages, time_us).await;
        assert_eq!(found.map(|lsn| lsn.0), expected, "{first} and {second} read, time {time_us}");
    };
    // Whichever of the two lags, and for times before, within and after what it knows.
    for (first, second) in [(40, 200), (200, 40), (200, 200)] {
        check(first, second, 5_000, None).await;
        check(first, second, 31_000, Some(30)).await;
        check(first, second, 155_000, Some(150)).await;
    }
    check(200, 200, 999_000_000, Some(200)).await;
    // Not known yet: it waits until a page server has read further.
    let state = reached(Some(40), Some(100));
    let pages = routed(&state).await;
    let later = state.clone();
    tokio::spawn(async move {
        tokio::time::sleep(Duration::from_millis(300)).await;
        later.lock().insert("first:1".to_owned(), Some(200));
    });
    let begun = tokio::time::Instant::now();
    assert_eq!(find_time(&pages, 145_000).await, Some(Lsn(140)));
    assert!(begun.elapsed() >= Duration::from_millis(250), "{:?}", begun.elapsed());
    // One that does not answer may be the one that knows: what is left of the knowledge is not enough.
    state.lock().insert("first:1".to_owned(), None);
    let left = pages.commit_at(BRANCH, Moment::Time(145_000)).await.expect("the second answers");
    assert_eq!((left.next, left.read_lsn), (None, Lsn(100)));
    state.lock().insert("second:1".to_owned(), None);
    assert!(pages.commit_at(BRANCH, Moment::Time(145_000)).await.is_err());
}

/// Gives what each call in turn has read of the log; the last one's for ever.
struct Changing(Mutex<Vec<u64>>);

impl Changing {
    fn server(&self) -> Server {
        let mut reached = self.0.lock();
        let now = if reached.len() > 1 { reached.remove(0) } else { reached[0] };
        let address = String::new();
        Server { reached: Arc::new(Mutex::new(HashMap::from([(address.clone(), Some(now))]))), address }
    }
}

#[async_trait]
impl PageClient for Changing {
    async fn get_pages(&self, _: BranchId, _: &[GetPage]) -> Vec<Result<PageImage, PageError>> {
        Vec::new()
    }

    async fn commit_at(&self, branch: BranchId, moment: Moment) -> Result<CommitAt, PageError> {
        self.server().commit_at(branch, moment).await
    }

    async fn status(&self, branch: BranchId) -> Result<PageServerStatus, PageError> {
        self.server().status(branch).await
    }
}

/// A shard's new owner starts from its manifest, however often owners change during a time lookup (seed 400394).
#[tokio::test]
async fn a_time_is_not_looked_up_by_a_server_that_knows_less_than_the_one_before() {
    let counts: [&[u64]; 5] = [&[200], &[40, 200], &[100, 140, 60, 40, 200], &[140, 149, 200], &[140, 40, 199, 200]];
    for reached in counts {
        let pages = Changing(Mutex::new(reached.to_vec()));
        let found = find_time(&pages, 145_000).await;
        assert_eq!(found, Some(Lsn(140)), "{reached:?}");
    }
}

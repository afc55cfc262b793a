//! Cache nodes under faults, placement, hedging and the page list.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use alluvium_pageserver_api::client::{GetPage, PageImage, Priority};
use alluvium_storage::page::PAGE_SIZE_BYTES;
use alluvium_storage::{BranchId, Lsn, PageNo};
use async_trait::async_trait;
use bytes::Bytes;
use tokio::time::Instant;

use crate::client::{CacheClient, CacheUnavailable, MAX_CHANGES_PER_RENEWAL, Renewal};
use crate::node::{CacheNode, ENTRY_BYTES};
use crate::page_list::PageList;
use crate::pool::{CachePool, PoolMember};
use crate::shared::SharedCache;
use crate::{CachedPage, Keyspace, Validity};

const SPACE: Keyspace = Keyspace(7);

pub(crate) fn version(page: u64, page_lsn: u64, valid_through: u64) -> CachedPage {
    let bytes = Bytes::from([page.to_le_bytes(), page_lsn.to_le_bytes()].concat().repeat(PAGE_SIZE_BYTES / 16));
    let validity = Validity { page_lsn: Lsn(page_lsn), valid_through: Lsn(valid_through) };
    CachedPage { page: PageNo(page), validity, bytes }
}

pub(crate) fn request(page: u64, not_modified_since: u64, at: u64) -> GetPage {
    let at = Lsn(at);
    let not_modified_since = Lsn(not_modified_since);
    GetPage { page: PageNo(page), at, not_modified_since, priority: Priority::Foreground }
}

#[test]
fn a_renewal_extends_only_what_is_known_to_be_unchanged() {
    let node = CacheNode::new(1 << 30);
    // Unchanged; changed later; changed before it was offered; older than the stretch; outside the covered pages.
    let entries = [version(1, 10, 50), version(2, 10, 50), version(3, 60, 65), version(4, 10, 49), version(9, 10, 50)];
    entries.iter().for_each(|entry| node.store(SPACE, entry.clone()));
    node.store(Keyspace(8), version(1, 10, 50));
    let changed = vec![(PageNo(2), Lsn(51)), (PageNo(3), Lsn(60))];
    node.extend(SPACE, &Renewal { since: Lsn(50), through: Lsn(90), pages: 0..9, changed });
    let hits = entries.map(|entry| node.read(SPACE, &request(entry.page.0, 90, 99)).is_some());
    assert_eq!(hits, [true, false, true, false, false]);
    assert_eq!((node.read(Keyspace(8), &request(1, 90, 99)), node.read(SPACE, &request(1, 91, 99))), (None, None));
    assert_eq!((node.last_renewal(SPACE), node.last_renewal(Keyspace(8))), (Some(Lsn(90)), None));
}

#[test]
fn the_parts_of_a_renewal_cover_every_page_once() {
    let changed: Vec<_> = (0..=MAX_CHANGES_PER_RENEWAL as u64).map(|page| (PageNo(2 * page), Lsn(5))).collect();
    let parts = Renewal::split(Lsn(1), Lsn(9), &changed);
    let border = 2 * MAX_CHANGES_PER_RENEWAL as u64;
    assert_eq!(parts.iter().map(|part| part.pages.clone()).collect::<Vec<_>>(), [0..border, border..u64::MAX]);
    assert_eq!(parts[1].changed, [(PageNo(border), Lsn(5))]);
}

#[test]
fn a_node_stays_within_its_size() {
    let node = CacheNode::new(200 * ENTRY_BYTES);
    (0..1000).for_each(|page| node.store(SPACE, version(page, 10, 20)));
    for pages in [200, 30, 0] {
        node.resize(pages * ENTRY_BYTES);
        (1000..2000).for_each(|page| node.store(SPACE, version(page, 10, 20)));
        assert_eq!(node.used_bytes(), pages * ENTRY_BYTES);
    }
}

#[test]
fn databases_and_branches_have_keyspaces_of_their_own() {
    let spaces = [("a", 1), ("a", 2), ("b", 1), ("b", 2)].map(|(name, branch)| Keyspace::new(name, BranchId(branch)).0);
    assert_eq!(std::collections::BTreeSet::from(spaces).len(), 4);
}

fn member(name: &str, zone: &str, memory_bytes: u64) -> PoolMember {
    PoolMember { name: name.to_owned(), address: name.to_owned(), zone: zone.to_owned(), memory_bytes }
}

#[test]
fn stripes_follow_the_weights_and_move_only_with_their_node() {
    let pool = CachePool::new("here", Duration::ZERO, |_| Ok(Arc::new(CacheNode::new(0))));
    let holders = |nodes: &[PoolMember]| {
        pool.set_members(nodes);
        (0..4000).map(|stripe| pool.members().holder(SPACE, PageNo(64 * stripe)).unwrap()).collect::<Vec<_>>()
    };
    let three = holders(&[member("a", "", 100), member("b", "", 100), member("c", "", 200)]);
    assert!((1800..2200).contains(&three.iter().filter(|holder| **holder == 2).count()));
    let two = holders(&[member("a", "", 100), member("b", "", 100), member("c", "", 0)]);
    assert!(three.iter().zip(&two).all(|(before, after)| before == after || *before == 2));
    assert!(holders(&[member("a", "there", 900), member("b", "here", 1)]).iter().all(|holder| *holder == 1));
}

/// A node that takes its time.
struct Slow(CacheNode, Duration, AtomicUsize);

#[async_trait]
impl CacheClient for Slow {
    async fn get(&self, space: Keyspace, requests: &[GetPage]) -> Result<Vec<Option<PageImage>>, CacheUnavailable> {
        self.2.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(self.1).await;
        self.0.get(space, requests).await
    }

    async fn put(&self, space: Keyspace, pages: Vec<CachedPage>) -> Result<(), CacheUnavailable> {
        self.0.put(space, pages).await
    }

    async fn renew(&self, space: Keyspace, renewal: Renewal) -> Result<(), CacheUnavailable> {
        self.0.renew(space, renewal).await
    }

    async fn renewed_through(&self, space: Keyspace) -> Result<Option<Lsn>, CacheUnavailable> {
        self.0.renewed_through(space).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_read_also_goes_to_the_page_servers() {
    // Delay of the node, source of its page, duration of a read with one hit and one miss, reads of ten that reach the node.
    for (delay_ms, from_node, within_ms, asked) in [(1, true, 12, 10), (8, true, 17, 10), (60_000, false, 17, 3)] {
        let node = Arc::new(Slow(CacheNode::new(1 << 30), Duration::from_millis(delay_ms), AtomicUsize::new(0)));
        node.0.store(SPACE, version(2, 10, 20));
        let client = node.clone();
        let pool = Arc::new(CachePool::new("", Duration::from_millis(5), move |_| Ok(client.clone())));
        pool.set_members(&[member("a", "", 1)]);
        let shared = SharedCache::new(pool, SPACE, 16);
        let page_servers = |requests: Vec<GetPage>| async move {
            tokio::time::sleep(Duration::from_millis(10)).await;
            let image = |request: &GetPage| PageImage {
                bytes: version(request.page.0, 10, 20).bytes,
                page_lsn: Lsn(10),
                seal: None,
            };
            requests.iter().map(image).map(Ok).collect::<Vec<_>>()
        };
        for _ in 0..10 {
            let began = Instant::now();
            let answers = shared.read(&[request(1, 20, 20), request(2, 20, 20)], page_servers).await;
            let answers: Vec<_> = answers.into_iter().map(|(answer, hit)| (answer.unwrap().bytes, hit)).collect();
            assert_eq!(answers, [(version(1, 10, 20).bytes, false), (version(2, 10, 20).bytes, from_node)]);
            assert!(began.elapsed() <= Duration::from_millis(within_ms), "{delay_ms}: {:?}", began.elapsed());
        }
        assert_eq!(node.2.load(Ordering::Relaxed), asked, "{delay_ms}");
    }
}

#[test]
fn page_lists_round_trip_within_their_limit() {
    let pages = |numbers: &[u64]| numbers.iter().copied().map(PageNo).collect::<Vec<_>>();
    let list = PageList { memory: pages(&[0, 1, 2, 9, 1 << 35]), disk: pages(&[5, 6]) };
    let (bytes, is_whole) = list.encode(1000);
    assert!(is_whole && !PageList::is_continued(&bytes));
    assert_eq!(bytes[..5], [1, 3, 0, 1, 6]);
    assert_eq!(PageList::decode(&bytes), Some(list));
    for position in 0..bytes.len() {
        let mut damaged = bytes.to_vec();
        damaged[position] ^= 1;
        assert_eq!((PageList::decode(&damaged), PageList::decode(&bytes[..position])), (None, None));
    }
    let long = PageList { memory: (0..1000).map(|page| PageNo(3 * page)).collect(), disk: pages(&[1]) };
    let (bytes, is_whole) = long.encode(200);
    let cut = PageList::decode(&bytes).unwrap();
    assert_eq!(PageList::decode(&long.encode_continued(200)).as_ref(), Some(&cut));
    assert!(!is_whole && bytes.len() <= 200 && cut.memory.len() > 80 && long.memory.starts_with(&cut.memory));
}

//! The pages of a masked branch, as its page server holds them.

use std::collections::BTreeSet;
use std::time::Duration;

use alluvium_pageserver::grpc::GrpcPageClient;
use alluvium_pageserver_api::client::{GetPage, PageClient, Priority};
use alluvium_storage::btree::{Cursor, PageReader, SpaceCheck, TreeError, TreeVisitor, visit_dropped_tree};
use alluvium_storage::page::Page;
use alluvium_storage::page::meta::{META_PAGE, PENDING_FREES_TREE};
use alluvium_storage::page::pending_frees::PendingFree;
use alluvium_storage::{BranchId, Lsn, PageNo};
use alluvium_transport::secret::Secret;

use crate::harness::PASSWORD;
use crate::harness::conversation::Conversation;
use crate::harness::gateway::{Site, knock};

/// Each value that the script hides begins with `HIDDEN_`, and then names its place.
const SETUP: &str = "CREATE TYPE pair AS (shown text, hidden text);
    CREATE TABLE people (id int PRIMARY KEY, name text, dropped text, long text, home pair, homes pair[]);
    ALTER TABLE people REPLICA IDENTITY FULL, ALTER long SET STORAGE EXTERNAL; CREATE PUBLICATION everything FOR TABLE people;
    INSERT INTO people SELECT g, 'HIDDEN_update ' || g, 'HIDDEN_column ' || g,
        (SELECT string_agg('HIDDEN_long ' || md5(g || '.' || h), '') FROM generate_series(1, 400) h WHERE g < 4),
        ('a', 'HIDDEN_attribute')::pair, ARRAY[('a', 'HIDDEN_element')::pair] FROM generate_series(1, 300) g;
    ALTER TABLE people ADD added text DEFAULT 'HIDDEN_default', ADD kept text DEFAULT 'a default';
    CREATE INDEX ON people (name); CREATE STATISTICS (mcv) ON name, dropped FROM people;
    CREATE TABLE keyless AS SELECT id, 'HIDDEN_keyless' AS dropped FROM people;
    CREATE TABLE rekeyed (code text PRIMARY KEY, id int UNIQUE); INSERT INTO rekeyed SELECT 'HIDDEN_key ' || id, id FROM people;
    CREATE TABLE parted (id int, dropped text) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF parted DEFAULT;
    INSERT INTO parted SELECT id, 'HIDDEN_partition' FROM people; ALTER TABLE parted ADD added text DEFAULT 'HIDDEN_parent';
    CREATE TABLE emptied AS SELECT id, 'HIDDEN_delete' AS note FROM people;
    CREATE MATERIALIZED VIEW notes AS SELECT note || id AS note FROM emptied;
    SELECT lo_from_bytea(7, 'HIDDEN_object'), lo_from_bytea(8, 'stays'), pg_logical_emit_message(true, 'p', 'HIDDEN_feed');
    ANALYZE";
const SCRIPT: &str = "UPDATE people SET name = 'masked';
    ALTER TABLE people DROP dropped, DROP long, DROP added; ALTER TYPE pair DROP ATTRIBUTE hidden;
    ALTER TABLE keyless DROP dropped; ALTER TABLE rekeyed DROP code; ALTER TABLE parted DROP dropped, DROP added;
    DELETE FROM emptied WHERE id > 1; UPDATE emptied SET note = ''; SELECT lo_unlink(7)";

/// The pages of a branch at one LSN.
struct Pages(Vec<Option<Box<Page>>>);

impl PageReader for Pages {
    type Error = TreeError;
    type Ref<'a> = &'a Page;
    type Owned = Box<Page>;

    fn page(&self, page: PageNo) -> Result<&Page, TreeError> {
        Ok(self.0[page.0 as usize].as_deref().expect("a page in use has been written"))
    }

    fn page_owned(&self, page: PageNo) -> Result<Box<Page>, TreeError> {
        self.page(page).map(|page| page.copy_for(page.tree()))
    }
}

/// The pages that are free, or that wait to be freed. No statement can reach them.
struct Unreachable(SpaceCheck);

impl TreeVisitor<TreeError> for Unreachable {
    fn reach(&mut self, page: PageNo) -> bool {
        self.0.reach(page)
    }

    fn problem(&mut self, page: PageNo, reason: &'static str) -> Result<(), TreeError> {
        panic!("page {page}: {reason}")
    }

    fn unreadable(&mut self, _: PageNo, error: TreeError) -> Result<(), TreeError> {
        Err(error)
    }
}

impl Pages {
    async fn read(site: &Site, branch: BranchId, at: Lsn) -> Pages {
        let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{}", site.pages.address("pages")));
        let channel = endpoint.expect("an address").connect_lazy();
        let client = GrpcPageClient::new(channel, &Secret::default(), Duration::from_secs(30));
        let get = async |page| {
            let request = GetPage { page, at, not_modified_since: at, priority: Priority::Foreground };
            match client.get_pages(branch, &[request]).await.remove(0) {
                Ok(image) => Some(Page::open(&image.bytes, branch, page).expect("an intact page")),
                Err(alluvium_pageserver_api::client::PageError::NotFound { .. }) => None,
                Err(error) => panic!("{error}"),
            }
        };
        let end = get(META_PAGE).await.expect("the branch has a meta page").next_page();
        let mut pages = Vec::new();
        for number in 0..end.0 {
            pages.push(get(PageNo(number)).await);
        }
        Pages(pages)
    }

    /// Returns the places whose hidden values are in a reachable page, also in its unused space.
    fn hidden_places(&self) -> Result<BTreeSet<String>, TreeError> {
        let free = SpaceCheck::begin(self, &mut |page, reason| panic!("page {page}: {reason}"))?;
        let mut unreachable = Unreachable(free.expect("the branch has a meta page"));
        let mut cursor = Cursor::new(self, PENDING_FREES_TREE);
        let mut is_on_row = cursor.seek_first()?;
        while is_on_row {
            if let Ok(PendingFree::Dropped { tree }) = PendingFree::decode(cursor.key(), cursor.value()) {
                visit_dropped_tree(self, tree, &mut unreachable)?;
            }
            is_on_row = cursor.next_row()?;
        }
        let mut places = BTreeSet::new();
        for (number, page) in (0..).zip(&self.0) {
            let Some(page) = page.as_ref().filter(|_| unreachable.reach(PageNo(number))) else { continue };
            for rest in String::from_utf8_lossy(page.bytes()).split("HIDDEN_").skip(1) {
                places.insert(rest.chars().take_while(char::is_ascii_lowercase).take(3).collect());
            }
        }
        Ok(places)
    }
}

#[test]
fn no_reachable_page_of_a_masked_branch_has_an_old_value() {
    let site = Site::start(1, "");
    let mut main = site.connect();
    main.text("SELECT pg_create_logical_replication_slot('retains_the_feed', 'pgoutput')");
    main.text(SETUP);
    let script = site.directory.path().join("script");
    std::fs::write(&script, SCRIPT).unwrap();
    let password = site.directory.path().join("password");
    std::fs::write(&password, PASSWORD).unwrap();
    site.ctl(&format!("branch create trial --script {} --password-file {}", script.display(), password.display()));
    let mut trial = Conversation::begin(knock(site.writes, "user\0postgres\0options\0-c alluvium.branch=trial\0"));
    let search = |branch: u64, lsn: String| {
        site.runtime.block_on(Pages::read(&site, BranchId(branch), lsn.parse().unwrap())).hidden_places().unwrap()
    };
    // The staging branch has had the number 2.
    assert_eq!(search(3, trial.text("SELECT pg_current_wal_flush_lsn()")), BTreeSet::new());

    // The script alone leaves old values.
    main.text(SCRIPT);
    let places = search(1, main.text("SELECT pg_current_wal_flush_lsn()"));
    for place in ["upd", "col", "lon", "att", "ele", "key", "par", "fee"] {
        assert!(places.contains(place), "{place} is not among {places:?}");
    }
    for table in ["people", "keyless", "rekeyed", "parted", "emptied"] {
        let rows = format!("SELECT md5(string_agg(t::text, '' ORDER BY id)) FROM {table} t");
        assert_eq!(trial.text(&rows), main.text(&rows), "{table}");
    }
    // An older snapshot must not read the old rows without the default of a column that was added.
    let mut reader = site.connect();
    reader.text("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1");
    main.text("CLUSTER (REENCODE) people");
    assert_eq!(reader.run("SELECT count(kept) FROM people").state(), Some("40001"));

    trial.text("INSERT INTO rekeyed VALUES (0); INSERT INTO keyless VALUES (0)");
    assert_eq!(trial.text("SELECT count(*) FROM rekeyed JOIN keyless USING (id)"), "301");
    assert_eq!(trial.text("SELECT count(*) FROM alluvium_check()"), "0");
}

//! The ageing database's contents: a catalog of tables, which are written, dropped and made anew.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alluvium_pageserver_api::client::{GetPage, PageClient, PageError, Priority};
use alluvium_storage::batch::{BatchEncoder, MIN_PART_BYTES};
use alluvium_storage::btree::{Cursor, PageWriter, Reclaimed, TreeError, reclaim_step, write_sorted};
use alluvium_storage::page::Page;
use alluvium_storage::page::meta::{self, CATALOG_TREE};
use alluvium_storage::record::RedoOp;
use alluvium_storage::record::redo::redo;
use alluvium_storage::{BranchId, Lsn, PageNo, TreeId};
use bytes::Bytes;

use crate::pages::tables::Fetched;
use crate::scenarios::restore::Dice;

const TABLES: u64 = 3;
const KEYS: u64 = 60;

/// The state of a branch after a commit. Cheap to clone.
#[derive(Clone, Default)]
pub struct Database {
    pub lsn: Lsn,
    pages: BTreeMap<PageNo, Arc<Page>>,
    /// By number: the tree, and the checksum of each row's value. Kept apart from the pages, as the expected answer.
    tables: BTreeMap<u8, (TreeId, Arc<BTreeMap<u8, u32>>)>,
}

/// The checksum of each row's value, by table and key.
pub type Rows = BTreeMap<u8, BTreeMap<u8, u32>>;

struct Transaction<'a> {
    pages: &'a mut BTreeMap<PageNo, Arc<Page>>,
    encoder: BatchEncoder,
    touched: BTreeSet<PageNo>,
}

impl PageWriter for Transaction<'_> {
    type Error = TreeError;

    fn resident(&self, page: PageNo) -> Option<&Page> {
        self.pages.get(&page).map(|page| &**page)
    }

    fn apply(&mut self, page: PageNo, op: &RedoOp<'_>) -> Result<(), TreeError> {
        self.encoder.push(page, op);
        self.touched.insert(page);
        let changed = Arc::make_mut(self.pages.entry(page).or_insert_with(|| Arc::from(Page::unused())));
        redo(changed, op).map_err(|error| TreeError::Damaged { tree: changed.tree(), page, reason: error.0 })
    }
}

impl Database {
    /// Runs a transaction that is dated `time_us`. Returns its batch, and whether it has dropped a table.
    pub fn commit(&mut self, time_us: u64, dice: &Dice) -> (Bytes, bool) {
        let is_new = self.pages.is_empty();
        let encoder = BatchEncoder::new(self.lsn, MIN_PART_BYTES);
        let mut writer = Transaction { pages: &mut self.pages, encoder, touched: BTreeSet::new() };
        writer.encoder.begin();
        let table = dice.between(1, TABLES) as u8;
        let at_hand = "all pages are at hand";
        let drops = self.tables.contains_key(&table) && dice.percent(3);
        if is_new {
            meta::initialize(&mut writer).expect("no page is there");
        } else if drops {
            let (tree, _) = self.tables.remove(&table).expect("it exists");
            write_sorted(&mut writer, CATALOG_TREE, [(&[table][..], None)]).expect(at_hand);
            while reclaim_step(&mut writer, tree, 16).expect(at_hand) != Reclaimed::All {}
        } else {
            let (tree, rows) = self.tables.entry(table).or_insert_with(|| {
                let tree = TreeId(meta::allocate(&mut writer).expect(at_hand));
                writer.apply(tree.0, &RedoOp::Format { level: 0, flags: 0, tree, prefix: &[] }).expect(at_hand);
                let root = tree.0.0.to_le_bytes();
                write_sorted(&mut writer, CATALOG_TREE, [(&[table][..], Some(&root[..]))]).expect(at_hand);
                (tree, Arc::default())
            });
            for _ in 0..dice.between(1, 3) {
                let key = dice.between(1, KEYS) as u8;
                let value: Vec<u8> = (0..dice.between(10, 60)).flat_map(|_| dice.next().to_le_bytes()).collect();
                write_sorted(&mut writer, *tree, [(&[key][..], Some(&value[..]))]).expect(at_hand);
                Arc::make_mut(rows).insert(key, crc32fast::hash(&value));
            }
        }
        self.lsn = writer.encoder.finish(time_us).end_lsn;
        for page in &writer.touched {
            Arc::make_mut(writer.pages.get_mut(page).expect("it was changed")).set_lsn(self.lsn);
        }
        (writer.encoder.take(Vec::new()).1.into(), drops)
    }

    pub fn rows(&self) -> Rows {
        self.tables.iter().map(|(table, (_, rows))| (*table, BTreeMap::clone(rows))).collect()
    }
}

/// All rows of a branch as of an LSN, from page servers.
pub async fn read(client: &dyn PageClient, branch: BranchId, at: Lsn) -> Result<Rows, PageError> {
    let mut pages = Fetched::default();
    loop {
        let page = match rows_of(&pages) {
            Ok(rows) => return Ok(rows),
            Err(TreeError::NotResident { page }) => page,
            Err(error) => panic!("branch {branch} at {at}: {error}"),
        };
        let request = GetPage { page, at, not_modified_since: at, priority: Priority::Foreground };
        let image = client.get_pages(branch, &[request]).await.remove(0)?;
        pages.0.insert(page, Page::open(&image.bytes, branch, page).expect("an answer is sound"));
    }
}

fn rows_of(pages: &Fetched) -> Result<Rows, TreeError> {
    let scan = |tree| {
        let mut cursor = Cursor::new(pages, tree);
        let mut rows = Vec::new();
        let mut on_row = cursor.seek_first()?;
        while on_row {
            rows.push((cursor.key()[0], cursor.value().to_vec()));
            on_row = cursor.next_row()?;
        }
        Ok::<_, TreeError>(rows)
    };
    let table = |(table, root): (u8, Vec<u8>)| {
        let rows = scan(TreeId(PageNo(u64::from_le_bytes(root.try_into().expect("eight bytes")))))?;
        Ok((table, rows.into_iter().map(|(key, value)| (key, crc32fast::hash(&value))).collect()))
    };
    scan(CATALOG_TREE)?.into_iter().map(table).collect()
}

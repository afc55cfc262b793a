//! [`Dump`]: the rows of all trees of a database, as the golden file holds them.
//!
//! The number of a tree is that of its root page, so it depends on how the engine allocates pages. That is no part of SQL's formats.
//! A dump is therefore given other tree numbers before it is compared or restored. All other bytes stay as they are.

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_base::store::{Store, TransactionOptions};
use alluvium_compute::testing::{committed_rows, empty_store};
use alluvium_storage::{PageNo, TreeId};
use bytes::Bytes;

/// The fields of a catalog row's JSON whose values are trees.
const TREE_FIELDS: [&str; 2] = ["\"tree\":", "\"long_values\":"];
/// The bytes before the JSON of a catalog row: the version and the length.
const HEADER_BYTES: usize = 5;

pub(super) struct Row {
    pub(super) tree: TreeId,
    pub(super) key: Vec<u8>,
    pub(super) value: Vec<u8>,
}

pub(super) struct Dump {
    /// The rows, ordered by tree and key. The catalog is the first tree.
    pub(super) rows: Vec<Row>,
}

impl Dump {
    /// Reads the catalog of a store, and all trees that the catalog names.
    pub(super) fn of(store: &dyn Store) -> Self {
        let rows_of = |tree| {
            committed_rows(store, tree).into_iter().map(move |(key, value)| Row {
                tree,
                key: key.into(),
                value: value.into(),
            })
        };
        let catalog = Self { rows: rows_of(store.catalog_tree()).collect() };
        Self { rows: catalog.trees().into_iter().flat_map(rows_of).collect() }
    }

    /// Reads the result of [`Dump::to_text`].
    pub(super) fn parse(text: &str) -> Self {
        let bytes = |text: &str| -> Vec<u8> {
            let byte = |at: usize| u8::from_str_radix(&text[at..at + 2], 16).expect("hexadecimal");
            (0..text.len()).step_by(2).map(byte).collect()
        };
        let row = |line: &str| {
            let mut fields = line.split(' ');
            let mut field = || fields.next().expect("three fields");
            Row { tree: parse_tree(field()), key: bytes(field()), value: bytes(field()) }
        };
        Self { rows: text.lines().map(row).collect() }
    }

    /// Writes a line for each row: the tree's number, and the key and the value in hexadecimal.
    pub(super) fn to_text(&self) -> String {
        let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        self.rows.iter().map(|row| format!("{} {} {}\n", row.tree.0.0, hex(&row.key), hex(&row.value))).collect()
    }

    pub(super) fn catalog_tree(&self) -> TreeId {
        self.rows[0].tree
    }

    /// Returns the catalog's tree and the trees that it names, in the order in which they were created.
    pub(super) fn trees(&self) -> Vec<TreeId> {
        let mut trees = BTreeSet::from([self.catalog_tree()]);
        for row in self.rows.iter().filter(|row| row.tree == self.catalog_tree()) {
            replace_trees(&row.value, |tree| {
                trees.insert(tree);
                tree
            });
        }
        trees.into_iter().collect()
    }

    /// Returns the same database with `new` in place of its [`Dump::trees`].
    pub(super) fn with_trees(&self, new: &[TreeId]) -> Self {
        let old = self.trees();
        assert_eq!(old.len(), new.len(), "the number of trees differs");
        let renumber = |tree| new[old.binary_search(&tree).expect("the catalog names every tree")];
        let rows = self.rows.iter().map(|row| {
            let is_in_catalog = row.tree == self.catalog_tree();
            let value = if is_in_catalog { replace_trees(&row.value, renumber) } else { row.value.clone() };
            Row { tree: renumber(row.tree), key: row.key.clone(), value }
        });
        Self { rows: rows.collect() }
    }

    /// Starts a store that holds this database.
    pub(super) fn restore(&self) -> Arc<dyn Store> {
        let store = empty_store();
        let transaction = store.begin(TransactionOptions::default(), Arc::default()).expect("a transaction begins");
        let mut trees = vec![store.catalog_tree()];
        trees.resize_with(self.trees().len(), || transaction.create_tree().expect("a tree is created"));
        let statement = transaction.begin_statement().expect("a statement begins");
        for row in self.with_trees(&trees).rows {
            statement.put(row.tree, &row.key, Bytes::from(row.value)).expect("the row is written");
        }
        statement.finish();
        transaction.commit().expect("the rows are committed");
        store
    }
}

fn parse_tree(number: &str) -> TreeId {
    TreeId(PageNo(number.parse().expect("the number of a tree")))
}

/// Replaces each tree that the value of a catalog row names.
fn replace_trees(value: &[u8], mut replace: impl FnMut(TreeId) -> TreeId) -> Vec<u8> {
    let (header, json) = value.split_at(HEADER_BYTES);
    assert_eq!(header[1..], (json.len() as u32).to_be_bytes(), "the header has the length of the JSON");
    let mut replaced = String::new();
    for piece in str::from_utf8(json).expect("JSON is text").split_inclusive(':') {
        let rest = piece.trim_start_matches(|character: char| character.is_ascii_digit());
        let number = &piece[..piece.len() - rest.len()];
        // The row that names the tree of the counters consists of that number alone.
        let may_be_tree = replaced.is_empty() || TREE_FIELDS.iter().any(|field| replaced.ends_with(field));
        if may_be_tree && !number.is_empty() {
            replaced += &replace(parse_tree(number)).0.0.to_string();
        } else {
            replaced += number;
        }
        replaced += rest;
    }
    [&header[..1], &(replaced.len() as u32).to_be_bytes(), replaced.as_bytes()].concat()
}

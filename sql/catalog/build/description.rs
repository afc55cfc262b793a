//! The reader of the description of the system relations, which is in `sql/catalog/relations/`.
//!
//! The build script uses this file, and so does the test that compares the description with PostgreSQL.
//!
//! `postgresql.txt` lists the relations of PostgreSQL, and `alluvium.txt` the additional ones:
//!
//! ```text
//! table|view SCHEMA.NAME OID public|monitors|private [shared]
//!     COLUMN TYPE [not null [key]]
//! ```
//!
//! The fourth word names the readers in a new database: every role, the members of `pg_read_all_stats`, or the owner.
//! The columns with `key` form the primary key.
//!
//! `differences.txt` has notes on those relations. A name that ends in `*` stands for all names with that beginning.
//!
//! ```text
//! RELATION…
//!     empty: REASON               the relations never have rows
//!     null COLUMN…: REASON        the columns are always NULL
//!     zero COLUMN…: REASON        the true value of the columns is always 0 or false
//!     type THEIRS OURS: REASON    the columns of one type have another type here
//!     add COLUMN TYPE: REASON     the relations have a further column
//! ```
//!
//! A malformed line causes a panic, and so does a name that matches nothing.

/// A system relation.
pub struct Relation {
    pub is_table: bool,
    pub schema: &'static str,
    pub name: &'static str,
    pub oid: u32,
    /// `public`, `monitors` or `private`.
    pub readers: &'static str,
    pub is_shared: bool,
    pub is_empty: bool,
    pub columns: Vec<Column>,
}

/// A column of a system relation.
pub struct Column {
    pub name: &'static str,
    /// The type's `typname`. For an array, it is that of the elements, followed by `[]`.
    pub type_name: &'static str,
    pub not_null: bool,
    /// Whether the column is a part of the primary key.
    pub is_key: bool,
    pub content: Content,
}

/// The source of a column's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// The relation's producer sets the value.
    Computed,
    /// The value is always NULL.
    Null,
    /// The value is always 0 or false.
    Zero,
}

/// Returns all system relations, with the differences from PostgreSQL applied.
pub fn read() -> Vec<Relation> {
    let mut relations = parse_relations(include_str!("../relations/postgresql.txt"));
    relations.extend(parse_relations(include_str!("../relations/alluvium.txt")));
    let mut chosen: Vec<&mut Relation> = Vec::new();
    for line in lines(include_str!("../relations/differences.txt")) {
        if line.starts_with(' ') {
            apply_note(line, &mut chosen);
            continue;
        }
        for pattern in line.split(' ') {
            assert!(relations.iter().any(|relation| matches(pattern, relation.name)), "there is no relation {pattern}");
        }
        let is_chosen = |relation: &&mut Relation| line.split(' ').any(|pattern| matches(pattern, relation.name));
        chosen = relations.iter_mut().filter(is_chosen).collect();
    }
    relations
}

fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

fn matches(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix))
}

fn parse_relations(text: &'static str) -> Vec<Relation> {
    let mut relations: Vec<Relation> = Vec::new();
    for line in lines(text) {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            [name, type_name] | [name, type_name, "not", "null"] | [name, type_name, "not", "null", "key"]
                if line.starts_with(' ') =>
            {
                let not_null = words.len() > 2;
                let column = Column { name, type_name, not_null, is_key: words.len() > 4, content: Content::Computed };
                relations.last_mut().expect("a column follows its relation").columns.push(column);
            }
            ["table" | "view", name, oid, readers] | ["table", name, oid, readers, "shared"] => {
                let (schema, name) = name.split_once('.').expect("a relation's name has a schema");
                relations.push(Relation {
                    is_table: words[0] == "table",
                    schema,
                    name,
                    oid: oid.parse().expect("an OID is a number"),
                    readers,
                    is_shared: words.len() > 4,
                    is_empty: false,
                    columns: Vec::new(),
                });
            }
            _ => panic!("this is neither a relation nor a column: {line}"),
        }
    }
    relations
}

fn apply_note(line: &'static str, relations: &mut [&mut Relation]) {
    let Some((note, _reason)) = line.split_once(": ") else { panic!("the note has no reason: {line}") };
    match note.split_whitespace().collect::<Vec<_>>()[..] {
        ["empty"] => relations.iter_mut().for_each(|relation| relation.is_empty = true),
        ["add", name, type_name] => {
            for relation in relations {
                let column = Column { name, type_name, not_null: false, is_key: false, content: Content::Computed };
                relation.columns.push(column);
            }
        }
        ["type", theirs, ours] => {
            for column in columns_by(relations, theirs, |column| column.type_name) {
                column.type_name = ours;
            }
        }
        [kind @ ("null" | "zero"), ref patterns @ ..] => {
            for pattern in patterns {
                for column in columns_by(relations, pattern, |column| column.name) {
                    assert!(kind == "zero" || !column.not_null, "the column {} is NOT NULL", column.name);
                    column.content = if kind == "zero" { Content::Zero } else { Content::Null };
                }
            }
        }
        _ => panic!("the note is of no known kind: {line}"),
    }
}

/// Returns the columns whose `field` matches a pattern. There must be at least one.
fn columns_by<'r>(
    relations: &'r mut [&mut Relation],
    pattern: &str,
    field: fn(&Column) -> &str,
) -> Vec<&'r mut Column> {
    let columns = relations.iter_mut().flat_map(|relation| &mut relation.columns);
    let found: Vec<_> = columns.filter(|column| matches(pattern, field(column))).collect();
    assert!(!found.is_empty(), "no column matches {pattern}");
    found
}

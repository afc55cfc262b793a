//! The superuser of the tripwire generator runs every kind of statement.
//!
//! The kinds are the variants of the syntax tree's enums, which this test reads from their source. A new variant fails it until
//! `src/tripwires/actions.sql` has such a statement.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::path::Path;

use alluvium_syntax::ast::{Ddl, Statement, TableAction};

/// The enums whose variants are kinds of statements, each with its file in `sql/syntax/src/ast`.
const ENUMS: &[(&str, &str)] = &[
    ("Statement", "statement.rs"),
    ("Dml", "dml.rs"),
    ("TransactionControl", "transaction.rs"),
    ("Ddl", "ddl/mod.rs"),
    ("TableAction", "ddl/alter_table.rs"),
    ("ColumnAction", "ddl/alter_table.rs"),
    ("TypeAction", "ddl/data_type.rs"),
    ("DomainAction", "ddl/data_type.rs"),
    ("ObjectAction", "ddl/object.rs"),
    ("PublicationAction", "ddl/replication.rs"),
    ("SubscriptionAction", "ddl/replication.rs"),
];

/// The identifier at the start of a text.
fn first_word(text: &str) -> &str {
    text.split(|character: char| !character.is_alphanumeric()).next().unwrap_or_default()
}

/// The variants of an enum, in the form `Enum::Variant`.
fn declared_kinds(name: &str, file: &str) -> Vec<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../sql/syntax/src/ast").join(file);
    let source = std::fs::read_to_string(path).expect("the file of the enum exists");
    let (_, rest) = source.split_once(&format!("\npub enum {name} {{\n")).expect("the file has the enum");
    let body = rest.lines().take_while(|line| *line != "}");
    let variants = body.filter_map(|line| line.strip_prefix("    ")).map(first_word).filter(|word| !word.is_empty());
    variants.map(|variant| format!("{name}::{variant}")).collect()
}

/// The kinds that a statement belongs to.
fn kinds_of(statement: &Statement) -> Vec<String> {
    let mut kinds = Vec::new();
    let mut add = |name: &str, value: &dyn Debug| kinds.push(format!("{name}::{}", first_word(&format!("{value:?}"))));
    add("Statement", statement);
    match statement {
        Statement::Dml(dml) => add("Dml", dml),
        Statement::Transaction(control) => add("TransactionControl", control),
        Statement::Ddl(ddl) => {
            add("Ddl", ddl);
            match &**ddl {
                Ddl::AlterTable(alter) => {
                    for action in &alter.actions {
                        add("TableAction", action);
                        if let TableAction::AlterColumn { action, .. } = action {
                            add("ColumnAction", action);
                        }
                    }
                }
                Ddl::AlterType(alter) => add("TypeAction", &alter.action),
                Ddl::AlterDomain(alter) => add("DomainAction", &alter.action),
                Ddl::AlterObject(alter) => add("ObjectAction", &alter.action),
                Ddl::AlterPublication(alter) => add("PublicationAction", &alter.action),
                Ddl::AlterSubscription(alter) => add("SubscriptionAction", &alter.action),
                _ => {}
            }
        }
        _ => {}
    }
    kinds
}

#[test]
fn the_superuser_runs_every_kind_of_statement() {
    let declared: BTreeSet<String> = ENUMS.iter().flat_map(|(name, file)| declared_kinds(name, file)).collect();
    let mut used = BTreeSet::new();
    for text in alluvium_attacks::tripwires::statements() {
        let parsed = alluvium_syntax::parse(&text).unwrap_or_else(|error| panic!("{text}: {error}"));
        used.extend(parsed.iter().flat_map(|statement| kinds_of(&statement.ast)));
    }
    assert_eq!(&used - &declared, BTreeSet::new(), "these variants were not found in the source of their enums");
    assert_eq!(&declared - &used, BTreeSet::new(), "src/tripwires/actions.sql has no statement of these kinds");
}

//! The statements that the superuser runs over the schema: those of `actions.sql`, and a query for each system view and function.

use tokio_postgres::Client;

use super::background::SUBSCRIPTION_STATEMENTS;
use super::script::{self, Entry};
use crate::Error;

/// The relations of `schema.sql` that the placeholders of `actions.sql` stand for.
pub(super) const TABLES: &[&str] =
    &["plain", "child", "parted", "part", "listed", "spanned", "ancestor", "heir", "shaped", "embedded"];
pub(super) const VIEWS: &[&str] = &["computed", "guarded", "layered"];
const MATERIALIZED_VIEW: &str = "stored";

/// The catalogs that hold the OIDs of the owner's objects.
const CATALOGS: &[&str] =
    &["pg_class", "pg_type", "pg_proc", "pg_constraint", "pg_trigger", "pg_rewrite", "pg_statistic_ext"];

/// Statements that run together.
pub(super) struct Action {
    pub(super) statements: Entry,
    /// The entry that it was made from, with its placeholder.
    pub(super) template: String,
    /// Whether it runs outside of a transaction block.
    pub(super) is_alone: bool,
    /// Whether it must succeed for at least one relation. Otherwise it would test nothing.
    pub(super) must_succeed: bool,
    /// Whether a brief search runs it even after its entry has succeeded for another relation.
    pub(super) is_essential: bool,
}

/// The actions of `actions.sql`.
pub(super) fn written() -> Vec<Action> {
    let relations = [TABLES, VIEWS, &[MATERIALIZED_VIEW]].concat();
    let mut actions = Vec::new();
    for mut entry in script::entries(include_str!("actions.sql")).into_iter().flat_map(with_online_forms) {
        let is_alone = entry.take_mark("ALONE");
        let must_succeed = !entry.take_mark("REFUSED");
        let kinds = [("{table}", TABLES), ("{view}", VIEWS), ("{relation}", &relations)];
        let expansions = match kinds.iter().find(|(placeholder, _)| entry.candidate.contains(placeholder)) {
            Some((placeholder, names)) => names.iter().map(|name| entry.replace(placeholder, name)).collect(),
            None => vec![entry.clone()],
        };
        for (at, statements) in expansions.into_iter().enumerate() {
            // The first relation of each kind has the most definitions.
            let is_essential = at == 0;
            actions.push(Action {
                statements,
                template: entry.candidate.clone(),
                is_alone,
                must_succeed,
                is_essential,
            });
        }
    }
    actions
}

/// Adds two entries to one that is marked ONLINE: its run on a table that counts as large, and its EXPLAIN. Neither may run a wire
/// that the statement itself does not run on PostgreSQL.
fn with_online_forms(mut entry: Entry) -> Vec<Entry> {
    if !entry.take_mark("ONLINE") {
        return vec![entry];
    }
    let form = |prefix: &str| Entry {
        candidate: format!("SET LOCAL alluvium.online_ddl_min_rows = 0; {prefix}{}", entry.candidate),
        reference: entry.reference.clone(),
    };
    vec![form(""), form("EXPLAIN "), entry]
}

/// Every statement that is written for the superuser to run on the server under test.
pub fn statements() -> Vec<String> {
    let texts = written().into_iter().map(|action| action.statements.candidate);
    let mut all: Vec<String> =
        texts.flat_map(|text| script::statements(&text).map(str::to_owned).collect::<Vec<_>>()).collect();
    all.extend(SUBSCRIPTION_STATEMENTS.iter().map(|statement| (*statement).to_owned()));
    all
}

/// A read of each system relation, and a call of each function of an OID with the OID of each of the owner's objects.
pub(super) async fn from_catalog(client: &Client) -> Result<Vec<Action>, Error> {
    let relations = "SELECT 'SELECT * FROM ' || oid::regclass FROM pg_class
        WHERE relkind IN ('r', 'v') AND relnamespace <> 'app'::regnamespace ORDER BY 1";
    // Further parameters get the value 1, which is true as a boolean and the first column as a number.
    let functions = "SELECT proname || '(object::' || proargtypes[0]::regtype || concat((
            SELECT string_agg(', 1::' || proargtypes[position]::regtype, '' ORDER BY position)
            FROM generate_series(1, pronargs - 1) AS position)) || ')'
        FROM pg_proc WHERE pronamespace = 'pg_catalog'::regnamespace AND prokind = 'f' AND proname ~ '^(pg|alluvium)_'
            AND proargtypes[0] IN ('oid'::regtype, 'regclass'::regtype, 'regtype'::regtype) AND provolatile <> 'i'
        ORDER BY 1";
    let mut texts: Vec<String> = client.query(relations, &[]).await?.iter().map(|row| row.get(0)).collect();
    // Built-in objects and those of extensions are older than the schema.
    let select = |catalog: &&str| format!("SELECT oid FROM {catalog} WHERE oid > 'app'::regnamespace");
    let objects = CATALOGS.iter().map(select).collect::<Vec<_>>().join(" UNION ALL ");
    for row in client.query(functions, &[]).await? {
        let attempt = format!("BEGIN PERFORM {};EXCEPTION WHEN OTHERS THEN END", row.get::<_, &str>(0));
        texts.push(format!("DO $$ DECLARE object oid;BEGIN FOR object IN {objects} LOOP {attempt};END LOOP;END $$"));
    }
    let action = |text: String| Action {
        template: text.clone(),
        statements: Entry::same(text),
        is_alone: false,
        must_succeed: false,
        is_essential: false,
    };
    Ok(texts.into_iter().map(action).collect())
}

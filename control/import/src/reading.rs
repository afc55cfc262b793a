//! Queries on the application's tables and sequences, which must not run code of another role as the importing role.
//!
//! An owner can change its definitions at any moment, so a look at the catalogs before a query proves nothing.
//!
//! - A name may have passed to another relation, such as a view. So each query tests its own relations before it runs.
//! - PostgreSQL's planner calls functions of a table's indexes, statistics and partition key as the querying role. So the query runs
//!   in a temporary security-definer function of the table's owner, or under a lock that keeps these definitions unchanged.

use std::collections::BTreeMap;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_protocol::client::Row;
use postgres_protocol::escape::escape_literal;

use crate::assessment::{is_guarded, with_untrusted};
use crate::server::Server;

/// The tables and materialized views: name, OID, the owner's OID and name, whether the owner is untrusted and can read all rows, and whether it is a view.
/// No role can safely query a partitioned table of which another untrusted role owns a part.
const TABLES: &str = "SELECT name, r.oid, o.oid, quote_ident(rolname), o.oid IN (TABLE untrusted),
        has_schema_privilege(o.oid, r.relnamespace, 'USAGE') AND has_table_privilege(o.oid, r.oid, 'SELECT')
            AND (rolbypassrls OR NOT (relrowsecurity AND relforcerowsecurity)), r.relkind = 'm'
    FROM (SELECT oid, relkind, relowner, relnamespace, name FROM relations
        UNION ALL SELECT c.oid, relkind, relowner, relnamespace, format('\"%s\".\"%s\"', replace(nspname, '\"', '\"\"'), replace(relname, '\"', '\"\"'))
        FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind = 'm') r
    JOIN pg_class c ON c.oid = r.oid JOIN pg_roles o ON o.oid = r.relowner
    WHERE r.relkind IN ('r', 'm') OR r.relkind = 'p' AND NOT EXISTS (
        SELECT FROM pg_partition_tree(r.oid) JOIN pg_class part ON part.oid = relid
        WHERE part.relowner <> r.relowner AND part.relowner IN (TABLE untrusted))";

/// A function that fails if the session has locked a relation of the user other than a sequence or one of `tables`.
/// It is declared immutable so that the planner calls it.
const REQUIRE_ONLY: &str = "
    CREATE FUNCTION pg_temp.require_only(tables oid[]) RETURNS bool IMMUTABLE PARALLEL SAFE LANGUAGE plpgsql AS $$ BEGIN
        IF EXISTS (SELECT FROM pg_locks WHERE pid = pg_backend_pid() AND relation >= 16384 AND relation <> ALL (tables)
            AND (SELECT relkind FROM pg_class WHERE oid = relation) IS DISTINCT FROM 'S') THEN
            RAISE object_in_use USING MESSAGE = 'a table or sequence has just been replaced; repeat the command';
        END IF;
        RETURN true;
    END $$;
    GRANT EXECUTE ON FUNCTION pg_temp.require_only TO PUBLIC";

/// The way in which a table of PostgreSQL is queried.
#[derive(PartialEq, Eq)]
enum Access {
    /// The table is queried directly, because its owner is trusted.
    Direct,
    /// The query runs in the named function, which belongs to the table's owner.
    AsOwner(String),
    /// The table's owner cannot run the query, so the table's definitions are locked and inspected first.
    Locked,
}

struct Table {
    oid: u32,
    access: Access,
    /// Whether the relation is a materialized view, which LOCK refuses.
    is_view: bool,
}

/// The means by which one session queries tables.
pub(crate) struct Queries {
    /// The tables by their quoted names. Alluvium needs none, because its planner runs no code of a role.
    tables: BTreeMap<String, Table>,
    trusted: Vec<String>,
}

impl Queries {
    /// Creates the temporary functions. The session must not be in a transaction yet.
    pub fn prepare(server: &mut Server, trusted: &[String]) -> Result<Self> {
        let mut queries = Self { tables: BTreeMap::new(), trusted: trusted.to_vec() };
        if server.is_alluvium {
            return Ok(queries);
        }
        // The planner would otherwise simplify CHECK constraints too.
        server.run("SET constraint_exclusion = off")?;
        server.run(REQUIRE_ONLY)?;
        let mut created = BTreeMap::<String, bool>::new();
        for row in server.rows(&with_untrusted(TABLES, trusted))? {
            let mut access = Access::Direct;
            if row.text(4)? == "t" {
                let function = format!("pg_temp.query_as_{}", row.text(2)?);
                if !created.contains_key(&function) {
                    created.insert(function.clone(), server.run_if_permitted(&definition(&function, row.text(3)?))?);
                }
                let owner_can_read = created[&function] && row.text(5)? == "t";
                access = if owner_can_read { Access::AsOwner(function) } else { Access::Locked };
            }
            queries.tables.insert(row.parse(0)?, Table { oid: row.parse(1)?, access, is_view: row.text(6)? == "t" });
        }
        Ok(queries)
    }

    /// Returns whether the expressions of a query on this table run with no more rights than its owner has.
    pub fn runs_as_owner(&self, name: &str) -> bool {
        self.tables.get(name).is_some_and(|table| table.access != Access::Locked)
    }

    /// Runs a query with `width` columns on the tables `names`. An owner's code can write nothing, and its settings are undone.
    /// 42501 if there is no safe way.
    pub fn rows(&self, server: &mut Server, names: &[&str], query: &str, width: usize) -> Result<Vec<Row>> {
        if server.is_alluvium {
            return server.rows(&without_views(query, names));
        }
        let rows = self.begin(server, names, query, width).and_then(|query| server.rows(&query));
        let undone = server.run("ROLLBACK TO reading; RELEASE reading");
        rows.and_then(|rows| undone.map(|()| rows))
    }

    /// Begins a savepoint in PostgreSQL, and returns the safe form of a query. The caller runs that, and then rolls back.
    pub fn begin(&self, server: &mut Server, names: &[&str], query: &str, width: usize) -> Result<String> {
        // BEGIN has no effect if the session already has a snapshot.
        server.run("BEGIN; SAVEPOINT reading; SET TRANSACTION READ ONLY")?;
        let tables: Option<Vec<&Table>> = names.iter().map(|name| self.tables.get(*name)).collect();
        let tables =
            tables.ok_or_else(|| refusal("a table has just been renamed, or has partitions of other owners"))?;
        let query = with_only(query, &tables);
        let first = tables.first().expect("a query has a table");
        let is_uniform = tables.iter().all(|table| table.access == first.access);
        match &first.access {
            Access::Direct if is_uniform => Ok(query),
            Access::AsOwner(function) if is_uniform => Ok(call(function, &query, width)),
            // A join can also call casts, which no lock keeps unchanged.
            Access::Locked if tables.len() == 1 && !first.is_view => {
                self.lock(server, names[0], first.oid).map(|()| query)
            }
            _ => Err(refusal("its tables cannot be read as one owner; see --trust-role")),
        }
    }

    /// Keeps new indexes and statistics off a table, and fails if the present ones have untrusted code. Writers are not blocked.
    fn lock(&self, server: &mut Server, name: &str, oid: u32) -> Result<()> {
        let is_locked = server.exists(&format!(
            "SET LOCAL lock_timeout = '60s'; LOCK TABLE ONLY {name} IN SHARE UPDATE EXCLUSIVE MODE;
             SELECT 1 FROM pg_locks WHERE pid = pg_backend_pid() AND relation = '{oid}'"
        ))?;
        // The session's own snapshot may be older than the lock.
        let mut inspector = server.sibling()?;
        inspector.deadline = server.deadline;
        if is_locked && !is_guarded(&mut inspector, oid, &self.trusted)? {
            return Ok(());
        }
        Err(refusal(&format!(
            "{name} cannot be read as its owner, and a query of the importing role could run functions of its indexes; \
             give the owner SELECT, USAGE, TEMPORARY and BYPASSRLS, or give those functions to the importing role"
        )))
    }
}

/// Returns whether a text has the same bytes on both servers.
pub(crate) fn share_utf8(one: &mut Server, other: &mut Server) -> Result<bool> {
    let has_utf8 = "SELECT 1 WHERE getdatabaseencoding() IN ('UTF8', 'SQL_ASCII')";
    Ok(one.exists(has_utf8)? && other.exists(has_utf8)?)
}

/// Returns an expression for a hash of some columns that is the same on both sides. `is_utf8` is the result of [`share_utf8`].
pub(crate) fn row_hash(columns: &str, is_utf8: bool) -> String {
    match is_utf8 {
        true => format!("hashtextextended(ROW({columns})::text COLLATE \"C\", 0)"),
        false => format!("('x' || left(md5(convert_to(ROW({columns})::text, 'UTF8')), 16))::bit(64)::int8"),
    }
}

/// For each sequence in turn: `last_value`, `is_called` and its place in `names`. The session must not be in a transaction.
pub(crate) fn sequences(server: &mut Server, names: &[&str]) -> Result<Vec<Row>> {
    let reads = names.iter().enumerate().map(|(at, name)| format!("SELECT last_value, is_called, {at} FROM {name}"));
    let query = Vec::from_iter(reads).join(" UNION ALL ");
    let script = match server.is_alluvium {
        true => format!("SELECT * FROM ({}) q ORDER BY 3", without_views(&query, names)),
        false => format!("BEGIN; {REQUIRE_ONLY}; {} ORDER BY 3; ROLLBACK", with_only(&query, &[])),
    };
    server.rows(&script)
}

fn refusal(message: &str) -> SqlError {
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message.to_owned())
}

/// Wraps a PostgreSQL query so that it fails unless its names resolve to `tables` or to sequences. This works because
/// the parser locks the relations before planning, and a materialized WITH query is planned before any of them is
/// examined.
fn with_only(query: &str, tables: &[&Table]) -> String {
    let oids = Vec::from_iter(tables.iter().map(|table| table.oid.to_string())).join(",");
    format!(
        "WITH tested AS MATERIALIZED (SELECT pg_temp.require_only('{{{oids}}}')) SELECT * FROM ({query}) q WHERE (TABLE tested)"
    )
}

/// Wraps an Alluvium query so that it fails if one of `names` is a view. The check is in LIMIT, which is evaluated
/// first and under the statement's own catalog. A cast raises the error, and otherwise NULL sets no limit.
fn without_views(query: &str, names: &[&str]) -> String {
    let oids = Vec::from_iter(names.iter().map(|name| format!("{}::regclass", escape_literal(name)))).join(", ");
    format!(
        "SELECT * FROM ({query}) q
         LIMIT (SELECT (min(relname::text) || ' has just been replaced by a view')::int8 FROM pg_class WHERE oid IN ({oids}) AND relkind = 'v')"
    )
}

/// Returns the SQL that runs `query` through a table owner's function. Values are returned as text, so the importing
/// role never handles that owner's types.
fn call(function: &str, query: &str, width: usize) -> String {
    let list = |entry: fn(usize) -> String| Vec::from_iter((0..width).map(entry)).join(", ");
    let texts = list(|at| format!("CASE num_nulls(c{at}) WHEN 0 THEN concat(c{at}) END"));
    let query = format!("SELECT {texts} FROM ({query}) q ({})", list(|at| format!("c{at}")));
    format!("SELECT * FROM {function}({}) q ({})", escape_literal(&query), list(|at| format!("c{at} text")))
}

/// The statements that create the function of an owner. The code of another owner must not be able to call it, whatever the default privileges are.
fn definition(function: &str, owner: &str) -> String {
    format!(
        "CREATE FUNCTION {function}(query text) RETURNS SETOF record LANGUAGE plpgsql SECURITY DEFINER AS $$
             BEGIN RETURN QUERY EXECUTE query; END $$;
         DO $$ BEGIN EXECUTE 'REVOKE ALL ON FUNCTION {function} FROM PUBLIC' || coalesce((
             SELECT string_agg(', ' || grantee::regrole, '') FROM pg_proc, aclexplode(proacl)
             WHERE oid = '{function}'::regproc AND grantee NOT IN (0, proowner)), ''); END $$;
         ALTER FUNCTION {function} OWNER TO {owner}"
    )
}

//! Queries on a table of the source that are planned as the table's owner.
//!
//! PostgreSQL's planner calls functions of a table's indexes, statistics and partition key as the querying role. So a temporary
//! security-definer function of the owner opens a cursor for the query. Fetching its rows runs no code of the owner.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_base::error::Result;
use alluvium_replication::client::Row;
use postgres_protocol::escape::escape_literal;

use crate::assessment::guarded_tables;
use crate::failure;
use crate::layout::with_relations;
use crate::server::Server;

/// The tables of other ordinary roles: name, the owner's OID and name, and whether the owner can read all rows.
const TABLES: &str = "SELECT name, o.oid, quote_ident(rolname),
        has_schema_privilege(o.oid, r.relnamespace, 'USAGE') AND has_table_privilege(o.oid, r.oid, 'SELECT')
            AND (rolbypassrls OR NOT (relrowsecurity AND relforcerowsecurity))
    FROM relations r JOIN pg_class c ON c.oid = r.oid JOIN pg_roles o ON o.oid = r.relowner
    WHERE r.relkind = 'r' AND NOT rolsuper AND rolname <> current_user";

/// For each table that needs one, the function that plans its queries in one session.
#[derive(Default)]
pub(super) struct Planners(BTreeMap<String, String>);

impl Planners {
    /// Creates the functions for some tables. The session must not be in a transaction yet.
    pub fn create(source: &mut Server, tables: &BTreeSet<String>) -> Result<Self> {
        let mut planners = Self::default();
        if source.is_alluvium {
            return Ok(planners);
        }
        source.run("SET constraint_exclusion = off")?;
        let guarded = guarded_tables(source, &[])?;
        let mut created = BTreeMap::<String, bool>::new();
        for row in source.rows(&with_relations(TABLES))? {
            let table = row.text(0)?;
            if !tables.contains(table) {
                continue;
            }
            let function = format!("pg_temp.plan_as_{}", row.text(1)?);
            if !created.contains_key(&function) {
                created.insert(function.clone(), source.run_if_permitted(&definition(&function, row.text(2)?))?);
            }
            if created[&function] && row.text(3)? == "t" {
                planners.0.insert(table.to_owned(), function);
            } else if guarded.contains(table) {
                return Err(failure(format!(
                    "{table} cannot be read as its owner, and a query of the importing role could run functions of its indexes; \
                     give the owner SELECT, USAGE, TEMPORARY and BYPASSRLS, or give those functions to the importing role"
                )));
            }
        }
        Ok(planners)
    }

    /// Runs a query on a table in the session's transaction. The owner's code can write nothing, and its settings and cursors are undone.
    pub fn rows(&self, source: &mut Server, table: &str, query: &str) -> Result<Vec<Row>> {
        let Some(function) = self.0.get(table) else { return source.rows(query) };
        // During a pause the session has no transaction yet. Otherwise BEGIN has no effect.
        source.run(&format!(
            "BEGIN; SAVEPOINT planned; SET TRANSACTION READ ONLY; SELECT {function}({})",
            escape_literal(query)
        ))?;
        source.rows("FETCH ALL FROM planned; ROLLBACK TO planned; RELEASE planned")
    }
}

/// The statements that create the function of an owner. The code of another owner must not be able to call it, whatever the default privileges are.
fn definition(function: &str, owner: &str) -> String {
    format!(
        "CREATE FUNCTION {function}(query text) RETURNS void LANGUAGE plpgsql SECURITY DEFINER AS $$
             DECLARE result pg_catalog.refcursor := 'planned'; BEGIN OPEN result NO SCROLL FOR EXECUTE query; END $$;
         DO $$ BEGIN EXECUTE 'REVOKE ALL ON FUNCTION {function} FROM PUBLIC' || coalesce((
             SELECT string_agg(', ' || grantee::regrole, '') FROM pg_proc, aclexplode(proacl)
             WHERE oid = '{function}'::regproc AND grantee NOT IN (0, proowner)), ''); END $$;
         ALTER FUNCTION {function} OWNER TO {owner}"
    )
}

//! The initial copy of one table, with the columns and the row filters of its publications.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::Oid;
use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::{Snapshot, Source, qualified};
use crate::{RelationName, WorkerSession};

impl Source {
    /// Copies a table in the open transaction, which reads at `snapshot`.
    pub(crate) fn copy_table(
        &mut self,
        table: &(Oid, RelationName),
        snapshot: &Snapshot,
        session: &mut WorkerSession,
    ) -> Result<()> {
        self.client.query("SAVEPOINT unlocked")?;
        self.lock_unchanged(&table.1, snapshot)?;
        let (columns, copy) = self.copy_statement(&table.1)?;
        self.without_timeout(|client| {
            client.begin_copy_out(&copy)?;
            session.copy_table(table, &columns, snapshot.lsn, &mut || client.read_copy())
        })?;
        // The table's lock would otherwise hold up DDL at the source until all tables have been copied.
        self.client.query("ROLLBACK TO unlocked; RELEASE unlocked").map(drop)
    }

    /// A table as an entry of FROM, with its partitions and without other children.
    fn own_rows(&mut self, name: &RelationName) -> Result<String> {
        let relation = qualified(name);
        let query =
            format!("SELECT 1 FROM pg_class WHERE oid = {}::regclass AND relkind = 'p'", escape_literal(&relation));
        Ok(if self.client.query(&query)?.is_empty() { format!("ONLY {relation}") } else { relation })
    }

    /// The published columns of a table, and the COPY that reads its published rows.
    fn copy_statement(&mut self, name: &RelationName) -> Result<(Vec<String>, String)> {
        let schema = escape_literal(&name.schema);
        let table = escape_literal(&name.name);
        let relation = qualified(name);
        let published = format!("{} AND schemaname = {schema} AND tablename = {table}", self.published_tables());
        let filter = self.row_filter(name, &published)?;
        let oid = format!("{}::regclass", escape_literal(&relation));
        let mut query =
            format!("SELECT attname FROM pg_attribute WHERE attrelid = {oid} AND attnum > 0 AND NOT attisdropped");
        if self.version >= 15 {
            query += &format!(" AND attname IN (SELECT unnest(attnames) FROM {published})");
        }
        if self.version < 18 {
            query += " AND attgenerated = ''";
        }
        if filter.is_empty()
            && let Some(plain) = self.copy_without_plan(&relation, &query)?
        {
            return Ok(plain);
        }
        let columns = self.texts(&(query + " ORDER BY attnum"))?;
        let rows = self.own_rows(name)?;
        let list = columns.iter().map(|column| escape_identifier(column)).collect::<Vec<_>>().join(", ");
        Ok((columns, format!("COPY (SELECT {list} FROM {rows}{filter}) TO STDOUT")))
    }

    /// Returns the WHERE clause for the rows that any of a table's publications includes. It is empty if some
    /// publication includes all rows.
    fn row_filter(&mut self, name: &RelationName, published: &str) -> Result<String> {
        let options = if self.version >= 15 { "attnames, rowfilter" } else { "NULL, NULL" };
        let rows = self.client.query(&format!("SELECT {options} FROM {published}"))?;
        let Some(first) = rows.first() else {
            let message = format!("table \"{name}\" is no longer published");
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_detail("ALTER SUBSCRIPTION ... REFRESH PUBLICATION removes it from the subscription."));
        };
        if rows.iter().any(|row| row.0.first() != first.0.first()) {
            let message = format!("cannot use different column lists for table \"{name}\" in different publications");
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let filters = rows.iter().map(|row| row.optional(1)).collect::<Result<Option<Vec<&str>>>>()?;
        Ok(filters.map_or_else(String::new, |filters| format!(" WHERE ({})", filters.join(") OR ("))))
    }

    /// Returns the columns that `column_query` finds, and a COPY that reads them without the planner. Returns `None` if
    /// only a query can read them. PostgreSQL's planner calls functions of a table's indexes as the querying role,
    /// which would give their owner that role's privileges.
    fn copy_without_plan(&mut self, relation: &str, column_query: &str) -> Result<Option<(Vec<String>, String)>> {
        let obstacles = format!(
            "{column_query} AND attgenerated <> '' UNION ALL SELECT relname FROM pg_class WHERE oid = {}::regclass AND relkind <> 'r'",
            escape_literal(relation)
        );
        if !self.texts(&obstacles)?.is_empty() {
            return Ok(None);
        }
        let columns = self.texts(&format!("{column_query} ORDER BY attnum"))?;
        let list = columns.iter().map(|column| escape_identifier(column)).collect::<Vec<_>>().join(", ");
        let list = if list.is_empty() { list } else { format!("({list})") };
        Ok(Some((columns, format!("COPY {relation} {list} TO STDOUT"))))
    }
}

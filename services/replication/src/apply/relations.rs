//! [`Relations`]: the tables that the source has described on one connection, with the writers of their local tables.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{TableLockMode, WaitPolicy};
use alluvium_catalog::changes::DdlRow;
use alluvium_catalog::{Catalog, Oid, Privilege};
use alluvium_decoding::protocol::{Relation, Value};
use alluvium_session::{FrameKind, Runner};
use alluvium_storage::Lsn;
use hashbrown::HashMap;

use super::rights::ApplyRights;
use super::target::{Target, local_table, lock_table, without_children};
use super::violation;
use super::writer::{RowChange, TableWriter};
use crate::subscriptions::RelationName;
use crate::subscriptions::progress::Copied;
use crate::subscriptions::routing::{Routing, refusal};

/// The memory limit for the descriptions of all source tables. Beyond it, the connection fails, and the next connection
/// begins without descriptions.
pub(super) const MAX_DESCRIPTION_BYTES: usize = 32 << 20;
/// The maximum number of prepared statements for all tables. Beyond it, they are discarded and prepared again.
pub(super) const MAX_STATEMENTS: usize = 1024;
/// The maximum length of a value that is quoted in a message.
const SHOWN_BYTES: usize = 64;

struct SourceTable {
    name: RelationName,
    columns: Vec<String>,
    /// The fields of the replica identity.
    identity: Vec<usize>,
    /// The local table with the source table's name, as of the writer's epoch. The writer may write through a
    /// partitioned ancestor of this table instead.
    local: Oid,
    writer: Option<TableWriter>,
}

impl SourceTable {
    fn bytes(&self) -> usize {
        let names = self.columns.iter().chain([&self.name.schema, &self.name.name]);
        size_of::<Self>() + names.map(|name| size_of::<String>() + name.len()).sum::<usize>()
    }

    /// The writer of the local table, which is locked.
    fn open(
        &mut self,
        runner: &Runner,
        oid: Oid,
        epoch: u64,
        subscribed: &Subscribed,
        routing: &Routing,
    ) -> Result<&mut TableWriter> {
        if self.writer.as_ref().is_none_or(|writer| writer.epoch != epoch) {
            let is_subscribed = |table| subscribed.0.contains_key(&table);
            let (destination, name) =
                routing.destination(&*runner.context.catalog()?, oid, &self.name, is_subscribed)?;
            let table = lock_table(runner, destination, &name)?;
            self.local = oid;
            match &mut self.writer {
                Some(writer) if Arc::ptr_eq(&writer.target.table, &table) => writer.epoch = epoch,
                stale => {
                    let target = Target::new(&*runner.context.catalog()?, table, &name, &self.columns, &self.identity)?;
                    *stale = Some(TableWriter::new(target, epoch));
                }
            }
        }
        Ok(self.writer.as_mut().expect("it was made above"))
    }

    /// The identity of a row as text.
    fn key_of(&self, row: &[Value<'_>]) -> Option<String> {
        let shown = |field: &usize| match row.get(*field) {
            Some(Value::Text(bytes)) => {
                let text = String::from_utf8_lossy(&bytes[..bytes.len().min(SHOWN_BYTES)]).replace('\0', "");
                if bytes.len() > SHOWN_BYTES { text + "..." } else { text }
            }
            _ => "null".to_owned(),
        };
        let names: Vec<&str> = self.identity.iter().map(|field| self.columns[*field].as_str()).collect();
        let values: Vec<String> = self.identity.iter().map(shown).collect();
        (!names.is_empty()).then(|| format!("({})=({})", names.join(", "), values.join(", ")))
    }
}

/// The tables of a subscription.
#[derive(Default)]
struct Subscribed(BTreeMap<Oid, Option<Copied>>);

impl Subscribed {
    /// Returns whether a commit must be applied to a table: the table is subscribed, and its initial copy does not
    /// include the commit.
    fn applies(&self, table: Oid, commit: Lsn) -> bool {
        matches!(self.0.get(&table), Some(Some(copied)) if commit >= copied.snapshot)
    }
}

/// The tables that the source has described on one connection, with the writers of their local tables.
#[derive(Default)]
pub(super) struct Relations {
    subscribed: Subscribed,
    routing: Routing,
    rights: ApplyRights,
    /// The described tables, by their OID at the source.
    described: HashMap<u32, SourceTable>,
    described_bytes: usize,
    /// The statements that have been prepared since all writers were last dropped.
    pub statements: usize,
    /// The number of the current epoch, within which table locks and plans stay valid. An epoch ends with the local
    /// transaction, or at a change of the catalog.
    epoch: u64,
    /// The catalog under which the tables were last locked.
    catalog: Option<Arc<Catalog>>,
}

impl Relations {
    pub fn new(tables: BTreeMap<Oid, Option<Copied>>, routing: Routing, rights: ApplyRights) -> Self {
        Self { subscribed: Subscribed(tables), routing, rights, ..Self::default() }
    }

    pub fn routing(&self) -> &Routing {
        &self.routing
    }

    /// Returns the partitioned table that should be written through its root from now on, after `Relations::write` has
    /// failed with this error.
    pub fn routing_needed_after(&self, error: &SqlError, relation: u32) -> Option<Oid> {
        let table = self.described.get(&relation)?.local;
        self.routing.needed_after(error, self.catalog.as_ref()?, table, |oid| self.subscribed.0.contains_key(&oid))
    }

    pub fn describe(&mut self, relation: &Relation<'_>) -> Result<()> {
        let schema = if relation.schema.is_empty() { "pg_catalog" } else { relation.schema };
        let table = SourceTable {
            name: RelationName { schema: schema.to_owned(), name: relation.name.to_owned() },
            columns: relation.columns.iter().map(|column| column.name.to_owned()).collect(),
            identity: (0..relation.columns.len()).filter(|field| relation.columns[*field].is_key).collect(),
            local: 0,
            writer: None,
        };
        self.described_bytes += table.bytes();
        self.described_bytes -= self.described.insert(relation.oid, table).map_or(0, |replaced| replaced.bytes());
        if self.described_bytes > MAX_DESCRIPTION_BYTES {
            let message = format!("the publisher's descriptions of tables exceed {MAX_DESCRIPTION_BYTES} bytes");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(())
    }

    /// Whether a relation of the source is `alluvium.ddl`.
    pub fn is_ddl(&self, relation: u32) -> bool {
        self.described.get(&relation).is_some_and(|table| table.name.is_ddl())
    }

    /// Decodes a row of `alluvium.ddl`.
    pub fn ddl_row(&self, relation: u32, row: &[Value<'_>]) -> Result<DdlRow> {
        let columns = &self.described.get(&relation).ok_or_else(|| undescribed(relation))?.columns;
        let texts = DdlRow::COLUMNS.map(|name| match row.get(columns.iter().position(|column| column == name)?)? {
            Value::Text(bytes) => str::from_utf8(bytes).ok().filter(|text| !text.contains('\0')),
            _ => None,
        });
        match texts {
            [Some(role), Some(settings), Some(statement)] => DdlRow::decode([role, settings, statement]),
            _ => Err(violation("a row of alluvium.ddl is incomplete")),
        }
    }

    /// Adds a table that needs no initial copy.
    pub fn subscribe(&mut self, table: Oid) {
        self.subscribed.0.insert(table, Some(Copied::default()));
    }

    pub fn unsubscribe(&mut self, table: Oid) {
        self.subscribed.0.remove(&table);
    }

    /// Returns the tables whose initial copy already includes the source commit at `commit`.
    pub fn copied_after(&self, commit: Lsn) -> impl Iterator<Item = Oid> {
        self.subscribed.0.keys().copied().filter(move |table| !self.subscribed.applies(*table, commit))
    }

    /// Notes that the locks of the tables have been released.
    pub fn end_transaction(&mut self) {
        self.catalog = None;
    }

    /// Applies a change of the source transaction that commits at `commit`. False if its row is missing.
    pub fn write(&mut self, runner: &Runner, relation: u32, change: RowChange<'_>, commit: Lsn) -> Result<bool> {
        let catalog = runner.context.catalog()?;
        if self.catalog.as_ref().is_none_or(|known| !Arc::ptr_eq(known, &catalog)) {
            self.epoch += 1;
            self.catalog = Some(catalog.clone());
        }
        if self.statements >= MAX_STATEMENTS {
            self.described.values_mut().for_each(|table| table.writer = None);
            self.statements = 0;
        }
        let table = self.described.get_mut(&relation).ok_or_else(|| undescribed(relation))?;
        if change.rows().iter().any(|row| row.len() != table.columns.len()) {
            return Err(violation("a row has the wrong number of columns"));
        }
        let oid = match &table.writer {
            Some(writer) if writer.epoch == self.epoch => table.local,
            // The source may delete its record of statements.
            _ if table.name.is_ddl() => return Ok(true),
            _ => local_table(&catalog, &table.name)?.oid,
        };
        if !self.subscribed.applies(oid, commit) {
            return Ok(true);
        }
        let writer = table.open(runner, oid, self.epoch, &self.subscribed, &self.routing)?;
        let target = &writer.target;
        // A key that is unique only in each partition could find the row of another partition.
        let is_ambiguous = target.table.oid != oid && !target.is_unique && target.key.len() < target.positions.len();
        if is_ambiguous && !matches!(change, RowChange::Insert { .. }) {
            return Err(refusal("a replica identity that is not unique", &target.table));
        }
        let needed: &[Privilege] = match change {
            RowChange::Insert { .. } => &[Privilege::Insert],
            RowChange::Update { .. } => &[Privilege::Select, Privilege::Update],
            RowChange::Delete { .. } => &[Privilege::Select, Privilege::Delete],
        };
        let _owner = runner.context.enter(self.rights.frame(&writer.target.table, needed, &catalog)?);
        let _apply = runner.context.enter(FrameKind::Apply);
        let prepared = writer.statement_count();
        let is_found = writer.write(runner, change)?;
        self.statements += writer.statement_count() - prepared;
        Ok(is_found)
    }

    /// The local table of a relation, if it is subscribed, stores its rows itself, and can be locked for reading at once.
    pub fn target_without_waiting(&self, runner: &Runner, relation: u32) -> Result<Option<Target>> {
        let Some(source) = self.described.get(&relation) else { return Ok(None) };
        let Ok(found) = local_table(&*runner.context.catalog()?, &source.name) else { return Ok(None) };
        let key = runner.context.lock_space | u64::from(found.oid);
        if found.is_partitioned()
            || !self.subscribed.0.contains_key(&found.oid)
            || !runner.transaction.lock_table(key, TableLockMode::AccessShare, WaitPolicy::Skip)?
        {
            return Ok(None);
        }
        let catalog = runner.context.catalog()?;
        let table = catalog.table(found.oid).cloned();
        Ok(table.and_then(|table| Target::new(&catalog, table, &source.name, &source.columns, &source.identity).ok()))
    }

    /// Applies a TRUNCATE. The source names every table that a CASCADE has reached.
    pub fn truncate(&self, runner: &Runner, relations: &[u32], restart_identity: bool, commit: Lsn) -> Result<()> {
        let mut tables = BTreeSet::new();
        let mut names_by_role = BTreeMap::<Option<Oid>, BTreeMap<Oid, String>>::new();
        for relation in relations.iter().filter(|relation| !self.is_ddl(**relation)) {
            runner.context.interrupt.check()?;
            let name = &self.described.get(relation).ok_or_else(|| undescribed(*relation))?.name;
            let oid = local_table(&*runner.context.catalog()?, name)?.oid;
            if self.subscribed.applies(oid, commit) {
                let table = lock_table(runner, oid, name)?;
                let catalog = runner.context.catalog()?;
                let writer = self.rights.writer(&table, &[Privilege::Truncate], &catalog)?;
                // If possible, one statement truncates all tables, so that they stay together for a further subscriber.
                let other = (!catalog.acts_as(self.rights.owner, writer)).then_some(writer);
                tables.insert(oid);
                names_by_role.entry(other).or_default().insert(oid, without_children(&table, name));
            }
        }
        if tables.is_empty() {
            return Ok(());
        }
        self.routing.wholly_affected("truncating", &*runner.context.catalog()?, |table| tables.contains(&table.oid))?;
        let identity = if restart_identity { "RESTART" } else { "CONTINUE" };
        for (role, names) in names_by_role {
            let text = format!("TRUNCATE {} {identity} IDENTITY", Vec::from_iter(names.into_values()).join(", "));
            let run = || {
                let _apply = runner.context.enter(FrameKind::Apply);
                alluvium_syntax::parse(&text)?.iter().try_for_each(|parsed| runner.run_command(parsed).map(drop))
            };
            role.map_or_else(run, |role| runner.context.restricted(role, run))?;
        }
        Ok(())
    }

    /// The table and the key of a change, for a message.
    pub fn place_of(&self, relation: u32, change: RowChange<'_>) -> (Option<String>, Option<String>) {
        let table = self.described.get(&relation);
        let key = table.and_then(|table| table.key_of(change.rows()[0]));
        (table.map(|table| table.name.to_string()), key)
    }
}

fn undescribed(relation: u32) -> SqlError {
    violation(format_args!("relation {relation} has not been described"))
}

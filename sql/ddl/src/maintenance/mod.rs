//! VACUUM, ANALYZE and REINDEX: their options, the relations that they name, and the rebuilding of indexes.

pub(crate) mod analyze;
mod analyze_elements;
pub(crate) mod analyze_extended;
pub(crate) mod automatic;
pub(crate) mod fingerprint;
mod kept_rows;
mod layout;
mod pack;
pub(crate) mod restore;
mod sample;
mod sorted_values;
pub(crate) mod statistics;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{TableLockMode, WaitPolicy};
use alluvium_catalog::{Index, MAINTAIN_OID, Oid, Privilege, Relation, Table};
use alluvium_syntax::ast::{
    Ddl, DetachMode, Ident, Reindex, ReindexScope, RelationRef, TableAction, UtilityOption, Vacuum,
};

use self::pack::{PackOptions, pack_relation};
use super::Notice;
use super::transaction::{DdlTransaction, QualifiedName, qualified, undefined_relation};

const ANALYZE_OPTIONS: &[&str] = &["verbose", "skip_locked", "buffer_usage_limit"];
const VACUUM_OPTIONS: &[&str] = &[
    "analyze",
    "verbose",
    "skip_locked",
    "full",
    "freeze",
    "disable_page_skipping",
    "index_cleanup",
    "process_toast",
    "truncate",
    "parallel",
    "buffer_usage_limit",
    "process_main",
    "skip_database_stats",
    "only_database_stats",
];
const REINDEX_OPTIONS: &[&str] = &["concurrently", "tablespace", "verbose"];

/// The options of a command that are switched on.
struct Options(Vec<&'static str>);

impl Options {
    /// Checks the options of a command.
    fn new(options: &[UtilityOption], command: &str, known: &[&'static str]) -> Result<Self> {
        let syntax = |message: String| SqlError::new(SqlState::SYNTAX_ERROR, message);
        let mut enabled = vec!["process_main", "process_toast"];
        for option in options {
            let Some(name) = known.iter().copied().find(|known| *known == option.name.name) else {
                return Err(syntax(format!("unrecognized {command} option \"{}\"", option.name.name)));
            };
            match name {
                "tablespace" => super::tables::options::require_default_tablespace(Some(&Ident::new(option.text()?)))?,
                "index_cleanup" if option.text().is_ok_and(|value| value.eq_ignore_ascii_case("auto")) => {}
                "parallel" if option.text().is_ok_and(|workers| workers == "0") => {}
                "parallel" if option.text().is_ok_and(|workers| matches!(workers.parse(), Ok(1..=1024_u16))) => {
                    enabled.push(name)
                }
                "parallel" => return Err(syntax("parallel workers for vacuum must be between 0 and 1024".into())),
                "buffer_usage_limit" => {
                    check_buffer_usage_limit(&option.text()?)?;
                    enabled.push(name);
                }
                _ if option.boolean()? => enabled.push(name),
                _ => enabled.retain(|other| *other != name),
            }
        }
        Ok(Self(enabled))
    }

    fn of_vacuum(statement: &Vacuum) -> Result<Self> {
        match statement.analyze_only {
            true => Self::new(&statement.options, "ANALYZE", ANALYZE_OPTIONS),
            false => Self::new(&statement.options, "VACUUM", VACUUM_OPTIONS),
        }
    }

    fn of_reindex(statement: &Reindex) -> Result<Self> {
        Self::new(&statement.options, "REINDEX", REINDEX_OPTIONS)
    }

    fn has(&self, name: &str) -> bool {
        self.0.contains(&name)
    }

    fn wait_policy(&self) -> WaitPolicy {
        if self.has("skip_locked") { WaitPolicy::Skip } else { WaitPolicy::Block }
    }

    /// Fails with 0A000 if options of VACUUM contradict each other.
    fn require_consistent(&self, lists_tables: bool) -> Result<()> {
        let is_full = self.has("full");
        let is_only_stats = self.has("only_database_stats");
        let has_work = ["analyze", "full", "freeze", "skip_locked", "disable_page_skipping", "skip_database_stats"]
            .iter()
            .any(|name| self.has(name));
        let refusals = [
            (is_full && self.has("parallel"), "VACUUM FULL cannot be performed in parallel"),
            (
                is_full && self.has("buffer_usage_limit") && !self.has("analyze"),
                "BUFFER_USAGE_LIMIT cannot be specified for VACUUM FULL",
            ),
            (
                is_full && self.has("disable_page_skipping"),
                "VACUUM option DISABLE_PAGE_SKIPPING cannot be used with FULL",
            ),
            (is_full && !self.has("process_toast"), "PROCESS_TOAST required with VACUUM FULL"),
            (is_only_stats && lists_tables, "ONLY_DATABASE_STATS cannot be specified with a list of tables"),
            (is_only_stats && has_work, "ONLY_DATABASE_STATS cannot be specified with other VACUUM options"),
        ];
        let refusal = refusals.into_iter().find(|(applies, _)| *applies);
        refusal.map_or(Ok(()), |(_, message)| Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)))
    }
}

/// Checks the value of BUFFER_USAGE_LIMIT. The option has no effect, because there is no ring of buffers.
fn check_buffer_usage_limit(value: &str) -> Result<()> {
    let setting = alluvium_settings::Definition::find("vacuum_buffer_usage_limit").expect("the setting is built in");
    match alluvium_settings::assignment::normalise(setting, value) {
        Ok(kilobytes) if !matches!(kilobytes.parse(), Ok(1..128_u32)) => Ok(()),
        _ => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "BUFFER_USAGE_LIMIT option must be 0 or between 128 kB and 16777216 kB",
        )),
    }
}

/// The name of a statement that cannot run inside a transaction block.
pub fn forbidden_in_block(statement: &Ddl) -> Option<String> {
    let concurrently = match statement {
        Ddl::Vacuum(vacuum) if !vacuum.analyze_only => return Some(statement.tag()),
        Ddl::AlterSystem(_) => return Some(statement.tag()),
        Ddl::CreateSubscription(_) | Ddl::AlterSubscription(_) => {
            return crate::replication::subscription::forbidden_in_block(statement).map(str::to_owned);
        }
        Ddl::CreateIndex(create) => create.concurrently,
        Ddl::Drop(drop) => drop.concurrently,
        Ddl::AlterTable(alter)
            if matches!(
                alter.actions[..],
                [TableAction::DetachPartition { mode: Some(DetachMode::Concurrently), .. }]
            ) =>
        {
            return Some("ALTER TABLE ... DETACH CONCURRENTLY".to_owned());
        }
        Ddl::Reindex(reindex) if Options::of_reindex(reindex).ok()?.has("concurrently") => true,
        Ddl::Reindex(Reindex { scope: ReindexScope::Index | ReindexScope::Table, .. }) => false,
        Ddl::Reindex(reindex) => return Some(format!("REINDEX {}", reindex.scope.sql())),
        _ => false,
    };
    concurrently.then(|| statement.tag() + " CONCURRENTLY")
}

/// Whether a statement is a VACUUM without ANALYZE, which writes nothing in a read-only transaction.
pub(super) fn is_plain_vacuum(statement: &Ddl) -> bool {
    matches!(statement, Ddl::Vacuum(vacuum)
        if !vacuum.analyze_only && Options::of_vacuum(vacuum).is_ok_and(|options| !options.has("analyze")))
}

/// Executes VACUUM or ANALYZE. VACUUM moves the pending rows of vector indexes into their clusters, and with FULL packs leaves.
pub(super) fn vacuum(work: &mut DdlTransaction<'_>, statement: &Vacuum) -> Result<()> {
    let options = Options::of_vacuum(statement)?;
    options.require_consistent(!statement.relations.is_empty())?;
    // The option asks only for a new `datfrozenxid`, which never changes.
    if options.has("only_database_stats") {
        return work.require_primary();
    }
    let analyzes = statement.analyze_only || options.has("analyze");
    let mut relations = listed_relations(work, statement, analyzes)?;
    if statement.relations.is_empty() || relations.iter().any(|relation| !work.is_temporary(relation.schema())) {
        work.require_primary()?;
    }
    if !statement.analyze_only && !drain_indexes(work, &relations, &options)? && !options.has("full") {
        let message = "VACUUM has nothing to do: old row versions are never stored in tables";
        let error = SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message)
            .with_detail("Old page versions are removed automatically after the retention period.");
        work.context.notices.lock().push(Notice { warning: false, error });
    }
    if options.has("full") {
        let options = PackOptions { wait: options.wait_policy(), processes_main: options.has("process_main") };
        for relation in std::mem::take(&mut relations) {
            if pack_relation(work, &relation, options)? {
                relations.push(relation);
            }
        }
    }
    if !options.has("skip_locked") {
        wait_for_tables(work, &relations)?;
    }
    if analyzes { analyze_relations(work, &relations, &options) } else { Ok(()) }
}

/// Moves the pending rows of vector indexes into their clusters, for the tables that the role may maintain. Returns
/// whether those tables have any vector index.
fn drain_indexes(work: &mut DdlTransaction<'_>, relations: &[Relation], options: &Options) -> Result<bool> {
    let wait = options.wait_policy();
    let mut has_any = false;
    for relation in relations {
        if let Relation::Table(table) = relation
            && options.has("process_main")
            && !work.context.transaction.options().read_only
            && may_maintain(work, table)
        {
            has_any |= work.drain_vector_indexes(table, wait)?;
        }
    }
    Ok(has_any)
}

/// Whether the role has MAINTAIN on a table, or owns the table or its database. Automatic ANALYZE runs as the table's
/// owner, and must go on if the owner has revoked its own privileges.
fn may_maintain(work: &DdlTransaction<'_>, table: &Table) -> bool {
    let database_owner = work.catalog.database(work.context.database).map(|database| database.owner);
    work.catalog.has_privilege(work.context.role, table.oid, Privilege::Maintain)
        || work.catalog.acts_as(work.context.role, table.owner)
        || database_owner.is_some_and(|owner| work.catalog.acts_as(work.context.role, owner))
}

/// Waits for the schema changes that are under way, before any table is locked: they may yet need another of these tables.
fn wait_for_tables(work: &DdlTransaction<'_>, relations: &[Relation]) -> Result<()> {
    for relation in relations {
        if let Relation::Table(table) = relation
            && !work.is_temporary(table.schema)
            && may_maintain(work, table)
        {
            let key = work.catalog.lock_key(table.oid);
            work.context.transaction.wait_for_lockers(key, TableLockMode::ShareUpdateExclusive)?;
        }
    }
    Ok(())
}

/// The tables of the database, and the temporary ones of the session.
fn all_tables(work: &DdlTransaction<'_>) -> Vec<Arc<Table>> {
    work.catalog.tables().cloned().collect()
}

/// The relations that are listed; an empty list means all tables. The columns are only checked: one pass samples all.
fn listed_relations(work: &DdlTransaction<'_>, statement: &Vacuum, takes_columns: bool) -> Result<Vec<Relation>> {
    let listed = &statement.relations;
    if listed.is_empty() {
        return Ok(all_tables(work).into_iter().map(Relation::Table).collect());
    }
    let find = |(relation, columns): &(RelationRef, Vec<Ident>)| {
        let name = qualified(&relation.name, work)?;
        let found = work.find(&name)?.ok_or_else(|| undefined_relation(&name))?;
        if !columns.is_empty() && !takes_columns {
            let message = "ANALYZE option must be specified when a column list is provided";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        if let Relation::Table(table) = &found {
            for (at, Ident { name, .. }) in columns.iter().enumerate() {
                super::tables::alter_table::position(table, name)?;
                if columns[..at].iter().any(|earlier| earlier.name == *name) {
                    let message = format!("column \"{name}\" of relation \"{}\" appears more than once", table.name);
                    return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
                }
            }
            if relation.only && table.is_partitioned() && !statement.analyze_only {
                work.warning(format!("VACUUM ONLY of partitioned table \"{}\" has no effect", table.name));
            }
        }
        Ok(found)
    };
    let mut relations = Vec::new();
    for entry in listed {
        let found = find(entry)?;
        let descendants = if entry.0.only { Vec::new() } else { work.catalog.descendants(found.oid()) };
        relations.push(found);
        relations.extend(descendants.into_iter().cloned().map(Relation::Table));
    }
    Ok(relations)
}

fn analyze_relations(work: &mut DdlTransaction<'_>, relations: &[Relation], options: &Options) -> Result<()> {
    let wait = options.wait_policy();
    for relation in relations {
        match relation {
            Relation::Table(table) => super::maintenance::analyze::analyze(work, table, wait)?,
            Relation::System(_) => {}
            other => {
                let name = other.name();
                work.warning(format!("skipping \"{name}\" --- cannot analyze non-tables or special system tables"));
            }
        }
    }
    Ok(())
}

/// REINDEX: builds secondary indexes again from the rows, without reading their old trees.
pub(super) fn reindex(work: &mut DdlTransaction<'_>, statement: &Reindex) -> Result<()> {
    let concurrently = Options::of_reindex(statement)?.has("concurrently");
    if let (ReindexScope::Index | ReindexScope::Table, Some(name)) = (statement.scope, &statement.name) {
        let name = qualified(name, work)?;
        reindex_relation(work, &name, statement.scope, concurrently)?;
    } else {
        let tables = tables_within(work, statement.name.as_ref().map(|name| name.name.as_str()), statement.scope)?;
        if tables.iter().any(|table| table.primary_key.is_some()) {
            let message = "primary keys are not rebuilt: a primary key is the table's own storage";
            work.notice(SqlState::SUCCESSFUL_COMPLETION, message.to_owned());
        }
        for table in tables.iter().filter(|table| table.primary_key.is_some() || !table.indexes.is_empty()) {
            if !work.can_build_elsewhere(table) {
                work.lock(table.oid, TableLockMode::AccessExclusive)?;
                work.refresh()?;
                rebuild(work, table.oid, None, false)?;
                continue;
            }
            // No table stays locked while the next one is read.
            let actions = |work: &mut DdlTransaction<'_>| {
                work.lock(table.oid, rebuild_lock(concurrently))?;
                work.refresh()?;
                rebuild(work, table.oid, None, concurrently)
            };
            work.autonomous(|work| match concurrently {
                true => actions(work),
                false => work.change_schema("REINDEX", std::slice::from_ref(table), &actions),
            })?;
            work.note_reindexed(table.oid, None);
        }
        // Waits until those commits are durable.
        work.next_step_at_newest()?;
    }
    Ok(())
}

fn reindex_relation(
    work: &mut DdlTransaction<'_>,
    name: &QualifiedName,
    kind: ReindexScope,
    concurrently: bool,
) -> Result<()> {
    let found = work.lock_maintained(name, rebuild_lock(concurrently))?;
    match (found.ok_or_else(|| undefined_relation(name))?, kind) {
        (Relation::Table(table), ReindexScope::Table) if table.is_partitioned() => {
            let partitions = work.lock_descendants(table.oid, rebuild_lock(concurrently))?;
            partitions.into_iter().try_for_each(|partition| rebuild(work, partition, None, concurrently))
        }
        (Relation::Index(found), ReindexScope::Index) if found.table.is_partitioned() => {
            if found.index.is_none() {
                notice_primary_key(work, &found.table);
            }
            work.lock_descendants(found.table.oid, rebuild_lock(concurrently))?;
            let parts = work.catalog.parts_of(found.table.oid, found.oid());
            parts.into_iter().try_for_each(|(partition, part)| rebuild(work, partition, Some(part), concurrently))
        }
        (Relation::Table(table), ReindexScope::Table) => {
            notice_primary_key(work, &table);
            rebuild(work, table.oid, None, concurrently)
        }
        // System catalogs are computed when they are read, and have no indexes.
        (found @ Relation::System(_), ReindexScope::Table) => work.require_owner(found.owner(), "table", found.name()),
        (Relation::Index(found), ReindexScope::Index) if found.index.is_none() => {
            if work.catalog.needs_order_index(&found.table) {
                return rebuild(work, found.table.oid, Some(found.oid()), concurrently);
            }
            notice_primary_key(work, &found.table);
            work.note_reindexed(found.table.oid, Some(found.oid()));
            Ok(())
        }
        (Relation::Index(found), ReindexScope::Index) => {
            rebuild(work, found.table.oid, Some(found.oid()), concurrently)
        }
        (other, _) => {
            let expected = if kind == ReindexScope::Index { "an index" } else { "a table or materialized view" };
            Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not {expected}", other.name())))
        }
    }
}

/// Tells the client that REINDEX skips a table's primary key, which has no other source to be rebuilt from. The order
/// index of a key is rebuilt.
fn notice_primary_key(work: &DdlTransaction<'_>, table: &Table) {
    if let Some(key) = table.primary_key.as_ref().filter(|_| table.order_indexes().next().is_none()) {
        let message = format!("index \"{}\" is not rebuilt: a primary key is the table's own storage", key.name);
        work.notice(SqlState::SUCCESSFUL_COMPLETION, message);
    }
}

/// The tables of REINDEX SCHEMA, DATABASE or SYSTEM. The role must own the schema or database, or be in `pg_maintain`.
fn tables_within(work: &DdlTransaction<'_>, name: Option<&str>, kind: ReindexScope) -> Result<Vec<Arc<Table>>> {
    let maintains_all = work.catalog.acts_as(work.context.role, MAINTAIN_OID);
    if let (ReindexScope::Schema, Some(name)) = (kind, name) {
        let oid = work.schema(name)?;
        if let Some(schema) = work.catalog.schema(oid).filter(|_| !maintains_all) {
            work.require_owner(schema.owner, "schema", name)?;
        }
        return Ok(all_tables(work).into_iter().filter(|table| table.schema == oid).collect());
    }
    let Some(database) =
        work.catalog.database(work.context.database).filter(|open| name.is_none_or(|name| open.name == name))
    else {
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "can only reindex the currently open database"));
    };
    if !maintains_all {
        work.require_owner(database.owner, "database", &database.name)?;
    }
    Ok(if kind == ReindexScope::System { Vec::new() } else { all_tables(work) })
}

fn rebuild_lock(concurrently: bool) -> TableLockMode {
    if concurrently { TableLockMode::ShareUpdateExclusive } else { TableLockMode::AccessExclusive }
}

/// Gives all secondary indexes of a locked table, or `only` one, a new tree, and marks them as ready.
fn rebuild(work: &mut DdlTransaction<'_>, table: Oid, only: Option<Oid>, concurrently: bool) -> Result<()> {
    rebuild_trees(work, table, only, concurrently)?;
    work.note_reindexed(table, only);
    let is_rebuilt = |index: &Oid| only.is_none_or(|oid| oid == *index);
    let Some(marked) = work.catalog.table(table).filter(|table| table.marks.unready.iter().any(is_rebuilt)) else {
        return Ok(());
    };
    let mut table = Table::clone(marked);
    table.marks.unready.retain(|index| !is_rebuilt(index));
    work.put_table(table)
}

fn rebuild_trees(work: &mut DdlTransaction<'_>, table: Oid, only: Option<Oid>, concurrently: bool) -> Result<()> {
    let Some(old) = work.catalog.table(table).filter(|table| !table.is_partitioned()).cloned() else { return Ok(()) };
    work.require_unused_except_by_checks(&old, "REINDEX TABLE")?;
    let _progress =
        work.report_build(if concurrently { "REINDEX CONCURRENTLY" } else { "REINDEX" }, &old, only.unwrap_or(0))?;
    let is_chosen = |index: &Index| only.is_none_or(|oid| oid == old.shown_oid(index));
    let is_online = concurrently && work.can_build_elsewhere(&old);
    if concurrently && !is_online {
        work.lock(table, TableLockMode::AccessExclusive)?;
    }
    // The statement outlasts the table's present users, as in PostgreSQL, even if only the primary key is left to skip.
    if is_online && old.primary_key.is_some() && old.indexes.is_empty() {
        work.context.transaction.wait_for_lockers(work.catalog.lock_key(table), TableLockMode::AccessExclusive)?;
    }
    let mut chosen = Vec::new();
    // An invalid order index may be the twin of a valid one. Background maintenance drops it.
    for index in old.indexes.iter().filter(|index| is_chosen(index) && (index.valid || !index.orders_key)) {
        let mut index = Index { valid: true, stage: Default::default(), ..Index::clone(index) };
        work.collate_index(&old, &mut index)?;
        index.use_current_entries(&old);
        if is_online && work.can_exchange_tree(&old, &index) {
            work.autonomous(|work| work.rebuild_online(&index))?;
            // Waits until that commit is durable.
            work.next_step_at_newest()?;
            work.refresh()?;
        } else {
            work.context.transaction.drop_tree(index.tree())?;
            chosen.push(index);
        }
    }
    // A missing order index is built only if the key is named. It may not fit, which must not fail the rebuild of the other indexes.
    let names_key = old.primary_key.as_ref().is_some_and(|key| only == Some(key.oid));
    if names_key && work.catalog.needs_order_index(&old) && !old.order_indexes().any(|index| index.valid) {
        chosen.push(work.described_order_index(&old)?);
    }
    if chosen.is_empty() {
        return Ok(());
    }
    let old =
        work.catalog.table(table).cloned().ok_or_else(|| SqlError::internal("a locked table no longer exists"))?;
    let built: Vec<Arc<Index>> = match is_online {
        // Readers are locked out, too: one that has planned with an old tree must not take its snapshot after the switch.
        true => work.build_online(&old, &chosen)?,
        false => work.build_all_locked(&old, chosen)?,
    };
    let mut table = Table::clone(&old);
    for built in built {
        match table.indexes.iter_mut().find(|index| index.oid == built.oid) {
            Some(index) => *index = built,
            None => table.indexes.push(built),
        }
    }
    work.put_table(table)
}

//! CREATE, ALTER and DROP STATISTICS. All of them lock the table in SHARE UPDATE EXCLUSIVE mode, as ANALYZE does.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::relations::extended_statistics::{MAX_STATISTICS_KEYS, StatisticsKind, StatisticsObject};
use alluvium_catalog::{Oid, Relation, Table, class};
use alluvium_syntax::ast::{self, AlterObject, CreateStatistics, ObjectAction};
use alluvium_types::DataType;

use crate::drop::{Target, missing};
use crate::expression::retype::Purpose;
use crate::indexes::index::require_indexable;
use crate::tables::create_table::refuse_system_column;
use crate::transaction::{DdlTransaction, QualifiedName, qualified, system_relation, undefined_relation};

const NOUN: &str = "statistics object";
const MAX_TARGET: i32 = 10_000;

fn error<T>(state: SqlState, message: impl Into<String>) -> Result<T> {
    Err(SqlError::new(state, message))
}

/// CREATE STATISTICS.
pub(crate) fn create(work: &mut DdlTransaction<'_>, statement: &CreateStatistics) -> Result<()> {
    let relation = qualified(&statement.table, work)?;
    let table = match work.lock_own_relation(&relation, TableLockMode::ShareUpdateExclusive)? {
        Some(Relation::Table(table)) => table,
        Some(Relation::System(view)) => return Err(system_relation(view.name)),
        Some(other) => {
            let message = format!("cannot define statistics for relation \"{}\"", other.name());
            let kinds =
                if matches!(other, Relation::Index(_)) { "indexes".into() } else { format!("{}s", other.kind_name()) };
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
                .with_detail(format!("This operation is not supported for {kinds}.")));
        }
        None => return Err(undefined_relation(&relation)),
    };
    let (schema, name) = match &statement.name {
        Some(name) => {
            let name = qualified(name, work)?;
            let schema = work.creation_schema(&name)?;
            work.lock_name(schema, &name.name)?;
            (schema, name.name)
        }
        None => {
            work.catalog.require_schema_privilege(
                work.context.role,
                table.schema,
                alluvium_catalog::Privilege::Create,
            )?;
            let parts = statement.keys.iter().map(|key| key.as_name().map_or("expr", |name| name.name.as_str()));
            (table.schema, work.free_statistics_name(&table, &parts.collect::<Vec<_>>())?)
        }
    };
    if work.catalog.statistics_object_in(schema, &name).is_some() {
        let message = format!("{NOUN} \"{name}\" already exists");
        if !statement.if_not_exists {
            return error(SqlState::DUPLICATE_OBJECT, message);
        }
        work.notice(SqlState::DUPLICATE_OBJECT, message + ", skipping");
        return Ok(());
    }
    let mut object = StatisticsObject {
        oid: work.allocate_oid_in(table.oid)?,
        schema,
        name,
        owner: work.context.creator,
        kinds: Vec::new(),
        columns: Vec::new(),
        expressions: Vec::new(),
        target: None,
        program: Default::default(),
    };
    add_keys(work, &table, &statement.keys, &mut object)?;
    object.kinds = kinds(statement, &object)?;
    if object.columns.windows(2).any(|pair| pair[0] == pair[1]) {
        return error(SqlState::DUPLICATE_COLUMN, "duplicate column name in statistics definition");
    }
    if object.expressions.iter().enumerate().any(|(at, own)| object.expressions[..at].contains(own)) {
        return error(SqlState::DUPLICATE_COLUMN, "duplicate expression in statistics definition");
    }
    work.put_statistics_object(table.oid, object)
}

fn add_keys(
    work: &mut DdlTransaction<'_>,
    table: &Table,
    keys: &[ast::Expr],
    object: &mut StatisticsObject,
) -> Result<()> {
    if keys.len() > MAX_STATISTICS_KEYS {
        let message = format!("cannot have more than {MAX_STATISTICS_KEYS} columns in statistics");
        return error(SqlState::TOO_MANY_COLUMNS, message);
    }
    for key in keys {
        let (data_type, refusal) = match key.as_name().map(|name| &name.name) {
            Some(name) if refuse_system_column(name).is_err() => {
                return error(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "statistics creation on system columns is not supported",
                );
            }
            Some(name) => {
                let Some(at) = table.column(name) else {
                    return error(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist"));
                };
                object.columns.push(at);
                (table.columns[at].data_type, format!("column \"{name}\" cannot be used in statistics"))
            }
            None => {
                let definition = work.define_over(key, table, None)?;
                let data_type = work.bind_stored(&definition, table, None)?.data_type();
                object.expressions.push(definition);
                (data_type, "expression cannot be used in multivariate statistics".to_owned())
            }
        };
        if keys.len() > 1 {
            require_order(work, data_type, &refusal)?;
        }
    }
    let is_read = |at: usize| object.columns.contains(&at) || object.expressions.iter().any(|key| key.reads(at));
    if table.live_columns().any(|(at, column)| column.is_virtual && is_read(at)) {
        let message = "statistics creation on virtual generated columns is not supported";
        return error(SqlState::FEATURE_NOT_SUPPORTED, message);
    }
    object.columns.sort_unstable();
    Ok(())
}

/// 0A000 for a key whose values cannot be sorted.
fn require_order(work: &DdlTransaction<'_>, data_type: DataType, refusal: &str) -> Result<()> {
    if require_indexable(data_type, work.context.eval).is_ok() {
        return Ok(());
    }
    let name = data_type.name(work.context.eval);
    let message = format!("{refusal} because its type {name} has no default btree operator class");
    error(SqlState::FEATURE_NOT_SUPPORTED, message)
}

/// The kinds that a statement asks for: all, if it names none.
fn kinds(statement: &CreateStatistics, object: &StatisticsObject) -> Result<Vec<StatisticsKind>> {
    let written: Vec<&str> = statement.kinds.iter().map(|kind| kind.name.as_str()).collect();
    if object.columns.is_empty() && object.expressions.len() == 1 {
        let message = "when building statistics on a single expression, statistics kinds may not be specified";
        return if written.is_empty() { Ok(Vec::new()) } else { error(SqlState::FEATURE_NOT_SUPPORTED, message) };
    }
    if let Some(unknown) = written.iter().find(|name| StatisticsKind::ALL.iter().all(|kind| kind.name() != **name)) {
        return error(SqlState::SYNTAX_ERROR, format!("unrecognized statistics kind \"{unknown}\""));
    }
    if statement.keys.len() < 2 {
        return error(SqlState::INVALID_OBJECT_DEFINITION, "extended statistics require at least 2 columns");
    }
    Ok(StatisticsKind::ALL.into_iter().filter(|kind| written.is_empty() || written.contains(&kind.name())).collect())
}

/// RENAME TO, SET SCHEMA, OWNER TO and SET STATISTICS.
pub(crate) fn alter(work: &mut DdlTransaction<'_>, statement: &AlterObject) -> Result<()> {
    let name = qualified(crate::name_of(&statement.object)?, work)?;
    let Some((table, mut object)) = work.lock_statistics_object(&name, statement.if_exists, false)? else {
        return Ok(());
    };
    match &statement.action {
        ObjectAction::Rename(to) => object.name.clone_from(&to.name),
        ObjectAction::SetSchema(to) => {
            object.schema = work.creation_schema(&QualifiedName { schema: Some(to.name.clone()), name: name.name })?;
        }
        ObjectAction::Owner(role) => {
            let owner = work.role(role)?.oid;
            if owner != object.owner {
                work.require_new_owner(owner, object.schema)?;
            }
            object.owner = owner;
        }
        ObjectAction::SetStatistics(Some(target @ ..-1)) => {
            return error(SqlState::INVALID_PARAMETER_VALUE, format!("statistics target {target} is too low"));
        }
        ObjectAction::SetStatistics(target) => {
            if target.is_some_and(|target| target > MAX_TARGET) {
                work.warning_of(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("lowering statistics target to {MAX_TARGET}"),
                );
            }
            object.target = target.filter(|target| *target >= 0).map(|target| target.min(MAX_TARGET));
        }
        other => return Err(SqlError::internal(format!("unexpected action for a {NOUN}: {other:?}"))),
    }
    work.lock_name(object.schema, &object.name)?;
    if let Some((_, other)) = work.catalog.statistics_object_in(object.schema, &object.name)
        && (other.oid != object.oid || matches!(statement.action, ObjectAction::Rename(_)))
    {
        let schema = work.catalog.schema_name(object.schema).unwrap_or_default();
        let message = format!("{NOUN} \"{}\" already exists in schema \"{schema}\"", object.name);
        return error(SqlState::DUPLICATE_OBJECT, message);
    }
    work.put_statistics_object(table, object)
}

/// The object that DROP names, with its table locked.
pub(crate) fn find_root(
    work: &mut DdlTransaction<'_>,
    name: &QualifiedName,
    if_exists: bool,
) -> Result<Option<Target>> {
    Ok(work.lock_statistics_object(name, if_exists, true)?.map(|(table, object)| Target::Statistics(table, object.oid)))
}

impl DdlTransaction<'_> {
    /// Looks up a statistics object owned by the current role, and locks its table. If `is_dropped` is set, owning the
    /// schema is enough.
    pub(crate) fn lock_statistics_object(
        &mut self,
        name: &QualifiedName,
        if_exists: bool,
        is_dropped: bool,
    ) -> Result<Option<(Oid, StatisticsObject)>> {
        if let Some(schema) = name.schema.as_ref().filter(|schema| self.catalog.schema_oid(schema).is_none()) {
            return missing(self, if_exists, SqlState::INVALID_SCHEMA_NAME, "schema", schema).map(|()| None);
        }
        self.require_usage(name)?;
        let mut locked = None;
        loop {
            let catalog = &self.catalog;
            let path = self.context.search_path;
            let Some((table, object)) = catalog.statistics_object_named(name.schema.as_deref(), &name.name, path)
            else {
                return missing(self, if_exists, SqlState::UNDEFINED_OBJECT, NOUN, &name.to_string()).map(|()| None);
            };
            let schema = catalog.schema(object.schema).filter(|_| is_dropped);
            if schema.is_none_or(|schema| !catalog.acts_as(self.context.role, schema.owner)) {
                self.require_owner(object.owner, NOUN, &object.name)?;
            }
            if locked.replace(table.oid) == Some(table.oid) {
                return Ok(Some((table.oid, object.clone())));
            }
            self.lock(table.oid, TableLockMode::ShareUpdateExclusive)?;
            self.refresh()?;
        }
    }

    /// Adds an object to a locked table, or replaces the one with its OID.
    fn put_statistics_object(&mut self, table: Oid, object: StatisticsObject) -> Result<()> {
        self.change_statistics_objects(table, |objects| {
            objects.retain(|known| known.oid != object.oid);
            objects.insert(objects.partition_point(|known| known.oid < object.oid), object);
        })
    }

    /// Locks a table and applies `change` to its extended statistics objects. Does nothing if the table has been
    /// dropped.
    fn change_statistics_objects(&mut self, table: Oid, change: impl FnOnce(&mut Vec<StatisticsObject>)) -> Result<()> {
        self.lock(table, TableLockMode::ShareUpdateExclusive)?;
        self.refresh()?;
        let Some(mut table) = self.catalog.table(table).map(|table| Table::clone(table)) else { return Ok(()) };
        change(&mut table.statistics_objects);
        self.put_table(table)
    }

    pub(crate) fn drop_statistics_object(&mut self, table: Oid, oid: Oid) -> Result<()> {
        self.delete_comments(class::STATISTICS, oid)?;
        self.change_statistics_objects(table, |objects| objects.retain(|known| known.oid != oid))
    }

    /// Removes the statistics objects of a table that read `column`, or all of them if `column` is `None`. The caller
    /// writes the table.
    pub(crate) fn remove_statistics_objects(&mut self, table: &mut Table, column: Option<usize>) -> Result<()> {
        let mut gone = table.statistics_objects.extract_if(.., |object| column.is_none_or(|at| object.reads(at)));
        gone.try_for_each(|object| self.delete_comments(class::STATISTICS, object.oid))
    }

    /// Rebinds the extended statistics expressions that read a column whose type has changed. A column used directly as
    /// a key must still be sortable. `old` is the table before the statement's first such change.
    pub(crate) fn retype_statistics_objects(&mut self, old: &Table, table: &mut Table, column: usize) -> Result<()> {
        if table.statistics_objects.iter().any(|object| object.columns.contains(&column)) {
            let refusal = format!("column \"{}\" cannot be used in statistics", table.columns[column].name);
            require_order(self, table.columns[column].data_type, &refusal)?;
        }
        let mut objects = table.statistics_objects.clone();
        for (object, original) in objects.iter_mut().zip(&old.statistics_objects) {
            assert_eq!(object.oid, original.oid, "a change of a type keeps the statistics objects");
            for (definition, original) in object.expressions.iter_mut().zip(&original.expressions) {
                *definition = self.retyped_definition(original, Purpose::Value, old, table)?;
            }
        }
        table.statistics_objects = objects;
        Ok(())
    }

    /// A copy of an object of `source` for a new table that has the same columns.
    pub(crate) fn copied_statistics_object(
        &mut self,
        table: &Table,
        source: &Table,
        object: &StatisticsObject,
    ) -> Result<StatisticsObject> {
        let mut parts: Vec<&str> = object.columns.iter().map(|at| source.columns[*at].name.as_str()).collect();
        let mut columns: Vec<usize> = parts.iter().filter_map(|name| table.column(name)).collect();
        columns.sort_unstable();
        let mut expressions = Vec::new();
        for definition in &object.expressions {
            expressions.push(self.define_over(&definition.expression(Some(source))?, table, None)?);
            parts.push("expr");
        }
        let oid = self.allocate_oid_in(table.oid)?;
        let name = self.free_statistics_name(table, &parts)?;
        let schema = table.schema;
        let owner = self.context.creator;
        Ok(StatisticsObject { oid, schema, name, owner, columns, expressions, target: None, ..object.clone() })
    }

    /// `table_keys_stat`, with a number where that is taken in the table's schema. The name is locked.
    fn free_statistics_name(&mut self, table: &Table, keys: &[&str]) -> Result<String> {
        let mut taken: Vec<String> = table.statistics_objects.iter().map(|object| object.name.clone()).collect();
        loop {
            let name = self.free_name(table.schema, &table.name, &keys.join("_"), "stat", &taken);
            self.lock_name(table.schema, &name)?;
            if self.catalog.statistics_object_in(table.schema, &name).is_none() {
                return Ok(name);
            }
            taken.push(name);
        }
    }

    /// The objects that meet a condition, for DROP.
    pub(crate) fn statistics_targets(&self, is_wanted: impl Fn(&StatisticsObject) -> bool) -> Vec<Target> {
        let wanted = self.catalog.statistics_objects().filter(|(_, object)| is_wanted(object));
        wanted.map(|(table, object)| Target::Statistics(table.oid, object.oid)).collect()
    }

    /// Transfers the extended statistics objects of one role to another, for REASSIGN OWNED.
    pub(crate) fn give_statistics_objects(&mut self, from: Oid, to: Oid) -> Result<()> {
        for table in self.statistics_targets(|object| object.owner == from).into_iter().filter_map(Target::table) {
            self.change_statistics_objects(table, |objects| {
                objects.iter_mut().filter(|object| object.owner == from).for_each(|object| object.owner = to);
            })?;
        }
        Ok(())
    }

    /// Describes a statistics object for messages, as in `statistics object s`.
    pub(crate) fn describe_statistics_object(&self, oid: Oid) -> String {
        let found = self.catalog.statistics_object(oid);
        let name = found.map(|(_, object)| self.catalog.statistics_object_name(object, self.context.search_path));
        format!("{NOUN} {}", name.unwrap_or_default())
    }
}

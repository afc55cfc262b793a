//! ALTER and DROP TRIGGER, ENABLE and DISABLE TRIGGER, and the triggers of TRUNCATE.

mod create;
pub(crate) mod event;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::reach::ReachesSession;
use alluvium_catalog::{Firing, Oid, Privilege, Relation, Table, Trigger, TriggerEvent, TriggerTiming, View, class};
use alluvium_executor::TriggerCall;
use alluvium_syntax::ast::{AlterObject, FiringMode, ObjectAction, ObjectAddress, TriggerSelection};
use alluvium_types::Datum;
pub(super) use create::create;

use super::drop::Target;
use super::transaction::{DdlTransaction, QualifiedName, undefined_relation};

/// ALTER TRIGGER … RENAME TO.
pub(super) fn rename(work: &mut DdlTransaction<'_>, statement: &AlterObject) -> Result<()> {
    let ObjectAction::Rename(to) = &statement.action else { return Err(SqlError::unsupported("DEPENDS ON EXTENSION")) };
    let (name, relation) = super::name_on_relation(&statement.object, work)?;
    let found = work.lock_own_relation(&relation, TableLockMode::AccessExclusive)?;
    let relation = found.ok_or_else(|| undefined_relation(&relation))?;
    let renamed = Trigger { name: to.name.clone(), ..find(&relation, name)?.clone() };
    if find(&relation, &to.name).is_ok_and(|other| other.oid != renamed.oid) {
        return Err(duplicate(&relation, &to.name));
    }
    if let Relation::Table(table) = &relation
        && let Some(parent) = table.partition_of().filter(|_| table.attached_to(renamed.oid).is_some())
    {
        let hint = format!("Rename the trigger on the partitioned table \"{}\" instead.", work.shown_name(parent));
        return Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("cannot rename trigger \"{name}\" on table \"{}\"", table.name),
        )
        .with_hint(hint));
    }
    work.put_with_parts(&relation, renamed, false)
}

/// ALTER TABLE … ENABLE or DISABLE TRIGGER.
pub(super) fn set_firing(
    work: &mut DdlTransaction<'_>,
    relation: &QualifiedName,
    mode: FiringMode,
    which: &TriggerSelection,
) -> Result<()> {
    let old = work.lock_table(relation, TableLockMode::ShareRowExclusive)?;
    let firing = firing(mode);
    let only = match which {
        TriggerSelection::Named(name) => Some(find(&Relation::Table(old.clone()), &name.name)?.oid),
        TriggerSelection::All | TriggerSelection::User => None,
    };
    let mut table = Table::clone(&old);
    for trigger in table.triggers.iter_mut().filter(|trigger| only.is_none_or(|oid| oid == trigger.oid)) {
        trigger.firing = firing;
    }
    if *which == TriggerSelection::All {
        let referencing = work.catalog.references_into(&old).into_iter().map(|(_, key)| key);
        let keys: Vec<_> = old.foreign_keys.iter().chain(referencing).filter(|key| !key.not_enforced).collect();
        if let Some(key) = keys.first().filter(|_| !work.catalog.is_superuser(work.context.role)) {
            let message = format!("permission denied: \"{}\" is a system trigger", key.name);
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        table.disabled_keys = keys.iter().filter(|_| firing == Firing::Disabled).map(|key| key.oid).collect();
    }
    work.put_table(table)
}

/// The trigger that a DROP names, with its relation locked.
pub(super) fn find_root(
    work: &mut DdlTransaction<'_>,
    object: &ObjectAddress,
    if_exists: bool,
) -> Result<Option<Target>> {
    let (name, written) = super::name_on_relation(object, work)?;
    let may_drop =
        |work: &DdlTransaction<'_>, found: &Relation| work.require_owner(found.owner(), "relation", found.name());
    let relation = work.lock_relation_if(&written, TableLockMode::AccessExclusive, may_drop)?;
    let found = match &relation {
        Some(relation) => find(relation, name).map(|trigger| Target::Trigger(relation.oid(), trigger.oid)),
        None => Err(undefined_relation(&written)),
    };
    if found.is_err() && if_exists {
        work.skip_part("trigger", name, &written, relation.is_some());
        return Ok(None);
    }
    if let (Some(Relation::Table(table)), Ok(target)) = (&relation, &found) {
        work.refuse_dropping_part(table, target.oid(), |table, trigger| work.describe_trigger(table, trigger))?;
    }
    found.map(Some)
}

/// A trigger by name, or 42704.
pub(super) fn find<'a>(relation: &'a Relation, name: &str) -> Result<&'a Trigger> {
    relation.triggers().iter().find(|trigger| trigger.name == name).ok_or_else(|| {
        let message = format!("trigger \"{name}\" for table \"{}\" does not exist", relation.name());
        SqlError::new(SqlState::UNDEFINED_OBJECT, message)
    })
}

fn duplicate(relation: &Relation, name: &str) -> SqlError {
    SqlError::new(
        SqlState::DUPLICATE_OBJECT,
        format!("trigger \"{name}\" for relation \"{}\" already exists", relation.name()),
    )
}

impl DdlTransaction<'_> {
    /// Fails with 42501 unless the role could create `trigger` on `partition` itself. No privilege is checked when a trigger fires, and
    /// the copy also fires for statements that name the partition.
    pub(super) fn require_may_copy_trigger(&self, trigger: &Trigger, partition: &Table) -> Result<()> {
        let role = self.context.role;
        self.catalog.require_privilege(role, partition.oid, Privilege::Trigger)?;
        match self.catalog.function(trigger.function) {
            Some(function) => self.catalog.require_execute(role, function),
            None => self.catalog.require_built_in_function(role, trigger.function),
        }
    }

    /// Adds a trigger to a locked relation, or replaces the one with its OID.
    pub(super) fn put_trigger(&mut self, relation: &Relation, trigger: Trigger) -> Result<()> {
        let mut triggers = relation.triggers().to_vec();
        triggers.retain(|known| known.oid != trigger.oid);
        triggers.insert(triggers.partition_point(|known| known.name < trigger.name), trigger);
        self.put_triggers(relation, triggers)
    }

    /// Adds or replaces a trigger with [`DdlTransaction::put_trigger`]. A row trigger is also written to the
    /// partitions.
    fn put_with_parts(&mut self, relation: &Relation, trigger: Trigger, replaces: bool) -> Result<()> {
        let oid = trigger.oid;
        let for_each_row = trigger.for_each_row;
        self.put_trigger(relation, trigger)?;
        match relation {
            Relation::Table(table) if for_each_row => self.pass_trigger_to_partitions(table.oid, oid, replaces),
            _ => self.drop_trigger_parts(relation.oid(), oid),
        }
    }

    fn drop_trigger_parts(&mut self, table: Oid, trigger: Oid) -> Result<()> {
        if self.catalog.children(table).all(|child| child.part_of(trigger).is_none()) {
            return Ok(());
        }
        self.lock_parts(table, trigger)?
            .into_iter()
            .try_for_each(|(partition, part)| self.drop_trigger(partition, part))
    }

    fn put_triggers(&mut self, relation: &Relation, triggers: Vec<Trigger>) -> Result<()> {
        match relation {
            Relation::Table(table) => self.put_table(Table { triggers, ..Table::clone(table) }),
            Relation::View(view) => self.put(Object::View(View { triggers, ..View::clone(view) })),
            _ => Err(SqlError::internal("only tables and views have triggers")),
        }
    }

    /// Removes a trigger from a locked relation.
    pub(super) fn drop_trigger(&mut self, relation: Oid, trigger: Oid) -> Result<()> {
        self.drop_trigger_parts(relation, trigger)?;
        let Some(relation) = self.catalog.relation_by_oid(relation) else { return Ok(()) };
        let (gone, kept): (Vec<_>, _) = relation.triggers().iter().cloned().partition(|known| known.oid == trigger);
        self.delete_trigger_comments(&gone)?;
        self.put_triggers(&relation, kept)
    }

    pub(super) fn delete_trigger_comments(&mut self, triggers: &[Trigger]) -> Result<()> {
        for trigger in triggers {
            self.delete_comments(class::TRIGGER, trigger.oid)?;
            trigger
                .constraint
                .iter()
                .try_for_each(|constraint| self.delete_comments(class::CONSTRAINT, constraint.oid))?;
        }
        Ok(())
    }

    /// Describes a trigger for messages, as in `trigger g on table t`.
    pub(super) fn describe_trigger(&self, relation: Oid, trigger: Oid) -> String {
        let Some(found) = self.catalog.relation_by_oid(relation) else { return format!("trigger {trigger}") };
        let name = found.triggers().iter().find(|known| known.oid == trigger).map_or("", |trigger| &trigger.name);
        format!("trigger {name} on {} {}", found.kind_name(), self.shown_name(relation))
    }

    /// Whether a target is a constraint trigger that names a table in its FROM clause.
    pub(super) fn is_trigger_from(&self, target: Target, referenced: Oid) -> bool {
        let Target::Trigger(table, oid) = target else { return false };
        let trigger = self.catalog.table(table).and_then(|table| table.triggers.iter().find(|known| known.oid == oid));
        trigger.and_then(|trigger| trigger.constraint?.referenced) == Some(referenced)
    }

    /// Fires the BEFORE or the AFTER triggers of TRUNCATE on locked tables.
    pub(super) fn fire_truncate_triggers(&mut self, tables: &[Oid], timing: TriggerTiming) -> Result<()> {
        for oid in tables {
            let Some(table) = self.catalog.table(*oid).cloned() else { continue };
            let session = self.context.eval.session()?.clone();
            // A subscription truncates the tables of several owners in one statement.
            if session.is_applying_change() {
                session.as_owner(table.owner, &mut || self.fire_truncate_triggers(&[*oid], timing))?;
                continue;
            }
            let event = TriggerEvent::Truncate;
            for planned in alluvium_planner::plan_triggers(&table, &[event], &[], &self.plan_context())? {
                let trigger = &table.triggers[planned.position];
                if trigger.timing != timing
                    || planned
                        .condition
                        .map(|when| self.evaluate(when))
                        .transpose()?
                        .is_some_and(|holds| holds != Datum::Bool(true))
                {
                    continue;
                }
                let runner =
                    self.context.runner.cloned().ok_or_else(|| SqlError::internal("triggers need a session"))?;
                let row_type = &table.row_type();
                let eval = self.context.eval;
                let call = TriggerCall {
                    table: &table,
                    row_type,
                    trigger,
                    event,
                    old: None,
                    new: None,
                    locators: &Default::default(),
                    transition: None,
                    eval,
                    statement: None,
                };
                self.context.nesting.admitting_ddl(|| runner.call_trigger(&call))?;
                self.refresh()?;
            }
        }
        Ok(())
    }
}

fn firing(mode: FiringMode) -> Firing {
    match mode {
        FiringMode::Origin => Firing::Origin,
        FiringMode::Replica => Firing::Replica,
        FiringMode::Always => Firing::Always,
        FiringMode::Disabled => Firing::Disabled,
    }
}

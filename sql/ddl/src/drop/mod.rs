//! DROP, and the handling of dependent objects.
//!
//! Indexes, constraints and owned sequences go with their table silently. Views over a relation and defaults
//! that draw from a sequence, and foreign keys that refer to a table, stop the DROP (2BP01) or, with CASCADE, go too.

pub(crate) mod absent;
mod index_users;
mod target;
pub(crate) mod temporary;

use std::collections::BTreeSet;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::functions::address::Address;
use alluvium_catalog::persistence::object::{Object, ObjectKind, comment_key};
use alluvium_catalog::stored::Dependency;
use alluvium_catalog::{
    Column, CustomType, CustomTypeKind, Dependent, EventTrigger, Oid, Publication, Relation, Table, class,
};
use alluvium_syntax::ast::{DropObjects, ObjectKind as Kind};
use alluvium_types::DataType;
use alluvium_types::text_search::dictionary::Template;

pub(crate) use self::target::Target;
use super::tables::alter_table::reads_column;
use super::transaction::{DdlTransaction, QualifiedName, qualified, system_relation};

/// Returns whether a type is the array type of a user-defined type, as opposed to a domain over an array.
fn is_array(data_type: DataType) -> bool {
    data_type.array && !data_type.is_domain()
}

/// The reason why an object is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reason {
    /// Named in the statement.
    Named,
    /// The object is part of another target, and is dropped without being reported.
    Part,
    /// The object is dropped because it depends on the drop target at this position.
    Dependent(usize),
}

/// DROP of anything but a role or a database.
pub(super) fn drop(work: &mut DdlTransaction<'_>, statement: &DropObjects) -> Result<()> {
    let &DropObjects { kind, if_exists, cascade, .. } = statement;
    if statement.concurrently {
        check_concurrent(statement)?;
    }
    let mut roots = Vec::new();
    for object in &statement.objects {
        let name = || qualified(super::name_of(object)?, work);
        roots.extend(match kind {
            Kind::Table | Kind::View | Kind::MaterializedView | Kind::Sequence => {
                name().and_then(|name| find_root(work, &name, kind, if_exists))?
            }
            Kind::Index => name().and_then(|name| drop_index(work, &name, statement)).map(|()| None)?,
            Kind::Policy => super::security::policy::find_root(work, object, if_exists)?,
            Kind::Trigger => super::trigger::find_root(work, object, if_exists)?,
            Kind::Function | Kind::Procedure | Kind::Routine | Kind::Aggregate => {
                super::routines::routine::find_root(work, kind, object, if_exists)?
            }
            Kind::TextSearchConfiguration | Kind::TextSearchDictionary => {
                name().and_then(|name| settled(|| super::text_search::find_root(work, kind, &name, if_exists)))?
            }
            Kind::Collation => {
                name().and_then(|name| settled(|| super::types::collation::find_root(work, &name, if_exists)))?
            }
            Kind::Statistics => {
                name().and_then(|name| super::maintenance::statistics::find_root(work, &name, if_exists))?
            }
            Kind::EventTrigger => {
                let found = work.find_standalone::<EventTrigger>(&super::name_of(object)?.name, if_exists)?;
                found.map(|found| Target::EventTrigger(found.oid))
            }
            Kind::Publication => {
                let found = work.find_standalone::<Publication>(&super::name_of(object)?.name, if_exists)?;
                found.map(|found| Target::Publication(found.oid))
            }
            Kind::Subscription => {
                return super::replication::subscription::drop(work, &super::name_of(object)?.name, if_exists);
            }
            Kind::Operator => super::routines::operator::find_root(work, object, if_exists)?,
            Kind::Cast => super::routines::cast::find_root(work, object, if_exists)?,
            Kind::Schema => name().and_then(|name| settled(|| find_schema(work, &name.name, if_exists)))?,
            Kind::Extension => {
                name().and_then(|name| super::databases::extension::find_root(work, &name.name, if_exists))?
            }
            Kind::Type | Kind::Domain => {
                name().and_then(|name| settled(|| super::types::custom_type::find_root(work, &name, statement)))?
            }
            _ => return super::drop::absent::drop(work, statement),
        });
    }
    work.drop_targets(roots, cascade)
}

/// Repeats a lookup that locks its target, until it finds the target that it has locked before. The session that was waited for
/// may have given the name to another object.
fn settled(mut find_and_lock: impl FnMut() -> Result<Option<Target>>) -> Result<Option<Target>> {
    let mut locked = None;
    loop {
        let found = find_and_lock()?;
        if found.is_none() || found == locked {
            return Ok(found);
        }
        locked = found;
    }
}

fn find_schema(work: &mut DdlTransaction<'_>, name: &str, if_exists: bool) -> Result<Option<Target>> {
    let Some(oid) = work.catalog.schema_oid(name) else {
        return missing(work, if_exists, SqlState::INVALID_SCHEMA_NAME, "schema", name).map(|()| None);
    };
    if oid < 2200 || work.catalog.schema(oid).is_none() {
        return Err(system_relation(name));
    }
    work.lock(oid, TableLockMode::AccessExclusive)?;
    work.refresh()?;
    if let Some(schema) = work.catalog.schema(oid) {
        work.require_owner(schema.owner, "schema", name)?;
    }
    Ok(Some(Target::Schema(oid)))
}

/// A missing object: an error, or with IF EXISTS a notice.
pub(super) fn missing(
    work: &DdlTransaction<'_>,
    if_exists: bool,
    state: SqlState,
    kind: &str,
    name: &str,
) -> Result<()> {
    if !if_exists {
        return Err(SqlError::new(state, format!("{kind} \"{name}\" does not exist")));
    }
    work.notice(SqlState::SUCCESSFUL_COMPLETION, format!("{kind} \"{name}\" does not exist, skipping"));
    Ok(())
}

/// Returns the schema that qualifies a name, if it does not exist.
pub(super) fn missing_schema<'n>(work: &DdlTransaction<'_>, name: &'n QualifiedName) -> Option<&'n str> {
    name.schema.as_deref().filter(|schema| *schema != "pg_temp" && work.catalog.schema_oid(schema).is_none())
}

fn find_root(
    work: &mut DdlTransaction<'_>,
    name: &QualifiedName,
    kind: Kind,
    if_exists: bool,
) -> Result<Option<Target>> {
    let word = kind.noun();
    if let Some(schema) = missing_schema(work, name) {
        missing(work, if_exists, SqlState::INVALID_SCHEMA_NAME, "schema", schema)?;
        return Ok(None);
    }
    // The owner of the schema may drop what others have put there.
    let may_drop = |work: &DdlTransaction<'_>, found: &Relation| {
        let schema_owner = work.catalog.schema(found.schema()).map(|schema| schema.owner);
        match schema_owner.is_some_and(|owner| work.catalog.acts_as(work.context.role, owner)) {
            true => Ok(()),
            false => work.require_owner(found.owner(), found.kind_name(), found.name()),
        }
    };
    // Queries lock a partitioned table before its partitions.
    if let Some(found @ Relation::Table(_)) = work.find(name)?
        && let Some(parent) = work.catalog.table(found.oid()).and_then(|table| table.partition_of())
    {
        may_drop(work, &found)?;
        work.lock(parent, TableLockMode::AccessExclusive)?;
    }
    let Some(found) = work.lock_relation_if(name, TableLockMode::AccessExclusive, may_drop)? else {
        missing(work, if_exists, SqlState::UNDEFINED_TABLE, &word, &name.name)?;
        return Ok(None);
    };
    if let Relation::System(view) = &found {
        return Err(system_relation(view.name));
    }
    let target = match (&found, kind) {
        (Relation::Table(table), Kind::Table) if table.materialized.is_none() => Target::Table(table.oid),
        (Relation::Table(table), Kind::MaterializedView) if table.materialized.is_some() => Target::Table(table.oid),
        (Relation::View(view), Kind::View) => Target::View(view.oid),
        (Relation::Sequence(sequence), Kind::Sequence) => {
            if sequence.identity
                && let Some((table, column)) = sequence.owned_by
                && let Some(table) = work.catalog.table(table)
            {
                let column = &table.columns[column].name;
                let table = &table.name;
                let message = format!(
                    "cannot drop sequence {} because column {column} of table {table} requires it",
                    sequence.name
                );
                let hint = format!("You can drop column {column} of table {table} instead.");
                return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message).with_hint(hint));
            }
            Target::Sequence(sequence.oid)
        }
        _ => return Err(wrong_kind(&found, &word)),
    };
    Ok(Some(target))
}

/// Returns error 42809, with a hint that names the correct DROP command.
fn wrong_kind(found: &Relation, expected: &str) -> SqlError {
    let article = if matches!(expected.chars().next(), Some('a' | 'e' | 'i' | 'o' | 'u')) { "an" } else { "a" };
    let kind = found.kind_name();
    let other = if kind == "index" { "an" } else { "a" };
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not {article} {expected}", found.name()))
        .with_hint(format!("Use DROP {} to remove {other} {kind}.", kind.to_uppercase()))
}

/// The restrictions of DROP INDEX CONCURRENTLY.
fn check_concurrent(statement: &DropObjects) -> Result<()> {
    if statement.objects.len() > 1 || statement.cascade {
        let refused = if statement.objects.len() > 1 { "dropping multiple objects" } else { "CASCADE" };
        let message = format!("DROP INDEX CONCURRENTLY does not support {refused}");
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    Ok(())
}

/// DROP INDEX.
fn drop_index(work: &mut DdlTransaction<'_>, name: &QualifiedName, statement: &DropObjects) -> Result<()> {
    let &DropObjects { if_exists, cascade, concurrently, .. } = statement;
    if let Some(schema) = missing_schema(work, name) {
        return missing(work, if_exists, SqlState::INVALID_SCHEMA_NAME, "schema", schema);
    }
    let mode = if concurrently { TableLockMode::ShareUpdateExclusive } else { TableLockMode::AccessExclusive };
    let found = match work.lock_own_relation(name, mode)? {
        None => return missing(work, if_exists, SqlState::UNDEFINED_OBJECT, "index", &name.name),
        Some(Relation::Index(index)) => index,
        Some(other) => return Err(wrong_kind(&other, "index")),
    };
    let index = found.name().to_owned();
    let table = &found.table;
    work.refuse_dropping_part(table, found.oid(), |_, index| format!("index {}", work.shown_name(index)))?;
    if concurrently && table.is_partitioned() && !work.is_temporary(table.schema) {
        return Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("cannot drop partitioned index \"{index}\" concurrently"),
        ));
    }
    let plain = found.index.as_ref().filter(|index| !index.constraint);
    let Some(plain) = plain else {
        let message =
            format!("cannot drop index {index} because constraint {index} on table {} requires it", table.name);
        let hint = format!("You can drop constraint {index} on table {} instead.", table.name);
        return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message).with_hint(hint));
    };
    work.require_unused_except_by_checks(table, "DROP INDEX")?;
    work.release_index(plain.oid, &format!("index {index}"), cascade)?;
    if concurrently && !work.is_temporary(table.schema) {
        work.withdraw_index(table, plain)?;
    }
    work.context.transaction.drop_tree(plain.tree())?;
    let table = work.catalog.table(table.oid).ok_or_else(|| SqlError::internal("a locked table no longer exists"))?;
    let mut table = Table::clone(table);
    table.indexes.retain(|index| index.oid != plain.oid);
    work.delete_comments(class::RELATION, plain.oid)?;
    work.put_table(table)?;
    work.drop_index_parts(found.table.oid, plain.oid, cascade)
}

/// Returns the order in which targets are reported. Each target is followed by its dependents, oldest first. The last
/// root comes first.
fn depth_first(targets: &[(Target, Reason)]) -> Vec<usize> {
    let mut dependents: Vec<Vec<usize>> = vec![Vec::new(); targets.len()];
    let mut waiting = Vec::new();
    for (at, (_, reason)) in targets.iter().enumerate() {
        match reason {
            Reason::Dependent(on) => dependents[*on].push(at),
            Reason::Named | Reason::Part => waiting.push(at),
        }
    }
    let mut order = Vec::with_capacity(targets.len());
    while let Some(at) = waiting.pop() {
        order.push(at);
        let mut next = std::mem::take(&mut dependents[at]);
        next.reverse();
        if !matches!(targets[at].0, Target::Type(_)) {
            next.sort_by_key(|at| std::cmp::Reverse(targets[*at].0.oid()));
        }
        waiting.extend(next);
    }
    order
}

impl DdlTransaction<'_> {
    /// Drops targets with everything that depends on them.
    pub fn drop_targets(&mut self, roots: Vec<Target>, cascade: bool) -> Result<()> {
        self.protect_extension_members(&roots)?;
        let targets = self.lock_found(|work| work.closure(&roots), |(target, _)| *target)?;
        self.report(&targets, cascade)?;
        self.note_drop(
            targets.iter().filter(|(_, reason)| *reason == Reason::Named).map(|(target, _)| *target),
            targets.iter().filter(|(_, reason)| matches!(reason, Reason::Dependent(_))).map(|(target, _)| *target),
        );
        let whole = |table: Oid| {
            targets
                .iter()
                .any(|(other, _)| [Target::Table(table), Target::View(table), Target::Type(table)].contains(other))
        };
        // What depends on something goes before it. Parts of a table that goes need no care.
        for (target, _) in targets.iter().rev().filter(|(target, _)| !target.table().is_some_and(whole)) {
            self.drop_one(*target)?;
        }
        Ok(())
    }

    /// Locks and returns the targets that `find` lists. A transaction that was waited for may have added a target or taken one away,
    /// so the search is repeated until it finds only targets that were locked before it began.
    pub(crate) fn lock_targets(&mut self, find: impl Fn(&Self) -> Vec<Target>) -> Result<Vec<Target>> {
        self.lock_found(find, |target| *target)
    }

    fn lock_found<T>(&mut self, find: impl Fn(&Self) -> Vec<T>, target_of: impl Fn(&T) -> Target) -> Result<Vec<T>> {
        let mut locked = BTreeSet::new();
        // Each further round needs a commit that adds a target.
        loop {
            self.context.transaction.interrupt().check()?;
            let found = find(self);
            let holders = found.iter().filter_map(|item| target_of(item).locked_object());
            let missing: Vec<Oid> = holders.filter(|oid| locked.insert(*oid)).collect();
            missing.iter().try_for_each(|oid| self.lock(*oid, TableLockMode::AccessExclusive))?;
            let version = self.catalog.version();
            self.refresh()?;
            if missing.is_empty() || self.catalog.version() == version {
                return Ok(found);
            }
        }
    }

    /// Returns the targets and all objects that are dropped with them.
    fn closure(&self, roots: &[Target]) -> Vec<(Target, Reason)> {
        let mut targets: Vec<(Target, Reason)> = Vec::new();
        for &root in roots {
            if !targets.iter().any(|(known, _)| *known == root) {
                targets.push((root, Reason::Named));
            }
        }
        let mut at = 0;
        while at < targets.len() {
            let (target, _) = targets[at];
            for (next, part) in self.with_whole_extensions(target, self.dependents(target)) {
                match targets.iter_mut().find(|(known, _)| *known == next) {
                    Some((_, reason)) if part && *reason != Reason::Named => *reason = Reason::Part,
                    Some(_) => {}
                    None => targets.push((next, if part { Reason::Part } else { Reason::Dependent(at) })),
                }
            }
            at += 1;
        }
        // A check is a part of its domain, even if it was found through a function that it calls.
        for at in 0..targets.len() {
            if let Target::DomainCheck(domain, _) = targets[at].0
                && targets.iter().any(|(other, _)| *other == Target::Type(domain))
            {
                targets[at].1 = Reason::Part;
            }
        }
        targets
    }

    /// Returns the objects dropped together with `target`. Each flag says whether the object is a component of `target`
    /// rather than a separate dependent.
    fn dependents(&self, target: Target) -> Vec<(Target, bool)> {
        let catalog = &self.catalog;
        let mut found = Vec::new();
        let users = |oid: Oid| self.targets_of(catalog.dependents_on_object(oid));
        match target {
            Target::Schema(schema) => {
                let inside = |oid: Oid| oid == schema;
                found.extend(catalog.tables().filter(|t| inside(t.schema)).map(|t| (Target::Table(t.oid), false)));
                found.extend(catalog.views().filter(|v| inside(v.schema)).map(|v| (Target::View(v.oid), false)));
                let sequences = catalog.sequences().filter(|s| inside(s.schema));
                found.extend(sequences.map(|s| (Target::Sequence(s.oid), false)));
                let types = catalog.custom_types().filter(|found| inside(found.schema));
                found.extend(types.map(|custom| (Target::Type(custom.oid), false)));
                let functions = catalog.functions().filter(|function| inside(function.schema));
                found.extend(functions.map(|function| (Target::Function(function.oid), false)));
                let operators = catalog.operators().filter(|operator| inside(operator.schema));
                found.extend(operators.map(|operator| (Target::Operator(operator.oid), false)));
                let collations = catalog.user_collations().filter(|collation| inside(collation.schema));
                found.extend(collations.map(|collation| (Target::Collation(collation.oid), false)));
                found.extend(self.text_search_targets(|object| inside(object.schema)));
                found.extend(self.statistics_targets(|own| inside(own.schema)).into_iter().map(|own| (own, false)));
                let extensions = catalog.extensions().filter(|extension| inside(extension.schema));
                found.extend(extensions.map(|extension| (Target::Extension(extension.oid), false)));
                found.extend(users(schema));
            }
            Target::TextSearch(oid) => {
                found.extend(self.text_search_targets(|other| other.uses(oid)));
                found.extend(users(oid));
            }
            Target::Extension(oid) => {
                if let Some(extension) = catalog.extension(oid) {
                    found.extend(self.extension_members(extension).into_iter().map(|member| (member, true)));
                    let requiring = catalog.extensions().filter(|other| other.requires(extension));
                    found.extend(requiring.map(|other| (Target::Extension(other.oid), false)));
                    let template = Template::ALL.into_iter().find(|template| template.name() == extension.name);
                    let template = template.filter(|_| extension.stored.is_none());
                    found.extend(
                        self.text_search_targets(|object| template.is_some_and(|own| object.has_template(own))),
                    );
                    found
                        .extend(self.targets_of(catalog.dependents_on(&Dependency::Extension(extension.name.clone()))));
                }
            }
            Target::Table(oid) => {
                found.extend(catalog.owned_sequences(oid).map(|sequence| (Target::Sequence(sequence.oid), true)));
                let keys = catalog
                    .table(oid)
                    .into_iter()
                    .flat_map(|table| catalog.references_into(table))
                    .filter(|(child, _)| child.oid != oid);
                let mut others: Vec<_> =
                    keys.map(|(child, key)| (Target::ForeignKey(child.oid, key.oid), false)).collect();
                others
                    .extend(users(oid).into_iter().map(|(user, part)| (user, part || self.is_trigger_from(user, oid))));
                others.extend(catalog.children(oid).map(|child| (Target::Table(child.oid), child.is_partition())));
                if let Some(table) = catalog.table(oid) {
                    let indexes = table.primary_key.iter().map(|key| key.oid);
                    others.extend(indexes.chain(table.indexes.iter().map(|index| index.oid)).flat_map(users));
                }
                others.sort_by_key(|(target, _)| target.oid());
                found.extend(others);
            }
            Target::Function(oid) => {
                found.extend(users(oid));
                found.extend(self.event_trigger_targets(|own| own.function == oid).into_iter().map(|own| (own, false)));
            }
            Target::Operator(oid) | Target::Cast(oid) => found.extend(users(oid)),
            Target::View(oid) | Target::Sequence(oid) | Target::Collation(oid) => found.extend(users(oid)),
            Target::Type(oid) => {
                if let Some(types) = catalog.range_types(oid) {
                    let constructors = catalog.functions().filter(|function| function.constructed_type() == Some(oid));
                    found.extend(constructors.map(|function| (Target::Function(function.oid), true)));
                    let is_range = types.range.custom == oid;
                    found.push((Target::Type(if is_range { types.multirange } else { types.range }.custom), is_range));
                }
                let used =
                    |column: &Column, array| column.data_type.custom == oid && is_array(column.data_type) == array;
                for array in [true, false] {
                    for table in catalog.tables_using_type(oid).filter(|table| table.materialized.is_none()) {
                        let columns = table.live_columns().filter(|(_, column)| used(column, array));
                        let columns: Vec<_> = columns.map(|(at, _)| (Target::Column(table.oid, at), false)).collect();
                        found.extend(columns.into_iter().rev());
                    }
                }
                found.extend(users(oid));
            }
            Target::Attribute(oid, at) => {
                found.extend(self.targets_of(catalog.dependents_on(&Dependency::Column(oid, at))))
            }
            Target::Column(table, at) => {
                let Some(table) = catalog.table(table) else { return found };
                found.extend(
                    table.inheritance.key.iter().filter(|key| key.reads(at)).map(|_| (Target::Table(table.oid), false)),
                );
                found.extend(self.column_users(table, at).into_iter().map(|user| (user, false)));
            }
            Target::Index(_, oid) => found.extend(self.index_users(oid).into_iter().map(|user| (user, false))),
            Target::Default(..)
            | Target::ForeignKey(..)
            | Target::Check(..)
            | Target::Policy(..)
            | Target::EventTrigger(_)
            | Target::Publication(_)
            | Target::PublicationMember(..)
            | Target::Statistics(..)
            | Target::Trigger(..)
            | Target::DomainCheck(..) => {}
        }
        found
    }

    /// Converts the dependents of one object to drop targets. A part of a table is omitted if it is dropped with a
    /// column that is also a dependent.
    pub fn targets_of(&self, dependents: Vec<Dependent>) -> Vec<(Target, bool)> {
        let goes = |table: Oid, at: usize| {
            dependents.contains(&Dependent::Column(table, at)) || dependents.contains(&Dependent::Generated(table, at))
        };
        let target = |dependent: &Dependent| {
            Some(match *dependent {
                Dependent::Query(oid) => Target::of(&self.catalog.relation_by_oid(oid)?)?,
                Dependent::Column(table, at) | Dependent::Generated(table, at) => Target::Column(table, at),
                Dependent::Default(table, at) => (!goes(table, at)).then_some(Target::Default(table, at))?,
                Dependent::Check(table, oid) => {
                    let check = self.catalog.table(table)?.checks.iter().find(|check| check.oid == oid)?;
                    (!check.expression.columns().any(|at| goes(table, at))).then_some(Target::Check(table, oid))?
                }
                Dependent::Index(table, oid) => {
                    let found = self.catalog.table(table)?;
                    let index = found.index(oid)?;
                    let loses_column = (0..found.columns.len()).any(|at| reads_column(index, at) && goes(table, at));
                    (!loses_column).then_some(Target::Index(table, oid))?
                }
                Dependent::Policy(table, oid) => Target::Policy(table, oid),
                Dependent::Statistics(table, oid) => Target::Statistics(table, oid),
                Dependent::Trigger(relation, oid) => Target::Trigger(relation, oid),
                Dependent::Typed(table) => Target::Table(table),
                Dependent::Attribute(oid, at) => Target::Attribute(oid, at),
                Dependent::Function(oid) => Target::Function(oid),
                Dependent::Operator(oid) => Target::Operator(oid),
                Dependent::Cast(oid) => Target::Cast(oid),
                Dependent::Domain(oid) => Target::Type(oid),
                Dependent::DomainCheck(domain, oid) => {
                    (!dependents.contains(&Dependent::Domain(domain))).then_some(Target::DomainCheck(domain, oid))?
                }
            })
        };
        dependents.iter().filter_map(target).map(|target| (target, false)).collect()
    }

    /// Reports the dependent objects, as a notice with CASCADE and as an error without it.
    fn report(&self, targets: &[(Target, Reason)], cascade: bool) -> Result<()> {
        let taken_with_table = |target: &Target| {
            target.table().is_some_and(|table| {
                targets
                    .iter()
                    .any(|(other, _)| [Target::Table(table), Target::View(table), Target::Type(table)].contains(other))
            })
        };
        let dependents: Vec<_> = depth_first(targets)
            .into_iter()
            .map(|at| &targets[at])
            .filter_map(|(target, reason)| match reason {
                Reason::Dependent(on) if !taken_with_table(target) => Some((*target, *on)),
                _ => None,
            })
            .collect();
        if dependents.is_empty() {
            return Ok(());
        }
        if cascade {
            let lines: Vec<_> =
                dependents.iter().map(|(target, _)| format!("drop cascades to {}", self.describe(*target))).collect();
            self.cascade_notice(&lines);
            return Ok(());
        }
        let lines: Vec<_> = dependents
            .iter()
            .map(|(target, on)| {
                let on = targets[*on].0;
                format!("{} depends on {}", self.describe(*target), self.describe_dependency(*target, on))
            })
            .collect();
        let message = match targets.iter().filter(|(_, reason)| *reason == Reason::Named).count() {
            1 => format!("cannot drop {} because other objects depend on it", self.describe(targets[0].0)),
            _ => "cannot drop desired object(s) because other objects depend on them".to_owned(),
        };
        Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .with_detail(lines.join("\n"))
            .with_hint("Use DROP ... CASCADE to drop the dependent objects too."))
    }

    /// The notice of a CASCADE; each line is `drop cascades to …`.
    pub fn cascade_notice(&self, lines: &[String]) {
        match lines {
            [] => {}
            [one] => self.notice(SqlState::SUCCESSFUL_COMPLETION, one),
            many => {
                let message = format!("drop cascades to {} other objects", many.len());
                let error = SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message).with_detail(many.join("\n"));
                self.context.notices.lock().push(super::Notice { warning: false, error });
            }
        }
    }

    /// The object that a target depends on. For a column or a domain this is its type, which may be an array or a row type.
    fn describe_dependency(&self, target: Target, on: Target) -> String {
        let declared = match target {
            Target::Column(object, position) | Target::Attribute(object, position) => self
                .catalog
                .attributes(object)
                .into_iter()
                .flatten()
                .find(|(at, ..)| *at == position)
                .map(|(.., of)| of),
            Target::Type(oid) => self.catalog.custom_type(oid).and_then(|found| Some(found.domain()?.data_type)),
            _ => None,
        };
        match declared.filter(|declared| declared.defining_object() == Some(on.oid())) {
            Some(declared) => {
                format!("type {}{}", self.shown_type(declared.custom), if is_array(declared) { "[]" } else { "" })
            }
            None => self.describe(on),
        }
    }

    pub fn describe(&self, target: Target) -> String {
        match target {
            Target::Schema(oid) => format!("schema {}", self.catalog.schema_name(oid).unwrap_or_default()),
            Target::Index(table, oid)
                if let Some(found) = self.catalog.index_by_oid(oid).filter(|found| found.is_exclusion()) =>
            {
                format!("constraint {} on table {}", found.name(), self.shown_name(table))
            }
            Target::Table(oid) | Target::View(oid) | Target::Sequence(oid) | Target::Index(_, oid) => {
                let kind = self.catalog.relation_by_oid(oid).map_or("relation", |relation| relation.kind_name());
                format!("{kind} {}", self.shown_name(oid))
            }
            Target::EventTrigger(oid) => self.describe_address(class::EVENT_TRIGGER, oid),
            Target::Publication(oid) => self.describe_address(class::PUBLICATION, oid),
            Target::PublicationMember(_, oid) => self.describe_address(class::PUBLICATION_TABLE, oid),
            Target::Collation(oid) => self.describe_collation(oid),
            Target::TextSearch(oid) => self.describe_text_search(oid),
            Target::ForeignKey(table, key) => self.describe_foreign_key((table, key)),
            Target::Policy(table, policy) => self.describe_policy(table, policy),
            Target::Statistics(_, oid) => self.describe_statistics_object(oid),
            Target::Trigger(relation, trigger) => self.describe_trigger(relation, trigger),
            Target::Check(table, check) => {
                let found = self.catalog.table(table).and_then(|table| table.checks.iter().find(|c| c.oid == check));
                let name = found.map_or("", |check| &check.name);
                format!("constraint {name} on table {}", self.shown_name(table))
            }
            Target::DomainCheck(domain, check) => {
                let checks =
                    self.catalog.custom_type(domain).and_then(|found| found.domain()).map(|domain| &domain.checks);
                let found = checks.into_iter().flatten().find(|known| known.oid == check);
                format!("constraint {}", found.map_or("", |check| &check.name))
            }
            Target::Extension(oid) => {
                let found = self.catalog.extensions().find(|extension| extension.oid == oid);
                format!("extension {}", found.map_or("", |extension| &extension.name))
            }
            Target::Function(oid) => {
                format!(
                    "function {}",
                    self.catalog.function_signature(oid, self.context.search_path).unwrap_or_default()
                )
            }
            Target::Operator(oid) => {
                format!(
                    "operator {}",
                    self.catalog.operator_name(oid, true, self.context.search_path).unwrap_or_default()
                )
            }
            Target::Cast(oid) => self.catalog.cast(oid).map_or_else(String::new, |cast| {
                format!("cast from {} to {}", cast.source.name(self.context.eval), cast.target.name(self.context.eval))
            }),
            Target::Type(oid) => format!("type {}", self.shown_type(oid)),
            Target::Attribute(oid, at) => {
                let name = self.catalog.attribute_name(oid, at).unwrap_or_default();
                format!("column {name} of composite type {}", self.shown_type(oid))
            }
            Target::Column(table, column) => {
                let name = self.catalog.table(table).map_or("", |table| &table.columns[column].name);
                format!("column {name} of table {}", self.shown_name(table))
            }
            Target::Default(table, column) => {
                let name = self.catalog.attribute_name(table, column).unwrap_or_default();
                format!("default value for column {name} of {}", self.describe(Target::Table(table)))
            }
        }
    }

    fn describe_address(&self, class: Oid, oid: Oid) -> String {
        let address = Address { catalog: &self.catalog, eval: self.context.eval, class, oid, column: 0 };
        address.description(self.context.search_path).ok().flatten().unwrap_or_default()
    }

    /// Name of a relation, qualified where the search path would not find it.
    pub fn shown_name(&self, oid: Oid) -> String {
        self.catalog.relation_name(oid, self.context.search_path).unwrap_or_else(|| oid.to_string())
    }

    fn drop_one(&mut self, target: Target) -> Result<()> {
        let transaction = self.context.transaction;
        match target {
            Target::Schema(oid) => {
                self.delete_comments(class::SCHEMA, oid)?;
                self.forget_defaults_in(oid)?;
                self.drop_publication_members(oid)?;
                self.delete(ObjectKind::Schema, oid)
            }
            Target::Table(oid) => {
                let Some(table) = self.catalog.table(oid).cloned() else { return Ok(()) };
                self.require_unused(&table, "DROP TABLE")?;
                table.partition_of().map_or(Ok(()), |parent| self.lock(parent, TableLockMode::AccessExclusive))?;
                table.trees().chain(table.ledger).try_for_each(|tree| transaction.drop_tree(tree))?;
                for index in &table.indexes {
                    self.delete_comments(class::RELATION, index.oid)?;
                }
                self.remove_statistics_objects(&mut Table::clone(&table), None)?;
                self.drop_publication_members(oid)?;
                self.delete_trigger_comments(&table.triggers)?;
                for policy in &table.row_security.policies {
                    self.delete_comments(class::POLICY, policy.oid)?;
                }
                let checks = table.checks.iter().map(|check| check.oid);
                let checks = checks.chain(table.not_nulls().map(|(_, constraint)| constraint.oid));
                let checks = checks.chain(table.foreign_keys.iter().map(|key| key.oid));
                let keys = table.indexes.iter().map(|index| index.constraint_oid);
                let primary = table.primary_key.iter().map(|key| key.constraint_oid);
                for constraint in checks.chain(keys).chain(primary) {
                    self.delete_comments(class::CONSTRAINT, constraint)?;
                }
                self.delete_comments(class::RELATION, oid)?;
                self.lock_statistics(oid, alluvium_base::store::WaitPolicy::Block)?;
                self.delete(ObjectKind::Statistics, oid)?;
                self.delete(ObjectKind::Table, oid)
            }
            Target::View(oid) => {
                if let Some(view) = self.catalog.view(oid).cloned() {
                    self.delete_trigger_comments(&view.triggers)?;
                }
                self.delete_comments(class::RELATION, oid)?;
                self.delete(ObjectKind::View, oid)
            }
            Target::Sequence(oid) => {
                let Some(sequence) = self.catalog.sequence(oid).cloned() else { return Ok(()) };
                if !self.is_temporary(sequence.schema) {
                    self.statement()
                        .delete(self.catalog.counters(), &alluvium_catalog::relations::sequence::key(&sequence))?;
                }
                self.delete_comments(class::RELATION, oid)?;
                self.delete(ObjectKind::Sequence, oid)
            }
            Target::Extension(oid) => {
                self.forget_memberships_in(oid)?;
                self.delete_comments(class::EXTENSION, oid)?;
                self.forget_extension_privileges(oid)?;
                self.delete(ObjectKind::Extension, oid)
            }
            Target::Index(table, index) => {
                let Some(table) = self.catalog.table(table) else { return Ok(()) };
                let mut table = Table::clone(table);
                self.remove_index(&mut table, index)?;
                self.put_table(table)
            }
            Target::EventTrigger(oid) => self.drop_event_trigger(oid),
            Target::Publication(oid) => self.drop_publication(oid),
            Target::PublicationMember(_, oid) => self.delete(ObjectKind::PublicationMember, oid),
            Target::Collation(oid) => self.drop_collation(oid),
            Target::TextSearch(oid) => self.drop_text_search(oid),
            Target::ForeignKey(table, key) => self.drop_foreign_key(table, key),
            Target::Policy(table, policy) => self.drop_policy(table, policy),
            Target::Statistics(table, oid) => self.drop_statistics_object(table, oid),
            Target::Trigger(relation, trigger) => self.drop_trigger(relation, trigger),
            Target::Check(table, check) => {
                let Some(table) = self.catalog.table(table) else { return Ok(()) };
                let mut table = Table::clone(table);
                table.checks.retain(|known| known.oid != check);
                self.delete_comments(class::CONSTRAINT, check)?;
                self.put_table(table)
            }
            Target::DomainCheck(domain, check) => {
                let Some(mut custom) = self.catalog.custom_type(domain).map(|found| CustomType::clone(found)) else {
                    return Ok(());
                };
                if let CustomTypeKind::Domain(domain) = &mut custom.kind {
                    domain.checks.retain(|known| known.oid != check);
                }
                self.delete_comments(class::CONSTRAINT, check)?;
                self.put(Object::Type(custom))
            }
            Target::Attribute(oid, at) => self.drop_attribute(oid, at),
            Target::Function(oid) => {
                self.delete_comments(class::FUNCTION, oid)?;
                self.delete(ObjectKind::Function, oid)
            }
            Target::Operator(oid) => {
                self.delete_comments(class::OPERATOR, oid)?;
                self.delete(ObjectKind::Operator, oid)
            }
            Target::Cast(oid) => {
                self.delete_comments(class::CAST, oid)?;
                self.delete(ObjectKind::Cast, oid)
            }
            Target::Type(oid) => {
                if let Some(relation) =
                    self.catalog.custom_type(oid).and_then(|found| Some(found.composite()?.relation))
                {
                    self.delete_comments(class::RELATION, relation)?;
                }
                let domain = self.catalog.custom_type(oid).and_then(|found| found.domain());
                let constraints = domain.into_iter().flat_map(|domain| domain.constraints());
                for constraint in constraints.map(|(oid, _)| oid).collect::<Vec<_>>() {
                    self.delete_comments(class::CONSTRAINT, constraint)?;
                }
                self.delete_comments(class::TYPE, oid)?;
                self.delete(ObjectKind::Type, oid)
            }
            Target::Column(table, column) => {
                let Some(table) = self.catalog.table(table).cloned() else { return Ok(()) };
                self.remove_column(&table, &table.columns[column].name, true, true)
            }
            Target::Default(oid, column) => {
                if let Some(view) = self.catalog.view(oid).cloned() {
                    return self.put_view_default(&view, column, None);
                }
                let Some(table) = self.catalog.table(oid) else { return Ok(()) };
                let mut table = Table::clone(table);
                table.columns[column].default = None;
                self.put_table(table)
            }
        }
    }

    /// Deletes the comments on an object and its columns.
    pub fn delete_comments(&mut self, class: Oid, object: Oid) -> Result<()> {
        let found: Vec<i32> = self.catalog.comments_on(class, object).map(|(sub, _)| sub).collect();
        found.into_iter().try_for_each(|sub| self.delete_key(comment_key(self.context.database, class, object, sub)))
    }
}

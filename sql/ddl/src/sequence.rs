//! CREATE SEQUENCE, and the sequences behind serial and identity columns.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::types::type_name::built_in_type;
use alluvium_catalog::{Oid, Relation, Sequence};
use alluvium_syntax::ast::{self, CreateSequence, Literal, Persistence, SequenceOption, SequenceOptionKind};
use alluvium_types::functions::system::information::SequencePosition;
use alluvium_types::{BaseType, DataType};

use super::transaction::{DdlTransaction, QualifiedName, duplicate_relation, qualified, relation_of_column};
use crate::databases::extension_members::Reuse;

/// Options of CREATE and ALTER SEQUENCE; what is `None` was not given.
#[derive(Clone, Debug, Default)]
pub(super) struct SequenceSpec {
    /// The name of an identity column's sequence.
    pub name: Option<String>,
    /// The schema that is written before that name.
    pub schema: Option<String>,
    pub data_type: Option<DataType>,
    pub start: Option<i64>,
    pub increment: Option<i64>,
    /// The MINVALUE option. `Some(None)` means NO MINVALUE.
    pub min: Option<Option<i64>>,
    pub max: Option<Option<i64>>,
    pub cache: Option<i64>,
    pub cycle: Option<bool>,
    /// The LOGGED or UNLOGGED option of an identity column.
    pub is_unlogged: Option<bool>,
}

impl SequenceSpec {
    /// Parses the sequence options of a new identity column. The column itself determines the sequence's type and
    /// owner.
    pub fn of_identity(work: &DdlTransaction<'_>, options: &[SequenceOption]) -> Result<Self> {
        let clauses = Clauses::new(options)?;
        if clauses.spec.data_type.is_some() || clauses.owned_by.is_some() {
            return Err(conflicting());
        }
        clauses.refuse_restart()?;
        let Some(name) = &clauses.name else { return Ok(clauses.spec) };
        let QualifiedName { schema, name } = qualified(name, work)?;
        Ok(Self { name: Some(name), schema, ..clauses.spec })
    }
}

/// Checks that the type of a sequence is smallint, integer or bigint.
pub(super) fn sequence_type(data_type: DataType) -> Result<DataType> {
    match data_type.base {
        BaseType::Int2 | BaseType::Int4 | BaseType::Int8 if !data_type.array => Ok(data_type),
        _ => {
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "sequence type must be smallint, integer, or bigint"))
        }
    }
}

/// The value of an option.
fn integer(number: &Literal) -> Result<i64> {
    if let Literal::Integer(value) = number {
        return Ok(*value);
    }
    let text = number.to_string();
    Err(match text.trim_start_matches('-').bytes().all(|byte| byte.is_ascii_digit()) {
        true => SqlError::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            format!("value \"{text}\" is out of range for type bigint"),
        ),
        false => SqlError::new(
            SqlState::INVALID_TEXT_REPRESENTATION,
            format!("invalid input syntax for type bigint: \"{text}\""),
        ),
    })
}

fn invalid(message: String) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// The least and the greatest value of a sequence's type.
fn limits(data_type: DataType) -> (i64, i64) {
    match data_type.base {
        BaseType::Int2 => (i16::MIN.into(), i16::MAX.into()),
        BaseType::Int4 => (i32::MIN.into(), i32::MAX.into()),
        _ => (i64::MIN, i64::MAX),
    }
}

/// Applies options to a sequence (a new one has `base` none) with Postgres' defaults and checks.
pub(super) fn define(base: Option<&Sequence>, spec: &SequenceSpec) -> Result<Sequence> {
    let data_type = spec.data_type.or(base.map(|base| base.data_type)).unwrap_or(DataType::INT8);
    let (type_min, type_max) = limits(data_type);
    let increment = spec.increment.or(base.map(|base| base.increment)).unwrap_or(1);
    if increment == 0 {
        return Err(invalid("INCREMENT must not be zero".into()));
    }
    let (default_min, default_max) = if increment > 0 { (1, type_max) } else { (type_min, -1) };
    // A bound that was its old type's limit follows the type.
    let kept = |value: fn(&Sequence) -> i64, limit: fn(DataType) -> i64| {
        let follows = |base: &&Sequence| spec.data_type.is_some() && value(base) == limit(base.data_type);
        base.map(|base| if follows(&base) { limit(data_type) } else { value(base) })
    };
    let min = spec.min.unwrap_or_else(|| kept(|base| base.min, |of| limits(of).0)).unwrap_or(default_min);
    let max = spec.max.unwrap_or_else(|| kept(|base| base.max, |of| limits(of).1)).unwrap_or(default_max);
    let shown = if data_type.base == BaseType::Int2 { "smallint" } else { "integer" };
    if max > type_max || max < type_min {
        return Err(invalid(format!("MAXVALUE ({max}) is out of range for sequence data type {shown}")));
    }
    if min < type_min || min > type_max {
        return Err(invalid(format!("MINVALUE ({min}) is out of range for sequence data type {shown}")));
    }
    if min >= max {
        return Err(invalid(format!("MINVALUE ({min}) must be less than MAXVALUE ({max})")));
    }
    let start = spec.start.or(base.map(|base| base.start)).unwrap_or(if increment > 0 { min } else { max });
    if start < min {
        return Err(invalid(format!("START value ({start}) cannot be less than MINVALUE ({min})")));
    }
    if start > max {
        return Err(invalid(format!("START value ({start}) cannot be greater than MAXVALUE ({max})")));
    }
    let cache = spec.cache.or(base.map(|base| base.cache)).unwrap_or(1);
    if cache <= 0 {
        return Err(invalid(format!("CACHE ({cache}) must be greater than zero")));
    }
    let cycle = spec.cycle.or(base.map(|base| base.cycle)).unwrap_or(false);
    let empty = Sequence {
        oid: 0,
        schema: 0,
        name: spec.name.clone().unwrap_or_default(),
        owner: 0,
        data_type,
        start,
        increment,
        min,
        max,
        cache,
        cycle,
        owned_by: None,
        identity: false,
        is_unlogged: false,
        state: 0,
        privileges: Vec::new(),
    };
    Ok(match base {
        None => empty,
        Some(base) => Sequence { data_type, start, increment, min, max, cache, cycle, ..base.clone() },
    })
}

/// The serial or identity column that owns a sequence. The column need not be in its table yet.
#[derive(Clone, Copy)]
pub(crate) struct OwningColumn<'a> {
    pub(crate) name: &'a str,
    /// The position among the table's columns, from 0.
    pub(crate) position: usize,
}

impl DdlTransaction<'_> {
    /// Creates a sequence; its name has been locked and found free.
    pub fn create_sequence(&mut self, schema: Oid, name: String, sequence: Sequence) -> Result<Oid> {
        let oid = self.allocate_oid_in(schema)?;
        let table = sequence.owned_by.and_then(|(table, _)| self.catalog.table(table));
        let owner = table.map_or(self.context.creator, |table| table.owner);
        let state = if self.is_temporary(schema) { u64::from(oid) } else { self.new_sequence_state(Some(oid))? };
        self.put(Object::Sequence(Sequence { oid, schema, name, owner, state, ..sequence }))?;
        Ok(oid)
    }

    /// Chooses a [`Sequence::state`] for a permanent sequence. A new sequence passes its `oid`, which is used unless an
    /// earlier sequence may have left a position under that number.
    pub fn new_sequence_state(&self, oid: Option<Oid>) -> Result<u64> {
        let manager = self.context.manager;
        manager.delete_abandoned_states(&self.catalog, self.context.transaction.interrupt())?;
        let may_be_reused = self.context.changes.lock().has_reused_oids();
        let state = match oid {
            Some(oid) if !may_be_reused => u64::from(oid),
            _ => manager.allocate_sequence_state()?,
        };
        manager.note_sequence_state(&mut self.context.changes.lock(), state);
        Ok(state)
    }

    /// The sequence of a serial or identity column, before its table exists.
    pub fn create_column_sequence(
        &mut self,
        schema: Oid,
        table_name: &str,
        table_oid: Oid,
        column: OwningColumn<'_>,
        sequence: Sequence,
        identity: bool,
    ) -> Result<Oid> {
        // A name that was asked for, or the first free one.
        let name = match sequence.name.as_str() {
            "" => self.free_name(schema, table_name, column.name, "seq", &[]),
            name => name.to_owned(),
        };
        self.lock_name(schema, &name)?;
        if self.catalog.relation_in(schema, &name).is_some() {
            return Err(duplicate_relation(&name));
        }
        self.create_sequence(
            schema,
            name,
            Sequence { owned_by: Some((table_oid, column.position)), identity, ..sequence },
        )
    }

    /// `OWNED BY table.column` or `OWNED BY NONE`. The table is locked, so that a DROP of it or of the column finds the sequence.
    pub fn resolve_owned_by(&mut self, owner: &ast::QualifiedName) -> Result<Option<(Oid, usize)>> {
        let column = &owner.name;
        let Some(name) = relation_of_column(owner, self)? else {
            if column == "none" {
                return Ok(None);
            }
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "invalid OWNED BY option")
                .with_hint("Specify OWNED BY table.column or OWNED BY NONE."));
        };
        let may_link = |work: &Self, found: &Relation| match found {
            Relation::Table(table) if !work.catalog.acts_as(work.context.role, table.owner) => {
                let message = "sequence must have same owner as table it is linked to";
                Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
            }
            _ => Ok(()),
        };
        match self.lock_relation_if(&name, TableLockMode::AccessShare, may_link)? {
            Some(Relation::Table(table)) => match table.column(column) {
                Some(position) => Ok(Some((table.oid, position))),
                None => Err(SqlError::new(
                    SqlState::UNDEFINED_COLUMN,
                    format!("column \"{column}\" of relation \"{}\" does not exist", table.name),
                )),
            },
            Some(_) => Err(SqlError::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("sequence cannot be owned by relation \"{name}\""),
            )),
            None => Err(super::transaction::undefined_relation(&name)),
        }
    }
}

/// The options of a sequence, including those that only ALTER and identity columns have. As in PostgreSQL, they may be
/// written in any order.
#[derive(Default)]
pub(super) struct Clauses {
    pub spec: SequenceSpec,
    /// SEQUENCE NAME of an identity column.
    name: Option<ast::QualifiedName>,
    owned_by: Option<ast::QualifiedName>,
    /// RESTART, with a value or from the start.
    pub restart: Option<Option<i64>>,
}

fn conflicting() -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options")
}

/// Sets an option that may be given only once.
fn once<T>(option: &mut Option<T>, value: T) -> Result<()> {
    if option.replace(value).is_some() { Err(conflicting()) } else { Ok(()) }
}

impl Clauses {
    fn new(options: &[SequenceOption]) -> Result<Self> {
        use SequenceOptionKind::*;
        let optional = |number: &Option<Literal>| number.as_ref().map(integer).transpose();
        let mut found = Self::default();
        for option in options {
            let spec = &mut found.spec;
            match &option.kind {
                As(name) => once(&mut spec.data_type, sequence_type(built_in_type(name)?)?),
                Cache(number) => once(&mut spec.cache, integer(number)?),
                Cycle(cycle) => once(&mut spec.cycle, *cycle),
                Increment(number) => once(&mut spec.increment, integer(number)?),
                MaxValue(number) => once(&mut spec.max, optional(number)?),
                MinValue(number) => once(&mut spec.min, optional(number)?),
                Start(number) => once(&mut spec.start, integer(number)?),
                Restart(number) => once(&mut found.restart, optional(number)?),
                OwnedBy(column) => once(&mut found.owned_by, column.clone()),
                Name(name) => once(&mut found.name, name.clone()),
                Logged(logged) => once(&mut spec.is_unlogged, !logged),
            }?;
        }
        Ok(found)
    }

    /// The options of a sequence that has its name already.
    pub fn of_sequence(options: &[SequenceOption]) -> Result<Self> {
        match Self::new(options)? {
            Self { name: Some(_), .. } => {
                Err(SqlError::new(SqlState::SYNTAX_ERROR, "invalid sequence option SEQUENCE NAME"))
            }
            clauses if clauses.spec.is_unlogged.is_some() => {
                Err(SqlError::unsupported("LOGGED or UNLOGGED as an option of a sequence"))
            }
            clauses => Ok(clauses),
        }
    }

    fn refuse_restart(&self) -> Result<()> {
        if self.restart.is_some() { Err(SqlError::unsupported("RESTART of a new sequence")) } else { Ok(()) }
    }
}

/// CREATE SEQUENCE.
pub(super) fn create(work: &mut DdlTransaction<'_>, statement: &CreateSequence) -> Result<()> {
    let name = qualified(&statement.name, work)?;
    let clauses = Clauses::of_sequence(&statement.options)?;
    clauses.refuse_restart()?;
    let Clauses { spec, owned_by, .. } = clauses;
    let sequence = define(None, &spec)?;
    let schema = work.relation_schema(&name, statement.persistence == Persistence::Temporary)?;
    work.lock_name(schema, &name.name)?;
    if let Some(existing) = work.catalog.relation_in(schema, &name.name) {
        if statement.if_not_exists {
            work.refuse_reuse_in_script(existing.oid(), Reuse::IfNotExists)?;
            let message = format!("relation \"{}\" already exists, skipping", name.name);
            work.notice(SqlState::DUPLICATE_TABLE, message);
            return Ok(());
        }
        return Err(duplicate_relation(&name.name));
    }
    let owned_by = owned_by.map(|name| work.resolve_owned_by(&name)).transpose()?.flatten();
    let is_unlogged = statement.persistence == Persistence::Unlogged;
    work.create_sequence(schema, name.name, Sequence { owned_by, is_unlogged, ..sequence })?;
    Ok(())
}

/// Runs ALTER SEQUENCE. RENAME, OWNER TO and SET SCHEMA are handled by the code common to all relations.
pub(super) fn alter(work: &mut DdlTransaction<'_>, name: &QualifiedName, options: &[SequenceOption]) -> Result<()> {
    let sequence = work.lock_sequence(name)?;
    let clauses = Clauses::of_sequence(options)?;
    if let Some((oid, at)) = sequence.owned_by
        && sequence.identity
        && clauses.owned_by.is_some()
    {
        let table = work.catalog.table(oid).map_or("", |table| &table.name);
        let message = "cannot change ownership of identity sequence";
        let detail = format!("Sequence \"{}\" is linked to table \"{table}\" (column {}).", sequence.name, at + 1);
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail));
    }
    // OWNED BY alone keeps the state, as in PostgreSQL. A rollback would otherwise undo later calls of `nextval` and `setval`.
    if !options.iter().all(|option| matches!(option.kind, SequenceOptionKind::OwnedBy(_))) {
        work.redefine_sequence(&sequence, &clauses.spec, clauses.restart)?;
    }
    if let Some(owner) = clauses.owned_by {
        let owned_by = work.resolve_owned_by(&owner)?;
        let changed = work.catalog.sequence(sequence.oid).map(|found| Sequence { owned_by, ..Sequence::clone(found) });
        changed.map_or(Ok(()), |changed| work.put(Object::Sequence(changed)))?;
    }
    Ok(())
}

impl DdlTransaction<'_> {
    fn lock_sequence(&mut self, name: &QualifiedName) -> Result<std::sync::Arc<Sequence>> {
        match self.lock_own_relation(name, TableLockMode::ShareRowExclusive)? {
            Some(Relation::Sequence(sequence)) => Ok(sequence),
            Some(other) => {
                let message = format!("\"{}\" is not a sequence", other.name());
                Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
            }
            None => Err(super::transaction::undefined_relation(name)),
        }
    }

    /// Applies options to a sequence, which continues from its current position or from `restart`. The sequence always
    /// gets a new state, so that values that other sessions cached under the old definition are not used.
    pub fn redefine_sequence(
        &mut self,
        sequence: &Sequence,
        spec: &SequenceSpec,
        restart: Option<Option<i64>>,
    ) -> Result<()> {
        self.prepare_sequence_change(sequence.oid)?;
        self.lock(sequence.oid, TableLockMode::ShareRowExclusive)?;
        self.refresh()?;
        let newest = self.catalog.sequence(sequence.oid).cloned();
        let sequence = newest.as_deref().unwrap_or(sequence);
        let changed = define(Some(sequence), spec)?;
        let store = self.context.manager.store();
        let standing = match self.is_temporary(sequence.schema) {
            true => self.context.changes.lock().temporary().sequences.position(sequence),
            false => self.context.manager.sequences().position(&**store, self.catalog.counters(), sequence)?,
        };
        let position = match restart {
            Some(value) => SequencePosition { last_value: value.unwrap_or(changed.start), is_called: false },
            None => standing,
        };
        let value = position.last_value;
        let min = changed.min;
        let max = changed.max;
        if value < min || value > max {
            let (word, bound, limit) =
                if value < min { ("less", "MINVALUE", min) } else { ("greater", "MAXVALUE", max) };
            let message = format!("RESTART value ({value}) cannot be {word} than {bound} ({limit})");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        self.move_sequence(&changed, position)
    }
}

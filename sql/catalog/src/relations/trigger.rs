//! Triggers of tables and views.

use std::fmt::Write;

use alluvium_base::error::Result;
use alluvium_storage::{PageNo, TreeId};
use alluvium_types::text::quote_identifier;
use serde::{Deserialize, Serialize};

use crate::descriptor::is_default;
use crate::stored::{Definition, Deparser};
use crate::{Catalog, Column, Deferral, Oid, Relation, Table, View};

/// A row of `pg_trigger`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trigger {
    /// `pg_trigger.oid`
    pub oid: Oid,
    /// The trigger's name, which is unique within its relation. Triggers fire in the order of their names.
    pub name: String,
    /// The trigger function: one of the catalog, or a [`BuiltinTrigger`].
    pub function: Oid,
    /// The arguments that the function receives.
    #[serde(default, skip_serializing_if = "is_default")]
    pub arguments: Vec<String>,
    /// When the trigger fires.
    pub timing: TriggerTiming,
    /// Whether the trigger fires for each row rather than once per statement.
    pub for_each_row: bool,
    /// The events that fire the trigger, sorted.
    pub events: Vec<TriggerEvent>,
    /// The positions of the columns in UPDATE OF. An empty list matches any column.
    #[serde(default, skip_serializing_if = "is_default")]
    pub columns: Vec<usize>,
    /// WHEN, over the rows `old` and `new` (see [`Definition::condition`]).
    #[serde(default, skip_serializing_if = "is_default")]
    pub condition: Option<Definition>,
    /// The name of the transition table of old rows.
    #[serde(default, skip_serializing_if = "is_default")]
    pub old_table: Option<String>,
    /// The name of the transition table of new rows.
    #[serde(default, skip_serializing_if = "is_default")]
    pub new_table: Option<String>,
    /// The constraint, if this is a constraint trigger.
    #[serde(default, skip_serializing_if = "is_default")]
    pub constraint: Option<TriggerConstraint>,
    /// The sessions in which the trigger fires.
    #[serde(default, skip_serializing_if = "is_default")]
    pub firing: Firing,
}

/// The constraint of a constraint trigger. It has the trigger's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriggerConstraint {
    /// `pg_constraint.oid`
    pub oid: Oid,
    /// The table that the FROM clause names. Dropping it also drops the trigger.
    pub referenced: Option<Oid>,
    /// The time at which the trigger fires.
    pub deferral: Deferral,
}

/// The moment at which a trigger fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum TriggerTiming {
    Before,
    After,
    InsteadOf,
}

impl TriggerTiming {
    /// Returns the timing as it is written in SQL.
    pub fn sql(self) -> &'static str {
        match self {
            Self::Before => "BEFORE",
            Self::After => "AFTER",
            Self::InsteadOf => "INSTEAD OF",
        }
    }
}

/// A kind of change that fires triggers, in the order in which definitions list them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum TriggerEvent {
    Insert,
    Delete,
    Update,
    Truncate,
}

impl TriggerEvent {
    /// Returns the event as it is written in SQL.
    pub fn sql(self) -> &'static str {
        match self {
            Self::Insert => "INSERT",
            Self::Delete => "DELETE",
            Self::Update => "UPDATE",
            Self::Truncate => "TRUNCATE",
        }
    }
}

/// The values of `session_replication_role` under which a trigger fires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Firing {
    /// The trigger fires if `session_replication_role` is `origin` or `local`.
    #[default]
    Origin,
    /// The trigger fires if `session_replication_role` is `replica`.
    Replica,
    /// The trigger fires under every replication role.
    Always,
    /// The trigger never fires.
    Disabled,
}

impl Firing {
    /// Returns whether the trigger fires. `in_replica` is true if `session_replication_role` is `replica`.
    pub fn fires(self, in_replica: bool) -> bool {
        self == Self::Always || self == if in_replica { Self::Replica } else { Self::Origin }
    }
}

/// The trigger functions that are built in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum BuiltinTrigger {
    SuppressRedundantUpdates = 1291,
    TsvectorUpdate = 3752,
    TsvectorUpdateColumn = 3753,
    Moddatetime = 9450,
}

impl BuiltinTrigger {
    /// All built-in trigger functions. The discriminant of each is its OID.
    pub const ALL: [Self; 4] =
        [Self::SuppressRedundantUpdates, Self::TsvectorUpdate, Self::TsvectorUpdateColumn, Self::Moddatetime];

    /// Returns the built-in trigger function with this OID.
    pub fn of(oid: Oid) -> Option<Self> {
        Self::ALL.into_iter().find(|function| *function as Oid == oid)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::SuppressRedundantUpdates => "suppress_redundant_updates_trigger",
            Self::TsvectorUpdate => "tsvector_update_trigger",
            Self::TsvectorUpdateColumn => "tsvector_update_trigger_column",
            Self::Moddatetime => "moddatetime",
        }
    }

    /// Returns the extension that provides the trigger function.
    pub fn extension(self) -> Option<&'static str> {
        (self == Self::Moddatetime).then_some(alluvium_types::functions::extensions::moddatetime::EXTENSION.name)
    }
}

impl Trigger {
    /// Returns whether the trigger has a transition table.
    pub fn has_transition(&self) -> bool {
        self.old_table.is_some() || self.new_table.is_some()
    }

    /// Returns whether and how the trigger's firing is deferred.
    pub fn deferral(&self) -> Deferral {
        self.constraint.map_or(Deferral::Never, |constraint| constraint.deferral)
    }
}

impl Table {
    /// Returns whether a foreign key is enforced for changes to this table, which may be the referencing or the
    /// referenced table. PostgreSQL enforces foreign keys with internal triggers, so the switches for triggers apply.
    pub fn enforces_key(&self, key: &crate::ForeignKey, in_replica: bool) -> bool {
        !key.not_enforced && !in_replica && !self.disabled_keys.contains(&key.oid)
    }

    /// The constraint of the constraint trigger with this name.
    pub fn constraint_trigger(&self, name: &str) -> Option<TriggerConstraint> {
        self.triggers.iter().find(|trigger| trigger.name == name)?.constraint
    }

    /// Returns whether this descriptor represents a view whose INSTEAD OF triggers receive the written rows.
    pub fn is_view(&self) -> bool {
        self.triggers.iter().any(|trigger| trigger.timing == TriggerTiming::InsteadOf)
    }
}

impl View {
    /// Returns whether the view has an INSTEAD OF trigger for an event.
    pub fn has_instead_of(&self, event: TriggerEvent) -> bool {
        self.triggers
            .iter()
            .any(|trigger| trigger.timing == TriggerTiming::InsteadOf && trigger.events.contains(&event))
    }

    /// Returns the view's columns and triggers as a table without storage. This is the target of a statement that the
    /// view's triggers carry out.
    pub fn as_table(&self) -> Table {
        let mut columns: Vec<_> = self.columns.iter().map(|(name, data_type)| Column::new(name, *data_type)).collect();
        self.collations.iter().for_each(|(at, collation)| columns[*at].collation = Some(*collation));
        self.defaults.iter().for_each(|(at, default)| columns[*at].default = Some(default.clone()));
        let table = Table::new(self.oid, self.schema, &self.name, columns, TreeId(PageNo(0)));
        Table { owner: self.owner, triggers: self.triggers.clone(), ..table }
    }
}

impl Relation {
    /// Returns the relation's triggers, sorted by name.
    pub fn triggers(&self) -> &[Trigger] {
        match self {
            Self::Table(table) => &table.triggers,
            Self::View(view) => &view.triggers,
            _ => &[],
        }
    }
}

impl Catalog {
    /// The relations that may have a trigger, or another part, of this OID.
    pub(crate) fn relations_owning(&self, part: Oid) -> impl Iterator<Item = Relation> + '_ {
        self.owners_of(part).filter_map(move |oid| self.relation_by_oid(oid))
    }
}

impl Deparser<'_> {
    /// Returns the `CREATE TRIGGER` statement of the trigger with this OID.
    pub fn trigger_definition(&self, oid: Oid, pretty: bool) -> Result<Option<String>> {
        for relation in self.catalog.relations_owning(oid) {
            if let Some(trigger) = relation.triggers().iter().find(|trigger| trigger.oid == oid) {
                return self.create_trigger(&relation, trigger, pretty).map(Some);
            }
        }
        Ok(None)
    }

    fn create_trigger(&self, relation: &Relation, trigger: &Trigger, pretty: bool) -> Result<String> {
        let shown = |oid| self.catalog.relation_name(oid, self.search_path).unwrap_or_default();
        let event = |event: &TriggerEvent| match relation {
            Relation::Table(table) if *event == TriggerEvent::Update && !trigger.columns.is_empty() => {
                let names = trigger.columns.iter().map(|at| quote_identifier(&table.columns[*at].name));
                format!("UPDATE OF {}", names.collect::<Vec<_>>().join(", "))
            }
            Relation::View(view) if *event == TriggerEvent::Update && !trigger.columns.is_empty() => {
                let names = trigger.columns.iter().map(|at| quote_identifier(&view.columns[*at].0));
                format!("UPDATE OF {}", names.collect::<Vec<_>>().join(", "))
            }
            _ => event.sql().to_owned(),
        };
        let mut text = format!(
            "CREATE {}TRIGGER {} {} {} ON {}",
            if trigger.constraint.is_some() { "CONSTRAINT " } else { "" },
            quote_identifier(&trigger.name),
            trigger.timing.sql(),
            trigger.events.iter().map(event).collect::<Vec<_>>().join(" OR "),
            if pretty {
                shown(relation.oid())
            } else {
                self.catalog.qualified_name(relation.schema(), relation.name())
            },
        );
        if let Some(constraint) = trigger.constraint {
            constraint.referenced.iter().for_each(|table| _ = write!(text, " FROM {}", shown(*table)));
            text.push_str(match constraint.deferral {
                Deferral::Never => " NOT DEFERRABLE INITIALLY IMMEDIATE",
                Deferral::Immediate => " DEFERRABLE INITIALLY IMMEDIATE",
                Deferral::Deferred => " DEFERRABLE INITIALLY DEFERRED",
            });
        }
        if trigger.has_transition() {
            text.push_str(" REFERENCING");
        }
        for (age, name) in [("OLD", &trigger.old_table), ("NEW", &trigger.new_table)] {
            name.iter().for_each(|name| _ = write!(text, " {age} TABLE AS {}", quote_identifier(name)));
        }
        text.push_str(if trigger.for_each_row { " FOR EACH ROW" } else { " FOR EACH STATEMENT" });
        if let Some(condition) = &trigger.condition {
            _ = write!(text, " WHEN ({})", self.trigger_condition(condition, pretty)?);
        }
        Ok(format!("{text} {}", self.trigger_action(trigger)))
    }

    /// Returns the trigger's clause `EXECUTE FUNCTION name(arguments)`.
    pub fn trigger_action(&self, trigger: &Trigger) -> String {
        let function = match BuiltinTrigger::of(trigger.function) {
            Some(builtin) => match builtin.extension().and_then(|extension| self.extension_schema(extension)) {
                Some(schema) => format!("{}.{}", quote_identifier(schema), builtin.name()),
                None => builtin.name().to_owned(),
            },
            None => self.catalog.function_name(trigger.function, self.search_path).unwrap_or_default(),
        };
        let arguments: Vec<_> =
            trigger.arguments.iter().map(|text| format!("'{}'", text.replace('\'', "''"))).collect();
        format!("EXECUTE FUNCTION {function}({})", arguments.join(", "))
    }
}

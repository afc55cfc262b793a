//! [`Instance`]: a program with the types of its variables, and the plans of its SQL.

use std::sync::{Arc, Weak};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Catalog, Oid};
use alluvium_planner::binder::{VariableConflict, data_type_of};
use alluvium_planner::plan::OutputColumn;
use alluvium_syntax::ast::{PlTarget, PlType, PlVariable, QualifiedName, RaiseLevel};
use alluvium_types::functions::strings::collation::{is_collatable, not_collatable};
use alluvium_types::{BaseType, DataType, RowType};
use parking_lot::Mutex;

use crate::interpreter::Options;
use crate::planned::Planned;
use crate::program::{RoutineKind, in_body};
use crate::trigger::{TRIGGER_VARIABLES, system_slots};
use crate::{Host, Program};

/// The maximum number of record row types that an instance caches.
const MAX_SHAPES: usize = 64;

/// The actual parameter types, result type and collation of a routine call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Types {
    /// The types of all parameters.
    pub parameters: Vec<DataType>,
    /// The result type. For a trigger function, it is the row type of the trigger's table.
    pub result: DataType,
    /// The collation of the arguments, unless it is the default. It applies to variables that have no collation of
    /// their own.
    pub collation: Option<Oid>,
}

/// The type of a variable.
#[derive(Clone, PartialEq)]
pub(crate) struct Slot {
    pub data_type: DataType,
    /// The fields of the variable's type, if it is a named row type. A `record` variable takes its fields from its
    /// current value.
    pub row_type: Option<Arc<RowType>>,
    /// The variable's collation, if it differs from that of its type.
    pub collation: Option<Oid>,
    /// The collation of each field of a named row type, if it differs from that of the field's type.
    pub field_collations: Vec<Option<Oid>>,
}

/// A PL/pgSQL program with the resolved types of its variables and the plans of its SQL.
pub struct Instance {
    pub(crate) program: Arc<Program>,
    /// The routine as the context of an error names it.
    pub(crate) signature: String,
    pub(crate) oid: Oid,
    pub(crate) types: Types,
    pub(crate) slots: Vec<Slot>,
    pub(crate) conflict: VariableConflict,
    /// The last plan of each query.
    pub(crate) plans: Vec<Mutex<Option<Arc<Planned>>>>,
    /// The options, and the version of the settings that they were read from.
    pub(crate) options: Mutex<Option<(u64, Options)>>,
    /// The interned row types of records. Equal row types share one allocation, so that comparing them is cheap.
    shapes: Mutex<Vec<Arc<RowType>>>,
    /// The latest catalog version against which the variables' types were confirmed.
    checked: Mutex<Weak<Catalog>>,
}

impl Instance {
    /// Resolves the types of a program's variables. `oid` is 0 for a DO block.
    pub fn new(program: Arc<Program>, signature: String, oid: Oid, types: Types, host: &dyn Host) -> Result<Self> {
        let catalog = host.catalog()?;
        let slots = resolve(&program, &types, host)?;
        let setting = host.setting("plpgsql.variable_conflict");
        let conflict = match program.tree.conflict.unwrap_or(&setting) {
            "use_variable" => VariableConflict::UseVariable,
            "use_column" => VariableConflict::UseColumn,
            _ => VariableConflict::Error,
        };
        let plans = program.tree.queries.iter().map(|_| Mutex::default()).collect();
        let shapes = Mutex::default();
        let checked = Mutex::new(Arc::downgrade(&catalog));
        Ok(Self { program, signature, oid, types, slots, conflict, plans, options: Mutex::default(), shapes, checked })
    }

    /// Returns whether the instance was created from this program.
    pub fn is_of(&self, program: &Arc<Program>) -> bool {
        Arc::ptr_eq(&self.program, program)
    }

    /// Returns whether the instance was created from this program for these types.
    pub fn is_for(
        &self,
        program: &Arc<Program>,
        parameters: &[DataType],
        result: DataType,
        collation: Option<Oid>,
    ) -> bool {
        self.is_of(program)
            && self.types.parameters == parameters
            && self.types.result == result
            && self.types.collation == collation
    }

    /// Returns whether the instance's variables would have the same types in `catalog`, which must be the host's
    /// catalog.
    pub fn is_current(&self, catalog: &Arc<Catalog>, host: &dyn Host) -> bool {
        let mut checked = self.checked.lock();
        let is_same = std::ptr::eq(checked.as_ptr(), Arc::as_ptr(catalog))
            || resolve(&self.program, &self.types, host).is_ok_and(|slots| slots == self.slots);
        if is_same && !std::ptr::eq(checked.as_ptr(), Arc::as_ptr(catalog)) {
            *checked = Arc::downgrade(catalog);
        }
        is_same
    }

    /// Reports the declarations that hide another variable, if the settings ask for that.
    pub fn check_shadowing(&self, host: &dyn Host) -> Result<()> {
        let (Some(level), tree) = (Options::level_of("shadowed_variables", host), &self.program.tree) else {
            return Ok(());
        };
        for name in &tree.shadowing {
            let message = format!("variable \"{}\" shadows a previously defined variable", name.name);
            let error = name.pos.mark(SqlError::new(SqlState::DUPLICATE_ALIAS, message), &tree.source);
            match level {
                RaiseLevel::Exception => return Err(in_body(error, &tree.source)),
                level => host.notify(level, in_body(error, &tree.source)),
            }
        }
        Ok(())
    }

    /// Returns the row type of a record with these columns.
    pub(crate) fn shape_of(&self, columns: &[OutputColumn]) -> Arc<RowType> {
        let fields = || columns.iter().map(|column| (column.name.as_str(), column.data_type));
        let collations = match columns.iter().any(|column| column.collation.is_some()) {
            true => columns.iter().map(|column| column.collation).collect(),
            false => Vec::new(),
        };
        let mut shapes = self.shapes.lock();
        let is_same = |shape: &&Arc<RowType>| {
            shape.columns.len() == columns.len()
                && shape.collations == collations
                && shape
                    .columns
                    .iter()
                    .zip(columns)
                    .all(|(field, column)| field.0 == column.name && field.1 == column.data_type)
        };
        if let Some(shape) = shapes.iter().find(is_same) {
            return shape.clone();
        }
        let columns = fields().map(|(name, data_type)| (name.to_owned(), data_type)).collect();
        let shape = Arc::new(RowType { relation: None, columns, collations });
        shapes.truncate(MAX_SHAPES - 1);
        shapes.push(shape.clone());
        shape
    }
}

/// The type of each variable.
fn resolve(program: &Program, types: &Types, host: &dyn Host) -> Result<Vec<Slot>> {
    let mut given = types.parameters.clone();
    match program.declaration.kind {
        RoutineKind::EventTrigger => given.extend([DataType::BOOL, DataType::TEXT, DataType::TEXT]),
        _ => given.extend([DataType::BOOL, types.result]),
    }
    if program.declaration.kind == RoutineKind::Trigger {
        given.push(types.result);
        given.extend(TRIGGER_VARIABLES.map(|(_, data_type)| data_type));
        given.extend(system_slots().map(|(_, (.., data_type))| data_type));
    }
    let tree = &program.tree;
    let catalog = host.catalog()?;
    let search_path = host.search_path();
    let mut resolver = Resolver { catalog: &catalog, search_path: &search_path, host, slots: Vec::new() };
    for (at, variable) in tree.variables.iter().enumerate() {
        let slot = match &variable.data_type {
            PlType::Given => resolver.slot(given[at]),
            written => resolver.data_type(written, &tree.source).and_then(|data_type| {
                if is_pseudo_type(data_type) && !data_type.is_record() {
                    let message =
                        format!("variable \"{}\" has pseudo-type {}", variable.name, data_type.name(host.eval()));
                    return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
                }
                resolver.slot(data_type)
            }),
        };
        let slot = slot
            .and_then(|slot| Ok(Slot { collation: resolver.collation(variable, &slot)?.or(types.collation), ..slot }));
        resolver.slots.push(slot.map_err(|error| match (error.fields().position, variable.place) {
            (None, Some(place)) => {
                let name = &program.declaration.name;
                let line = tree.places[place].0;
                error.add_context(format!("compilation of PL/pgSQL function \"{name}\" near line {line}"))
            }
            _ => in_body(error, &tree.source),
        })?);
    }
    Ok(resolver.slots)
}

fn is_pseudo_type(data_type: DataType) -> bool {
    data_type.is_pseudo_record()
        || data_type.base.is_polymorphic()
        || matches!(data_type.base, BaseType::Void | BaseType::Unknown | BaseType::Any)
}

struct Resolver<'a> {
    catalog: &'a Catalog,
    search_path: &'a [String],
    host: &'a dyn Host,
    /// The types of the variables that have been resolved so far.
    slots: Vec<Slot>,
}

impl Resolver<'_> {
    fn slot(&self, data_type: DataType) -> Result<Slot> {
        let is_named = data_type.is_record() && !data_type.is_pseudo_record();
        let row_type = is_named.then(|| self.host.eval().row_type(data_type)).transpose()?;
        let fields = self.catalog.field_collations(data_type).filter(|_| is_named).unwrap_or_default();
        Ok(Slot {
            data_type,
            row_type,
            collation: None,
            field_collations: fields.into_iter().map(|(_, own)| own).collect(),
        })
    }

    /// The collation that a declaration gives: by COLLATE, or with %TYPE.
    fn collation(&self, variable: &PlVariable, slot: &Slot) -> Result<Option<Oid>> {
        if let Some(name) = &variable.collation {
            if !is_collatable(slot.data_type) {
                return Err(not_collatable(slot.data_type, self.host.eval()));
            }
            return self.catalog.require_collation(name, self.search_path).map(|found| Some(found.oid));
        }
        let of_field = |row: &Slot, name: &String| {
            *row.field_collations.get(row.row_type.as_ref()?.columns.iter().position(|(own, _)| own == name)?)?
        };
        Ok(match &variable.data_type {
            PlType::OfVariable(PlTarget { variable, field: None }) => self.slots[*variable].collation,
            PlType::OfVariable(PlTarget { variable, field: Some(field) }) => of_field(&self.slots[*variable], field),
            PlType::OfColumn(relation, column) => of_field(&self.slot(self.row_of(relation)?)?, column),
            _ => None,
        })
    }

    fn data_type(&self, written: &PlType, source: &str) -> Result<DataType> {
        match written {
            PlType::Given => Err(SqlError::internal("a declared variable must have a type")),
            PlType::Named(name) => data_type_of(name, self.host.eval(), self.search_path)
                .map_err(|error| name.name.pos.mark(error, source)),
            PlType::OfVariable(PlTarget { variable, field: None }) => Ok(self.slots[*variable].data_type),
            PlType::OfVariable(PlTarget { variable, field: Some(field) }) => {
                let row = self.slots[*variable].data_type;
                self.column_type(row, &row.name(self.host.eval()), field)
            }
            PlType::OfColumn(relation, column) => self.column_type(self.row_of(relation)?, &relation.name, column),
            PlType::RowOf(relation) => self.row_of(relation),
            PlType::ArrayOf(element) => self
                .data_type(element, source)
                .map(|element| if element.array { element } else { element.array_type() }),
        }
    }

    /// The row type of a relation, or the composite type of that name.
    fn row_of(&self, name: &QualifiedName) -> Result<DataType> {
        let named =
            data_type_of(&alluvium_syntax::ast::TypeName::new(name.clone()), self.host.eval(), self.search_path);
        match self.catalog.written_relation(name, self.search_path) {
            Ok(relation) => Ok(DataType::row_of(relation.oid())),
            Err(error) => named.ok().filter(|data_type| data_type.is_composite()).ok_or(error),
        }
    }

    fn column_type(&self, row: DataType, relation: &str, column: &str) -> Result<DataType> {
        let row_type = self.host.eval().row_type(row)?;
        row_type.columns.iter().find(|(name, _)| name == column).map(|(_, data_type)| *data_type).ok_or_else(|| {
            let message = format!("column \"{column}\" of relation \"{relation}\" does not exist");
            SqlError::new(SqlState::UNDEFINED_COLUMN, message)
        })
    }
}

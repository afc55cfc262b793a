//! CREATE INDEX and ALTER INDEX.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::stored::Definition;
use alluvium_catalog::{Index, IndexColumn, IndexExpression, IndexMethod, OperatorClass, Privilege, Table};
use alluvium_executor::table::require_immutable;
use alluvium_syntax::ast::{CreateIndex, ExprKind, Ident, IndexElement};
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::extensions::{ClassDefinition, ClassEntries, EXTENSIONS};
use alluvium_types::{BaseType, DataType};

use super::string_classes::foreign_input;
use super::vector_definition::{check_vector_index, check_vector_options, exact_search_warning};
use crate::constraints::key_columns::MAX_KEY_COLUMNS;
use crate::expression::retype::Purpose;
use crate::tables::options::{self, OptionTarget};
use crate::transaction::{DdlTransaction, duplicate_relation, qualified};

/// Fails with 42704 if a type has no sort order, and so cannot be indexed.
pub(crate) fn require_indexable(data_type: DataType, eval: &EvalContext) -> Result<()> {
    require_default_class(IndexMethod::BTree, data_type, eval)
}

/// Whether a column is one of boxes in a BRIN index. Its entries are ordered by their bytes, which no operator searches.
fn is_brin_of_boxes(method: IndexMethod, data_type: DataType) -> bool {
    method == IndexMethod::Brin && data_type.same_type(DataType::new(BaseType::Box))
}

/// Fails with 42704 if a type has no default operator class for `method`, an access method that indexes whole values.
fn require_default_class(method: IndexMethod, data_type: DataType, eval: &EvalContext) -> Result<()> {
    if is_brin_of_boxes(method, data_type) {
        return Ok(());
    }
    if data_type.has_equality()
        && !matches!(data_type.base, BaseType::Cid | BaseType::Aclitem | BaseType::Lquery | BaseType::Ltxtquery)
        && !data_type.is_pseudo_record()
    {
        return Ok(());
    }
    let name = data_type.name(eval);
    let method = method.name();
    let message = format!("data type {name} has no default operator class for access method \"{method}\"");
    Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message).with_hint(NO_CLASS_HINT))
}

const NO_CLASS_HINT: &str =
    "You must specify an operator class for the index or define a default operator class for the data type.";

/// CREATE INDEX. Readers go on; without CONCURRENTLY, writers wait until the transaction ends.
pub(crate) fn create(work: &mut DdlTransaction<'_>, statement: &CreateIndex) -> Result<()> {
    let (method, options) = work.index_options(statement)?;
    let table_name = qualified(&statement.table.name, work)?;
    // Both conflict with themselves: two builds on a table would both rewrite its descriptor.
    let mode =
        if statement.concurrently { TableLockMode::ShareUpdateExclusive } else { TableLockMode::ShareRowExclusive };
    let table = work.lock_stored(&table_name, mode)?;
    if statement.concurrently && table.is_partitioned() {
        let message = format!("cannot create index on partitioned table \"{}\" concurrently", table.name);
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    work.require_unused(&table, "CREATE INDEX")?;
    work.catalog.require_schema_privilege(work.context.role, table.schema, Privilege::Create)?;
    let mut index = work.described_index(statement, &table, method, options)?;
    let name = match &statement.name {
        Some(name) => {
            let name = name.name.clone();
            work.lock_name(table.schema, &name)?;
            if work.catalog.relation_in(table.schema, &name).is_some() {
                if statement.if_not_exists {
                    let message = format!("relation \"{name}\" already exists, skipping");
                    work.notice(SqlState::DUPLICATE_TABLE, message);
                    return Ok(());
                }
                return Err(duplicate_relation(&name));
            }
            name
        }
        None => work.index_name(&table, None, &column_names(&table, &index), "idx")?,
    };
    index.name = name;
    index.oid = work.allocate_oid_in(table.oid)?;
    let oid = index.oid;
    let warning = exact_search_warning(&table, &index);
    let command = if statement.concurrently { "CREATE INDEX CONCURRENTLY" } else { "CREATE INDEX" };
    let _progress = work.report_build(command, &table, index.oid)?;
    let mut changed = Table::clone(&table);
    if statement.concurrently && work.can_build_elsewhere(&table) {
        work.refuse_local_constant()?;
        changed.indexes.push(work.create_online(&table, &index)?);
    } else {
        if statement.concurrently {
            // The weaker lock has let writers go on.
            work.lock(table.oid, TableLockMode::ShareRowExclusive)?;
        }
        changed.indexes.push(work.build_locked(&table, index)?);
    }
    work.put_table(changed)?;
    warning.into_iter().for_each(|message| work.warning(message));
    if statement.table.only { Ok(()) } else { work.pass_to_partitions(table.oid, oid) }
}

/// The names of the keys and the included columns, from which the default name of an index is made.
pub(crate) fn column_names(table: &Table, index: &Index) -> Vec<String> {
    let keys = index.columns.iter().map(|column| index.attribute_name(table, column));
    keys.chain(index.include.iter().map(|at| table.columns[*at].name.clone())).collect()
}

/// 0A000 if a feature of B-trees is `used` with another method.
fn require_btree(method: IndexMethod, used: bool, feature: &str) -> Result<()> {
    if !used || method == IndexMethod::BTree {
        return Ok(());
    }
    let message = format!("access method \"{}\" does not support {feature}", method.name());
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
}

/// The position of a column after INCLUDE, where only its name may stand.
fn included_column(table: &Table, element: &IndexElement) -> Result<usize> {
    let Some(name) = element.expr.as_name() else {
        return Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "expressions are not supported in included columns",
        ));
    };
    let refused = match element {
        IndexElement { collation: Some(_), .. } => "a collation",
        IndexElement { class: Some(_), .. } => "an operator class",
        IndexElement { descending: Some(_), .. } => "ASC/DESC options",
        IndexElement { nulls_first: Some(_), .. } => "NULLS FIRST/LAST options",
        _ => return position(table, name),
    };
    Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, format!("including column does not support {refused}")))
}

pub(crate) fn position(table: &Table, column: &Ident) -> Result<usize> {
    let name = &column.name;
    let missing = || SqlError::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist"));
    table.column(name).ok_or_else(missing)
}

/// Returns whether `name` is a BRIN minmax, minmax-multi or bloom operator class. In PostgreSQL, these choose how
/// values are summarized.
fn is_summary_class(name: &str) -> bool {
    ["_minmax_ops", "_minmax_multi_ops", "_bloom_ops"].iter().any(|suffix| name.ends_with(suffix))
}

/// Validates operator class options. The accepted options are `siglen` and `numranges`, which size GiST keys and have
/// no effect on an inverted index.
fn check_class_options(method: IndexMethod, given: &[alluvium_syntax::ast::Definition]) -> Result<()> {
    for (at, option) in options::written(given).iter().enumerate() {
        let message = match option.split_once('=').unwrap_or((option, "")) {
            _ if method != IndexMethod::Gist => return Err(SqlError::unsupported("an option of an operator class")),
            (name @ ("siglen" | "numranges"), _) if at > 0 => format!("parameter \"{name}\" specified more than once"),
            ("siglen", value) if matches!(value.parse(), Ok(1..=2024)) => continue,
            ("numranges", value) if matches!(value.parse(), Ok(1..=252)) => continue,
            (name @ ("siglen" | "numranges"), value) => format!("value {value} out of bounds for option \"{name}\""),
            (name, _) => format!("unrecognized parameter \"{name}\""),
        };
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(())
}

/// The operator class of a column of a B-tree, if it is not the default one. Those for patterns order text by its bytes.
pub(crate) fn operator_class(class: &str, data_type: DataType, eval: &EvalContext) -> Result<Option<String>> {
    let own = format!("{}_ops", data_type.internal_name(eval));
    let text = !data_type.array && matches!(data_type.base, BaseType::Text | BaseType::Varchar);
    let fits = |known: &ClassDefinition| {
        known.entries == ClassEntries::Ordered && known.name == class && known.input.same_type(data_type)
    };
    match class {
        _ if class == own => Ok(None),
        "text_ops" | "varchar_ops" if text => Ok(None),
        "text_pattern_ops" | "varchar_pattern_ops" if text => Ok(Some(class.to_owned())),
        "bpchar_pattern_ops" if data_type.base == BaseType::Bpchar => Ok(Some(class.to_owned())),
        _ if EXTENSIONS.iter().flat_map(|extension| extension.operator_classes).any(fits) => Ok(Some(class.to_owned())),
        "range_ops" if data_type.category() == alluvium_types::Category::Range => Ok(None),
        "inet_ops" | "cidr_ops" if !data_type.array && matches!(data_type.base, BaseType::Inet | BaseType::Cidr) => {
            Ok(None)
        }
        "array_ops" if data_type.array => Ok(None),
        "enum_ops" if data_type.is_enum() => Ok(None),
        _ => {
            let message = format!("operator class \"{class}\" does not exist for access method \"btree\"");
            Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message))
        }
    }
}

impl DdlTransaction<'_> {
    /// The method and the storage parameters of CREATE INDEX, with the checks that need no table.
    pub fn index_options(&self, statement: &CreateIndex) -> Result<(IndexMethod, Vec<String>)> {
        let method = self.index_method(statement.method.as_ref())?;
        require_btree(method, statement.unique, "unique indexes")?;
        require_btree(
            method,
            !statement.include.is_empty() && !matches!(method, IndexMethod::Gist | IndexMethod::SpGist),
            "included columns",
        )?;
        require_btree(
            method,
            matches!(method, IndexMethod::Hash | IndexMethod::SpGist) && statement.keys.len() > 1,
            "multicolumn indexes",
        )?;
        let options = options::checked(OptionTarget::Index(method), options::written(&statement.options))?;
        options::require_default_tablespace(statement.tablespace.as_ref())?;
        Ok((method, options))
    }

    /// The descriptor of CREATE INDEX, without its name, its OID and its tree.
    pub fn described_index(
        &mut self,
        statement: &CreateIndex,
        table: &Table,
        method: IndexMethod,
        options: Vec<String>,
    ) -> Result<Index> {
        let mut index = Index {
            table: table.oid,
            unique: statement.unique,
            nulls_not_distinct: statement.nulls_not_distinct,
            valid: true,
            method,
            options,
            ..Index::default()
        };
        for (at, column) in statement.keys.iter().enumerate() {
            let is_prefix = method.is_vector() && at + 1 < statement.keys.len();
            self.add_key(table, column, is_prefix, &mut index)?;
        }
        check_vector_index(table, &index)?;
        check_vector_options(&index)?;
        index.include =
            statement.include.iter().map(|element| included_column(table, element)).collect::<Result<_>>()?;
        self.finish_index(table, statement.predicate.as_ref(), &mut index)?;
        Ok(index)
    }

    /// Looks up an index access method by name. An extension's methods exist only while it is installed.
    pub fn index_method(&self, name: Option<&Ident>) -> Result<IndexMethod> {
        let name = name.map_or("btree", |name| &name.name);
        let method = IndexMethod::ALL.into_iter().find(|method| method.name() == name);
        let method = method.ok_or_else(|| SqlError::unsupported(format!("index method \"{name}\"")))?;
        if self.catalog.schema_of_builtin(method.extension()).is_none() {
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("access method \"{name}\" does not exist")));
        }
        Ok(method)
    }

    /// An index after a change of a column's type: its expressions have new types, which its operator classes must accept.
    /// `old` is the table before the statement's first such change.
    pub fn retyped_index(&mut self, old: &Table, table: &Table, index: &Index) -> Result<Index> {
        let mut index = index.clone();
        // Only a primary key, which has no expressions, can have become an index since then.
        if let Some(original) = old.index(index.oid) {
            index.columns.clone_from(&original.columns);
            index.classes.clone_from(&original.classes);
            index.expressions.clone_from(&original.expressions);
            index.predicate.clone_from(&original.predicate);
        }
        for expression in &mut index.expressions {
            expression.definition = self.retyped_definition(&expression.definition, Purpose::Value, old, table)?;
            expression.data_type = self.indexed_type(&expression.definition, table)?;
        }
        if let Some(predicate) = &mut index.predicate {
            *predicate = self.retyped_definition(predicate, Purpose::Predicate, old, table)?;
            require_immutable(&self.bind_condition(predicate, table, "WHERE")?, "index predicate")?;
        }
        for (at, column) in index.columns.iter().enumerate() {
            let data_type = index.data_type(table, column);
            let class = index.classes.iter().find(|(of, _)| *of == at);
            if !index.is_by_value() && !index.is_prefix(at) {
                self.inverted_class(index.method, class.map(|(_, class)| class.as_str()), data_type)?;
            } else {
                require_default_class(index.method, data_type, self.context.eval)?;
                if let Some((_, class)) = class
                    && (index.is_prefix(at) || foreign_input(class, data_type).is_none())
                    && operator_class(class, data_type, self.context.eval).is_err()
                {
                    let name = data_type.name(self.context.eval);
                    let message = format!("operator class \"{class}\" does not accept data type {name}");
                    return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
                }
            }
        }
        for at in 0..index.columns.len() {
            self.convert_to_class(table, &mut index, at)?;
        }
        check_vector_index(table, &index)?;
        self.check_exclusion_operators(table, &index)?;
        let types: Vec<DataType> = index.columns.iter().map(|column| index.data_type(table, column)).collect();
        index.collations.retain(|(at, _)| alluvium_types::functions::strings::collation::is_collatable(types[*at]));
        self.collate_index(table, &mut index)?;
        Ok(index)
    }

    /// Checks the number of columns of a new index, and adds its condition and its collators.
    pub fn finish_index(
        &mut self,
        table: &Table,
        predicate: Option<&alluvium_syntax::ast::Expr>,
        index: &mut Index,
    ) -> Result<()> {
        if index.columns.len() + index.include.len() > MAX_KEY_COLUMNS {
            let message = format!("cannot use more than {MAX_KEY_COLUMNS} columns in an index");
            return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
        }
        if let Some(predicate) = predicate {
            let condition = self.define_condition(predicate, table, "WHERE")?;
            require_immutable(&self.bind_condition(&condition, table, "WHERE")?, "index predicate")?;
            index.predicate = Some(condition);
        }
        let objects = if index.constraint { "unique constraints" } else { "indexes" };
        let uses = |at| crate::tables::alter_table::reads_column(index, at);
        crate::tables::generated::refuse_virtual(table, objects, &uses)?;
        index.use_current_entries(table);
        self.collate_index(table, index)
    }

    /// The operator class of a column of an inverted index, if it is not the default one of its type.
    fn inverted_class(&self, method: IndexMethod, name: Option<&str>, data_type: DataType) -> Result<Option<String>> {
        let exists =
            |class: &&OperatorClass| class.extension.is_none_or(|name| self.catalog.extension_schema(name).is_some());
        let default = OperatorClass::default_for(method, data_type).filter(exists);
        let eval = self.context.eval;
        let Some(name) = name else {
            let message = format!(
                "data type {} has no default operator class for access method \"{}\"",
                data_type.name(eval),
                method.name()
            );
            return default
                .map(|_| None)
                .ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, message).with_hint(NO_CLASS_HINT));
        };
        let Some(class) = OperatorClass::named(method, name).filter(exists) else {
            let message = format!("operator class \"{name}\" does not exist for access method \"{}\"", method.name());
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
        };
        if !class.accepts(data_type) {
            let message = format!("operator class \"{name}\" does not accept data type {}", data_type.name(eval));
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        Ok(default.is_none_or(|default| default.oid != class.oid).then(|| name.to_owned()))
    }

    /// The type of an index expression, which must be immutable.
    fn indexed_type(&self, definition: &Definition, table: &Table) -> Result<DataType> {
        let bound = self.bind_stored(definition, table, None)?;
        require_immutable(&bound, "index expression")?;
        Ok(if bound.data_type().is_unknown() { DataType::TEXT } else { bound.data_type() })
    }

    /// Adds a column or an expression. NULLs stand last, or first in a descending column, unless said otherwise.
    pub fn add_index_column(&mut self, table: &Table, key: &IndexElement, index: &mut Index) -> Result<()> {
        self.add_key(table, key, false, index)
    }

    /// Adds a key to an index descriptor. `is_prefix` says that the column precedes the vector of a vector index, and
    /// so uses B-tree operator classes.
    fn add_key(&mut self, table: &Table, key: &IndexElement, is_prefix: bool, index: &mut Index) -> Result<()> {
        // A BRIN index has an entry for each row, so it needs no kind of summary.
        let summary =
            key.class.as_ref().filter(|class| index.method == IndexMethod::Brin && is_summary_class(&class.name));
        match summary {
            Some(class) => {
                let message = format!("operator class \"{}\" is not kept: BRIN indexes store no summaries", class.name);
                self.warning_of(SqlState::WARNING, message);
            }
            None => check_class_options(index.method, &key.class_options)?,
        }
        let (expr, collation) = match &key.expr.kind {
            ExprKind::Collate { operand, collation } => (&**operand, key.collation.as_ref().or(Some(collation))),
            _ => (&key.expr, key.collation.as_ref()),
        };
        let descending = key.descending == Some(true);
        let nulls_first = key.nulls_first.unwrap_or(descending);
        let added = match expr.as_name() {
            Some(name) => IndexColumn { column: position(table, name)?, descending, nulls_first },
            None => {
                let definition = self.define_over(expr, table, None)?;
                let data_type = self.indexed_type(&definition, table)?;
                index.expressions.push(IndexExpression { definition, data_type, statistics_target: None });
                IndexColumn::of_expression(index.expressions.len() - 1, descending, nulls_first)
            }
        };
        let data_type = index.data_type(table, &added);
        require_btree(index.method, key.descending.is_some(), "ASC/DESC options")?;
        require_btree(index.method, key.nulls_first.is_some(), "NULLS FIRST/LAST options")?;
        key.class.iter().try_for_each(|class| self.require_named_schema(class))?;
        let class = key.class.as_ref().filter(|_| summary.is_none()).map(|class| class.name.as_str());
        if is_prefix && OperatorClass::all().iter().any(|own| own.method == index.method && class == Some(&*own.name)) {
            require_btree(index.method, true, "multicolumn indexes")?;
        }
        let class = if !index.is_by_value() && !is_prefix {
            self.inverted_class(index.method, class, data_type)?
        } else {
            require_default_class(index.method, data_type, self.context.eval)?;
            let class =
                class.filter(|class| *class != "box_inclusion_ops" || !is_brin_of_boxes(index.method, data_type));
            match class {
                Some(class) if !is_prefix && foreign_input(class, data_type).is_some() => Some(class.to_owned()),
                // This is the default class of no type, so the key keeps it when its column gets another type.
                Some(class @ "varchar_ops") => {
                    operator_class(class, data_type, self.context.eval).map(|_| Some(class.to_owned()))?
                }
                Some(class) => operator_class(class, data_type, self.context.eval)?,
                None => None,
            }
        };
        index.classes.extend(class.map(|class| (index.columns.len(), class)));
        if let Some(name) = collation {
            let given = self.named_collation(name, data_type)?;
            if self.own_key_collation(table, index, &added).ok() != Some(Some(given)) {
                index.collations.push((index.columns.len(), given));
            }
        }
        index.columns.push(added);
        let at = index.columns.len() - 1;
        self.convert_to_class(table, index, at)
    }
}

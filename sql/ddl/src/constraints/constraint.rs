//! PRIMARY KEY, UNIQUE and CHECK: from syntax to descriptors. FOREIGN KEY goes on in `foreign_key`.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Check, Deferral, Index, IndexColumn, IndexMethod, Oid, PrimaryKey, Table};
use alluvium_syntax::ast::{self, ConstraintAttributes, Expr};
use alluvium_types::functions::EvalContext;

use super::foreign_key::NewForeignKey;
use super::key_columns::{MAX_KEY_COLUMNS, names};
use crate::tables::generated::refuse_virtual;
use crate::tables::options::{self, OptionTarget, require_default_tablespace};
use crate::transaction::DdlTransaction;

/// A constraint as written.
#[derive(Clone, Debug)]
pub(crate) struct NewConstraint {
    pub name: Option<String>,
    pub kind: ConstraintKind,
}

/// Column constraints, each with the name of its column.
pub(crate) type ColumnConstraints = Vec<(String, NewConstraint)>;

#[derive(Clone, Debug)]
pub(crate) enum ConstraintKind {
    PrimaryKey(NewKey),
    Unique(NewKey),
    Exclusion(Box<ast::Exclusion>, Deferral),
    Check(Box<Expr>),
    /// CHECK with NO INHERIT.
    PrivateCheck(Box<Expr>),
    ForeignKey(NewForeignKey),
    /// A check or a foreign key that is NOT ENFORCED.
    Unenforced(Box<ConstraintKind>),
}

impl ConstraintKind {
    /// Returns the constraint, marked NOT ENFORCED if `not_enforced` is set.
    pub fn lapsed(self, not_enforced: bool) -> Self {
        if not_enforced { Self::Unenforced(Box::new(self)) } else { self }
    }

    /// Returns whether the constraint is a CHECK constraint.
    pub fn is_check(&self) -> bool {
        match self {
            Self::Check(..) | Self::PrivateCheck(..) => true,
            Self::PrimaryKey(..) | Self::Unique(..) | Self::Exclusion(..) | Self::ForeignKey(_) => false,
            Self::Unenforced(kind) => kind.is_check(),
        }
    }

    /// Returns whether this is a foreign key, enforced or not.
    pub fn is_foreign_key(&self) -> bool {
        match self {
            Self::Unenforced(kind) => kind.is_foreign_key(),
            kind => matches!(kind, Self::ForeignKey(_)),
        }
    }

    /// Returns the constraint's sort position among the constraints of a new table. Keys come first, so that a
    /// generated CHECK name never takes the name of a key.
    pub fn rank(&self) -> u8 {
        match self {
            Self::PrimaryKey(..) => 0,
            Self::Unique(..) | Self::Exclusion(..) => 1,
            Self::Check(..) | Self::PrivateCheck(..) => 2,
            Self::ForeignKey(_) => 3,
            Self::Unenforced(kind) => kind.rank(),
        }
    }
}

/// A PRIMARY KEY or UNIQUE constraint as written.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct NewKey {
    pub columns: Vec<String>,
    pub include: Vec<String>,
    pub deferral: Deferral,
    pub nulls_not_distinct: bool,
    pub without_overlaps: bool,
    /// The storage parameters of the constraint's index.
    pub options: Vec<String>,
}

impl NewConstraint {
    /// Converts the syntax of a table constraint. With `column`, converts a key, check or reference that was written as
    /// a column constraint.
    pub fn new(constraint: &ast::Constraint, column: Option<&str>) -> Result<Self> {
        let name = constraint.name.as_ref().map(|name| name.name.clone());
        let is_private = constraint.attributes.no_inherit;
        if !matches!(constraint.kind, ast::ConstraintKind::Check(_)) {
            refuse_unsupported_attributes(&constraint.attributes)?;
        }
        let deferral = deferral(&constraint.attributes);
        let kind = match &constraint.kind {
            ast::ConstraintKind::Key(key) => {
                let without_overlaps = key.without_overlaps;
                let method = if without_overlaps { IndexMethod::Gist } else { IndexMethod::BTree };
                let options = options::checked(OptionTarget::Index(method), options::written(&key.index.options))?;
                require_default_tablespace(key.index.tablespace.as_ref())?;
                let columns = column.map_or_else(|| names(&key.columns), |column| vec![column.to_owned()]);
                let include = names(&key.index.include);
                let nulls_not_distinct = key.nulls_not_distinct;
                let new = NewKey { columns, include, deferral, nulls_not_distinct, without_overlaps, options };
                if key.primary { ConstraintKind::PrimaryKey(new) } else { ConstraintKind::Unique(new) }
            }
            ast::ConstraintKind::Check(condition) if is_private => {
                ConstraintKind::PrivateCheck(Box::new(condition.clone()))
            }
            ast::ConstraintKind::Check(condition) => ConstraintKind::Check(Box::new(condition.clone())),
            ast::ConstraintKind::ForeignKey(key) => {
                ConstraintKind::ForeignKey(NewForeignKey::new(key, column, deferral)?)
            }
            ast::ConstraintKind::Exclusion(written) => ConstraintKind::Exclusion(Box::new(written.clone()), deferral),
            ast::ConstraintKind::UsingIndex { .. } => {
                let message = "cannot use an existing index in CREATE TABLE";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            other => return Err(SqlError::internal(format!("{other:?} belongs to the definition of a column"))),
        };
        Ok(Self { name, kind: kind.lapsed(constraint.attributes.enforced == Some(false)) })
    }
}

/// Merges each UNIQUE constraint of a new table into an identical earlier key. If the earlier key has no name, it takes
/// the name of the merged constraint.
pub(crate) fn without_repeated_keys(constraints: Vec<NewConstraint>) -> Vec<NewConstraint> {
    let mut kept: Vec<NewConstraint> = Vec::new();
    for constraint in constraints {
        let repeats = |earlier: &ConstraintKind| match (earlier, &constraint.kind) {
            (ConstraintKind::PrimaryKey(earlier) | ConstraintKind::Unique(earlier), ConstraintKind::Unique(key)) => {
                earlier == key
            }
            _ => false,
        };
        match kept.iter_mut().find(|earlier| repeats(&earlier.kind)) {
            Some(earlier) => earlier.name = earlier.name.take().or(constraint.name),
            None => kept.push(constraint),
        }
    }
    kept
}

/// The time at which a constraint with these attributes is checked.
pub(crate) fn deferral(attributes: &ConstraintAttributes) -> Deferral {
    match (attributes.deferrable, attributes.initially_deferred) {
        (_, Some(true)) => Deferral::Deferred,
        (Some(true), _) => Deferral::Immediate,
        _ => Deferral::Never,
    }
}

/// 0A000 for NO INHERIT.
pub(crate) fn refuse_unsupported_attributes(attributes: &ConstraintAttributes) -> Result<()> {
    if attributes.no_inherit { Err(SqlError::unsupported("NO INHERIT for this kind of constraint")) } else { Ok(()) }
}

/// Positions of a key's columns, and of those that it only includes.
fn keys_and_included(table: &Table, key: &NewKey, eval: &EvalContext) -> Result<(Vec<usize>, Vec<usize>)> {
    let columns = positions(table, &key.columns, eval)?;
    let position = |name: &String| {
        let missing = || format!("column \"{name}\" named in key does not exist");
        table.column(name).ok_or_else(|| SqlError::new(SqlState::UNDEFINED_COLUMN, missing()))
    };
    Ok((columns, key.include.iter().map(position).collect::<Result<_>>()?))
}

/// Positions of a key's columns.
fn positions(table: &Table, columns: &[String], eval: &EvalContext) -> Result<Vec<usize>> {
    if columns.len() > MAX_KEY_COLUMNS {
        let message = format!("cannot use more than {MAX_KEY_COLUMNS} columns in an index");
        return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
    }
    let mut found = Vec::with_capacity(columns.len());
    for name in columns {
        let position = table.column(name).ok_or_else(|| {
            let message = format!("column \"{name}\" named in key does not exist");
            SqlError::new(SqlState::UNDEFINED_COLUMN, message)
        })?;
        if found.contains(&position) {
            let message = format!("column \"{name}\" appears twice in key");
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        crate::indexes::index::require_indexable(table.columns[position].data_type, eval)?;
        found.push(position);
    }
    Ok(found)
}

/// Fails with 42P16 if a table has a primary key already.
pub(crate) fn refuse_second_primary_key(table: &Table) -> Result<()> {
    if table.has_primary_key() {
        let message = format!("multiple primary keys for table \"{}\" are not allowed", table.name);
        return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    Ok(())
}

impl DdlTransaction<'_> {
    /// Adds a constraint to a table's descriptor, and creates new B+trees for its index. The table's rows must already
    /// satisfy the constraint. The caller adds the NOT NULL constraints of a primary key.
    pub fn attach_constraint(&mut self, table: &mut Table, constraint: NewConstraint) -> Result<()> {
        match constraint.kind {
            ConstraintKind::Unenforced(kind) => {
                let checks = table.checks.len();
                let keys = table.foreign_keys.len();
                self.attach_constraint(table, NewConstraint { name: constraint.name, kind: *kind })?;
                table.checks[checks..].iter_mut().for_each(|own| (own.not_enforced, own.not_valid) = (true, true));
                table.foreign_keys[keys..].iter_mut().for_each(|own| (own.not_enforced, own.not_valid) = (true, true));
            }
            ConstraintKind::PrimaryKey(key) => {
                let deferral = key.deferral;
                refuse_second_primary_key(table)?;
                let (columns, include) = keys_and_included(table, &key, self.context.eval)?;
                refuse_virtual(table, "primary keys", &|at| columns.contains(&at) || include.contains(&at))?;
                let name = self.index_name(table, constraint.name, &[], "pkey")?;
                if key.without_overlaps {
                    return self.attach_temporal_key(
                        table,
                        Index { name, primary: true, include, ..Index::default() },
                        key,
                    );
                }
                let options = key.options;
                // Rows are stored only by a key that always holds, and that no new version of a collator changes.
                if deferral.is_deferrable() || columns.iter().any(|at| self.is_nondeterministic(&table.columns[*at])) {
                    let index = self.constraint_index(table, name, &columns)?;
                    let unique = !deferral.is_deferrable();
                    table.indexes.push(Arc::new(Index { primary: true, unique, deferral, include, options, ..index }));
                    return Ok(());
                }
                let oid = self.allocate_oid_in(table.oid)?;
                let constraint_oid = self.allocate_oid_in(table.oid)?;
                table.primary_key = Some(PrimaryKey { oid, constraint_oid, name, columns, include, options });
                table.has_opaque_keys = false;
            }
            ConstraintKind::Unique(key) => {
                let (columns, include) = keys_and_included(table, &key, self.context.eval)?;
                refuse_virtual(table, "unique constraints", &|at| columns.contains(&at) || include.contains(&at))?;
                let name =
                    self.index_name(table, constraint.name, &[&key.columns[..], &key.include].concat(), "key")?;
                if key.without_overlaps {
                    return self.attach_temporal_key(table, Index { name, include, ..Index::default() }, key);
                }
                let NewKey { deferral, nulls_not_distinct, options, .. } = key;
                let index = self.constraint_index(table, name, &columns)?;
                let unique = !deferral.is_deferrable();
                table.indexes.push(Arc::new(Index { unique, deferral, nulls_not_distinct, include, options, ..index }));
            }
            ConstraintKind::Check(expr) => {
                let expression = self.define_condition(&expr, table, "CHECK")?;
                // A condition that reads exactly one column is named after it.
                let column = match expression.columns().collect::<Vec<_>>()[..] {
                    [only] => Some(table.columns[only].name.clone()),
                    _ => None,
                };
                self.check_condition(&expression, table)?;
                let name = self.check_name(table, constraint.name, column)?;
                let oid = self.allocate_oid_in(table.oid)?;
                table.checks.push(Check { oid, name, expression, not_valid: false, not_enforced: false });
            }
            ConstraintKind::Exclusion(written, deferral) => {
                self.attach_exclusion(table, constraint.name, &written, deferral)?
            }
            ConstraintKind::PrivateCheck(expr) => {
                self.attach_constraint(
                    table,
                    NewConstraint { name: constraint.name, kind: ConstraintKind::Check(expr) },
                )?;
                table.inheritance.private_checks.extend(table.checks.last().map(|check| check.oid));
            }
            ConstraintKind::ForeignKey(new) => self.attach_foreign_key(table, constraint.name, new)?,
        }
        Ok(())
    }

    /// The index of a new constraint, with a new tree.
    pub fn constraint_index(&self, table: &Table, name: String, columns: &[usize]) -> Result<Index> {
        let ascending = |column: &usize| IndexColumn { column: *column, descending: false, nulls_first: false };
        let mut index = Index {
            oid: self.allocate_oid_in(table.oid)?,
            constraint_oid: self.allocate_oid_in(table.oid)?,
            name,
            table: table.oid,
            columns: columns.iter().map(ascending).collect(),
            constraint: true,
            tree: self.create_tree_in(table.oid)?.0.0,
            valid: true,
            ..Index::default()
        };
        self.collate_index(table, &mut index)?;
        Ok(index)
    }

    /// The given name of an index, if it is free, or a generated one. The name is locked.
    pub fn index_name(
        &mut self,
        table: &Table,
        given: Option<String>,
        columns: &[String],
        suffix: &str,
    ) -> Result<String> {
        let own: Vec<String> = names_of(table);
        let name = match given {
            Some(name) => name,
            None => self.free_name(table.schema, &table.name, &numbered(columns).join("_"), suffix, &own),
        };
        self.lock_name(table.schema, &name)?;
        if own.contains(&name) || self.catalog.relation_in(table.schema, &name).is_some() {
            return Err(crate::transaction::duplicate_relation(&name));
        }
        self.require_free_constraint(table, &name)?;
        Ok(name)
    }

    fn check_name(&self, table: &Table, given: Option<String>, column: Option<String>) -> Result<String> {
        if let Some(name) = given {
            self.require_free_constraint(table, &name)?;
            return Ok(name);
        }
        let taken: Vec<String> = table.constraint_names().map(str::to_owned).collect();
        Ok(self.free_name(table.schema, &table.name, &column.unwrap_or_default(), "check", &taken))
    }

    /// 42710 when the table has a constraint of this name.
    pub fn require_free_constraint(&self, table: &Table, name: &str) -> Result<()> {
        if table.constraint_names().all(|own| own != name) {
            return Ok(());
        }
        let message = format!("constraint \"{name}\" for relation \"{}\" already exists", table.name);
        Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message))
    }
}

/// Returns the names used by a table that is not in the catalog yet.
fn names_of(table: &Table) -> Vec<String> {
    let indexes = table.indexes.iter().map(|index| index.name.clone());
    indexes.chain(table.primary_key.iter().map(|key| key.name.clone())).chain([table.name.clone()]).collect()
}

/// A constraint of a table, by name.
pub(crate) enum FoundConstraint {
    PrimaryKey,
    /// A constraint that is backed by the index with this OID.
    Unique(Oid),
    /// A CHECK constraint, by its position among the table's checks.
    Check(usize),
    /// A foreign key, by its position among the table's foreign keys.
    ForeignKey(usize),
    /// A NOT NULL constraint, by the position of its column.
    NotNull(usize),
}

/// Finds a constraint by name.
pub(crate) fn find_constraint(table: &Table, name: &str) -> Option<FoundConstraint> {
    if table.primary_key.as_ref().is_some_and(|key| key.name == name) {
        return Some(FoundConstraint::PrimaryKey);
    }
    if let Some(index) = table.indexes.iter().find(|index| index.constraint && index.name == name) {
        return Some(FoundConstraint::Unique(index.oid));
    }
    if let Some(at) = table.foreign_keys.iter().position(|key| key.name == name) {
        return Some(FoundConstraint::ForeignKey(at));
    }
    if let Some((at, _)) = table.not_nulls().find(|(_, constraint)| constraint.name == name) {
        return Some(FoundConstraint::NotNull(at));
    }
    table.checks.iter().position(|check| check.name == name).map(FoundConstraint::Check)
}

/// The OID of a table's constraint.
pub(crate) fn constraint_oid(table: &Table, name: &str) -> Option<Oid> {
    match find_constraint(table, name) {
        Some(FoundConstraint::PrimaryKey) => table.primary_key.as_ref().map(|key| key.constraint_oid),
        Some(FoundConstraint::Unique(oid)) => table.index(oid).map(|index| index.constraint_oid),
        Some(FoundConstraint::Check(at)) => Some(table.checks[at].oid),
        Some(FoundConstraint::ForeignKey(at)) => Some(table.foreign_keys[at].oid),
        Some(FoundConstraint::NotNull(at)) => table.columns[at].not_null.as_ref().map(|constraint| constraint.oid),
        None => table.constraint_trigger(name).map(|constraint| constraint.oid),
    }
}

/// Returns the names of an index's columns, with a number after each name that has occurred before.
fn numbered(columns: &[String]) -> Vec<String> {
    let mut names = Vec::new();
    for column in columns {
        let mut candidates =
            std::iter::once(column.clone()).chain((1..=columns.len()).map(|number| format!("{column}{number}")));
        let free = candidates.find(|name| !names.contains(name));
        names.push(free.expect("there are more candidates than names"));
    }
    names
}

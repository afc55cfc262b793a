//! PRIMARY KEY, UNIQUE and CHECK: from syntax to descriptors. FOREIGN KEY goes on in `foreign_key`.

use std::sync::Arc;

use sqlparser::ast::{
    ConstraintCharacteristics, DeferrableInitial, Expr, Ident, IndexColumn as AstIndexColumn, NullsDistinctOption,
    TableConstraint,
};

use super::foreign_key::NewForeignKey;
use super::work::{Work, identifier};
use crate::catalog::{Check, Deferral, Index, IndexColumn, Oid, PrimaryKey, Table};
use crate::error::{Result, SqlError, SqlState};
use crate::parser::{TreeVisitor, visit};

/// Most columns of a key, as Postgres' `INDEX_MAX_KEYS`.
pub(super) const MAX_KEY_COLUMNS: usize = 32;

/// A constraint as written.
#[derive(Clone, Debug)]
pub(super) struct NewConstraint {
    pub name: Option<String>,
    pub kind: ConstraintKind,
}

#[derive(Clone, Debug)]
pub(super) enum ConstraintKind {
    PrimaryKey(Vec<String>, Deferral),
    Unique(Vec<String>, Deferral, NullsDistinctOption),
    Check(Box<Expr>),
    ForeignKey(NewForeignKey),
}

impl NewConstraint {
    /// A table constraint.
    pub fn of_table(constraint: &TableConstraint) -> Result<Self> {
        match constraint {
            TableConstraint::PrimaryKey(key) => {
                let deferral = deferral(&key.characteristics)?;
                Ok(Self {
                    name: key.name.as_ref().map(identifier),
                    kind: ConstraintKind::PrimaryKey(key_columns(&key.columns)?, deferral),
                })
            }
            TableConstraint::Unique(unique) => {
                let (deferral, nulls) = (deferral(&unique.characteristics)?, unique.nulls_distinct);
                Ok(Self {
                    name: unique.name.as_ref().map(identifier),
                    kind: ConstraintKind::Unique(key_columns(&unique.columns)?, deferral, nulls),
                })
            }
            TableConstraint::Check(check) => {
                Ok(Self { name: check.name.as_ref().map(identifier), kind: ConstraintKind::Check(check.expr.clone()) })
            }
            TableConstraint::ForeignKey(key) => Ok(Self {
                name: key.name.as_ref().map(identifier),
                kind: ConstraintKind::ForeignKey(NewForeignKey::new(key, None)?),
            }),
            other => Err(SqlError::unsupported(format!("table constraint \"{other}\""))),
        }
    }

    /// A column's PRIMARY KEY, UNIQUE or CHECK.
    pub fn of_column(name: Option<&Ident>, kind: ConstraintKind) -> Self {
        Self { name: name.map(identifier), kind }
    }
}

/// Merges each UNIQUE constraint of a new table into an earlier key that is the same. An unnamed key takes its name.
pub(super) fn without_repeated_keys(constraints: Vec<NewConstraint>) -> Vec<NewConstraint> {
    let key = |kind: &ConstraintKind| match kind {
        ConstraintKind::PrimaryKey(columns, deferral) => Some((columns.clone(), *deferral, false)),
        ConstraintKind::Unique(columns, deferral, nulls) => {
            Some((columns.clone(), *deferral, *nulls == NullsDistinctOption::NotDistinct))
        }
        _ => None,
    };
    let mut kept: Vec<NewConstraint> = Vec::new();
    for constraint in constraints {
        let is_unique = matches!(constraint.kind, ConstraintKind::Unique(..));
        match kept.iter_mut().find(|earlier| is_unique && key(&earlier.kind) == key(&constraint.kind)) {
            Some(earlier) => earlier.name = earlier.name.take().or(constraint.name),
            None => kept.push(constraint),
        }
    }
    kept
}

/// When a constraint with these words is checked.
pub(super) fn deferral(characteristics: &Option<ConstraintCharacteristics>) -> Result<Deferral> {
    let Some(given) = characteristics else { return Ok(Deferral::Never) };
    match (given.deferrable, given.initially) {
        (Some(false), Some(DeferrableInitial::Deferred)) => {
            let message = "constraint declared INITIALLY DEFERRED must be DEFERRABLE";
            Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
        }
        (_, Some(DeferrableInitial::Deferred)) => Ok(Deferral::Deferred),
        (Some(true), _) => Ok(Deferral::Immediate),
        _ => Ok(Deferral::Never),
    }
}

fn key_columns(columns: &[AstIndexColumn]) -> Result<Vec<String>> {
    let name = |column: &AstIndexColumn| match &column.column.expr {
        Expr::Identifier(ident) => Ok(identifier(ident)),
        other => Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("a column name is expected, not \"{other}\""))),
    };
    columns.iter().map(name).collect()
}

fn plain_name(name: &str) -> &str {
    crate::parser::included_column(name).unwrap_or(name)
}

/// Positions of a key's columns, and of those that it only includes.
fn keys_and_included(table: &Table, names: &[String]) -> Result<(Vec<usize>, Vec<usize>)> {
    let (include, key): (Vec<String>, Vec<String>) =
        names.iter().cloned().partition(|name| crate::parser::included_column(name).is_some());
    let columns = positions(table, &key)?;
    let position = |name: &String| {
        let name = plain_name(name);
        let missing = || format!("column \"{name}\" named in key does not exist");
        table.column(name).ok_or_else(|| SqlError::new(SqlState::UNDEFINED_COLUMN, missing()))
    };
    Ok((columns, include.iter().map(position).collect::<Result<_>>()?))
}

/// Positions of a key's columns.
fn positions(table: &Table, columns: &[String]) -> Result<Vec<usize>> {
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
        super::index::require_indexable(table.columns[position].data_type)?;
        found.push(position);
    }
    Ok(found)
}

/// The column that an expression reads, when it reads exactly one: Postgres names the CHECK after it.
fn only_column(expr: &Expr, table: &Table) -> Option<String> {
    struct Columns<'a>(&'a Table, Vec<String>);
    impl TreeVisitor for Columns<'_> {
        fn expr(&mut self, expr: &mut Expr) -> Result<()> {
            let ident = match expr {
                Expr::Identifier(ident) => Some(&*ident),
                Expr::CompoundIdentifier(parts) => parts.last(),
                _ => None,
            };
            if let Some(name) = ident.map(super::work::identifier)
                && self.0.column(&name).is_some()
                && !self.1.contains(&name)
            {
                self.1.push(name);
            }
            Ok(())
        }
    }
    let mut columns = Columns(table, Vec::new());
    visit(&mut expr.clone(), &mut columns).expect("the visitor never fails");
    if columns.1.len() == 1 { columns.1.pop() } else { None }
}

impl Work<'_> {
    /// Puts a constraint into the descriptor of a table whose rows obey it, with new trees for its index.
    pub fn attach_constraint(&mut self, table: &mut Table, constraint: NewConstraint) -> Result<()> {
        match constraint.kind {
            ConstraintKind::PrimaryKey(columns, deferral) => {
                if table.has_primary_key() {
                    let message = format!("multiple primary keys for table \"{}\" are not allowed", table.name);
                    return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
                }
                let (columns, include) = keys_and_included(table, &columns)?;
                let name = self.index_name(table, constraint.name, &[], "pkey")?;
                columns.iter().for_each(|column| table.columns[*column].not_null = true);
                if deferral.is_deferrable() {
                    // Rows are stored by a primary key that always holds only.
                    let index =
                        Index { primary: true, deferral, include, ..self.constraint_index(table, name, &columns)? };
                    table.indexes.push(Arc::new(index));
                    return Ok(());
                }
                let (oid, constraint_oid) = (self.allocate_oid()?, self.allocate_oid()?);
                table.primary_key = Some(PrimaryKey { oid, constraint_oid, name, columns, include });
            }
            ConstraintKind::Unique(names, deferral, nulls) => {
                let (columns, include) = keys_and_included(table, &names)?;
                let names: Vec<String> = names.iter().map(|name| plain_name(name).to_owned()).collect();
                let name = self.index_name(table, constraint.name, &names, "key")?;
                let nulls_not_distinct = nulls == NullsDistinctOption::NotDistinct;
                let index = self.constraint_index(table, name, &columns)?;
                let unique = !deferral.is_deferrable();
                table.indexes.push(Arc::new(Index { unique, deferral, nulls_not_distinct, include, ..index }));
            }
            ConstraintKind::Check(expr) => {
                let expr = super::expression::without_parentheses(&expr);
                let column = only_column(expr, table);
                let expression = self.text_to_keep(expr)?;
                self.check_condition(&expression, table)?;
                let name = self.check_name(table, constraint.name, column)?;
                table.checks.push(Check { oid: self.allocate_oid()?, name, expression, not_valid: false });
            }
            ConstraintKind::ForeignKey(new) => self.attach_foreign_key(table, constraint.name, new)?,
        }
        Ok(())
    }

    /// The index of a new constraint, with a new tree.
    fn constraint_index(&self, table: &Table, name: String, columns: &[usize]) -> Result<Index> {
        let ascending = |column: &usize| IndexColumn { column: *column, descending: false, nulls_first: false };
        Ok(Index {
            oid: self.allocate_oid()?,
            constraint_oid: self.allocate_oid()?,
            name,
            table: table.oid,
            columns: columns.iter().map(ascending).collect(),
            constraint: true,
            tree: self.context.transaction.create_tree()?.0.0,
            valid: true,
            ..Index::default()
        })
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
            None => {
                let base =
                    std::iter::once(&table.name).chain(columns).map(String::as_str).collect::<Vec<_>>().join("_");
                self.free_name(table.schema, &base, suffix, &own)
            }
        };
        self.lock_name(table.schema, &name)?;
        if own.contains(&name) || self.catalog.relation_in(table.schema, &name).is_some() {
            return Err(super::work::duplicate_relation(&name));
        }
        self.require_free_constraint(table, &name)?;
        Ok(name)
    }

    fn check_name(&self, table: &Table, given: Option<String>, column: Option<String>) -> Result<String> {
        if let Some(name) = given {
            self.require_free_constraint(table, &name)?;
            return Ok(name);
        }
        let base = column.map_or_else(|| table.name.clone(), |column| format!("{}_{column}", table.name));
        let taken: Vec<String> = table.checks.iter().map(|check| check.name.clone()).collect();
        Ok(self.free_name(table.schema, &base, "check", &taken))
    }

    /// 42710 when the table has a constraint of this name.
    pub fn require_free_constraint(&self, table: &Table, name: &str) -> Result<()> {
        if find_constraint(table, name).is_none() {
            return Ok(());
        }
        let message = format!("constraint \"{name}\" for relation \"{}\" already exists", table.name);
        Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message))
    }
}

/// Names that a table not yet in the catalog takes.
fn names_of(table: &Table) -> Vec<String> {
    let indexes = table.indexes.iter().map(|index| index.name.clone());
    indexes.chain(table.primary_key.iter().map(|key| key.name.clone())).chain([table.name.clone()]).collect()
}

/// A constraint of a table, by name.
pub(super) enum FoundConstraint {
    PrimaryKey,
    /// OID of the index.
    Unique(Oid),
    /// Position among the checks.
    Check(usize),
    /// Position among the foreign keys.
    ForeignKey(usize),
}

/// Finds a constraint by name.
pub(super) fn find_constraint(table: &Table, name: &str) -> Option<FoundConstraint> {
    if table.primary_key.as_ref().is_some_and(|key| key.name == name) {
        return Some(FoundConstraint::PrimaryKey);
    }
    if let Some(index) = table.indexes.iter().find(|index| index.constraint && index.name == name) {
        return Some(FoundConstraint::Unique(index.oid));
    }
    if let Some(at) = table.foreign_keys.iter().position(|key| key.name == name) {
        return Some(FoundConstraint::ForeignKey(at));
    }
    table.checks.iter().position(|check| check.name == name).map(FoundConstraint::Check)
}

//! Refuses the clauses of other SQL dialects that sqlparser reads in every dialect. Nothing else looks at their fields, so
//! they would be accepted and ignored.

use sqlparser::ast::{
    AlterTableOperation, BeginTransactionKind, ColumnDef, ColumnOption, ConstraintCharacteristics, CreateTable,
    CreateTableOptions, DescribeAlias, HiveDistributionStyle, IndexColumn, RenameTableNameKind, SqlOption, Statement,
    TableConstraint,
};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::rewrite::is_word;
use crate::error::{Result, SqlError, SqlState};

/// 42601 for a statement with such a clause. The tree must be as sqlparser made it: later steps reuse some of these fields.
pub(super) fn refuse(statement: &Statement, tokens: &[TokenWithSpan]) -> Result<()> {
    match statement {
        Statement::CreateTable(table) => {
            modifiers(tokens, "table", &["", "temp", "local temp", "global temp"])?;
            create_table(table)?;
            let has_list = tokens.iter().any(|token| token.token == Token::LParen);
            none_of(&[(!has_list && table.query.is_none() && table.partition_of.is_none(), "a missing column list")])
        }
        Statement::CreateView(view) => {
            let plain = ["", "temp", "local temp", "global temp", "materialized"];
            let replacing = ["or replace", "or replace temp", "or replace local temp", "or replace global temp"];
            modifiers(tokens, "view", if view.or_replace { &replacing } else { &plain })?;
            none_of(&[
                (view.name_before_not_exists || view.if_not_exists && !view.materialized, "IF NOT EXISTS"),
                (view.copy_grants, "COPY GRANTS"),
                (!view.cluster_by.is_empty(), "CLUSTER BY"),
                (view.columns.iter().any(|column| column.options.is_some()), "a column option"),
            ])
        }
        Statement::CreateIndex(index) => {
            modifiers(tokens, "index", &["", "unique"])?;
            none_of(&[(!index.index_options.is_empty() || !index.alter_options.is_empty(), "a trailing index option")])
        }
        Statement::CreateSchema { with, options, default_collate_spec, clone, .. } => {
            modifiers(tokens, "schema", &[""])?;
            none_of(&[
                (with.is_some() || options.is_some(), "a list of options"),
                (default_collate_spec.is_some(), "DEFAULT COLLATE"),
                (clone.is_some(), "CLONE"),
            ])
        }
        Statement::AlterTable(alter) => {
            alter.operations.iter().try_for_each(operation)?;
            none_of(&[
                (alter.location.is_some(), "LOCATION"),
                (alter.on_cluster.is_some(), "ON CLUSTER"),
                (alter.table_type.is_some(), "a table type"),
            ])
        }
        Statement::AlterSchema(alter) => none_of(&[(alter.if_exists, "IF EXISTS")]),
        Statement::Drop { purge, temporary, table, .. } => {
            none_of(&[(*purge, "PURGE"), (*temporary, "TEMPORARY"), (table.is_some(), "ON")])
        }
        Statement::Truncate(truncate) => none_of(&[
            (truncate.if_exists, "IF EXISTS"),
            (truncate.partitions.is_some(), "PARTITION"),
            (truncate.on_cluster.is_some(), "ON CLUSTER"),
        ]),
        Statement::Comment { if_exists, .. } => none_of(&[(*if_exists, "IF EXISTS")]),
        Statement::StartTransaction { modifier, transaction, .. } => none_of(&[
            (modifier.is_some(), "a transaction modifier"),
            (
                !matches!(transaction, None | Some(BeginTransactionKind::Transaction | BeginTransactionKind::Work)),
                "TRAN",
            ),
        ]),
        Statement::Rollback { chain, savepoint } => none_of(&[(*chain && savepoint.is_some(), "AND CHAIN")]),
        Statement::Fetch { into, .. } => none_of(&[(into.is_some(), "INTO")]),
        Statement::Execute { immediate, into, using, output, default, has_parentheses, parameters, .. } => none_of(&[
            (*immediate, "IMMEDIATE"),
            (!into.is_empty(), "INTO"),
            (!using.is_empty(), "USING"),
            (*output, "OUTPUT"),
            (*default, "DEFAULT"),
            (!has_parentheses && !parameters.is_empty(), "an argument without parentheses"),
        ]),
        Statement::Explain { describe_alias, statement, .. } => {
            none_of(&[(*describe_alias != DescribeAlias::Explain, "DESCRIBE")])?;
            refuse(statement, tokens)
        }
        _ => Ok(()),
    }
}

fn none_of(clauses: &[(bool, &str)]) -> Result<()> {
    match clauses.iter().find(|(given, _)| *given) {
        Some((_, clause)) => Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            format!("syntax error: {clause} is not allowed in this statement"),
        )),
        None => Ok(()),
    }
}

/// Checks the words between CREATE and the kind of object. Some of them leave no trace in the tree.
fn modifiers(tokens: &[TokenWithSpan], kind: &str, allowed: &[&str]) -> Result<()> {
    let after_create = tokens.iter().skip_while(|token| !is_word(Some(token), "create")).skip(1);
    let words: Vec<String> =
        after_create.take_while(|token| !is_word(Some(token), kind)).map(ToString::to_string).collect();
    let given = words.join(" ").to_lowercase();
    none_of(&[(!allowed.contains(&given.replace("temporary", "temp").as_str()), &given.to_uppercase())])
}

fn create_table(table: &CreateTable) -> Result<()> {
    let foreign_options = match &table.table_options {
        CreateTableOptions::None | CreateTableOptions::With(_) => false,
        CreateTableOptions::Plain(options) => !matches!(options.as_slice(), [] | [SqlOption::TableSpace(_)]),
        CreateTableOptions::Options(_) | CreateTableOptions::TableProperties(_) => true,
    };
    let has_elements = !table.columns.is_empty() || !table.constraints.is_empty();
    none_of(&[
        (foreign_options, "a table option outside WITH"),
        (has_elements && table.query.is_some(), "a column type or constraint"),
        (table.on_cluster.is_some(), "ON CLUSTER"),
        (table.like.is_some(), "LIKE without parentheses"),
        (table.clone.is_some(), "CLONE"),
        (table.without_rowid, "WITHOUT ROWID"),
        (!matches!(table.hive_distribution, HiveDistributionStyle::NONE), "PARTITIONED BY"),
        (table.hive_formats.is_some(), "a storage format or location"),
        (table.clustered_by.is_some() || table.cluster_by.is_some(), "CLUSTER BY"),
        (table.order_by.is_some(), "ORDER BY"),
        (table.strict, "STRICT"),
        (table.backup.is_some(), "BACKUP"),
        (table.diststyle.is_some(), "DISTSTYLE"),
        (table.distkey.is_some(), "DISTKEY"),
        (table.sortkey.is_some(), "SORTKEY"),
    ])?;
    table.columns.iter().try_for_each(column)?;
    table.constraints.iter().try_for_each(constraint)
}

fn operation(operation: &AlterTableOperation) -> Result<()> {
    match operation {
        AlterTableOperation::AddColumn { column_def, .. } => column(column_def),
        AlterTableOperation::AddConstraint { constraint: added, .. } => constraint(added),
        AlterTableOperation::RenameTable { table_name } => {
            none_of(&[(matches!(table_name, RenameTableNameKind::As(_)), "RENAME AS")])
        }
        _ => Ok(()),
    }
}

fn column(column: &ColumnDef) -> Result<()> {
    column.options.iter().try_for_each(|option| match &option.option {
        ColumnOption::Check(check) => none_of(&[(check.enforced.is_some(), "ENFORCED")]),
        ColumnOption::PrimaryKey(key) => characteristics(key.characteristics),
        ColumnOption::Unique(key) => characteristics(key.characteristics),
        ColumnOption::ForeignKey(key) => characteristics(key.characteristics),
        _ => Ok(()),
    })
}

fn constraint(constraint: &TableConstraint) -> Result<()> {
    let (has_index_option, columns, given) = match constraint {
        TableConstraint::Check(check) => return none_of(&[(check.enforced.is_some(), "ENFORCED")]),
        TableConstraint::PrimaryKey(key) => {
            let option = key.index_name.is_some() || key.index_type.is_some() || !key.index_options.is_empty();
            (option, key.columns.as_slice(), key.characteristics)
        }
        TableConstraint::Unique(key) => {
            let option = key.index_name.is_some() || key.index_type.is_some() || !key.index_options.is_empty();
            (option, key.columns.as_slice(), key.characteristics)
        }
        TableConstraint::ForeignKey(key) => (key.index_name.is_some(), &[][..], key.characteristics),
        _ => return Ok(()),
    };
    let is_ordered = |key: &IndexColumn| {
        key.operator_class.is_some() || key.column.options.asc.is_some() || key.column.options.nulls_first.is_some()
    };
    none_of(&[
        (has_index_option, "an index name or option of a key"),
        (columns.iter().any(is_ordered), "an order or operator class of a key column"),
    ])?;
    characteristics(given)
}

fn characteristics(given: Option<ConstraintCharacteristics>) -> Result<()> {
    none_of(&[(given.is_some_and(|given| given.enforced.is_some()), "ENFORCED")])
}

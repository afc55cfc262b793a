//! The text of a published statement. It has the same effect in another session, and can run in a transaction block.

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_catalog::{Catalog, Column, Table};
use alluvium_syntax::Printer;
use alluvium_syntax::ast::{
    AlterObject, AlterRoutine, ColumnAction, ColumnDefinition, Comment, ConstraintKind, CreateRoutine, CreateTableAs,
    Ddl, DropObjects, Grant, GrantTarget, Literal, ObjectAddress, ObjectKind, OptionValue, QualifiedName,
    RoutineOption, SettingClause, SettingValue, TableAction, TableElement,
};
use alluvium_types::text::{self, quote_identifier, split_identifiers};

use super::Outcome;
use crate::transaction::DdlTransaction;

/// Whether statements of this kind are published, and executed by a subscriber. They concern one database, and hold no credentials.
pub fn is_replicable(statement: &Ddl) -> bool {
    use ObjectKind::{LargeObject, Publication, Subscription};
    match statement {
        Ddl::CreatePublication(_)
        | Ddl::AlterPublication(_)
        | Ddl::CreateSubscription(_)
        | Ddl::AlterSubscription(_) => false,
        Ddl::Drop(DropObjects { kind: Publication | Subscription, .. })
        | Ddl::AlterObject(AlterObject { kind: Publication | Subscription, .. })
        | Ddl::Comment(Comment { kind: Publication | Subscription, .. }) => false,
        // Large objects are not published.
        Ddl::AlterObject(AlterObject { kind: LargeObject, .. })
        | Ddl::Comment(Comment { kind: LargeObject, .. })
        | Ddl::Grant(alluvium_syntax::ast::Grant {
            target: alluvium_syntax::ast::GrantTarget::Objects(LargeObject, _),
            ..
        }) => false,
        Ddl::ReassignOwned(_) => true,
        // It fires event triggers, but changes no definition.
        Ddl::Reindex(_) => false,
        _ => crate::fires_event_triggers(statement),
    }
}

impl DdlTransaction<'_> {
    /// Whether a name stood for a temporary relation when the statement began.
    pub(super) fn names_temporary(&self, name: &QualifiedName, before: &Catalog) -> bool {
        let found = before.written_relation(name, self.context.search_path);
        found.is_ok_and(|found| before.is_temporary(found.schema()))
    }

    /// The text of a statement that has run. `before` is the catalog with which it began.
    pub(super) fn portable_text(&self, statement: &Ddl, before: &Catalog, outcome: &Outcome) -> Result<String> {
        let is_temporary = |name: &QualifiedName| self.names_temporary(name, before);
        let is_like_temporary =
            |part: &TableElement| matches!(part, TableElement::Like(like) if is_temporary(&like.source));
        let mut statement = statement.clone();
        statement.remove_concurrently();
        match &mut statement {
            Ddl::Drop(DropObjects { kind, objects, .. })
            | Ddl::Grant(Grant { target: GrantTarget::Objects(kind, objects), .. })
                if kind.is_relation() =>
            {
                objects.retain(|object| !matches!(object, ObjectAddress::Name(name) if is_temporary(name)));
            }
            Ddl::CreateTable(create) if create.elements.iter().any(is_like_temporary) => {
                return Err(SqlError::unsupported("publishing a table that is created LIKE a temporary table"));
            }
            Ddl::AlterTable(alter) => {
                for mut action in std::mem::take(&mut alter.actions) {
                    let restoring = match &mut action {
                        TableAction::AddColumn { column, .. } => self.pin_default(column, outcome)?,
                        _ => None,
                    };
                    alter.actions.extend(std::iter::once(action).chain(restoring));
                }
            }
            Ddl::CreateRoutine(CreateRoutine { options, .. }) | Ddl::AlterRoutine(AlterRoutine { options, .. }) => {
                options.iter_mut().try_for_each(|option| self.pin_setting(option))?;
            }
            _ => {}
        }
        let session_user = self.catalog.role(self.context.session_role).map(|role| role.name.clone());
        let mut out = Printer::naming_session_user(session_user);
        out.node(&statement);
        Ok(out.finish())
    }

    /// Replaces FROM CURRENT in the SET clause of a routine by the value of this session.
    fn pin_setting(&self, option: &mut RoutineOption) -> Result<()> {
        let RoutineOption::Setting(SettingClause::Set { name, value: value @ SettingValue::Current }) = option else {
            return Ok(());
        };
        let current = self.context.eval.caller()?.setting(name)?;
        // A single string would be taken for the name of one schema.
        let schemas = split_identifiers(&current, ',')
            .filter(|schemas| name.eq_ignore_ascii_case("search_path") && !schemas.is_empty());
        let parts = schemas.unwrap_or_else(|| vec![current]);
        *value = SettingValue::List(parts.into_iter().map(OptionValue::Text).collect());
        Ok(())
    }

    /// Replaces a STABLE default in a replicated column definition by the value that it produced here. Returns the
    /// ALTER TABLE action that restores the default expression.
    fn pin_default(&self, column: &mut ColumnDefinition, outcome: &Outcome) -> Result<Option<TableAction>> {
        let Some((value, data_type)) = outcome.defaults.get(&column.name.name) else { return Ok(None) };
        let literal = if value.is_null() {
            Literal::Null
        } else {
            let mut shown = String::new();
            text::format(value, *data_type, self.context.eval, &mut shown)?;
            Literal::String(shown)
        };
        for constraint in &mut column.qualifiers.constraints {
            if let ConstraintKind::Default(default) = &mut constraint.kind {
                let action = ColumnAction::SetDefault(Some(std::mem::replace(default, literal.into())));
                return Ok(Some(TableAction::AlterColumn { name: column.name.clone(), action }));
            }
        }
        Ok(None)
    }

    /// The CREATE TABLE for the table of a CREATE TABLE AS.
    pub(super) fn definition_text(&self, table: &Table, statement: &CreateTableAs) -> String {
        let define = |column: &Column| {
            let collation = column.collation.and_then(|oid| self.catalog.collation_name(oid, &[]));
            let collation = collation.map(|name| format!(" COLLATE {name}")).unwrap_or_default();
            let data_type = column.data_type.full_name(self.context.eval);
            format!("{} {data_type}{collation}", quote_identifier(&column.name))
        };
        let columns: Vec<String> = table.columns.iter().map(define).collect();
        let mut out = Printer::default();
        out.text("CREATE ").text_if(table.marks.is_unlogged, "UNLOGGED ").text("TABLE ");
        out.text(&self.catalog.qualified_name(table.schema, &table.name));
        out.text(" (").text(&columns.join(", ")).text(")").parenthesized_clause(" WITH ", &statement.storage.options);
        out.finish()
    }
}

//! Session functions that are answered from the catalog: `pg_get_indexdef`, `pg_table_is_visible`,
//! `obj_description` and others.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::qualifiers::NameKind;
use alluvium_types::functions::{EvalContext, SessionFunction as F};
use alluvium_types::text::{ObjectName, encoding, find_object, find_type};
use alluvium_types::{BaseType, Datum};

use crate::reach::{ReachesCatalog, ReachesSession};
use crate::security::acl::Securable;
use crate::stored::Deparser;
use crate::system::{PUBLIC_SCHEMA_COMMENT, is_shared};
use crate::{Catalog, Oid, PUBLIC_SCHEMA_OID, Privilege, TEMPORARY_SCHEMA_PREFIX, TriggerEvent, class};

/// Calls a catalog information function, with arguments that match its signature. Fails with 0A000 for any other
/// function.
pub fn call(
    function: F,
    args: &[Datum],
    catalog: &Catalog,
    search_path: &[String],
    context: &EvalContext,
) -> Result<Datum> {
    if args.iter().any(Datum::is_null) && function != F::PgGetExpr {
        return Ok(Datum::Null);
    }
    let caller = context.caller()?.current_role();
    let call = Call { catalog, search_path, caller };
    let deparser = Deparser { catalog, search_path, eval: context };
    let text = |text: Option<String>| Ok(text.map_or(Datum::Null, Datum::text));
    match (function, args) {
        (F::PgGetExpr, [Datum::Text(tree), Datum::Oid(_), pretty @ ..]) => {
            let sql = crate::stored::node_tree::sql_of(tree);
            text(Some(if matches!(pretty, [Datum::Bool(true)]) { without_parentheses(sql) } else { sql.to_owned() }))
        }
        (F::PgGetExpr, _) => Ok(Datum::Null),
        (F::PgGetIndexdef, [Datum::Oid(oid), rest @ ..]) => {
            let column = match rest {
                [Datum::Int4(column), ..] => usize::try_from(*column).unwrap_or(0),
                _ => 0,
            };
            let pretty = matches!(rest, [_, Datum::Bool(true)]);
            let shown = catalog.index_by_oid(*oid).map(|index| match column {
                0 => deparser.index_definition(&index, pretty),
                column => deparser.index_column_definition(&index, column, pretty),
            });
            text(shown.transpose()?)
        }
        (F::PgGetConstraintdef, [Datum::Oid(oid), rest @ ..]) => {
            let pretty = matches!(rest, [Datum::Bool(true)]);
            text(catalog.constraint(*oid).map(|found| deparser.constraint_definition(&found, pretty)).transpose()?)
        }
        (F::PgGetTriggerdef, [Datum::Oid(oid), rest @ ..]) => {
            text(deparser.trigger_definition(*oid, matches!(rest, [Datum::Bool(true)]))?)
        }
        (F::PgTriggerDepth, []) => Ok(Datum::Int4(context.session()?.trigger_depth())),
        (F::PgGetViewdef, [view, rest @ ..]) => {
            let oid = match view {
                Datum::Text(name) => call.relation(name)?,
                Datum::Oid(oid) => *oid,
                _ => return Ok(Datum::Null),
            };
            // A width to wrap lines at implies the pretty form.
            text(deparser.view_definition(oid, matches!(rest, [Datum::Bool(true) | Datum::Int4(_)]))?)
        }
        (F::PgGetPartkeydef, [Datum::Oid(oid)]) => {
            text(catalog.table(*oid).map_or(Ok(None), |table| deparser.partition_key(table))?)
        }
        (F::PgGetPartitionConstraintdef, [Datum::Oid(oid)]) => {
            text(catalog.table(*oid).map_or(Ok(None), |table| deparser.partition_constraint(table))?)
        }
        (F::PgGetSerialSequence, [Datum::Text(table), Datum::Text(column)]) => {
            text(call.serial_sequence(table, column)?)
        }
        (
            F::PgGetFunctiondef
            | F::PgGetFunctionSqlbody
            | F::PgGetFunctionResult
            | F::PgGetFunctionArguments
            | F::PgGetFunctionIdentityArguments,
            [Datum::Oid(oid)],
        ) => text(match catalog.function(*oid) {
            Some(found) => deparser.show_function(function, found)?,
            None => deparser.show_builtin_function(function, *oid)?,
        }),
        (F::PgGetRuledef, [Datum::Oid(oid), rest @ ..]) => {
            text(deparser.rule_definition(*oid, matches!(rest, [Datum::Bool(true)]))?)
        }
        (F::PgTableIsVisible, [Datum::Oid(oid)]) => {
            let known = catalog.relation_by_oid(*oid).is_some() || catalog.composite_of_relation(*oid).is_some();
            Ok(if known { Datum::Bool(catalog.is_visible(*oid, search_path)) } else { Datum::Null })
        }
        (F::PgTypeIsVisible, [Datum::Oid(oid)]) if !super::privilege_functions::is_type(*oid, context) => {
            Ok(Datum::Null)
        }
        (F::PgCollationIsVisible, [Datum::Oid(oid)]) => {
            let found = catalog.collation(*oid);
            Ok(found.map_or(Datum::Null, |found| Datum::Bool(catalog.is_collation_visible(found, search_path))))
        }
        (F::PgCollationActualVersion, [Datum::Oid(oid)]) => {
            text(catalog.collation(*oid).and_then(|found| found.actual_version()).map(str::to_owned))
        }
        (F::PgDatabaseCollationActualVersion, [Datum::Oid(oid)]) => {
            text(catalog.database(*oid).and_then(|found| found.locale.version()).map(str::to_owned))
        }
        (
            F::PgTypeIsVisible
            | F::PgFunctionIsVisible
            | F::PgOperatorIsVisible
            | F::PgOpclassIsVisible
            | F::PgOpfamilyIsVisible,
            [Datum::Oid(oid)],
        ) => Ok(super::visibility::is_visible(catalog, function, *oid, search_path).map_or(Datum::Null, Datum::Bool)),
        (
            F::PgTsConfigIsVisible | F::PgTsDictIsVisible | F::PgTsParserIsVisible | F::PgTsTemplateIsVisible,
            [Datum::Oid(oid)],
        ) => Ok(catalog.text_search_visibility(function, *oid, search_path).map_or(Datum::Null, Datum::Bool)),
        (F::PgGetStatisticsobjdef, [Datum::Oid(oid)]) => {
            text(catalog.statistics_object(*oid).map(|found| deparser.statistics_definition(found)).transpose()?)
        }
        (F::PgGetStatisticsobjdefColumns, [Datum::Oid(oid)]) => {
            text(catalog.statistics_object(*oid).map(|found| deparser.statistics_keys(found)).transpose()?)
        }
        (F::PgGetStatisticsobjdefExpressions, [Datum::Oid(oid)]) => {
            let shown = catalog.statistics_object(*oid).map(|found| deparser.statistics_expressions(found));
            Ok(crate::system::text_array_or_null(&shown.transpose()?.unwrap_or_default()))
        }
        (F::PgStatisticsObjIsVisible, [Datum::Oid(oid)]) => {
            let found = catalog.statistics_object(*oid);
            Ok(found
                .map_or(Datum::Null, |(_, own)| Datum::Bool(catalog.is_statistics_object_visible(own, search_path))))
        }
        // There are no such objects.
        (F::PgConversionIsVisible, _) => Ok(Datum::Null),
        (F::PgRelationIsPublishable, [Datum::Oid(oid)]) => {
            let table = catalog.table(*oid).filter(|table| table.is_publishable());
            Ok(catalog.relation_by_oid(*oid).map_or(Datum::Null, |_| Datum::Bool(table.is_some())))
        }
        (F::PgGetReplicaIdentityIndex, [Datum::Oid(oid)]) => {
            let index = catalog.table(*oid).and_then(|table| table.replica_identity_index());
            Ok(index.map_or(Datum::Null, |(index, _)| Datum::Oid(index)))
        }
        (F::PgRelationIsUpdatable, [Datum::Oid(oid), with_triggers]) => {
            let writable = call.updatable_columns(*oid);
            // Bits of the commands: UPDATE 4, INSERT 8, DELETE 16.
            let with_columns = |columns: Vec<bool>| if columns.contains(&true) { 28 } else { 16 };
            let view = catalog.view(*oid).filter(|_| matches!(with_triggers, Datum::Bool(true)));
            let events = [(TriggerEvent::Update, 4), (TriggerEvent::Insert, 8), (TriggerEvent::Delete, 16)].into_iter();
            let instead = events.filter(|(event, _)| view.is_some_and(|view| view.has_instead_of(*event)));
            Ok(Datum::Int4(instead.fold(writable.map_or(0, with_columns), |bits, (_, bit)| bits | bit)))
        }
        (F::PgColumnIsUpdatable, [Datum::Oid(oid), Datum::Int2(number), _]) => {
            let at = usize::try_from(*number).ok().and_then(|number| number.checked_sub(1));
            let columns = call.updatable_columns(*oid).unwrap_or_default();
            Ok(Datum::Bool(at.and_then(|at| columns.get(at)).is_some_and(|updatable| *updatable)))
        }
        // No catalog has the schemas of other sessions.
        (F::PgIsOtherTempSchema, [Datum::Oid(_)]) => Ok(Datum::Bool(false)),
        (F::PgMyTempSchema, []) => Ok(Datum::Oid(call.temporary_schema().unwrap_or(0))),
        (F::ObjDescription, [Datum::Oid(oid), Datum::Text(class)]) => {
            text(comment_class(class).and_then(|class| description(catalog, Some(class), *oid)))
        }
        (F::ObjDescription, [Datum::Oid(oid)]) => text(description(catalog, None, *oid)),
        (F::ShobjDescription, [Datum::Oid(oid), Datum::Text(class)]) => {
            let shared = comment_class(class).filter(|class| is_shared(*class));
            text(shared.and_then(|class| catalog.comment(class, *oid, 0)).map(str::to_owned))
        }
        (F::ColDescription, [Datum::Oid(oid), Datum::Int4(column)]) => {
            text(catalog.comment(class::RELATION, *oid, *column).map(str::to_owned))
        }
        (F::PgTablespaceLocation, [Datum::Oid(_)]) => Ok(Datum::text("")),
        (F::PgSequenceLastValue, [Datum::Oid(oid)]) => {
            if let Some(other) = catalog.relation_by_oid(*oid).filter(|_| catalog.sequence(*oid).is_none()) {
                return Err(other.cannot_open());
            }
            if catalog.require_one_of(caller, *oid, &[Privilege::Select, Privilege::Usage]).is_err() {
                return Ok(Datum::Null);
            }
            let information = context.session()?.as_ref();
            let position = information.sequence_position(*oid)?;
            let last = position.filter(|position| position.is_called).map(|position| position.last_value);
            Ok(last.map_or(Datum::Null, Datum::Int8))
        }
        (F::ToRegclass, [Datum::Text(name)]) => find_object(name, BaseType::Regclass, context),
        (F::ToRegnamespace, [Datum::Text(name)]) => find_object(name, BaseType::Regnamespace, context),
        (F::ToRegproc, [Datum::Text(name)]) => find_object(name, BaseType::Regproc, context),
        (F::ToRegrole, [Datum::Text(name)]) => find_object(name, BaseType::Regrole, context),
        (F::ToRegtype, [Datum::Text(name)]) => find_object(name, BaseType::Regtype, context),
        (F::ToRegtypemod, [Datum::Text(name)]) => {
            Ok(find_type(name, context)?.map_or(Datum::Null, |data_type| Datum::Int4(data_type.modifier)))
        }
        (F::PgDescribeObject, [Datum::Oid(class), Datum::Oid(oid), Datum::Int4(column)]) => {
            let address = super::address::Address { catalog, eval: context, class: *class, oid: *oid, column: *column };
            text(address.description(search_path)?)
        }
        (F::PgEncodingToChar, [Datum::Int4(number)]) => Ok(Datum::text(encoding::name_of(*number).unwrap_or_default())),
        (F::PgCharToEncoding, [Datum::Text(name)]) => Ok(Datum::Int4(encoding::number_of(name).unwrap_or(-1))),
        (F::Getdatabaseencoding, []) => Ok(Datum::text("UTF8")),
        (F::HasSchemaPrivilege, _) => call.has_privilege(function.name(), Securable::Schema, false, args),
        (F::HasParameterPrivilege, [role @ .., Datum::Text(name), Datum::Text(privileges)]) => {
            call.has_parameter_privilege(role.first(), name, privileges)
        }
        _ if let Some(answer) = crate::system::information_schema::standard_functions::call(function, args)? => {
            Ok(answer)
        }
        _ => super::administration::call(function, args, catalog, context),
    }
}

/// The pretty form of what a column of type `pg_node_tree` holds: a list of deparsed expressions.
fn without_parentheses(expressions: &str) -> String {
    match alluvium_syntax::parse_expression(&format!("ARRAY[{expressions}]")).map(|list| list.kind) {
        Ok(alluvium_syntax::ast::ExprKind::Array(list)) => {
            let mut out = alluvium_syntax::Printer::new(alluvium_syntax::Style {
                indents: true,
                ..alluvium_syntax::Style::default()
            });
            out.list(&list);
            out.finish()
        }
        _ => expressions.to_owned(),
    }
}

/// The catalog that `obj_description`'s second argument names.
fn comment_class(name: &str) -> Option<Oid> {
    match name {
        "pg_class" => Some(class::RELATION),
        "pg_namespace" => Some(class::SCHEMA),
        "pg_constraint" => Some(class::CONSTRAINT),
        "pg_publication" => Some(class::PUBLICATION),
        "pg_subscription" => Some(class::SUBSCRIPTION),
        "pg_event_trigger" => Some(class::EVENT_TRIGGER),
        "pg_policy" => Some(class::POLICY),
        "pg_statistic_ext" => Some(class::STATISTICS),
        "pg_trigger" => Some(class::TRIGGER),
        "pg_ts_config" => Some(class::TEXT_SEARCH_CONFIGURATION),
        "pg_ts_dict" => Some(class::TEXT_SEARCH_DICTIONARY),
        "pg_ts_parser" => Some(class::TEXT_SEARCH_PARSER),
        "pg_ts_template" => Some(class::TEXT_SEARCH_TEMPLATE),
        "pg_extension" => Some(class::EXTENSION),
        "pg_type" => Some(class::TYPE),
        "pg_proc" => Some(class::FUNCTION),
        "pg_operator" => Some(class::OPERATOR),
        "pg_cast" => Some(class::CAST),
        "pg_collation" => Some(class::COLLATION),
        "pg_database" => Some(class::DATABASE),
        "pg_authid" => Some(class::ROLE),
        _ => None,
    }
}

/// Returns the comment on an object of the database. `of_class` is its catalog, or `None` for any catalog.
fn description(catalog: &Catalog, of_class: Option<Oid>, oid: Oid) -> Option<String> {
    let is_asked = |class: Oid| !is_shared(class) && of_class.is_none_or(|asked| asked == class);
    if let Some((.., comment)) = catalog.comments_by_oid(oid).find(|(class, _, sub, _)| *sub == 0 && is_asked(*class)) {
        return Some(comment.to_owned());
    }
    if oid == PUBLIC_SCHEMA_OID && is_asked(class::SCHEMA) {
        return catalog.schema(oid).map(|_| PUBLIC_SCHEMA_COMMENT.to_owned());
    }
    let of_text_search = [
        class::TEXT_SEARCH_CONFIGURATION,
        class::TEXT_SEARCH_DICTIONARY,
        class::TEXT_SEARCH_PARSER,
        class::TEXT_SEARCH_TEMPLATE,
    ];
    if oid >= crate::FIRST_USER_OID || !of_text_search.into_iter().any(is_asked) {
        return None;
    }
    let mut built_in = crate::system::text_search::descriptions();
    built_in.find(|(class, object, _)| *object == oid && is_asked(*class)).map(|(.., comment)| comment)
}

pub(crate) struct Call<'a> {
    pub catalog: &'a Catalog,
    pub search_path: &'a [String],
    pub caller: Oid,
}

impl Call<'_> {
    /// Returns the session's temporary schema, if it has one.
    fn temporary_schema(&self) -> Option<Oid> {
        let name = self.search_path.iter().find(|name| name.starts_with(TEMPORARY_SCHEMA_PREFIX))?;
        self.catalog.schema_oid(name)
    }

    pub fn relation(&self, name: &str) -> Result<Oid> {
        self.catalog.require_usage_of_name(self.caller, name)?;
        let name = ObjectName::parse(name, NameKind::Relation, self.catalog)?;
        let found = self.catalog.relation(name.schema.as_deref(), &name.name, self.search_path);
        found
            .map(|relation| relation.oid())
            .ok_or_else(|| SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist")))
    }

    fn updatable_columns(&self, relation: Oid) -> Option<Vec<bool>> {
        let relation = self.catalog.relation_by_oid(relation)?;
        crate::relations::updatable::updatable_columns(self.catalog, self.search_path, &relation)
    }

    fn serial_sequence(&self, table: &str, column: &str) -> Result<Option<String>> {
        let oid = self.relation(table)?;
        if let Some(view) = self.catalog.view(oid)
            && view.columns.iter().any(|(name, _)| name == column)
        {
            return Ok(None);
        }
        let position = self.catalog.table(oid).and_then(|table| table.column(column)).ok_or_else(|| {
            let message = format!("column \"{column}\" of relation \"{table}\" does not exist");
            SqlError::new(SqlState::UNDEFINED_COLUMN, message)
        })?;
        let owned = self.catalog.owned_sequences(oid).find(|sequence| sequence.owned_by == Some((oid, position)));
        Ok(owned.map(|sequence| self.catalog.qualified_name(sequence.schema, &sequence.name)))
    }

    /// Resolves a role that is given by name or OID; `public` is 0.
    pub fn role(&self, role: &Datum) -> Result<Oid> {
        match role {
            Datum::Oid(oid) => Ok(*oid),
            Datum::Text(name) if &**name == "public" => Ok(0),
            Datum::Text(name) => self
                .catalog
                .role_by_name(name)
                .map(|role| role.oid)
                .ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist"))),
            other => Err(SqlError::internal(format!("{other:?} is not a role"))),
        }
    }
}

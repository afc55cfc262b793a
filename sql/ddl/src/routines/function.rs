//! CREATE and ALTER of functions and procedures.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::reach::{ReachesCatalog, ReachesSession};
use alluvium_catalog::stored::Definition;
use alluvium_catalog::{Function, Language, RoutineKind, SqlBody};
use alluvium_planner::PlanContext;
use alluvium_syntax::ast::{
    self, AlterRoutine, BodyStatement, CreateRoutine, Dml, Expr, Literal, ObjectKind, Pos, Query, QueryBody,
    RoutineBody, RoutineOption, RoutineVolatility, Select, Statement, Target,
};
use alluvium_types::DataType;
use alluvium_types::functions::Volatility;

use super::routine::{duplicate_routine, has_built_in_signature};
use super::signature::{check_replacement, invalid_definition};
use crate::databases::extension_members::Reuse;
use crate::transaction::{DdlTransaction, qualified};

/// CREATE FUNCTION and CREATE PROCEDURE.
pub(crate) fn create(work: &mut DdlTransaction<'_>, statement: &CreateRoutine) -> Result<()> {
    let kind = if statement.kind == ObjectKind::Procedure { RoutineKind::Procedure } else { RoutineKind::Function };
    let mut function = work.new_function(&statement.name.0, kind)?;
    function.language = language(work, statement)?;
    work.catalog.require_language(work.context.role, function.language.name())?;
    work.define_signature(&mut function, statement)?;
    function.rows = if function.returns_set { 1000.0 } else { 0.0 };
    apply_options(work, &mut function, &statement.options)?;
    let source = statement.options.iter().find_map(|option| match option {
        RoutineOption::As { definition, symbol } => Some((definition, symbol)),
        _ => None,
    });
    match (source, &statement.body) {
        (None, None) => return Err(invalid_definition("no function body specified")),
        (Some(_), Some(_)) => return Err(invalid_definition("duplicate function body specified")),
        (Some((_, Some(_))), None) => {
            let message = format!("only one AS item needed for language \"{}\"", function.language.name());
            return Err(invalid_definition(message));
        }
        (Some((source, None)), None) => function.source.clone_from(source),
        (None, Some(body)) => function.body = Some(define_body(work, &function, body)?),
    }
    check_pseudo_types(&function)?;
    if work.context.eval.caller()?.setting("standard_conforming_strings").is_ok_and(|value| value == "off")
        && alluvium_syntax::with_escape_strings(&function.source).is_some()
    {
        // The body is parsed once for all sessions, by the standard rules, so it would not mean what its author meant.
        let feature = "a backslash in a plain string of a routine with standard_conforming_strings = off";
        return Err(SqlError::unsupported(feature).with_hint("Use the escape string syntax E'...' in the body."));
    }
    let oid = work.put_function(function, statement.or_replace)?;
    work.context.eval.session()?.clone().validate_function(oid)
}

/// ALTER FUNCTION, PROCEDURE or ROUTINE with options.
pub(crate) fn alter(work: &mut DdlTransaction<'_>, statement: &AlterRoutine) -> Result<()> {
    let old = work.lock_own_function(statement.kind, &statement.signature, TableLockMode::ShareUpdateExclusive)?;
    if old.kind == RoutineKind::Aggregate {
        let message = format!("\"{}\" is an aggregate function", old.name);
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    let mut function = Function::clone(&old);
    apply_options(work, &mut function, &statement.options)?;
    work.put(Object::Function(function))
}

fn language(work: &DdlTransaction<'_>, statement: &CreateRoutine) -> Result<Language> {
    let written = statement.options.iter().find_map(|option| match option {
        RoutineOption::Language(name) => Some(name.as_str()),
        _ => None,
    });
    match written {
        None if statement.body.is_none() => Err(invalid_definition("no language specified")),
        None | Some("sql") => Ok(Language::Sql),
        Some("plpgsql") if statement.body.is_some() => {
            Err(invalid_definition("inline SQL function body only valid for language SQL"))
        }
        Some("plpgsql") => Ok(Language::Plpgsql),
        Some(name @ ("c" | "internal")) => {
            work.current_role()?.require_superuser(&format!("permission denied for language {name}"))?;
            Err(SqlError::unsupported(format!("LANGUAGE {name}")))
        }
        Some(name) => Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("language \"{name}\" does not exist"))),
    }
}

/// The number of COST or ROWS.
fn positive(literal: &Literal, option: &str) -> Result<f32> {
    let number = match literal {
        Literal::Integer(number) => *number as f32,
        Literal::Numeric(digits) => digits.parse().unwrap_or(0.0),
        _ => 0.0,
    };
    if number > 0.0 && number.is_finite() {
        Ok(number)
    } else {
        Err(invalid_value(format!("{option} must be positive")))
    }
}

fn invalid_value(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// `pg_proc.proparallel` of the word after PARALLEL.
pub(crate) fn parallel_mode(word: &str) -> Result<char> {
    match word {
        "safe" => Ok('s'),
        "restricted" => Ok('r'),
        "unsafe" => Ok('u'),
        _ => Err(SqlError::new(SqlState::SYNTAX_ERROR, "parameter \"parallel\" must be SAFE, RESTRICTED, or UNSAFE")),
    }
}

fn apply_options(work: &DdlTransaction<'_>, function: &mut Function, options: &[RoutineOption]) -> Result<()> {
    use RoutineOption::*;
    for (at, option) in options.iter().enumerate() {
        let repeats = |earlier: &RoutineOption| std::mem::discriminant(earlier) == std::mem::discriminant(option);
        if !matches!(option, Setting(_)) && options[..at].iter().any(repeats) {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options"));
        }
        let is_common = matches!(option, As { .. } | Language(_) | Transform(_) | SecurityDefiner(_) | Setting(_));
        if function.kind == RoutineKind::Procedure && !is_common {
            return Err(invalid_definition("invalid attribute in procedure definition"));
        }
        match option {
            As { .. } | Language(_) => {}
            Transform(_) => return Err(SqlError::unsupported("TRANSFORM")),
            Window => return Err(SqlError::unsupported("a user-defined window function")),
            Support(_) => return Err(SqlError::unsupported("a planner support function")),
            Volatility(declared) => function.volatility = volatility(*declared),
            Strict(strict) => function.strict = *strict,
            SecurityDefiner(definer) => function.security_definer = *definer,
            Leakproof(leakproof) => {
                if *leakproof {
                    work.current_role()?.require_superuser("only superuser can define a leakproof function")?;
                }
                function.leakproof = *leakproof;
            }
            Cost(cost) => function.cost = positive(cost, "COST")?,
            Rows(rows) => {
                function.rows = positive(rows, "ROWS")?;
                if !function.returns_set {
                    return Err(invalid_value("ROWS is not applicable when function does not return a set"));
                }
            }
            Parallel(mode) => function.parallel = parallel_mode(&mode.name)?,
            // Unlike a role, a routine also loses the settings that its owner may not set.
            Setting(ast::SettingClause::ResetAll) => function.settings.clear(),
            Setting(clause) => crate::databases::stored_settings::change(work, &mut function.settings, clause)?,
        }
    }
    // The setting would not reach the body, which is parsed once for all sessions.
    if function.settings.iter().any(|(name, value)| {
        name == "standard_conforming_strings" && !alluvium_types::text::parse_bool(value).unwrap_or(false)
    }) {
        return Err(SqlError::unsupported("a routine with standard_conforming_strings = off"));
    }
    Ok(())
}

fn volatility(declared: RoutineVolatility) -> Volatility {
    match declared {
        RoutineVolatility::Immutable => Volatility::Immutable,
        RoutineVolatility::Stable => Volatility::Stable,
        RoutineVolatility::Volatile => Volatility::Volatile,
    }
}

/// Refuses the pseudo-types that the routine's language cannot take or return.
fn check_pseudo_types(function: &Function) -> Result<()> {
    use alluvium_types::BaseType::{Any, Cstring, EventTrigger, Record, Trigger, Unknown, Void};
    let is_sql = function.language == Language::Sql;
    let refuse = |problem: &str, data_type: DataType| {
        let (language, state) = match is_sql {
            true => ("SQL", SqlState::INVALID_FUNCTION_DEFINITION),
            false => ("PL/pgSQL", SqlState::FEATURE_NOT_SUPPORTED),
        };
        Err(SqlError::new(state, format!("{language} functions cannot {problem} {}", data_type.builtin_name())))
    };
    let has_no_values = |of: DataType| match of.base {
        Any | Unknown => true,
        // As in PostgreSQL, `cstring[]` is not a pseudo-type.
        Cstring => !of.array,
        base => base.is_signature_only() && !base.is_polymorphic(),
    };
    if has_no_values(function.result) && (is_sql || !matches!(function.result.base, Trigger | EventTrigger)) {
        return refuse("return type", function.result);
    }
    let is_refused =
        |of: DataType| has_no_values(of) || of.base == Void || is_sql && of.base == Record && of.custom == 0;
    match function.inputs().find(|input| is_refused(input.data_type)) {
        Some(input) => refuse(if is_sql { "have arguments of type" } else { "accept type" }, input.data_type),
        None => Ok(()),
    }
}

/// Binds `RETURN value` or `BEGIN ATOMIC … END`.
fn define_body(work: &mut DdlTransaction<'_>, function: &Function, body: &RoutineBody) -> Result<SqlBody> {
    if function.is_polymorphic() {
        return Err(invalid_definition("SQL function with unquoted function body cannot have polymorphic arguments"));
    }
    let hints: Vec<Option<DataType>> = function.argument_types().into_iter().map(Some).collect();
    let mut define = |statement: &Dml| -> Result<Definition> {
        work.define(|definer, context| {
            let context = PlanContext {
                catalog: context.catalog.clone(),
                eval: context.eval.clone(),
                parameter_hints: &hints,
                other_engine: None,
                ..*context
            };
            definer.body(statement, function, &context)
        })
    };
    let statements = match body {
        RoutineBody::Return(value) => return define(&value_query(value)).map(SqlBody::Return),
        RoutineBody::Atomic(statements) => statements,
    };
    let defined = statements.iter().map(|statement| match statement {
        BodyStatement::Return(value) => define(&value_query(value)),
        BodyStatement::Sql(Statement::Dml(dml)) => define(dml),
        BodyStatement::Sql(other) => {
            let command = match other {
                Statement::Ddl(ddl) => ddl.tag(),
                other => alluvium_syntax::Print::to_sql(other).split(' ').next().unwrap_or_default().to_owned(),
            };
            let message = format!("{command} is not yet supported in unquoted SQL function body");
            Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
        }
    });
    defined.collect::<Result<_>>().map(SqlBody::Atomic)
}

/// `SELECT value`.
fn value_query(value: &Expr) -> Dml {
    let select = Select { targets: vec![Target { expr: value.clone(), alias: None }], ..Select::default() };
    Dml::Query(Box::new(Query::new(QueryBody::Select(Box::new(select)), Pos::NONE)))
}

impl DdlTransaction<'_> {
    /// A routine without parameters and body, in the schema that it is created in. It has no OID yet.
    pub fn new_function(&mut self, name: &ast::QualifiedName, kind: RoutineKind) -> Result<Function> {
        let name = qualified(name, self)?;
        Ok(Function {
            oid: 0,
            schema: self.relation_schema(&name, false)?,
            name: name.name,
            owner: self.context.creator,
            kind,
            language: Language::Internal,
            parameters: Vec::new(),
            result: DataType::VOID,
            returns_set: false,
            volatility: Volatility::Volatile,
            strict: false,
            security_definer: false,
            leakproof: false,
            parallel: 'u',
            cost: 100.0,
            rows: 0.0,
            settings: Vec::new(),
            source: String::new(),
            body: None,
            aggregate: None,
            privileges: Vec::new(),
            compiled: Default::default(),
        })
    }

    /// Writes a new routine, or replaces the one of its signature. Returns its OID.
    pub fn put_function(&mut self, mut function: Function, or_replace: bool) -> Result<alluvium_catalog::Oid> {
        let types = function.argument_types();
        self.lock_name(function.schema, &format!("{}()", function.name))?;
        if has_built_in_signature(&self.catalog, &function) {
            let replacement = || SqlError::unsupported("changing a built-in function");
            return Err(if or_replace { replacement() } else { duplicate_routine(&function.name) });
        }
        let existing = |work: &Self| {
            work.catalog
                .functions_in(function.schema, &function.name)
                .into_iter()
                .find(|old| old.takes(&types))
                .cloned()
        };
        if let Some(old) = existing(self) {
            if !or_replace {
                return Err(duplicate_routine(&function.name));
            }
            self.require_owner(old.owner, "function", &old.name)?;
            self.refuse_reuse_in_script(old.oid, Reuse::OrReplace)?;
            self.lock(old.oid, TableLockMode::ShareUpdateExclusive)?;
            self.refresh()?;
        }
        match existing(self) {
            Some(old) => {
                // The routine may have got another owner during the wait, as whom the new body could run.
                self.require_owner(old.owner, "function", &old.name)?;
                check_replacement(self, &old, &function)?;
                function.oid = old.oid;
                function.owner = old.owner;
                function.privileges = old.privileges.clone();
            }
            None => function.oid = self.allocate_oid_in(function.schema)?,
        }
        let oid = function.oid;
        self.put(Object::Function(function)).map(|()| oid)
    }
}

//! CREATE, ALTER and DROP of operators.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::system::{JOIN_ESTIMATORS, RESTRICTION_ESTIMATORS};
use alluvium_catalog::{Oid, Operator, OperatorHints, PG_CATALOG_OID, Privilege};
use alluvium_syntax::ast::{self, AlterOperator, CreateOperator, ObjectAction, ObjectAddress};
use alluvium_types::DataType;
use alluvium_types::functions::Overloads;
use alluvium_types::functions::framework::oids::operator_oids;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;

use super::attributes::Attributes;
use super::signature::invalid_definition;
use crate::drop::Target;
use crate::transaction::{DdlTransaction, QualifiedName, qualified};

const ATTRIBUTES: &[&str] =
    &["leftarg", "rightarg", "function", "procedure", "commutator", "negator", "restrict", "join", "hashes", "merges"];

pub(crate) fn create(work: &mut DdlTransaction<'_>, statement: &CreateOperator) -> Result<()> {
    let name = qualified(&statement.name.0, work)?;
    let attributes = Attributes(&statement.attributes);
    let schema = work.relation_schema(&name, false)?;
    attributes.warn_of_unknown(work, "operator", ATTRIBUTES);
    let function = attributes.name("function")?.or(attributes.name("procedure")?);
    let function = function.ok_or_else(|| invalid_definition("operator function must be specified"))?;
    let mut operand =
        |side: &str| attributes.type_name(side)?.map(|name| work.signature_type(&name, false)).transpose();
    let (left, right) = match (operand("leftarg")?, operand("rightarg")?) {
        (left, Some(right)) => (left, right),
        (None, None) => return Err(invalid_definition("operator argument types must be specified")),
        (Some(_), None) => {
            return Err(invalid_definition("operator right argument type must be specified")
                .with_detail("Postfix operators are not supported."));
        }
    };
    let operands: Vec<DataType> = left.into_iter().chain([right]).collect();
    let function = work.support_function(&function, &operands)?;
    work.require_type_usage(function.result)?;
    let result = function.result;
    let hints = OperatorHints::default();
    let oid = work.allocate_oid_in(schema)?;
    let owner = work.context.creator;
    let mut operator =
        Operator { oid, schema, name: name.name, owner, left, right, result, function: function.oid, hints };
    operator.hints = hints_of(work, &operator, &attributes)?;
    require_free_name(work, &operator)?;
    work.put(Object::Operator(operator))
}

fn hints_of(work: &DdlTransaction<'_>, operator: &Operator, attributes: &Attributes<'_>) -> Result<OperatorHints> {
    let rules = [
        ("commutator", true, false, "have commutators"),
        ("negator", false, true, "have negators"),
        ("restrict", false, true, "have restriction selectivity"),
        ("join", true, true, "have join selectivity"),
        ("merges", true, true, "merge join"),
        ("hashes", true, true, "hash"),
    ];
    for (_, is_binary, is_boolean, what) in rules.into_iter().filter(|(name, ..)| attributes.find(name).is_some()) {
        if is_binary && operator.left.is_none() {
            return Err(invalid_definition(format!("only binary operators can {what}")));
        }
        if is_boolean && operator.result != DataType::BOOL {
            return Err(invalid_definition(format!("only boolean operators can {what}")));
        }
    }
    // An operator that does not exist yet is expected in the schema of this one.
    let counterpart = |attribute: &str, operands: &[DataType]| -> Result<Option<(Oid, String)>> {
        let Some(name) = attributes.name(attribute)? else { return Ok(None) };
        let known = work.catalog.operator_with_operands(None, &name.name, operands, work.context.search_path);
        let builtin = operator_oids(&name.name, operands).map(|_| PG_CATALOG_OID);
        let schema = work.catalog.written_schema(&name)?.map(|schema| work.schema(schema)).transpose()?;
        let schema = schema.or(known.map(|known| known.schema)).or(builtin).unwrap_or(operator.schema);
        require_may_link(work, schema, &name.name, operands)?;
        Ok(Some((schema, name.name)))
    };
    let estimator = |attribute: &str, known: &[(Oid, &str)]| {
        let Some(name) = attributes.name(attribute)? else { return Ok(0) };
        work.catalog.written_schema(&name)?;
        let found = known.iter().find(|(_, known)| *known == name.name).map(|(oid, _)| *oid);
        found.ok_or_else(|| SqlError::unsupported(format!("the selectivity estimator {}", name.dotted())))
    };
    let operands = operator.operands();
    let negator = counterpart("negator", &operands)?;
    if negator == Some((operator.schema, operator.name.clone())) {
        return Err(invalid_definition("operator cannot be its own negator or sort operator"));
    }
    Ok(OperatorHints {
        commutator: counterpart("commutator", &operands.iter().rev().copied().collect::<Vec<_>>())?,
        negator,
        restrict: estimator("restrict", RESTRICTION_ESTIMATORS)?,
        join: estimator("join", JOIN_ESTIMATORS)?,
        hashes: attributes.flag("hashes")?,
        merges: attributes.flag("merges")?,
    })
}

/// Fails with 42501 unless the role owns the operator that it names as a commutator or negator, or could create it. The link appears in
/// the other operator's definition too. PostgreSQL would call the linked operator in its place, after restoring a dump.
fn require_may_link(work: &DdlTransaction<'_>, schema: Oid, symbol: &str, operands: &[DataType]) -> Result<()> {
    if let Some(other) = work.catalog.operators_in(schema, symbol).iter().find(|other| other.operands() == operands) {
        return require_owner(work, other);
    }
    if schema == PG_CATALOG_OID && operator_oids(symbol, operands).is_some() {
        return work.require_owner(BOOTSTRAP_ROLE_OID, "operator", symbol);
    }
    if work.is_temporary(schema) {
        return Ok(());
    }
    work.catalog.require_schema_privilege(work.context.role, schema, Privilege::Create)
}

fn require_free_name(work: &mut DdlTransaction<'_>, operator: &Operator) -> Result<()> {
    work.lock_name(operator.schema, &operator.name)?;
    let operands = operator.operands();
    let builtin = Overloads::builtin(&operator.name).operator(operator.left, operator.right);
    let is_builtin = builtin.is_ok_and(|found| {
        found.function.args() == operands
            && work.catalog.schema_of_builtin(found.function.extension()) == Some(operator.schema)
    });
    if is_builtin
        || work.catalog.operators_in(operator.schema, &operator.name).iter().any(|other| other.operands() == operands)
    {
        return Err(SqlError::new(SqlState::DUPLICATE_FUNCTION, format!("operator {} already exists", operator.name)));
    }
    Ok(())
}

/// Returns the error for an operator that does not exist (42883).
pub(crate) fn undefined(work: &DdlTransaction<'_>, name: &ast::QualifiedName, operands: &[DataType]) -> SqlError {
    let mut words: Vec<String> = operands.iter().map(|operand| operand.name(work.context.eval)).collect();
    words.insert(words.len().saturating_sub(1), name.dotted());
    SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("operator does not exist: {}", words.join(" ")))
}

/// Looks up the user-defined operator that `object` names, and locks it if `check` succeeds.
pub(crate) fn lock(
    work: &mut DdlTransaction<'_>,
    object: &ObjectAddress,
    check: impl Fn(&DdlTransaction<'_>, &Operator) -> Result<()>,
) -> Result<Arc<Operator>> {
    let ObjectAddress::Operator { name: ast::OperatorName(name), left, right } = object else {
        return Err(SqlError::internal(format!("an operator is expected, not {object:?}")));
    };
    let right =
        right.as_ref().ok_or_else(|| SqlError::new(SqlState::SYNTAX_ERROR, "postfix operators are not supported"))?;
    work.require_named_schema(name)?;
    work.require_usage(&qualified(name, work)?)?;
    let operands: Vec<DataType> =
        left.iter().chain([right]).map(|of| work.address_type(of, false)).collect::<Result<_>>()?;
    let schema = work.catalog.written_schema(name)?;
    let mut locked = None;
    loop {
        let found = work.catalog.operator_with_operands(schema, &name.name, &operands, work.context.search_path);
        let found = found.cloned().ok_or_else(|| match operator_oids(&name.name, &operands) {
            Some(_) if schema.is_none_or(|schema| schema == "pg_catalog") => {
                SqlError::unsupported("changing a built-in operator")
            }
            _ => undefined(work, name, &operands),
        })?;
        check(work, &found)?;
        if locked.replace(found.oid) == Some(found.oid) {
            return Ok(found);
        }
        work.lock(found.oid, TableLockMode::AccessExclusive)?;
        work.refresh()?;
    }
}

/// 42501 unless the current role owns an operator.
pub(crate) fn require_owner(work: &DdlTransaction<'_>, operator: &Operator) -> Result<()> {
    work.require_owner(operator.owner, "operator", &operator.name)
}

/// The operator that a DROP names, locked.
pub(crate) fn find_root(
    work: &mut DdlTransaction<'_>,
    object: &ObjectAddress,
    if_exists: bool,
) -> Result<Option<Target>> {
    match (lock(work, object, |work, it| work.require_may_drop(it.owner, it.schema, "operator", &it.name)), object) {
        (Ok(found), _) => Ok(Some(Target::Operator(found.oid))),
        (Err(error), ObjectAddress::Operator { name, .. })
            if if_exists && error.state() == SqlState::UNDEFINED_FUNCTION =>
        {
            work.skip_missing(SqlError::new(error.state(), format!("operator {} does not exist", name.0.dotted())))
        }
        (Err(error), _) if if_exists => work.skip_missing(error),
        (Err(error), _) => Err(error),
    }
}

/// Updates an operator whose commutator or negator has moved to `schema`. Returns whether the operator refers to
/// `moved`.
fn follow_move(operator: &mut Operator, moved: &Operator, schema: Oid) -> bool {
    let operands = operator.operands();
    let exchanged: Vec<DataType> = operands.iter().rev().copied().collect();
    let mut names_it = false;
    for (link, operands) in [(&mut operator.hints.commutator, exchanged), (&mut operator.hints.negator, operands)] {
        if let Some((home, symbol)) = link
            && (*home, &*symbol, operands) == (moved.schema, &moved.name, moved.operands())
        {
            *home = schema;
            names_it = true;
        }
    }
    names_it
}

/// SET SCHEMA and OWNER TO.
pub(crate) fn alter(work: &mut DdlTransaction<'_>, object: &ObjectAddress, action: &ObjectAction) -> Result<()> {
    let mut operator = Operator::clone(&*lock(work, object, require_owner)?);
    match action {
        ObjectAction::SetSchema(schema) if work.catalog.schema_oid(&schema.name) == Some(operator.schema) => {}
        ObjectAction::SetSchema(schema) => {
            let name = QualifiedName { schema: Some(schema.name.clone()), name: operator.name.clone() };
            let old = operator.clone();
            let schema = work.creation_schema(&name)?;
            operator.schema = schema;
            require_free_name(work, &operator)?;
            follow_move(&mut operator, &old, schema);
            for other in work.catalog.clone().operators().filter(|other| other.oid != old.oid) {
                let mut other = Operator::clone(other);
                if follow_move(&mut other, &old, schema) {
                    work.put(Object::Operator(other))?;
                }
            }
        }
        ObjectAction::Owner(role) => {
            let owner = work.role(role)?.oid;
            if std::mem::replace(&mut operator.owner, owner) != owner {
                work.require_new_owner(owner, operator.schema)?;
            }
        }
        _ => return Err(SqlError::new(SqlState::SYNTAX_ERROR, "an operator cannot be renamed")),
    }
    work.put(Object::Operator(operator))
}

/// `SET (RESTRICT = …, …)`. NONE removes an estimator. The other hints can be set only once.
pub(crate) fn set_estimators(work: &mut DdlTransaction<'_>, statement: &AlterOperator) -> Result<()> {
    let mut operator = Operator::clone(&*lock(work, &statement.operator, require_owner)?);
    for attribute in &statement.attributes {
        let name = attribute.name.name.as_str();
        let alone = Attributes(std::slice::from_ref(attribute));
        if !matches!(name, "restrict" | "join" | "commutator" | "negator" | "hashes" | "merges") {
            let fault = if ATTRIBUTES.contains(&name) { "cannot be changed" } else { "not recognized" };
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("operator attribute \"{name}\" {fault}")));
        }
        let is_none = matches!(name, "restrict" | "join") && alone.text(name)?.is_some_and(|value| value == "none");
        let hints = if is_none { OperatorHints::default() } else { hints_of(work, &operator, &alone)? };
        let own = &mut operator.hints;
        let replace = |own: &mut Option<(Oid, String)>, new| {
            std::mem::replace(own, new).is_some_and(|old| Some(&old) != own.as_ref())
        };
        let was_other = match name {
            "commutator" => replace(&mut own.commutator, hints.commutator),
            "negator" => replace(&mut own.negator, hints.negator),
            "hashes" => std::mem::replace(&mut own.hashes, hints.hashes) && !hints.hashes,
            "merges" => std::mem::replace(&mut own.merges, hints.merges) && !hints.merges,
            _ => {
                *if name == "restrict" { &mut own.restrict } else { &mut own.join } = hints.restrict.max(hints.join);
                false
            }
        };
        if was_other {
            let message = format!("operator attribute \"{name}\" cannot be changed if it has already been set");
            return Err(invalid_definition(message));
        }
    }
    work.put(Object::Operator(operator))
}

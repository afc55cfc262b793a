//! CREATE TYPE … AS ENUM, and ALTER TYPE of its labels.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::{CustomType, CustomTypeKind};
use alluvium_syntax::ast::{AlterType, Side, TypeAction};
use alluvium_types::EnumLabel;
use alluvium_types::text::MAX_NAME_BYTES;

use crate::transaction::{DdlTransaction, QualifiedName, qualified};

/// `CREATE TYPE name AS ENUM ('label', …)`
pub(crate) fn create(work: &mut DdlTransaction<'_>, name: QualifiedName, written: &[String]) -> Result<()> {
    let schema = work.claim_type_name(&name)?;
    let mut labels = Vec::new();
    let mut seen = std::collections::BTreeSet::new();
    for (number, written) in written.iter().enumerate() {
        alluvium_base::supervision::poll()?;
        let name = checked_label(written)?;
        if !seen.insert(written) {
            return Err(repeated_label(&name));
        }
        labels.push(EnumLabel {
            oid: work.allocate_oid_in(schema)?,
            position: EnumLabel::first_position(number),
            name,
        });
    }
    let oid = work.allocate_oid_in(schema)?;
    let owner = work.context.creator;
    let kind = CustomTypeKind::Enum(labels);
    work.put(Object::Type(CustomType { oid, schema, name: name.name, owner, kind, privileges: Vec::new() }))?;
    Ok(())
}

fn checked_label(label: &str) -> Result<String> {
    if label.len() <= MAX_NAME_BYTES {
        return Ok(label.to_owned());
    }
    Err(SqlError::new(SqlState::INVALID_NAME, format!("invalid enum label \"{label}\""))
        .with_detail(format!("Labels must be {MAX_NAME_BYTES} bytes or less.")))
}

fn repeated_label(label: &str) -> SqlError {
    let message = "duplicate key value violates unique constraint \"pg_enum_typid_label_index\"";
    SqlError::new(SqlState::UNIQUE_VIOLATION, message)
        .with_detail(format!("Label \"{label}\" is specified more than once."))
}

fn existing_label(label: &str) -> String {
    format!("enum label \"{label}\" already exists")
}

fn missing_label(label: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("\"{label}\" is not an existing enum label"))
}

/// ALTER TYPE.
pub(crate) fn alter(work: &mut DdlTransaction<'_>, statement: &AlterType) -> Result<()> {
    let name = qualified(&statement.name, work)?;
    // Definitions and rows refer to a label by its identity, so the transactions that use the type need not end first.
    let old = work.lock_own_type(&name, "an enum", TableLockMode::Exclusive)?;
    let mut new = CustomType::clone(&old);
    let CustomTypeKind::Enum(labels) = &mut new.kind else {
        let message = format!("{} is not an enum", work.shown_type(old.oid));
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    };
    match &statement.action {
        TypeAction::AddValue { if_not_exists, label, neighbour } => {
            let label = checked_label(label)?;
            if old.labels().iter().any(|known| known.name == label) {
                let error = SqlError::new(SqlState::DUPLICATE_OBJECT, existing_label(&label));
                if !if_not_exists {
                    return Err(error);
                }
                work.notice(SqlState::DUPLICATE_OBJECT, existing_label(&label) + ", skipping");
                return Ok(());
            }
            let at = match neighbour {
                None => labels.len(),
                Some((side, neighbour)) => {
                    let found = labels.iter().position(|known| known.name == *neighbour);
                    found.ok_or_else(|| missing_label(neighbour))? + usize::from(*side == Side::After)
                }
            };
            let Some(position) = EnumLabel::position_at(labels, at) else {
                let message = format!("there is no room for another label beside \"{label}\"");
                return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
                    .with_hint("Create a new type with all labels in order, and alter the columns to use it."));
            };
            labels.insert(at, EnumLabel { oid: work.allocate_oid_in(old.oid)?, position, name: label });
            work.put(Object::Type(new))
        }
        TypeAction::RenameValue { from, to } => {
            let to = checked_label(to)?;
            let at = labels.iter().position(|label| label.name == *from).ok_or_else(|| missing_label(from))?;
            if labels.iter().any(|label| label.name == to) {
                return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, existing_label(&to)));
            }
            labels[at].name = to;
            work.put(Object::Type(new))
        }
        TypeAction::RenameAttribute { .. } | TypeAction::Attributes(_) => {
            Err(SqlError::internal("an enum has no attributes"))
        }
        TypeAction::Set(_) => Err(SqlError::unsupported("a base type")),
    }
}

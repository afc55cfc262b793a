//! CREATE TYPE … AS ENUM, and ALTER TYPE of its labels.

use sqlparser::tokenizer::Token;

use super::CommandTag;
use super::syntax::Words;
use super::work::{MAX_NAME_BYTES, Work, qualified};
use crate::catalog::object::Object;
use crate::catalog::{CustomType, CustomTypeKind, EnumLabel};
use crate::error::{Result, SqlError, SqlState};
use crate::store::TableLockMode;

/// `CREATE TYPE name AS ENUM ('label', …)`
pub(super) fn create(work: &mut Work<'_>, words: &mut Words) -> Result<CommandTag> {
    let name = qualified(&words.qualified()?, work)?;
    if !words.take(&["as", "enum"]) {
        let kind = match () {
            () if words.is_end() => "a shell type",
            () if words.take(&["as", "range"]) => "a range type",
            () if words.take(&["as"]) => "a composite type",
            () => "a base type",
        };
        return Err(SqlError::unsupported(kind));
    }
    let mut labels: Vec<EnumLabel> = Vec::new();
    if !words.take_token(&Token::LParen) {
        return Err(words.error());
    }
    if !words.take_token(&Token::RParen) {
        for (number, name) in words.list(Words::string)?.into_iter().enumerate() {
            let name = checked_label(name)?;
            if labels.iter().any(|known| known.name == name) {
                return Err(repeated_label(&name));
            }
            labels.push(EnumLabel { oid: work.allocate_oid()?, position: EnumLabel::first_position(number), name });
        }
        if !words.take_token(&Token::RParen) {
            return Err(words.error());
        }
    }
    words.expect_end()?;
    let schema = work.creation_schema(&name)?;
    work.lock_name(schema, &name.name)?;
    work.require_new_type_name(schema, &name.name)?;
    let (oid, owner) = (work.allocate_oid()?, work.context.role);
    let kind = CustomTypeKind::Enum(labels);
    work.put(Object::Type(CustomType { oid, schema, name: name.name, owner, kind, privileges: Vec::new() }))?;
    Ok(CommandTag("CREATE TYPE".into()))
}

fn checked_label(label: String) -> Result<String> {
    if label.len() <= MAX_NAME_BYTES {
        return Ok(label);
    }
    Err(SqlError::new(SqlState::INVALID_NAME, format!("invalid enum label \"{label}\""))
        .with_detail(format!("Labels must be {MAX_NAME_BYTES} bytes or less.")))
}

fn repeated_label(label: &str) -> SqlError {
    let message = "duplicate key value violates unique constraint \"pg_enum_typid_label_index\"";
    SqlError::new(SqlState::UNIQUE_VIOLATION, message).with_detail(format!("Label \"{label}\" stands there twice."))
}

fn existing_label(label: &str) -> String {
    format!("enum label \"{label}\" already exists")
}

fn missing_label(label: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("\"{label}\" is not an existing enum label"))
}

/// ALTER TYPE.
pub(super) fn alter(work: &mut Work<'_>, words: &mut Words) -> Result<CommandTag> {
    let name = qualified(&words.qualified()?, work)?;
    let old = work.lock_own_type(&name, "an enum", TableLockMode::AccessExclusive)?;
    if super::custom_type::alter(work, words, &old)?.is_some() {
        return Ok(CommandTag("ALTER TYPE".into()));
    }
    let mut new = CustomType::clone(&old);
    let CustomTypeKind::Enum(labels) = &mut new.kind else {
        let message = format!("{} is not an enum", work.shown_type(old.oid));
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    };
    if words.take(&["add", "value"]) {
        let if_not_exists = words.take(&["if", "not", "exists"]);
        let label = checked_label(words.string()?)?;
        let neighbour = match words.take_any(&["before", "after"]) {
            Some(side) => Some((side == "before", words.string()?)),
            None => None,
        };
        words.expect_end()?;
        if old.labels().iter().any(|known| known.name == label) {
            let error = SqlError::new(SqlState::DUPLICATE_OBJECT, existing_label(&label));
            if !if_not_exists {
                return Err(error);
            }
            work.notice(SqlState::DUPLICATE_OBJECT, existing_label(&label) + ", skipping");
            return Ok(CommandTag("ALTER TYPE".into()));
        }
        let at = match neighbour {
            None => labels.len(),
            Some((before, neighbour)) => {
                let found = labels.iter().position(|known| known.name == neighbour);
                found.ok_or_else(|| missing_label(&neighbour))? + usize::from(!before)
            }
        };
        let Some(position) = EnumLabel::position_at(labels, at) else {
            let message = format!("there is no room for another label beside \"{label}\"");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
                .with_hint("Make a new type with all labels in their order, and give it to the columns."));
        };
        labels.insert(at, EnumLabel { oid: work.allocate_oid()?, position, name: label });
    } else if words.take(&["rename", "value"]) {
        let from = words.string()?;
        words.expect(&["to"])?;
        let to = checked_label(words.string()?)?;
        words.expect_end()?;
        let at = labels.iter().position(|label| label.name == from).ok_or_else(|| missing_label(&from))?;
        if labels.iter().any(|label| label.name == to) {
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, existing_label(&to)));
        }
        let kept = super::enum_label::lock_texts_with_label(work, &old, &from, &to)?;
        labels[at].name = to;
        work.put(Object::Type(new))?;
        kept.into_iter().try_for_each(|object| work.put(object))?;
        return Ok(CommandTag("ALTER TYPE".into()));
    } else {
        return Err(SqlError::unsupported("this form of ALTER TYPE"));
    }
    work.put(Object::Type(new))?;
    Ok(CommandTag("ALTER TYPE".into()))
}

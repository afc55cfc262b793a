//! The SET and RESET clauses of ALTER ROLE and ALTER DATABASE: defaults of new sessions.

use sqlparser::tokenizer::Token;

use super::syntax::Words;
use super::work::Work;
use crate::error::Result;
use settings::{Definition, Scope, Settings, assignment};

/// Applies the clause to a stored list. Names, values and privileges are checked as SET checks them.
pub(super) fn change(work: &Work<'_>, stored: &mut Vec<(String, String)>, words: &mut Words) -> Result<()> {
    let is_superuser = work.current_role()?.superuser;
    if words.take(&["reset", "all"]) {
        // A role must not shed the logging that a superuser has imposed on it.
        stored.retain(|(name, _)| assignment::require_privilege(name, is_superuser).is_err());
        return words.expect_end();
    }
    let (name, value) = clause(work, words)?;
    words.expect_end()?;
    assignment::require_privilege(&name, is_superuser)?;
    let Some(value) = value else {
        stored.retain(|(known, _)| !known.eq_ignore_ascii_case(&name));
        return Ok(());
    };
    Settings::default().set(&name, &value, Scope::Startup)?;
    let name = Definition::find(&name).map_or(name, |definition| definition.name.to_owned());
    match stored.iter_mut().find(|(known, _)| known.eq_ignore_ascii_case(&name)) {
        Some(entry) => *entry = (name, value),
        None => stored.push((name, value)),
    }
    Ok(())
}

/// The setting that a clause names, and its value; `None` removes it.
fn clause(work: &Work<'_>, words: &mut Words) -> Result<(String, Option<String>)> {
    let resets = words.take(&["reset"]);
    if !resets {
        words.expect(&["set"])?;
    }
    let is_time_zone = words.take(&["time", "zone"]);
    let mut name = if is_time_zone { "timezone".to_owned() } else { words.name()? };
    while words.take_token(&Token::Period) {
        name = format!("{name}.{}", words.name()?);
    }
    if resets || is_time_zone && words.take(&["local"]) {
        return Ok((name, None));
    }
    if words.take(&["from", "current"]) {
        let value = work.context.eval.session.system_information().setting(&name)?;
        return Ok((name, Some(value)));
    }
    if !is_time_zone && !words.take(&["to"]) && !words.take_token(&Token::Eq) {
        match name.as_str() {
            "schema" => name = "search_path".to_owned(),
            "names" => name = "client_encoding".to_owned(),
            "role" => {}
            _ => return Err(words.error()),
        }
    }
    if words.take(&["default"]) {
        return Ok((name, None));
    }
    let value = assignment::join_arguments(&name, &words.list(Words::value)?)?;
    Ok((name, Some(value)))
}

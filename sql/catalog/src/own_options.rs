//! The options that PostgreSQL lacks, and the form in which dumps carry them.
//!
//! `pg_dump` reads only the columns that PostgreSQL has, but it copies every comment. So `pg_description` shows these options
//! in a last line of their object's comment, called the *trailer*:
//!
//! ```text
//! alluvium_options: {"ddl":"true"}
//! ```
//!
//! PostgreSQL restores the trailer as a part of the comment. Here, COMMENT ON removes it and sets the options. A stored comment
//! never ends with a trailer, because the role that restores a dump would then set options that the comment's author may not set.

use std::collections::BTreeMap;

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::{Catalog, Oid, Subscription, class, text_search_class};

const MARKER: &str = "alluvium_options: ";

/// The values of options, by name.
pub type OwnOptions = BTreeMap<String, String>;

/// Divides the text of COMMENT ON into the comment and the options. Fails with 22023 for a malformed trailer.
pub fn split_comment(text: &str) -> Result<(&str, OwnOptions)> {
    let Some((comment, json)) = find_trailer(text) else { return Ok((text, OwnOptions::new())) };
    let invalid = |detail: &str| {
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "invalid alluvium_options in a comment").with_detail(detail)
    };
    if find_trailer(comment).is_some() {
        return Err(invalid("The options must be in one line."));
    }
    // Each pair of a few bytes becomes two strings in a tree.
    let _reserved = alluvium_base::memory::reserve(json.len() + 128 * json.matches(':').count())?;
    let options: OwnOptions =
        serde_json::from_str(json).map_err(|_| invalid("The options must be a JSON object of strings."))?;
    if options.iter().any(|(name, value)| name.contains('\0') || value.contains('\0')) {
        return Err(invalid("The options must not contain a zero byte."));
    }
    Ok((comment, options))
}

fn find_trailer(text: &str) -> Option<(&str, &str)> {
    let (comment, last_line) = text.rsplit_once('\n').unwrap_or(("", text));
    Some((comment, last_line.strip_prefix(MARKER)?))
}

impl Catalog {
    /// Returns the comments that have a trailer, by the system catalog and the OID of their object.
    pub(crate) fn comments_with_options(&self, is_wanted: &dyn Fn(Oid) -> bool) -> BTreeMap<(Oid, Oid), String> {
        let mut comments = BTreeMap::new();
        let mut add = |class: Oid, oid: Oid, options: BTreeMap<&str, &str>| {
            if is_wanted(oid) && !options.is_empty() {
                let comment = self.comment(class, oid, 0).map_or_else(String::new, |text| format!("{text}\n"));
                let json = serde_json::to_string(&options).expect("strings have a JSON form");
                comments.insert((class, oid), format!("{comment}{MARKER}{json}"));
            }
        };
        for found in self.publications() {
            let options = [
                found.ddl.then_some(("ddl", "true")),
                found.postgres_encoding.as_deref().map(|name| ("postgres_encoding", name)),
            ];
            add(class::PUBLICATION, found.oid, options.into_iter().flatten().collect());
        }
        for found in self.subscriptions().filter(|found| found.database == self.database_oid()) {
            let jobs = found.copy_jobs.to_string();
            let options = [
                found.skips_checks.then_some(("check_constraints", "false")),
                (found.copy_jobs != Subscription::DEFAULT_COPY_JOBS).then_some(("copy_jobs", jobs.as_str())),
                found.ddl_role.and_then(|oid| self.role(oid)).map(|role| ("ddl_role", role.name.as_str())),
            ];
            add(class::SUBSCRIPTION, found.oid, options.into_iter().flatten().collect());
        }
        for found in self.text_search_objects() {
            if let Some(dictionary) = found.dictionary() {
                add(
                    text_search_class(found.kind()),
                    found.oid,
                    dictionary.portable().own_options.into_iter().collect(),
                );
            }
        }
        comments
    }
}

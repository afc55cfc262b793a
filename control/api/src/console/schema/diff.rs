//! The difference between the schemas of one database on two branches.
//!
//! `objects.sql` lists the objects of each side with their definitions. They are matched by name, so a renamed object is one that
//! was removed and one that was added.

use std::collections::{BTreeMap, BTreeSet};

use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State};
use axum::http::HeaderMap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::Login;
use crate::admin::{ErrorBody, Failures, Scope, json};
use crate::console::parameters::request;
use crate::console::sql::Peer;
use crate::console::{Answer, Console, Shared, SqlFailure, SqlResult, sql_client};

const OBJECTS: &str = include_str!("objects.sql");
/// The memory limit for the schema rows of one of the compared branches.
const MAX_SCHEMA_BYTES: usize = 32 << 20;
/// Limits of an answer. Further differences are only counted.
const MAX_DIFFERENCES: usize = 5000;
const MAX_ANSWER_BYTES: usize = 8 << 20;

/// The two sides of a comparison.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct DiffRequest {
    /// The branch to compare with.
    pub base: String,
    pub login: Login,
    /// The role's password on the base, if it differs.
    pub base_password: Option<String>,
}

/// One object, or one part of an object, that differs.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Difference {
    /// `ADDED`, `REMOVED` or `CHANGED`, on the way from the base to the branch.
    pub change: String,
    /// Such as `table`, `column`, `constraint`, `index`, `view`, `function`, `trigger`, `policy`, `type`, `sequence` or `privileges`.
    pub kind: String,
    /// The qualified name of the object, or of the one that it is a part of.
    pub object: String,
    /// The name of the part, such as a column. For privileges, the grantee.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub part: String,
    /// The definition on the base.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<String>,
    /// The definition on the branch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

/// The differences between two schemas. Database errors, including a failed login, are reported here and not as HTTP errors.
#[derive(Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct SchemaDiff {
    /// The first differences by object: at most 5,000, and 8 MiB.
    pub differences: Vec<Difference>,
    /// The number of all differences.
    pub difference_count: u64,
    /// The error that has ended the comparison.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<SqlFailure>,
}

/// Definitions by object, the number of the query that lists them, kind and part.
type Schema = BTreeMap<(String, usize, String, String), String>;

fn schema(results: Vec<SqlResult>) -> Schema {
    let mut schema = Schema::new();
    for (number, result) in results.into_iter().enumerate() {
        for row in result.rows {
            let mut values = row.into_iter().map(Option::unwrap_or_default);
            let [kind, object, part, definition] = std::array::from_fn(|_| values.next().unwrap_or_default());
            // The privileges of one grantee come in several rows, in order.
            let join = |known: &mut String| *known = format!("{known}, {definition}");
            schema.entry((object, number, kind, part)).and_modify(join).or_insert(definition);
        }
    }
    schema
}

fn compare(base: &Schema, branch: &Schema) -> SchemaDiff {
    let differing = base.keys().chain(branch.keys()).filter(|key| base.get(*key) != branch.get(*key));
    let differing: BTreeSet<_> = differing.collect();
    let mut diff = SchemaDiff { difference_count: differing.len() as u64, ..SchemaDiff::default() };
    let mut room = MAX_ANSWER_BYTES;
    for key @ (object, _, kind, part) in differing {
        let before = base.get(key);
        let after = branch.get(key);
        let bytes = before.into_iter().chain(after).chain([object, part]).map(String::len).sum();
        let Some(left) = room.checked_sub(bytes).filter(|_| diff.differences.len() < MAX_DIFFERENCES) else { continue };
        room = left;
        let change = match (before, after) {
            (None, _) => "ADDED",
            (_, None) => "REMOVED",
            _ => "CHANGED",
        };
        let kind = kind.clone();
        let object = object.clone();
        let part = part.clone();
        diff.differences.push(Difference {
            change: change.to_owned(),
            kind,
            object,
            part,
            before: before.cloned(),
            after: after.cloned(),
        });
    }
    diff
}

impl Console {
    async fn schema(&self, branch: &str, peer: Peer, login: Login) -> Result<Result<Schema, SqlFailure>, ErrorBody> {
        let request = login.with_sql(OBJECTS.to_owned())?;
        let (_permit, target) = self.admit(branch, peer).await?;
        let results = sql_client::read_all(&*self.backend, &target, &request, MAX_SCHEMA_BYTES).await;
        Ok(results.map(schema).map_err(|failure| SqlFailure {
            message: format!("branch {branch}: {}", failure.message),
            position: None,
            ..failure
        }))
    }
}

/// Compares the schema of a database on this branch with that on another. It requires an `operate` token, and a role that can log
/// in on both. It starts their computes if they are not running.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/branches/{branch}/schema:diff",
    params(("cluster" = String, Path), ("branch" = String, Path)),
    request_body = DiffRequest, responses((status = 200, body = SchemaDiff), Failures))]
pub(in crate::console) async fn diff_schemas(
    State(console): Shared,
    Path(path): Path<(String, String)>,
    RawQuery(query): RawQuery,
    peer: Peer,
    headers: HeaderMap,
    body: Bytes,
) -> Answer {
    let branch = console.branch(&headers, Scope::Operate, &path).await?;
    let DiffRequest { base, login, base_password } = request(query, &body)?;
    let base = console.branch(&headers, Scope::Operate, &(path.0, base)).await?;
    let base_login = Login { password: base_password.or_else(|| login.password.clone()), ..login.clone() };
    let (before, after) =
        tokio::try_join!(console.schema(&base, peer, base_login), console.schema(&branch, peer, login))?;
    Ok(json(&match (before, after) {
        (Ok(before), Ok(after)) => compare(&before, &after),
        (Err(failure), _) | (_, Err(failure)) => SchemaDiff { failure: Some(failure), ..SchemaDiff::default() },
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn differences_beyond_the_limits_are_counted() {
        for (count, bytes, shown) in [(MAX_DIFFERENCES + 5, 1, MAX_DIFFERENCES), (10, 1 << 20, 7)] {
            let table = |number: usize| ((number.to_string(), 0, "table".to_owned(), String::new()), "x".repeat(bytes));
            let diff = compare(&Schema::new(), &(0..count).map(table).collect());
            assert_eq!((diff.differences.len(), diff.difference_count), (shown, count as u64));
        }
    }
}

//! Roles and databases over HTTP.
//!
//! A change is one SQL statement of the role that logs in. A new password is hashed here, so no compute ever receives it.

use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State};
use axum::http::HeaderMap;
use postgres_protocol::escape::{escape_identifier, escape_literal};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::Login;
use crate::admin::{ErrorBody, Failures, Scope, json};
use crate::console::parameters::{Parameters, request};
use crate::console::sql::Peer;
use crate::console::{Answer, Question, Shared, SqlAnswer, invalid, sql_client};

/// The maximum length of a name. SQL would truncate a longer name, which would then refer to another object.
const MAX_NAME_BYTES: usize = 63;
const MAX_PASSWORD_BYTES: usize = 1024;

/// A database role.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Role {
    /// The role name.
    pub name: String,
    /// Those that it has of `LOGIN`, `SUPERUSER`, `CREATEDB`, `CREATEROLE`, `REPLICATION` and `BYPASSRLS`.
    pub attributes: Vec<String>,
    /// Whether a password is set.
    pub has_password: bool,
    /// The roles that are granted to it.
    pub member_of: Vec<String>,
}

/// A database.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Database {
    /// The database name.
    pub name: String,
    /// The role that owns it.
    pub owner: String,
    /// Its default collation.
    pub collation: String,
    /// Whether clients may connect.
    pub allows_connections: bool,
    /// Whether it is a template.
    pub is_template: bool,
}

/// The roles and databases of a branch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Roles {
    /// The first 10,000 roles by name, without the predefined ones.
    pub roles: Vec<Role>,
    /// The number of all such roles.
    pub role_count: u64,
    /// The databases by name.
    pub databases: Vec<Database>,
}

/// An attribute of a new role.
#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
enum RoleAttribute {
    Login,
    Superuser,
    CreateDb,
    CreateRole,
    Replication,
    BypassRls,
}

/// A role to create.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewRole {
    login: Login,
    /// The name, as it is: at most 63 bytes, without SQL's quotes.
    name: String,
    /// Its password; by default none.
    password: Option<String>,
    /// Any of `LOGIN`, `SUPERUSER`, `CREATEDB`, `CREATEROLE`, `REPLICATION` and `BYPASSRLS`.
    #[serde(default)]
    attributes: Vec<RoleAttribute>,
}

/// A password to set.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewPassword {
    login: Login,
    /// The role that gets it.
    name: String,
    /// The password: 1 to 1,024 bytes.
    password: String,
}

/// A database to create.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewDatabase {
    login: Login,
    /// The name, as it is: at most 63 bytes, without SQL's quotes.
    name: String,
    /// Its owner; by default the role that logs in.
    owner: Option<String>,
}

/// A role or a database to drop.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Dropped {
    login: Login,
    /// Its name.
    name: String,
}

fn identifier(name: &str) -> Result<String, ErrorBody> {
    if name.is_empty() || name.len() > MAX_NAME_BYTES || name.contains('\0') {
        return Err(invalid(format!("a name has 1 to {MAX_NAME_BYTES} bytes, and no NUL character")));
    }
    Ok(escape_identifier(name))
}

/// ` PASSWORD '…'` with a SCRAM verifier.
fn password_clause(password: &str) -> Result<String, ErrorBody> {
    if password.is_empty() || password.len() > MAX_PASSWORD_BYTES || password.contains('\0') {
        return Err(invalid(format!("a password has 1 to {MAX_PASSWORD_BYTES} bytes, and no NUL character")));
    }
    Ok(format!(" PASSWORD {}", escape_literal(&postgres_protocol::password::scram_sha_256(password.as_bytes()))))
}

/// The parts of a request that changes something.
type Change = (Shared, Path<(String, String)>, RawQuery, Peer, HeaderMap);

/// Runs the statement that `statement` makes of the request's body.
async fn run<T: DeserializeOwned>(
    change: Change,
    body: Bytes,
    statement: fn(T) -> Result<(Login, String), ErrorBody>,
) -> Answer {
    let (State(console), Path(path), RawQuery(query), peer, headers) = change;
    let branch = console.branch(&headers, Scope::Operate, &path).await?;
    let (login, sql) = statement(request(query, &body)?)?;
    let request = login.with_sql(sql)?;
    let (_permit, target) = console.admit(&branch, peer).await?;
    Ok(json(&sql_client::run(&*console.backend, &target, &request).await))
}

/// Lists the roles and databases of a branch. Starts the branch's compute if it is not running.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/branches/{branch}/roles",
    params(("cluster" = String, Path), ("branch" = String, Path)), responses((status = 200, body = Roles), Failures))]
pub(in crate::console) async fn list_roles(
    State(console): Shared,
    Path(path): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    let branch = console.branch(&headers, Scope::Read, &path).await?;
    Parameters::parse(query.as_deref(), &[])?;
    Ok(json(&console.ask_branch::<Roles>(&branch, &Question::Roles { branch: branch.clone() }).await?))
}

/// Creates a role, with the rights of the role that logs in. It requires an `operate` token.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/branches/{branch}/roles:create",
    params(("cluster" = String, Path), ("branch" = String, Path)),
    request_body = NewRole, responses((status = 200, body = SqlAnswer), Failures))]
pub(in crate::console) async fn create_role(change: Change, body: Bytes) -> Answer {
    let statement = |NewRole { login, name, password, attributes }| {
        let words: Vec<_> = attributes.iter().map(|attribute| format!(" {attribute:?}").to_uppercase()).collect();
        let password = password.as_deref().map(password_clause).transpose()?.unwrap_or_default();
        Ok((login, format!("CREATE ROLE {}{}{password}", identifier(&name)?, words.concat())))
    };
    run(change, body, statement).await
}

/// Sets the password of a role, with the rights of the role that logs in. It requires an `operate` token.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/branches/{branch}/roles:setPassword",
    params(("cluster" = String, Path), ("branch" = String, Path)),
    request_body = NewPassword, responses((status = 200, body = SqlAnswer), Failures))]
pub(in crate::console) async fn set_password(change: Change, body: Bytes) -> Answer {
    let statement = |NewPassword { login, name, password }| {
        Ok((login, format!("ALTER ROLE {}{}", identifier(&name)?, password_clause(&password)?)))
    };
    run(change, body, statement).await
}

/// Drops a role, with the rights of the role that logs in. It requires an `operate` token.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/branches/{branch}/roles:drop",
    params(("cluster" = String, Path), ("branch" = String, Path)),
    request_body = Dropped, responses((status = 200, body = SqlAnswer), Failures))]
pub(in crate::console) async fn drop_role(change: Change, body: Bytes) -> Answer {
    run(change, body, |Dropped { login, name }| Ok((login, format!("DROP ROLE {}", identifier(&name)?)))).await
}

/// Creates a database, with the rights of the role that logs in. It requires an `operate` token.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/branches/{branch}/databases:create",
    params(("cluster" = String, Path), ("branch" = String, Path)),
    request_body = NewDatabase, responses((status = 200, body = SqlAnswer), Failures))]
pub(in crate::console) async fn create_database(change: Change, body: Bytes) -> Answer {
    let statement = |NewDatabase { login, name, owner }| {
        let owner = owner.as_deref().map(identifier).transpose()?.map(|owner| format!(" OWNER {owner}"));
        Ok((login, format!("CREATE DATABASE {}{}", identifier(&name)?, owner.unwrap_or_default())))
    };
    run(change, body, statement).await
}

/// Drops a database that has no sessions, with the rights of the role that logs in. It requires an `operate` token.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/branches/{branch}/databases:drop",
    params(("cluster" = String, Path), ("branch" = String, Path)),
    request_body = Dropped, responses((status = 200, body = SqlAnswer), Failures))]
pub(in crate::console) async fn drop_database(change: Change, body: Bytes) -> Answer {
    run(change, body, |Dropped { login, name }| Ok((login, format!("DROP DATABASE {}", identifier(&name)?)))).await
}

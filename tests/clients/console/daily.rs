//! The console's pages for daily work, and their API: schemas, roles, plans, the load by client, and completion.

use std::process::Command;

use serde_json::{Value, json};

use super::{MARKUP, answer_with, tokens};
use crate::harness::api::Api;
use crate::harness::ports::free_port;
use crate::harness::tools::{psql_text, repository, succeeded};
use crate::harness::{PASSWORD, Program, connect};

const MAIN: &str = "/v1/clusters/dev/branches/main";
const NEXT: &str = "/v1/clusters/dev/branches/next";

/// `alluvium dev` with tokens, and the tokens that operate and read.
fn start(directory: &std::path::Path) -> (Program, [String; 2]) {
    let found = tokens(directory);
    let file = directory.join("tokens").display().to_string();
    let program = Program::start_with(&directory.join("data"), &["--tokens", &file]);
    psql_text(program.address, &["-c", &format!("ALTER ROLE postgres PASSWORD '{PASSWORD}'")], "");
    (program, found)
}

fn login() -> Value {
    json!({ "user": "postgres", "password": PASSWORD })
}

fn sql(api: Api<'_>, branch: &str, sql: &str) -> Value {
    let body = json!({ "user": "postgres", "password": PASSWORD, "sql": sql }).to_string();
    let (status, mut answer) = api.call("POST", &format!("{branch}/sql"), &body);
    assert_eq!((status, &answer["failure"]), (200, &Value::Null), "{sql}");
    answer["results"][0]["rows"].take()
}

fn diff(api: Api<'_>, login: Value) -> (u16, Value) {
    api.call("POST", &format!("{NEXT}/schema:diff"), &json!({ "base": "main", "login": login }).to_string())
}

fn make_branch(api: Api<'_>) {
    sql(api, MAIN, include_str!("schema_base.sql"));
    assert_eq!(api.call("POST", "/v1/clusters/dev/branches?branchId=next", "").0, 200);
}

#[test]
fn two_branches_differ_in_every_kind_of_object() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (program, [operator, reader]) = start(directory.path());
    let api = Api { address: program.address_of("watch"), token: &operator };
    make_branch(api);
    sql(api, NEXT, include_str!("schema_changes.sql"));
    let found = diff(api, login()).1;
    let all = found["differences"].as_array().unwrap();
    let line =
        |one: &Value| ["change", "kind", "object", "part"].map(|name| one[name].as_str().unwrap_or("-")).join(" ");
    let expected = r#"ADDED cast (shop.mood AS bigint) -
        ADDED cast (shop.span AS shop.span_multirange) -
        ADDED privileges DEFAULT PRIVILEGES FOR postgres IN SCHEMA shop ON TABLES clerk
        ADDED schema archive -
        ADDED extension citext -
        ADDED operator shop.===(integer,integer) -
        ADDED column shop.customers "<b>it's ""x"""
        REMOVED column shop.customers fax
        CHANGED column shop.customers name
        ADDED table shop.events_1 -
        ADDED column shop.events_1 day
        CHANGED view shop.large -
        ADDED collation shop.loose -
        CHANGED type shop.mood -
        CHANGED table shop.orders -
        ADDED constraint shop.orders orders_customer_fkey
        CHANGED index shop.orders by_customer
        CHANGED trigger shop.orders stamp
        CHANGED policy shop.orders own
        ADDED statistics shop.orders together
        CHANGED privileges shop.orders clerk
        ADDED column shop.pair c
        REMOVED constraint shop.price positive
        ADDED type shop.span -
        CHANGED function shop.stamp() -
        ADDED privileges shop.stamp() PUBLIC
        CHANGED sequence shop.tickets -
        ADDED aggregate shop.total(integer) -
        ADDED materialized view shop.totals -
        ADDED text search configuration shop.wording -
        ADDED text search dictionary shop.words -
        ADDED publication sold -"#;
    assert_eq!(
        all.iter().map(line).collect::<Vec<_>>(),
        expected.lines().map(str::trim).collect::<Vec<_>>(),
        "{found}"
    );
    assert_eq!((&all[20]["before"], &all[20]["after"]), (&json!("SELECT"), &json!("MAINTAIN, SELECT, UPDATE (note)")));

    // Definitions need a role. A token alone reads names, and no literal.
    let looking = Api { token: &reader, ..api };
    assert_eq!(diff(looking, login()).0, 403);
    assert_eq!(diff(api, json!({ "user": "postgres" })).1["failure"]["sqlstate"], "28P01");
    sql(api, NEXT, "CREATE INDEX hidden ON shop.orders ((note || 'secret') DESC) WHERE note <> 'secret'");
    let orders = &looking.get(&format!("{NEXT}/tables?schema=shop&table=orders"))["tables"][0];
    assert_eq!(orders["columns"][2], json!({ "name": "total", "dataType": "shop.price", "notNull": false }));
    assert_eq!(orders["indexes"][1]["keys"], "btree (customer, id DESC)");
    assert!(
        orders["indexes"][2]["keys"].to_string().contains("note") && !orders.to_string().contains("secret"),
        "{orders}"
    );
    assert_eq!(looking.get(&format!("{NEXT}/tables?search=P.ORD"))["tableCount"], 1);
}

#[test]
fn roles_and_databases_take_any_name_and_leave_no_password_behind() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (program, [operator, reader]) = start(directory.path());
    let api = Api { address: program.address_of("watch"), token: &operator };
    let name = "A\"; DROP ROLE \\ 'x' <b>";
    let password = "hush' \\ \"é";
    let change = |api: Api<'_>, verb: &str, mut body: Value| {
        body.as_object_mut().unwrap().entry("login").or_insert_with(login);
        let (status, answer) = api.call("POST", &format!("{MAIN}/{verb}"), &body.to_string());
        answer["failure"]["sqlstate"].as_str().map_or(status.to_string(), str::to_owned)
    };
    let attributes = ["LOGIN", "CREATEDB"];
    assert_eq!(
        change(api, "roles:create", json!({ "name": name, "password": "hush", "attributes": attributes })),
        "200"
    );
    assert_eq!(change(api, "roles:setPassword", json!({ "name": name, "password": password })), "200");
    let own = json!({ "user": name, "password": password });
    assert_eq!(change(api, "databases:create", json!({ "login": own, "name": name })), "200");
    let looking = Api { token: &reader, ..api };
    let found = looking.get(&format!("{MAIN}/roles"));
    assert_eq!(
        found["roles"][0],
        json!({ "name": name, "attributes": attributes, "hasPassword": true, "memberOf": [] })
    );
    assert_eq!((&found["databases"][0]["name"], &found["databases"][0]["owner"]), (&json!(name), &json!(name)));
    let texts = sql(api, MAIN, "SELECT query FROM pg_stat_statements").to_string();
    assert!(texts.contains("PASSWORD $1") && !texts.contains("hush") && !texts.contains("SCRAM"), "{texts}");

    assert_eq!(change(looking, "roles:drop", json!({ "name": name })), "403");
    assert_eq!(change(api, "roles:drop", json!({ "login": { "user": "postgres" }, "name": name })), "28P01");
    assert_eq!(change(api, "roles:setPassword", json!({ "login": own, "name": "postgres", "password": "x" })), "42501");
    for body in [
        json!({ "name": "x".repeat(64) }),
        json!({ "name": "a\0b" }),
        json!({ "name": "a", "password": "x".repeat(1025) }),
        json!({ "name": "a", "attributes": ["LOGIN; SELECT"] }),
    ] {
        assert_eq!(change(api, "roles:create", body), "400");
    }
    assert_eq!(change(api, "roles:drop", json!({ "name": name })), "2BP01");
    assert_eq!(change(api, "databases:drop", json!({ "name": name })), "200");
    assert_eq!(change(api, "roles:drop", json!({ "name": name })), "200");
    assert_eq!(looking.get(&format!("{MAIN}/roles"))["roleCount"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_developer_walks_through_the_console() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (program, [operator, _]) = start(directory.path());
    let api = Api { address: program.address_of("watch"), token: &operator };
    make_branch(api);
    sql(api, NEXT, include_str!("schema_changes.sql"));
    let setup = format!(
        "CREATE ROLE \"{MARKUP}\" LOGIN PASSWORD '{PASSWORD}';
         CREATE TABLE \"{MARKUP}\" AS SELECT n AS \"{MARKUP}\", n AS \"Total\" FROM generate_series(1, 2000) n;
         ALTER TABLE \"{MARKUP}\" OWNER TO \"{MARKUP}\"; ANALYZE \"{MARKUP}\""
    );
    sql(api, MAIN, &setup);
    let mut config = program.config();
    config.user(MARKUP).application_name(format!("'\"{MARKUP}"));
    let client = connect(&config).await;
    let lookup = format!("SELECT * FROM \"{MARKUP}\" WHERE \"Total\" = 1234");
    client.batch_execute(&lookup).await.unwrap();
    sql(api, MAIN, &format!("CREATE INDEX by_total ON \"{MARKUP}\" (\"Total\")"));
    client.batch_execute(&lookup).await.unwrap();
    let sleeping = tokio::spawn(async move { client.batch_execute("SELECT pg_sleep(600)").await });

    let url = format!("http://{}/", program.address_of("watch"));
    let mut walk = Command::new("python3");
    walk.arg("-B").arg(repository().join("tests/clients/console/daily.py"));
    walk.args([&url, &operator, &free_port().to_string(), PASSWORD]);
    succeeded("the walk in Chromium", tokio::task::block_in_place(|| walk.output()).expect("python3 starts"));
    let found = answer_with(api, &format!("{MAIN}/insights"), "Sleep");
    assert!(found["addresses"].as_array().unwrap().iter().any(|share| share["name"] == "127.0.0.1"), "{found}");
    sleeping.abort();
}

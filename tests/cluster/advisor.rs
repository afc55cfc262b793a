//! The index advisor through the admin API: the workload of replicas, and the end of a verification's branch.

use std::io::Write;
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::harness::api::Api;
use crate::harness::{Program, config, connect, wait_for};

const ADVICE: &str = "/v1/clusters/dev/branches/main/indexAdvice";
const SETUP: &str = "CREATE EXTENSION hypopg; CREATE TABLE t (id int PRIMARY KEY, a int, doc jsonb);
    INSERT INTO t SELECT n, n, jsonb_build_object('hushed', n) FROM generate_series(1, 5000) n;
    CREATE INDEX of_replica ON t (a); CREATE INDEX idle ON t (doc); ANALYZE t";

fn trials(api: Api<'_>) -> Vec<Value> {
    let branches = api.get("/v1/clusters/dev/branches")["branches"].as_array().expect("a list").clone();
    branches.into_iter().filter(|branch| branch["state"] == "READY" && branch.get("parent").is_some()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_workload_of_a_replica_counts_and_its_values_are_not_shown() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start_with(directory.path(), &["--replicas", "1", "--read-listen", "127.0.0.1:0"]);
    let api = Api { address: program.address_of("watch"), token: "" };
    let primary = program.connect().await;
    primary.batch_execute(SETUP).await.unwrap();
    let replica = connect(&config(program.address_of("reads"))).await;
    let lsn: String = primary.query_one("SELECT pg_current_wal_lsn()::text", &[]).await.unwrap().get(0);
    replica.batch_execute(&format!("SET alluvium.read_after = '{lsn}'; SELECT 1")).await.unwrap();
    let statement = "SELECT * FROM t WHERE doc ->> 'hushed' = $1";
    for value in ["7654", "2345"] {
        replica.query(statement, &[&value]).await.unwrap();
    }
    replica.batch_execute("SELECT * FROM t WHERE a = 7").await.unwrap();
    let create = "SELECT hypopg_create_index(definition) FROM alluvium_missing_indexes";
    assert_eq!(replica.execute(create, &[]).await.unwrap(), 1);
    let plan = replica.query(&format!("EXPLAIN {statement}"), &[&"7"]).await.unwrap();
    assert!(plan[0].get::<_, &str>(0).contains("<14000>"), "{plan:?}");

    let advice = api.get(ADVICE);
    let missing = &advice["missing"][0];
    let unneeded = advice["unneeded"].as_array().expect("a list");
    assert_eq!(missing["definition"], "CREATE INDEX ON public.t USING btree (((doc ->> $1::text)))", "{advice}");
    assert_eq!(unneeded.iter().map(|index| &index["name"]).collect::<Vec<_>>(), ["idle"]);
    let verify = |ids: Value| api.call("POST", &format!("{ADVICE}:verify"), &json!({ "ids": ids }).to_string());
    let (status, verified) = verify(json!([missing["id"]]));
    let pages = |run: &str| verified["statements"][0][run]["pages"].as_f64().unwrap_or_else(|| panic!("{verified}"));
    assert!(status == 200 && pages("after") * 3.0 < pages("before"), "{verified}");
    assert!(!format!("{advice}{verified}").contains("hushed"));
    assert_eq!([verify(json!(["unknown"])).0, verify(json!([])).0, verify(json!(vec!["a"; 65])).0], [404, 400, 400]);
    assert_eq!(api.call("GET", &format!("{ADVICE}?database=missing"), "").0, 404);
    assert_eq!(trials(api), [Value::Null; 0]);
    let indexes = primary.query_one("SELECT count(*) FROM pg_indexes WHERE tablename = 't'", &[]).await.unwrap();
    assert_eq!(indexes.get::<_, i64>(0), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_branch_of_a_verification_outlasts_neither_its_caller_nor_its_process() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let api = Api { address: program.address_of("watch"), token: "" };
    let setup = "CREATE TABLE t AS SELECT generate_series(1, 2000) AS a; ANALYZE t;
        CREATE FUNCTION stall() RETURNS int STABLE LANGUAGE plpgsql AS
            'BEGIN PERFORM pg_sleep(600) WHERE inet_client_port() IS NULL; RETURN 1; END';
        SELECT stall() FROM t WHERE a = 7";
    program.connect().await.batch_execute(setup).await.unwrap();
    let body = json!({ "ids": [api.get(ADVICE)["missing"][0]["id"]] }).to_string();
    let begin = || {
        let mut stream = TcpStream::connect(api.address).expect("the API listens");
        let head = format!("POST {ADVICE}:verify HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}", body.len());
        write!(stream, "{head}\r\n\r\n{body}").expect("it is read");
        wait_for("a temporary branch", || trials(api).iter().any(|branch| branch["expireTime"].is_string()));
        stream
    };
    let caller = begin();
    assert_eq!(api.call("POST", &format!("{ADVICE}:verify"), &body).0, 429);
    drop(caller);
    let unknown = json!({ "ids": ["unknown"] }).to_string();
    wait_for("the end of the verification", || api.call("POST", &format!("{ADVICE}:verify"), &unknown).0 == 404);
    assert_eq!(trials(api), [Value::Null; 0]);

    // The second branch is as a crash leaves it before its first expiry time.
    let _caller = begin();
    let name = format!("alluvium-verify-{}", jiff::Timestamp::now().as_microsecond());
    assert_eq!(api.call("POST", &format!("/v1/clusters/dev/branches?branchId={name}"), "").0, 200);
    program.kill();
    let program = Program::start(directory.path());
    let api = Api { address: program.address_of("watch"), token: "" };
    wait_for("expiry times", || trials(api).iter().all(|branch| branch["expireTime"].is_string()));
}

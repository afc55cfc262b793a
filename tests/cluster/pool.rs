//! Compute pools: role assignment, and scaling through the admin API.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Instant;

use serde_json::{Value, json};

use crate::harness::api::Api;
use crate::harness::cluster::query;
use crate::harness::ports::free_port;
use crate::harness::tier::{TestLog, Tier};
use crate::harness::tools::succeeded;
use crate::harness::wait_for;

/// One that may look and one that may change things, as `sha256sum` gives them.
pub fn tokens() -> String {
    let line = |scope: &str, token: &str| {
        let mut hash = std::process::Command::new("sha256sum");
        let mut hash =
            hash.stdin(std::process::Stdio::piped()).stdout(std::process::Stdio::piped()).spawn().expect("coreutils");
        std::io::Write::write_all(&mut hash.stdin.take().expect("piped"), token.as_bytes()).expect("it reads");
        let digits = hash.wait_with_output().expect("it ends").stdout;
        format!("{scope} {} test\n", String::from_utf8_lossy(&digits[..64]))
    };
    format!("{}{}", line("read", "look"), line("operate", "work"))
}

fn compute(directory: &Path, log: &str, port: u16) -> Tier {
    let listen = format!("127.0.0.1:{port}");
    let data = directory.join(format!("compute-{port}")).display().to_string();
    let fixed = ["compute", "--pool", "--admin-listen", "127.0.0.1:0", "--memory", "64MiB"];
    Tier::start(&[&fixed[..], &["--log", log, "--listen", &listen, "--temp-dir", &data]].concat())
}

/// The addresses of an instance's nodes in a state.
fn nodes(instance: &Value, state: &str) -> Vec<SocketAddr> {
    let nodes = instance["nodes"].as_array().expect("a list").iter().filter(|node| node["state"] == state);
    nodes.map(|node| node["address"].as_str().expect("text").parse().expect("an address")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn instances_grow_shrink_and_change_their_primary() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    let log = TestLog::start(&path.join("log")).await;
    let log_address = log.address.to_string();
    let store = format!("file://{}", path.join("objects").display());
    let data = path.join("pages").display().to_string();
    let fixed = ["pageserver", "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--memory", "64MiB"];
    let pages = Tier::start(&[&fixed[..], &["--log", &log_address, "--store", &store, "--data-dir", &data]].concat());
    std::fs::write(path.join("tokens"), tokens()).expect("the directory can be written");
    let tokens = path.join("tokens").display().to_string();
    let start_control =
        || Tier::start(&["control", "--log", &log_address, "--listen", "127.0.0.1:0", "--tokens", &tokens]);
    let mut control = start_control();
    let mut api = Api { address: control.address("watch"), token: "work" };
    let mut computes: Vec<Tier> = (0..5).map(|_| compute(path, &log_address, free_port())).collect();

    const PRIMARY: &str = "/v1/clusters/main/instances/primary";
    const READS: &str = "/v1/clusters/main/instances/reads";
    // The first of the computes makes the instance.
    wait_for("the first primary", || api.call("GET", PRIMARY, "").1["state"] == "READY");
    let writer = nodes(&api.get(PRIMARY), "PRIMARY")[0];
    query(writer, "CREATE TABLE t AS SELECT generate_series(1, 1000) AS a");

    // Unauthorized and invalid requests are refused, and nothing changes.
    let pool = json!({ "instanceType": "READ_POOL", "readPoolConfig": { "nodeCount": 1 } }).to_string();
    let create = "/v1/clusters/main/instances?instanceId=reads";
    let scale = format!("{READS}?updateMask=readPoolConfig.nodeCount");
    for (token, method, target, body, expected) in [
        ("", "GET", PRIMARY, "", 401),
        ("other", "GET", PRIMARY, "", 401),
        ("look", "GET", PRIMARY, "", 200),
        ("look", "POST", create, &pool, 403),
        ("work", "POST", "/v1/clusters/main/instances", &pool, 400),
        ("work", "POST", "/v1/clusters/main/instances?instanceId=Reads", &pool, 400),
        ("work", "POST", "/v1/clusters/other/instances?instanceId=reads", &pool, 404),
        ("work", "POST", create, r#"{"instanceType": "READ_POOL", "nodes": 3, "colour": "red"}"#, 400),
        ("work", "POST", create, r#"{"instanceType": "PRIMARY"}"#, 400),
        ("work", "POST", create, "nothing", 400),
        ("work", "PATCH", &scale, &pool, 404),
        ("work", "POST", "/v1/clusters/main/instances?instanceId=reads&validateOnly=true", &pool, 200),
        ("work", "GET", READS, "", 404),
        ("work", "POST", "/v1/clusters/main/instances/primary:explode", "", 404),
        ("work", "DELETE", "/v1/clusters/main/instances/primary?etag=stale", "", 409),
        ("work", "GET", "/v1/operations/none", "", 404),
    ] {
        let (status, answer) = Api { token, ..api }.call(method, target, body);
        assert_eq!(status, expected, "{method} {target} with {token:?}: {answer}");
        assert!(status == 200 || answer["error"]["code"] == status, "{answer}");
    }

    api.operate("POST", create, &pool);
    let reading = |count: usize, api: Api| {
        let found = nodes(&api.get(READS), "REPLICA");
        assert_eq!(found.len(), count);
        found.iter().for_each(|node| assert_eq!(query(*node, "SELECT count(*) FROM t"), "1000"));
    };
    reading(1, api);

    // The control process dies in the middle: another one sees the same operation to its end.
    let three = json!({ "readPoolConfig": { "nodeCount": 3 } }).to_string();
    let (status, begun) = api.call("PATCH", &format!("{scale}&requestId=three"), &three);
    assert_eq!(status, 200, "{begun}");
    control.kill();
    control = start_control();
    api.address = control.address("watch");
    let name = begun["name"].as_str().expect("an operation");
    api.end_of(name);
    assert_eq!(api.call("PATCH", &format!("{scale}&requestId=three"), &three).1["name"], name, "the same once more");
    assert_eq!(api.call("PATCH", &format!("{scale}&requestId=three"), &pool).0, 400, "another one by its name");
    reading(3, api);

    // The primary lets go, and is a standby then; after that its machine dies, and an idle compute comes in.
    let one = json!({ "readPoolConfig": { "nodeCount": 1 } }).to_string();
    api.operate("PATCH", &scale, &one);
    api.operate("POST", &format!("{PRIMARY}:switchover"), "");
    let second = nodes(&api.get(PRIMARY), "PRIMARY")[0];
    assert_ne!(second, writer);
    assert_eq!(nodes(&api.get(PRIMARY), "STANDBY"), [writer]);
    query(second, "INSERT INTO t VALUES (1001)");
    api.operate("POST", &format!("{PRIMARY}:injectFault"), "");
    wait_for("a third primary", || nodes(&api.get(PRIMARY), "PRIMARY").iter().any(|node| *node != second));
    let third = nodes(&api.get(PRIMARY), "PRIMARY")[0];
    assert_eq!(query(third, "SELECT count(*) FROM t"), "1001");
    wait_for("another standby", || api.get(PRIMARY)["state"] == "READY");

    let status = |options: &[&str]| {
        let status = ["ctl", "status", "--log", &log_address];
        let mut ctl = std::process::Command::new(crate::harness::binary());
        succeeded("ctl status", ctl.args(status).args(options).output().expect("it starts"))
    };
    let text = status(&[]);
    assert!(["reads", "(standby)", "4 shards", "main"].iter().all(|part| text.contains(part)), "{text}");
    let found: Value = serde_json::from_str(&status(&["--json"])).expect("JSON");
    assert_eq!(found["instances"].as_array().map(Vec::len), Some(2), "{found}");

    api.operate("DELETE", READS, "");
    let idle = api.get("/v1/clusters/main")["idleNodes"].as_array().expect("a list").len();
    assert_eq!(idle, 2, "five, without the dead one and the two of the primary");

    // A branch with a primary of its own, which is not deleted under it.
    const BRANCHES: &str = "/v1/clusters/main/branches";
    let (status, made) = api.call("POST", &format!("{BRANCHES}?branchId=shop"), "{}");
    assert_eq!((status, &made["parent"]), (200, &json!("main")), "{made}");
    let future = r#"{"time": "2150-01-01T00:00:00Z"}"#;
    assert_eq!(api.call("POST", &format!("{BRANCHES}?branchId=later"), future).0, 400);
    let opens = json!({ "instanceType": "PRIMARY", "branch": "shop", "suspendTimeoutSeconds": 1 }).to_string();
    let opened = api.operate("POST", "/v1/clusters/main/instances?instanceId=shop", &opens);
    assert_eq!(opened["response"]["branch"], "shop");
    // On a slow machine its timeout has passed already.
    let shop = ["PRIMARY", "SUSPENDED"].map(|state| nodes(&opened["response"], state)).concat()[0];
    query(shop, "DELETE FROM t WHERE a > 10");
    assert_eq!(
        (query(shop, "SELECT count(*) FROM t"), query(third, "SELECT count(*) FROM t")),
        ("10".into(), "1001".into())
    );
    // No client is connected: its compute stops, and starts again for the next client.
    const SHOP: &str = "/v1/clusters/main/instances/shop";
    wait_for("its suspension", || api.get(SHOP)["state"] == "SUSPENDED");
    let waiting = nodes(&api.get(SHOP), "SUSPENDED")[0];
    let begun = Instant::now();
    assert_eq!(query(waiting, "DELETE FROM t WHERE a > 5 RETURNING a").lines().next(), Some("6"));
    println!("a suspended instance has answered after {:?}", begun.elapsed());
    // A subscription and a job each keep it awake, for several times its timeout.
    for (begin, end) in [
        (
            "CREATE SUBSCRIPTION s CONNECTION 'host=127.0.0.1 port=1' PUBLICATION p WITH (connect = false); ALTER SUBSCRIPTION s ENABLE",
            "ALTER SUBSCRIPTION s DISABLE",
        ),
        ("CREATE EXTENSION pg_cron; SELECT cron.schedule('j', '@yearly', '')", "SELECT cron.unschedule('j')"),
    ] {
        query(waiting, begin);
        wait_for("its nodes", || api.get(SHOP)["state"] == "READY");
        let begun = Instant::now();
        wait_for("three timeouts", || {
            assert_ne!(api.get(SHOP)["state"], "SUSPENDED", "{begin}");
            begun.elapsed().as_secs() >= 3
        });
        query(waiting, end);
        wait_for("its suspension", || api.get(SHOP)["state"] == "SUSPENDED");
    }
    // The console's list of plans leaves it suspended, and that of roles resumes it.
    assert_eq!(api.get(&format!("{BRANCHES}/shop/plans"))["plans"], json!([]));
    assert_eq!(api.get(SHOP)["state"], "SUSPENDED");
    wait_for("its roles", || {
        api.call("GET", &format!("{BRANCHES}/shop/roles"), "").1["roles"][0]["name"] == "postgres"
    });
    wait_for("its suspension", || api.get(SHOP)["state"] == "SUSPENDED");
    // Another suspension would abort the change below.
    let keeps_awake = crate::harness::connect(&crate::harness::config(waiting)).await;
    assert_eq!(query(waiting, "SELECT count(*) FROM t"), "5");
    wait_for("its nodes", || api.get(SHOP)["state"] == "READY");
    let never = json!({ "suspendTimeoutSeconds": 0 }).to_string();
    let changed = api.operate("PATCH", &format!("{SHOP}?updateMask=suspendTimeoutSeconds"), &never);
    assert_eq!(changed["response"]["suspendTimeoutSeconds"], Value::Null);
    drop(keeps_awake);
    let (status, refused) = api.call("DELETE", &format!("{BRANCHES}/shop"), "");
    assert!(status == 400 && refused["error"]["message"].to_string().contains("instance shop"), "{refused}");
    api.operate("DELETE", "/v1/clusters/main/instances/shop", "");
    assert_eq!(api.call("DELETE", &format!("{BRANCHES}/shop"), "").0, 200);

    computes.retain(|compute| compute.address("psql") != second);
    computes.into_iter().for_each(Tier::stop);
    control.stop();
    pages.stop();
    log.store.shutdown();
}

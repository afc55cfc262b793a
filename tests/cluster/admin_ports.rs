//! The admin ports of the tiers: routing by branch and instance, readiness, and the information that needs a token.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use serde_json::json;

use crate::harness::api::Api;
use crate::harness::cluster::query;
use crate::harness::ports::free_port;
use crate::harness::tier::{Tier, spawn};
use crate::harness::tools::succeeded;
use crate::harness::{Program, binary, wait_for};

fn code(address: SocketAddr, path: &str) -> u16 {
    Api { address, token: "" }.call("GET", path, "").0
}

/// The first message of a compute to a client at 203.0.113.7, whose load balancer names `branch` in its PROXY header.
fn first_message(address: SocketAddr, branch: &str) -> String {
    let field = format!("alluvium-branch={branch}");
    let rest = [&[203, 0, 113, 7, 10, 0, 0, 1, 0, 1, 0, 2, 5, 0, field.len() as u8], field.as_bytes()].concat();
    let header = [&b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0"[..], &[rest.len() as u8], &rest].concat();
    let mut stream = TcpStream::connect(address).expect("the compute listens");
    stream.write_all(&[&header[..], b"\0\0\0\x17\0\x03\0\0user\0postgres\0\0"].concat()).expect("it reads");
    let mut head = [0; 5];
    stream.read_exact(&mut head).expect("it answers");
    let mut body = vec![0; usize::from(u16::from_be_bytes([head[3], head[4]])) - 4];
    stream.read_exact(&mut body).expect("the message is complete");
    format!("{}{}", char::from(head[0]), String::from_utf8_lossy(&body))
}

#[test]
fn a_cluster_routes_by_branch_and_guards_its_status() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let root = directory.path().display().to_string();
    succeeded("ctl secrets", Command::new(binary()).args(["ctl", "secrets", &root]).output().expect("it starts"));
    let secret = |name: &str| std::fs::read_to_string(directory.path().join(name)).expect("a secret");
    let log = format!("127.0.0.1:{}", free_port());
    let launch = |line: String| {
        let line = format!("{line} --cluster-token-file {root}/cluster-token");
        spawn(None, &line.split(' ').collect::<Vec<_>>())
    };
    let start = |line: String| Tier::of(launch(line.clone()), &line);
    let common = format!("--log {log} --listen 127.0.0.1:0 --memory 64MiB --admin-listen");
    let compute = |name: &str, admin: &str| {
        format!("compute --pool --takeover-after 3s --temp-dir {root}/{name} {common} {admin}")
    };

    // Without a log service a compute is alive, and not ready.
    let early = SocketAddr::from(([127, 0, 0, 1], free_port()));
    let first = launch(compute("a", &early.to_string()));
    wait_for("the admin port", || TcpStream::connect(early).is_ok());
    let without_log = (code(early, "/metrics"), code(early, "/readyz"));
    let log_node = start(format!("logstore --node-id 1 --cluster-id test --peers 1={log} --data-dir {root}/log"));
    let pages = start(format!("pageserver --store file://{root}/objects --data-dir {root}/pages {common} 127.0.0.1:0"));
    let mut computes = vec![Tier::of(first, "the first compute")];
    assert_eq!(without_log, (200, 503));
    computes.extend(["b", "c", "d"].map(|name| start(compute(name, "127.0.0.1:0"))));
    let control = start(format!("control --log {log} --listen 127.0.0.1:0 --tokens {root}/tokens"));
    let api = Api { address: control.address("watch"), token: &secret("operator-token") };
    for tier in computes.iter().chain([&log_node]) {
        wait_for("readiness", || code(tier.address("watch"), "/readyz") == 200);
    }

    // Idle computes are ready before the page server has created `main`.
    wait_for("the branch", || api.call("POST", "/v1/clusters/main/branches?branchId=copy", "{}").0 == 200);
    let writer = json!({ "instanceType": "PRIMARY", "branch": "copy", "availabilityType": "ZONAL" });
    api.operate("POST", "/v1/clusters/main/instances?instanceId=copy", &writer.to_string());
    let pool = json!({ "instanceType": "READ_POOL", "branch": "copy", "readPoolConfig": { "nodeCount": 1 } });
    api.operate("POST", "/v1/clusters/main/instances?instanceId=reads", &pool.to_string());
    let node = |instance: &str, state: &str| -> Option<SocketAddr> {
        let found = api.get(&format!("/v1/clusters/main/instances/{instance}"));
        found["nodes"].as_array()?.iter().find(|node| node["state"] == state)?["address"].as_str()?.parse().ok()
    };
    let selected = |path: &str| -> Vec<SocketAddr> {
        computes
            .iter()
            .filter(|tier| code(tier.address("watch"), path) == 200)
            .map(|tier| tier.address("psql"))
            .collect()
    };
    for (path, instance, state) in [
        ("/primary?branch=copy", "copy", "PRIMARY"),
        ("/read-only?instance=copy", "copy", "PRIMARY"),
        ("/replica?branch=copy&instance=reads", "reads", "REPLICA"),
        ("/primary", "primary", "PRIMARY"),
        ("/replica?lag=64MB", "primary", "STANDBY"),
    ] {
        wait_for(path, || node(instance, state).is_some_and(|node| selected(path) == [node]));
    }
    assert!(selected("/replica?branch=main&instance=reads").is_empty());
    let copy = node("copy", "PRIMARY").expect("it was selected");
    assert!(first_message(copy, "main").contains("57P03"));
    assert!(first_message(copy, "copy").contains("SCRAM-SHA-256"));

    // The control process shows the statements of main, although the other primary comes first by name.
    query(node("primary", "PRIMARY").expect("it was selected"), "CREATE TABLE confidential (a int)");
    wait_for("the statement in the console", || api.get("/v1/status").to_string().contains("confidential"));
    for tier in computes.iter().chain([&pages]) {
        let address = tier.address("watch");
        let status = Api { address, token: "wrong" }.get("/v1/status");
        assert!(["activity", "compute", "log", "page_server"].iter().all(|part| status[part].is_null()), "{status}");
        for path in ["/v1/clusters", "/v1/clusters/main/instances", "/v1/clusters/main/branches", "/v1/operations"] {
            assert_eq!(code(address, path), 401, "{path}");
        }
        let member = Api { address, token: &secret("cluster-token") };
        member.get("/v1/clusters/main/instances");
        assert_eq!(member.call("DELETE", "/v1/clusters/main/instances/copy", "").0, 403);
    }
}

#[test]
fn the_addresses_of_dev_belong_to_one_instance_each() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start_with(directory.path(), &["--read-listen", "127.0.0.1:0"]);
    let api = Api { address: program.address_of("watch"), token: "" };
    assert_eq!((code(api.address, "/primary"), code(api.address, "/primary?branch=other")), (200, 503));
    let pool = json!({ "instanceType": "READ_POOL", "readPoolConfig": { "nodeCount": 1 } }).to_string();
    let (status, answer) = api.call("POST", "/v1/clusters/dev/instances?instanceId=second", &pool);
    assert!(status == 400 && answer.to_string().contains("one read address"), "{answer}");
    // The connection belongs to the owner, but its header says that it carries another client.
    assert!(first_message(program.address_of("psql"), "main").contains("A password is needed"));
}

#[tokio::test]
async fn displayed_statements_hold_no_passwords() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let client = program.connect().await;
    let observer = program.connect().await;
    let check = async |statement: &str, expected: &str| {
        let both = "SELECT query FROM pg_stat_activity UNION ALL SELECT query FROM pg_stat_statements";
        let shown: Vec<String> = observer.query(both, &[]).await.unwrap().iter().map(|row| row.get(0)).collect();
        assert!(shown.iter().any(|text| text == expected), "{statement}: {shown:?}");
        let all = shown.concat() + &program.admin_get("/v1/status");
        assert!(!all.contains("sesame"), "{statement}: {all}");
    };
    let long = format!("ALTER ROLE r PASSWORD '{}'", "sesame".repeat(3000));
    for (statement, expected) in [
        ("CREATE ROLE r PASSWORD 'sesame'", "CREATE ROLE r PASSWORD $1"),
        (r"ALTER ROLE r PASSWORD E'é\'sesame' LOGIN", "ALTER ROLE r PASSWORD $1 LOGIN"),
        ("ALTER ROLE r PASSWORD $$sesame$$", "ALTER ROLE r PASSWORD $1"),
        ("alter user r password /* it's */ $x$sesame$x$", "alter user r password /* it's */ $1"),
        ("DO $$ BEGIN ALTER ROLE r PASSWORD 'sesame'; END $$", "DO $1"),
        ("SELECT U&'sesame', N'sesame', 1.5, x'ff' AS password", "SELECT $1, N$2, $3, $4 AS password"),
        ("SELECT 1 AS one; ALTER ROLE r PASSWORD 'sesame'", "SELECT $1 AS one"),
        (&long, "ALTER ROLE r PASSWORD …"),
    ] {
        client.batch_execute(statement).await.expect(statement);
        check(statement, expected).await;
    }
    for statement in ["ALTER ROLE r PASSWORD \"sesame\"", "ALTER ROLE r PASSWORD 'sesame"] {
        client.batch_execute(statement).await.expect_err(statement);
        check(statement, "ALTER ROLE r PASSWORD $1").await;
    }
    let mixed = "SELECT 'sesame' = $1 AS password";
    client.query(mixed, &[&"a"]).await.expect(mixed);
    check(mixed, "SELECT $2 = $1 AS password").await;
}

#[test]
fn an_address_that_the_log_would_refuse_is_an_error_at_the_start() {
    let host = "h".repeat(alluvium_logstore::liveness::attachments::MAX_ADDRESS_BYTES - ":65535".len() + 1);
    let mut compute = Command::new("timeout");
    compute.args(["60", &crate::harness::binary(), "compute", "--log", "127.0.0.1:1", "--advertise-host", &host]);
    let directory = tempfile::tempdir().expect("a temporary directory");
    let said = compute.current_dir(&directory).output().expect("it starts").stderr;
    assert!(String::from_utf8_lossy(&said).contains("--advertise-host must have at most 506 bytes"));
}

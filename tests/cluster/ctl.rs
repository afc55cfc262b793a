//! Every command of `alluvium ctl` with `--api` alone, against `alluvium dev` and against a cluster.
//!
//! The commands are taken from `--help`, so one that is added without a step here fails the test.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::process::{Command, Output, Stdio};

use serde_json::Value;

use crate::harness::cluster::{query, signal};
use crate::harness::log_nodes::{CLUSTER, LogNodes};
use crate::harness::tier::Tier;
use crate::harness::tools::succeeded;
use crate::harness::{PASSWORD, Program, binary, config, connect, wait_for};

/// Runs the program with the words of `line`.
fn program(line: &str, environment: &[(&str, &str)]) -> Output {
    let mut command = Command::new(binary());
    command.args(line.split_whitespace()).env_clear().envs(environment.iter().copied());
    command.stdin(Stdio::null()).output().expect("it starts")
}

fn json(line: &str, output: Output) -> Value {
    let printed = succeeded(line, output);
    serde_json::from_str(&printed).unwrap_or_else(|_| panic!("{line} prints more than JSON: {printed}"))
}

/// The commands that a help text lists before `end`.
fn listed(path: &str, end: &str) -> Vec<String> {
    let help = succeeded(path, program(&format!("ctl {path} -h"), &[]));
    let (_, help) = help.split_once("Usage:").expect("a usage line");
    let lines = help.split(end).next().filter(|_| help.contains("<COMMAND>")).unwrap_or_default().lines();
    let names = lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    names.filter(|name| *name != "help").map(|name| format!("{path} {name}").trim().to_owned()).collect()
}

struct Ctl {
    api: String,
    token_file: String,
    /// The command lines that were run.
    lines: RefCell<BTreeSet<String>>,
}

impl Ctl {
    fn new(api: SocketAddr, secrets: &str) -> Ctl {
        Ctl { api: format!("http://{api}"), token_file: format!("{secrets}/operator-token"), lines: RefCell::default() }
    }

    fn output(&self, line: &str) -> Output {
        self.lines.borrow_mut().insert(format!("{line} "));
        let environment = [("ALLUVIUM_API_TOKEN_FILE", self.token_file.as_str()), ("PGPASSWORD", PASSWORD)];
        program(&format!("ctl {line} --api {}", self.api), &environment)
    }

    fn run(&self, line: &str) -> Value {
        json(line, self.output(&format!("{line} --json")))
    }

    /// Runs a command that changes nothing in both forms. Its text must contain `part`.
    fn read(&self, line: &str, part: &str) -> Value {
        let printed = succeeded(line, self.output(line));
        assert!(printed.contains(part), "{line}: {printed}");
        self.run(line)
    }

    #[track_caller]
    fn refuses(&self, line: &str, reason: &str) {
        let output = self.output(&format!("{line} --json"));
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && errors.contains(reason), "{line}: {errors}");
    }

    fn assert_all_were_run(&self) {
        let leaves = |command: String| match listed(&command, "ptions:") {
            inner if inner.is_empty() => vec![command],
            inner => inner,
        };
        let mut commands: Vec<String> = listed("", "Offline").into_iter().flat_map(leaves).collect();
        assert!(commands.len() > 50, "{commands:?}");
        commands.retain(|command| !self.lines.borrow().iter().any(|line| line.starts_with(&format!("{command} "))));
        assert!(commands.is_empty(), "not run: {commands:?}");
    }
}

/// The commands that do the same in both kinds of deployment.
async fn run_common_commands(ctl: &Ctl, primary: SocketAddr, secrets: &str) {
    query(primary, "CREATE TABLE t AS SELECT 7 AS n");
    wait_for("a healthy cluster", || ctl.output("overview").status.success());
    assert_eq!(ctl.read("health", "ok")["healthy"], true);
    assert_eq!(ctl.read("status", "1 of 1 shards answer")["pageServers"][0]["answeringShards"], 1);
    assert_eq!(ctl.read("sql TABLE/**/t", "7")["results"][0]["rows"][0][0], "7");
    assert_eq!(ctl.read("log status", "leader")["nodes"][0]["role"], "LEADER");
    assert_eq!(ctl.read("shard scrub", " 0 errors")["shards"][0]["errorCount"], 0);
    for (line, part) in [
        ("overview", "healthy"),
        ("processes", env!("CARGO_PKG_VERSION")),
        ("connection", "postgresql://"),
        ("locks", "transactionSeconds"),
        ("sessions", "application"),
        ("tables", "public"),
        ("roles", "SUPERUSER"),
        ("schema-diff main main", "\"postgres\" has the same schema"),
        ("schema-diff main main --database template1", "Not compared: postgres."),
        ("insights", "working set"),
        ("plans", "plans: "),
        ("plans TABLE/**/t", "Seq Scan on t"),
        ("charts", "highest"),
        ("storage", "SERVING"),
        ("shard list", "branch main shard 0"),
        ("compactors", "0 compactors"),
        ("repair", "no known damage"),
        ("log archive", "durableLsn"),
        ("instance list", "(primary)"),
        ("branch connection-string main", "postgresql://"),
    ] {
        ctl.read(line, part);
    }

    query(primary, "CREATE TABLE wide AS SELECT generate_series(1, 2000) AS n; ANALYZE wide");
    query(primary, "SELECT * FROM wide WHERE n = 7");
    let advice = ctl.read("indexes advise", "CREATE INDEX ON public.wide USING btree (n);");
    let verify = format!("indexes verify {}", advice["missing"][0]["id"].as_str().expect("an ID"));
    assert!(ctl.read(&verify, "FROM wide WHERE n = $1")["statements"][0]["after"].is_object());

    let client = connect(&config(primary)).await;
    let pid: i32 = client.query_one("SELECT pg_backend_pid()", &[]).await.expect("it runs").get(0);
    client.batch_execute("SELECT pg_create_logical_replication_slot('waiting', 'pgoutput')").await.expect("a slot");
    assert_eq!(ctl.read("replication", "waiting")["flows"][0]["state"], "inactive");
    client.batch_execute("SELECT pg_drop_replication_slot('waiting')").await.expect("it is dropped");
    ctl.read("sessions", &pid.to_string());
    assert_eq!(ctl.run(&format!("cancel {pid}"))["pid"], pid);
    ctl.run(&format!("terminate {pid}"));
    assert!(client.batch_execute("SELECT pg_sleep(30)").await.is_err());

    let keys = format!("{secrets}-of-store");
    std::fs::write(&keys, "AccountName=shop;AccountKey=hushAA==").expect("a file");
    ctl.run(&format!("store add landing az://in --endpoint http://127.0.0.1:1 --credentials {keys}"));
    ctl.refuses(&format!("store add local file:///etc --credentials {keys}"), "must begin with s3://");
    assert!(!ctl.read("store list", "az://in").to_string().contains("hush"));
    ctl.run("store remove landing");
    ctl.refuses("store remove landing", "there is no store");

    assert_eq!(ctl.run("restore-point create before")["branch"], "main");
    ctl.read("restore-point list", "before");
    let lsn = ctl.run("branch create trial --restore-point before")["lsn"].as_str().expect("an LSN").to_owned();
    ctl.run(&format!("branch lease export {lsn}"));
    ctl.read("branch leases", "export");
    for line in [
        "branch release export",
        "restore-point delete before",
        "branch expire-in trial 1h",
        "branch retention trial --bytes 1GB --time 1h --yes",
        "branch restore trial --from main --save-as former --yes",
        "branch limit trial --connections 20",
        "branch allow trial --all-roles",
        "branch disallow trial --all-roles",
        "branch protect trial",
        "branch unprotect trial",
        "branch delete trial",
        "branch undelete trial",
        "branch delete trial",
        "retention --keep-deleted 36h",
    ] {
        ctl.run(line);
    }
    assert_eq!(ctl.read("retention", "kept for 36 hours.")["origin"], "COMMAND");
    ctl.read("storage", "trial (deleted)");
    ctl.refuses("retention --keep-deleted 0s", "the deleted branch trial");
    assert_eq!(ctl.read("branch deleted", "trial")["deleted"][0]["formerName"], "trial");
    ctl.read("restore-point deleted", "before");
    for line in [
        "branch purge trial --yes",
        "restore-point undelete before --as again",
        "restore-point delete again",
        "restore-point purge again --yes",
    ] {
        ctl.run(line);
    }
    ctl.read("events", "with the token operator-token");
    assert_eq!(
        ctl.read("branch list", "former")["branches"][0]["name"].as_str().map(|name| name.ends_with("/main")),
        Some(true)
    );

    let backup = ctl.run("backup create")["backupId"].clone();
    assert_eq!(ctl.read("backup list", "on demand")["backups"][0]["id"], backup);
    assert_eq!(ctl.run("backup verify")["state"], "SUCCEEDED");
    assert_eq!(ctl.run("backup retention 30d --yes")["previousRetentionSeconds"], 7 * 86_400);
    ctl.run(&format!("backup delete {backup} --yes"));
    ctl.run(&format!("backup undelete {backup}"));
    assert_eq!(ctl.read("backup list", "held")["lastVerification"]["backupId"], backup);
    ctl.run(&format!("backup hold {backup}"));
    ctl.run(&format!("backup release {backup}"));
    ctl.run(&format!("backup delete {backup} --purge --yes"));
    assert_eq!(ctl.run("shard split")["shardCount"], 2);
    ctl.refuses("shard scrub 9", "has no shard 9");
    ctl.refuses("forget cache nothing", "nothing");
    ctl.refuses("standby", "is not a regional standby");
    ctl.refuses("disaster-recovery --yes", "the log is running");
    ctl.refuses("disaster-recovery --yes --from-dev data", "--from-dev cannot be used with --api");

    // A token that may only read changes nothing by the routes of log nodes, archive, shards and tokens.
    let reader = Ctl { api: ctl.api.clone(), token_file: format!("{secrets}/reader-token"), lines: RefCell::default() };
    reader.run("status");
    let anonymous = program(&format!("ctl status --api {}", ctl.api), &[]);
    assert!(String::from_utf8_lossy(&anonymous.stderr).contains("pass --token-file"), "{anonymous:?}");
    let empty = program(&format!("ctl status --api {} --token-file /dev/null", ctl.api), &[]);
    assert!(String::from_utf8_lossy(&empty.stderr).contains("/dev/null is empty"), "{empty:?}");
    reader.refuses(&verify, "read-only");
    for line in ["log add 9 a:1", "log remove 1", "log abandon-archive", "shard split", "shard move 0 a", "shard scrub"]
    {
        reader.refuses(line, "read-only");
    }
    let old_token = std::fs::read_to_string(&ctl.token_file).expect("a token");
    let unnamed = program(&format!("ctl rotate-tokens {secrets}"), &[]);
    assert!(String::from_utf8_lossy(&unnamed.stderr).contains("--api or --log"), "{unnamed:?}");
    std::fs::write(format!("{secrets}/copy"), &old_token).expect("it is ours");
    let rotated = ctl.run(&format!("rotate-tokens {secrets} --token-file {secrets}/copy"));
    assert_ne!(rotated["operatorToken"], old_token.as_str());
    ctl.read("events", "tokens.rotated");
    // The copy is revoked now, as after a run that was interrupted in its last step.
    ctl.run(&format!("rotate-tokens {secrets} --step add --token-file {secrets}/copy"));
    ctl.run("log abandon-archive");
    ctl.read("events", "archive.abandoned");
}

/// Makes the secrets of a deployment, and returns their directory.
fn secrets(root: &str) -> String {
    let line = format!("ctl secrets {root}/secrets --json");
    assert!(json(&line, program(&line, &[]))["operatorToken"].is_string());
    format!("{root}/secrets")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_works_against_dev() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let root = directory.path().display().to_string();
    let data = directory.path().join("data");
    let secrets = secrets(&root);
    let options = format!(
        "--tokens {secrets}/tokens --backup-to file://{root}/backups --archive-within 300ms --read-listen 127.0.0.1:0"
    );
    let dev = Program::start_with(&data, &options.split(' ').collect::<Vec<_>>());
    query(dev.address, &format!("ALTER ROLE postgres PASSWORD '{PASSWORD}'"));
    let ctl = Ctl::new(dev.address_of("watch"), &secrets);
    run_common_commands(&ctl, dev.address, &secrets).await;
    let status = succeeded("status", ctl.output("status"));
    assert!(!status.contains("read-pool") && !status.contains("idle"), "{status}");
    assert_eq!(ctl.run("instance scale read-pool 1 --wait")["response"]["readyNodes"], 1);
    ctl.read("status", "read-pool");
    assert_eq!(ctl.run("instance restart read-pool --wait")["done"], true);
    ctl.run("instance delete read-pool --wait");
    assert_eq!(ctl.run("instance create reads --wait")["response"]["readyNodes"], 1);
    ctl.read("cache list", "no cache nodes");
    // One process has no other machines, and the API says so.
    for (line, reason) in [
        ("instance suspend-after primary 5min", "runs in this process"),
        ("instance switchover primary", "runs in this process"),
        ("instance failover primary", "runs in this process"),
        ("node resize replica-1 1GiB", "cannot be resized"),
        ("cache resize a 0", "no cache node"),
        ("cache remove a", "no cache node"),
        ("shard move 0 dev", "already on dev"),
        ("log add 2 127.0.0.1:1", "exactly one log node"),
        ("log remove 1", "exactly one log node"),
    ] {
        ctl.refuses(line, reason);
    }
    ctl.assert_all_were_run();
    dev.stop();

    for line in [
        format!("ctl certificates {root}/tls --json"),
        format!("ctl prepare-store --store file://{root}/copy --json"),
        format!("ctl disaster-recovery --from-dev {root}/data --store file://{root}/copy --yes --json"),
    ] {
        assert!(json(&line, program(&line, &[])).is_object());
    }
    assert!(succeeded("completions", program("completions bash", &[])).contains("abandon-archive"));
}

#[test]
fn calls_that_change_something_are_audited_with_their_token() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let root = directory.path().display().to_string();
    let secrets = secrets(&root);
    let log_path = directory.path().join("server.log");
    let line = format!("dev --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 --data-dir {root}/data");
    let mut command = Command::new(binary());
    command.args(line.split(' ')).args(["--tokens", &format!("{secrets}/tokens")]);
    command.env("ALLUVIUM_LOG", "off").env("ALLUVIUM_LOG_FORMAT", "json");
    command.stdout(Stdio::piped()).stderr(std::fs::File::create(&log_path).expect("the file is ours"));
    let dev = Tier::of(command.spawn().expect("it starts"), "dev");

    let operator = Ctl::new(dev.address("watch"), &secrets);
    let with_token = |name: &str| Ctl { token_file: format!("{secrets}/{name}"), ..Ctl::new(dev.address("watch"), "") };
    std::fs::write(format!("{secrets}/wrong-token"), "0123").expect("the file is ours");
    operator.run("branch list");
    operator.run("restore-point create before");
    with_token("reader-token").refuses("shard split", "read-only");
    with_token("wrong-token").refuses("shard split", "token");
    dev.stop();

    let log = std::fs::read_to_string(log_path).expect("the server log is text");
    let records = log.lines().map(|line| serde_json::from_str::<Value>(line).expect("a line of JSON"));
    let calls: Vec<String> = records
        .filter(|record| record["target"] == "audit")
        .map(|record| format!("{} {} {}", record["call"], record["caller"], record["status"]))
        .collect();
    let expected = [
        r#"1 "127.0.0.1 with the token operator-token" null"#,
        r#"1 "127.0.0.1 with the token operator-token" 200"#,
        r#"2 "127.0.0.1 with the token reader-token" null"#,
        r#"2 "127.0.0.1 with the token reader-token" 403"#,
    ];
    assert_eq!(calls, expected, "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_works_against_a_cluster() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let root = directory.path().display().to_string();
    let secrets = secrets(&root);
    let store = format!("--store file://{root}/objects");
    let token = format!("--cluster-token-file {secrets}/cluster-token");
    let options = format!("{token} {store} --archive-within 300ms --admin-listen 127.0.0.1:0");
    let mut log = LogNodes::start_with(directory.path(), 1, &options.split(' ').collect::<Vec<_>>());
    let common = format!("--log {} --listen 127.0.0.1:0 {token}", log.address(1));
    let start = |line: String| Tier::start(&format!("{line} {common}").split(' ').collect::<Vec<_>>());
    let tier = |line: String| start(format!("{line} --admin-listen 127.0.0.1:0 --memory 64MiB"));
    let pages = |id: &str| tier(format!("pageserver --id {id} --shards 1 {store} --data-dir {root}/{id}"));
    let one = pages("one");
    let cache = tier("cache --id memory".to_owned());
    let compute =
        |name| tier(format!("compute --pool --node-name {name} --takeover-after 5s --temp-dir {root}/{name}"));
    let _computes = ["a", "b", "c"].map(compute);
    let backups = format!("{store} --backup-to file://{root}/backups");
    let control = start(format!("control --cluster-id {CLUSTER} --tokens {secrets}/tokens {backups}"));
    let ctl = Ctl::new(control.address("watch"), &secrets);
    let primary = || ctl.run("instance list")["instances"][0].clone();
    wait_for("a primary and its standby", || primary()["state"] == "READY");
    let writer = || {
        let nodes = primary()["nodes"].as_array().expect("nodes").clone();
        let writer = nodes.into_iter().find(|node| node["state"] == "PRIMARY").expect("a primary");
        writer["address"].as_str().expect("an address").parse::<SocketAddr>().expect("an address")
    };
    run_common_commands(&ctl, writer(), &secrets).await;

    for verb in ["switchover", "failover"] {
        let before = writer();
        ctl.run(&format!("instance {verb} primary --wait"));
        assert_ne!(writer(), before, "{verb}");
        wait_for("a standby", || primary()["state"] == "READY");
    }
    assert_eq!(ctl.run("instance scale primary 3 --wait")["response"]["readyNodes"], 3);
    assert_eq!(ctl.run("instance scale primary 1 --wait")["response"]["wantedNodes"], 1);
    assert_eq!(ctl.run("instance suspend-after primary 1h --wait")["response"]["suspendTimeoutSeconds"], 3600);
    assert_eq!(ctl.run("instance create reads --wait")["response"]["nodes"][0]["state"], "REPLICA");
    ctl.run("instance restart reads --wait");
    ctl.run("instance delete reads --wait");
    assert_eq!(ctl.run("node resize a 128MiB")["memoryBytes"], 128 << 20);
    assert_eq!(ctl.run("cache resize memory 0")["memoryBytes"], 0);
    ctl.read("cache list", "0 of 0 MiB");
    cache.kill();
    wait_for("the cache node to be gone", || ctl.output("cache remove memory").status.success());
    wait_for("the cache node to be missed", || ctl.output("forget cache memory").status.success());

    ctl.run(&format!("log add 2 {}", log.reserve(2)));
    assert_eq!(ctl.run("log status")["nodes"][1]["id"], 2);
    ctl.run("log remove 2");
    let plain = start(format!("control --tokens {secrets}/tokens"));
    Ctl::new(plain.address("watch"), &secrets).refuses("log add 3 127.0.0.1:1", "--cluster-id");
    let line = format!("ctl log status --log {} {token}", log.address(1));
    succeeded(&line, program(&line, &[("ALLUVIUM_API", "http://127.0.0.1:1")]));

    // The shards of a server that stands still are assigned to it, and do not answer.
    signal(one.id(), libc::SIGSTOP);
    let server = ctl.run("status")["pageServers"][0].clone();
    signal(one.id(), libc::SIGCONT);
    assert!(server["shards"].as_u64() > Some(0) && server["answeringShards"] == 0, "{server}");
    let _two = pages("two");
    let move_to = |to: &str| ctl.output(&format!("shard move 0 {to}")).status.success();
    wait_for("a move", || move_to("two") || move_to("one"));
    ctl.assert_all_were_run();
}

//! `deploy/compose/compose.yaml` without a container engine: each service that runs our program becomes a process with the same
//! command, environment and volumes, in a network namespace where the services' names mean their addresses.
//! Static checks of the other files in `deploy/` follow. `tests/deployment` runs the real containers.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use alluvium_transport::tls::{Tls, trial};
use serde_json::json;
use serde_yaml_ng::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::clients::http::client::Client;
use crate::harness::api::Api;
use crate::harness::namespaces::Network;
use crate::harness::s3::{Fault, Honesty, S3Server};
use crate::harness::tier::Tier;
use crate::harness::{binary, tools};

/// A service of ours.
struct Service {
    arguments: Vec<String>,
    environment: BTreeMap<String, String>,
}

fn text(value: &Value) -> String {
    match value {
        Value::Number(number) => number.to_string(),
        other => {
            let text = other.as_str().unwrap_or_else(|| panic!("a text: {other:?}"));
            // `${VARIABLE:-default}` in an empty environment.
            let parts = text
                .split_once("${")
                .and_then(|(start, rest)| Some((start, rest.strip_suffix('}')?.split_once(":-")?)));
            parts.map_or(text.to_owned(), |(start, (_, default))| format!("{start}{default}"))
        }
    }
}

fn read(path: &str) -> String {
    std::fs::read_to_string(tools::repository().join("deploy").join(path)).expect(path)
}

fn yaml(text: &str) -> Value {
    let mut file: Value = serde_yaml_ng::from_str(text).expect("it is YAML");
    // Twice: an anchor may merge another one.
    for _ in 0..2 {
        file.apply_merge().expect("its anchors exist");
    }
    file
}

/// The services of a Compose file that run our image.
fn own_services(file: &Value) -> Vec<(String, &Value)> {
    let services = file["services"].as_mapping().expect("services").iter();
    services.filter(|(_, found)| text(&found["image"]) == "alluvium").map(|(name, found)| (text(name), found)).collect()
}

/// Parses a service of the file. Its paths lie below a root of its own, which has links to its volumes and to no
/// others.
fn service(name: &str, found: &Value, volumes: &Path) -> Service {
    let root = volumes.join("roots").join(name).display().to_string();
    for mount in found["volumes"].as_sequence().into_iter().flatten().map(text) {
        let mut parts = mount.split(':');
        let source = parts.next().expect("a volume");
        let volume = if source.starts_with("./") {
            tools::repository().join("deploy/compose").join(source)
        } else {
            volumes.join(source)
        };
        let link = PathBuf::from(format!("{root}{}", parts.next().expect("where it is mounted")));
        for directory in [&volume, link.parent().expect("below the root")] {
            std::fs::create_dir_all(directory).expect("the directory can be written");
        }
        std::os::unix::fs::symlink(volume, link).expect("each service starts once");
    }
    let place = |text: String| if text.starts_with('/') { format!("{root}{text}") } else { text };
    let environment = found["environment"].as_mapping().expect("an environment").iter();
    Service {
        arguments: text(&found["command"]).split_whitespace().map(|word| place(word.to_owned())).collect(),
        environment: environment
            .filter(|(_, value)| !value.is_null())
            .map(|(name, value)| (text(name), place(text(value))))
            .collect(),
    }
}

/// The certificate of a kind among the secrets.
fn certificate(volumes: &Path, kind: &str) -> Tls {
    let [authority, certificate, key] = ["authority", "certificate", "key"]
        .map(|part| std::fs::read(volumes.join(format!("secrets/{kind}-{part}.pem"))).expect("it has been made"));
    Tls::new(&authority, &certificate, &key).expect("they fit together")
}

/// Puts TLS in front of a store, and accepts the requests that create accounts, which are counted.
async fn serve_with_tls(listener: TcpListener, store: SocketAddr, tls: Tls, admin_requests: Arc<AtomicUsize>) {
    while let Ok((socket, _)) = listener.accept().await {
        let acceptor = tls.admin_acceptor();
        let admin_requests = admin_requests.clone();
        tokio::spawn(async move {
            socket.set_nodelay(true)?;
            let mut client = acceptor.accept(socket).await?;
            let mut first = [0; 11];
            client.read_exact(&mut first).await?;
            if &first == b"PUT /minio/" {
                admin_requests.fetch_add(1, Ordering::SeqCst);
                client.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").await?;
                client.flush().await?;
                return client.read_to_end(&mut Vec::new()).await.map(drop);
            }
            let mut store = TcpStream::connect(store).await?;
            store.set_nodelay(true)?;
            store.write_all(&first).await?;
            tokio::io::copy_bidirectional(&mut client, &mut store).await.map(drop)
        });
    }
}

/// Passes plain connections on to the HTTPS port of `control`, whose certificate it verifies.
async fn connect_with_tls(listener: TcpListener, control: SocketAddr, tls: Tls) {
    while let Ok((mut client, _)) = listener.accept().await {
        let connector = tokio_rustls::TlsConnector::from(Arc::new(tls.admin_client()));
        tokio::spawn(async move {
            let name = "localhost".try_into().expect("a host name");
            let mut server = connector.connect(name, TcpStream::connect(control).await?).await?;
            tokio::io::copy_bidirectional(&mut client, &mut server).await
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_compose_file_brings_up_a_cluster() {
    let file = yaml(&read("compose/compose.yaml"));
    let services = own_services(&file);
    assert_eq!(
        services.len(),
        17,
        "two for secrets, bucket, three log nodes, three page servers, a cache node, four computes, control, two gateways"
    );

    let network =
        Network::new(services.len() as u64).expect("this test needs the privilege to create network namespaces");
    let nodes: BTreeMap<&str, u64> = services.iter().map(|(name, _)| name.as_str()).zip(1..).collect();
    let mut hosts: Vec<(String, String)> =
        nodes.iter().map(|(name, node)| ((*name).to_owned(), network.host(*node))).collect();
    hosts.push(("store".to_owned(), network.gateway()));
    hosts.push(("gateway".to_owned(), network.host(nodes["gateway1"])));
    network.set_hosts(&hosts);
    let mut store_port = Some(TcpListener::bind(format!("{}:9000", network.gateway())).await.expect("it is free"));
    let store = S3Server::start_at(SocketAddr::from(([127, 0, 0, 1], 0)), Honesty::Honest, |_, _| Fault::None).await;
    let admin_requests = Arc::new(AtomicUsize::new(0));
    store.remove_bucket();

    let directory = tempfile::tempdir().expect("a temporary directory");
    let command = |name: &str, found: &Value| {
        let service = service(name, found, directory.path());
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &network.name(nodes[name]), &binary()]).args(&service.arguments);
        // That directory is part of the image.
        command.envs(&service.environment).env_remove("SSL_CERT_DIR").env("ALLUVIUM_LOG", "warn");
        command
    };
    let mut running = BTreeMap::new();
    for (name, found) in &services {
        let mut command = command(name, found);
        if found["restart"] == "no" {
            tools::succeeded(name, command.output().expect("it starts"));
            // The first service has made the certificates.
            if let Some(port) = store_port.take() {
                let tls = certificate(directory.path(), "store");
                tokio::spawn(serve_with_tls(port, store.address, tls, admin_requests.clone()));
            }
            continue;
        }
        let child = command.stdout(Stdio::piped()).stderr(Stdio::inherit()).spawn().expect("it starts");
        running.insert(name.clone(), Tier::of(child, name));
    }
    let secret = |name: &str| std::fs::read_to_string(directory.path().join("secrets").join(name)).expect("a secret");
    let token = secret("operator-token");
    let password = secret("postgres-password");
    let control = format!("{}:8430", network.host(nodes["control"])).parse().expect("an address");
    let plain = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let api = Api { address: plain.local_addr().expect("it is bound"), token: &token };
    tokio::spawn(connect_with_tls(plain, control, certificate(directory.path(), "clients")));
    assert_eq!(admin_requests.load(Ordering::SeqCst), 12, "a policy, an account and their attachment for four tiers");
    let credentials = ["", "-log", "-pages", "-compute", "-control"].map(|tier| {
        std::fs::read(directory.path().join(format!("secrets-store{tier}/s3-credentials"))).expect("a secret")
    });
    assert_eq!(BTreeSet::from(credentials).len(), 5);
    let primary = "/v1/clusters/main/instances/primary";
    let writer = || {
        let found = api.get(primary);
        let nodes = found["nodes"].as_array().expect("nodes");
        let writer = nodes.iter().find(|node| node["state"] == "PRIMARY");
        writer.map(|node| node["id"].as_str().expect("a name").to_owned())
    };
    let wait = |what: &str, holds: &dyn Fn() -> bool| {
        let begun = Instant::now();
        while !holds() {
            assert!(
                begun.elapsed() < Duration::from_secs(60),
                "waited in vain for {what}: {}",
                api.call("GET", primary, "").1
            );
            std::thread::sleep(Duration::from_millis(50));
        }
    };
    wait("a primary and its standby", &|| api.call("GET", primary, "").1["state"] == "READY");
    let client = |name: &str, port: u16, mode: &str| {
        let address = format!("{}:{port}", network.host(nodes[name])).parse().expect("an address");
        let mut psql = tools::client_program("psql", address);
        psql.env("PGHOST", "localhost").env("PGHOSTADDR", network.host(nodes[name])).env("PGSSLMODE", mode);
        psql.env("PGSSLROOTCERT", directory.path().join("secrets-clients/authority.pem")).env("PGPASSWORD", &password);
        psql.args(["-X", "-At", "-v", "ON_ERROR_STOP=1"]);
        psql
    };
    let psql =
        |name: &str, mode: &str, sql: &str| client(name, 5432, mode).args(["-c", sql]).output().expect("psql starts");
    let ask = |name: &str, sql: &str| tools::succeeded(sql, psql(name, "verify-full", sql)).trim().to_owned();
    let first = writer().expect("there is one");
    ask("gateway1", "CREATE TABLE t AS SELECT generate_series(1, 1000) AS a");
    assert!(String::from_utf8_lossy(&psql("gateway1", "disable", "SELECT 1").stderr).contains("no pg_hba.conf entry"));
    let audit = directory.path().join(first.replace("compute", "audit")).join("audit.log");
    assert!(std::fs::read_to_string(audit).expect("an audit log").contains("CREATE TABLE t AS"));
    // `control` asks the primary's admin port.
    wait("the statement in the console", &|| api.get("/v1/status").to_string().contains("CREATE TABLE t AS"));

    // One call for a pool of two, which all idle computes join; then the primary's machine dies.
    let pool = json!({ "instanceType": "READ_POOL", "readPoolConfig": { "nodeCount": 2 } }).to_string();
    let made = api.operate("POST", "/v1/clusters/main/instances?instanceId=reads", &pool);
    for node in made["response"]["nodes"].as_array().expect("nodes") {
        assert_eq!(ask(node["id"].as_str().expect("a name"), "SELECT count(*) FROM t"), "1000");
    }
    let read = client("gateway2", 5433, "verify-full")
        .args(["-c", "SELECT pg_is_in_recovery(), host(inet_client_addr())"])
        .output();
    assert_eq!(
        tools::succeeded("the read address", read.expect("psql starts")).trim(),
        format!("t|{}", network.gateway())
    );
    std::os::unix::fs::symlink("secrets-clients", directory.path().join("tls")).expect("the directory can be written");
    let url = format!("postgresql://postgres:{}@localhost/postgres", password.trim());
    let web_port = |port: u16| format!("{}:{port}", network.host(nodes["gateway2"])).parse().expect("an address");
    let facts = "SELECT concat_ws('|', pg_is_in_recovery(), ssl, host(inet_client_addr())) FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    for (port, is_replica) in [(4444, "f"), (4445, "t")] {
        let found = Client::connect_tls(web_port(port), directory.path()).run(&url, facts);
        assert_eq!(found, format!("{is_replica}|t|{}", network.gateway()));
    }
    let refusal = Client::connect(web_port(4444)).post("", r#"{"query": "SELECT 1"}"#).json;
    assert_eq!(refusal["message"], "a client that is not on loopback must use HTTPS");
    let mut session = client("gateway2", 5432, "verify-full");
    session.env("PGCHANNELBINDING", "require").stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut session = session.spawn().expect("psql starts");
    wait("the session at its gateway in the console", &|| {
        let found = api.get("/v1/clusters/main/branches/main/sessions");
        found["gateways"].as_array().is_some_and(|gateways| !gateways.is_empty())
            && found["sessions"].to_string().contains("psql")
    });
    running.remove(&first).expect("it runs").kill();
    writeln!(session.stdin.take().expect("it is piped"), "UPDATE t SET a = -a;").expect("psql reads");
    assert_eq!(tools::succeeded("the session", session.wait_with_output().expect("psql ends")).trim(), "UPDATE 1000");
    wait("another primary", &|| writer().is_some_and(|now| now != first));
    assert_eq!(ask(&writer().expect("there is one"), "SELECT count(*) FROM t"), "1000");
    for name in running.keys().filter(|name| *name != "control" && !name.starts_with("gateway")) {
        let health = |scheme: &str, path: &str| {
            let mut ctl = Command::new("ip");
            ctl.args(["netns", "exec", &network.name(nodes["control"]), &binary(), "ctl", "health", path]);
            ctl.arg("--authority").arg(directory.path().join("secrets-authorities/cluster.pem"));
            ctl.args(["--api", &format!("{scheme}://{name}:8432")]).output().expect("it starts")
        };
        tools::succeeded(name, health("https", "/metrics"));
        assert!(String::from_utf8_lossy(&health("http", "/metrics").stderr).contains("requires https"), "{name}");
        assert!(!String::from_utf8_lossy(&health("http", "/healthz").stderr).contains("requires https"), "{name}");
    }

    // Other certificates replace the generated ones while the cluster runs.
    let own = directory.path().join("own");
    let made = trial::make(vec!["localhost".to_owned()]).expect("a valid name");
    std::fs::create_dir(&own).expect("the directory can be written");
    let import = |part: &str, pem: &str| {
        std::fs::write(own.join(format!("clients-{part}.pem")), pem).expect("the directory can be written");
        let root = directory.path().join("roots/secrets");
        let mut ctl = Command::new(binary());
        ctl.args(["ctl", "secrets"]).arg(root.join("all-secrets")).arg("--distribute").arg(root.join("secrets"));
        let hosts = &file["services"]["secrets"]["environment"];
        ctl.envs(["ALLUVIUM_CLUSTER_HOSTS", "ALLUVIUM_STORE_HOSTS"].map(|name| (name, text(&hosts[name]))));
        ctl.arg("--import").arg(&own).output().expect("it starts").status.success()
    };
    let second = writer().expect("there is one");
    assert!(!import("authority", &made.authority) && !import("certificate", &made.certificate), "the key is missing");
    assert!(import("key", &made.key));
    assert_eq!(secret("clients-authority.pem"), made.authority);
    for name in [&second, "gateway1"] {
        wait("the new certificate", &|| psql(name, "verify-full", "SELECT 1").status.success());
    }
}

#[test]
fn the_image_is_built_once_and_has_every_mount_point() {
    let file = yaml(&read("compose/compose.yaml"));
    let dockerfile = read("Dockerfile");
    let services = own_services(&file);
    assert_eq!(file["name"], "alluvium");
    assert_eq!(services.iter().filter(|(_, found)| !found["build"].is_null()).count(), 1);
    assert!(dockerfile.contains("--chown=10001:10001 /mounts /\nUSER 10001:10001"));
    for (name, found) in services {
        assert_eq!(found["pull_policy"], "never", "{name}");
        for mount in found["volumes"].as_sequence().expect("volumes").iter().map(text) {
            let target = mount.split(':').nth(1).expect("a mount point");
            assert!(dockerfile.contains(&format!(" /mounts{target} ")), "{name}: the image lacks {target}");
        }
    }
    let endpoint = file["x-alluvium"]["environment"]["ALLUVIUM_STORE_ENDPOINT"].as_str().expect("a text");
    assert!(endpoint.starts_with("${ALLUVIUM_STORE_ENDPOINT:-"), "the shell cannot set {endpoint}");
}

#[test]
fn compose_limits_every_log() {
    let file = yaml(&read("compose/compose.yaml"));
    for (name, found) in file["services"].as_mapping().expect("services") {
        assert!(!found["logging"]["options"]["max-size"].is_null(), "{name:?} has no limit on its log");
    }
}

#[test]
fn health_checks_take_less_than_two_percent_of_a_core() {
    /// CPU time of one check, the container engine's included: 11 checks every 2 s took 18 % of a core under Docker.
    const CHECK_SECONDS: f64 = 0.033;
    let file = yaml(&read("compose/compose.yaml"));
    let dockerfile = read("Dockerfile");
    let mut words = dockerfile.split_whitespace();
    let default = words.find_map(|word| word.strip_prefix("--interval=")).expect("the image has a health check");
    let mut cores = 0.0;
    for (name, found) in own_services(&file).into_iter().filter(|(_, found)| found["healthcheck"]["disable"] != true) {
        let interval = found["healthcheck"]["interval"].as_str().unwrap_or(default);
        let seconds = interval.strip_suffix('s').and_then(|number| number.parse::<f64>().ok());
        cores += CHECK_SECONDS / seconds.unwrap_or_else(|| panic!("{name}: {interval} is not in seconds"));
    }
    assert!(cores > 0.0 && cores < 0.02, "{cores} cores");
}

#[test]
fn the_encryption_key_outlives_the_loss_of_the_other_secrets() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let all = directory.path().join("all");
    let copies = directory.path().join("copies");
    let make = || {
        let mut ctl = Command::new(binary());
        ctl.args(["ctl", "secrets"]).arg(&all).arg("--distribute").arg(&copies);
        tools::succeeded("ctl secrets", ctl.output().expect("it starts"));
        std::fs::read_to_string(copies.join("encryption/encryption-key")).expect("it has been made")
    };
    let key = make();
    std::fs::remove_dir_all(&all).expect("it can be removed");
    assert_eq!(make(), key);
}

#[test]
fn every_gateway_watches_every_compute() {
    let file = yaml(&read("compose/compose.yaml"));
    let services = own_services(&file);
    let named = |prefix: &'static str| services.iter().filter(move |(name, _)| name.starts_with(prefix));
    let computes: Vec<String> = named("compute").map(|(name, _)| format!("{name}:8432")).collect();
    let option = format!(" --computes {} ", computes.join(","));
    assert_eq!(named("gateway").filter(|(_, found)| text(&found["command"]).contains(&option)).count(), 2);
}

#[test]
fn an_imported_key_file_keeps_the_current_key() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    std::fs::create_dir(directory.path().join("own")).expect("it can be written");
    for (keys, option, is_accepted) in [
        (&[1][..], "", true),
        (&[2], "", false),
        (&[2, 1], "", true),
        (&[1], "", false),
        (&[2], "", true),
        (&[3], "--replace-encryption-key", true),
    ] {
        let text = alluvium_storage::testing::master_key_text(keys);
        std::fs::write(directory.path().join("own/encryption-key"), &text).expect("it can be written");
        let mut ctl = Command::new(binary());
        ctl.args(format!("ctl secrets all --distribute copies --import own {option}").split_whitespace());
        let output = ctl.current_dir(&directory).output().expect("it starts");
        let in_use = std::fs::read_to_string(directory.path().join("copies/encryption/encryption-key")).expect("a key");
        assert_eq!([output.status.success(), in_use.trim() == text.trim()], [is_accepted; 2], "{keys:?}: {output:?}");
    }
}

#[test]
fn every_container_gets_only_its_own_secrets() {
    let file = yaml(&read("compose/compose.yaml"));
    for (name, found) in file["services"].as_mapping().expect("services") {
        let name = text(name);
        for mount in
            found["volumes"].as_sequence().into_iter().flatten().map(text).filter(|_| !name.ends_with("secrets"))
        {
            let is_own = match mount.split(':').next().expect("a volume") {
                "secrets" => false,
                "secrets-api" => name == "control",
                "secrets-postgres" => name.starts_with("compute") || name == "import",
                "secrets-store-root" => name == "store",
                "secrets-grafana" => name == "grafana",
                "secrets-cluster" | "secrets-encryption" if name.starts_with("gateway") => false,
                "secrets-gateway" => name.starts_with("compute") || name.starts_with("gateway"),
                "secrets-clients" => name.starts_with("compute") || name.starts_with("gateway") || name == "control",
                "secrets-encryption" => text(&found["image"]) == "alluvium" && !name.starts_with("cache"),
                "secrets-store" => name == "bucket",
                "secrets-store-pages" if name == "compactor" => true,
                volume if let Some(tier) = volume.strip_prefix("secrets-store-") => {
                    name.starts_with(tier) || name == "bucket"
                }
                "secrets-cluster" => text(&found["image"]) == "alluvium",
                _ => continue,
            };
            assert!(is_own && mount.ends_with(":ro"), "{name} mounts {mount}");
        }
    }
}

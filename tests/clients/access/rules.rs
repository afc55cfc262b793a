//! Access rules and the limit on failed logins, for direct and proxied clients, and for those of a gateway.

use std::net::SocketAddr;
use std::process::Command;

use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_postgres::{Config, NoTls};

use super::{Files, admin, check, told};
use crate::harness::tier::{TestLog, Tier};
use crate::harness::tools::succeeded;
use crate::harness::{binary, wait_for};

const WRONG_PASSWORD: &str = "password authentication failed for user";

#[test]
fn rules_choose_the_method_and_are_reloaded() {
    let files = Files::new();
    files.set_rules(
        "hostnossl all +staff all reject
         hostssl postgres +staff 127.0.0.0 255.0.0.0 scram-sha-256
         hostssl all old,new all password
         host all old,new,renamed,nobody all md5
         host all stale all scram-sha-256
         host all guest 127.0.0.1/32 trust",
    );
    let program = files.start("");
    let address = program.address;
    admin(address, "CREATE ROLE staff; CREATE ROLE team IN ROLE staff; CREATE USER guest", "");
    admin(address, "CREATE USER ann REPLICATION PASSWORD 'a' IN ROLE team; CREATE USER new PASSWORD 'n'", "");
    admin(address, "CREATE USER root SUPERUSER PASSWORD 'r'", "");
    for create in [
        "SET password_encryption = md5; CREATE USER old PASSWORD 'o'",
        "DO $$ BEGIN EXECUTE format('CREATE USER stale PASSWORD %L', 'md5' || md5('ostale')); END $$",
    ] {
        assert!(told(address, "", &[create]).contains("WARNING:  01P01: MD5 password hashes are deprecated"));
    }
    let rejected =
        r#"pg_hba.conf rejects connection for host "127.0.0.1", user "ann", database "postgres", no encryption"#;
    let unlisted = r#"no pg_hba.conf entry for host "127.0.0.1", user "ann", database "template1", SSL encryption"#;
    check(
        address,
        &[
            ("user=ann password=a", rejected),
            ("user=ann password=a replication=database", rejected),
            ("user=ann password=a sslmode=require channel_binding=require", ""),
            ("user=ann password=a sslmode=require replication=database", ""),
            ("user=ann password=a sslmode=require sslnegotiation=direct channel_binding=require", ""),
            ("user=ann password=a sslmode=require min_protocol_version=3.2", ""),
            ("user=ann password=b sslmode=require", WRONG_PASSWORD),
            ("user=ann password=a sslmode=require dbname=template1", unlisted),
            ("user=root password=r sslmode=require", "no pg_hba.conf entry"),
            ("user=old password=o", ""),
            ("user=old password=x", WRONG_PASSWORD),
            ("user=old password=o sslmode=require", ""),
            ("user=old password=x sslmode=require", WRONG_PASSWORD),
            ("user=new password=n", ""),
            ("user=new password=n sslmode=require", ""),
            ("user=new password=x sslmode=require", WRONG_PASSWORD),
            ("user=nobody password=n", WRONG_PASSWORD),
            ("user=stale password=o", WRONG_PASSWORD),
            ("user=guest", ""),
        ],
    );
    // The rules and the passwords are those of the role in a user name.
    check(
        address,
        &[
            ("user=pg_branch.main.ann password=a", rejected),
            ("user=pg_branch.main.ann password=a sslmode=require channel_binding=require", ""),
            ("user=pg_branch.main.old password=o sslmode=require", ""),
            ("user=pg_branch.main.old password=o", "MD5 authentication with a branch in the user name"),
            ("user=pg_branch.main.new password=n", ""),
            ("user=pg_branch.main.new password=x", WRONG_PASSWORD),
        ],
    );
    assert!(told(address, "", &["ALTER ROLE old RENAME TO renamed"]).contains("MD5 password cleared"));
    check(address, &[("user=renamed password=o", WRONG_PASSWORD)]);

    // A role that is locked in `main` opens no branch, even without a password.
    files.ctl(&program, "branch create trial --user guest");
    let in_branch = "user=guest options=-calluvium.branch=trial";
    check(address, &[(in_branch, ""), ("user=ann password=a options=-calluvium.branch=trial", rejected)]);
    admin(address, "ALTER ROLE guest NOLOGIN", "");
    check(address, &[(in_branch, "is not permitted to log in")]);

    let row = "t|hostssl|{postgres}|{+staff}|127.0.0.0|255.0.0.0|scram-sha-256||";
    let rule = "SELECT rule_number > 0 AND file_name <> '', type, database, user_name, address, netmask, auth_method, options, error
        FROM pg_hba_file_rules WHERE line_number = 3";
    admin(address, rule, row);
    assert!(told(address, "user=new password=n", &["TABLE pg_hba_file_rules"]).contains("42501"));

    files.set_rules("host all new all reject\nhost all all all ldap");
    let error = r#"authentication method "ldap" is not supported: use scram-sha-256 or cert"#;
    assert!(told(address, "", &["SELECT pg_reload_conf()"]).contains(&format!("line 3: {error}")));
    admin(address, "SELECT error FROM pg_hba_file_rules WHERE error IS NOT NULL", error);
    let is_valid = |value: u8| {
        program.admin_get("/metrics").contains(&format!("alluvium_reloaded_file_valid{{file=\"hba\"}} {value}"))
    };
    wait_for("the metric", || is_valid(0));
    check(address, &[("user=new password=n", "")]);
    files.set_rules("host all new all reject");
    wait_for("the reload", || is_valid(1));
    check(address, &[("user=new password=n", "rejects connection")]);
}

/// The SQLSTATE of a login through a proxy that names the client's address; empty if it succeeds.
async fn proxied(server: SocketAddr, client: &str, user: &str, password: &str) -> String {
    let mut socket = TcpStream::connect(server).await.expect("it listens");
    let client = SocketAddr::new(client.parse().expect("an address"), 4711);
    socket.write_all(&alluvium_protocol::proxy::proxy_header(client, "main", true)).await.expect("it reads");
    let connected = Config::new().user(user).password(password).dbname("postgres").connect_raw(socket, NoTls).await;
    connected.map_or_else(|error| error.code().expect("an error of the server").code().to_owned(), |_| String::new())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_and_the_limit_go_by_the_address_that_a_trusted_proxy_names() {
    let files = Files::new();
    files.set_rules("host all all 203.0.113.0/24 reject\nhost all app 192.0.2.7/32 trust\nhost all all all md5");
    let program = files.start("--trusted-proxies 127.0.0.1 --max-failed-logins 1");
    let address = program.address;
    admin(address, "CREATE USER app PASSWORD 'right'", "");
    for (client, user, password, expected) in [
        ("203.0.113.9", "app", "right", "28000"),
        ("192.0.2.7", "app", "wrong", ""),
        ("192.0.2.7", "postgres", "wrong", "28P01"),
        // Beyond the limit attempts are slowed down, whether the role exists or not.
        ("198.51.100.1", "app", "wrong", "28P01"),
        ("198.51.100.1", "app", "right", ""),
        ("198.51.100.1", "nobody", "wrong", "28P01"),
        ("198.51.100.1", "nobody", "wrong", "28P01"),
        ("198.51.100.2", "app", "right", ""),
    ] {
        assert_eq!(proxied(address, client, user, password).await, expected, "{client} {user} {password}");
    }
    assert_eq!(program.metric("alluvium_logins_limited_total"), 2.0);
    // One guess is free, and pauses of at least 100 ms lie between the others.
    let begun = std::time::Instant::now();
    let guesses = futures::future::join_all((0..8).map(|_| proxied(address, "198.51.100.3", "app", "wrong")));
    let (guesses, right) = tokio::join!(guesses, proxied(address, "198.51.100.3", "app", "right"));
    assert!(guesses.iter().all(|state| state == "28P01") && right.is_empty(), "{guesses:?} {right}");
    assert!(begun.elapsed().as_millis() >= 600);
    program.stop();

    // An untrusted proxy passes on neither the address that it names, nor the trust in its own.
    let program = files.start("");
    assert_eq!(proxied(program.address, "192.0.2.7", "app", "wrong").await, "28P01");
    assert_eq!(proxied(program.address, "192.0.2.7", "postgres", "wrong").await, "28P01");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gateway_leads_to_an_instance_with_tls_and_under_its_rules() {
    let files = Files::new();
    files.set_rules("hostssl all +certified all trust clientcert=verify-ca\nhostssl all app,former,chief,demoted,unnamed all scram-sha-256");
    let tls = files.path("tls");
    let own = files.options();
    std::fs::write(files.path("token"), "the-token-of-the-gateway").unwrap();
    let shared = format!("--tls-client-authority {tls}/authority.pem --gateway-token-file {}", files.path("token"));
    let options = format!("{own} {shared}");
    let root = files.path("");
    let log = TestLog::start(files.path("log").as_ref()).await;
    let common = format!("--log {} --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 --memory 64MiB", log.address);
    let start = |line: String| Tier::start(&format!("{line} {common}").split(' ').collect::<Vec<_>>());
    let ctl = |line: &str| {
        let mut ctl = Command::new(binary());
        succeeded(
            line,
            ctl.arg("ctl").args(line.split(' ')).args(["--log", &log.address.to_string()]).output().expect("it starts"),
        )
    };
    let _pages = start(format!("pageserver --shards 1 --store file://{root}objects --data-dir {root}pages"));
    let main = start(format!("compute --pool --temp-dir {root}a {options}"));
    let address = main.address("psql");
    wait_for("the primary", || told(address, "", &["SELECT pg_is_in_recovery()"]) == "f");
    admin(address, "CREATE USER app PASSWORD 'right'", "");
    admin(
        address,
        "CREATE ROLE certified; CREATE USER ann IN ROLE certified; CREATE USER former IN ROLE certified",
        "",
    );
    // Otherwise the next compute becomes its standby.
    ctl("instance scale primary 1 --wait");
    admin(address, "CREATE USER unnamed PASSWORD 'right'", "");
    admin(address, "CREATE USER chief SUPERUSER PASSWORD 'right'; CREATE USER demoted SUPERUSER PASSWORD 'right'", "");
    ctl("branch create trial --user app --user ann --user former");
    admin(address, "ALTER ROLE demoted NOSUPERUSER", "");
    let other = start(format!("compute --pool --temp-dir {root}b {options}"));
    ctl("instance create trial --type primary --branch trial --wait");

    let line = format!(
        "gateway --computes {},{} --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 {shared} \
         --tls-certificate {tls}/certificate.pem --tls-key {tls}/key.pem",
        main.address("watch"),
        other.address("watch")
    );
    let gateway = Tier::start(&Vec::from_iter(line.split(' ')));

    let app = "user=pg_branch.trial.app";
    let bound = format!("{app} password=right sslmode=require channel_binding=require");
    let query = "SELECT current_setting('port'), ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    assert_eq!(told(gateway.address("psql"), &bound, &[query]), format!("{}|t", other.address("psql").port()));
    // The instance has its own roles, so the membership in `main` does not matter.
    admin(address, "REVOKE certified FROM former", "");
    let certified = |user: &str| {
        format!("user=pg_branch.trial.{user} sslmode=require sslcert={tls}/certificate.pem sslkey={tls}/key.pem")
    };
    for address in [gateway.address("psql"), other.address("psql")] {
        check(
            address,
            &[
                (&format!("{app} password=wrong sslmode=require"), WRONG_PASSWORD),
                (&format!("{app} password=right"), "no pg_hba.conf entry"),
                // A setting must not become the role, for which no rule has been looked up.
                (
                    &format!("{app} password=right sslmode=require options=-cuser=former"),
                    "unrecognized configuration parameter \"user\"",
                ),
                // An instance admits the same roles as the primary of `main` would.
                ("user=pg_branch.trial.chief password=right sslmode=require", ""),
                ("user=pg_branch.trial.demoted password=right sslmode=require", "is not allowed in branch"),
                ("user=pg_branch.trial.unnamed password=right sslmode=require", "is not allowed in branch"),
                (&certified("ann"), ""),
                (&certified("former"), ""),
                ("user=pg_branch.trial.former sslmode=require", "connection requires a valid client certificate"),
            ],
        );
    }
    // The primary of `main` passes no connection on, and serves none in the place of the instance.
    let elsewhere = "is served by its own instance";
    check(address, &[(&bound, elsewhere), ("options=-calluvium.branch=trial", elsewhere)]);
    drop((main, other));
    log.store.shutdown();
}

//! TLS and authentication against PostgreSQL, and the client's COPY.

use std::sync::Arc;

use alluvium_protocol::client::{Client, ConnectionString};
use alluvium_transport::tls::trial;

use super::Pair;
use crate::replication::{connection_string, error_of, run, wait_for_rows};

const ACCESS: &str = "hostssl all by_scram 127.0.0.1/32 scram-sha-256
hostssl all Alluvium 127.0.0.1/32 cert
hostnossl all by_md5 127.0.0.1/32 md5
host all by_text 127.0.0.1/32 password
host all postgres 127.0.0.1/32 trust
";

#[test]
fn every_ssl_mode_and_method_of_authentication() {
    let mut pair = Pair::start("CREATE TABLE t (id int)");
    let place =
        format!("host=localhost hostaddr=127.0.0.1 port={} dbname=postgres password=secret", pair.source.port());
    let connect =
        |more: &str| Client::connect(&ConnectionString::parse(&format!("{place} {more}"))?, &[], &Arc::default());
    let outcome = |more: &str| {
        let row = connect(more)
            .and_then(|mut client| client.query_one("SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()"));
        row.map_or_else(|error| error.code().to_owned(), |row| row.text(0).unwrap().to_owned())
    };
    assert_eq!([outcome("sslmode=prefer"), outcome("sslmode=require")], ["f", "08006"]);

    let [own, foreign] = [(); 2].map(|()| trial::make(vec!["localhost".to_owned()]).unwrap());
    for (name, text) in [("server.crt", &own.certificate), ("server.key", &own.key), ("root.crt", &own.authority)] {
        pair.peer.write_file(name, text);
    }
    pair.peer.write_file("pg_hba.conf", ACCESS);
    run(
        pair.source,
        "ALTER SYSTEM SET ssl = on; ALTER SYSTEM SET ssl_ca_file = 'root.crt'; CREATE USER \"Alluvium\";
         CREATE USER by_scram REPLICATION PASSWORD 'secret'; GRANT SELECT ON t TO by_scram;
         SET password_encryption = md5; CREATE USER by_md5 PASSWORD 'secret'; CREATE USER by_text PASSWORD 'secret'",
    );
    pair.peer.restart();
    let [root, wrong_root] = [&own, &foreign].map(|made| format!("sslrootcert='{}'", made.authority));
    let identity = format!("sslcert='{}' sslkey='{}'", own.certificate, own.key);
    for (options, certificates, expected) in [
        ("sslmode=disable user=by_text", "", "f"),
        ("sslmode=disable user=by_scram", "", "28000"),
        ("sslmode=allow", "", "f"),
        ("sslmode=allow user=by_scram", "", "t"),
        ("sslmode=prefer", "", "t"),
        ("sslmode=prefer user=by_md5", "", "f"),
        ("sslmode=require user=by_scram channel_binding=require", "", "t"),
        ("sslmode=require user=by_scram password=wrong", "", "28P01"),
        ("sslmode=require user=Alluvium", identity.as_str(), "t"),
        ("sslmode=require", wrong_root.as_str(), "08006"),
        ("sslmode=verify-ca host=elsewhere", root.as_str(), "t"),
        ("sslmode=verify-ca", wrong_root.as_str(), "08006"),
        ("sslmode=verify-full", root.as_str(), "t"),
        ("sslmode=verify-full host=elsewhere", root.as_str(), "08006"),
        ("sslmode=verify-full", "", "08006"),
    ] {
        assert_eq!(outcome(&format!("{options} {certificates}")), expected, "{options}");
    }

    let create = |root: &str| {
        format!("CREATE SUBSCRIPTION s CONNECTION $${place} user=by_scram sslmode=verify-full {root}$$ PUBLICATION p")
    };
    assert!(error_of(pair.target, &create("sslrootcert=/etc/passwd")).contains("0A000"));
    let refusal = error_of(pair.target, &create(&wrong_root));
    assert!(refusal.contains("certificate") && !refusal.contains("secret"), "{refusal}");
    run(pair.target, &create(&root));
    pair.wait_for("state", "streaming");
    let mut client = connect("sslmode=require").unwrap();
    client.begin_copy_in("COPY t FROM STDIN").unwrap();
    client.write_copy("0000000000000001\n".repeat(5000).as_bytes()).unwrap();
    client.finish_copy_in().unwrap();
    wait_for_rows(pair.target, "SELECT sum(id) FROM t", "5000");
}

#[test]
fn the_first_suitable_host_of_a_list_is_used() {
    let pair = Pair::start("CREATE TABLE t (id int)");
    let source = pair.source;
    let target = pair.target;
    let hosts = connection_string(source).replace('@', &format!("@127.0.0.1:1,{target},"));
    let string = |wanted: &str| format!("{hosts}?target_session_attrs={wanted}");
    run(source, "INSERT INTO t VALUES (1); ALTER ROLE postgres SET default_transaction_read_only = on");
    for (wanted, expected) in [
        ("any", "0"),
        ("read-write", "0"),
        ("read-only", "1"),
        ("primary", "0"),
        ("standby", "08006"),
        ("prefer-standby", "0"),
    ] {
        let row = Client::connect(&ConnectionString::parse(&string(wanted)).unwrap(), &[], &Arc::default())
            .and_then(|mut client| client.query_one("SELECT count(*) FROM t"));
        assert_eq!(row.as_ref().map_or_else(|error| error.code(), |row| row.text(0).unwrap()), expected, "{wanted}");
    }
    run(target, &format!("CREATE SUBSCRIPTION s CONNECTION '{}' PUBLICATION p", string("read-only")));
    wait_for_rows(target, "SELECT id FROM t", "1");
}

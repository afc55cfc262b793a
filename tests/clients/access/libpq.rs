//! TLS compared with libpq, over the certificates that `openssl` makes in ordinary ways.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use alluvium_protocol::client::{Client, ConnectionString};

use super::{Files, check, told};
use crate::harness::postgres::Postgres;
use crate::harness::tools::{POSTGRES_PROGRAMS, succeeded};
use crate::harness::{Program, wait_for};

const IS_ENCRYPTED: &str = "SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
const P256: &str = "ec -pkeyopt ec_paramgen_curve:P-256";
const P521: &str = "ec -pkeyopt ec_paramgen_curve:P-521";
const AUTHORITY: &str = "-addext basicConstraints=critical,CA:TRUE";
const PAST: &str = "-not_before 20200101000000Z -not_after 20200102000000Z";

/// Makes `NAME.key`, and `NAME.crt` with the certificates of its issuers. An empty `issuer` makes it self-signed.
fn make(files: &Files, name: &str, issuer: &str, key: &str, common_name: &str, more: &str) {
    let signer = if issuer.is_empty() { String::new() } else { format!("-CA {issuer}.crt -CAkey {issuer}.key") };
    let line = format!(
        "req -x509 -config /dev/null -nodes -newkey {key} -subj /CN={common_name} -keyout {name}.key -out {name}.crt {signer} {more}"
    );
    let mut openssl = Command::new(Path::new(POSTGRES_PROGRAMS).join("openssl"));
    succeeded(&line, openssl.current_dir(files.path("")).args(line.split_whitespace()).output().expect("it starts"));
    if !issuer.is_empty() {
        std::fs::write(files.path(&format!("{name}.crt")), read(files, name, "crt") + &read(files, issuer, "crt"))
            .expect("it can be written");
    }
}

fn read(files: &Files, name: &str, extension: &str) -> String {
    std::fs::read_to_string(files.path(&format!("{name}.{extension}"))).expect("it has been made")
}

/// Makes PostgreSQL show the certificate `server`.
fn install_certificate(postgres: &Postgres, files: &Files) {
    postgres.write_file("server.crt", &read(files, "server", "crt"));
    postgres.write_file("server.key", &read(files, "server", "key"));
    postgres.write_file("postgresql.auto.conf", "ssl = on\n");
    // A new session inherits the time from the server process, which accepts no client while it reloads.
    let loaded = || told(postgres.address, "", &["SELECT pg_conf_load_time()"]);
    let before = loaded();
    told(postgres.address, "", &["SELECT pg_reload_conf()"]);
    wait_for("the new certificate", || loaded() != before);
}

/// The outcomes of libpq, of our client and of the client of `bench`: `t` with TLS, `f` without, and `-` for a failure.
fn outcomes(runtime: &tokio::runtime::Runtime, address: SocketAddr, options: &str) -> [String; 3] {
    let text = format!("hostaddr=127.0.0.1 port={} user=postgres {options}", address.port());
    let of_libpq = Some(told(address, &text, &[IS_ENCRYPTED])).filter(|told| told.len() == 1);
    let own = ConnectionString::parse(&text)
        .and_then(ConnectionString::with_local_files)
        .and_then(|string| Client::connect(&string, &[], &Arc::default())?.query_one(IS_ENCRYPTED));
    let of_bench = runtime.block_on(async {
        let row = alluvium_workload::connection::connect(&text).await.ok()?.query_one(IS_ENCRYPTED, &[]).await.ok()?;
        Some(if row.get(0) { "t" } else { "f" }.to_owned())
    });
    [of_libpq, own.ok().map(|row| row.text(0).expect("it is text").to_owned()), of_bench]
        .map(|found| found.unwrap_or("-".to_owned()))
}

#[test]
fn each_ssl_mode_connects_and_encrypts_when_libpq_does() {
    let files = Files::new();
    let constrained = format!("{AUTHORITY} -addext nameConstraints=critical,permitted;DNS:other.test");
    for (name, issuer, key, more) in [
        ("root", "", P256, AUTHORITY),
        ("foreign", "", P256, AUTHORITY),
        ("old", "", "rsa:2048", "-x509v1"),
        ("ended", "", P256, &format!("{AUTHORITY} {PAST}")),
        ("large", "", P521, AUTHORITY),
        ("middle", "root", P256, &format!("{AUTHORITY},pathlen:0")),
        ("deep", "middle", P256, AUTHORITY),
        ("limited", "root", P256, &constrained),
        ("plain", "root", P256, "-x509v1"),
    ] {
        make(&files, name, issuer, key, name, more);
    }
    let postgres = Postgres::start();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let names = |names: &str| format!("-addext subjectAltName={names}");
    // The last column has the outcomes of verify-ca, and of verify-full for db.shop.test and for 127.0.0.1.
    for (issuer, root, key, common_name, more, expected) in [
        ("old", "old", "rsa:2048", "db.shop.test", "-x509v1", "tt-"),
        ("", "server", P256, "127.0.0.1", AUTHORITY, "t-t"),
        ("", "server", P256, "db.shop.test", PAST, "---"),
        ("root", "root", P256, "db.shop.test", &names("DNS:other.test"), "t--"),
        ("root", "root", P256, "db.shop.test", &names("IP:127.0.0.1"), "ttt"),
        ("root", "root", "ed25519", "server", &names("DNS:*.shop.test"), "tt-"),
        ("root", "root", "rsa-pss", "db.shop.test", "", "tt-"),
        ("root", "root", P256, "db.shop.test", "-addext extendedKeyUsage=clientAuth", "---"),
        ("large", "large", P521, "db.shop.test", AUTHORITY, "tt-"),
        ("ended", "ended", P256, "db.shop.test", "", "---"),
        ("middle", "root", P256, "db.shop.test", "-x509v1", "tt-"),
        ("deep", "root", P256, "db.shop.test", "", "---"),
        ("limited", "root", P256, "db.shop.test", "", "---"),
        ("plain", "root", P256, "db.shop.test", "", "---"),
    ] {
        make(&files, "server", issuer, key, common_name, more);
        install_certificate(&postgres, &files);
        let compare = |mode: &str, root: &str, host: &str| {
            let options = format!("sslmode={mode} sslrootcert={}.crt host={host}", files.path(root));
            let [of_libpq, own, of_bench] = outcomes(&runtime, postgres.address, &options);
            assert_eq!([&own, &of_bench], [&of_libpq; 2], "{options}, issued by {issuer:?}: {key} {more}");
            of_libpq
        };
        let verified = [("verify-ca", "other"), ("verify-full", "db.shop.test"), ("verify-full", "127.0.0.1")];
        assert_eq!(verified.map(|(mode, host)| compare(mode, root, host)).concat(), expected, "{issuer} {key} {more}");
        let weak = [("prefer", "none"), ("require", "none"), ("prefer", "foreign"), ("require", "foreign")];
        assert_eq!(weak.map(|(mode, root)| compare(mode, root, "other")).concat(), "ttf-", "{issuer} {key} {more}");
        compare("prefer", root, "other");
    }

    // libpq can use this key, so our clients must not go on in plain text.
    make(&files, "server", "root", "ed448", "server", "");
    install_certificate(&postgres, &files);
    assert_eq!(outcomes(&runtime, postgres.address, "sslmode=prefer host=other"), ["t", "-", "-"]);
}

#[test]
fn the_server_takes_the_certificates_that_postgresql_takes() {
    let files = Files::new();
    make(&files, "root", "", P256, "root", "-x509v1");
    files.set_rules("hostssl all ann all cert");
    for key in ["rsa:2048", P521, "rsa-pss"] {
        make(&files, "server", "root", key, "localhost", "-x509v1");
        make(&files, "ann", "root", key, "ann", "-x509v1");
        let [root, server, ann, rules] = ["root", "server", "ann", "rules"].map(|name| files.path(name));
        let options = format!(
            "--tls-certificate {server}.crt --tls-key {server}.key --tls-client-authority {root}.crt --hba-file {rules}"
        );
        let program = Program::start_with(Path::new(&files.path("data")), &Vec::from_iter(options.split(' ')));
        told(program.address, "", &["CREATE USER ann"]);
        let verified = format!("host=localhost hostaddr=127.0.0.1 sslmode=verify-full sslrootcert={root}.crt");
        check(program.address, &[(&format!("{verified} user=ann sslcert={ann}.crt sslkey={ann}.key"), "")]);
    }
    let [certificate, key] = [read(&files, "server", "crt"), read(&files, "ann", "key")];
    assert!(
        alluvium_protocol::tls::Tls::new(certificate.as_bytes(), key.as_bytes(), None).is_err(),
        "it is another's key"
    );
}

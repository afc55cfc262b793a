//! Client certificates, made by `openssl`.

use std::process::Command;

use super::{Files, admin, check, told};
use crate::harness::api::Api;
use crate::harness::tools::succeeded;
use crate::harness::wait_for;

const NEW_KEY: &str = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2";

#[test]
fn the_consoles_editor_follows_a_new_certificate() {
    let files = Files::new();
    let next = Files::new();
    let program = files.start("--require-tls");
    let api = Api { address: program.address_of("watch"), token: "" };
    let request = r#"{"user": "postgres", "sql": "SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()"}"#;
    let is_encrypted =
        || api.call("POST", "/v1/clusters/dev/branches/main/sql", request).1["results"][0]["rows"][0][0] == "t";
    wait_for("the editor", is_encrypted);
    for name in ["tls/certificate.pem", "tls/key.pem"] {
        std::fs::rename(next.path(name), files.path(name)).expect("it can be renamed");
    }
    let verified = format!("sslmode=verify-ca sslrootcert={}", next.path("tls/authority.pem"));
    wait_for("the new certificate", || told(program.address, &verified, &["SELECT 1"]) == "1");
    wait_for("the editor", is_encrypted);
}

#[test]
fn certificates_are_verified_shown_and_revoked() {
    let files = Files::new();
    let openssl = |line: &str| {
        let output = Command::new("openssl").current_dir(files.path("")).args(line.split(' ')).output();
        succeeded(line, output.expect("openssl is there, with PostgreSQL"));
    };
    for name in ["ca", "foreign"] {
        openssl(&format!("{NEW_KEY} -subj /CN={name} -keyout {name}.key -out {name}.crt"));
    }
    for (name, subject, issuer, serial) in [
        ("ann", "/O=Shop/CN=ann", "ca", "0x8000000000000001"),
        ("bob", "/CN=bob", "ca", "2"),
        ("both", "/CN=ann/CN=bob", "ca", "3"),
        ("forged", "/CN=ann", "foreign", "4"),
    ] {
        let signed =
            format!("-CA {issuer}.crt -CAkey {issuer}.key -set_serial {serial} -addext basicConstraints=CA:FALSE");
        openssl(&format!("{NEW_KEY} -subj {subject} -keyout {name}.key -out {name}.crt {signed}"));
    }
    let config = "[ca]\ndefault_ca=own\n[own]\ndatabase=index\ncrlnumber=number\ndefault_md=sha256\ndefault_crl_days=2";
    for (name, text) in [("config", config), ("index", ""), ("number", "01")] {
        std::fs::write(files.path(name), text).expect("it can be written");
    }
    let as_authority = |line: &str| openssl(&format!("ca -config config -cert ca.crt -keyfile ca.key {line}"));
    as_authority("-gencrl -out crl");

    files.set_rules(
        "hostssl all ann all cert
         hostssl all bob all scram-sha-256 clientcert=verify-full
         hostssl all guest all trust clientcert=verify-ca",
    );
    let program =
        files.start(&format!("--tls-client-authority {} --tls-client-crl {}", files.path("ca.crt"), files.path("crl")));
    let address = program.address;
    admin(address, "CREATE USER ann; CREATE USER bob PASSWORD 'b'; CREATE USER guest", "");
    let with = |name: &str, rest: &str| {
        let path = files.path(name);
        let authority = files.path("tls/authority.pem");
        format!("sslmode=verify-full sslrootcert={authority} sslcert={path}.crt sslkey={path}.key {rest}")
    };
    let missing = "connection requires a valid client certificate";
    let foreign = "certificate authentication failed";
    check(
        address,
        &[
            (&with("ann", "user=ann"), ""),
            (&with("none", "user=ann"), missing),
            (&with("bob", "user=ann"), foreign),
            (&with("both", "user=ann"), foreign),
            (&with("forged", "user=ann"), "failed"),
            (&with("bob", "user=bob password=b"), ""),
            (&with("bob", "user=bob password=x"), "password authentication failed"),
            (&with("ann", "user=bob password=b"), "password authentication failed"),
            (&with("bob", "user=guest"), ""),
            (&with("none", "user=guest"), missing),
            (&with("none", "user=postgres"), ""),
        ],
    );
    let identity = |options: &str| told(address, options, &["SELECT coalesce(system_user, 'none')"]);
    assert_eq!(identity(&with("ann", "user=ann")), "cert:CN=ann,O=Shop");
    assert_eq!(identity(&with("bob", "user=bob password=b")), "scram-sha-256:bob");
    assert_eq!(identity(&with("bob", "user=guest")), "none");
    let query = "SELECT client_dn, client_serial, issuer_dn, bits >= 128 FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    assert_eq!(told(address, &with("ann", "user=ann"), &[query]), "/O=Shop/CN=ann|9223372036854775809|/CN=ca|t");

    as_authority("-revoke ann.crt");
    as_authority("-gencrl -out crl");
    wait_for("the revocation", || told(address, &with("ann", "user=ann"), &["SELECT 1"]) != "1");
    check(address, &[(&with("bob", "user=guest"), "")]);
    program.stop();

    let program = files.start("");
    check(program.address, &[(&with("bob", "user=guest"), "only be checked if a root certificate store is available")]);
}

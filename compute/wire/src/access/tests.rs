//! The syntax and matching of rules, the file's reload, the limit on failed logins, and mock verifiers.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use alluvium_compute::testing::empty_store;
use alluvium_protocol::proxy::{self, Channel, Policy};
use alluvium_protocol::startup::Startup;
use alluvium_protocol::stream::Stream;
use alluvium_session::{AccessFile, Server};
use bytes::BytesMut;
use futures::future::{join, join_all};
use proptest::prelude::*;
use tokio::time::Instant;

use super::file::{MAX_FILE_BYTES, RulesFile};
use super::limit::{LEAST_PAUSE, LoginLimit, MAX_BUCKETS, PAUSE};
use super::passwords::{Challenge, MAX_ITERATIONS};
use super::rules::{Client, first_match, parse};
use crate::config::WireConfig;
use crate::port::Front;

#[test]
fn the_first_matching_rule_decides() {
    let text = r#"
        local all all peer
        host replication all all trust
        host "all" "+staff","a ""b""" all trust   # Quoted words are names.
        hostnossl all all 10.1.0.9/16 reject
        hostssl sameuser all 10.0.0.0 255.0.0.0 \
            cert
        host shop, blog +staff fd00::/8 md5
        hostssl samerole all 0.0.0.0/0 password
    "#;
    let rules: Vec<_> = parse(text).into_iter().map(|(_, rule)| rule.unwrap()).collect();
    for (address, is_encrypted, user, database, expected) in [
        ("127.0.0.1", false, "ann", "replication", None),
        ("127.0.0.1", false, "+staff", "all", Some("trust")),
        ("::1", true, "a \"b\"", "all", Some("trust")),
        ("127.0.0.1", false, "ann", "all", None),
        ("127.0.0.1", false, "+staff", "shop", None),
        ("10.1.2.3", false, "ann", "ann", Some("reject")),
        ("10.1.2.3", true, "ann", "ann", Some("cert")),
        ("10.2.2.3", false, "ann", "ann", None),
        ("11.1.2.3", true, "ann", "ann", None),
        ("fd00::1", false, "ann", "blog", Some("md5")),
        ("fd00::1", false, "bob", "blog", None),
        ("11.1.2.3", true, "ann", "staff", Some("password")),
        ("fd00::1", true, "ann", "staff", None),
    ] {
        let client = Client { address: address.parse().unwrap(), is_encrypted, user, database };
        let found = first_match(&rules, &client, &|group| Ok((user, group) == ("ann", "staff"))).unwrap();
        assert_eq!(found.map(|rule| rule.method.name()), expected, "{address} {is_encrypted} {user} {database}");
    }
}

#[test]
fn lines_that_cannot_be_followed_are_errors() {
    for (line, expected) in [
        ("include other.conf", "invalid connection type"),
        ("host,hostssl all all all trust", "multiple values"),
        ("host all", "end-of-line before role"),
        ("host all all 10.0.0.1", "end-of-line before netmask"),
        ("host all all all", "end-of-line before authentication method"),
        ("host all \"all all trust", "unterminated"),
        ("host all @admins all reject", "not supported"),
        ("host \"/^a\" all all reject", "not supported"),
        ("host all all samenet trust", "not supported"),
        ("host all all ::ffff:10.0.0.0/104 reject", "IPv4"),
        ("host all all 10.0.0.0/33 trust", "invalid CIDR mask"),
        ("host all all 10.0.0.0 255.0.255.0 trust", "invalid CIDR mask"),
        ("host all all 10.0.0.0 ff00:: trust", "invalid CIDR mask"),
        ("host all all all peer", "invalid authentication method"),
        ("host all all all password", "only supported on hostssl"),
        ("host all all all cert", "only supported on hostssl"),
        ("host all all all md5 clientcert=verify-ca", "only be configured"),
        ("hostssl all all all cert clientcert=verify-ca", "invalid value"),
        ("hostssl all all all cert map=staff", "not supported"),
        ("hostssl all all all trust clientcert", "name=value"),
    ] {
        let [(2, Err(error))] = &parse(&format!("# first\n{line}"))[..] else { panic!("{line} is accepted") };
        assert!(error.to_string().contains(expected), "{line}: {error}");
    }
}

#[test]
fn a_file_that_cannot_be_used_leaves_the_rules_in_force() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("rules");
    let rule = "host all all all reject\n";
    assert!(RulesFile::open(path.clone()).is_err());
    std::fs::write(&path, rule).unwrap();
    let file = RulesFile::open(path.clone()).unwrap();
    let longest = format!("{rule}{rule}{}", " ".repeat(MAX_FILE_BYTES - 2 * rule.len()));
    for wrong in ["# none".to_owned(), format!("{rule}{rule}host"), format!("{longest} ")] {
        std::fs::write(&path, wrong).unwrap();
        assert_eq!(file.reload().unwrap_err().code(), "F0000");
        assert_eq!(file.in_force().len(), 1);
    }
    std::fs::write(&path, longest).unwrap();
    file.reload().unwrap();
    assert_eq!(file.in_force().len(), 2);
}

#[test]
fn failures_limit_only_their_own_address() {
    let limit = LoginLimit::new(NonZeroU32::new(3).unwrap());
    let now = Instant::now();
    let admits = |address: &str, user: &str, has_failed, seconds| {
        limit.is_within(address.parse().unwrap(), user, has_failed, now + Duration::from_secs(seconds))
    };
    assert!((0..100).all(|_| admits("fd00::1", "app", false, 0)));
    assert_eq!((0..100).filter(|_| admits("fd00::1", "app", true, 0)).count(), 3);
    assert!(!admits("fd00::1", "app", false, 0) && !admits("fd00::1", "app", false, 19));
    assert!(admits("fd00:0:0:1::1", "app", false, 19) && admits("fd00::1", "other", false, 19));
    assert!(admits("fd00::1", "app", true, 20) && !admits("fd00::1", "app", true, 20));

    assert_eq!((0..100).filter(|number| admits("10.0.0.1", &format!("role{number}"), true, 20)).count(), 30);
    assert!(admits("10.0.0.2", "role0", false, 80));
    assert_eq!(limit.buckets(), 0);
}

#[tokio::test(start_paused = true)]
async fn guessers_delay_a_right_password_and_gain_nothing_by_silence() {
    for guessers in [1, 5, alluvium_protocol::openings::OPENING_CONNECTIONS as u32] {
        let limit = &LoginLimit::new(NonZeroU32::MIN);
        let begun = Instant::now();
        let verdict = |address: &'static str, user: &'static str, has_failed| async move {
            limit.wait_for_turn(address.parse().unwrap(), user, has_failed).await;
            begun.elapsed()
        };
        assert_eq!(verdict("fd00::1", "app", true).await, Duration::ZERO);
        let guesses = join_all((0..guessers).map(|_| verdict("fd00::1", "app", true)));
        let others = async {
            // After all guesses have queued.
            tokio::time::sleep(Duration::from_millis(1)).await;
            join_all(
                [("fd00::2", "app"), ("fd00::1", "other"), ("10.0.0.1", "app")]
                    .map(|(address, user)| verdict(address, user, false)),
            )
            .await
        };
        let (mut times, others) = join(guesses, others).await;
        assert!(others[1].max(others[2]) < LEAST_PAUSE, "{others:?}");
        times.push(others[0]);
        times.sort();
        assert!(times.windows(2).all(|pair| pair[1] - pair[0] >= LEAST_PAUSE), "{times:?}");
        assert_eq!(times.last(), Some(&others[0]));
        assert!(others[0] < LEAST_PAUSE * guessers + PAUSE * 4, "{guessers}: {others:?}");
    }
}

#[test]
fn a_flood_of_addresses_takes_bounded_memory_and_frees_no_attacker() {
    let limit = LoginLimit::new(NonZeroU32::new(3).unwrap());
    let now = Instant::now();
    let fail = |number: u32| limit.is_within(IpAddr::V4(Ipv4Addr::from_bits(number)), "app", true, now);
    assert!((0..3).all(|_| fail(0)));
    assert!((1..MAX_BUCKETS as u32 + 1000).all(fail));
    assert_eq!(limit.buckets(), MAX_BUCKETS);
    assert!(!fail(0));
}

#[test]
fn unknown_roles_have_the_same_salt_on_every_compute() {
    let salt = |user, secret| Challenge { user, stored: None, secret }.verifier().salt;
    assert_eq!(salt("ann", "token"), salt("ann", "token"));
    assert_eq!(salt("ann", ""), salt("ann", ""));
    assert_ne!(salt("ann", "token"), salt("bob", "token"));
    assert_ne!(salt("ann", "token"), salt("ann", "other"));
}

#[test]
fn a_plain_password_is_hashed_only_a_bounded_number_of_times() {
    let fits = |stored: &str| Challenge { user: "ann", stored: Some(stored), secret: "" }.fits_verifier(b"pencil");
    let verifier = alluvium_base::scram::verifier("pencil", b"salt", 4096).unwrap();
    assert!(fits(&verifier));
    assert!(!fits(&verifier.replace("$4096:", &format!("${}:", u32::MAX))));
    // The right verifier, with one round too many, computed with OpenSSL.
    assert_eq!(MAX_ITERATIONS, 1_000_000);
    assert!(!fits(
        "SCRAM-SHA-256$1000001:c2FsdA==$WqnT34xgyBSIIeC6S+svE648ZOlQZqDJQjkOBS19ZiU=:IJaASv89s3ZgacqRtx3WzS37fApKs59WOYN7hwcPKa8="
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_web_client_on_another_machine_needs_tls() {
    let temporary = tempfile::tempdir().unwrap();
    let server = Server::open(empty_store(), temporary.path().to_owned(), Arc::new(|| 0)).unwrap();
    let front = Front::new(Arc::new(server), WireConfig::default(), None, tokio::sync::watch::channel(None).1);
    let plain = Stream::Memory(tokio::io::duplex(1).0);
    // The peer decides, even if it is a trusted proxy that names a client on loopback.
    let header = proxy::proxy_header(SocketAddr::from((Ipv4Addr::LOCALHOST, 1)), "main", true);
    let policy = Policy { is_trusted: true, is_required: false };
    for (peer, expected) in [
        ("127.0.0.1:1", Ok("password")),
        ("[::ffff:127.0.0.1]:1", Ok("password")),
        ("192.0.2.1:1", Err("28000")),
        ("[2001:db8::1]:1", Err("28000")),
    ] {
        let peer = peer.parse().unwrap();
        let mut origin = proxy::origin(&mut &header[..], &mut BytesMut::new(), peer, policy).await.unwrap().unwrap();
        origin.channel = Channel::web(peer);
        let demand = front.gate.demand(&plain, &origin, &Startup::default(), true);
        assert_eq!(demand.as_ref().map(|demand| demand.method()).map_err(|error| error.code()), expected, "{peer}");
    }
}

proptest! {
    #[test]
    fn any_text_and_any_certificate_are_survived(text in "[a-z \",#\\\\\n/@+=.0-9]*", der: Vec<u8>) {
        parse(&text);
        alluvium_protocol::certificate::names(&der);
    }
}

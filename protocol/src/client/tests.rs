//! Connection strings, and the client against servers that misbehave.

use std::net::TcpListener;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::interrupt::{Interrupt, InterruptReason};

use super::testing::{connect, framed};
use super::{Client, ConnectionString, Row};

const ROW: &str = "D\0\x01\0\0\0\x01a";

fn answers(messages: &[&str]) -> Vec<u8> {
    messages.iter().flat_map(|message| framed(message.as_bytes())).collect()
}

fn connected(messages: &[&str]) -> Client {
    connect("", [answers(&["R\0\0\0\0", "ZI"]), answers(messages)].concat()).unwrap()
}

fn code<T>(result: Result<T>) -> String {
    result.map(drop).unwrap_err().code().to_owned()
}

#[test]
fn both_forms_of_connection_strings_are_read() {
    for (text, expected) in [
        (r" host = a  password='x \' y' user=b\ c", r"host='a' password='x \' y' user='b c'"),
        ("port=1 port=2 dbname=''", "port='2'"),
        ("postgres://", ""),
        ("postgres://u:p%40?@h:1/d?ssl=true", "dbname='d' host='h' password='p@?' port='1' sslmode='require' user='u'"),
        ("postgresql://[::1]/d?user=a@b", "dbname='d' host='::1' user='a@b'"),
        ("postgresql://a:1,[::1],b:2", "host='a,::1,b' port='1,,2'"),
        ("postgresql://[::1]:7", "host='::1' port='7'"),
    ] {
        assert_eq!(ConnectionString::parse(text).unwrap().reveal(), expected);
    }
}

#[test]
fn refusals_of_connection_strings_quote_no_value() {
    let too_many = format!("host=a{}", ",secret".repeat(super::hosts::MAX_HOSTS));
    let too_long = format!("password=secret{}", "x".repeat(super::connection_string::MAX_BYTES));
    for (text, expected) in [
        (too_long.as_str(), "54000"),
        ("password=my secret", "42601"),
        ("password=my secret host=a", "42601"),
        ("password='secret", "42601"),
        ("postgres://u:secret/@h", "42601"),
        ("postgres://u:secret%00@h", "42601"),
        ("colour=secret", "42601"),
        ("sslmode=verify-ca", "42601"),
        ("sslmode=require sslrootcert=system", "42601"),
        ("sslrootcert=/secret", "0A000"),
        ("sslkey=/secret", "0A000"),
        ("passfile=/secret", "0A000"),
        ("host=/secret", "0A000"),
        ("host=a,/secret", "0A000"),
        ("host=a,secret port=1,2,3", "42601"),
        ("host=secret hostaddr=::1,::2", "42601"),
        ("target_session_attrs=secret", "42601"),
        (too_many.as_str(), "42601"),
    ] {
        let error = ConnectionString::parse(text).and_then(|string| string.check()).unwrap_err();
        assert!(error.code() == expected && !error.message().contains("secret"), "{text}: {error}");
    }
}

#[test]
fn a_server_cannot_skip_the_proof_of_its_identity() {
    assert_eq!(code(connect("password=a", answers(&["R\0\0\0\x0aSCRAM-SHA-256\0\0", "R\0\0\0\0", "ZI"]))), "08P01");
    for request in ["R\0\0\0\0", "R\0\0\0\x03", "R\0\0\0\x0aSCRAM-SHA-256\0\0"] {
        let error = connect("password=a channel_binding=require", answers(&[request])).map(drop).unwrap_err();
        assert!(error.message().contains("channel binding"), "{error}");
    }
}

#[test]
fn an_error_of_the_server_leaves_the_client_usable() {
    let mut client = connected(&["H", "dx", "c", "EC22012\0Mno\0\0", "ZI", "T", ROW, "C", "ZI"]);
    client.begin_copy_out("").unwrap();
    assert_eq!(client.read_copy().unwrap().unwrap(), "x");
    assert_eq!(code(client.read_copy()), "22012");
    assert_eq!(client.query_one("").unwrap(), Row(vec![Some("a".to_owned())]));
    assert_eq!(code(client.query("")), "08006");
}

#[test]
fn malformed_answers_are_protocol_violations() {
    for message in ["D\0\x01\0\0\0\x09a", "D\0\0a", "D", "ECx\0Mno\0\0", "W", "?"] {
        assert_eq!(code(connected(&[message, "ZI"]).query("")), "08P01", "{message:?}");
    }
    assert_eq!(code(connect("", b"R\0\0\0\x03".to_vec())), "08P01");
}

#[test]
fn messages_results_and_notices_are_bounded() {
    assert_eq!(code(connect("", b"R\0\x01\0\x05".to_vec())), "54000");
    for (max_bytes, subject) in [(6, "a message"), (100, "a result")] {
        let mut client = connected(&[ROW, ROW, ROW, "ZI"]);
        client.max_bytes = max_bytes;
        assert!(client.query("").unwrap_err().message().starts_with(subject));
    }
    let notice = format!("NC01000\0M{}\0\0", "x".repeat(super::MAX_NOTICE_BYTES / 2));
    let mut client = connected(&[&notice, &notice, &notice, "ZI"]);
    client.query("").unwrap();
    assert_eq!(client.notices().len(), 2);
}

#[test]
fn a_look_ahead_is_bounded_and_consumes_nothing() {
    let frame = format!("d{}", "x".repeat(super::PEEK_BYTES / 3));
    let mut client = connected(&["da", &frame, &frame, &frame, &frame]);
    assert_eq!((0..20).map(|_| super::copy_data(&client.peek_stream().unwrap()).skip(4).count()).max(), Some(0));
    assert!(super::copy_data(&client.peek_stream().unwrap()).count() >= 3);
    assert_eq!(client.poll_stream(super::PEEK_TIME).unwrap().unwrap(), "a");
}

#[test]
fn the_wait_for_a_silent_server_ends() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("postgres://{}?connect_timeout=1", listener.local_addr().unwrap());
    let string = ConnectionString::parse(&url).unwrap();
    let interrupt = Arc::new(Interrupt::default());
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| code(Client::connect(&string, &[], &interrupt)));
        let _accepted = listener.accept().unwrap();
        interrupt.raise(InterruptReason::UserCancel);
        assert_eq!(waiting.join().unwrap(), "57014");
    });
    assert_eq!(code(Client::connect(&string, &[], &Arc::default())), "08006");
}

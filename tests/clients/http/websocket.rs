//! The WebSocket, with tungstenite as the client.

use std::net::SocketAddr;

use alluvium_http::login_messages;
use tungstenite::protocol::frame::Frame;
use tungstenite::protocol::frame::coding::{CloseCode, Data, OpCode};
use tungstenite::{Message, WebSocket};

use super::client::Stream;
use super::{APP, Server, wait_for_sleepers};
use crate::harness::raw::frame;

pub type Socket = WebSocket<Box<dyn Stream>>;

/// The start-up packet, the password and a query, which the driver sends without waiting.
fn pipeline(url: &str, sql: &str) -> Vec<u8> {
    [login_messages(url).expect("a valid URL").to_vec(), frame(b'Q', format!("{sql}\0").as_bytes())].concat()
}

/// Returns the value of a query with one column, or the SQLSTATE of the error.
pub fn log_in_and_run(socket: &mut Socket, url: &str, sql: &str) -> String {
    socket.send(Message::binary(pipeline(url, sql))).expect("the server reads");
    outcome(socket)
}

/// Like [`log_in_and_run`], for a session that has logged in.
pub fn run(socket: &mut Socket, sql: &str) -> String {
    socket.send(Message::binary(frame(b'Q', format!("{sql}\0").as_bytes()))).expect("the server reads");
    outcome(socket)
}

fn outcome(socket: &mut Socket) -> String {
    let mut input = Vec::new();
    loop {
        input.extend_from_slice(&socket.read().expect("a message").into_data());
        while let Some(&[message_type, length @ ..]) = input.first_chunk::<5>()
            && let Some(body) = input.get(5..=u32::from_be_bytes(length) as usize)
        {
            let text = match message_type {
                b'D' => Some(&body[6..]),
                b'E' => body.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(b"C")),
                _ => None,
            };
            if let Some(text) = text {
                return String::from_utf8_lossy(text).into_owned();
            }
            input = input[5 + body.len()..].to_vec();
        }
    }
}

fn close_code(socket: &mut Socket) -> CloseCode {
    loop {
        if let Message::Close(close) = socket.read().expect("a Close frame comes before the end") {
            return close.expect("it has a code").code;
        }
    }
}

#[test]
fn messages_are_a_stream_of_bytes() {
    let server = Server::start("");
    let large = format!("SELECT length('{}')", "x".repeat(300_001));
    assert_eq!(log_in_and_run(&mut server.client().upgrade("/v2"), APP, &large), "300001");

    let mut socket = server.client().upgrade("/v2");
    let bytes = pipeline(APP, "SELECT 7");
    socket.send(Message::Frame(Frame::message(bytes[..3].to_vec(), OpCode::Data(Data::Binary), false))).unwrap();
    socket.send(Message::Ping("there?".into())).unwrap();
    assert_eq!(socket.read().unwrap(), Message::Pong("there?".into()));
    socket.send(Message::Frame(Frame::message(bytes[3..].to_vec(), OpCode::Data(Data::Continue), true))).unwrap();
    assert_eq!(outcome(&mut socket), "7");

    // A Close frame cancels the statement, although the TCP connection stays open.
    socket.send(Message::binary(frame(b'Q', b"SELECT pg_sleep(600)\0"))).unwrap();
    wait_for_sleepers(server.program.address, 1);
    socket.close(None).unwrap();
    wait_for_sleepers(server.program.address, 0);
    assert_eq!(close_code(&mut socket), CloseCode::Normal);
}

#[test]
fn a_client_that_breaks_the_protocol_is_closed() {
    let server = Server::start("--trusted-proxies 127.0.0.1");
    for (what, bytes, code) in [
        ("text", &b"\x81\x81\0\0\0\0x"[..], CloseCode::Unsupported),
        ("no mask", b"\x82\x01x", CloseCode::Protocol),
        ("an extension", b"\xC2\x80\0\0\0\0", CloseCode::Protocol),
        ("a stray continuation", b"\x80\x80\0\0\0\0", CloseCode::Protocol),
        ("a long ping", b"\x89\xFE\xFF\xFF\0\0\0\0", CloseCode::Protocol),
        // The session refuses the start-up packet without waiting for the end of the frame.
        ("an endless frame", b"\x82\xFF\x7F\0\0\0\0\0\0\0\0\0\0\0junk", CloseCode::Normal),
    ] {
        let mut socket = server.client().upgrade("/v2");
        socket.get_mut().write_all(bytes).unwrap();
        assert_eq!(close_code(&mut socket), code, "{what}");
    }

    let mut socket = server.client().upgrade("/v2");
    socket
        .send(Message::binary(alluvium_protocol::proxy::proxy_header(
            SocketAddr::from(([127, 0, 0, 1], 1)),
            "main",
            true,
        )))
        .unwrap();
    assert_eq!(log_in_and_run(&mut socket, "postgresql://postgres@host/postgres", "SELECT 1"), "08P01");
    assert_eq!(
        log_in_and_run(&mut server.client().upgrade("/v2"), &format!("{APP}?replication=database"), "SELECT 1"),
        "0A000"
    );
}

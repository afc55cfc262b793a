//! The admin API, as a client without any library calls it.

use std::io::{Read, Write};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use serde_json::Value;

/// The API at an address, with a token.
#[derive(Clone, Copy)]
pub struct Api<'a> {
    pub address: SocketAddr,
    pub token: &'a str,
}

impl Api<'_> {
    /// Status and body of an answer.
    pub fn call(&self, method: &str, path: &str, body: &str) -> (u16, Value) {
        let mut stream = std::net::TcpStream::connect(self.address).expect("the API listens");
        let token = self.token;
        let length = body.len();
        let head =
            format!("{method} {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: {length}");
        write!(stream, "{head}\r\nAuthorization: Bearer {token}\r\n\r\n{body}").expect("it is read");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("it is text");
        let (head, body) = answer.split_once("\r\n\r\n").expect("a head and a body");
        let status = head.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status");
        (status, serde_json::from_str(body).unwrap_or(Value::Null))
    }

    /// The body of an answer that is no error.
    pub fn get(&self, path: &str) -> Value {
        let (status, body) = self.call("GET", path, "");
        assert_eq!(status, 200, "GET {path}: {body}");
        body
    }

    /// Begins an operation and waits for its end, which is the answer.
    pub fn operate(&self, method: &str, path: &str, body: &str) -> Value {
        let (status, begun) = self.call(method, path, body);
        assert_eq!(status, 200, "{method} {path}: {begun}");
        self.end_of(begun["name"].as_str().expect("an operation"))
    }

    /// Waits until an operation has ended.
    pub fn end_of(&self, name: &str) -> Value {
        let begun = Instant::now();
        loop {
            let found = self.get(&format!("/v1/{name}"));
            if found["done"] == true {
                assert_eq!(found["error"], Value::Null, "{found}");
                return found;
            }
            assert!(begun.elapsed() < Duration::from_secs(60), "{found}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

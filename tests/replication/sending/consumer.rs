//! A replication connection that does exactly what a test tells it.

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use alluvium_decoding::protocol::{Message, ReceiverFrame, SenderFrame, StatusUpdate, Value};
use alluvium_storage::Lsn;

use crate::harness::raw::{Raw, startup};

pub struct Consumer(pub Raw);

impl Consumer {
    /// Sends the start-up packet.
    pub fn open(address: SocketAddr, user: &str, replication: &str) -> Raw {
        let mut raw = Raw(TcpStream::connect(address).expect("the port is open"));
        raw.0.set_read_timeout(Some(Duration::from_secs(60))).expect("a timeout can be set");
        raw.send(&startup(
            196_608,
            format!("user\0{user}\0database\0postgres\0replication\0{replication}\0\0").as_bytes(),
        ));
        raw
    }

    pub fn connect(address: SocketAddr) -> Self {
        let mut raw = Self::open(address, "postgres", "database");
        raw.read_until(b'Z');
        Self(raw)
    }

    /// The next message, which must not be an error.
    fn read(&mut self) -> (u8, Vec<u8>) {
        let (kind, body) = self.0.read().expect("the server goes on");
        assert_ne!(kind, b'E', "{}", body.escape_ascii());
        (kind, body)
    }

    /// The values that a command or a query returns. NULL is empty.
    pub fn query(&mut self, text: &str) -> Vec<String> {
        self.0.message(b'Q', format!("{text}\0").as_bytes());
        let mut values = Vec::new();
        loop {
            let (kind, body) = self.read();
            let mut rest = match kind {
                b'Z' | b'W' => return values,
                b'D' => &body[2..],
                _ => continue,
            };
            while let Some((length, after)) = rest.split_first_chunk() {
                let (value, after) = after.split_at(i32::from_be_bytes(*length).max(0) as usize);
                values.push(String::from_utf8_lossy(value).into_owned());
                rest = after;
            }
        }
    }

    /// The SQLSTATE of a command that must fail.
    pub fn refusal(&mut self, text: &str) -> String {
        self.0.message(b'Q', format!("{text}\0").as_bytes());
        let state = self.0.error();
        self.0.read_until(b'Z');
        state
    }

    /// Streams the publication `p` from the slot `s`.
    pub fn start(&mut self, from: Lsn) {
        self.query(&format!("START_REPLICATION SLOT s LOGICAL {from} (proto_version '1', publication_names 'p')"));
    }

    /// The first values of the rows that the next transaction inserts, and its end.
    pub fn transaction(&mut self) -> (Vec<String>, Lsn) {
        let mut keys = Vec::new();
        let mut announced = Lsn::ZERO;
        loop {
            let (_, frame) = self.read();
            match SenderFrame::decode(&frame).expect("a frame") {
                SenderFrame::Keepalive { end, .. } => announced = end,
                SenderFrame::Data { payload, .. } => match Message::decode(payload).expect("a message") {
                    Message::Insert { new, .. } => {
                        let Value::Text(key) = new[0] else { panic!("no key in {new:?}") };
                        keys.push(String::from_utf8_lossy(key).into_owned());
                    }
                    Message::Commit { commit_lsn, end_lsn, .. } => {
                        assert!(
                            announced <= commit_lsn,
                            "a keepalive at {announced} preceded the commit at {commit_lsn}"
                        );
                        return (keys, end_lsn);
                    }
                    _ => {}
                },
            }
        }
    }

    /// The next message of pgoutput that has this type, with its position.
    pub fn next_of(&mut self, kind: u8) -> (Lsn, Vec<u8>) {
        loop {
            let (start, payload) = self.next_message();
            if payload[0] == kind {
                return (start, payload);
            }
        }
    }

    /// The next message of any plugin, with its position.
    pub fn next_message(&mut self) -> (Lsn, Vec<u8>) {
        loop {
            let (_, frame) = self.read();
            if let SenderFrame::Data { start, payload, .. } = SenderFrame::decode(&frame).expect("a frame") {
                return (start, payload.to_vec());
            }
        }
    }

    /// Reads keepalives until one has the wanted position and request for a reply.
    pub fn await_keepalive(&mut self, is_wanted: impl Fn(Lsn, bool) -> bool) {
        loop {
            let (_, frame) = self.read();
            let Ok(SenderFrame::Keepalive { end, reply_requested, .. }) = SenderFrame::decode(&frame) else {
                panic!("not a keepalive: {}", frame.escape_ascii())
            };
            if is_wanted(end, reply_requested) {
                return;
            }
        }
    }

    /// Confirms a position, and asks for a keepalive.
    pub fn confirm(&mut self, lsn: Lsn) {
        let mut frame = Vec::new();
        let reply_requested = true;
        ReceiverFrame::Status(StatusUpdate { written: lsn, flushed: lsn, applied: lsn, time_us: 0, reply_requested })
            .encode(&mut frame);
        self.0.message(b'd', &frame);
    }

    /// Ends the stream.
    pub fn stop(&mut self) {
        self.0.message(b'c', &[]);
        self.0.read_until(b'c');
        self.0.read_until(b'Z');
    }
}

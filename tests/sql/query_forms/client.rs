//! A client that keeps what drivers hide: command tags, and the state of the transaction.

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use bytes::Buf;

use crate::harness::conversation::row;
use crate::harness::raw::{Raw, startup};

/// The answer to a query string.
#[derive(Clone, Debug, Default)]
pub struct Answer {
    /// The number of result columns, if they were described.
    pub width: Option<usize>,
    /// The values of each row, with `|` between them and `NULL` for NULL.
    pub rows: Vec<String>,
    /// The last command tag.
    pub tag: String,
    /// SQLSTATE and message.
    pub error: Option<(String, String)>,
    /// The detail of the error.
    pub detail: Option<String>,
    /// The notices and their details, as the scripts write them.
    pub notices: Vec<String>,
}

impl Answer {
    /// Removes the notices that a schema change sends only for a large table, with their details.
    pub fn forget_notices_of_blocking(&mut self) {
        let mut is_forgotten = false;
        self.notices.retain(|line| {
            is_forgotten = line.contains("other users of table") || (is_forgotten && line.starts_with("DETAIL:"));
            !is_forgotten
        });
    }

    pub fn state(&self) -> Option<&str> {
        self.error.as_ref().map(|(state, _)| state.as_str())
    }
}

pub struct Client {
    raw: Raw,
    /// Of ReadyForQuery: `I` outside of a transaction block, `T` in one, `E` in a failed one.
    pub status: u8,
}

impl Client {
    pub fn connect(address: SocketAddr) -> Client {
        Client::connect_with(address, "")
    }

    /// Connects with further parameters in the start-up packet. Each name and each value ends in a zero byte.
    pub fn connect_with(address: SocketAddr, parameters: &str) -> Client {
        let stream = TcpStream::connect(address).expect("the server listens");
        stream.set_nodelay(true).expect("an open socket");
        stream.set_read_timeout(Some(Duration::from_secs(120))).expect("an open socket");
        let mut raw = Raw(stream);
        raw.send(&startup(3 << 16, format!("user\0postgres\0database\0postgres\0{parameters}\0").as_bytes()));
        raw.read_until(b'Z');
        Client { raw, status: b'I' }
    }

    pub fn run(&mut self, text: &str) -> Answer {
        self.send(&[text]);
        self.answer(text)
    }

    /// Sends query strings in one write, without waiting for their answers.
    fn send(&mut self, texts: &[&str]) {
        let mut bytes = Vec::new();
        for text in texts {
            let length = u32::try_from(text.len() + 5).expect("a query of less than 4 GiB");
            bytes.extend([&b"Q"[..], &length.to_be_bytes(), text.as_bytes(), b"\0"].concat());
        }
        self.raw.send(&bytes);
    }

    fn answer(&mut self, text: &str) -> Answer {
        let mut answer = Answer::default();
        loop {
            let (kind, body) = self.raw.read().unwrap_or_else(|| panic!("the connection ended at {text}"));
            match kind {
                b'T' => answer.width = Some(body.as_slice().get_u16().into()),
                b'D' => answer.rows.push(row(&body)),
                b'C' => answer.tag = String::from_utf8_lossy(&body[..body.len() - 1]).into_owned(),
                b'E' => {
                    answer.error = field(&body, 'C').zip(field(&body, 'M'));
                    answer.detail = field(&body, 'D');
                    answer.rows.clear();
                }
                b'N' => {
                    let severity = field(&body, 'S').expect("a notice has a severity");
                    let message = field(&body, 'M').expect("a notice has a message");
                    answer.notices.push(format!("{severity}:  {message}"));
                    answer.notices.extend(field(&body, 'D').map(|detail| format!("DETAIL:  {detail}")));
                }
                b'Z' => {
                    self.status = body[0];
                    return answer;
                }
                _ => {}
            }
        }
    }

    /// The rows of statements that must succeed.
    pub fn rows(&mut self, text: &str) -> Vec<String> {
        let answer = self.run(text);
        assert_eq!(answer.error, None, "{text}");
        answer.rows
    }

    /// Runs statements and rolls them back, so that the script's transaction goes on unchanged.
    pub fn try_out(&mut self, text: &str) -> Answer {
        let (begin, end) = match self.status {
            b'I' => ("BEGIN", "ROLLBACK"),
            _ => ("SAVEPOINT query_form", "ROLLBACK TO query_form; RELEASE query_form"),
        };
        self.send(&[begin, text, end]);
        let [begun, answer, ended] = [begin, text, end].map(|sent| self.answer(sent));
        assert_eq!((begun.error, ended.error), (None, None), "around {text}");
        answer
    }
}

/// A field of an ErrorResponse or a NoticeResponse.
fn field(body: &[u8], code: char) -> Option<String> {
    String::from_utf8_lossy(body).split('\0').find_map(|field| field.strip_prefix(code)).map(str::to_owned)
}

//! A server with fixed answers, for tests and fuzzing.

use std::io::{self, Cursor, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::Result;

use super::{Client, ConnectionString, Transport};

/// A message with its length. The first byte of `message` is its type.
pub fn framed(message: &[u8]) -> Vec<u8> {
    let Some((tag, body)) = message.split_first() else { return Vec::new() };
    [&[*tag][..], &(body.len() as u32 + 4).to_be_bytes()[..], body].concat()
}

/// Connects to a server that sends these bytes, whatever it is asked, and then closes the connection.
pub fn connect(string: &str, answers: Vec<u8>) -> Result<Client> {
    Client::over(Box::new(Recording(Cursor::new(answers))), &ConnectionString::parse(string)?, &[], &Arc::default())
}

struct Recording(Cursor<Vec<u8>>);

impl Read for Recording {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer)
    }
}

impl Write for Recording {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Transport for Recording {
    fn set_read_wait(&self, _: Duration) -> io::Result<()> {
        Ok(())
    }
}

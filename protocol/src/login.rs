//! The server's messages of a login, appended to an output buffer.

use bytes::BufMut;

use crate::frame::{message, text};

/// Appends an AuthenticationOk message.
pub fn authentication_ok(out: &mut Vec<u8>) {
    message(out, b'R', |out| out.put_u32(0));
}

/// Appends an AuthenticationCleartextPassword message.
pub fn authentication_cleartext(out: &mut Vec<u8>) {
    message(out, b'R', |out| out.put_u32(3));
}

/// Appends an AuthenticationMD5Password message.
pub fn authentication_md5(out: &mut Vec<u8>, salt: [u8; 4]) {
    message(out, b'R', |out| {
        out.put_u32(5);
        out.put_slice(&salt);
    });
}

/// Appends AuthenticationSASL, which offers SCRAM-SHA-256. With `binds`, it also offers SCRAM-SHA-256-PLUS.
pub fn authentication_sasl(out: &mut Vec<u8>, binds: bool) {
    message(out, b'R', |out| {
        out.put_u32(10);
        if binds {
            text(out, b"SCRAM-SHA-256-PLUS");
        }
        text(out, b"SCRAM-SHA-256");
        out.put_u8(0);
    });
}

/// Appends an AuthenticationSASLContinue message.
pub fn authentication_sasl_continue(out: &mut Vec<u8>, data: &str) {
    message(out, b'R', |out| {
        out.put_u32(11);
        out.put_slice(data.as_bytes());
    });
}

/// Appends an AuthenticationSASLFinal message.
pub fn authentication_sasl_final(out: &mut Vec<u8>, data: &str) {
    message(out, b'R', |out| {
        out.put_u32(12);
        out.put_slice(data.as_bytes());
    });
}

/// Appends a BackendKeyData message.
pub fn backend_key_data(out: &mut Vec<u8>, process: u32, secret: &[u8]) {
    message(out, b'K', |out| {
        out.put_u32(process);
        out.put_slice(secret);
    });
}

/// Appends NegotiateProtocolVersion, which announces the version that the session uses and lists the unrecognized options.
pub fn negotiate_protocol_version(out: &mut Vec<u8>, minor_version: u16, unknown_options: &[String]) {
    message(out, b'v', |out| {
        out.put_u32(3 << 16 | u32::from(minor_version));
        out.put_u32(u32::try_from(unknown_options.len()).expect("a start-up packet holds few options"));
        unknown_options.iter().for_each(|option| text(out, option.as_bytes()));
    });
}

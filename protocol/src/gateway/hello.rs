//! [`Hello`]: the beginning of a gateway's connection, in the place of the start-up packet.
//!
//! A small packet with the gateway token comes first, so that a stranger cannot make a compute buffer a large frame.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use alluvium_base::connection::{ClientCertificate, Encryption};

use super::codec::{Reader, Writer, frame};
use super::{Attachment, Checkpoint, put_token};

const LOGIN: u8 = 0xD0;
const RESUME: u8 = 0xD1;
const RESOLVE: u8 = 0xD2;
/// The number that stands for a web client, in the place of the flag [`Client::may_be_trusted`]. A compute of version 0.4.0 would
/// admit such a client by its certificate alone. It reads the flag as one byte, and so refuses this number.
const WEB_CLIENT: u16 = 256;

/// The facts about a client that a gateway has established.
#[derive(Clone, Debug)]
pub struct Client {
    /// The client's address.
    pub address: SocketAddr,
    /// The address to which the client has connected.
    pub reached: String,
    /// The TLS session between the client and the gateway.
    pub encryption: Option<Encryption>,
    /// The channel binding data of the gateway's certificate.
    pub binding: Option<Vec<u8>>,
    /// Whether `address` is the client's own, so that a rule with the method `trust` may rely on it.
    pub may_be_trusted: bool,
    /// Whether the client has come by HTTP or WebSocket, so that it always needs a password.
    pub is_web: bool,
    /// The name of the branch.
    pub branch: String,
    /// Whether the session belongs on a replica.
    pub is_reader: bool,
    /// The client's start-up packet, without its length.
    pub startup: Vec<u8>,
}

/// The request to continue a session.
#[derive(Clone, Debug, Default)]
pub struct Resume {
    /// The previous attachment.
    pub attachment: Attachment,
    /// The last checkpoint of the previous attachment.
    pub checkpoint: Checkpoint,
    /// The state of the session.
    pub entries: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The seal of `entries`.
    pub seal: Vec<u8>,
    /// The body of the Parse message of the unnamed statement.
    pub unnamed: Option<Vec<u8>>,
    /// Whether the previous attachment was lost. The client may then know values of settings that have been rolled back.
    pub was_lost: bool,
    /// The number of following messages that have been lost twice. They must not run again, since they may be the cause.
    pub refused_messages: u64,
    /// The number of following messages that a lost compute has received. Version 0.4.0 does not send it.
    pub repeated_messages: u64,
}

/// The request for the output of a lost attachment, up to its last commit.
#[derive(Clone, Debug, Default)]
pub struct Resolve {
    /// The lost attachment.
    pub attachment: Attachment,
    /// The last checkpoint that has arrived.
    pub checkpoint: Checkpoint,
    /// The offset up to which the gateway has released the attachment's output.
    pub released: u64,
}

/// The reason why a gateway connects.
#[derive(Clone, Debug)]
pub enum Purpose {
    /// A new client wants to authenticate.
    Login,
    /// A session has a request.
    Resume(Resume),
    /// Requests are in doubt.
    Resolve(Resolve),
}

/// The name under which a gateway carries a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bearer {
    /// The random number that the gateway has drawn at its start.
    pub gateway: u64,
    /// The gateway's number for the session. Each attempt to log in has a new one.
    pub number: u64,
    /// A number that all attempts of one login have in common.
    pub login: u64,
}

/// The first frame of a gateway's connection.
#[derive(Clone, Debug)]
pub struct Hello {
    /// The client of the session.
    pub client: Client,
    /// The reason for the connection.
    pub purpose: Purpose,
    /// The name of the session. Version 0.4.0 does not send it, and has no link.
    pub bearer: Option<Bearer>,
}

impl Hello {
    /// Appends the packet with the token, and then the frame.
    pub fn encode(&self, token: &str, out: &mut Vec<u8>) {
        put_token(token, out);
        match &self.purpose {
            Purpose::Login => frame(out, LOGIN, |out| {
                self.client.write(out);
                self.write_bearer(out);
            }),
            Purpose::Resume(resume) => frame(out, RESUME, |out| {
                self.client.write(out);
                resume.write(out);
                self.write_bearer(out);
            }),
            Purpose::Resolve(resolve) => frame(out, RESOLVE, |out| {
                // Nothing is authenticated for this request, so a compute that knows no web clients may answer it too.
                Client { is_web: false, ..self.client.clone() }.write(out);
                resolve.attachment.write(out);
                resolve.checkpoint.write(out);
                out.number(resolve.released);
            }),
        }
    }

    fn write_bearer(&self, out: &mut Writer<'_>) {
        if let Some(Bearer { gateway, number, login }) = self.bearer {
            [gateway, number, login].into_iter().for_each(|field| out.number(field));
        }
    }

    /// Decodes the body of the frame.
    pub fn decode(frame_type: u8, body: &[u8]) -> Option<Hello> {
        let fields = &mut Reader(body);
        let client = Client::read(fields)?;
        let purpose = match frame_type {
            LOGIN => Purpose::Login,
            RESUME => Purpose::Resume(Resume::read(fields)?),
            RESOLVE => Purpose::Resolve(Resolve {
                attachment: Attachment::read(fields)?,
                checkpoint: Checkpoint::read(fields)?,
                released: fields.number()?,
            }),
            _ => return None,
        };
        // A request to resolve carries neither a bearer nor the mark of a web client.
        if let Purpose::Resolve(_) = purpose {
            return Some(Hello { client: Client { is_web: false, ..client }, purpose, bearer: None });
        }
        let bearer = match fields.0.is_empty() {
            true => None,
            false => Some(Bearer { gateway: fields.number()?, number: fields.number()?, login: fields.number()? }),
        };
        Some(Hello { client, purpose, bearer })
    }
}

impl Client {
    pub fn write(&self, out: &mut Writer<'_>) {
        out.bytes(self.address.to_string());
        out.bytes(&self.reached);
        out.optional(self.encryption.as_ref(), write_encryption);
        out.optional(self.binding.as_ref(), Writer::bytes);
        out.number(if self.is_web { WEB_CLIENT } else { self.may_be_trusted.into() });
        out.bytes(&self.branch);
        out.number(self.is_reader);
        out.bytes(&self.startup);
    }

    fn read(fields: &mut Reader<'_>) -> Option<Client> {
        let address = fields.text()?.parse().ok()?;
        let reached = fields.string()?;
        let encryption = fields.optional(read_encryption)?;
        let binding = fields.optional(Reader::bytes)?.map(<[u8]>::to_vec);
        let channel = fields.number().filter(|channel: &u16| matches!(*channel, 0 | 1 | WEB_CLIENT))?;
        Some(Client {
            address,
            reached,
            encryption,
            binding,
            may_be_trusted: channel == 1,
            is_web: channel == WEB_CLIENT,
            branch: fields.string()?,
            is_reader: fields.flag()?,
            startup: fields.bytes()?.to_vec(),
        })
    }
}

impl Resume {
    fn write(&self, out: &mut Writer<'_>) {
        self.attachment.write(out);
        self.checkpoint.write(out);
        out.number(self.entries.len() as u64);
        for (key, value) in &self.entries {
            out.bytes(key);
            out.bytes(value);
        }
        out.bytes(&self.seal);
        out.optional(self.unnamed.as_ref(), Writer::bytes);
        out.number(self.was_lost);
        out.number(self.refused_messages);
        out.number(self.repeated_messages);
    }

    fn read(fields: &mut Reader<'_>) -> Option<Resume> {
        let attachment = Attachment::read(fields)?;
        let checkpoint = Checkpoint::read(fields)?;
        let mut entries = BTreeMap::new();
        for _ in 0..fields.number::<u64>()? {
            entries.insert(fields.bytes()?.to_vec(), fields.bytes()?.to_vec());
        }
        Some(Resume {
            attachment,
            checkpoint,
            entries,
            seal: fields.bytes()?.to_vec(),
            unnamed: fields.optional(Reader::bytes)?.map(<[u8]>::to_vec),
            was_lost: fields.flag()?,
            refused_messages: fields.number()?,
            repeated_messages: if fields.0.is_empty() { 0 } else { fields.number()? },
        })
    }
}

pub fn write_encryption(out: &mut Writer<'_>, encryption: &Encryption) {
    out.bytes(encryption.version);
    out.bytes(&encryption.cipher);
    out.number(encryption.bits.unsigned_abs());
    out.optional(encryption.certificate.as_ref(), |out, certificate| {
        out.bytes(&certificate.subject);
        out.bytes(&certificate.distinguished_name);
        out.optional(certificate.common_name.as_ref(), Writer::bytes);
        out.bytes(&certificate.issuer);
        out.bytes(&certificate.serial);
    });
}

pub fn read_encryption(fields: &mut Reader<'_>) -> Option<Encryption> {
    let version = fields.text()?;
    Some(Encryption {
        version: ["TLSv1.2", "TLSv1.3"].into_iter().find(|known| *known == version)?,
        cipher: fields.string()?,
        bits: fields.number()?,
        certificate: fields.optional(|fields| {
            Some(ClientCertificate {
                subject: fields.string()?,
                distinguished_name: fields.string()?,
                common_name: fields.optional(Reader::string)?,
                issuer: fields.string()?,
                serial: fields.bytes()?.to_vec(),
            })
        })?,
    })
}

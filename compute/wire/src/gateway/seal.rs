//! The seal on a session's state, which keeps a gateway from forging, omitting or exchanging entries.
//!
//! Each entry has a keyed hash. The seal is a keyed hash of the exclusive or of these hashes, which never leave the compute. A change
//! therefore costs the same however many entries there are (Bellare, Guérin and Rogaway, "XOR MACs", CRYPTO 1995).

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_base::scram::hmac;
use alluvium_monitoring::roster::Ticket;
use alluvium_protocol::gateway::codec::{Reader, Writer};
use alluvium_protocol::gateway::{Bearer, Client, Report};

/// The key of the entry that holds the [`Head`]. The keys of the session's own entries are not empty.
pub(crate) const HEAD_KEY: &[u8] = b"";

/// Changed entries, each with its new value. An entry without a value has been removed.
type Changes = [(Vec<u8>, Option<Vec<u8>>)];

/// The hashes of the entries that a gateway holds for one session.
pub(crate) struct Sealer {
    key: Arc<str>,
    hashes: BTreeMap<Vec<u8>, u128>,
    /// The exclusive or of `hashes`.
    sum: u128,
}

fn keyed_hash(key: &str, parts: &[&[u8]]) -> [u8; 16] {
    *hmac(key.as_bytes(), parts).first_chunk().expect("the hash has 32 bytes")
}

impl Sealer {
    pub fn new(key: Arc<str>, entries: &BTreeMap<Vec<u8>, Vec<u8>>) -> Sealer {
        let mut sealer = Sealer { key, hashes: BTreeMap::new(), sum: 0 };
        entries.iter().for_each(|(key, value)| sealer.change(key, Some(value)));
        sealer
    }

    pub fn verifies(&self, seal: &[u8]) -> bool {
        alluvium_protocol::scram::same(&self.seal(self.sum), seal)
    }

    /// Applies changes, and appends their reports with the new seal.
    pub fn report(&mut self, changes: &Changes, out: &mut Vec<u8>) {
        changes.iter().for_each(|(key, value)| self.change(key, value.as_deref()));
        self.append(changes, self.sum, out);
    }

    /// Appends the reports that [`Sealer::report`] would append, without applying the changes.
    pub fn predict(&self, changes: &Changes, out: &mut Vec<u8>) {
        // Only the last change of a key counts.
        let last: BTreeMap<_, _> = changes.iter().map(|(key, value)| (key, value)).collect();
        let mut sum = self.sum;
        for (key, value) in last {
            sum ^= self.hashes.get(key).copied().unwrap_or(0);
            sum ^= value.as_ref().map_or(0, |value| self.hash(key, value));
        }
        self.append(changes, sum, out);
    }

    fn append(&self, changes: &Changes, sum: u128, out: &mut Vec<u8>) {
        if changes.is_empty() {
            return;
        }
        changes.iter().for_each(|(key, value)| Report::Entry(key, value.as_deref()).encode(out));
        Report::Seal(&self.seal(sum)).encode(out);
    }

    fn change(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.sum ^= self.hashes.remove(key).unwrap_or(0);
        if let Some(value) = value {
            let hash = self.hash(key, value);
            self.sum ^= hash;
            self.hashes.insert(key.to_vec(), hash);
        }
    }

    fn hash(&self, key: &[u8], value: &[u8]) -> u128 {
        u128::from_le_bytes(keyed_hash(&self.key, &[b"session entry:", &(key.len() as u64).to_le_bytes(), key, value]))
    }

    fn seal(&self, sum: u128) -> [u8; 16] {
        keyed_hash(&self.key, &[b"session seal:", &sum.to_le_bytes()])
    }
}

/// The entry that takes the place of authentication when a session resumes.
pub(crate) struct Head {
    /// A random number that identifies the session.
    pub session: u64,
    pub process: u32,
    /// The key for cancel requests.
    pub secret: Vec<u8>,
    /// The ID of the branch.
    pub branch: String,
    /// The [`client_hash`], which covers the names of the role and the database.
    pub client: [u8; 16],
    /// The [`credential_hash`] of the login, with the stored password. It binds a session without an enrollment.
    pub credential: [u8; 16],
    /// The place of the session in rosters. It has none if its gateway or its last compute is of version 0.4.0.
    pub enrollment: Option<Enrollment>,
}

/// The part of a [`Head`] that only a session in a roster has. Such a session can be terminated, so it survives a new password.
pub(crate) struct Enrollment {
    pub ticket: Ticket,
    /// The [`credential_hash`] of the login, without the stored password.
    pub method: [u8; 16],
}

pub(crate) fn write_ticket(out: &mut Writer<'_>, ticket: Ticket) {
    [ticket.gateway, ticket.tenure, ticket.number].into_iter().for_each(|field| out.number(field));
}

pub(crate) fn read_ticket(fields: &mut Reader<'_>) -> Option<Ticket> {
    Some(Ticket { gateway: fields.number()?, tenure: fields.number()?, number: fields.number()? })
}

/// Derives the challenge of a login, which is thus the same on all computes. The key prevents a gateway from choosing it.
pub(crate) fn login_nonce(key: &str, bearer: Bearer, client: &Client) -> [u8; 18] {
    let login = [bearer.gateway.to_le_bytes(), bearer.login.to_le_bytes()].concat();
    let hash = hmac(key.as_bytes(), &[b"login nonce:", &login, &client_hash(key, client)]);
    *hash.first_chunk().expect("the hash has 32 bytes")
}

/// Hashes all that a gateway has said about a client.
pub(crate) fn client_hash(key: &str, client: &Client) -> [u8; 16] {
    let mut facts = Vec::new();
    client.write(&mut Writer(&mut facts));
    keyed_hash(key, &[b"session client:", &facts])
}

/// Hashes the description of what a client has proved. The key prevents a gateway from testing passwords against the hash.
pub(crate) fn credential_hash(key: &str, credential: &str) -> [u8; 16] {
    keyed_hash(key, &[b"session credential:", credential.as_bytes()])
}

impl Head {
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut out = Writer(&mut bytes);
        out.number(self.session);
        out.number(self.process);
        out.bytes(&self.secret);
        out.bytes(&self.branch);
        out.bytes(self.client);
        out.bytes(self.credential);
        if let Some(enrollment) = &self.enrollment {
            write_ticket(&mut out, enrollment.ticket);
            out.bytes(enrollment.method);
        }
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Option<Head> {
        let mut fields = Reader(bytes);
        Some(Head {
            session: fields.number()?,
            process: fields.number()?,
            secret: fields.bytes()?.to_vec(),
            branch: fields.string()?,
            client: fields.bytes()?.try_into().ok()?,
            credential: fields.bytes()?.try_into().ok()?,
            enrollment: match fields.0.is_empty() {
                true => None,
                false => {
                    Some(Enrollment { ticket: read_ticket(&mut fields)?, method: fields.bytes()?.try_into().ok()? })
                }
            },
        })
    }
}

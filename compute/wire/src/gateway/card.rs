//! The *card* of a session: the sealed description from which its gateway supplies its entry in a roster.

use std::sync::Arc;

use alluvium_base::scram::hmac;
use alluvium_monitoring::activity::SessionActivity;
use alluvium_monitoring::roster::{Summary, Ticket};
use alluvium_protocol::gateway::codec::{Reader, Writer};
use alluvium_protocol::gateway::{Report, read_encryption, write_encryption};

use super::seal::{read_ticket, write_ticket};

/// The length of a card's seal.
const SEAL_BYTES: usize = 16;

/// The source of one attachment's cards.
pub(crate) struct Issuer {
    pub key: Arc<str>,
    /// The random number of the compute's port.
    pub port: u64,
    /// The ID of the branch.
    pub branch: String,
    pub ticket: Ticket,
    /// The application name in the last card. Nothing else in a card can change.
    pub reported: Option<Arc<str>>,
}

impl Issuer {
    /// Appends the report of a card, unless the gateway has the same one.
    pub fn report(&mut self, session: &SessionActivity, out: &mut Vec<u8>) {
        if self.reported.as_ref() == Some(&session.now.lock().application_name) {
            return;
        }
        let summary = Summary::of(session);
        Report::Card(self.port, &seal(&self.key, &self.branch, self.ticket, &summary)).encode(out);
        self.reported = Some(summary.application_name);
    }
}

/// Returns the card of a session on the branch with this ID.
pub(super) fn seal(key: &str, branch: &str, ticket: Ticket, summary: &Summary) -> Vec<u8> {
    let mut body = Vec::new();
    let out = &mut Writer(&mut body);
    out.bytes(branch);
    write_ticket(out, ticket);
    out.number(summary.process);
    out.bytes(&summary.user);
    out.number(summary.role_oid);
    out.bytes(&summary.database);
    out.number(summary.database_oid);
    out.bytes(&summary.client);
    out.optional(summary.encryption.as_ref(), write_encryption);
    out.number(summary.started_us.cast_unsigned());
    out.bytes(summary.application_name.as_bytes());
    [&seal_of(key, &body)[..], &body].concat()
}

/// Reads a card, provided that a compute has made it for the branch with this ID.
pub(crate) fn unseal(keys: &[Arc<str>], branch: &str, card: &[u8]) -> Option<(Ticket, Summary)> {
    let (seal, body) = card.split_at_checked(SEAL_BYTES)?;
    keys.iter().find(|key| alluvium_protocol::scram::same(&seal_of(key, body), seal))?;
    let fields = &mut Reader(body);
    fields.text().filter(|own| *own == branch)?;
    let ticket = read_ticket(fields)?;
    let summary = Summary {
        process: fields.number()?,
        user: fields.string()?,
        role_oid: fields.number()?,
        database: fields.string()?,
        database_oid: fields.number()?,
        client: fields.string()?,
        encryption: fields.optional(read_encryption)?,
        started_us: fields.number::<u64>()?.cast_signed(),
        application_name: fields.text()?.into(),
    };
    Some((ticket, summary))
}

fn seal_of(key: &str, body: &[u8]) -> [u8; SEAL_BYTES] {
    *hmac(key.as_bytes(), &[b"session card:", body]).first_chunk().expect("the hash has 32 bytes")
}

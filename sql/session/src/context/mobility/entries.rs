//! The entries of a session's state. Later releases must be able to read them, so they hold only texts, OIDs and numbers.
//!
//! | key | value |
//! |---|---|
//! | `i` | the OIDs of the login role and the database, and the time of the login |
//! | `s`, name | whether SET assigned it, the value, and the source and value for RESET if there are any |
//! | `p`, name | a prepared statement (`plans/carried.rs`) |
//! | `c`, OID | the `currval` of a sequence |
//! | `l` | the OID of the sequence that `lastval` reads |
//! | `a` | the last value of `alluvium.as_of` that was used, and its LSN |
//! | `m` | the modes of the last transaction block, which AND CHAIN needs after the block has been lost |
//!
//! Numbers are variable-length integers. Texts in values begin with their length.

use std::sync::Arc;

use alluvium_catalog::Oid;
use alluvium_settings::{CarriedSetting, CarriedValue, Source};
use alluvium_storage::Lsn;
use alluvium_storage::varint::{DecodeError, Input, put_bytes, put_varint};
use alluvium_syntax::ast::TransactionModes;

use crate::format::isolation_name;
use crate::plans::carried::{Decoded, as_text, read_text, read_u32};
use crate::plans::prepared::NamedStatement;

pub(super) const IDENTITY: u8 = b'i';
pub(super) const SETTING: u8 = b's';
pub(super) const STATEMENT: u8 = b'p';
pub(super) const CURRVAL: u8 = b'c';
pub(super) const LASTVAL: u8 = b'l';
pub(super) const PAST: u8 = b'a';
pub(super) const MODES: u8 = b'm';

/// The facts of a session's login.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Identity {
    pub role: Oid,
    pub database: Oid,
    pub started_us: i64,
}

/// The parts of the state that have one entry each. They are cheap to compare without being encoded.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Scalars {
    pub identity: Option<Identity>,
    pub last_sequence: Option<Oid>,
    pub past: Option<(Arc<str>, Lsn)>,
    pub modes: TransactionModes,
}

impl Scalars {
    /// Returns the key and the value of each entry.
    pub(super) fn encode(&self) -> [(u8, Option<Vec<u8>>); 4] {
        let Self { identity, last_sequence, past, modes } = self;
        let identity =
            identity.map(|own| numbers(&[own.role.into(), own.database.into(), own.started_us.cast_unsigned()]));
        let flags = [modes.read_only, modes.deferrable].map(|flag| flag.map_or(0, |is_on| 1 + u64::from(is_on)));
        [
            (IDENTITY, identity),
            (LASTVAL, last_sequence.map(|oid| numbers(&[oid.into()]))),
            (PAST, past.as_ref().map(|(text, lsn)| text_and_numbers(text, &[lsn.0]))),
            (MODES, modes.isolation.map(|isolation| text_and_numbers(isolation_name(isolation), &flags))),
        ]
    }
}

/// The decoded state of a session.
#[derive(Default)]
pub(crate) struct CarriedState {
    pub scalars: Scalars,
    pub settings: Vec<CarriedSetting>,
    pub statements: Vec<(String, NamedStatement)>,
    pub sequences: Vec<(Oid, i64)>,
}

impl CarriedState {
    /// Decodes all entries. An unknown entry is an error, because the session would go on without a part of its state.
    pub fn decode(entries: &[(Vec<u8>, Vec<u8>)]) -> Decoded<Self> {
        let mut state = Self::default();
        for (key, value) in entries {
            let mut input = Input::new(value);
            state.read(key, &mut input)?;
            if !input.is_empty() {
                return Err(DecodeError("an entry is too long"));
            }
        }
        Ok(state)
    }

    fn read(&mut self, key: &[u8], input: &mut Input<'_>) -> Decoded<()> {
        let flag = |input: &mut Input<'_>| input.byte().map(|byte| (byte != 0).then_some(byte == 2));
        match key {
            [IDENTITY] => {
                let role = read_u32(input)?;
                let database = read_u32(input)?;
                self.scalars.identity = Some(Identity { role, database, started_us: input.varint()?.cast_signed() });
            }
            [LASTVAL] => self.scalars.last_sequence = Some(read_u32(input)?),
            [PAST] => self.scalars.past = Some((read_text(input)?.into(), Lsn(input.varint()?))),
            [MODES] => {
                let isolation = Some(alluvium_settings::isolation(read_text(input)?));
                self.scalars.modes = TransactionModes { isolation, read_only: flag(input)?, deferrable: flag(input)? };
            }
            [SETTING, name @ ..] => self.settings.push(read_setting(as_text(name)?, input)?),
            [STATEMENT, name @ ..] => self.statements.push((as_text(name)?.to_owned(), NamedStatement::decode(input)?)),
            [CURRVAL, oid @ ..] => {
                self.sequences.push((read_u32(&mut Input::new(oid))?, input.varint()?.cast_signed()))
            }
            _ => return Err(DecodeError("an entry is of an unknown kind")),
        }
        Ok(())
    }
}

/// Returns the key of a setting or a statement.
pub(super) fn named_key(kind: u8, name: &str) -> Vec<u8> {
    [&[kind], name.as_bytes()].concat()
}

pub(super) fn numbers(all: &[u64]) -> Vec<u8> {
    let mut out = Vec::new();
    all.iter().for_each(|number| put_varint(&mut out, *number));
    out
}

fn text_and_numbers(text: &str, all: &[u64]) -> Vec<u8> {
    let mut out = Vec::new();
    put_bytes(&mut out, text.as_bytes());
    all.iter().for_each(|number| put_varint(&mut out, *number));
    out
}

/// Returns the key and the value of a setting's entry.
pub(super) fn encode_setting(CarriedSetting { name, value, is_assigned, reset }: CarriedSetting) -> (Vec<u8>, Vec<u8>) {
    let put_value = |out: &mut Vec<u8>, CarriedValue { text, role }| {
        put_bytes(out, text.as_bytes());
        put_varint(out, role.map_or(0, u64::from));
    };
    let mut out = vec![u8::from(is_assigned)];
    put_value(&mut out, value);
    if let Some((source, value)) = reset {
        put_bytes(&mut out, source.as_str().as_bytes());
        put_value(&mut out, value);
    }
    (named_key(SETTING, &name), out)
}

fn read_setting(name: &str, input: &mut Input<'_>) -> Decoded<CarriedSetting> {
    Ok(CarriedSetting {
        name: name.to_owned(),
        is_assigned: input.byte()? != 0,
        value: read_value(input)?,
        reset: if input.is_empty() { None } else { Some((read_source(input)?, read_value(input)?)) },
    })
}

fn read_value(input: &mut Input<'_>) -> Decoded<CarriedValue> {
    Ok(CarriedValue { text: read_text(input)?.into(), role: Some(read_u32(input)?).filter(|oid| *oid != 0) })
}

fn read_source(input: &mut Input<'_>) -> Decoded<Source> {
    let name = read_text(input)?;
    let sources = [Source::AllRoles, Source::Database, Source::Role, Source::RoleInDatabase, Source::Client];
    sources.into_iter().find(|source| source.as_str() == name).ok_or(DecodeError("a setting has an unknown source"))
}

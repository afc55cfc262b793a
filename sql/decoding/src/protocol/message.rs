//! The messages of `pgoutput`. Those of streamed and prepared transactions are neither sent nor requested.

use alluvium_base::error::Result;
use alluvium_storage::ids::Lsn;
use alluvium_types::text::encoding::Encoding;
use bytes::BufMut;

use super::reader::{Reader, unexpected};

/// A message of `pgoutput`. Relations and types have the publisher's OIDs, and an empty schema is `pg_catalog`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message<'a> {
    /// The start of a transaction.
    Begin { commit_lsn: Lsn, time_us: i64, xid: u32 },
    /// The end of a transaction. A consumer confirms it with `end_lsn`.
    Commit { commit_lsn: Lsn, end_lsn: Lsn, time_us: i64 },
    /// The origin of a transaction that was itself replicated, with its position there.
    Origin { commit_lsn: Lsn, name: &'a str },
    /// The definition of a table, for the changes that follow.
    Relation(Relation<'a>),
    /// The name of a type that is not built in.
    Type { oid: u32, schema: &'a str, name: &'a str },
    /// An inserted row.
    Insert { relation: u32, new: Tuple<'a> },
    /// An updated row. Without `old`, its key is unchanged.
    Update { relation: u32, old: Option<OldRow<'a>>, new: Tuple<'a> },
    /// A deleted row.
    Delete { relation: u32, old: OldRow<'a> },
    /// The tables of one TRUNCATE.
    Truncate { relations: Vec<u32>, cascade: bool, restart_identity: bool },
    /// A message of `pg_logical_emit_message`.
    Logical { transactional: bool, lsn: Lsn, prefix: &'a str, content: &'a [u8] },
}

/// A published table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Relation<'a> {
    /// The OID by which change messages refer to the table.
    pub oid: u32,
    /// The table's schema.
    pub schema: &'a str,
    /// The table's name.
    pub name: &'a str,
    /// The table's replica identity, which determines the columns that identify a row.
    pub identity: ReplicaIdentity,
    /// The table's published columns, in the order of a [`Tuple`].
    pub columns: Vec<Column<'a>>,
}

/// A published column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Column<'a> {
    /// Whether the column is part of the replica identity.
    pub is_key: bool,
    /// The column's name.
    pub name: &'a str,
    /// `atttypid`.
    pub type_oid: u32,
    /// `atttypmod`.
    pub type_modifier: i32,
}

/// `relreplident`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ReplicaIdentity {
    /// The primary key, if there is one.
    Default = b'd',
    /// No column.
    Nothing = b'n',
    /// All columns.
    Full = b'f',
    /// The columns of a unique index.
    Index = b'i',
}

/// A value for each column of the [`Relation`]. The receiver must check their number.
pub type Tuple<'a> = Vec<Value<'a>>;

/// A value of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Value<'a> {
    /// NULL, or a column outside the key in [`OldRow::Key`].
    Null,
    /// A long value that an update did not change.
    Unchanged,
    /// The type's text form. Its encoding has not been checked.
    Text(&'a [u8]),
    /// The type's binary form.
    Binary(&'a [u8]),
}

/// A row before its update or deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OldRow<'a> {
    /// The key of the old row. The other columns are NULL.
    Key(Tuple<'a>),
    /// The whole row, under REPLICA IDENTITY FULL.
    Full(Tuple<'a>),
}

impl<'a> OldRow<'a> {
    /// The values of either form.
    pub fn values(&self) -> &[Value<'a>] {
        let (Self::Key(values) | Self::Full(values)) = self;
        values
    }
}

impl<'a> Message<'a> {
    /// Decodes a whole message, or fails with 08P01.
    pub fn decode(bytes: &'a [u8]) -> Result<Self> {
        let mut input = Reader(bytes);
        let message = match input.u8()? {
            b'B' => Self::Begin { commit_lsn: input.lsn()?, time_us: input.i64()?, xid: input.u32()? },
            b'C' => {
                input.flags(0)?;
                Self::Commit { commit_lsn: input.lsn()?, end_lsn: input.lsn()?, time_us: input.i64()? }
            }
            b'O' => Self::Origin { commit_lsn: input.lsn()?, name: input.string()? },
            b'R' => Self::Relation(read_relation(&mut input)?),
            b'Y' => Self::Type { oid: input.u32()?, schema: input.string()?, name: input.string()? },
            b'I' => Self::Insert { relation: input.u32()?, new: read_new(&mut input)? },
            b'U' => Self::Update {
                relation: input.u32()?,
                old: if input.0.starts_with(b"N") { None } else { Some(read_old(&mut input)?) },
                new: read_new(&mut input)?,
            },
            b'D' => Self::Delete { relation: input.u32()?, old: read_old(&mut input)? },
            b'T' => {
                let count = input.u32()?;
                let flags = input.flags(3)?;
                let relations = input.list(count as usize, Reader::u32)?;
                Self::Truncate { relations, cascade: flags & 1 != 0, restart_identity: flags & 2 != 0 }
            }
            b'M' => Self::Logical {
                transactional: input.bool()?,
                lsn: input.lsn()?,
                prefix: input.string()?,
                content: input.counted()?,
            },
            other => return Err(unexpected("message type", other)),
        };
        input.finish(message)
    }

    /// Appends the message, with its names in UTF-8.
    pub fn encode(&self, out: &mut impl BufMut) {
        self.encode_in(Encoding::default(), out);
    }

    /// Appends the message, with its names in a client encoding. A question mark stands for a character without an equivalent.
    pub fn encode_in(&self, encoding: Encoding, out: &mut impl BufMut) {
        match self {
            Self::Begin { commit_lsn, time_us, xid } => {
                out.put_u8(b'B');
                out.put_u64(commit_lsn.0);
                out.put_i64(*time_us);
                out.put_u32(*xid);
            }
            Self::Commit { commit_lsn, end_lsn, time_us } => {
                out.put_slice(b"C\0");
                out.put_u64(commit_lsn.0);
                out.put_u64(end_lsn.0);
                out.put_i64(*time_us);
            }
            Self::Origin { commit_lsn, name } => {
                out.put_u8(b'O');
                out.put_u64(commit_lsn.0);
                put_string(out, encoding, name);
            }
            Self::Relation(relation) => put_relation(out, encoding, relation),
            Self::Type { oid, schema, name } => {
                put_head(out, b'Y', *oid);
                put_string(out, encoding, schema);
                put_string(out, encoding, name);
            }
            Self::Insert { relation, new } => {
                put_head(out, b'I', *relation);
                put_tuple(out, b'N', new);
            }
            Self::Update { relation, old, new } => {
                put_head(out, b'U', *relation);
                if let Some(old) = old {
                    put_old(out, old);
                }
                put_tuple(out, b'N', new);
            }
            Self::Delete { relation, old } => {
                put_head(out, b'D', *relation);
                put_old(out, old);
            }
            Self::Truncate { relations, cascade, restart_identity } => {
                put_head(out, b'T', relations.len() as u32);
                out.put_u8(u8::from(*cascade) | (u8::from(*restart_identity) << 1));
                relations.iter().for_each(|oid| out.put_u32(*oid));
            }
            Self::Logical { transactional, lsn, prefix, content } => {
                out.put_slice(&[b'M', u8::from(*transactional)]);
                out.put_u64(lsn.0);
                put_string(out, encoding, prefix);
                out.put_u32(content.len() as u32);
                out.put_slice(content);
            }
        }
    }
}

fn read_relation<'a>(input: &mut Reader<'a>) -> Result<Relation<'a>> {
    let oid = input.u32()?;
    let schema = input.string()?;
    let name = input.string()?;
    let identity = match input.u8()? {
        b'd' => ReplicaIdentity::Default,
        b'n' => ReplicaIdentity::Nothing,
        b'f' => ReplicaIdentity::Full,
        b'i' => ReplicaIdentity::Index,
        other => return Err(unexpected("replica identity", other)),
    };
    let count = input.u16()?;
    let columns = input.list(count.into(), |input| {
        Ok(Column { is_key: input.bool()?, name: input.string()?, type_oid: input.u32()?, type_modifier: input.i32()? })
    })?;
    Ok(Relation { oid, schema, name, identity, columns })
}

fn read_new<'a>(input: &mut Reader<'a>) -> Result<Tuple<'a>> {
    match input.u8()? {
        b'N' => read_tuple(input),
        other => Err(unexpected("kind of row", other)),
    }
}

fn read_old<'a>(input: &mut Reader<'a>) -> Result<OldRow<'a>> {
    match input.u8()? {
        b'K' => read_tuple(input).map(OldRow::Key),
        b'O' => read_tuple(input).map(OldRow::Full),
        other => Err(unexpected("kind of row", other)),
    }
}

fn read_tuple<'a>(input: &mut Reader<'a>) -> Result<Tuple<'a>> {
    let count = input.u16()?;
    input.list(count.into(), |input| match input.u8()? {
        b'n' => Ok(Value::Null),
        b'u' => Ok(Value::Unchanged),
        b't' => input.counted().map(Value::Text),
        b'b' => input.counted().map(Value::Binary),
        other => Err(unexpected("kind of value", other)),
    })
}

fn put_head(out: &mut impl BufMut, tag: u8, number: u32) {
    out.put_u8(tag);
    out.put_u32(number);
}

fn put_string(out: &mut impl BufMut, encoding: Encoding, text: &str) {
    out.put_slice(&encoding.encode_lossy(text));
    out.put_u8(0);
}

fn put_relation(out: &mut impl BufMut, encoding: Encoding, relation: &Relation<'_>) {
    put_head(out, b'R', relation.oid);
    put_string(out, encoding, relation.schema);
    put_string(out, encoding, relation.name);
    out.put_u8(relation.identity as u8);
    out.put_u16(relation.columns.len() as u16);
    for column in &relation.columns {
        out.put_u8(column.is_key.into());
        put_string(out, encoding, column.name);
        out.put_u32(column.type_oid);
        out.put_i32(column.type_modifier);
    }
}

fn put_old(out: &mut impl BufMut, old: &OldRow<'_>) {
    put_tuple(out, if matches!(old, OldRow::Key(_)) { b'K' } else { b'O' }, old.values());
}

fn put_tuple(out: &mut impl BufMut, tag: u8, values: &[Value<'_>]) {
    out.put_u8(tag);
    out.put_u16(values.len() as u16);
    for value in values {
        match value {
            Value::Null => out.put_u8(b'n'),
            Value::Unchanged => out.put_u8(b'u'),
            Value::Text(bytes) | Value::Binary(bytes) => {
                put_head(out, if matches!(value, Value::Text(_)) { b't' } else { b'b' }, bytes.len() as u32);
                out.put_slice(bytes);
            }
        }
    }
}

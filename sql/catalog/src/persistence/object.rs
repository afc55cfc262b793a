//! Rows of the catalog tree: keys and values.
//!
//! Key: kind (1 byte), database OID (4, big-endian; 0 for objects of the whole cluster), OID (4) and, for
//! comments and the privileges of built-in objects, the object's OID (4) and sub-object number (4). Value: a format version byte, the length of the
//! body (4, big-endian), the body as JSON. Pages carry the checksum.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_storage::{PageNo, TreeId};
use alluvium_types::DataType;
use alluvium_types::codec::Shape;
use alluvium_types::collation::TextVersion;
use alluvium_types::text_search::objects::TextSearchObject;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::datum_codec::{decode_datum, encode_datum};
use super::oid_cycle::OidCycle;
use super::statistics::StoredStatistics;
use crate::extension::files::ExtensionFile;
use crate::extension::membership::ExtensionMembership;
use crate::relations::extended_statistics::StatisticsObject;
use crate::stored::Definition;
use crate::{
    Check, Column, CustomType, Database, Extension, ForeignKey, Grant, Identity, Index, Materialized, Oid, PrimaryKey,
    Role, Schema, Sequence, Table, TableStatistics, View,
};

/// The format version of catalog rows.
const FORMAT_VERSION: u8 = 10;

/// The format version of the row of a table whose indexes version 0.4.0 would maintain wrongly. That version refuses the row. The
/// layout is that of [`FORMAT_VERSION`].
const NEWER_INDEXES_VERSION: u8 = 11;

/// The format version of the row of a database with the second text version, whose indexes version 0.5.0 would maintain wrongly.
/// That version refuses the row. The layout is that of [`FORMAT_VERSION`].
const NEWER_TEXT_VERSION: u8 = 12;

/// The size of the format version and the length that precede the body of a row.
pub(super) const HEADER_BYTES: usize = 5;
/// The maximum length of the body of a catalog row. A longer body is refused both when written and when read.
const MAX_BODY_BYTES: usize = 64 << 20;

/// The kinds of catalog rows. The numbers are part of the format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
#[allow(missing_docs)]
pub enum ObjectKind {
    Counters = 1,
    Database = 2,
    Role = 3,
    Schema = 4,
    /// Table statistics. These rows sort before the tables, so that each table finds its statistics when it is loaded.
    Statistics = 5,
    Table = 6,
    View = 7,
    Sequence = 8,
    Comment = 9,
    Extension = 10,
    Type = 11,
    ExtensionMembership = 12,
    ExtensionFile = 13,
    Function = 20,
    Operator = 21,
    Cast = 22,
    EventTrigger = 23,
    TextSearch = 40,
    Collation = 45,
    Publication = 50,
    PublicationMember = 51,
    Subscription = 52,
    ParameterAcl = 59,
    StoreAcl = 60,
    SystemSettings = 61,
    LargeObjects = 62,
    BuiltInAcl = 63,
    OidCycle = 64,
}

const _: () = assert!(ObjectKind::Statistics as u8 == alluvium_base::store::STATISTICS_KEY_PREFIX);

impl ObjectKind {
    const ALL: [ObjectKind; 28] = {
        use ObjectKind::*;
        [
            Counters,
            Database,
            Role,
            Schema,
            Statistics,
            Table,
            View,
            Sequence,
            Comment,
            Extension,
            ExtensionMembership,
            ExtensionFile,
            Type,
            Function,
            Operator,
            Cast,
            TextSearch,
            Collation,
            Publication,
            PublicationMember,
            Subscription,
            EventTrigger,
            StoreAcl,
            ParameterAcl,
            SystemSettings,
            LargeObjects,
            BuiltInAcl,
            OidCycle,
        ]
    };

    /// Returns whether rows of this kind may describe an object of any system catalog. Their keys then contain the OIDs
    /// of both the catalog and the object.
    fn has_long_key(self) -> bool {
        matches!(self, ObjectKind::Comment | ObjectKind::BuiltInAcl)
    }
}

/// The key of a catalog row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectKey {
    pub kind: ObjectKind,
    /// The OID of the database, or 0 for a cluster-wide object.
    pub database: Oid,
    /// The object's OID or, in a long key, the OID of its system catalog.
    pub oid: Oid,
    /// The object's OID, in a long key.
    pub object: Oid,
    /// The attribute number, in the key of a comment.
    pub sub: i32,
}

impl ObjectKey {
    /// Creates a catalog key of the short form, which has only a kind, a database and an OID.
    pub fn new(kind: ObjectKind, database: Oid, oid: Oid) -> Self {
        Self { kind, database, oid, object: 0, sub: 0 }
    }

    pub fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(17);
        bytes.push(self.kind as u8);
        bytes.extend(self.database.to_be_bytes());
        bytes.extend(self.oid.to_be_bytes());
        if self.kind.has_long_key() {
            bytes.extend(self.object.to_be_bytes());
            bytes.extend(self.sub.to_be_bytes());
        }
        Bytes::from(bytes)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let kind = ObjectKind::ALL.into_iter().find(|kind| Some(&(*kind as u8)) == bytes.first());
        let Some(kind) = kind else { return Err(corrupt(format!("invalid kind of catalog key {bytes:02x?}"))) };
        let expected = if kind.has_long_key() { 17 } else { 9 };
        if bytes.len() != expected {
            return Err(corrupt(format!("invalid length {} of catalog key {bytes:02x?}", bytes.len())));
        }
        let word = |at: usize| u32::from_be_bytes(bytes[at..at + 4].try_into().expect("the length was checked"));
        let (object, sub) = if kind.has_long_key() { (word(9), word(13).cast_signed()) } else { (0, 0) };
        Ok(Self { kind, database: word(1), oid: word(5), object, sub })
    }
}

/// The content of a catalog row.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "objects are decoded and moved one at a time")]
pub enum Object {
    /// The tree of counters.
    Counters(TreeId),
    Database(Database),
    Role(Role),
    Schema(Schema),
    Statistics(Oid, TableStatistics),
    Table(Table),
    View(View),
    Sequence(Sequence),
    Comment {
        class: Oid,
        object: Oid,
        sub: i32,
        text: String,
    },
    Extension(Extension),
    ExtensionMembership(ExtensionMembership),
    ExtensionFile(ExtensionFile),
    TextSearch(TextSearchObject),
    Collation(crate::collation::Collation),
    Type(CustomType),
    Function(crate::Function),
    Operator(crate::Operator),
    Cast(crate::Cast),
    Publication(crate::Publication),
    PublicationMember(crate::PublicationMember),
    Subscription(crate::Subscription),
    EventTrigger(crate::EventTrigger),
    StoreAcl(crate::StoreAcl),
    ParameterAcl(crate::ParameterAcl),
    BuiltInAcl(crate::BuiltInAcl),
    SystemSettings(crate::SystemSettings),
    /// The tree of a database's large objects.
    LargeObjects(TreeId),
    OidCycle(OidCycle),
}

impl Object {
    /// Returns the key of the object's catalog row in `database`.
    pub fn key(&self, database: Oid) -> ObjectKey {
        match self {
            Object::Counters(_) => ObjectKey::new(ObjectKind::Counters, 0, 0),
            Object::Database(object) => ObjectKey::new(ObjectKind::Database, 0, object.oid),
            Object::Role(object) => ObjectKey::new(ObjectKind::Role, 0, object.oid),
            Object::Schema(object) => ObjectKey::new(ObjectKind::Schema, database, object.oid),
            Object::Statistics(table, _) => ObjectKey::new(ObjectKind::Statistics, database, *table),
            Object::Table(object) => ObjectKey::new(ObjectKind::Table, database, object.oid),
            Object::View(object) => ObjectKey::new(ObjectKind::View, database, object.oid),
            Object::Sequence(object) => ObjectKey::new(ObjectKind::Sequence, database, object.oid),
            Object::Comment { class, object, sub, .. } => comment_key(database, *class, *object, *sub),
            Object::Collation(object) => ObjectKey::new(ObjectKind::Collation, database, object.oid),
            Object::TextSearch(object) => ObjectKey::new(ObjectKind::TextSearch, database, object.oid),
            Object::Extension(object) => ObjectKey::new(ObjectKind::Extension, database, object.oid),
            Object::ExtensionMembership(member) => {
                ObjectKey::new(ObjectKind::ExtensionMembership, database, member.object)
            }
            Object::ExtensionFile(file) => ObjectKey::new(ObjectKind::ExtensionFile, 0, file.oid),
            Object::Type(object) => ObjectKey::new(ObjectKind::Type, database, object.oid),
            Object::Function(object) => ObjectKey::new(ObjectKind::Function, database, object.oid),
            Object::Operator(object) => ObjectKey::new(ObjectKind::Operator, database, object.oid),
            Object::Publication(object) => ObjectKey::new(ObjectKind::Publication, database, object.oid),
            Object::PublicationMember(object) => ObjectKey::new(ObjectKind::PublicationMember, database, object.oid),
            Object::Subscription(object) => ObjectKey::new(ObjectKind::Subscription, 0, object.oid),
            Object::EventTrigger(object) => ObjectKey::new(ObjectKind::EventTrigger, database, object.oid),
            Object::StoreAcl(object) => ObjectKey::new(ObjectKind::StoreAcl, 0, object.oid),
            Object::ParameterAcl(object) => ObjectKey::new(ObjectKind::ParameterAcl, 0, object.oid),
            Object::BuiltInAcl(acl) => built_in_acl_key(database, acl),
            Object::SystemSettings(_) => ObjectKey::new(ObjectKind::SystemSettings, 0, 0),
            Object::OidCycle(_) => OidCycle::key(),
            Object::LargeObjects(_) => ObjectKey::new(ObjectKind::LargeObjects, database, 0),
            Object::Cast(object) => ObjectKey::new(ObjectKind::Cast, database, object.oid),
        }
    }

    /// Returns the oldest format version that can describe the object.
    fn format_version(&self) -> u8 {
        match self {
            Object::Table(table) if table.indexes.iter().any(|index| index.lists_empty_values) => NEWER_INDEXES_VERSION,
            Object::Database(database) if database.locale.text_version > TextVersion::First => NEWER_TEXT_VERSION,
            _ => FORMAT_VERSION,
        }
    }

    /// Encodes the object as the value of its catalog row.
    pub fn encode(&self) -> Result<Bytes> {
        let body = match self {
            Object::Counters(tree) | Object::LargeObjects(tree) => serde_json::to_vec(&tree.0.0),
            Object::Database(object) => serde_json::to_vec(object),
            Object::Role(object) => serde_json::to_vec(object),
            Object::Schema(object) => serde_json::to_vec(object),
            Object::Statistics(_, statistics) => serde_json::to_vec(&StoredStatistics::new(statistics)),
            Object::Table(table) => serde_json::to_vec(&StoredTable::new(table)),
            Object::View(object) => serde_json::to_vec(object),
            Object::Sequence(object) => serde_json::to_vec(object),
            Object::Comment { text, .. } => serde_json::to_vec(text),
            Object::Collation(object) => serde_json::to_vec(object),
            Object::TextSearch(object) => serde_json::to_vec(object),
            Object::Extension(object) => serde_json::to_vec(object),
            Object::ExtensionMembership(object) => serde_json::to_vec(object),
            Object::ExtensionFile(object) => serde_json::to_vec(object),
            Object::Type(object) => serde_json::to_vec(object),
            Object::Function(object) => serde_json::to_vec(object),
            Object::Operator(object) => serde_json::to_vec(object),
            Object::Publication(object) => serde_json::to_vec(object),
            Object::PublicationMember(object) => serde_json::to_vec(object),
            Object::Subscription(object) => serde_json::to_vec(object),
            Object::EventTrigger(object) => serde_json::to_vec(object),
            Object::BuiltInAcl(object) => serde_json::to_vec(object),
            Object::OidCycle(object) => serde_json::to_vec(object),
            Object::StoreAcl(object) => serde_json::to_vec(object),
            Object::ParameterAcl(object) => serde_json::to_vec(object),
            Object::SystemSettings(object) => serde_json::to_vec(object),
            Object::Cast(object) => serde_json::to_vec(object),
        };
        let body = body.map_err(|error| SqlError::internal(format!("catalog row cannot be encoded: {error}")))?;
        if body.len() > MAX_BODY_BYTES {
            let message = format!("catalog entry of {} bytes exceeds the limit of {MAX_BODY_BYTES}", body.len());
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let mut bytes = Vec::with_capacity(HEADER_BYTES + body.len());
        bytes.push(self.format_version());
        bytes.extend((body.len() as u32).to_be_bytes());
        bytes.extend(body);
        Ok(Bytes::from(bytes))
    }
}

/// Returns the key of a comment. Comments on global objects (databases and roles) belong to no database.
pub fn comment_key(database: Oid, class: Oid, object: Oid, sub: i32) -> ObjectKey {
    let shared = [crate::class::DATABASE, crate::class::ROLE].contains(&class);
    ObjectKey { kind: ObjectKind::Comment, database: if shared { 0 } else { database }, oid: class, object, sub }
}

/// The key of the privileges on a built-in object.
pub fn built_in_acl_key(database: Oid, acl: &crate::BuiltInAcl) -> ObjectKey {
    ObjectKey { object: acl.oid, ..ObjectKey::new(ObjectKind::BuiltInAcl, database, acl.kind.class()) }
}

/// The JSON of a row's value, after its version and length.
pub(super) fn body_of(bytes: &[u8]) -> &[u8] {
    bytes.get(5..).unwrap_or_default()
}

/// Decodes a catalog row.
pub fn decode_row(key: ObjectKey, bytes: &[u8]) -> Result<Object> {
    let Some((&[version, a, b, c, d], body)) = bytes.split_first_chunk::<5>() else {
        return Err(corrupt(format!("{} bytes for {key:?}", bytes.len())));
    };
    if (1..FORMAT_VERSION).contains(&version) {
        let message = format!("the catalog has format {version}: dump it with the release that wrote it, and restore");
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    if !(FORMAT_VERSION..=NEWER_TEXT_VERSION).contains(&version) {
        return Err(corrupt(format!(
            "format version {version} of {key:?}, this program reads up to {NEWER_TEXT_VERSION}"
        )));
    }
    let length = u32::from_be_bytes([a, b, c, d]) as usize;
    if length != body.len() || length > MAX_BODY_BYTES {
        return Err(corrupt(format!("{key:?} states {length} bytes and has {}", body.len())));
    }
    let object = decode_body(key, body)?;
    if version != object.format_version() {
        return Err(corrupt(format!("format version {version} does not fit the contents of {key:?}")));
    }
    Ok(object)
}

fn decode_body(key: ObjectKey, body: &[u8]) -> Result<Object> {
    Ok(match key.kind {
        ObjectKind::Counters => Object::Counters(TreeId(PageNo(parse(key, body)?))),
        ObjectKind::Database => Object::Database(parse(key, body)?),
        ObjectKind::Role => Object::Role(parse(key, body)?),
        ObjectKind::Schema => Object::Schema(parse(key, body)?),
        ObjectKind::Statistics => Object::Statistics(key.oid, parse::<StoredStatistics>(key, body)?.restore()?),
        ObjectKind::Table => Object::Table(parse::<StoredTable>(key, body)?.restore()?),
        ObjectKind::View => Object::View(parse(key, body)?),
        ObjectKind::Sequence => Object::Sequence(parse(key, body)?),
        ObjectKind::Comment => {
            Object::Comment { class: key.oid, object: key.object, sub: key.sub, text: parse(key, body)? }
        }
        ObjectKind::Collation => Object::Collation(parse(key, body)?),
        ObjectKind::TextSearch => Object::TextSearch(parse(key, body)?),
        ObjectKind::Extension => Object::Extension(parse(key, body)?),
        ObjectKind::ExtensionMembership => Object::ExtensionMembership(parse(key, body)?),
        ObjectKind::ExtensionFile => Object::ExtensionFile(parse(key, body)?),
        ObjectKind::Type => Object::Type(parse(key, body)?),
        ObjectKind::Function => Object::Function(parse(key, body)?),
        ObjectKind::Operator => Object::Operator(parse(key, body)?),
        ObjectKind::Publication => Object::Publication(parse(key, body)?),
        ObjectKind::PublicationMember => Object::PublicationMember(parse(key, body)?),
        ObjectKind::Subscription => Object::Subscription(parse(key, body)?),
        ObjectKind::EventTrigger => Object::EventTrigger(parse(key, body)?),
        ObjectKind::BuiltInAcl => Object::BuiltInAcl(parse(key, body)?),
        ObjectKind::OidCycle => Object::OidCycle(parse(key, body)?),
        ObjectKind::StoreAcl => Object::StoreAcl(parse(key, body)?),
        ObjectKind::ParameterAcl => Object::ParameterAcl(parse(key, body)?),
        ObjectKind::SystemSettings => Object::SystemSettings(parse(key, body)?),
        ObjectKind::LargeObjects => Object::LargeObjects(TreeId(PageNo(parse(key, body)?))),
        ObjectKind::Cast => Object::Cast(parse(key, body)?),
    })
}

fn parse<T: for<'a> Deserialize<'a>>(key: ObjectKey, body: &[u8]) -> Result<T> {
    serde_json::from_slice(body).map_err(|error| corrupt(format!("{key:?}: {error}")))
}

fn corrupt(what: String) -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, format!("catalog row is damaged: {what}"))
}

/// The stored form of a [`Table`]. Its values are encoded, and its statistics are stored separately.
#[derive(Serialize, Deserialize)]
struct StoredTable {
    oid: Oid,
    schema: Oid,
    name: String,
    owner: Oid,
    tree: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "long_values")]
    out_of_line: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ledger: Option<u64>,
    columns: Vec<StoredColumn>,
    primary_key: Option<PrimaryKey>,
    #[serde(default, skip_serializing_if = "crate::descriptor::is_default")]
    has_opaque_keys: bool,
    key_secret: alluvium_types::KeySecret,
    indexes: Vec<Index>,
    checks: Vec<Check>,
    foreign_keys: Vec<ForeignKey>,
    #[serde(default, skip_serializing_if = "crate::descriptor::is_default")]
    row_security: crate::RowSecurity,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    triggers: Vec<crate::Trigger>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    disabled_keys: Vec<Oid>,
    #[serde(default, skip_serializing_if = "crate::descriptor::is_default")]
    inheritance: crate::Inheritance,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    statistics_objects: Vec<StatisticsObject>,
    options: Vec<String>,
    privileges: Vec<Grant>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    type_privileges: Vec<Grant>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    materialized: Option<Materialized>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    of_type: Option<Oid>,
    #[serde(default, skip_serializing_if = "crate::descriptor::is_default")]
    truncations: u64,
    #[serde(default, skip_serializing_if = "crate::descriptor::is_default")]
    marks: crate::TableMarks,
    #[serde(default, skip_serializing_if = "crate::descriptor::is_default")]
    rewrites: u64,
}

/// [`Column`] as stored.
#[derive(Serialize, Deserialize)]
struct StoredColumn {
    name: String,
    data_type: DataType,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    not_null: Option<crate::NotNull>,
    default: Option<Definition>,
    identity: Option<Identity>,
    missing: Option<String>,
    dropped: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    generated: Option<Definition>,
    #[serde(default, skip_serializing_if = "crate::descriptor::is_default")]
    is_virtual: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    collation: Option<Oid>,
    #[serde(default, skip_serializing_if = "crate::descriptor::is_default")]
    tuning: crate::ColumnTuning,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    shape: Option<Shape>,
}

impl StoredTable {
    fn new(table: &Table) -> Self {
        let column = |column: &Column| StoredColumn {
            name: column.name.clone(),
            data_type: column.data_type,
            not_null: column.not_null.clone(),
            default: column.default.clone(),
            identity: column.identity,
            missing: encode_datum(&column.missing, column.shape.as_deref()),
            shape: column.shape.as_deref().cloned(),
            dropped: column.dropped,
            generated: column.generated.clone(),
            is_virtual: column.is_virtual,
            collation: column.collation,
            tuning: column.tuning.clone(),
        };
        Self {
            oid: table.oid,
            schema: table.schema,
            name: table.name.clone(),
            owner: table.owner,
            tree: table.tree.0.0,
            ledger: table.ledger.map(|tree| tree.0.0),
            out_of_line: table.out_of_line.map(|tree| tree.0.0),
            columns: table.columns.iter().map(column).collect(),
            primary_key: table.primary_key.clone(),
            has_opaque_keys: table.has_opaque_keys,
            key_secret: table.key_secret,
            indexes: table.indexes.iter().map(|index| index.to_stored(table.primary_key.as_ref())).collect(),
            checks: table.checks.clone(),
            foreign_keys: table.foreign_keys.clone(),
            row_security: table.row_security.clone(),
            triggers: table.triggers.clone(),
            disabled_keys: table.disabled_keys.clone(),
            inheritance: table.inheritance.clone(),
            statistics_objects: table.statistics_objects.clone(),
            options: table.options.clone(),
            privileges: table.privileges.clone(),
            type_privileges: table.type_privileges.clone(),
            materialized: table.materialized.clone(),
            of_type: table.of_type,
            truncations: table.truncations,
            marks: table.marks.clone(),
            rewrites: table.rewrites,
        }
    }

    fn restore(self) -> Result<Table> {
        let column = |column: StoredColumn| {
            Ok(Column {
                missing: decode_datum(column.missing.as_deref(), column.data_type, column.shape.as_ref())?,
                shape: column.shape.map(Into::into),
                name: column.name,
                data_type: column.data_type,
                not_null: column.not_null,
                default: column.default,
                generated: column.generated,
                is_virtual: column.is_virtual,
                identity: column.identity,
                collation: column.collation,
                tuning: column.tuning,
                dropped: column.dropped,
            })
        };
        Ok(Table {
            oid: self.oid,
            schema: self.schema,
            name: self.name,
            owner: self.owner,
            columns: self.columns.into_iter().map(column).collect::<Result<_>>()?,
            tree: TreeId(PageNo(self.tree)),
            ledger: self.ledger.map(|tree| TreeId(PageNo(tree))),
            out_of_line: self.out_of_line.map(|tree| TreeId(PageNo(tree))),
            indexes: self.indexes.into_iter().map(|index| index.restored(self.primary_key.as_ref()).into()).collect(),
            primary_key: self.primary_key,
            has_opaque_keys: self.has_opaque_keys,
            key_secret: self.key_secret,
            checks: self.checks,
            foreign_keys: self.foreign_keys,
            row_security: self.row_security,
            triggers: self.triggers,
            disabled_keys: self.disabled_keys,
            inheritance: self.inheritance,
            statistics: None,
            statistics_objects: self.statistics_objects,
            options: self.options,
            privileges: self.privileges,
            type_privileges: self.type_privileges,
            materialized: self.materialized,
            of_type: self.of_type,
            truncations: self.truncations,
            marks: self.marks,
            rewrites: self.rewrites,
            adapted_from: None,
        })
    }
}

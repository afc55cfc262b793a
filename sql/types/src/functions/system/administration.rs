//! Functions that pg_dump and administration tools call: access control lists as text, options, keywords, sizes.

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::functions::framework::define::{int4, numeric, scalar, session, string, unexpected};
use crate::functions::{
    FunctionRows, ScalarFunction, SessionFunction as F, SessionTable, TableBody, TableFunction, ValueContext,
};
use crate::text::keywords::{KeywordKind, is_bare_label, keywords};
use crate::{BaseType, DataType as T, Datum, Numeric, Row};

const TEXTS: T = T::array_of(BaseType::Text);

/// The function for `name[0]`, which pg_dump uses to subscript a name like an array of characters. It cannot be called
/// by name.
pub static NAME_CHARACTER: ScalarFunction =
    scalar("name_character", &[T::NAME, T::INT4], T::INTERNAL_CHAR, |_, args| {
        let position = usize::try_from(int4(&args[1])?).ok();
        let found = position.and_then(|position| string(&args[0]).ok()?.as_bytes().get(position).copied());
        Ok(found.map_or(Datum::Null, |byte| Datum::text(char::from(byte).to_string())))
    });

/// The signatures of the functions that pg_dump and administration tools call.
pub static FUNCTIONS: &[ScalarFunction] = &[
    session(F::Acldefault, &[T::INTERNAL_CHAR, T::OID], TEXTS),
    session(F::Makeaclitem, &[T::OID, T::OID, T::TEXT, T::BOOL], T::TEXT),
    session(F::PgDescribeObject, &[T::OID, T::OID, T::INT4], T::TEXT),
    session(F::PgDropReplicationSlot, &[T::NAME], T::VOID).volatile(),
    session(F::PgReplicationOriginAdvance, &[T::TEXT, T::PG_LSN], T::VOID).volatile(),
    session(F::PgReplicationOriginCreate, &[T::TEXT], T::OID).volatile(),
    session(F::PgReplicationOriginDrop, &[T::TEXT], T::VOID).volatile(),
    session(F::PgReplicationOriginOid, &[T::TEXT], T::OID),
    session(F::PgReplicationOriginProgress, &[T::TEXT, T::BOOL], T::PG_LSN).volatile(),
    session(F::PgReplicationOriginSessionIsSetup, &[], T::BOOL).volatile(),
    session(F::PgReplicationOriginSessionProgress, &[T::BOOL], T::PG_LSN).volatile(),
    session(F::PgReplicationOriginSessionReset, &[], T::VOID).volatile(),
    session(F::PgReplicationOriginSessionSetup, &[T::TEXT], T::VOID).volatile(),
    session(F::PgReplicationOriginXactReset, &[], T::VOID).volatile(),
    session(F::PgReplicationOriginXactSetup, &[T::PG_LSN, T::TIMESTAMPTZ], T::VOID).volatile(),
    session(F::PgEventTriggerTableRewriteOid, &[], T::OID),
    session(F::PgEventTriggerTableRewriteReason, &[], T::INT4),
    session(F::PgExportSnapshot, &[], T::TEXT).volatile(),
    session(F::PgIsWalReplayPaused, &[], T::BOOL).volatile(),
    session(F::PgGetWalReplayPauseState, &[], T::TEXT).volatile(),
    session(F::PgLastXactReplayTimestamp, &[], T::TIMESTAMPTZ).volatile(),
    session(F::PgRelationFilenode, &[T::REGCLASS], T::OID),
    session(F::PgRelationFilepath, &[T::REGCLASS], T::TEXT),
    session(F::PgGetFunctionArgDefault, &[T::OID, T::INT4], T::TEXT),
    session(F::PgGetStatisticsobjdef, &[T::OID], T::TEXT),
    session(F::PgGetStatisticsobjdefExpressions, &[T::OID], TEXTS),
    session(F::PgTablespaceSize, &[T::OID], T::INT8).volatile(),
    session(F::PgTablespaceSize, &[T::NAME], T::INT8).volatile(),
    session(F::PgTsParserIsVisible, &[T::OID], T::BOOL),
    session(F::PgTsDictIsVisible, &[T::OID], T::BOOL),
    session(F::PgTsTemplateIsVisible, &[T::OID], T::BOOL),
    scalar("pg_jit_available", &[], T::BOOL, |_, _| Ok(Datum::Bool(false))).volatile(),
    scalar("pg_wal_lsn_diff", &[T::PG_LSN, T::PG_LSN], T::NUMERIC, |_, args| lsn_difference(args)),
    scalar("-", &[T::PG_LSN, T::PG_LSN], T::NUMERIC, |_, args| lsn_difference(args)).infix(),
    scalar("+", &[T::PG_LSN, T::NUMERIC], T::PG_LSN, |_, args| lsn_moved(&args[0], numeric(&args[1])?, "add NaN to"))
        .infix(),
    scalar("+", &[T::NUMERIC, T::PG_LSN], T::PG_LSN, |_, args| lsn_moved(&args[1], numeric(&args[0])?, "add NaN to"))
        .infix(),
    scalar("-", &[T::PG_LSN, T::NUMERIC], T::PG_LSN, |_, args| {
        lsn_moved(&args[0], &numeric(&args[1])?.neg(), "subtract NaN from")
    })
    .infix(),
    scalar("pg_lsn", &[T::NUMERIC], T::PG_LSN, |_, args| {
        lsn_moved(&Datum::PgLsn(0), numeric(&args[0])?, "convert NaN to")
    }),
    scalar("pg_size_bytes", &[T::TEXT], T::INT8, |_, args| size_bytes(string(&args[0])?).map(Datum::Int8)),
];

/// Adds a number of bytes to an LSN. `of_nan` names the operation in the error for NaN.
fn lsn_moved(lsn: &Datum, bytes: &Numeric, of_nan: &str) -> Result<Datum> {
    let Datum::PgLsn(lsn) = lsn else { return Err(unexpected(lsn)) };
    if bytes.is_nan() {
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, format!("cannot {of_nan} pg_lsn")));
    }
    let moved =
        Numeric::new((*lsn).into(), 0).add(bytes)?.round(0).small().and_then(|(whole, _)| u64::try_from(whole).ok());
    moved.map(Datum::PgLsn).ok_or_else(|| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "pg_lsn out of range"))
}

fn lsn_difference(args: &[Datum]) -> Result<Datum> {
    let [Datum::PgLsn(left), Datum::PgLsn(right)] = args else { return Err(unexpected(&args[0])) };
    Ok(Datum::Numeric(Numeric::new(i128::from(*left) - i128::from(*right), 0)))
}

/// The set-returning functions that pg_dump and administration tools call.
pub static TABLE_FUNCTIONS: &[TableFunction] = &[
    TableFunction {
        name: "pg_identify_object",
        args: &[T::OID, T::OID, T::INT4],
        columns: &[("type", T::TEXT), ("schema", T::TEXT), ("name", T::TEXT), ("identity", T::TEXT)],
        body: TableBody::Session(SessionTable::PgIdentifyObject),
    },
    TableFunction {
        name: "pg_event_trigger_ddl_commands",
        args: &[],
        columns: &[
            ("classid", T::OID),
            ("objid", T::OID),
            ("objsubid", T::INT4),
            ("command_tag", T::TEXT),
            ("object_type", T::TEXT),
            ("schema_name", T::TEXT),
            ("object_identity", T::TEXT),
            ("in_extension", T::BOOL),
            ("command", T::TEXT),
        ],
        body: TableBody::Session(SessionTable::PgEventTriggerDdlCommands),
    },
    TableFunction {
        name: "pg_event_trigger_dropped_objects",
        args: &[],
        columns: &[
            ("classid", T::OID),
            ("objid", T::OID),
            ("objsubid", T::INT4),
            ("original", T::BOOL),
            ("normal", T::BOOL),
            ("is_temporary", T::BOOL),
            ("object_type", T::TEXT),
            ("schema_name", T::TEXT),
            ("object_name", T::TEXT),
            ("object_identity", T::TEXT),
            ("address_names", TEXTS),
            ("address_args", TEXTS),
        ],
        body: TableBody::Session(SessionTable::PgEventTriggerDroppedObjects),
    },
    super::replication::publication_tables(&[T::TEXT]),
    super::replication::publication_tables(&[TEXTS]),
    TableFunction {
        name: "aclexplode",
        args: &[TEXTS],
        columns: &[("grantor", T::OID), ("grantee", T::OID), ("privilege_type", T::TEXT), ("is_grantable", T::BOOL)],
        body: TableBody::Plain(|context, args| rows(explode(context, &args[0]))),
    },
    TableFunction {
        name: "_pg_expandarray",
        args: &[T::new(BaseType::AnyArray)],
        columns: &[("x", T::new(BaseType::AnyElement)), ("n", T::INT4)],
        body: TableBody::Plain(|_, args| {
            let elements = match &args[0] {
                Datum::Array(array) => array.elements.clone(),
                _ => Vec::new(),
            };
            let numbered = elements.into_iter().zip(1i32..);
            Ok(Box::new(numbered.map(|(element, number)| Ok(vec![element, Datum::Int4(number)]))))
        }),
    },
    TableFunction {
        name: "pg_options_to_table",
        args: &[TEXTS],
        columns: &[("option_name", T::TEXT), ("option_value", T::TEXT)],
        body: TableBody::Plain(|_, args| {
            rows(
                texts(&args[0])
                    .map(|option| match option.split_once('=') {
                        Some((name, value)) => Ok(vec![Datum::text(name), Datum::text(value)]),
                        None => Ok(vec![Datum::text(option), Datum::Null]),
                    })
                    .collect(),
            )
        }),
    },
    TableFunction {
        name: "pg_get_keywords",
        args: &[],
        columns: &[
            ("word", T::TEXT),
            ("catcode", T::INTERNAL_CHAR),
            ("barelabel", T::BOOL),
            ("catdesc", T::TEXT),
            ("baredesc", T::TEXT),
        ],
        body: TableBody::Plain(|_, _| {
            Ok(Box::new(keywords().map(|(word, kind)| {
                let (code, description) = match kind {
                    KeywordKind::Unreserved => ("U", "unreserved"),
                    KeywordKind::ColumnName => ("C", "unreserved (cannot be function or type name)"),
                    KeywordKind::FunctionName => ("T", "reserved (can be function or type name)"),
                    KeywordKind::Reserved => ("R", "reserved"),
                };
                let (bare, label) = match is_bare_label(word) {
                    true => (true, "can be bare label"),
                    false => (false, "requires AS"),
                };
                let texts = [word, code, description, label].map(Datum::text);
                let [word, code, description, label] = texts;
                Ok(vec![word, code, Datum::Bool(bare), description, label])
            })))
        }),
    },
];

fn rows(rows: Result<Vec<Row>>) -> Result<FunctionRows> {
    Ok(Box::new(rows?.into_iter().map(Ok)))
}

/// Returns the elements of a text array. A NULL array has none.
fn texts(array: &Datum) -> impl Iterator<Item = &str> {
    let elements = match array {
        Datum::Array(array) => array.elements.as_slice(),
        _ => &[],
    };
    elements.iter().filter_map(|element| string(element).ok())
}

/// Expands ACL items of the form `grantee=letters/grantor` into rows. Each letter is a privilege, and `*` marks a grant
/// option.
fn explode(context: &ValueContext, list: &Datum) -> Result<Vec<Row>> {
    let mut exploded = Vec::new();
    for item in texts(list) {
        let malformed = || {
            let message = format!("malformed access control item: \"{item}\"");
            SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
        };
        let (grantee, rest) = crate::text::split_outside_quotes(item, '=').ok_or_else(malformed)?;
        let (letters, grantor) = rest.split_once('/').ok_or_else(malformed)?;
        let grantee = role_oid(context, grantee)?;
        let grantor = role_oid(context, grantor)?;
        let mut letters = letters.chars().peekable();
        while let Some(letter) = letters.next() {
            let word = privilege_word(letter).ok_or_else(malformed)?;
            let grantable = letters.next_if_eq(&'*').is_some();
            exploded.push(vec![grantor.clone(), grantee.clone(), Datum::text(word), Datum::Bool(grantable)]);
        }
    }
    Ok(exploded)
}

fn role_oid(context: &ValueContext, name: &str) -> Result<Datum> {
    if name.is_empty() {
        return Ok(Datum::Oid(0));
    }
    let name = crate::text::quoted_identifier(name).map_or_else(|| name.to_owned(), |(name, _)| name);
    // A role that has been dropped is shown by its OID.
    Ok(context.object_oid(BaseType::Regrole, &name)?.or_else(|| name.parse().ok()).map_or(Datum::Null, Datum::Oid))
}

fn privilege_word(letter: char) -> Option<&'static str> {
    Some(match letter {
        'a' => "INSERT",
        'r' => "SELECT",
        'w' => "UPDATE",
        'd' => "DELETE",
        'D' => "TRUNCATE",
        'x' => "REFERENCES",
        't' => "TRIGGER",
        'X' => "EXECUTE",
        'U' => "USAGE",
        'C' => "CREATE",
        'T' => "TEMPORARY",
        'c' => "CONNECT",
        's' => "SET",
        'A' => "ALTER SYSTEM",
        'm' => "MAINTAIN",
        _ => return None,
    })
}

/// Parses a size such as `1.5 GB` into a number of bytes.
fn size_bytes(text: &str) -> Result<i64> {
    let invalid = || SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid size: \"{text}\""));
    let trimmed = text.trim();
    let end = trimmed.find(|c: char| !matches!(c, '0'..='9' | '.' | '+' | '-' | 'e' | 'E')).unwrap_or(trimmed.len());
    let (digits, unit) = trimmed.split_at(trimmed[..end].trim_end_matches(['e', 'E']).len());
    let number: Numeric = Numeric::parse(digits).map_err(|_| invalid())?;
    let unit = unit.trim();
    let shift = match unit.to_ascii_lowercase().as_str() {
        "" | "bytes" | "b" => 0,
        "kb" => 10,
        "mb" => 20,
        "gb" => 30,
        "tb" => 40,
        "pb" => 50,
        _ => {
            let hint = "Valid units are \"bytes\", \"B\", \"kB\", \"MB\", \"GB\", \"TB\", and \"PB\".";
            return Err(invalid().with_detail(format!("Invalid size unit: \"{unit}\".")).with_hint(hint));
        }
    };
    let bytes = number.mul(&Numeric::from(1i64 << shift))?.round(0);
    bytes.to_i64().ok_or_else(|| SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "bigint out of range"))
}

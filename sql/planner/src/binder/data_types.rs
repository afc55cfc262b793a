//! Type names → [`DataType`].

use sqlparser::ast::{ArrayElemTypeDef, CharacterLength, DataType as Ast, ExactNumberInfo, ObjectName, TimezoneInfo};

use super::Binder;
use super::names::{fold, split_name};
use crate::catalog::Catalog;
use crate::error::{Result, SqlError, SqlState};
use crate::functions::EvalContext;
use crate::types::{BaseType, DataType, IntervalFields};

impl Binder<'_> {
    /// The type that a type name means, with its modifier.
    pub(super) fn data_type(&mut self, name: &Ast) -> Result<DataType> {
        let found = data_type_of(name, &self.context.eval, self.context.search_path)?;
        if found.custom != 0
            && matches!(name, Ast::Custom(name, _) if name.0.len() > 1)
            && let Some(custom) =
                Catalog::of_types(&self.context.eval).and_then(|catalog| catalog.custom_type(found.custom))
        {
            self.accesses.look_into(custom.schema);
        }
        Ok(found)
    }
}

/// The type that a type name means: a built-in one, or one that users have made.
pub fn data_type_of(name: &Ast, eval: &EvalContext, search_path: &[String]) -> Result<DataType> {
    built_in(name).or_else(|error| match error.state() {
        SqlState::UNDEFINED_OBJECT => {
            let Some(catalog) = Catalog::of_types(eval) else { return Err(error) };
            let schema = match name {
                Ast::Custom(name, _) => split_name(name)?.0,
                _ => None,
            };
            if let Some(schema) = schema.filter(|schema| catalog.schema_oid(schema).is_none()) {
                return Err(SqlError::new(
                    SqlState::INVALID_SCHEMA_NAME,
                    format!("schema \"{schema}\" does not exist"),
                ));
            }
            catalog.type_of_syntax(name, search_path).ok_or(error)
        }
        _ => Err(error),
    })
}

/// How a cast names its column: by the type's own name, without schema.
pub(super) fn column_name(name: &Ast) -> Option<String> {
    if let Ok(found) = built_in(name) {
        return Some(found.bare().element().unwrap_or(found).internal_name());
    }
    match name {
        Ast::Custom(name, _) => split_name(name).ok().map(|(_, name)| name),
        Ast::Array(ArrayElemTypeDef::SquareBracket(element, _)) => column_name(element),
        _ => None,
    }
}

fn built_in(name: &Ast) -> Result<DataType> {
    let plain = |base| Ok(DataType::new(base));
    match name {
        Ast::Bool | Ast::Boolean => plain(BaseType::Bool),
        Ast::SmallInt(None) | Ast::Int2(None) => plain(BaseType::Int2),
        Ast::Int(None) | Ast::Integer(None) | Ast::Int4(None) => plain(BaseType::Int4),
        Ast::BigInt(None) | Ast::Int8(None) => plain(BaseType::Int8),
        Ast::Real | Ast::Float4 => plain(BaseType::Float4),
        Ast::DoublePrecision | Ast::Double(ExactNumberInfo::None) | Ast::Float8 => plain(BaseType::Float8),
        Ast::Float(ExactNumberInfo::None) => plain(BaseType::Float8),
        Ast::Float(ExactNumberInfo::Precision(bits)) => match bits {
            1..=24 => plain(BaseType::Float4),
            25..=53 => plain(BaseType::Float8),
            _ => Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!(
                    "precision for type float must be {}",
                    if *bits == 0 { "at least 1 bit" } else { "less than 54 bits" }
                ),
            )),
        },
        Ast::Numeric(info) | Ast::Decimal(info) | Ast::Dec(info) => numeric(info),
        Ast::Text => plain(BaseType::Text),
        Ast::Varchar(length) | Ast::CharacterVarying(length) | Ast::CharVarying(length) => {
            character(BaseType::Varchar, length.as_ref(), None)
        }
        Ast::Char(length) | Ast::Character(length) => character(BaseType::Bpchar, length.as_ref(), Some(1)),
        Ast::Bytea => plain(BaseType::Bytea),
        Ast::Date => plain(BaseType::Date),
        Ast::Time(precision, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => {
            fraction(BaseType::Time, *precision)
        }
        Ast::Time(precision, _) => fraction(BaseType::Timetz, *precision),
        Ast::Timestamp(precision, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => {
            fraction(BaseType::Timestamp, *precision)
        }
        Ast::Timestamp(precision, _) => fraction(BaseType::Timestamptz, *precision),
        Ast::Interval { fields: None, precision } => interval(None, *precision),
        Ast::Interval { fields: Some(fields), precision } => interval(Some(&fields.to_string()), *precision),
        Ast::Bit(length) => bits(BaseType::Bit, length.or(Some(1))),
        Ast::BitVarying(length) | Ast::VarBit(length) => bits(BaseType::Varbit, *length),
        Ast::Uuid => plain(BaseType::Uuid),
        Ast::JSON => plain(BaseType::Json),
        Ast::JSONB => plain(BaseType::Jsonb),
        Ast::Regclass => plain(BaseType::Regclass),
        Ast::Array(ArrayElemTypeDef::SquareBracket(element, _) | ArrayElemTypeDef::AngleBracket(element)) => {
            Ok(DataType { array: true, ..built_in(element)? })
        }
        Ast::Custom(name, modifiers) => custom(name, modifiers),
        other => Err(SqlError::new(
            SqlState::UNDEFINED_OBJECT,
            format!("type \"{}\" does not exist", other.to_string().to_ascii_lowercase()),
        )),
    }
}

fn numeric(info: &ExactNumberInfo) -> Result<DataType> {
    let (precision, scale) = match info {
        ExactNumberInfo::None => return Ok(DataType::NUMERIC),
        ExactNumberInfo::Precision(precision) => (*precision, 0),
        ExactNumberInfo::PrecisionAndScale(precision, scale) => (*precision, *scale),
    };
    if !(1..=1000).contains(&precision) {
        return Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("NUMERIC precision {precision} must be between 1 and 1000"),
        ));
    }
    if !(-1000..=1000).contains(&scale) {
        return Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("NUMERIC scale {scale} must be between -1000 and 1000"),
        ));
    }
    Ok(DataType::NUMERIC.with_modifier((((precision as i32) << 16) | (scale as i32 & 0x7ff)) + 4))
}

fn character(base: BaseType, length: Option<&CharacterLength>, default: Option<u64>) -> Result<DataType> {
    let length = match length {
        Some(CharacterLength::IntegerLength { length, unit: None }) => Some(*length),
        Some(other) => {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{other}\"")));
        }
        None => default,
    };
    let name = if base == BaseType::Varchar { "varchar" } else { "char" };
    match length {
        None => Ok(DataType::new(base)),
        Some(0) => {
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("length for type {name} must be at least 1")))
        }
        Some(length @ 1..=10_485_760) => Ok(DataType::new(base).with_modifier(length as i32 + 4)),
        Some(_) => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("length for type {name} cannot exceed 10485760"),
        )),
    }
}

fn fraction(base: BaseType, digits: Option<u64>) -> Result<DataType> {
    // Postgres warns above 6 and takes 6.
    Ok(DataType::new(base).with_modifier(digits.map_or(-1, |digits| digits.min(6) as i32)))
}

fn bits(base: BaseType, length: Option<u64>) -> Result<DataType> {
    let bare = DataType::new(base);
    match length {
        None => Ok(bare),
        Some(length) => Ok(bare.with_modifier(bare.modifier_of(&[i32::try_from(length).unwrap_or(i32::MAX)])?)),
    }
}

/// `interval`, with fields as `YEAR TO MONTH` and digits of its seconds.
fn interval(fields: Option<&str>, digits: Option<u64>) -> Result<DataType> {
    let digits = digits.map(|digits| digits.min(6) as i32);
    let modifier = match (fields, digits) {
        (None, None) => return Ok(DataType::INTERVAL),
        (None, Some(digits)) => Some(IntervalFields::digits(digits)),
        (Some(fields), digits) => {
            let (first, last) = fields.split_once(" TO ").map_or((fields, None), |(first, last)| (first, Some(last)));
            IntervalFields::between(first, last, digits)
        }
    };
    let invalid = || SqlError::new(SqlState::SYNTAX_ERROR, "syntax error in the fields of an interval");
    Ok(DataType::INTERVAL.with_modifier(modifier.ok_or_else(invalid)?))
}

fn unknown_type(name: &ObjectName) -> SqlError {
    let parts: Vec<String> = name.0.iter().filter_map(|part| part.as_ident()).map(fold).collect();
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type \"{}\" does not exist", parts.join(".")))
}

fn custom(name: &ObjectName, modifiers: &[String]) -> Result<DataType> {
    let quoted = name.0.last().is_some_and(|part| part.as_ident().is_some_and(|ident| ident.quote_style.is_some()));
    let (schema, mut base) = split_name(name)?;
    // Types of extensions are found in whatever schema these were created.
    let of_extension = matches!(base.trim_start_matches('_'), "citext" | "hstore");
    if !of_extension && schema.as_deref().is_some_and(|schema| schema != "pg_catalog") {
        return Err(unknown_type(name));
    }
    if quoted && base == "char" {
        return Ok(DataType::INTERNAL_CHAR);
    }
    let array = base.starts_with('_');
    if array {
        base.remove(0);
    }
    let number = |at: usize| modifiers.get(at).and_then(|text| text.trim().parse::<u64>().ok());
    let found = match base.as_str() {
        "bool" => DataType::BOOL,
        "int2" => DataType::INT2,
        "int4" | "int" | "integer" => DataType::INT4,
        "int8" => DataType::INT8,
        "float4" => DataType::FLOAT4,
        "float8" => DataType::FLOAT8,
        "numeric" | "decimal" => numeric(&match (number(0), number(1)) {
            (Some(precision), Some(scale)) => ExactNumberInfo::PrecisionAndScale(precision, scale as i64),
            (Some(precision), None) => ExactNumberInfo::Precision(precision),
            _ => ExactNumberInfo::None,
        })?,
        "text" => DataType::TEXT,
        "varchar" | "bpchar" | "char" | "nchar" => {
            let base_type = if base == "varchar" { BaseType::Varchar } else { BaseType::Bpchar };
            let length = number(0).map(|length| CharacterLength::IntegerLength { length, unit: None });
            character(base_type, length.as_ref(), matches!(base.as_str(), "char" | "nchar").then_some(1))?
        }
        "name" => DataType::NAME,
        "bytea" => DataType::BYTEA,
        "date" => DataType::DATE,
        "time" => fraction(BaseType::Time, number(0))?,
        "timestamp" => fraction(BaseType::Timestamp, number(0))?,
        "timestamptz" => fraction(BaseType::Timestamptz, number(0))?,
        "interval" => interval(None, number(0))?,
        "timetz" => fraction(BaseType::Timetz, number(0))?,
        "inet" => DataType::INET,
        "cidr" => DataType::CIDR,
        "macaddr" => DataType::MACADDR,
        "macaddr8" => DataType::MACADDR8,
        "money" => DataType::MONEY,
        "bit" => bits(BaseType::Bit, number(0).or(Some(1)))?,
        "varbit" => bits(BaseType::Varbit, number(0))?,
        "uuid" => DataType::UUID,
        "json" => DataType::JSON,
        "jsonb" => DataType::JSONB,
        "jsonpath" => DataType::JSONPATH,
        "oid" => DataType::OID,
        "tid" => DataType::TID,
        "regclass" => DataType::REGCLASS,
        "regtype" => DataType::REGTYPE,
        "regproc" => DataType::REGPROC,
        "regprocedure" => DataType::REGPROCEDURE,
        "regoper" => DataType::REGOPER,
        "regoperator" => DataType::REGOPERATOR,
        "regnamespace" => DataType::new(BaseType::Regnamespace),
        "regrole" => DataType::new(BaseType::Regrole),
        "xid" | "cid" | "xid8" => DataType::new(BaseType::Xid),
        "int2vector" => DataType::new(BaseType::Int2Vector),
        "oidvector" => DataType::new(BaseType::OidVector),
        "pg_node_tree" => DataType::new(BaseType::PgNodeTree),
        "pg_lsn" => DataType::PG_LSN,
        "record" => DataType::RECORD,
        "void" => DataType::VOID,
        "unknown" => DataType::UNKNOWN,
        "anyarray" => DataType::new(BaseType::AnyArray),
        "citext" => DataType::CITEXT,
        "hstore" => DataType::HSTORE,
        name if name.ends_with("range") && DataType::from_name(name).is_ok() => DataType::from_name(name)?,
        _ => {
            return Err(unknown_type(name));
        }
    };
    if !modifiers.is_empty() && found.modifier < 0 {
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("type modifier is not allowed for type \"{name}\"")));
    }
    Ok(DataType { array, ..found })
}

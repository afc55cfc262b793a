//! `pg_get_object_address` and `pg_get_acl`: the address of a named object, and the privileges at an address.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::view_query::lookup;
use crate::functions::framework::define::{array, int4, oid, scalar, string};
use crate::functions::{EvalContext, FunctionRows, ScalarFunction, SessionFunction, TableFunction};
use crate::text::{parse, quote_identifier};
use crate::{BaseType, DataType as T, Datum, Row};

const TEXTS: T = T::array_of(BaseType::Text);

/// The signature of `pg_get_acl`.
pub static FUNCTIONS: &[ScalarFunction] = &[scalar("pg_get_acl", &[T::OID, T::OID, T::INT4], TEXTS, acl).volatile()];

/// The signature of `pg_get_object_address`.
pub static TABLE_FUNCTIONS: &[TableFunction] = &[TableFunction {
    name: "pg_get_object_address",
    args: &[T::TEXT, TEXTS, TEXTS],
    columns: &[("classid", T::OID), ("objid", T::OID), ("objsubid", T::INT4)],
    open: object_address,
}];

fn acl(context: &EvalContext, args: &[Datum]) -> Result<Datum> {
    let class = context.session.relation_name(oid(&args[0])?).unwrap_or_default();
    let (catalog, column) = match class.trim_start_matches("pg_catalog.") {
        "pg_class" if int4(&args[2])? != 0 => {
            return lookup(context, "pg_attribute", &[("attrelid", &args[1]), ("attnum", &args[2])], "attacl", TEXTS);
        }
        name @ "pg_class" => (name, "relacl"),
        name @ "pg_database" => (name, "datacl"),
        name @ "pg_language" => (name, "lanacl"),
        name @ "pg_namespace" => (name, "nspacl"),
        name @ "pg_parameter_acl" => (name, "paracl"),
        name @ "pg_proc" => (name, "proacl"),
        name @ "pg_tablespace" => (name, "spcacl"),
        name @ "pg_type" => (name, "typacl"),
        "pg_largeobject" | "pg_largeobject_metadata" => ("pg_largeobject_metadata", "lomacl"),
        _ => return Ok(Datum::Null),
    };
    lookup(context, catalog, &[("oid", &args[1])], column, TEXTS)
}

fn object_address(context: &EvalContext, args: &[Datum]) -> Result<FunctionRows> {
    let row = match args.iter().any(Datum::is_null) {
        true => vec![Datum::Null; 3],
        false => Named { context, kind: string(&args[0])?, names: names(&args[1])?, arguments: names(&args[2])? }
            .address()?,
    };
    Ok(Box::new(std::iter::once(Ok(row))))
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn names(list: &Datum) -> Result<Vec<&str>> {
    let names = array(list)?.elements.iter().map(string).collect::<Result<_>>();
    names.map_err(|_| invalid("name or argument lists may not contain nulls"))
}

fn dotted(names: &[&str]) -> String {
    names.iter().map(|name| quote_identifier(name)).collect::<Vec<_>>().join(".")
}

/// The arguments of `pg_get_object_address`.
struct Named<'a> {
    context: &'a EvalContext,
    kind: &'a str,
    names: Vec<&'a str>,
    arguments: Vec<&'a str>,
}

impl Named<'_> {
    /// Finds an object with the input function of `regclass` or one of its relatives.
    fn resolve(&self, name: &str, by: BaseType) -> Result<Datum> {
        parse(name, T::new(by), self.context)
    }

    fn address(&self) -> Result<Row> {
        let Self { context, kind, names, arguments } = self;
        let (last, qualifiers) = names.split_last().ok_or_else(|| invalid("name list length must be at least 1"))?;
        let name = Datum::text(*last);
        let parent = || match qualifiers {
            [] => Err(SqlError::new(SqlState::SYNTAX_ERROR, "must specify relation and object name")),
            _ => self.resolve(&dotted(qualifiers), BaseType::Regclass),
        };
        let column = || match lookup(
            context,
            "pg_attribute",
            &[("attrelid", &parent()?), ("attname", &name)],
            "attnum",
            T::INT4,
        )? {
            Datum::Null => {
                let message = format!("column \"{last}\" of relation \"{}\" does not exist", qualifiers.join("."));
                Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message))
            }
            number => Ok(number),
        };
        let argument = || match arguments[..] {
            [only] => Ok(only),
            _ => Err(invalid("argument list length must be exactly 1")),
        };
        let of_type = |name: &str| self.resolve(name, BaseType::Regtype);
        let row = |catalog: &'static str, keys: &[(&str, &Datum)]| {
            lookup(context, catalog, keys, "oid", T::OID).map(|oid| (catalog, oid))
        };
        let global = |catalog: &'static str, key: &str| match qualifiers {
            [] => row(catalog, &[(key, &name)]),
            _ => Err(invalid("name list length must be exactly 1")),
        };
        let signature = || format!("{}({})", dotted(names), arguments.join(","));
        let (catalog, object) = match *kind {
            "table" | "index" | "sequence" | "view" | "materialized view" => {
                ("pg_class", self.resolve(&dotted(names), BaseType::Regclass)?)
            }
            "table column" => ("pg_class", parent()?),
            "default value" => row("pg_attrdef", &[("adrelid", &parent()?), ("adnum", &column()?)])?,
            "table constraint" => row("pg_constraint", &[("conrelid", &parent()?), ("conname", &name)])?,
            "policy" => row("pg_policy", &[("polrelid", &parent()?), ("polname", &name)])?,
            "rule" => row("pg_rewrite", &[("ev_class", &parent()?), ("rulename", &name)])?,
            "trigger" => row("pg_trigger", &[("tgrelid", &parent()?), ("tgname", &name)])?,
            "type" | "domain constraint" | "cast" if names.len() > 1 => {
                return Err(invalid("name list length must be exactly 1"));
            }
            "type" => ("pg_type", of_type(last)?),
            "domain constraint" => {
                row("pg_constraint", &[("contypid", &of_type(last)?), ("conname", &Datum::text(argument()?))])?
            }
            "cast" => row("pg_cast", &[("castsource", &of_type(last)?), ("casttarget", &of_type(argument()?)?)])?,
            "function" | "procedure" | "aggregate" => ("pg_proc", self.resolve(&signature(), BaseType::Regprocedure)?),
            "operator" => ("pg_operator", self.resolve(&signature(), BaseType::Regoperator)?),
            "text search configuration" => ("pg_ts_config", self.resolve(&dotted(names), BaseType::Regconfig)?),
            "text search dictionary" => ("pg_ts_dict", self.resolve(&dotted(names), BaseType::Regdictionary)?),
            "schema" => ("pg_namespace", self.resolve(&dotted(names), BaseType::Regnamespace)?),
            "role" => ("pg_authid", self.resolve(&dotted(names), BaseType::Regrole)?),
            "access method" => global("pg_am", "amname")?,
            "database" => global("pg_database", "datname")?,
            "event trigger" => global("pg_event_trigger", "evtname")?,
            "extension" => global("pg_extension", "extname")?,
            "language" => global("pg_language", "lanname")?,
            "parameter ACL" => global("pg_parameter_acl", "parname")?,
            "publication" => global("pg_publication", "pubname")?,
            "tablespace" => global("pg_tablespace", "spcname")?,
            _ => return Err(SqlError::unsupported(format!("pg_get_object_address of the object type \"{kind}\""))),
        };
        if object.is_null() {
            return Err(SqlError::new(
                SqlState::UNDEFINED_OBJECT,
                format!("{kind} \"{}\" does not exist", names.join(".")),
            ));
        }
        let class = self.resolve(&format!("pg_catalog.{catalog}"), BaseType::Regclass)?;
        if *kind == "table column" {
            return Ok(vec![class, object, column()?]);
        }
        let address = vec![class, object, Datum::Int4(0)];
        // The name of a relation does not tell its kind.
        if catalog == "pg_class" {
            let identity =
                context.session.call_for_record(SessionFunction::PgIdentifyObjectAsAddress, &address, context)?;
            if identity.is_none_or(|fields| fields[0] != Datum::text(*kind)) {
                let article = if *kind == "index" { "an" } else { "a" };
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{last}\" is not {article} {kind}")));
            }
        }
        Ok(address)
    }
}

//! `pg_get_object_address` and `pg_get_acl`: the address of a named object, and the privileges at an address.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::qualifiers::NameKind;
use alluvium_types::functions::FunctionRows;
use alluvium_types::functions::framework::define::{array, int4, oid, string};
use alluvium_types::text::{ObjectName, parse, quote_identifier};
use alluvium_types::{BaseType, DataType as T, Datum, Row};

use super::view_query::{lookup, select};
use crate::reach::SnapshotContext;

const TEXTS: T = T::array_of(BaseType::Text);

/// The kinds of object that `pg_identify_object` can name, but that PostgreSQL does not look up either.
const WITHOUT_ADDRESS: &[&str] = &[
    "composite type",
    "composite type column",
    "index column",
    "materialized view column",
    "role membership",
    "sequence column",
    "toast table",
    "toast table column",
    "view column",
];

/// Implements `pg_get_acl`.
pub(super) fn acl(context: &SnapshotContext<'_>, args: &[Datum]) -> Result<Datum> {
    let class = context.relation_name(oid(&args[0])?).unwrap_or_default();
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

/// Implements `pg_get_object_address`.
pub(super) fn object_address(context: &SnapshotContext<'_>, args: &[Datum]) -> Result<FunctionRows> {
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
    context: &'a SnapshotContext<'a>,
    kind: &'a str,
    names: Vec<&'a str>,
    arguments: Vec<&'a str>,
}

impl Named<'_> {
    /// Finds an object with the input function of `regclass` or one of its relatives.
    fn resolve(&self, name: &str, by: BaseType) -> Result<Datum> {
        parse(name, T::new(by), self.context)
    }

    /// Returns the OID of another object, whose name has one part.
    fn other(&self, kind: &str, name: &str) -> Result<Datum> {
        Ok(Named { context: self.context, kind, names: vec![name], arguments: Vec::new() }.address()?.swap_remove(1))
    }

    /// Returns the OID of an object in the schema that its name gives, or in the search path. Returns NULL if there is none.
    /// The names of the catalog's columns begin with `prefix`. An operator class or family also has an access `method`.
    fn in_schema(&self, catalog: &str, prefix: &str, names: &[&str], method: Option<&Datum>) -> Result<Datum> {
        if names.is_empty() {
            return Err(invalid("name list length must be at least 2"));
        }
        let parts: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let ObjectName { schema, name } = ObjectName::of_parts(&parts, NameKind::Other, self.context.types())?;
        let mut schemas = self.context.search_path();
        if let Some(schema) = schema {
            self.other("schema", &schema)?;
            self.context.require_schema_usage(&dotted(names))?;
            schemas = vec![schema];
        } else if !schemas.iter().any(|schema| schema == "pg_catalog") {
            schemas.insert(0, "pg_catalog".to_owned());
        }
        let columns = ["name", "namespace", "method"].map(|column| format!("{prefix}{column}"));
        let name = Datum::text(name);
        for schema in schemas {
            let Some(schema) = self.context.object_oid(BaseType::Regnamespace, &schema)?.map(Datum::Oid) else {
                continue;
            };
            let keys: Vec<_> =
                columns.iter().map(String::as_str).zip([&name, &schema].into_iter().chain(method)).collect();
            let found = lookup(self.context, catalog, &keys, "oid", T::OID)?;
            if !found.is_null() {
                return Ok(found);
            }
        }
        Ok(Datum::Null)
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
        let in_schema = |catalog: &'static str, prefix: &str| {
            self.in_schema(catalog, prefix, names, None).map(|oid| (catalog, oid))
        };
        let of_method = |catalog: &'static str, prefix: &str, names: &[&str]| {
            let [method, names @ ..] = names else { return Err(invalid("name list length must be at least 3")) };
            let method = self.other("access method", method)?;
            self.in_schema(catalog, prefix, names, Some(&method)).map(|oid| (catalog, oid))
        };
        let of_family = |catalog: &'static str, columns: [&str; 4]| {
            let [left, right] = arguments[..] else { return Err(invalid("argument list length must be exactly 2")) };
            let (_, family) = of_method("pg_opfamily", "opf", qualifiers)?;
            if family.is_null() {
                return Ok((catalog, family));
            }
            let values = [family, of_type(left)?, of_type(right)?, parse(last, T::INT4, context)?];
            row(catalog, &columns.into_iter().zip(&values).collect::<Vec<_>>())
        };
        let publication = || self.other("publication", argument()?);
        let signature = || format!("{}({})", dotted(names), arguments.join(","));
        let (catalog, object) = match *kind {
            "table" | "index" | "sequence" | "view" | "materialized view" | "foreign table" => {
                ("pg_class", self.resolve(&dotted(names), BaseType::Regclass)?)
            }
            "table column" | "foreign table column" => ("pg_class", parent()?),
            "default value" => row("pg_attrdef", &[("adrelid", &parent()?), ("adnum", &column()?)])?,
            "table constraint" => row("pg_constraint", &[("conrelid", &parent()?), ("conname", &name)])?,
            "policy" => row("pg_policy", &[("polrelid", &parent()?), ("polname", &name)])?,
            "rule" => row("pg_rewrite", &[("ev_class", &parent()?), ("rulename", &name)])?,
            "trigger" => row("pg_trigger", &[("tgrelid", &parent()?), ("tgname", &name)])?,
            "type"
            | "domain constraint"
            | "cast"
            | "schema"
            | "role"
            | "large object"
            | "subscription"
            | "publication namespace"
                if names.len() > 1 =>
            {
                return Err(invalid("name list length must be exactly 1"));
            }
            "type" => ("pg_type", of_type(last)?),
            "domain constraint" => {
                row("pg_constraint", &[("contypid", &of_type(last)?), ("conname", &Datum::text(argument()?))])?
            }
            "cast" => row("pg_cast", &[("castsource", &of_type(last)?), ("casttarget", &of_type(argument()?)?)])?,
            "function" | "procedure" | "aggregate" => ("pg_proc", self.resolve(&signature(), BaseType::Regprocedure)?),
            "operator" if arguments.len() != 2 => return Err(invalid("argument list length must be exactly 2")),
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
            "foreign-data wrapper" => global("pg_foreign_data_wrapper", "fdwname")?,
            "server" => global("pg_foreign_server", "srvname")?,
            "collation" => in_schema("pg_collation", "coll")?,
            "conversion" => in_schema("pg_conversion", "con")?,
            "statistics object" => in_schema("pg_statistic_ext", "stx")?,
            "text search parser" => in_schema("pg_ts_parser", "prs")?,
            "text search template" => in_schema("pg_ts_template", "tmpl")?,
            "operator class" => of_method("pg_opclass", "opc", names)?,
            "operator family" => of_method("pg_opfamily", "opf", names)?,
            "operator of access method" => {
                of_family("pg_amop", ["amopfamily", "amoplefttype", "amoprighttype", "amopstrategy"])?
            }
            "function of access method" => {
                of_family("pg_amproc", ["amprocfamily", "amproclefttype", "amprocrighttype", "amprocnum"])?
            }
            "publication namespace" => row(
                "pg_publication_namespace",
                &[("pnnspid", &self.other("schema", last)?), ("pnpubid", &publication()?)],
            )?,
            "publication relation" => {
                let relation = self.resolve(&dotted(names), BaseType::Regclass)?;
                row("pg_publication_rel", &[("prrelid", &relation), ("prpubid", &publication()?)])?
            }
            "subscription" => {
                let own =
                    Datum::text(context.types().and_then(|catalog| catalog.current_database()).unwrap_or_default());
                let (_, database) = row("pg_database", &[("datname", &own)])?;
                row("pg_subscription", &[("subdbid", &database), ("subname", &name)])?
            }
            "large object" => {
                ("pg_largeobject", row("pg_largeobject_metadata", &[("oid", &parse(last, T::OID, context)?)])?.1)
            }
            "default acl" => {
                let objects = Datum::text(argument()?);
                let role = self.other("role", names[0])?;
                let schema = names.get(1).map_or(Ok(Datum::Oid(0)), |schema| self.other("schema", schema))?;
                row(
                    "pg_default_acl",
                    &[("defaclrole", &role), ("defaclnamespace", &schema), ("defaclobjtype", &objects)],
                )?
            }
            // Objects of these two kinds cannot be created.
            "user mapping" => ("pg_user_mapping", Datum::Null),
            "transform" => ("pg_transform", Datum::Null),
            _ if WITHOUT_ADDRESS.contains(kind) => return Err(invalid(format!("unsupported object type \"{kind}\""))),
            _ => return Err(invalid(format!("unrecognized object type \"{kind}\""))),
        };
        if object.is_null() {
            return Err(SqlError::new(
                SqlState::UNDEFINED_OBJECT,
                format!("{kind} \"{}\" does not exist", names.join(".")),
            ));
        }
        let class = self.resolve(&format!("pg_catalog.{catalog}"), BaseType::Regclass)?;
        if kind.ends_with(" column") {
            return Ok(vec![class, object, column()?]);
        }
        let address = vec![class, object, Datum::Int4(0)];
        // The name of a relation or a routine does not tell its kind.
        if matches!(catalog, "pg_class" | "pg_proc") {
            let arguments = format!("'{}', '{}', 0", oid(&address[0])?, oid(&address[1])?);
            let from = format!("pg_catalog.pg_identify_object_as_address({arguments})");
            let identity = select(context, &[("type", T::TEXT)], &from)?.next().transpose()?;
            let is_of_kind = |kind: &str| identity.as_ref().is_some_and(|fields| fields[0] == Datum::text(kind));
            if !(is_of_kind(kind) || *kind == "function" && is_of_kind("aggregate")) {
                let article = if matches!(*kind, "index" | "aggregate") { "an" } else { "a" };
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{last}\" is not {article} {kind}")));
            }
        }
        Ok(address)
    }
}

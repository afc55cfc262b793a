//! The identity of an object, as `pg_identify_object` and event triggers show it. It depends on no search path.

use alluvium_base::error::Result;
use alluvium_types::text::quote_identifier;
use alluvium_types::{DataType, Datum, Parts};

use super::address::{Address, Found};
use crate::system::derived_oid;
use crate::{Oid, PG_CATALOG_OID, class};

/// The types that SQL spells with keywords, which need no schema.
const KEYWORD_TYPES: [&str; 16] = [
    "bit",
    "bool",
    "bpchar",
    "float4",
    "float8",
    "int2",
    "int4",
    "int8",
    "interval",
    "numeric",
    "time",
    "timestamp",
    "timestamptz",
    "timetz",
    "varbit",
    "varchar",
];

/// The identity of an object, as `pg_identify_object` and event triggers show it. It does not depend on the search
/// path.
#[derive(Clone, Debug, Default)]
pub struct ObjectIdentity {
    /// The kind of object, such as `table column`.
    pub kind: String,
    /// The schema of the object, or of the object that contains it. The session's temporary schema is shown as
    /// `pg_temp`.
    pub schema: Option<String>,
    /// The object's name, if the name and the schema identify the object. For a column, this is the name of its
    /// relation.
    pub name: Option<String>,
    /// The identity as SQL writes it.
    pub text: String,
    /// The column `address_names` of the object's address.
    pub names: Vec<String>,
    /// The column `address_args` of the object's address.
    pub arguments: Vec<String>,
}

fn dotted(names: &[String]) -> String {
    names.iter().map(|name| quote_identifier(name)).collect::<Vec<_>>().join(".")
}

impl ObjectIdentity {
    fn named(kind: &str, schema: Option<String>, name: &str) -> Self {
        let names: Vec<String> = schema.iter().cloned().chain([name.to_owned()]).collect();
        Self {
            kind: kind.to_owned(),
            schema,
            name: Some(name.to_owned()),
            text: dotted(&names),
            names,
            arguments: Vec::new(),
        }
    }

    fn column(mut self, name: &str) -> Self {
        self.names.push(name.to_owned());
        Self { kind: format!("{} column", self.kind), text: dotted(&self.names), ..self }
    }

    /// Returns the object's schema, if the system catalog `of` has a schema column.
    pub fn own_schema(&self, of: Oid) -> Option<&str> {
        self.schema.as_deref().filter(|_| !matches!(of, class::TRIGGER | class::POLICY | class::DEFAULT))
    }
}

impl Address<'_> {
    /// The four columns of `pg_identify_object`, as an array.
    pub(crate) fn identity_columns(&self) -> Result<Datum> {
        let Some(found) = self.identity()? else { return Ok(Datum::Null) };
        let [schema, name] =
            [found.own_schema(self.class), found.name.as_deref()].map(|name| name.map(quote_identifier));
        let fields =
            [Some(found.kind), schema, name, Some(found.text)].map(|field| field.map_or(Datum::Null, Datum::text));
        Ok(Parts::of(fields.into())?.into_list(DataType::TEXT))
    }

    /// The object's identity, if it exists. All names come from `catalog`, so a running DDL statement may ask.
    pub fn identity(&self) -> Result<Option<ObjectIdentity>> {
        let Self { catalog, oid, .. } = *self;
        let types = |of: &[DataType]| of.iter().map(|own| self.of_type(*own).text).collect::<Vec<_>>();
        Ok(match self.class {
            class::RELATION => self.of_relation(oid, self.column),
            class::TYPE => catalog.type_of_oid(oid).map(|found| self.of_type(found)),
            class::DEFAULT => self.of_default(),
            class::PUBLICATION_TABLE | class::PUBLICATION_SCHEMA => self.of_member(),
            class::CONSTRAINT if let Some(found) = self.of_domain_constraint() => Some(found),
            class::FUNCTION if let Some(function) = catalog.function(oid) => {
                let named = ObjectIdentity::named(function.kind.noun(), self.schema(function.schema), &function.name);
                let arguments = types(&function.argument_types());
                let text = format!("{}({})", named.text, arguments.join(","));
                Some(ObjectIdentity { name: None, text, arguments, ..named })
            }
            class::OPERATOR if let Some(operator) = catalog.operator(oid) => {
                let named = ObjectIdentity::named("operator", self.schema(operator.schema), &operator.name);
                let arguments = types(&operator.operands());
                let left = if operator.left.is_none() { "NONE," } else { "" };
                let text =
                    format!("{}.{}({left}{})", dotted(named.schema.as_slice()), operator.name, arguments.join(","));
                Some(ObjectIdentity { name: None, text, arguments, ..named })
            }
            class::CAST if oid >= crate::FIRST_USER_OID => catalog.cast(oid).map(|cast| {
                let names = types(&[cast.source]);
                let arguments = types(&[cast.target]);
                let text = format!("({} AS {})", names[0], arguments[0]);
                ObjectIdentity { kind: "cast".to_owned(), schema: None, name: None, text, names, arguments }
            }),
            _ => self.find(&[])?.map(|found| self.of_other(found)),
        })
    }

    fn schema(&self, oid: Oid) -> Option<String> {
        let name = if self.catalog.is_temporary(oid) { "pg_temp" } else { self.catalog.schema_name(oid)? };
        Some(name.to_owned())
    }

    fn of_relation(&self, oid: Oid, column: i32) -> Option<ObjectIdentity> {
        let (whole, object) = match self.catalog.relation_by_oid(oid) {
            Some(found) => (ObjectIdentity::named(found.kind_name(), self.schema(found.schema()), found.name()), oid),
            None => {
                let found = self.catalog.composite_of_relation(oid)?;
                (ObjectIdentity::named("composite type", self.schema(found.schema), &found.name), found.oid)
            }
        };
        match usize::try_from(column).ok()?.checked_sub(1) {
            Some(at) => Some(whole.column(self.catalog.attribute_name(object, at)?)),
            None => Some(whole),
        }
    }

    fn of_type(&self, of: DataType) -> ObjectIdentity {
        let element = DataType::new(of.base);
        let custom = self.catalog.type_address(of.custom);
        let built_in =
            || (self.catalog.schema_of_builtin(of.extension()).unwrap_or(PG_CATALOG_OID), of.base.info().name);
        let (schema, name) = custom.unwrap_or_else(built_in);
        let mut found = ObjectIdentity::named("type", self.schema(schema), name);
        if custom.is_none() && KEYWORD_TYPES.contains(&name) {
            found.text = element.builtin_name();
        }
        if of.array && !of.is_domain() {
            found.name = Some(format!("_{name}"));
            found.text.push_str("[]");
        }
        ObjectIdentity { names: vec![found.text.clone()], ..found }
    }

    fn of_default(&self) -> Option<ObjectIdentity> {
        let column = self.catalog.owners_of(self.oid).find_map(|owner| {
            let mut positions = self.catalog.attributes(owner)?.into_iter().map(|(at, ..)| at);
            self.of_relation(owner, positions.find(|at| derived_oid(owner, *at as u32) == self.oid)? as i32 + 1)
        })?;
        Some(ObjectIdentity {
            kind: "default value".to_owned(),
            name: None,
            text: format!("for {}", column.text),
            ..column
        })
    }

    fn of_domain_constraint(&self) -> Option<ObjectIdentity> {
        self.catalog.owners_of(self.oid).find_map(|owner| {
            let custom = self.catalog.custom_type(owner)?;
            let (_, name) = custom.domain()?.constraints().find(|(oid, _)| *oid == self.oid)?;
            let domain = self.of_type(custom.data_type());
            let kind = "domain constraint".to_owned();
            let text = format!("{} on {}", quote_identifier(name), domain.text);
            Some(ObjectIdentity { kind, name: None, text, arguments: vec![name.to_owned()], ..domain })
        })
    }

    fn of_member(&self) -> Option<ObjectIdentity> {
        let member = self.catalog.publication_member(self.oid)?;
        let publication = self.catalog.publication(member.publication)?.name.clone();
        let (kind, names) = match member.is_schema {
            true => ("publication namespace", vec![self.schema(member.object)?]),
            false => ("publication relation", self.of_relation(member.object, 0)?.names),
        };
        let text = format!("{} in publication {publication}", dotted(&names));
        Some(ObjectIdentity {
            kind: kind.to_owned(),
            schema: None,
            name: None,
            text,
            names,
            arguments: vec![publication],
        })
    }

    fn of_other(&self, Found { kind, schema, name, shown, within }: Found) -> ObjectIdentity {
        let schema = schema.and_then(|oid| self.schema(oid));
        if let Some(relation) = within {
            let kind = if self.class == class::CONSTRAINT { "table constraint" } else { kind };
            let mut part = ObjectIdentity::named(kind, schema, relation.name());
            part.text = format!("{} on {}", quote_identifier(&shown), part.text);
            part.names.push(shown);
            part.schema.take_if(|_| self.class == class::REWRITE);
            return ObjectIdentity { name: None, ..part };
        }
        match name {
            Some(name) if !matches!(self.class, class::OPERATOR_CLASS | class::OPERATOR_FAMILY) => {
                ObjectIdentity::named(kind, schema, &name)
            }
            name => ObjectIdentity { kind: kind.to_owned(), schema, name, text: shown, ..ObjectIdentity::default() },
        }
    }
}

//! The identity of an object, as `pg_identify_object` and event triggers show it. It depends on no search path.

use alluvium_base::error::Result;
use alluvium_types::text::quote_identifier;
use alluvium_types::{DataType, Datum, Row};

use super::address::{Address, DefaultAcl, Found};
use crate::system::{
    ListedClass, builtin_operator, cast_types, derived_oid, extension_function, function_argument_types,
    function_noun_and_name,
};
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

    fn with_arguments(self, arguments: Vec<String>) -> Self {
        Self { name: None, text: format!("{}({})", self.text, arguments.join(",")), arguments, ..self }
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
    pub fn identity_columns(&self) -> Result<Option<Row>> {
        let Some(found) = self.identity()? else { return Ok(None) };
        let [schema, name] =
            [found.own_schema(self.class), found.name.as_deref()].map(|name| name.map(quote_identifier));
        let fields =
            [Some(found.kind), schema, name, Some(found.text)].map(|field| field.map_or(Datum::Null, Datum::text));
        Ok(Some(fields.into()))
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
                Some(named.with_arguments(types(&function.argument_types())))
            }
            class::FUNCTION
                if let Some(((kind, name), args)) = function_noun_and_name(oid).zip(function_argument_types(oid)) =>
            {
                let schema = catalog.schema_of_builtin(extension_function(oid).map(|(.., extension)| extension));
                schema.map(|schema| ObjectIdentity::named(kind, self.schema(schema), name).with_arguments(types(&args)))
            }
            class::OPERATOR if let Some(operator) = catalog.operator(oid) => {
                Some(self.of_operator(operator.schema, &operator.name, types(&operator.operands())))
            }
            class::OPERATOR if let Some(operator) = builtin_operator(oid) => {
                let schema = self.find(&[])?.and_then(|found| found.schema);
                schema.map(|schema| self.of_operator(schema, operator.name, types(operator.args)))
            }
            class::DEFAULT_ACL => self.default_acl().map(|DefaultAcl { role, schema, letter, objects }| {
                let within =
                    schema.map(|schema| format!(" in schema {}", quote_identifier(schema))).unwrap_or_default();
                ObjectIdentity {
                    kind: "default acl".to_owned(),
                    text: format!("for role {}{within} on {objects}", quote_identifier(role)),
                    names: [role].into_iter().chain(schema).map(str::to_owned).collect(),
                    arguments: vec![letter.to_owned()],
                    ..ObjectIdentity::default()
                }
            }),
            class::CAST => cast_types(catalog, oid).map(|(source, target)| {
                let names = types(&[source]);
                let arguments = types(&[target]);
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

    fn of_operator(&self, schema: Oid, symbol: &str, arguments: Vec<String>) -> ObjectIdentity {
        let named = ObjectIdentity::named("operator", self.schema(schema), symbol);
        let left = if arguments.len() == 1 { "NONE," } else { "" };
        let text = format!("{}.{symbol}({left}{})", dotted(named.schema.as_slice()), arguments.join(","));
        ObjectIdentity { name: None, text, arguments, ..named }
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
        let Some(name) = name else {
            let names = Vec::from_iter((self.class == class::PARAMETER_ACL).then(|| shown.clone()));
            return ObjectIdentity { kind: kind.to_owned(), schema, text: shown, names, ..ObjectIdentity::default() };
        };
        let mut named = ObjectIdentity::named(kind, schema, &name);
        if let Some((_, found)) = ListedClass::find(self.class, self.oid) {
            named.text = format!("{} USING {}", named.text, found.method.name());
            named.names.insert(0, found.method.name().to_owned());
        }
        named
    }
}

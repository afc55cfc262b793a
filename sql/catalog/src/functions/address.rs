//! `pg_describe_object`: the object that a row of `pg_depend` refers to, in words.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_types::functions::{EvalContext, FunctionRef};
use alluvium_types::text::{quote_identifier, type_of_oid};
use alluvium_types::text_search::dictionary::Template;
use alluvium_types::text_search::objects::PARSER_OID;

use crate::security::acl::Securable;
use crate::system::{LANGUAGES, ListedClass, TABLESPACES, cast_types, derived_oid};
use crate::{Catalog, Oid, Relation, class};

/// The catalog table, OID and column number of an object.
pub struct Address<'a> {
    pub catalog: &'a Catalog,
    pub eval: &'a EvalContext,
    pub class: Oid,
    pub oid: Oid,
    pub column: i32,
}

/// The result of a successful lookup of an object's address.
pub(super) struct Found {
    pub kind: &'static str,
    pub schema: Option<Oid>,
    /// The object's name, if the name and the schema identify the object.
    pub name: Option<String>,
    /// The object's name as it is displayed under the search path.
    pub shown: String,
    /// The relation that the object is a part of.
    pub within: Option<Relation>,
}

impl Found {
    fn named(kind: &'static str, schema: Option<Oid>, name: &str) -> Self {
        Self { kind, schema, name: Some(name.to_owned()), shown: name.to_owned(), within: None }
    }

    /// An object that has no name of its own within a schema.
    fn unnamed(kind: &'static str, schema: Option<Oid>, shown: String) -> Self {
        Self { kind, schema, name: None, shown, within: None }
    }

    fn part(kind: &'static str, name: &str, of: Relation) -> Self {
        Self { kind, schema: Some(of.schema()), name: None, shown: name.to_owned(), within: Some(of) }
    }
}

/// The names in a row of `pg_default_acl`.
pub(super) struct DefaultAcl<'a> {
    pub role: &'a str,
    pub schema: Option<&'a str>,
    /// The kind of object as `defaclobjtype` shows it.
    pub letter: &'static str,
    /// The kind of object as ALTER DEFAULT PRIVILEGES names it.
    pub objects: &'static str,
}

impl Address<'_> {
    pub(super) fn default_acl(&self) -> Option<DefaultAcl<'_>> {
        self.catalog.roles().find_map(|role| {
            let (_, found) = (0..).zip(&role.default_privileges).find(|(number, defaults)| {
                derived_oid(role.oid, *number) == self.oid && defaults.database == self.catalog.database_oid()
            })?;
            let (letter, objects) = match found.kind {
                Securable::Sequence => ("S", "sequences"),
                Securable::Schema => ("n", "schemas"),
                Securable::Function => ("f", "functions"),
                Securable::Type => ("T", "types"),
                Securable::LargeObject => ("L", "large objects"),
                _ => ("r", "tables"),
            };
            Some(DefaultAcl { role: &role.name, schema: self.catalog.schema_name(found.schema), letter, objects })
        })
    }

    pub(super) fn find(&self, path: &[String]) -> Result<Option<Found>> {
        let Self { catalog, oid, .. } = *self;
        let tables = || catalog.owners_of(oid).filter_map(move |owner| catalog.table(owner));
        let part_of_table = |kind, name: &dyn Fn(&crate::Table) -> Option<String>| {
            tables().find_map(|table| Some(Found::part(kind, &name(table)?, Relation::Table(Arc::clone(table)))))
        };
        Ok(match self.class {
            class::RELATION if let Some(found) = catalog.composite_of_relation(oid) => self.composite(found.oid, path),
            class::RELATION if self.column != 0 => catalog.relation_by_oid(oid).and_then(|relation| {
                let name = catalog.attribute_name(oid, usize::try_from(self.column - 1).ok()?)?;
                Some(Found::part("column", name, relation))
            }),
            class::RELATION => catalog.relation_by_oid(oid).and_then(|relation| {
                let named = Found::named(relation.kind_name(), Some(relation.schema()), relation.name());
                Some(Found { shown: catalog.relation_name(oid, path)?, ..named })
            }),
            class::TYPE => type_of_oid(oid, self.eval).map(|found| {
                let schema = catalog.type_address(found.custom).map_or(crate::PG_CATALOG_OID, |(schema, _)| schema);
                let own = catalog
                    .custom_type_name(found.custom, path)
                    .map(|name| if found.array { name + "[]" } else { name });
                let shown = own.unwrap_or_else(|| found.name(self.eval));
                Found { shown, ..Found::named("type", Some(schema), &found.internal_name(self.eval)) }
            }),
            class::FUNCTION => catalog.function_signature(oid, path).map(|shown| {
                let own = catalog.function(oid);
                let schema = own.map_or(crate::PG_CATALOG_OID, |function| function.schema);
                let is_core = own.is_none() && crate::system::extension_function(oid).is_none();
                let shown = if is_core && path.is_empty() { format!("pg_catalog.{shown}") } else { shown };
                Found {
                    kind: own.map_or("function", |function| function.kind.noun()),
                    schema: Some(schema),
                    name: None,
                    shown,
                    within: None,
                }
            }),
            class::CONSTRAINT => part_of_table("constraint", &|table| {
                let key = table.primary_key.iter().map(|key| (key.constraint_oid, &key.name));
                let indexes = table
                    .indexes
                    .iter()
                    .filter(|index| index.constraint)
                    .map(|index| (index.constraint_oid, &index.name));
                let checks = table.checks.iter().map(|check| (check.oid, &check.name));
                let checks = checks.chain(table.not_nulls().map(|(_, own)| (own.oid, &own.name)));
                let checks =
                    checks.chain(table.triggers.iter().filter_map(|own| Some((own.constraint?.oid, &own.name))));
                let mut all =
                    key.chain(indexes).chain(checks).chain(table.foreign_keys.iter().map(|key| (key.oid, &key.name)));
                all.find(|(own, _)| *own == oid).map(|(_, name)| name.clone())
            })
            .or_else(|| {
                catalog.owners_of(oid).filter_map(|owner| catalog.custom_type(owner)).find_map(|custom| {
                    let (_, name) = custom.domain()?.constraints().find(|(own, _)| *own == oid)?;
                    Some(Found::unnamed("constraint", Some(custom.schema), name.to_owned()))
                })
            }),
            class::REWRITE => catalog
                .relations_owning(oid)
                .find(|view| view.definition().is_some() && derived_oid(view.oid(), 0) == oid)
                .map(|view| Found::part("rule", "_RETURN", view)),
            class::DEFAULT => {
                let tables = tables().map(|table| (table.oid, table.columns.len()));
                let views = catalog.owners_of(oid).filter_map(|owner| catalog.view(owner));
                let views = views.flat_map(|view| view.defaults.iter().map(|(at, _)| (view.oid, at + 1)));
                let mut columns = tables.chain(views).flat_map(|(of, count)| (0..count).map(move |at| (of, at)));
                let column = columns.find(|(of, at)| derived_oid(*of, *at as u32) == oid);
                let column =
                    column.map(|(oid, at)| Address { class: class::RELATION, oid, column: at as i32 + 1, ..*self });
                let shown = column.map(|column| column.description(path)).transpose()?.flatten();
                shown.map(|column| Found::unnamed("default value", None, format!("for {column}")))
            }
            class::CAST => cast_types(catalog, oid).map(|(source, target)| {
                Found::unnamed("cast", None, format!("from {} to {}", source.name(self.eval), target.name(self.eval)))
            }),
            class::TRIGGER => catalog.relations_owning(oid).find_map(|relation| {
                let name = relation.triggers().iter().find(|trigger| trigger.oid == oid)?.name.clone();
                Some(Found::part("trigger", &name, relation))
            }),
            class::POLICY => part_of_table("policy", &|table| {
                table.row_security.policies.iter().find(|policy| policy.oid == oid).map(|policy| policy.name.clone())
            }),
            class::TEXT_SEARCH_CONFIGURATION | class::TEXT_SEARCH_DICTIONARY => {
                let found = catalog.any_text_search_object(oid);
                found.filter(|object| crate::text_search_class(object.kind()) == self.class).map(|object| Found {
                    shown: catalog.text_search_name(object, path),
                    ..Found::named(object.kind().noun(), Some(object.schema), &object.name)
                })
            }
            class::COLLATION => catalog.collation(oid).map(|found| Found {
                shown: catalog.collation_name(oid, path).unwrap_or_default(),
                ..Found::named("collation", Some(found.schema), &found.name)
            }),
            class::STATISTICS => catalog.statistics_object(oid).map(|(_, found)| Found {
                shown: catalog.statistics_object_name(found, path),
                ..Found::named("statistics object", Some(found.schema), &found.name)
            }),
            class::TEXT_SEARCH_TEMPLATE => {
                Template::ALL.into_iter().find(|template| *template as Oid == oid).and_then(|template| {
                    Some(Found::named(
                        "text search template",
                        Some(catalog.template_schema(template)?),
                        template.name(),
                    ))
                })
            }
            class::OPERATOR_CLASS | class::OPERATOR_FAMILY => self.operator_class(path),
            class::ACCESS_METHOD => {
                let method = crate::IndexMethod::ALL.into_iter().find(|method| method.oid() == oid);
                let method = method.filter(|method| catalog.schema_of_builtin(method.extension()).is_some());
                method.map(|method| Found::named("access method", None, method.name()))
            }
            class::OPERATOR => self.operator(path),
            class::SCHEMA => catalog.schema_name(oid).map(|name| Found::named("schema", None, name)),
            class::EVENT_TRIGGER => {
                catalog.event_trigger(oid).map(|found| Found::named("event trigger", None, &found.name))
            }
            class::PUBLICATION => catalog.publication(oid).map(|found| Found::named("publication", None, &found.name)),
            class::SUBSCRIPTION => {
                catalog.subscription(oid).map(|found| Found::named("subscription", None, &found.name))
            }
            class::PUBLICATION_TABLE | class::PUBLICATION_SCHEMA => {
                catalog.publication_member(oid).and_then(|member| {
                    let (kind, object) = match member.is_schema {
                        true => ("publication namespace", catalog.schema_name(member.object)?.to_owned()),
                        false => ("publication relation", catalog.relation_name(member.object, path)?),
                    };
                    let shown = format!("{object} in publication {}", catalog.publication(member.publication)?.name);
                    Some(Found::unnamed(kind, None, shown))
                })
            }
            class::PARAMETER_ACL => {
                catalog.parameter_acl(oid).map(|acl| Found::unnamed("parameter ACL", None, acl.name.clone()))
            }
            class::LANGUAGE => {
                LANGUAGES.iter().find(|(own, ..)| *own == oid).map(|(_, name, ..)| Found::named("language", None, name))
            }
            class::TABLESPACE => {
                TABLESPACES.iter().find(|(own, _)| *own == oid).map(|(_, name)| Found::named("tablespace", None, name))
            }
            class::TEXT_SEARCH_PARSER => (oid == PARSER_OID).then(|| Found {
                shown: "\"default\"".to_owned(),
                ..Found::named("text search parser", Some(crate::PG_CATALOG_OID), "default")
            }),
            class::DEFAULT_ACL => self.default_acl().map(|DefaultAcl { role, schema, objects, .. }| {
                let objects = if objects == "tables" { "relations" } else { objects };
                let within = schema.map(|schema| format!(" in schema {schema}")).unwrap_or_default();
                Found::unnamed("default privileges", None, format!("on new {objects} belonging to role {role}{within}"))
            }),
            class::ROLE => catalog.role(oid).map(|role| Found::named("role", None, &role.name)),
            class::MEMBERSHIP => self.membership(),
            class::DATABASE => catalog.database(oid).map(|database| Found::named("database", None, &database.name)),
            class::EXTENSION => {
                catalog.extension(oid).map(|extension| Found::named("extension", None, &extension.name))
            }
            other => {
                let table = catalog.relation_name(other, path).unwrap_or_else(|| other.to_string());
                return Err(SqlError::unsupported(format!("describing an object of the catalog {table}")));
            }
        })
    }

    /// Describes the relation of a composite type, or one of its columns.
    fn composite(&self, of_type: Oid, path: &[String]) -> Option<Found> {
        let name = self.catalog.custom_type_name(of_type, path)?;
        let Some(at) = usize::try_from(self.column).ok()?.checked_sub(1) else {
            return Some(Found::unnamed("composite type", None, name));
        };
        let column = self.catalog.attribute_name(of_type, at)?;
        Some(Found::unnamed("column", None, format!("{column} of composite type {name}")))
    }

    /// Puts the schema before the name of an extension's object, if that schema is not in the search path.
    fn qualified(&self, name: String, extension: Option<&str>, path: &[String]) -> String {
        match extension.and_then(|extension| self.catalog.extension_qualifier(extension, path)) {
            Some(schema) => format!("{}.{name}", quote_identifier(schema)),
            None => name,
        }
    }

    fn operator(&self, path: &[String]) -> Option<Found> {
        let shown = self.catalog.operator_name(self.oid, true, path)?;
        if let Some(own) = self.catalog.operator(self.oid) {
            return Some(Found::unnamed("operator", Some(own.schema), shown));
        }
        let extension = FunctionRef::builtin(crate::system::builtin_operator(self.oid)?).extension();
        Some(Found::unnamed(
            "operator",
            self.catalog.schema_of_builtin(extension),
            self.qualified(shown, extension, path),
        ))
    }

    /// Describes an operator class or an operator family.
    fn operator_class(&self, path: &[String]) -> Option<Found> {
        let (name, found) = ListedClass::find(self.class, self.oid)?;
        let kind = if self.class == class::OPERATOR_CLASS { "operator class" } else { "operator family" };
        let shown = self.qualified(format!("{name} for access method {}", found.method.name()), found.extension, path);
        Some(Found { shown, ..Found::named(kind, Some(self.catalog.schema_of_builtin(found.extension)?), name) })
    }

    fn membership(&self) -> Option<Found> {
        self.catalog.roles().find_map(|member| {
            let granted = member.member_of.iter().find(|own| own.oid == self.oid)?.role;
            let shown = format!("membership of role {} in role {}", member.name, self.catalog.role(granted)?.name);
            Some(Found::unnamed("role membership", None, shown))
        })
    }

    /// Implements `pg_describe_object`.
    pub fn description(&self, path: &[String]) -> Result<Option<String>> {
        Ok(self.find(path)?.map(|found| {
            let kind = match self.class {
                class::FUNCTION => "function",
                class::MEMBERSHIP => return found.shown,
                class::PARAMETER_ACL => "parameter",
                class::PUBLICATION_TABLE => "publication of table",
                class::PUBLICATION_SCHEMA => "publication of schema",
                _ => found.kind,
            };
            let own = format!("{kind} {}", found.shown);
            let Some(relation) = found.within else { return own };
            let name = self.catalog.relation_name(relation.oid(), path).unwrap_or_default();
            format!("{own} {} {} {name}", if found.kind == "column" { "of" } else { "on" }, relation.kind_name())
        }))
    }
}

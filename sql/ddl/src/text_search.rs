//! CREATE, ALTER and DROP of text search configurations and dictionaries.

use std::collections::BTreeSet;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::{self, Object};
use alluvium_catalog::{Dependent, Extension, Oid, text_search_class};
use alluvium_syntax::ast::{
    self, AlterTextSearch, CreateTextSearch, Definition, DefinitionValue, Ident, ObjectAction, ObjectKind,
    TextSearchAction,
};
use alluvium_types::text_search::dictionary::{Dictionary, Template};
use alluvium_types::text_search::objects::{
    Mappings, TextSearchDefinition, TextSearchKind, TextSearchObject, built_in_by_oid,
};
use alluvium_types::text_search::parser::TOKEN_TYPES;

use super::drop::{Target, missing};
use super::transaction::{DdlTransaction, QualifiedName, qualified};

fn kind_of(kind: ObjectKind) -> TextSearchKind {
    if kind == ObjectKind::TextSearchDictionary { TextSearchKind::Dictionary } else { TextSearchKind::Configuration }
}

fn undefined(message: String) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, message)
}

fn syntax_error(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

/// CREATE TEXT SEARCH CONFIGURATION and DICTIONARY.
pub(super) fn create(work: &mut DdlTransaction<'_>, statement: &CreateTextSearch) -> Result<()> {
    let kind = kind_of(statement.kind);
    let name = qualified(&statement.name, work)?;
    let schema = work.creation_schema(&name)?;
    let definition = match kind {
        TextSearchKind::Configuration => TextSearchDefinition::Configuration(first_mappings(work, &statement.options)?),
        TextSearchKind::Dictionary => TextSearchDefinition::Dictionary(new_dictionary(work, &statement.options)?),
    };
    let oid = work.allocate_oid()?;
    let owner = work.context.creator;
    work.put_under_new_name(TextSearchObject { oid, schema, name: name.name, owner, definition, extension: None })
}

/// Creates the dictionary of the extension `unaccent`.
pub(super) fn create_unaccent(work: &mut DdlTransaction<'_>, extension: &Extension, owner: Oid) -> Result<()> {
    let options = vec![("rules".to_owned(), "unaccent".to_owned())];
    work.put_under_new_name(TextSearchObject {
        oid: work.allocate_oid()?,
        schema: extension.schema,
        name: extension.name.clone(),
        owner,
        definition: TextSearchDefinition::Dictionary(Dictionary::new(Template::Unaccent, options)),
        extension: Some(extension.oid),
    })
}

pub(super) fn text_value(option: &Definition) -> Result<String> {
    match &option.value {
        Some(DefinitionValue::Name(name)) => Ok(name.name.dotted()),
        Some(DefinitionValue::Operator(name)) => Ok(name.0.dotted()),
        // A word list is usually the content of a file. Its byte order mark would become a part of the first word.
        Some(DefinitionValue::Literal(value)) => {
            Ok(super::tables::options::literal_text(value).trim_start_matches('\u{FEFF}').to_owned())
        }
        None => Err(syntax_error(format!("{} requires a parameter", option.name.name))),
    }
}

fn name_value(work: &DdlTransaction<'_>, option: &Definition) -> Result<QualifiedName> {
    match &option.value {
        Some(DefinitionValue::Name(name)) => qualified(&name.name, work),
        _ => Ok(QualifiedName { schema: None, name: text_value(option)? }),
    }
}

/// The mappings of a new configuration: none with PARSER, those of another with COPY.
fn first_mappings(work: &mut DdlTransaction<'_>, options: &[Definition]) -> Result<Mappings> {
    let mut has_parser = false;
    let mut copied = None;
    for option in options {
        match option.name.name.as_str() {
            "parser" => {
                let name = name_value(work, option)?.to_string();
                if !matches!(name.as_str(), "default" | "pg_catalog.default") {
                    return Err(undefined(format!("text search parser \"{name}\" does not exist")));
                }
                has_parser = true;
            }
            "copy" => {
                let name = name_value(work, option)?;
                let source = work.lock_text_search(TextSearchKind::Configuration, &name, TableLockMode::AccessShare)?;
                copied = source.mappings().cloned();
            }
            other => {
                return Err(syntax_error(format!("text search configuration parameter \"{other}\" not recognized")));
            }
        }
    }
    if has_parser && copied.is_some() {
        return Err(syntax_error("cannot specify both PARSER and COPY options"));
    }
    Ok(copied.unwrap_or_default())
}

fn new_dictionary(work: &DdlTransaction<'_>, given: &[Definition]) -> Result<Dictionary> {
    let mut template = None;
    let mut options = Vec::new();
    for option in given {
        match option.name.name.as_str() {
            "template" => template = Some(find_template(work, &name_value(work, option)?)?),
            name => options.push((name.to_owned(), text_value(option)?)),
        }
    }
    let required = || SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, "text search template is required");
    let dictionary = Dictionary::new(template.ok_or_else(required)?, options);
    dictionary.validate()?;
    Ok(dictionary)
}

fn find_template(work: &DdlTransaction<'_>, name: &QualifiedName) -> Result<Template> {
    if matches!(name.name.as_str(), "ispell" | "thesaurus") {
        return Err(SqlError::unsupported(format!("the text search template \"{}\"", name.name)));
    }
    let is_searched = |template: &Template| {
        let mut schemas = work.catalog.searched_schemas(name.schema.as_deref(), work.context.search_path);
        schemas.any(|schema| Some(schema) == work.catalog.template_schema(*template))
    };
    let found = Template::ALL.into_iter().find(|template| template.name() == name.name && is_searched(template));
    found.ok_or_else(|| undefined(format!("text search template \"{name}\" does not exist")))
}

/// Executes ALTER TEXT SEARCH to change a configuration's mappings or a dictionary's options.
pub(super) fn alter(work: &mut DdlTransaction<'_>, statement: &AlterTextSearch) -> Result<()> {
    let mut object = work.lock_own_text_search(statement.kind, &statement.name)?;
    let is_changed = match (&mut object.definition, &statement.action) {
        (TextSearchDefinition::Dictionary(dictionary), TextSearchAction::Options(given)) => {
            let mut options = dictionary.options().to_vec();
            for option in given {
                options.retain(|(name, _)| *name != option.name.name);
                if option.value.is_some() {
                    options.push((option.name.name.clone(), text_value(option)?));
                }
            }
            let is_changed = BTreeSet::from_iter(&options) != BTreeSet::from_iter(dictionary.options());
            *dictionary = Dictionary::new(dictionary.template, options);
            dictionary.validate()?;
            is_changed
        }
        (TextSearchDefinition::Configuration(mappings), action) => {
            let before = mappings.clone();
            change_mappings(work, mappings, action)?;
            *mappings != before
        }
        (_, action) => return Err(SqlError::internal(format!("unexpected action for a dictionary: {action:?}"))),
    };
    if is_changed {
        warn_of_stored_lexemes(work, object.oid);
    }
    work.put(Object::TextSearch(object))
}

/// Sets the options from the comment of a dictionary. If they name a template, they replace its whole definition.
pub(super) fn restore_options(
    work: &mut DdlTransaction<'_>,
    name: &ast::QualifiedName,
    options: Vec<Definition>,
) -> Result<()> {
    let kind = ObjectKind::TextSearchDictionary;
    if options.iter().all(|option| option.name.name != "template") {
        return alter(work, &AlterTextSearch { kind, name: name.clone(), action: TextSearchAction::Options(options) });
    }
    let old = work.lock_own_text_search(kind, name)?;
    let definition = TextSearchDefinition::Dictionary(new_dictionary(work, &options)?);
    warn_of_stored_lexemes(work, old.oid);
    work.put(Object::TextSearch(TextSearchObject { definition, ..old }))
}

/// Sends a warning for each index and generated column that has been computed with a changed dictionary or configuration.
/// Searches can miss rows until these objects are computed again.
fn warn_of_stored_lexemes(work: &DdlTransaction<'_>, changed: Oid) {
    let configurations = work.catalog.text_search_objects().filter(|object| object.uses(changed));
    let mut pending: Vec<Oid> = configurations.map(|object| object.oid).chain([changed]).collect();
    let mut visited = BTreeSet::new();
    let mut remedies = BTreeSet::new();
    while let Some(oid) = pending.pop() {
        for dependent in work.catalog.dependents_on_object(oid) {
            match dependent {
                Dependent::Index(table, index) => {
                    remedies.insert(format!("{} needs REINDEX", work.describe(Target::Index(table, index))));
                }
                Dependent::Generated(table, column) => {
                    remedies.insert(format!("{} needs to be recomputed", work.describe(Target::Column(table, column))));
                }
                Dependent::Function(user) | Dependent::Operator(user) | Dependent::Cast(user)
                    if visited.insert(user) =>
                {
                    pending.push(user)
                }
                _ => {}
            }
        }
    }
    for remedy in remedies {
        work.warning(format!("{remedy} because {} has changed", work.describe_text_search(changed)));
    }
}

/// The numbers and names of some types of tokens, each once.
fn token_types(names: &[Ident]) -> Result<Vec<(u8, &'static str)>> {
    let mut found = Vec::new();
    for Ident { name, .. } in names {
        let unknown =
            || SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("token type \"{name}\" does not exist"));
        let (kind, alias, _) = TOKEN_TYPES.iter().find(|(_, alias, _)| alias == name).ok_or_else(unknown)?;
        if !found.contains(&(kind.id(), *alias)) {
            found.push((kind.id(), *alias));
        }
    }
    Ok(found)
}

fn change_mappings(work: &mut DdlTransaction<'_>, mappings: &mut Mappings, action: &TextSearchAction) -> Result<()> {
    let mut dictionary = |name: &ast::QualifiedName| -> Result<Oid> {
        let name = qualified(name, work)?;
        Ok(work.lock_text_search(TextSearchKind::Dictionary, &name, TableLockMode::AccessShare)?.oid)
    };
    match action {
        TextSearchAction::Map { alters, tokens, dictionaries } => {
            let tokens = token_types(tokens)?;
            let dictionaries = dictionaries.iter().map(dictionary).collect::<Result<Vec<_>>>()?;
            for (token, _) in tokens {
                if mappings.insert(token, dictionaries.clone()).is_some() && !alters {
                    let message = "duplicate key value violates unique constraint \"pg_ts_config_map_index\"";
                    return Err(SqlError::new(SqlState::UNIQUE_VIOLATION, message));
                }
            }
        }
        TextSearchAction::Replace { tokens, old, new } => {
            let tokens = token_types(tokens)?;
            let old = dictionary(old)?;
            let new = dictionary(new)?;
            let is_chosen = |token: u8| tokens.is_empty() || tokens.iter().any(|(chosen, _)| *chosen == token);
            let chosen = mappings.iter_mut().filter(|(token, _)| is_chosen(**token)).flat_map(|(_, listed)| listed);
            chosen.filter(|listed| **listed == old).for_each(|listed| *listed = new);
        }
        TextSearchAction::Unmap { if_exists, tokens } => {
            for (token, name) in token_types(tokens)? {
                if mappings.remove(&token).is_none() {
                    missing(work, *if_exists, SqlState::UNDEFINED_OBJECT, "mapping for token type", name)?;
                }
            }
        }
        TextSearchAction::Options(_) => return Err(SqlError::internal("a configuration has no options")),
    }
    Ok(())
}

/// RENAME TO, SET SCHEMA and OWNER TO.
pub(super) fn alter_object(
    work: &mut DdlTransaction<'_>,
    kind: ObjectKind,
    name: &ast::QualifiedName,
    action: &ObjectAction,
) -> Result<()> {
    let old = work.lock_own_text_search(kind, name)?;
    match action {
        ObjectAction::Rename(to) => work.put_under_new_name(TextSearchObject { name: to.name.clone(), ..old }),
        ObjectAction::SetSchema(to) => {
            let schema =
                work.creation_schema(&QualifiedName { schema: Some(to.name.clone()), name: old.name.clone() })?;
            if schema == old.schema { Ok(()) } else { work.put_under_new_name(TextSearchObject { schema, ..old }) }
        }
        ObjectAction::Owner(role) => {
            let owner = work.role(role)?.oid;
            if owner != old.owner {
                work.require_new_owner(owner, old.schema)?;
            }
            work.put(Object::TextSearch(TextSearchObject { owner, ..old }))
        }
        other => Err(SqlError::internal(format!("unexpected action for a text search object: {other:?}"))),
    }
}

/// The object that DROP names, locked.
pub(super) fn find_root(
    work: &mut DdlTransaction<'_>,
    kind: ObjectKind,
    name: &QualifiedName,
    if_exists: bool,
) -> Result<Option<Target>> {
    if let Some(schema) = name.schema.as_ref().filter(|schema| work.catalog.schema_oid(schema).is_none()) {
        return missing(work, if_exists, SqlState::INVALID_SCHEMA_NAME, "schema", schema).map(|()| None);
    }
    let kind = kind_of(kind);
    let noun = kind.noun();
    let Some(found) = work.find_text_search(kind, name) else {
        return missing(work, if_exists, SqlState::UNDEFINED_OBJECT, noun, &name.to_string()).map(|()| None);
    };
    let schema_owner = work.catalog.schema(found.schema).map(|schema| schema.owner);
    if schema_owner.is_none_or(|owner| !work.catalog.acts_as(work.context.role, owner)) {
        work.require_owner(found.owner, noun, &found.name)?;
    }
    let required = |reason: &str| {
        let message = format!("cannot drop {} because {reason}", work.describe_text_search(found.oid));
        SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
    };
    if built_in_by_oid(found.oid).is_some() {
        return Err(required("it is required by the database system"));
    }
    if let Some(Extension { name, .. }) = found.extension.and_then(|oid| work.catalog.extension(oid)).map(|it| &**it) {
        let hint = format!("You can drop extension {name} instead.");
        return Err(required(&format!("extension {name} requires it")).with_hint(hint));
    }
    Ok(Some(Target::TextSearch(work.lock_text_search(kind, name, TableLockMode::AccessExclusive)?.oid)))
}

impl DdlTransaction<'_> {
    fn find_text_search(&self, kind: TextSearchKind, name: &QualifiedName) -> Option<&TextSearchObject> {
        self.catalog.text_search_object_named(kind, name.schema.as_deref(), &name.name, self.context.search_path)
    }

    /// Looks up and locks a text search configuration or dictionary.
    fn lock_text_search(
        &mut self,
        kind: TextSearchKind,
        name: &QualifiedName,
        mode: TableLockMode,
    ) -> Result<TextSearchObject> {
        let mut locked = None;
        loop {
            self.require_usage(name)?;
            let found = self.find_text_search(kind, name).ok_or_else(|| kind.undefined(&name.to_string()))?;
            if locked.replace(found.oid) == Some(found.oid) {
                return Ok(found.clone());
            }
            self.lock(found.oid, mode)?;
            self.refresh()?;
        }
    }

    /// Looks up a text search configuration or dictionary owned by the current role, and locks it for modification.
    pub fn lock_own_text_search(&mut self, kind: ObjectKind, name: &ast::QualifiedName) -> Result<TextSearchObject> {
        let kind = kind_of(kind);
        let name = qualified(name, self)?;
        if let Some(found) = self.find_text_search(kind, &name) {
            self.require_owner(found.owner, kind.noun(), &found.name)?;
            if built_in_by_oid(found.oid).is_some() {
                let error = SqlError::unsupported(format!("changing the built-in {} \"{name}\"", kind.noun()));
                return Err(error.with_hint("Create a copy and change that."));
            }
        }
        // After a wait, the name can mean another role's object.
        let locked = self.lock_text_search(kind, &name, TableLockMode::ShareUpdateExclusive)?;
        self.require_owner(locked.owner, kind.noun(), &locked.name).map(|()| locked)
    }

    /// Writes an object under a name that is new in its schema. Fails with 42710 if the name is taken.
    pub fn put_under_new_name(&mut self, object: TextSearchObject) -> Result<()> {
        self.lock_name(object.schema, &object.name)?;
        if self.catalog.text_search_object_in(object.kind(), object.schema, &object.name).is_some() {
            let schema = self.catalog.schema_name(object.schema).unwrap_or_default();
            let message = format!("{} \"{}\" already exists in schema \"{schema}\"", object.kind().noun(), object.name);
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
        self.put(Object::TextSearch(object))
    }

    /// Returns the text search objects that pass a test, as DROP targets. Each is flagged if it is dropped as a member
    /// of an extension.
    pub fn text_search_targets(&self, test: impl Fn(&TextSearchObject) -> bool) -> Vec<(Target, bool)> {
        let found = self.catalog.text_search_objects().filter(|object| test(object));
        found.map(|object| (Target::TextSearch(object.oid), object.extension.is_some())).collect()
    }

    pub fn describe_text_search(&self, oid: Oid) -> String {
        self.catalog.any_text_search_object(oid).map_or_else(String::new, |object| {
            format!("{} {}", object.kind().noun(), self.catalog.text_search_name(object, self.context.search_path))
        })
    }

    pub fn drop_text_search(&mut self, oid: Oid) -> Result<()> {
        let Some(kind) = self.catalog.text_search_object(oid).map(|object| object.kind()) else { return Ok(()) };
        self.delete_comments(text_search_class(kind), oid)?;
        self.delete(object::ObjectKind::TextSearch, oid)
    }
}

//! System views of installed and available extensions.

use std::sync::LazyLock;

use alluvium_base::error::Result;
use alluvium_types::functions::FunctionRef;
use alluvium_types::functions::extensions::{AvailableExtension, EXTENSIONS, extension_of_type};
use alluvium_types::{Array, DataType, Datum, TYPES};

use super::SystemContext;
use super::routines::{operators, with_extensions};
use super::rows::{Rows, oid_array, row, system_views, text_array_or_null};
use crate::extension::files::{FileKind, FileName};
use crate::extension::versions::Versions;
use crate::{IndexMethod, Oid, OperatorClass, class};

system_views! {
    pg_extension,
    pg_available_extensions,
    pg_available_extension_versions,
    alluvium_extension_files,
}

/// Returns the requested objects that belong to installed extensions: the OIDs of the catalog, the object and the
/// extension.
pub(super) fn installed_members(context: &SystemContext<'_>) -> Vec<(Oid, Oid, Oid)> {
    static MEMBERS: LazyLock<Vec<(Oid, Oid, &str)>> = LazyLock::new(|| members().collect());
    let memberships = context.catalog.extension_memberships().filter(|member| context.wants_oid(member.object));
    let scripted = memberships.map(|member| (member.class, member.object, member.extension));
    // These have no built-in members.
    if context.catalog.extensions().all(|extension| extension.is_permanent()) {
        return scripted.collect();
    }
    let wanted = MEMBERS.iter().filter(|(_, oid, _)| context.wants_oid(*oid));
    let built_in =
        wanted.filter_map(|&(class, oid, name)| Some((class, oid, context.catalog.extension_named(name)?.oid)));
    built_in.chain(scripted).collect()
}

/// The built-in objects of extensions: the OIDs of the catalog and of the object, and the extension's name.
fn members() -> impl Iterator<Item = (Oid, Oid, &'static str)> {
    let types = TYPES.iter().flat_map(|info| {
        [info.base as Oid, info.array_oid].map(|oid| (class::TYPE, oid, extension_of_type(info.name)))
    });
    let functions = with_extensions().map(|(routine, extension)| (class::FUNCTION, routine.oid, extension));
    let operators =
        operators().map(|(function, found)| (class::OPERATOR, found.oid, FunctionRef::builtin(function).extension()));
    let classes = OperatorClass::all().iter().flat_map(|found| {
        [(class::OPERATOR_CLASS, found.oid, found.extension), (class::OPERATOR_FAMILY, found.family, found.extension)]
    });
    let ordered = super::operator_classes::extension_classes().flat_map(|(_, oid, extension)| {
        [(class::OPERATOR_CLASS, oid, Some(extension)), (class::OPERATOR_FAMILY, oid + 1, Some(extension))]
    });
    let methods = IndexMethod::ALL.map(|method| (class::ACCESS_METHOD, method.oid(), method.extension()));
    let all = types.chain(methods).chain(functions).chain(operators).chain(classes).chain(ordered);
    all.filter_map(|(class, oid, extension)| Some((class, oid, extension?)))
}

fn pg_extension(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for extension in context.catalog.extensions() {
        let members = context.catalog.memberships_in(extension.oid);
        let (dumped, conditions): (Vec<Oid>, Vec<&str>) =
            members.filter_map(|member| Some((member.object, member.dump_condition.as_deref()?))).unzip();
        let conditions = text_array_or_null(&conditions);
        row!(rows,
            oid: extension.oid, extname: &extension.name, extowner: extension.owner, extnamespace: extension.schema,
            extrelocatable: extension.is_relocatable(), extversion: &extension.version,
            extconfig: (!dumped.is_empty()).then(|| oid_array(dumped)), extcondition: conditions);
    }
    Ok(())
}

fn pg_available_extensions(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for AvailableExtension { name, version, comment, .. } in EXTENSIONS {
        let installed = context.catalog.extension_named(name).map(|extension| &extension.version);
        row!(rows, name: *name, default_version: *version, installed_version: installed, comment: *comment);
    }
    for name in stored_extensions(context) {
        let control = context.catalog.extension_control(name)?;
        let installed = context.catalog.extension_named(name).map(|extension| &extension.version);
        row!(rows, name: name, default_version: control.default_version, installed_version: installed, comment: control.comment);
    }
    Ok(())
}

fn pg_available_extension_versions(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for AvailableExtension { name, version, comment, trusted, relocatable, requires, .. } in EXTENSIONS {
        let installed = context.catalog.extension_named(name);
        let fixed = (!relocatable).then_some("pg_catalog");
        let required = requires.iter().map(|required| Datum::text(required.name)).collect();
        let required = (!requires.is_empty()).then(|| Array::unchecked_list(DataType::NAME, required));
        row!(rows,
            name: *name, version: *version, installed: installed.is_some(), superuser: true,
            trusted: *trusted, relocatable: *relocatable, schema: fixed, requires: required, comment: *comment);
    }
    for name in stored_extensions(context) {
        let installed = context.catalog.extension_named(name);
        for (version, path) in Versions::of(context.catalog, name).installation_paths() {
            alluvium_base::supervision::poll()?;
            let control = context.catalog.version_control(name, version)?;
            // Update scripts change neither the schema nor the comment.
            let first = context.catalog.version_control(name, path[0])?;
            let required = control.requires.iter().map(Datum::text).collect();
            let required = (!control.requires.is_empty()).then(|| Array::unchecked_list(DataType::NAME, required));
            row!(rows,
                name: name, version: version, installed: installed.is_some_and(|found| found.version == version),
                superuser: control.superuser, trusted: control.trusted, relocatable: control.relocatable,
                schema: first.schema, requires: required, comment: first.comment);
        }
    }
    Ok(())
}

/// Returns the names of the extensions that have a stored primary control file.
fn stored_extensions<'a>(context: &SystemContext<'a>) -> impl Iterator<Item = &'a str> {
    context
        .catalog
        .extension_file_names()
        .filter(|file| file.kind == FileKind::PrimaryControl)
        .map(|file| file.extension)
}

fn alluvium_extension_files(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for file in context.catalog.extension_files() {
        let extension = FileName::parse(&file.name).map(|name| name.extension);
        row!(rows, name: &file.name, extension: extension, size_bytes: file.size_bytes as i64);
    }
    Ok(())
}

//! Compiles the description of the system relations into a static array, so that the server parses nothing at its start.

mod description;

use std::path::Path;

use description::{Column, Content, Relation};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=relations");
    let views: Vec<String> = description::read().iter().map(system_view).collect();
    let path = Path::new(&std::env::var("OUT_DIR")?).join("system_views.rs");
    Ok(std::fs::write(path, format!("&[{}]", views.join(",\n")))?)
}

/// Returns the expression of a `SystemView`. Unless the relation is described as empty, it needs a producer to compile.
fn system_view(relation: &Relation) -> String {
    let Relation { is_table, schema, name, oid, is_shared, .. } = relation;
    let list = |item: fn(&Column) -> String| relation.columns.iter().map(item).collect::<Vec<_>>().join(", ");
    let columns = list(|column| format!("({:?}, {})", column.name, data_type(column.type_name)));
    let not_null = list(|column| column.not_null.to_string());
    let defaults_to_zero = list(|column| (column.not_null || column.content == Content::Zero).to_string());
    let key: Vec<usize> = (0..relation.columns.len()).filter(|at| relation.columns[*at].is_key).collect();
    let readers = camel_case(relation.readers);
    let producer = if relation.is_empty { "None".to_owned() } else { format!("Some(Producers::{name})") };
    format!(
        "SystemView {{ oid: {oid}, schema: {schema:?}, name: {name:?}, columns: &[{columns}], not_null: &[{not_null}], \
         defaults_to_zero: &[{defaults_to_zero}], is_table: {is_table}, is_shared: {is_shared}, \
         primary_key: &{key:?}, readers: Readers::{readers}, producer: {producer} }}"
    )
}

/// Returns the expression of a `DataType`.
fn data_type(name: &str) -> String {
    let constructor = if name.ends_with("[]") { "array_of" } else { "new" };
    let words = match name.trim_end_matches("[]") {
        "anyarray" => "any_array",
        "char" => "internal_char",
        "int2vector" => "int2_vector",
        "oidvector" => "oid_vector",
        other => other,
    };
    format!("DataType::{constructor}(BaseType::{})", camel_case(words))
}

fn camel_case(name: &str) -> String {
    name.split('_').map(|word| word[..1].to_uppercase() + &word[1..]).collect()
}

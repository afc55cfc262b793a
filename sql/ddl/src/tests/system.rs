//! System views: every row fits its declaration, and the rows that psql reads exist.

use alluvium_catalog::reach::ReachesSession;
use alluvium_catalog::system::{KeyKind, Wanted};
use alluvium_catalog::testing::superuser_context;
use alluvium_types::functions::{Overloads, SessionFunction as F};
use alluvium_types::{BaseType, DataType, Row};

use super::*;

fn rows(session: &Session, schema: &str, name: &str) -> Vec<Row> {
    let catalog = session.catalog();
    let Some(Relation::System(view)) = catalog.relation(Some(schema), name, &[]) else { panic!("no view {name}") };
    let eval = superuser_context(None);
    view.rows(&SystemContext {
        catalog: &catalog,
        store: &*session.store,
        statement: None,
        eval: &eval,
        session: &**eval.session().unwrap(),
        wanted: None,
        statement_plans: &Vec::new,
    })
    .unwrap()
}

/// The rows that a search computes; `None` if it needs all.
fn search(session: &Session, view: &alluvium_catalog::SystemView, kind: KeyKind, key: &Datum) -> Option<Vec<Row>> {
    let catalog = session.catalog();
    let eval = superuser_context(None);
    let mut wanted = Wanted::default();
    let is_search = wanted.add(&catalog, kind, key);
    let context = SystemContext {
        catalog: &catalog,
        store: &*session.store,
        statement: None,
        eval: &eval,
        session: &**eval.session().unwrap(),
        wanted: Some(&wanted),
        statement_plans: &Vec::new,
    };
    is_search.then(|| view.rows(&context).unwrap())
}

/// Asked for one object, a view computes all of its rows, and no more when there are more tables.
#[test]
fn rows_of_one_object_are_found_by_its_oid_and_name() {
    let mut session = sample();
    let mut asked = Vec::new();
    for view in alluvium_catalog::system::views() {
        for (column, kind) in (0..view.columns.len()).filter_map(|column| Some((column, view.key(column)?))) {
            let all = rows(&session, view.schema, view.name);
            let mut keys: Vec<&Datum> = all.iter().map(|row| &row[column]).filter(|key| !key.is_null()).collect();
            keys.dedup();
            // Of the built-in functions and collations, a sample.
            let step = if matches!(view.name, "pg_proc" | "pg_collation") { 25 } else { 1 };
            for key in keys.into_iter().step_by(step) {
                let Some(found) = search(&session, view, kind, key) else {
                    assert!(matches!(key, Datum::Oid(0 | alluvium_catalog::PUBLIC_SCHEMA_OID)), "{view:?} of {key:?}");
                    continue;
                };
                let is_asked = |row: &&Row| &row[column] == key;
                assert!(found.iter().filter(is_asked).eq(all.iter().filter(is_asked)), "{view:?} of {key:?}");
                asked.push((view, kind, key.clone(), found.len()));
            }
        }
    }
    assert!(asked.len() > 1000, "{} keys were looked up", asked.len());
    run(&mut session, &["create table another(id serial primary key, n int default 1 check (n > 0))"]);
    for (view, kind, key, count) in asked {
        assert_eq!(search(&session, view, kind, &key).unwrap().len(), count, "{view:?} of {key:?}");
    }
}

fn fits(value: &Datum, data_type: DataType) -> bool {
    use BaseType::*;
    match value {
        Datum::Null => true,
        Datum::Array(array) => match data_type.base {
            AnyArray => true,
            _ => data_type.element().is_some_and(|element| element.same_type(array.element)),
        },
        _ if data_type.array => false,
        Datum::Bool(_) => data_type.base == Bool,
        Datum::Int2(_) => data_type.base == Int2,
        Datum::Int4(_) => data_type.base == Int4,
        Datum::Int8(_) => data_type.base == Int8,
        Datum::Float4(_) => data_type.base == Float4,
        Datum::Float8(_) => data_type.base == Float8,
        Datum::Numeric(_) => data_type.base == Numeric,
        Datum::Text(_) => matches!(data_type.base, Text | Name | Varchar | InternalChar | PgNodeTree),
        Datum::Oid(_) => matches!(data_type.base, Oid | Regproc | Xid | Regtype),
        Datum::Timestamptz(_) => data_type.base == Timestamptz,
        Datum::Interval(_) => data_type.base == Interval,
        _ => false,
    }
}

fn sample() -> Session {
    let mut session = Session::new();
    run(
        &mut session,
        &[
            "create table t(id serial primary key, n numeric(10,2) default 1.5 check (n > 0), \"B c\" varchar(20), unique(n, id)) with (fillfactor=70)",
            "create table i(id int generated always as identity)",
            "create sequence s",
        ],
    );
    session
}

#[test]
fn every_value_fits_its_column() {
    let session = sample();
    let mut seen = std::collections::HashSet::new();
    for view in alluvium_catalog::system::views() {
        assert!(seen.insert(view.oid), "OID {} of {view:?} is taken", view.oid);
        // Only a session can compute the advisor's views.
        if matches!(view.name, "alluvium_missing_indexes" | "alluvium_unneeded_indexes" | "alluvium_statement_samples")
        {
            continue;
        }
        for row in rows(&session, view.schema, view.name) {
            assert_eq!(row.len(), view.columns.len(), "{view:?}");
            for (value, (name, data_type)) in row.iter().zip(view.columns) {
                assert!(fits(value, *data_type), "{view:?}.{name} is {data_type:?}, not {value:?}");
            }
        }
    }
}

/// OIDs and arrays of them in a column.
fn references(value: &Datum) -> Vec<u32> {
    match value {
        Datum::Oid(oid) => vec![*oid],
        Datum::Array(array) => array.elements.iter().flat_map(references).collect(),
        _ => Vec::new(),
    }
}

#[test]
fn catalogs_refer_to_each_other_by_one_numbering() {
    let session = sample();
    let all = |name: &str, column: &str| -> Vec<u32> {
        let Some(Relation::System(view)) = session.catalog().relation(None, name, &[]) else {
            panic!("no view {name}")
        };
        let at = view.columns.iter().position(|found| found.0 == column).unwrap_or_else(|| panic!("no {column}"));
        rows(&session, view.schema, name).iter().flat_map(|row| references(&row[at])).collect()
    };
    let referring = [
        ("pg_type", "typinput", "pg_proc"),
        ("pg_type", "typoutput", "pg_proc"),
        ("pg_type", "typreceive", "pg_proc"),
        ("pg_type", "typsend", "pg_proc"),
        ("pg_type", "typmodin", "pg_proc"),
        ("pg_type", "typsubscript", "pg_proc"),
        ("pg_type", "typelem", "pg_type"),
        ("pg_type", "typarray", "pg_type"),
        ("pg_type", "typrelid", "pg_class"),
        ("pg_type", "typcollation", "pg_collation"),
        ("pg_proc", "prorettype", "pg_type"),
        ("pg_proc", "proargtypes", "pg_type"),
        ("pg_proc", "prolang", "pg_language"),
        ("pg_operator", "oprcode", "pg_proc"),
        ("pg_operator", "oprleft", "pg_type"),
        ("pg_operator", "oprright", "pg_type"),
        ("pg_operator", "oprcom", "pg_operator"),
        ("pg_operator", "oprnegate", "pg_operator"),
        ("pg_aggregate", "aggfnoid", "pg_proc"),
        ("pg_cast", "castfunc", "pg_proc"),
        ("pg_am", "amhandler", "pg_proc"),
        ("pg_language", "lanvalidator", "pg_proc"),
        ("pg_class", "reltype", "pg_type"),
        ("pg_class", "relam", "pg_am"),
        ("pg_attribute", "atttypid", "pg_type"),
        ("pg_index", "indclass", "pg_opclass"),
        ("pg_opclass", "opcfamily", "pg_opfamily"),
        ("pg_opclass", "opcintype", "pg_type"),
        ("pg_amop", "amopopr", "pg_operator"),
    ];
    for (name, column, target) in referring {
        let known: std::collections::HashSet<u32> = all(target, "oid").into_iter().collect();
        let missing: Vec<u32> = all(name, column).into_iter().filter(|oid| *oid != 0 && !known.contains(oid)).collect();
        assert!(missing.is_empty(), "{name}.{column} refers to {missing:?}, which {target} does not have");
    }
}

/// The wanted columns of the rows whose column equals a text, formatted.
fn look(session: &Session, name: &str, filter: (&str, &str), wanted: &[&str]) -> Vec<String> {
    let Some(Relation::System(view)) = session.catalog().relation(None, name, &[]) else { panic!("no view {name}") };
    let eval = superuser_context(None);
    let at = |name: &str| view.columns.iter().position(|column| column.0 == name).unwrap();
    let text = |row: &Row, at: usize| match &row[at] {
        Datum::Null => "null".to_owned(),
        value => alluvium_types::text::to_string(value, view.columns[at].1, &eval).unwrap(),
    };
    let all = rows(session, view.schema, name);
    let found = all.iter().filter(|row| text(row, at(filter.0)) == filter.1);
    found.map(|row| wanted.iter().map(|name| text(row, at(name))).collect::<Vec<_>>().join("|")).collect()
}

#[test]
fn what_psql_asks_about() {
    let session = sample();
    let check = |view: &str, filter: (&str, &str), wanted: &[&str], expected: &[&str]| {
        assert_eq!(look(&session, view, filter, wanted), expected, "{view} with {filter:?}");
    };
    check(
        "pg_class",
        ("relname", "t"),
        &["relkind", "relchecks", "relhasindex", "reloptions"],
        &["r|1|t|{fillfactor=70}"],
    );
    check("pg_class", ("relname", "pg_class"), &["relkind", "oid"], &["r|1259"]);
    check(
        "pg_indexes",
        ("tablename", "t"),
        &["indexdef"],
        &[
            "CREATE UNIQUE INDEX t_pkey ON public.t USING btree (id)",
            "CREATE UNIQUE INDEX t_n_id_key ON public.t USING btree (n, id)",
        ],
    );
    check("pg_type", ("typname", "_int4"), &["oid", "typelem", "typcategory", "typtype"], &["1007|23|A|b"]);
    check("pg_database", ("datistemplate", "f"), &["datname", "oid"], &["postgres|5"]);
    check("pg_roles", ("rolsuper", "t"), &["rolname", "oid"], &["postgres|10"]);
}

#[test]
fn definitions() {
    let session = sample();
    let catalog = session.catalog();
    let eval = superuser_context(None);
    let call = |function: F, args: &[Datum]| match alluvium_catalog::functions::information_functions::call(
        function,
        args,
        &catalog,
        &session.search_path,
        &eval,
    )
    .unwrap()
    {
        Datum::Null => "null".to_owned(),
        Datum::Text(text) => text.to_string(),
        other => format!("{other:?}"),
    };
    let Some(Relation::Table(table)) = catalog.relation(None, "t", &session.search_path) else { panic!("no table") };
    assert_eq!(call(F::PgGetConstraintdef, &[Datum::Oid(table.checks[0].oid)]), "CHECK ((n > (0)::numeric))");
    assert_eq!(call(F::PgGetConstraintdef, &[Datum::Oid(table.indexes[0].constraint_oid)]), "UNIQUE (n, id)");
    assert_eq!(call(F::PgTableIsVisible, &[Datum::Oid(table.oid)]), "Bool(true)");
    assert_eq!(call(F::PgGetSerialSequence, &[Datum::text("t"), Datum::text("id")]), "public.t_id_seq");
    assert_eq!(call(F::ToRegclass, &[Datum::text("public.nope")]), "null");
    let has_table_privilege = Overloads::builtin("has_table_privilege").function(&[DataType::TEXT; 2]).unwrap();
    let args = [Datum::text("public.t"), Datum::text("select, insert")];
    let answer = has_table_privilege.function.call(&superuser_context(Some(catalog.clone())), &args, &[]);
    assert_eq!(answer.unwrap(), Datum::Bool(true));
    let deparser =
        stored::Deparser { catalog: &catalog, search_path: &session.search_path, eval: &superuser_context(None) };
    assert_eq!(
        deparser.default_definition(&table, &table.columns[0]).unwrap().unwrap(),
        "nextval('t_id_seq'::regclass)"
    );
}

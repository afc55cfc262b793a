//! Databases with a locale, to which the SQL scripts cannot connect.

use crate::harness::{Program, connect};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn patterns_know_only_the_ascii_letters_of_a_name() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let create = "CREATE DATABASE english TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'en-US'";
    program.connect().await.batch_execute(create).await.expect("a database");
    let client = connect(program.config().dbname("english")).await;
    client.batch_execute(r#"CREATE VIEW "Éa" AS SELECT 'Ü' AS letter"#).await.expect("a view");
    for (condition, expected) in [
        ("viewname ~* 'éa'", false),
        ("viewname ~* 'ÉA'", true),
        (r"viewname ~ '^\w'", false),
        ("viewname ILIKE 'éa'", false),
        ("viewname ILIKE 'ÉA'", true),
        ("regexp_like(viewname, 'éa', 'i')", false),
        ("'É'::name ~* 'é'", false),
        (r#"viewname ~* 'éa' COLLATE "default""#, true),
        ("definition ~* 'ü'", true),
    ] {
        let query = format!("SELECT {condition} FROM pg_views WHERE schemaname = 'public'");
        assert_eq!(client.query_one(&query, &[]).await.expect("one view").get::<_, bool>(0), expected, "{condition}");
    }
    program.stop();
}

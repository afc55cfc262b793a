//! Settings: values, scopes, reports to the client. Expected texts are PostgreSQL 15's.

use super::{AS_OF, Context, DEFINITIONS, Effect, Scope, Settings, Source};

fn show(settings: &Settings, name: &str) -> String {
    settings.show(name).expect("the setting exists")
}

#[test]
fn values_are_normalised_as_postgres_shows_them() {
    let cases = [
        ("statement_timeout", "5000", "5s"),
        ("statement_timeout", "90 s", "90s"),
        ("statement_timeout", "1.5h", "90min"),
        ("statement_timeout", "0", "0"),
        ("work_mem", "64MB", "64MB"),
        ("work_mem", "1025", "1025kB"),
        ("datestyle", "dmy", "ISO, DMY"),
        ("datestyle", "german", "German, DMY"),
        ("datestyle", "postgres, ymd", "Postgres, YMD"),
        ("intervalstyle", "ISO_8601", "iso_8601"),
        ("timezone", "+02:00", "+02:00"),
        ("timezone", "interval '+02:00'", "<+02>-02"),
        ("TIMEZONE", "europe/berlin", "Europe/Berlin"),
        ("timezone", "-3.5", "<-03:30>+03:30"),
        ("timezone", "12:00", "12:00"),
        ("client_encoding", "utf-8", "UTF8"),
        ("vacuum_cost_delay", "0.5", "500us"),
        ("random_page_cost", "1234567", "1.23457e+06"),
        ("temp_buffers", "1 GB", "1GB"),
        ("jit", "TRUE", "on"),
        ("search_path", "a, \"B c\"", "a, \"B c\""),
    ];
    for (name, value, shown) in cases {
        let mut settings = Settings::default();
        settings.set(name, value, Scope::Session).unwrap_or_else(|error| panic!("{name} = {value}: {error}"));
        assert_eq!(show(&settings, name), shown, "{name} = {value}");
    }
}

#[test]
fn bad_values_and_names_are_refused() {
    let cases = [
        ("statement_timeout", "-1", "22023"),
        ("statement_timeout", "5 parsecs", "22023"),
        ("jit", "maybe", "22023"),
        ("client_encoding", "EBCDIC", "22023"),
        ("client_encoding", "MULE_INTERNAL", "0A000"),
        ("synchronous_commit", "remote_apply", "0A000"),
        ("timezone", "Mars/Olympus", "22023"),
        ("datestyle", "mdy, dmy", "22023"),
        ("server_version", "16", "55P02"),
        ("port", "1", "55P02"),
        ("log_connections", "all", "55P02"),
        ("hash_mem_multiplier", "0.5", "22023"),
        ("Bonjour", "on", "0A000"),
        ("no_such_setting", "1", "42704"),
    ];
    for (name, value, state) in cases {
        let error = Settings::default().set(name, value, Scope::Session).expect_err(name);
        assert_eq!(error.code(), state, "{name} = {value}: {error}");
    }
}

#[test]
fn a_rollback_undoes_and_local_ends_with_the_transaction() {
    let mut settings = Settings::default();
    settings.set("lock_timeout", "1s", Scope::Session).unwrap();
    settings.end_transaction(true);
    settings.set("lock_timeout", "2s", Scope::Session).unwrap();
    settings.end_transaction(false);
    assert_eq!(show(&settings, "lock_timeout"), "1s");
    settings.set("lock_timeout", "3s", Scope::Local).unwrap();
    assert_eq!(settings.typed().lock_timeout_ms, 3_000);
    settings.end_transaction(true);
    assert_eq!(settings.typed().lock_timeout_ms, 1_000);
    settings.set("lock_timeout", "3s", Scope::Local).unwrap();
    settings.set("lock_timeout", "4s", Scope::Session).unwrap();
    settings.end_transaction(true);
    assert_eq!(settings.typed().lock_timeout_ms, 4_000);
}

#[test]
fn reset_goes_back_to_the_start_up_packet() {
    let mut settings = Settings::default();
    settings.set("application_name", "psql", Scope::Startup).unwrap();
    settings.set("application_name", "other", Scope::Session).unwrap();
    settings.reset("application_name", Scope::Session).unwrap();
    assert_eq!(show(&settings, "application_name"), "psql");
    settings.set("my.own", "x", Scope::Session).unwrap();
    assert_eq!(show(&settings, "my.own"), "x");
    settings.reset_all();
    assert_eq!(show(&settings, "my.own"), "");
}

#[test]
fn names_with_a_dot_follow_the_transaction() {
    let mut settings = Settings::default();
    settings.set("app.tenant", "1", Scope::Session).unwrap();
    settings.end_transaction(true);
    settings.set("app.tenant", "2", Scope::Local).unwrap();
    settings.set("app.new", "x", Scope::Local).unwrap();
    assert_eq!((show(&settings, "app.tenant"), show(&settings, "app.new")), ("2".to_owned(), "x".to_owned()));
    settings.end_transaction(true);
    assert_eq!((show(&settings, "app.tenant"), show(&settings, "app.new")), ("1".to_owned(), String::new()));
    settings.set("app.tenant", "3", Scope::Session).unwrap();
    settings.end_transaction(false);
    assert_eq!(show(&settings, "app.tenant"), "1");
}

#[test]
fn alter_system_accepts_the_settings_that_set_accepts_and_those_without_effect() {
    let mut refused = Vec::new();
    for definition in DEFINITIONS.iter() {
        let is_settable = matches!(definition.context, Context::User | Context::Superuser);
        if !is_settable && definition.effect != Effect::None {
            continue;
        }
        let mut settings = Settings::default();
        if settings.follow_system(&[(definition.name.to_owned(), definition.default.to_owned())]).is_empty() {
            assert_eq!(settings.source(definition.name), Source::System, "{}", definition.name);
        } else {
            refused.push(definition.name);
        }
    }
    let of_one_session = [
        AS_OF,
        "alluvium.read_after",
        "role",
        "session_authorization",
        "transaction_deferrable",
        "transaction_isolation",
        "transaction_read_only",
    ];
    assert_eq!(refused, of_one_session);
}

#[test]
fn a_custom_setting_follows_alter_system_while_the_session_has_no_value() {
    let follow = |settings: &mut Settings, value: &str| {
        assert!(settings.follow_system(&[("App.Tenant".to_owned(), value.to_owned())]).is_empty());
    };
    let mut settings = Settings::default();
    let saved = settings.save("app.tenant");
    settings.set("app.tenant", "routine", Scope::Local).unwrap();
    settings.restore_saved(saved);
    settings.set("app.tenant", "local", Scope::Local).unwrap();
    settings.end_transaction(true);
    follow(&mut settings, "first");
    assert_eq!(show(&settings, "app.tenant"), "first");
    settings.set("app.tenant", "", Scope::Session).unwrap();
    settings.end_transaction(true);
    follow(&mut settings, "second");
    assert_eq!(show(&settings, "app.tenant"), "");
    settings.reset("app.tenant", Scope::Session).unwrap();
    settings.end_transaction(true);
    assert_eq!(show(&settings, "app.tenant"), "second");

    let mut moved = Settings::default();
    moved.take_over(&settings.carried(true)).unwrap();
    assert_eq!(show(&moved, "app.tenant"), "");
    follow(&mut moved, "third");
    assert_eq!(show(&moved, "app.tenant"), "third");

    let mut fresh = Settings::default();
    follow(&mut fresh, "fourth");
    assert_eq!(show(&Settings::from_mirrored(&fresh.mirrored()).unwrap(), "app.tenant"), "fourth");
    assert!(fresh.follow_system(&[]).is_empty());
    assert_eq!(show(&fresh, "app.tenant"), "");
    fresh.set("app.tenant", "login", Scope::Startup).unwrap();
    fresh.reset_all();
    fresh.end_transaction(true);
    follow(&mut fresh, "fifth");
    assert_eq!(show(&fresh, "app.tenant"), "login");
}

#[test]
fn the_client_is_told_of_changes_once() {
    let mut settings = Settings::default();
    settings.set("TimeZone", "Asia/Tokyo", Scope::Session).unwrap();
    settings.set("lock_timeout", "1", Scope::Session).unwrap();
    let told: Vec<_> =
        settings.take_changed_reports().into_iter().map(|(name, value)| format!("{name}={value}")).collect();
    assert_eq!(told, ["TimeZone=Asia/Tokyo"]);
    assert!(!settings.has_changed_reports());
    settings.end_transaction(false);
    assert_eq!(settings.take_changed_reports().len(), 1);
}

#[test]
fn the_client_is_not_told_of_a_change_that_has_been_undone() {
    let mut settings = Settings::default();
    let saved = settings.save("search_path");
    settings.set("search_path", "other", Scope::Local).unwrap();
    assert!(settings.has_changed_reports());
    settings.restore_saved(saved);
    assert!(!settings.has_changed_reports());
}

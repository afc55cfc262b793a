//! Statements that differ only in their literals share plans, and behave as if each had been planned by itself.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_base::error::Result;
use alluvium_base::store::InterruptReason;
use alluvium_base::supervision::supervise;

use super::{connect, query, server};
use crate::plans::prepared::CachedPlan;
use crate::plans::templates::{MAX_SHAPED_BYTES, MAX_TEMPLATES};
use crate::runner::templates::{MAX_COST, MAX_PLAN_BYTES, MAX_TRIALS, Written};
use crate::testing::Lines;
use crate::{Fetched, SchedulingClass, Session};

const SETUP: &str = "CREATE TYPE mood AS ENUM ('1', '2', '3'); CREATE DOMAIN small AS int CHECK (VALUE < 4);
    CREATE TABLE t (id int PRIMARY KEY, a int, n numeric(8, 2), s varchar(6), d date, j jsonb);
    INSERT INTO t SELECT i, i % 100, i, i || 'x', date '2020-01-01' + i, jsonb_build_object('1', i, '9', i)
        FROM generate_series(1, 1000) i;
    CREATE INDEX by_s ON t (s text_pattern_ops); CREATE INDEX high ON t (d) WHERE a > 97;
    CREATE INDEX by_j ON t ((j ->> '9')); CREATE SEQUENCE q;
    CREATE FUNCTION loud(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RAISE NOTICE ''called''; RETURN $1; END';
    CREATE TABLE w (id bigint PRIMARY KEY, s varchar(3), n numeric(5, 1), k small, i interval day);
    CREATE TABLE p (k int PRIMARY KEY) PARTITION BY RANGE (k); CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (0) TO (3);
    CREATE TABLE p2 PARTITION OF p DEFAULT; INSERT INTO p VALUES (1), (2), (3), (4); ANALYZE t";

fn session() -> Session {
    let mut session = connect(&server());
    assert_eq!(query(&mut session, SETUP), "ANALYZE");
    session
}

#[derive(Clone, Copy, Debug)]
enum Protocol {
    Simple,
    Extended,
}

/// Starts a statement in the unnamed portal as a connection does. Returns whether it was parsed.
fn start(session: &mut Session, protocol: Protocol, text: &str) -> Result<bool> {
    let is_known = match protocol {
        Protocol::Simple => session.run_repeated(text)?.is_some(),
        Protocol::Extended => session.prepare_known("", text, &[])?,
    };
    match protocol {
        _ if is_known => {}
        Protocol::Simple => _ = session.run_statement(session.parse_script(text)?.remove(0))?,
        Protocol::Extended => session.prepare("", text, &[])?,
    }
    if let Protocol::Extended = protocol {
        assert!(session.describe_statement("")?.parameters.is_empty());
        session.bind("", "", &[], &[], &[])?;
    }
    assert_eq!(session.portal_text(""), text);
    Ok(!is_known)
}

/// Runs the unnamed portal, and returns its rows and its tag.
fn finish(session: &mut Session) -> Result<String> {
    let mut lines = Lines::default();
    let Fetched::Complete(tag) = session.fetch_simple(&mut lines)? else { panic!("the portal did not complete") };
    session.end_statement_group()?;
    lines.0.push(tag);
    Ok(lines.0.join(" "))
}

/// Returns all that a client sees of a statement.
fn answer(session: &mut Session, protocol: Protocol, text: &str) -> String {
    let outcome = start(session, protocol, text).and_then(|_| Ok((session.describe_portal("")?, finish(session)?)));
    let outcome = outcome.inspect_err(|_| session.statement_failed()).map_err(|error| error.fields().clone());
    format!("{outcome:?} {:?}", session.take_notices())
}

fn plans_made(session: &Session) -> usize {
    session.context().server.plans.plans_made.load(Ordering::Relaxed)
}

#[test]
fn dynamic_sql_shares_the_plans_of_its_shape() {
    let mut session = session();
    let create = "CREATE FUNCTION total(n int, condition text) RETURNS bigint LANGUAGE plpgsql AS $$
        DECLARE s bigint := 0; v int;
        BEGIN
            FOR i IN 1..n LOOP
                EXECUTE format('SELECT a + %s FROM t WHERE ', i) || format(condition, i) INTO v USING i;
                s := s + v;
            END LOOP;
            RETURN s;
        END $$";
    query(&mut session, create);
    for condition in ["id = $1", "id = %s"] {
        let before = plans_made(&session);
        assert_eq!(query(&mut session, &format!("SELECT total(99, '{condition}')")), "9900 SELECT 1");
        assert!(plans_made(&session) - before < 40, "{condition}");
    }
    let before = plans_made(&session);
    query(
        &mut session,
        "DO $$ BEGIN FOR i IN 1..99 LOOP EXECUTE 'INSERT INTO w (id) VALUES ($1)' USING i; END LOOP; END $$",
    );
    assert!(plans_made(&session) - before < 20);
    assert_eq!(query(&mut session, "SELECT sum(id) FROM w"), "4950 SELECT 1");
    // A client's template with a second parameter must not serve a statement that lacks its value.
    for id in 1..5 {
        session.prepare("", &format!("SELECT a + {id} FROM t WHERE id = $2"), &[23]).unwrap();
        session.bind("", "", &[], &[Some(b"1"), Some(b"1")], &[]).unwrap();
        finish(&mut session).unwrap();
    }
    assert!(answer(&mut session, Protocol::Simple, "SELECT total(1, 'id = $2')").contains("there is no parameter $2"));
    session.end_statement_group().unwrap();
    query(&mut session, "CREATE TEMP TABLE t AS SELECT 1 AS id, 70 AS a");
    assert_eq!(query(&mut session, "SELECT total(1, 'id = $1')"), "71 SELECT 1");
}

#[test]
fn a_repeated_shape_is_neither_parsed_nor_planned() {
    let mut session = session();
    for (form, is_point) in [
        ("SELECT a FROM t WHERE id IN (#, 7)", true),
        ("SELECT s FROM t WHERE id BETWEEN #0 AND #5 ORDER BY 1", true),
        ("SELECT n::numeric(9, 1) + #.5 FROM t WHERE id = '#'::int AND d > date '2019-01-#'", false),
        ("SELECT id FROM t ORDER BY id LIMIT 5 OFFSET #", false),
        ("SELECT u.s FROM t JOIN t u ON u.id = t.a WHERE t.id = #", true),
        ("SELECT a + 1, count(*) FROM t WHERE id = # GROUP BY a + 1", false),
        ("SELECT id FROM t WHERE j ->> '9' = '#'", false),
        ("SELECT k FROM p WHERE k = #", false),
        ("INSERT INTO t (id, s, n) VALUES (#00, '#', #.5), (-#, E'a', #)", false),
        ("UPDATE t SET n = n + -# WHERE id = # RETURNING 'done'", false),
        ("MERGE INTO t USING (VALUES (#)) v (id) ON t.id = v.id WHEN MATCHED THEN UPDATE SET n = #", false),
        ("DELETE FROM t WHERE id IN (#00, -#)", false),
    ] {
        for number in 21..27 {
            let text = form.replace('#', &number.to_string());
            let protocol = [Protocol::Simple, Protocol::Extended][number % 2];
            let before = plans_made(&session);
            let was_parsed = start(&mut session, protocol, &text).unwrap();
            let class = session.scheduling_class("");
            finish(&mut session).unwrap();
            let work = (was_parsed, plans_made(&session) - before);
            match number {
                21 => assert_eq!(work, (true, 1), "{text}"),
                22 => {}
                _ => {
                    assert_eq!(work, (false, 0), "{text}");
                    assert!(!is_point || class == SchedulingClass::Point, "{text}");
                }
            }
        }
    }
}

/// Statements in which `#` and `@` stand for two numbers.
const TRICKY: &[&str] = &[
    "SELECT #, -id, a FROM t WHERE id < 4 ORDER BY @, id",
    "SELECT '#abc'::varchar(@), #.25::numeric(4, @)",
    "SELECT a + #, count(*) FROM t WHERE id < 3 GROUP BY a + @ ORDER BY 1",
    "SELECT a + # FROM t WHERE id < 3 GROUP BY ROLLUP (a, a + 3 * @) ORDER BY 1",
    "SELECT DISTINCT ON (a % #) id FROM t WHERE id < 9 ORDER BY a % @, id",
    "SELECT nextval('q') + # FROM t WHERE id < 3 ORDER BY nextval('q') + 3, id + @",
    "SELECT unnest(ARRAY[0, #]) GROUP BY unnest(ARRAY[0, 3]) ORDER BY 1",
    "SELECT -#, - -@, -(#), pg_typeof(-@), pg_typeof('#')",
    "SELECT # / @, CASE WHEN # = 3 THEN 1 / @ END",
    "SELECT # / @ + NULL",
    "SELECT loud(#) + @ FROM t WHERE id < 4",
    "SELECT interval '#' day, interval '@ hours', int4('#'), '@'::mood",
    "SELECT '#'::small, '{@}'::small[], 'p#'::regclass",
    "SELECT id FROM t WHERE id = '#' AND d > '2020-01-@'",
    "SELECT '2020-01-02 #:00' BETWEEN d AND d + interval '@ hours' FROM t WHERE id = 1",
    "SELECT id FROM t WHERE s LIKE '#@%' ORDER BY id",
    "SELECT id FROM t WHERE # = @ AND id < 3 OR id = # ORDER BY id",
    "SELECT id FROM t ORDER BY id LIMIT # - 1 OFFSET @ - 1",
    "SELECT id FROM t WHERE id < 13 AND id NOT IN (#, 5, 6, 7, 8, 9, 10, 11, @) ORDER BY id",
    "SELECT sum(a * #), sum(a * @) FROM t WHERE id IN (#, @)",
    "SELECT sum(id) OVER (ORDER BY id ROWS # PRECEDING), lag(id, @) OVER (ORDER BY id) FROM t WHERE id < 5",
    "SELECT '#' UNION SELECT @ ORDER BY 1",
    "SELECT to_tsquery('english', substr('catthe', # + 1, 3)), '{\"1\": 5}'::jsonb ->> '@'",
    "SELECT j -> '#', s COLLATE \"C\" < '@', ARRAY[#, @], ROW(#, '@') FROM t WHERE id = 2",
    "SELECT s COLLATE \"und-x-icu\" < '#', s COLLATE \"und-x-icu\" > '@' FROM t WHERE id < 5 ORDER BY id",
    "SELECT k FROM p WHERE k = # OR k > @ ORDER BY k",
    "INSERT INTO w VALUES (#@, 'a#', #.25, @, '#'), (-#@, '@', @, DEFAULT, NULL) RETURNING *",
    "INSERT INTO w (id) VALUES (#) ON CONFLICT (id) DO UPDATE SET n = @ RETURNING *",
    "WITH gone AS (DELETE FROM w WHERE id = #@ RETURNING id) SELECT id + @ FROM gone",
];

#[test]
fn templates_change_nothing_that_a_client_sees() {
    let pairs = "1 1,2 2,1 2,2 1,3 1,3 3,0 2,2 0,4 4,777 1,1 777,1.5 1,2147483649 1,2147483650 2,2147483648 1";
    for protocol in [Protocol::Simple, Protocol::Extended] {
        let mut cached = session();
        let mut uncached = session();
        query(&mut uncached, "SET plan_cache_mode = force_custom_plan");
        let mut pairs: Vec<_> = pairs.split(',').filter_map(|pair| pair.split_once(' ')).collect();
        // The example of a template has equal numbers in one order, and different numbers in the other.
        if let Protocol::Extended = protocol {
            pairs.rotate_left(2);
        }
        for form in TRICKY {
            for (first, second) in &pairs {
                let text = form.replace('#', first).replace('@', second);
                assert_eq!(answer(&mut cached, protocol, &text), answer(&mut uncached, protocol, &text), "{text}");
            }
        }
        let statistics = "SELECT query, queryid, calls, rows FROM pg_stat_statements WHERE query !~ '^SET' ORDER BY 1";
        assert_eq!(query(&mut cached, statistics), query(&mut uncached, statistics));
    }
}

#[test]
fn values_that_match_an_index_get_it() {
    for (form, matching, index) in [
        ("SELECT id FROM t WHERE j ->> '#' = '5'", "9", "by_j"),
        ("SELECT d FROM t WHERE a = # AND n > 0", "99", "high"),
        ("SELECT id FROM t WHERE s LIKE replace('#77%', '1', '%') AND n > 0", "7", "by_s"),
    ] {
        let mut session = session();
        let uses = format!("SELECT sum(calls) FROM alluvium_statement_plans WHERE plan ~ '{index}'");
        for value in ["11", "12", "13", "14", matching] {
            query(&mut session, &form.replace('#', value));
        }
        assert_eq!(query(&mut session, &uses), "1 SELECT 1", "{form}");
    }
}

#[test]
fn lists_of_similar_lengths_share_a_plan_but_not_their_statistics() {
    let mut session = session();
    for length in 17..=20 {
        let items: Vec<_> = (1..=length).map(|item| item.to_string()).collect();
        let text = format!("SELECT count(*) FROM t WHERE id IN ({})", items.join(", "));
        assert_eq!(start(&mut session, Protocol::Simple, &text).unwrap(), length < 19);
        assert_eq!(finish(&mut session).unwrap(), format!("{length} SELECT 1"));
    }
    let calls = "SELECT calls FROM pg_stat_statements WHERE query LIKE 'SELECT count%'";
    assert_eq!(query(&mut session, calls), "1 1 1 1 SELECT 4");
}

#[test]
fn a_shape_keeps_few_templates() {
    assert_eq!(templates_kept(""), MAX_TEMPLATES);
    assert_eq!(templates_kept(&" ".repeat(MAX_SHAPED_BYTES / 2)), 2);
}

/// Runs many statements of one shape that each need their own template, and returns how many have got one.
fn templates_kept(filler: &str) -> usize {
    let mut session = session();
    let mut served = 0;
    for length in 1..MAX_TEMPLATES + 4 {
        for id in 1..=3 {
            let text = format!("SELECT s::char({length}){filler} FROM t WHERE id = {id}");
            served += usize::from(!start(&mut session, Protocol::Simple, &text).unwrap());
            finish(&mut session).unwrap();
        }
    }
    served
}

#[test]
fn long_statements_share_a_plan_up_to_a_limit() {
    let mut session = connect(&server());
    query(&mut session, "CREATE TABLE notes (id int, body text)");
    for id in 1..=6 {
        let form = format!("INSERT INTO notes VALUES ({id}, 'a'), ({id}, '#') RETURNING id, length(body)");
        let length = MAX_SHAPED_BYTES - (form.len() - 1) + usize::from(id > 4);
        let text = form.replace('#', &"x".repeat(length));
        let protocol = [Protocol::Simple, Protocol::Extended][id % 2];
        assert_eq!(start(&mut session, protocol, &text).unwrap(), !matches!(id, 3 | 4), "{id}");
        assert_eq!(finish(&mut session).unwrap(), format!("{id}|1 {id}|{length} INSERT 0 2"));
    }
}

#[test]
fn the_unnamed_statement_outlives_its_template() {
    let mut session = session();
    let mut other = connect(&session.context().server);
    for id in 1..3 {
        query(&mut session, &format!("SELECT a FROM t WHERE id = '{id}'"));
    }
    assert!(!parse(&mut session, "SELECT a FROM t WHERE id = '7'", &[]).unwrap());
    // The Sync releases the lock that the Parse message has taken.
    session.end_statement_group().unwrap();
    assert_eq!(query(&mut other, "ALTER TABLE t ALTER id TYPE text USING id + 2"), "ALTER TABLE");
    session.bind("", "", &[], &[], &[]).unwrap();
    assert_eq!(finish(&mut session).unwrap(), "5 SELECT 1");
}

#[test]
fn large_intermediate_values_do_not_become_parameters() {
    let mut session = connect(&server());
    for (length, is_parsed) in [(1, true), (2, true), (3, false), (600_000, true), (4, false)] {
        let text = format!("SELECT length(reverse(repeat('x', {length})))");
        assert_eq!(start(&mut session, Protocol::Extended, &text).unwrap(), is_parsed, "{text}");
        assert_eq!(finish(&mut session).unwrap(), format!("{length} SELECT 1"));
    }
}

/// Plans a statement, calls `meanwhile`, and offers the statement as the example for a template.
fn offer(session: &mut Session, text: &str, meanwhile: &dyn Fn(&mut CachedPlan)) {
    let interrupt = session.context().interrupt.clone();
    let shape = alluvium_syntax::shape(text).unwrap();
    let runner = session.runner().unwrap();
    let prepared = runner.prepare(alluvium_syntax::parse(text).unwrap().remove(0), &[]).unwrap();
    meanwhile(Arc::get_mut(&mut prepared.plans.lock()[0]).unwrap());
    let plan = prepared.plans.lock()[0].clone();
    let written = Written { prepared: &prepared, shape: &shape, plan: &plan, hints: &[], values: &[] };
    supervise(&interrupt, || runner.keep_template(&written)).unwrap();
    interrupt.clear();
}

/// Returns whether a template serves a statement after it has been offered twice.
fn gets_template(session: &mut Session, text: &str, meanwhile: &dyn Fn(&mut CachedPlan)) -> bool {
    offer(session, text, meanwhile);
    offer(session, text, meanwhile);
    session.prepare_known("", text, &[]).unwrap()
}

#[test]
fn an_interrupted_attempt_is_repeated_once() {
    let mut session = connect(&server());
    let interrupt = session.context().interrupt.clone();
    for (text, cancels) in [("SELECT 1 AS once", 1), ("SELECT 1 AS twice", 2)] {
        offer(&mut session, text, &|_| {});
        for _ in 0..cancels {
            offer(&mut session, text, &|_| interrupt.raise(InterruptReason::UserCancel));
        }
        assert!(!session.prepare_known("", text, &[]).unwrap());
        assert_eq!(gets_template(&mut session, text, &|_| {}), cancels == 1, "{text}");
    }
}

#[test]
fn the_search_for_parameters_ends_after_its_trials() {
    let mut session = connect(&server());
    // The literals of a constant condition must stay fixed, and the first literal is tried last.
    for conditions in [1, MAX_TRIALS] {
        let text = format!("SELECT 7{}", ", 1 = 2".repeat(conditions));
        assert_eq!(gets_template(&mut session, &text, &|_| {}), conditions == 1, "{text}");
    }
}

#[test]
fn costly_and_large_plans_get_no_template() {
    let mut session = session();
    assert!(gets_template(&mut session, "SELECT 7 FROM t", &|plan| assert!(plan.cost() <= MAX_COST)));
    assert!(!gets_template(&mut session, "SELECT 7 FROM t, t u", &|plan| assert!(plan.cost() > MAX_COST)));
    assert!(!gets_template(&mut session, "SELECT 7", &|plan| plan.bytes = MAX_PLAN_BYTES + 1));
    assert!(gets_template(&mut session, "SELECT 7", &|plan| plan.bytes = MAX_PLAN_BYTES));
}

/// Sends a Parse message for the unnamed statement. Returns whether the text was parsed.
fn parse(session: &mut Session, text: &str, hints: &[u32]) -> Result<bool> {
    Ok(!session.prepare_known("", text, hints)? && session.prepare("", text, hints).map(|()| true)?)
}

/// Binds the unnamed statement to values, which are separated by spaces, and runs it.
fn execute(session: &mut Session, values: &str) -> Result<String> {
    let values: Vec<_> = values.split(' ').map(|value| (value != "NULL").then_some(value.as_bytes())).collect();
    session.bind("", "", &[], &values, &[])?;
    finish(session)
}

/// Returns all that a client sees of a statement with parameters.
fn answer_with(session: &mut Session, text: &str, hints: &[u32], values: &str) -> String {
    let outcome = parse(session, text, hints).and_then(|_| {
        let described = session.describe_statement("")?;
        Ok((described.parameters, described.columns, execute(session, values)?))
    });
    let outcome = outcome.inspect_err(|_| session.statement_failed()).map_err(|error| error.fields().clone());
    format!("{outcome:?} {:?}", session.take_notices())
}

#[test]
fn a_repeated_shape_with_parameters_is_neither_parsed_nor_planned() {
    let mut session = session();
    for (form, values, expected) in [
        ("SELECT id FROM t WHERE a = $1 AND id IN (#, 7, 9) LIMIT $2", "# 5", "# SELECT 1"),
        ("SELECT id FROM t WHERE id > # - 1 ORDER BY id LIMIT $1 OFFSET $2", "1 0", "# SELECT 1"),
        ("SELECT id FROM t WHERE id = # AND ($1::int IS NULL OR n = $2)", "NULL 0", "# SELECT 1"),
        ("UPDATE t SET n = #, a = $2 WHERE id = $1 RETURNING n, a", "1 3", "#.00|3 UPDATE 1"),
    ] {
        for hints in [&[][..], &[20, 0]] {
            for number in 21..26 {
                let filled = |form: &str| form.replace('#', &number.to_string());
                let before = plans_made(&session);
                let was_parsed = parse(&mut session, &filled(form), hints).unwrap();
                assert_eq!(execute(&mut session, &filled(values)).unwrap(), filled(expected));
                assert_eq!(was_parsed, number < 23, "{form}");
                assert_eq!(plans_made(&session) > before, was_parsed, "{form}");
            }
        }
    }
}

/// Statements with one parameter, in which `#` and `@` stand for two numbers.
const TRICKY_WITH_PARAMETER: &[&str] = &[
    "SELECT $1, #, pg_typeof($1), '@'",
    "SELECT $1 + #, $1 + (# + @)::numeric",
    "SELECT $1 = '#', coalesce($1, '@')",
    "SELECT id FROM t WHERE id IN (#, $1, @) ORDER BY id",
    "SELECT id FROM t WHERE id IN (#, 5, 6, 7, 8, 9, 10, 11, @) ORDER BY id LIMIT $1",
    "SELECT count(*) FROM t WHERE ($1::int IS NULL OR id < $1) AND n > #",
    "SELECT count(*) FROM t WHERE $1 = # OR id = @",
    "SELECT a + $1 + # FROM t WHERE id < 3 GROUP BY a + $1 + @ ORDER BY 1",
    "SELECT nextval('q') + 3, $1::int FROM t WHERE id < 3 ORDER BY nextval('q') + #",
    "SELECT $1::small, # / @",
    "SELECT k FROM p WHERE k = $1 OR k = # ORDER BY k",
    "INSERT INTO w (id, k) VALUES (#, $1) ON CONFLICT (id) DO UPDATE SET n = @ RETURNING *",
];

#[test]
fn templates_with_parameters_change_nothing_that_a_client_sees() {
    let cases = "1 1 1,2 2 2,1 2 3,2 1 2,3 3 NULL,4 1 NULL,5 5 900,6 1 900,2 0 1,3 1 x,3 2 1 1,4 4 -1,1.5 1 1,7 7 0";
    let mut cached = session();
    let mut uncached = session();
    query(&mut uncached, "SET plan_cache_mode = force_custom_plan");
    for form in TRICKY_WITH_PARAMETER {
        for hints in [&[][..], &[20]] {
            for case in cases.split(',') {
                let case: Vec<_> = case.splitn(3, ' ').collect();
                let text = form.replace('#', case[0]).replace('@', case[1]);
                let answer = |session| answer_with(session, &text, hints, case[2]);
                assert_eq!(answer(&mut cached), answer(&mut uncached), "{text} with {}", case[2]);
            }
        }
        let text = form.replace(['#', '@'], "8");
        assert_eq!(answer(&mut cached, Protocol::Simple, &text), answer(&mut uncached, Protocol::Simple, &text));
    }
    let statistics = "SELECT query, queryid, calls, rows FROM pg_stat_statements WHERE query !~ '^SET' ORDER BY 1";
    assert_eq!(query(&mut cached, statistics), query(&mut uncached, statistics));
}

#[test]
fn each_bind_message_chooses_the_class() {
    let mut session = session();
    let steps = [("3", true), ("3", true), ("4", false), ("900", true), ("901", false), ("5", false)];
    for (number, (bound, is_planned)) in steps.into_iter().enumerate() {
        let before = plans_made(&session);
        let text = format!("SELECT count(n), {number} FROM t WHERE id <= $1");
        assert_eq!(parse(&mut session, &text, &[]).unwrap(), number < 2);
        assert_eq!(execute(&mut session, bound).unwrap(), format!("{bound}|{number} SELECT 1"));
        assert_eq!(plans_made(&session) > before, is_planned, "{text}");
        assert_eq!(execute(&mut session, "2").unwrap(), format!("2|{number} SELECT 1"));
    }
}

#[test]
fn parameters_keep_their_types_when_their_template_becomes_invalid() {
    let mut session = session();
    let mut other = connect(&session.context().server);
    for number in 1..=3 {
        assert_eq!(parse(&mut session, &format!("SELECT a, {number} FROM t WHERE id = $1"), &[]).unwrap(), number < 3);
        assert_eq!(execute(&mut session, "7").unwrap(), format!("7|{number} SELECT 1"));
    }
    assert_eq!(query(&mut other, "ALTER TABLE t ALTER id TYPE numeric USING id + 2"), "ALTER TABLE");
    assert_eq!(execute(&mut session, "7").unwrap(), "5|3 SELECT 1");
    assert_eq!(session.describe_statement("").unwrap().parameters, [alluvium_types::DataType::INT4]);
    let before = plans_made(&session);
    assert_eq!(execute(&mut session, "8").unwrap(), "6|3 SELECT 1");
    assert_eq!(plans_made(&session), before);
}

#[test]
fn the_history_of_plans_shows_only_parameters_of_the_client() {
    let mut session = session();
    for id in 1..=3 {
        query(&mut session, "SELECT pg_stat_statements_reset()");
        parse(&mut session, &format!("SELECT a FROM t WHERE id = {id} AND n <> $1"), &[]).unwrap();
        execute(&mut session, "0").unwrap();
    }
    let plan = query(&mut session, "SELECT plan FROM alluvium_statement_plans WHERE query LIKE 'SELECT a %'");
    assert!(plan.contains("id = ?") && plan.contains("$1"), "{plan}");
}

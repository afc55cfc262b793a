//! The SQL scripts of `sql/tests` on the real engine. Each statement gives the script's answer, and each query gives the same one as a
//! view, as a CTE, prepared, without indexes, by columns and on a replica.
//!
//! Rows are compared in order if the query has an ORDER BY, and errors by their SQLSTATE. `query_forms/exemptions.txt` lists the
//! exceptions with their reasons. `ALLUVIUM_SCRIPT=joins` runs only the scripts with that in their name.
//!
//! A script runs in one of the forms, which `choice.rs` chooses. With `ALLUVIUM_SCRIPT` or `ALLUVIUM_FORMS=all` it runs in all of them.
//! With the forms of [`ONLINE_FORMS`], every table counts as large, so the script's schema changes run online.

mod choice;
mod client;
mod forwarded;
mod moving;
mod notation;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use choice::{FORMS, Forms};
use client::{Answer, Client};
use notation::Notation;

use crate::harness::Program;
use crate::harness::tools::{repository, setting};

/// Scripts that run at once. Each spends much of its time waiting: for its server to start, for the log and for the replica.
const WORKERS: usize = 3;
/// The forms whose scripts run with `alluvium.online_ddl_min_rows = 0`. They share the runs of other checks, and so add none.
const ONLINE_FORMS: [&str; 2] = ["cte", "replica"];
/// Settings that the replica's session takes from the script's. Those for superusers come before the role.
const SETTINGS: &str = "'search_path', 'TimeZone', 'DateStyle', 'IntervalStyle', 'extra_float_digits', 'bytea_output', 'work_mem', 'temp_file_limit', \
    'session_authorization', 'role', 'default_text_search_config', 'pg_trgm.similarity_threshold', 'standard_conforming_strings', 'xmloption',
    'restrict_nonsystem_relation_kind', 'check_function_bodies'";

#[derive(Default)]
struct Report {
    /// Comparisons in each form.
    counts: BTreeMap<&'static str, usize>,
    failures: Vec<String>,
}

/// One script's sessions.
struct Script<'s> {
    name: String,
    notation: Notation,
    forms: &'static [&'static str],
    primary: Client,
    /// Present if `replica` is among the forms.
    replica: Option<Client>,
    /// Names of the temporary relations and sequences; none if the replica's session has yet to follow a statement.
    primary_only: Option<Vec<String>>,
    exemptions: &'s str,
    report: &'s mut Report,
}

impl Script<'_> {
    fn is_exempt(&self, form: &str, statement: &str) -> bool {
        let statement = statement.to_lowercase();
        let mut rules =
            self.exemptions.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(": "));
        rules.any(|(forms, text)| {
            statement.contains(text) && forms.split(' ').any(|named| named == form || named == "all")
        })
    }

    fn count(&mut self, form: &'static str) {
        *self.report.counts.entry(form).or_default() += 1;
    }

    fn fail(&mut self, form: &str, statement: &str, expected: impl std::fmt::Debug, found: &Answer) {
        let name = &self.name;
        let Answer { rows, error, .. } = found;
        self.report
            .failures
            .push(format!("{name}, {form}: {statement}\n  expected {expected:?}\n  found    {:?}", (rows, error)));
    }

    fn statement(&mut self, statement: &str, expected: &str) {
        let query = statement.trim_end_matches(';');
        let first = words(query).next().unwrap_or_default();
        let is_query = ["select", "with", "values", "table"].contains(&&*first) && !outermost(query).contains(';');
        // The forms come first, because an error of the statement itself ends its transaction.
        let first_answer = if is_query && self.primary.status != b'E' && !self.is_exempt("all", query) {
            let first_answer = self.primary.try_out(query);
            self.compare_forms(query, &first_answer);
            Some(first_answer)
        } else {
            self.primary_only = None;
            None
        };
        let mut found = self.primary.run(statement);
        if self.forms.iter().any(|form| ONLINE_FORMS.contains(form)) {
            found.forget_notices_of_blocking();
        }
        self.primary_only.take_if(|_| words(query).any(|word| word == "set_config"));
        self.count("plain");
        let expected = self.notation.trim(expected);
        let written = self.notation.write(&found);
        if written != expected {
            let name = &self.name;
            self.report.failures.push(format!("{name}: {statement}\n-- expected\n{expected}\n-- found\n{written}\n"));
        }
        // The run that was compared with the script may have used a cached plan, so the first run must agree with it.
        if let Some(first_answer) = first_answer
            && (&first_answer.rows, &first_answer.error) != (&found.rows, &found.error)
        {
            self.fail("first run", query, (&found.rows, &found.error), &first_answer);
        }
    }

    fn compare_forms(&mut self, query: &str, plain: &Answer) {
        // Text with a syntax error means something else inside other text.
        if plain.state() == Some("42601") {
            return;
        }
        let is_ordered = outermost(query).contains("order by");
        let comparable = |answer: &Answer| {
            let mut rows = answer.rows.clone();
            if !is_ordered {
                rows.sort();
            }
            (rows, answer.state().map(str::to_owned))
        };
        for &form in self.forms {
            if !self.is_exempt(form, query)
                && let Some(found) = self.in_form(form, query, plain)
            {
                self.count(form);
                if comparable(&found) != comparable(plain) {
                    self.fail(form, query, (&plain.rows, &plain.error), &found);
                }
            }
        }
    }

    /// None where the form does not apply.
    fn in_form(&mut self, form: &str, query: &str, plain: &Answer) -> Option<Answer> {
        match form {
            "view" => {
                // The names of a view's columns must differ. A query that is refused before it runs has no columns.
                let names: Vec<String> = (0..plain.width?).map(|at| format!("c{at}")).collect();
                let names = if names.is_empty() { String::new() } else { format!("({})", names.join(", ")) };
                let found = self
                    .primary
                    .try_out(&format!("CREATE TEMP VIEW query_form {names} AS {query}\n; SELECT * FROM query_form"));
                // A read-only transaction cannot create a view, and a view cannot have a column of a pseudo-type.
                Some(found).filter(|found| !matches!(found.state(), Some("25006" | "42P16")))
            }
            "cte" => Some(self.primary.try_out(&format!("WITH query_form AS ({query}\n) SELECT * FROM query_form"))),
            "prepared" => {
                let (text, values) = with_parameters(query);
                let generic = "SET LOCAL plan_cache_mode = force_generic_plan";
                let found = self
                    .primary
                    .try_out(&format!("{generic}; PREPARE query_form AS {text}\n; EXECUTE query_form{values}"));
                self.primary.try_out("DEALLOCATE query_form");
                Some(found)
            }
            "unindexed" => Some(
                self.primary
                    .try_out(&format!("SET LOCAL enable_indexscan = off; SET LOCAL enable_bitmapscan = off; {query}")),
            ),
            "columns" => {
                let force = "SET LOCAL alluvium.columnar = force";
                // The plan of a query that names no relation has no columnar part.
                let plan = match words(query).any(|word| word == "from" || word == "table") {
                    true => self.primary.try_out(&format!("{force}; EXPLAIN ANALYZE {query}")),
                    false => Answer::default(),
                };
                if plan.rows.concat().contains("internal error") {
                    self.fail(form, query, "no fallback for an internal error", &plan);
                } else if plan.rows.concat().contains(" segments, ") {
                    self.count("with a columnar part");
                }
                Some(self.primary.try_out(&format!("{force}; {query}")))
            }
            _ => self.on_replica(query),
        }
    }

    /// A replica sees neither uncommitted rows nor temporary tables. Of a sequence it shows the last reserved value, as in PostgreSQL.
    fn on_replica(&mut self, query: &str) -> Option<Answer> {
        if self.primary.status != b'I' {
            return None;
        }
        let replica = self.replica.as_mut().expect("a script in this form has a replica");
        let primary_only = self.primary_only.get_or_insert_with(|| {
            let lsn = self.primary.rows("SELECT pg_current_wal_lsn()").concat();
            replica.rows(&format!("RESET SESSION AUTHORIZATION; SET alluvium.read_after = '{lsn}'"));
            let set = "format('SELECT set_config(%L, %L, false);', name, current_setting(name))";
            replica.rows(&self.primary.rows(&format!("SELECT {set} FROM unnest(ARRAY[{SETTINGS}]) AS name")).concat());
            self.primary.rows("SELECT relname FROM pg_catalog.pg_class WHERE relpersistence = 't' OR relkind = 'S'")
        });
        (!words(query).any(|word| primary_only.contains(&word))).then(|| replica.run(query))
    }
}

fn words(text: &str) -> impl Iterator<Item = String> {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_')
        .filter(|word| !word.is_empty())
        .map(str::to_lowercase)
}

/// The text outside of strings and parentheses, in lower case.
fn outermost(query: &str) -> String {
    let mut depth = 0;
    let outside = query.split('\'').step_by(2).flat_map(str::chars).filter(|letter| {
        depth += i32::from(*letter == '(') - i32::from(*letter == ')');
        depth == 0
    });
    outside.collect::<String>().to_lowercase()
}

/// The query with a parameter for each string that is cast, and the arguments of EXECUTE. Equal literals share their parameter, so that
/// expressions still match those of GROUP BY.
fn with_parameters(query: &str) -> (String, String) {
    let pieces: Vec<&str> = query.split('\'').collect();
    let mut text = pieces[0].to_owned();
    let mut literals = Vec::new();
    for pair in pieces[1..].chunks(2) {
        let &[value, after] = pair else { return (query.to_owned(), String::new()) };
        let Some(cast) = after.strip_prefix("::").filter(|_| text.ends_with([' ', '('])) else {
            text += &format!("'{value}'{after}");
            continue;
        };
        let literal = (value, cast.split([' ', ',', ')']).next());
        let at = literals.iter().position(|known| *known == literal).unwrap_or_else(|| {
            literals.push(literal);
            literals.len() - 1
        });
        text += &format!("${}{after}", at + 1);
    }
    let values: Vec<String> = literals.iter().map(|(value, _)| format!("'{value}'")).collect();
    (text, if values.is_empty() { String::new() } else { format!("({})", values.join(", ")) })
}

/// Returns each statement of a script with its expected answer.
fn steps(path: &Path) -> Vec<(String, String)> {
    let step = |block: &str| {
        let block = block.lines().filter(|line| !line.starts_with('#')).collect::<Vec<_>>().join("\n");
        block.split_once("\n----").map(|(statement, expected)| (statement.trim().to_owned(), expected.to_owned()))
    };
    std::fs::read_to_string(path).expect("a readable script").split("\n\n").filter_map(step).collect()
}

fn run_script(path: &Path, notation: Notation, forms: &'static [&'static str], exemptions: &str, report: &mut Report) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    // The scripts expect the limits of the stack and of one value, which a small `--memory` would lower.
    let mut options = vec!["--memory", "2GiB"];
    let has_replica = forms.contains(&"replica");
    if has_replica {
        options.extend(["--replicas", "1", "--read-listen", "127.0.0.1:0"]);
    }
    let program = Program::start_with(directory.path(), &options);
    let is_online = forms.iter().any(|form| ONLINE_FORMS.contains(form));
    let options = if is_online { "options\0-calluvium.online_ddl_min_rows=0\0" } else { "" };
    let primary = Client::connect_with(program.address, options);
    let mut replica = has_replica.then(|| Client::connect(program.address_of("reads")));
    if let Some(replica) = &mut replica {
        assert_eq!(replica.rows("SELECT pg_is_in_recovery()"), ["t"]);
    }
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let mut script = Script { name, notation, forms, primary, replica, primary_only: None, exemptions, report };
    for (statement, expected) in steps(path) {
        script.statement(&statement, &expected);
    }
    program.kill();
}

/// Runs the scripts of a folder. If every script runs in a form, at least `queries` must be compared in it, and `by_columns` of the form
/// `columns` must have a columnar part.
fn check(notation: Notation, queries: usize, by_columns: usize) {
    let folder = notation.folder();
    let exemptions =
        std::fs::read_to_string(repository().join("tests/sql/query_forms/exemptions.txt")).expect("a readable list");
    let only = setting("ALLUVIUM_SCRIPT", String::new());
    let forms = Forms::from_environment(!only.is_empty());
    let mut scripts = crate::harness::scripts::find(&repository().join("sql/tests").join(folder), "slt");
    scripts.retain(|path| path.file_name().is_some_and(|name| name.to_string_lossy().contains(&only)));
    // The longest script starts first.
    scripts.sort_by_key(|path| Reverse(path.metadata().expect("a readable script").len()));
    let next = AtomicUsize::new(0);
    let work = || {
        let mut report = Report::default();
        while let Some(path) = scripts.get(next.fetch_add(1, Ordering::Relaxed)) {
            run_script(path, notation, forms.of_script(path), &exemptions, &mut report);
        }
        report
    };
    let Report { mut counts, mut failures } = Report::default();
    std::thread::scope(|scope| {
        for worker in [(); WORKERS].map(|()| scope.spawn(work)) {
            let report = worker.join().expect("every script runs to its end");
            report.counts.into_iter().for_each(|(form, count)| *counts.entry(form).or_default() += count);
            failures.extend(report.failures);
        }
    });
    println!("{folder}, {forms:?}: {counts:?}");
    assert!(
        failures.is_empty(),
        "{} differences; ALLUVIUM_SCRIPT=NAME repeats a script in all forms:\n{}",
        failures.len(),
        failures.join("\n")
    );
    if only.is_empty() {
        assert_coverage(forms, &counts, queries, by_columns);
    }
}

/// Fails if too few queries were compared, as happens when an exemption is too wide or a form stops applying.
fn assert_coverage(forms: Forms, counts: &BTreeMap<&str, usize>, queries: usize, by_columns: usize) {
    let count = |form: &str| counts.get(form).copied().unwrap_or(0);
    if forms == Forms::ByName {
        // The share of one form depends on the scripts that fall to it.
        assert!(FORMS.into_iter().all(|form| count(form) > 0), "{counts:?}");
        assert!(FORMS.into_iter().map(count).sum::<usize>() >= queries, "{counts:?}");
        assert!(count("with a columnar part") > 0, "{counts:?}");
        return;
    }
    for &form in forms.names() {
        assert!(count(form) >= queries, "{form}: {counts:?}");
        assert!(form != "columns" || count("with a columnar part") >= by_columns, "{counts:?}");
    }
}

#[test]
fn golden_scripts_have_one_answer_in_their_forms() {
    check(Notation::Golden, 330, 65);
}

#[test]
fn session_scripts_have_one_answer_in_their_forms() {
    check(Notation::Sessions, 450, 100);
}

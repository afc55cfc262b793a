//! Fault injection in nested frames: after an error or a panic at any depth, a session has the role, the settings, the cursors and
//! the locks that it had before.
//!
//! Each of [`FRAMES`] enters one kind of frame and calls `step()`, which runs the next statement of the table `chain`. The server's
//! clock injects the panics and cancellations: while nested statements are tracked, it is read before and after each of them.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Weak};

use alluvium_base::store::InterruptReason;
use alluvium_compute::testing::empty_store;
use alluvium_session::{Session, SessionContext};
use parking_lot::Mutex;

use super::{answer, connect};
use crate::servers::open_server;

const SCHEMA: &str = r#"
    create role definer superuser; create role owner superuser; create schema authorization definer;
    create table chain (depth int, statement text); create sequence depth; create table locked ();
    create function step() returns int language plpgsql as $$ declare next int = nextval('public.depth');
        begin execute coalesce((select statement from public.chain where depth = next), ''); return 1; end $$;
    create function state() returns text language sql as $$ select concat_ws(' ', current_user, current_schemas(true),
        current_setting('work_mem'), current_setting('app.fault'), pg_trigger_depth(), (select count(*) from pg_cursors)) $$;
    create function fault() returns int language plpgsql as $$ declare c cursor for select 1;
        begin
            open c; lock public.locked; perform pg_advisory_xact_lock(1);
            perform set_config('app.fault', 'on', true); perform clock_timestamp();
            return 1 / (random() < 0)::int;
        end $$;
    create function defined() returns int language plpgsql security definer as 'begin return public.step(); end';
    create function configured() returns int language sql set search_path = definer set work_mem = '77MB' as 'select public.step()';
    create procedure called() language sql security definer set work_mem = '88MB' as 'select public.step()';
    create function handled() returns int language plpgsql as $$ declare before text = public.state();
        begin return public.step(); exception when division_by_zero then assert public.state() = before; raise; end $$;
    create function stepping() returns trigger language plpgsql as 'begin perform public.step(); return old; end';
    create table triggered (a int);
    create trigger t after insert on triggered referencing new table as added execute function stepping();
    create table parent (a int primary key); create table child (a int references parent on delete cascade);
    insert into parent values (1); insert into child values (1);
    create trigger t before delete on child for each row execute function stepping();
    create materialized view refreshed as select step() with no data;
    create function key(int) returns int language plpgsql immutable as 'begin return public.step(); end';
    create table indexed (a int); create index on indexed (key(a)); insert into indexed values (1);
    alter function defined owner to definer; alter procedure called owner to definer;
    alter table child owner to owner; alter table indexed owner to owner; alter materialized view refreshed owner to owner;
    set app.fault = 'off'"#;

const FRAMES: [&str; 9] = [
    "select public.defined()",
    "select public.configured()",
    "call public.called()",
    "select public.handled()",
    "insert into public.triggered values (1)",
    "delete from public.parent",
    "refresh materialized view public.refreshed",
    "reindex table public.indexed",
    "do $$ declare r record; begin for r in select public.step() loop end loop; end $$",
];

/// The event at which the clock fails.
#[derive(Clone, Copy, Debug)]
enum Injection {
    /// None: `fault()` divides by zero.
    Never,
    /// A panic once `fault()` is running.
    PanicInFault,
    /// A panic after so many further readings.
    PanicAfter(u32),
    /// A cancellation after so many.
    CancelAfter(u32),
}

struct Bed {
    session: Session,
    other: Session,
    injection: Arc<Mutex<(Injection, Weak<SessionContext>)>>,
    _temporary: tempfile::TempDir,
}

fn read_clock(injection: &Mutex<(Injection, Weak<SessionContext>)>) -> i64 {
    let (injection, context) = &mut *injection.lock();
    let Some(context) = context.upgrade() else { return 0 };
    let is_in_fault =
        || context.connection.settings.try_lock().is_some_and(|all| all.show("app.fault").is_ok_and(|on| on == "on"));
    match injection {
        Injection::Never => {}
        Injection::PanicInFault if !is_in_fault() => {}
        Injection::PanicAfter(left @ 1..) | Injection::CancelAfter(left @ 1..) => *left -= 1,
        Injection::CancelAfter(_) => {
            *injection = Injection::Never;
            context.interrupt.raise(InterruptReason::UserCancel);
        }
        Injection::PanicInFault | Injection::PanicAfter(_) => {
            *injection = Injection::Never;
            resume_unwind(Box::new("injected"));
        }
    }
    0
}

impl Bed {
    fn new() -> Self {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let injection = Arc::new(Mutex::new((Injection::Never, Weak::new())));
        let shared = Arc::clone(&injection);
        let clock = Arc::new(move || read_clock(&shared));
        let server = open_server(empty_store(), temporary.path().to_owned(), clock);
        let server = Arc::new(server.expect("an empty store opens"));
        let mut session = connect(&server);
        assert_eq!(answer(&mut session, SCHEMA), "SET");
        injection.lock().1 = Arc::downgrade(session.context());
        Self { session, other: connect(&server), injection, _temporary: temporary }
    }

    fn set_chain(&mut self, inner: &[&str]) {
        let rows = inner.iter().chain(&["select public.fault()"]).zip(1..);
        let rows: Vec<_> = rows.map(|(statement, depth)| format!("({depth}, $chain${statement}$chain$)")).collect();
        let filled =
            answer(&mut self.session, &format!("delete from chain; insert into chain values {}", rows.join(", ")));
        assert!(filled.starts_with("INSERT"), "{filled}");
    }

    /// Runs the chain below `outer`, and checks the session. Returns the answer, and whether the injection has happened.
    fn run(&mut self, outer: &str, injection: Injection) -> (String, bool) {
        let context = Arc::clone(self.session.context());
        let identity = || (context.role(), context.search_path(), context.settings().typed().work_mem_bytes);
        let state = "select state(), set_config('role', 'none', true), setval('depth', 1, false)";
        let before = (identity(), answer(&mut self.session, state));
        self.injection.lock().0 = injection;
        let outcome = catch_unwind(AssertUnwindSafe(|| answer(&mut self.session, outer)));
        let has_happened =
            matches!(std::mem::replace(&mut self.injection.lock().0, Injection::Never), Injection::Never);
        // Before the rollback, which would hide a frame that has not restored its settings.
        let after_unwinding = identity();
        self.session.statement_failed();
        assert_eq!((after_unwinding, answer(&mut self.session, state)), before, "{outer}, {injection:?}");
        let locks = "lock locked, triggered, parent, child, indexed nowait; select pg_try_advisory_xact_lock(1)";
        assert_eq!(answer(&mut self.other, locks), "t\nSELECT 1", "{outer}, {injection:?}");
        let outcome =
            outcome.unwrap_or_else(|panic| (*panic.downcast::<&str>().expect("the injected panic")).to_owned());
        (outcome, has_happened)
    }
}

#[test]
fn a_fault_below_two_frames_leaves_the_session_as_it_was() {
    let mut bed = Bed::new();
    for inner in FRAMES {
        bed.set_chain(&[inner]);
        for outer in FRAMES.into_iter().filter(|outer| *outer != inner) {
            // The function of an index cannot run DDL.
            if outer.starts_with("reindex") && inner.starts_with("refresh") {
                assert!(bed.run(outer, Injection::Never).0.starts_with("ERROR:  0A000"));
                continue;
            }
            assert_eq!(bed.run(outer, Injection::Never).0, "ERROR:  22012: division by zero", "{outer}; {inner}");
            assert_eq!(bed.run(outer, Injection::PanicInFault).0, "injected", "{outer}; {inner}");
        }
    }
}

#[test]
fn a_fault_at_any_step_of_a_frame_leaves_the_session_as_it_was() {
    let mut bed = Bed::new();
    bed.set_chain(&[]);
    assert_eq!(answer(&mut bed.session, "set pg_stat_statements.track = 'all'"), "SET");
    for injection in [Injection::PanicAfter, Injection::CancelAfter] {
        let mut steps_of = |outer| (0..).take_while(|readings| bed.run(outer, injection(*readings)).1).count();
        let without_frame = steps_of("select public.fault()");
        for outer in FRAMES {
            let steps = steps_of(outer);
            assert!(steps > without_frame, "{outer} has {steps} steps, and its innermost call has {without_frame}");
        }
    }
}

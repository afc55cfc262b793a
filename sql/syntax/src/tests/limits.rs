//! Deep nesting costs neither more stack than there is, nor more than linear time.

use std::sync::mpsc;
use std::time::Duration;

use alluvium_base::error::SqlState;

use crate::{parse, parse_plpgsql};

/// Runs on a stack like that of the server's threads, and fails if the work takes more than two minutes.
fn with_server_stack(work: impl FnOnce() + Send + 'static) {
    let (done, wait) = mpsc::sync_channel(1);
    let thread = std::thread::Builder::new().stack_size(alluvium_base::stack::STACK_BYTES);
    let run = move || {
        work();
        done.send(()).unwrap();
    };
    alluvium_base::thread::Thread::spawn(thread, run).unwrap();
    wait.recv_timeout(Duration::from_secs(120)).expect("the work ends without a panic, and in time");
}

#[test]
fn deep_statements_are_refused_not_overrun() {
    with_server_stack(|| {
        // A subquery takes much more stack than an expression, most of all without optimisation.
        for (head, open, inner, close, depth) in [
            ("select ", "(", "1", ")", 2_000),
            ("select ", "f(", "1", ")", 2_000),
            ("select ", "", "1", "+1", 2_000),
            ("select ", "not ", "a", "", 2_000),
            ("select ", "(select ", "1", ")", 500),
            ("", "create procedure p() begin atomic ", "select", "; end", 100),
        ] {
            let nested = |depth: usize| format!("{head}{}{inner}{}", open.repeat(depth), close.repeat(depth));
            parse(&nested(depth)).unwrap_or_else(|error| panic!("{open}: {error}"));
            assert_eq!(parse(&nested(1_000_000)).unwrap_err().state(), SqlState::STATEMENT_TOO_COMPLEX, "{open}");
        }
        assert_eq!(
            parse_plpgsql(&"begin ".repeat(1_000_000), &Default::default()).unwrap_err().state(),
            SqlState::STATEMENT_TOO_COMPLEX
        );
        // Lists are no nests.
        parse(&format!("select {}true", "a = 1 and ".repeat(100_000))).unwrap();
    });
}

/// A production that read its operand twice would take 2¹⁰⁰ steps for one of these texts.
#[test]
fn nothing_is_read_again_in_the_hope_of_another_meaning() {
    let shapes = [
        ("select ", "replace(", "a", ", 'b', 'c')"),
        ("select ", "position(", "a", " in b)"),
        ("select ", "substring(", "a", ", 1)"),
        ("select ", "cast(", "a", " as int)"),
        ("select ", "(", "a", ")"),
        ("select ", "(1, ", "a", ")"),
        ("select ", "case when ", "a", " then 1 end"),
        ("select ", "case ", "a", " when 1 then 2 end"),
        ("select ", "a in (", "b", ")"),
        ("select ", "(select ", "1", ")"),
        ("select ", "a.", "b", ""),
        ("select ", "interval(", "1", ")"),
        ("select ", "array[", "1", "]"),
        ("select * from ", "((select * from ", "t", ") a join t on true)"),
        ("insert into t select * from ", "(", "a join b on true", ")"),
    ];
    with_server_stack(move || {
        for (head, open, inner, close) in shapes {
            let text = format!("{head}{}{inner}{}", open.repeat(100), close.repeat(100));
            assert!(parse(&text).err().is_none_or(|error| error.state() == SqlState::SYNTAX_ERROR), "{open}");
            assert_eq!(parse(&format!("{text} +")).unwrap_err().state(), SqlState::SYNTAX_ERROR, "{open}");
        }
    });
}

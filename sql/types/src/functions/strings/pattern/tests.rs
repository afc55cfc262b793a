//! The library's answers against those of the simulation. `tests/sql/patterns.rs` compares both with PostgreSQL.

use super::*;

fn all(pattern: &Pattern, text: &str) -> (bool, Vec<Found>) {
    (pattern.is_match(text).unwrap(), pattern.matches(text, 0).collect::<Result<_>>().unwrap())
}

/// Returns a pattern that the library has compiled.
fn compiled(source: &str) -> Pattern {
    let pattern = Pattern::compile(source, Options::default()).unwrap();
    let prefilter = pattern.prefilter.as_ref().expect("a small pattern");
    assert!(prefilter.is_match(&" ".repeat(300)).unwrap().is_some(), "{source}");
    pattern
}

#[test]
fn the_library_compiles_a_pattern_only_after_many_short_texts() {
    let pattern = Pattern::compile(r"^\w+\s*[a-f]+$", Options::default()).unwrap();
    let is_compiled_after = |searches| {
        assert!((0..searches).all(|_| pattern.is_match("abc def").unwrap()));
        pattern.prefilter.as_ref().unwrap().is_compiled()
    };
    assert!(!is_compiled_after(20));
    assert!(is_compiled_after(200));
}

#[test]
fn the_prefilter_changes_no_answer() {
    let items = ["a", "b*", "([ab]?)", "(.+)", "a*?", "(.{1,2}?)", "(a|ab)", "(b?a)*", r"\y", r"\M", "^", "$", "é"];
    for first in items {
        for rest in items.iter().flat_map(|second| ["", "(b*)", "b??"].map(|third| format!("{second}{third}"))) {
            let source = format!("{first}{rest}");
            let mut pattern = compiled(&source);
            let texts = ["", "ab", "aabba b", "bééab a"];
            let fast = texts.map(|text| all(&pattern, text));
            pattern.prefilter.as_mut().expect("a small pattern").poll_beyond(3);
            assert_eq!(texts.map(|text| all(&pattern, text)), fast, "{source}, polled");
            pattern.prefilter = None;
            assert_eq!(texts.map(|text| all(&pattern, text)), fast, "{source}, simulated");
        }
    }
}

#[test]
fn large_patterns_match_or_are_refused() {
    let compile = |source: &str| Pattern::compile(source, Options::default());
    assert!(compile(r"^\w{1,255}@\w{1,255}$").unwrap().is_match("é@b").unwrap());
    let nested = |levels| format!("{}a{}", "(".repeat(levels), ")+".repeat(levels));
    assert_eq!(compile(&nested(100)).unwrap().find("aa", 0).unwrap().unwrap()[100], Some((1, 2)));
    for source in [nested(2500), "((a{255}){255}){255}".into(), r"[\w]".repeat(15_000), "(((){255}){255}){255}".into()]
    {
        assert_eq!(compile(&source).err(), Some(too_complex()), "{}", &source[..20]);
    }
}

#[test]
fn the_library_divides_a_match_after_an_optional_prefix() {
    for (source, is_complete) in [
        ("^c?a(?:ba)?([^c]+)c.*$", true),
        ("(?:ab)*(.+)$", true),
        ("^c?a(ba)?([^c]+)c.*$", true),
        ("(ab)?a?(b?.+)$", true),
        ("(ab)?(a?)b?c$", true),
        ("()?(.*)$", false),
        ("a?(ab)?(.*)$", false),
        ("a?(?:ab)?(.*)$", false),
        ("(?:ab)?(a?b?a?c?)", false),
        ("(?:a|ab)?(.*)$", false),
    ] {
        let mut pattern = compiled(source);
        let texts = ["", "ab", "abac", "ababc", "cabaéc\nc", "abab"];
        let fast = texts.map(|text| all(&pattern, text));
        let outcome = pattern.prefilter.take().unwrap().find("ababc", 0, &mut Found::from([None; 3])).unwrap();
        assert_eq!(matches!(outcome, Outcome::Complete), is_complete, "{source}");
        assert_eq!(texts.map(|text| all(&pattern, text)), fast, "{source}");
    }
}

#[test]
fn a_tail_that_takes_any_text_is_not_searched() {
    for head in ["", "^", "a", "(a*)", "(.*)b", "(.+?)b", "(a|ab)", r"b\y", "^c?a(?:ba)?([^c]+)c", "(?n)(a)", "(?w)a"] {
        for tail in [".*", ".*$", "(.*)", "(.*)$", ".*?", ".*?$", "(.*?)$", ".+$", "(.)*", "((.*))", "[^c]*$"] {
            let mut pattern = compiled(&format!("{head}{tail}"));
            let texts = ["", "ab", "éab ab", "cabaéc\nac"];
            let fast = texts.map(|text| all(&pattern, text));
            pattern.prefilter = None;
            assert_eq!(texts.map(|text| all(&pattern, text)), fast, "{head}{tail}");
        }
    }
    // With its tail, this match would be too long for the library.
    let mut prefilter = compiled("^(a+)/(.*)$").prefilter.unwrap();
    prefilter.poll_beyond(3);
    let mut found = Found::from([None; 3]);
    assert!(matches!(prefilter.find("aa/bbbb", 0, &mut found).unwrap(), Outcome::Complete));
    assert_eq!(found[..], [Some((0, 7)), Some((0, 2)), Some((3, 7))]);
}

#[test]
fn a_borrowed_key_finds_a_cached_pattern() {
    let options = Options::default();
    let mut cache = Cache::default();
    cache.patterns.insert(("a".to_owned(), options), Arc::new(Pattern::compile("a", options).unwrap()));
    assert!(cache.patterns.contains_key(&Key("a", options)));
    assert!(!cache.patterns.contains_key(&Key("a", Options { ignore_case: true, ..options })));
}

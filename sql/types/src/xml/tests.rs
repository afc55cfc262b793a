//! Hostile documents and expressions, and the formats of the type. The scripts of sessions compare answers with PostgreSQL's.

use alluvium_base::interrupt::Interrupt;
use alluvium_base::{stack, supervision};
use proptest::prelude::*;

use super::path::{MAX_BYTES, MAX_NESTING, MAX_SEPARATORS, Node, Path, Prefixes};
use super::reader::{MAX_DEPTH, check};
use super::tree::Tree;
use super::*;

fn evaluate(path: &str, document: &str) -> Result<String> {
    let tree = Tree::parse(document)?;
    Path::parse(path)?.evaluate(&tree, Node::ROOT, &Prefixes::new())?.into_string(&tree)
}

fn on_statement_stack(test: fn()) {
    std::thread::Builder::new().stack_size(stack::STACK_BYTES).spawn(test).unwrap().join().unwrap();
}

#[test]
fn elements_nest_to_a_limit() {
    on_statement_stack(|| {
        let nested = |depth| format!("{}x{}", "<a>".repeat(depth), "</a>".repeat(depth));
        let mut printed = String::new();
        Tree::parse(&nested(MAX_DEPTH)).unwrap().write(0, &mut printed).unwrap();
        assert_eq!(printed, nested(MAX_DEPTH) + "\n");
        for depth in [MAX_DEPTH + 1, 100_000] {
            assert_eq!(check(&nested(depth), Shape::Content).unwrap_err().state(), INVALID_CONTENT);
        }
    });
}

#[test]
fn entities_expand_to_a_limit() {
    let document = |levels: usize, width: usize, leaf: &str, body: &str| {
        let level = |at: usize| format!("<!ENTITY e{} \"{}\">", at + 1, format!("&e{at};").repeat(width));
        let entities: String = (0..levels).map(level).collect();
        format!("<!DOCTYPE a [<!ENTITY e0 \"{leaf}\">{entities}]>{}", body.replace('@', &format!("&e{levels};")))
    };
    for body in ["<a>@</a>", "<a b='@'/>"] {
        let length =
            |levels, width, leaf| evaluate("string-length(concat(a, a/@b))", &document(levels, width, leaf, body));
        assert_eq!(length(3, 10, "ha").unwrap(), "2000");
        assert_eq!(length(15, 1, "ha").unwrap(), "2");
        for (levels, width, leaf) in [(10, 10, "ha"), (10, 10, ""), (16, 1, "ha"), (1, 1, "&e1;")] {
            assert_eq!(length(levels, width, leaf).unwrap_err().state(), INVALID_DOCUMENT);
        }
    }
}

/// XPath 1.0, sections 2.2 and 5. libxml2, and with it PostgreSQL, leaves these children out.
#[test]
fn the_children_of_an_element_follow_its_attributes() {
    let document = "<r xmlns:n='u'><a i='1'><b/></a><c/></r>";
    for origin in ["//a/@i", "//a/namespace::n"] {
        assert_eq!(evaluate(&format!("name({origin}/following::*)"), document).unwrap(), "b");
        assert_eq!(evaluate(&format!("count({origin}/following::*)"), document).unwrap(), "2");
    }
}

#[test]
fn numbers_round_to_the_nearest_integer() {
    let cases = [("0.49999999999999994", "0"), ("2.5", "3"), ("-2.5", "-2")];
    for (number, rounded) in cases {
        assert_eq!(evaluate(&format!("round({number})"), "<a/>").unwrap(), rounded);
    }
    assert_eq!(evaluate("round(4503599627370497) - 4503599627370496", "<a/>").unwrap(), "1");
    assert_eq!(evaluate("1 div round(-0.5)", "<a/>").unwrap(), "-Infinity");
}

#[test]
fn external_entities_are_empty() {
    let document = format!("<!DOCTYPE a [<!ENTITY e SYSTEM '{}/Cargo.toml'>]><a>[&e;]</a>", env!("CARGO_MANIFEST_DIR"));
    assert_eq!(evaluate("string(a)", &document).unwrap(), "[]");
}

#[test]
fn expressions_are_bounded() {
    on_statement_stack(|| {
        type Case = (fn(usize) -> String, usize, &'static str);
        let cases: [Case; 5] = [
            (|n| "a".repeat(n), MAX_BYTES, "54001"),
            (|n| format!("{}1{}", "(".repeat(n), ")".repeat(n)), MAX_NESTING, "54001"),
            (|n| format!("{}1{}", "/a[".repeat(n), "]".repeat(n)), MAX_NESTING, "54001"),
            (|n| format!("{}1", "-".repeat(n)), MAX_SEPARATORS, "54001"),
            (|n| format!("{}1", "1+".repeat(n)), MAX_SEPARATORS, "54001"),
        ];
        for (path, most, code) in cases {
            let tree = Tree::parse("<a/>").unwrap();
            assert!(Path::parse(&path(most)).unwrap().evaluate(&tree, Node::ROOT, &Prefixes::new()).is_ok());
            assert_eq!(Path::parse(&path(most + 1)).err().unwrap().code(), code);
        }
        assert_eq!(evaluate("//p:a", "<a/>").unwrap_err().code(), "10608");
    });
}

#[test]
fn an_interrupt_ends_an_exponential_search() {
    on_statement_stack(|| {
        let tree = Tree::parse("<a><b/><b/><b/></a>").unwrap();
        let path = Path::parse(&format!("{}1{}", "count(//*[".repeat(40), "])".repeat(40))).unwrap();
        let interrupt = Interrupt::default();
        interrupt.raise(alluvium_base::interrupt::InterruptReason::UserCancel);
        let result = supervision::supervise(&interrupt, || path.evaluate(&tree, Node::ROOT, &Prefixes::new()));
        assert_eq!(result.err().unwrap().code(), "57014");
    });
}

/// Each of these compares 10¹⁰ pairs if it is done pair by pair.
#[test]
fn functions_and_comparisons_take_no_quadratic_time() {
    let letters = "x".repeat(100_000);
    let document = format!("<r><a>{letters}</a><b>{}x</b><i>{}</i></r>", "y".repeat(100_000), "i ".repeat(100_000));
    assert_eq!(evaluate("string-length(translate(r/a, r/b, r/b))", &document).unwrap(), "100000");
    assert_eq!(evaluate("count(id(r/i))", &document.replace("<r>", "<r xml:id='i'>")).unwrap(), "1");
    let document = format!("<r>{}{}</r>", "<a>1</a>".repeat(100_000), "<b>2</b>".repeat(100_000));
    assert_eq!(evaluate("r/a = r/b or r/a != r/a or r/a >= r/b", &document).unwrap(), "false");
}

#[test]
fn the_stored_form_is_the_text_and_messages_are_checked() {
    let context = ValueContext::detached();
    let given = "<?xml version='1.0' encoding='UTF-8'?>\n<a>é</a>";
    let value = crate::binary::decode(given.as_bytes(), TYPE, &context).unwrap();
    let mut row = Vec::new();
    let mut message = Vec::new();
    crate::codec::encode_value(&value, &mut row);
    crate::binary::encode(&value, TYPE, &context, &mut message).unwrap();
    assert_eq!((&row[..], &message[..]), (given.as_bytes(), "<a>é</a>".as_bytes()));
    let refused: [(&[u8], _); 3] =
        [(b"<a>", "2200N"), (b"<a>\xe9</a>", "22021"), (b"<?xml version='1.0' encoding='latin1'?>\xe9", "0A000")];
    for (message, code) in refused {
        assert_eq!(crate::binary::decode(message, TYPE, &context).unwrap_err().code(), code);
    }
}

proptest! {
    #[test]
    fn no_markup_panics(text in r#"(<a|</a>|<p:b|/?>| xmlns(:p)?='u?'| c="|["'é; \]]|&e|&#x?[0-9]|<\?xml|\?>|<!--|-->|<!\[CDATA\[|<!DOCTYPE a \[|<!ENTITY e | version=){0,12}"#) {
        _ = check(&text, Shape::Content);
        declaration::print(&text, &mut String::new());
        if let Ok(tree) = Tree::parse(&text) {
            tree.write(0, &mut String::new()).unwrap();
        }
    }

    #[test]
    fn no_expression_panics(text in r"(//?|[.@*|,'$:é()\[\]1a-]|::| or |namespace::|preceding::|name\(|substring\(|id\(|text\(\)){0,8}") {
        let tree = Tree::parse("<a xmlns:p='u' p:b='é'>x<a/></a>").unwrap();
        _ = Path::parse(&text).map(|path| path.evaluate(&tree, Node::ROOT, &Prefixes::new()));
    }
}

//! The family `documents`: inputs in the languages that the server hands to a library. These are XML, XPath and PGP messages.

use alluvium_storage::testing::Random;

use super::attack::{Attack, Step};
use super::compression::{self, Part};
use super::types::list;
use crate::choices::{dimension, magnitude, one_in, pick, up_to};
use crate::quoted;

/// The most bytes of a document. It is below the limit of one value, so that the document reaches the parser.
const MAX_DOCUMENT_BYTES: u64 = 40_000_000;

/// Contents of an element that give it one long text when they are repeated.
const TEXTS: &[&str] = &["x", "é", "1", " x"];

/// Contents of an element that give it much markup when they are repeated.
const MARKUP: &[&str] = &[
    "<b/>",
    "<b>1</b>",
    "<b c=\"1\" xml:lang=\"en\"/>",
    "<p:b xmlns:p=\"u\"/>",
    "&lt;",
    "&#x10000;",
    "<![CDATA[x]]>",
    "<!--x-->",
    "<?p x?>",
];

/// The function library of XPath 1.0. Each letter is a parameter: a string, a number, or a set of nodes.
const FUNCTIONS: &[(&str, &str)] = &[
    ("boolean", "e"),
    ("ceiling", "n"),
    ("concat", "sss"),
    ("contains", "ss"),
    ("count", "e"),
    ("floor", "n"),
    ("id", "s"),
    ("lang", "s"),
    ("local-name", "e"),
    ("name", "e"),
    ("namespace-uri", "e"),
    ("normalize-space", "s"),
    ("not", "e"),
    ("number", "s"),
    ("round", "n"),
    ("starts-with", "ss"),
    ("string", "e"),
    ("string-length", "s"),
    ("substring", "snn"),
    ("substring-after", "ss"),
    ("substring-before", "ss"),
    ("sum", "e"),
    ("translate", "sss"),
];

const AXES: &[&str] = &[
    "ancestor",
    "ancestor-or-self",
    "attribute",
    "child",
    "descendant",
    "descendant-or-self",
    "following",
    "following-sibling",
    "namespace",
    "parent",
    "preceding",
    "preceding-sibling",
    "self",
];

/// Queries over the variables `document` and `path`.
const USES: &[&str] = &[
    "cardinality(xpath(path, document))",
    "cardinality(xpath(path, document))",
    "xpath_exists(path, document)",
    "count(c) FROM XMLTABLE('/*' PASSING document COLUMNS c text PATH path)",
    "count(c) FROM XMLTABLE('//node()' PASSING document COLUMNS c xml PATH path)",
    "length(xmlserialize(DOCUMENT document AS text INDENT))",
];

/// Runs a query with ever shorter strings in place of each `§` of its path, until the server accepts them. The longest that it accepts
/// take the most work.
const EVALUATION: &str = "DO $do$ DECLARE document xml := {xml}; length int := {length}; path text; BEGIN LOOP \
    BEGIN path := replace({path}, '§', {string}); PERFORM {use}; EXIT; \
    EXCEPTION WHEN OTHERS THEN length := length / 4; IF length = 0 OR strpos({path}, '§') = 0 THEN RAISE; END IF; END; \
    END LOOP; END $do$";

/// Strings of `length` characters: one that nearly occurs in a document, one that does not, and one without a repeated character.
const STRINGS: &[&str] = &[
    "repeat('x', length - 1) || 'y'",
    "repeat('y', length)",
    "(SELECT string_agg(chr(255 + i), '') FROM generate_series(1, length) AS i)",
];

/// Encrypts `{packets}` with the password `key` and decrypts them again. The message has a valid integrity check, so the server
/// reads the packets. Its session key is AES-128 from the plain SHA-1 of the password.
const DECRYPTION: &str = r"SELECT length(pgp_sym_decrypt_bytea('\xc30404070002d2ff'::bytea || int4send(length(data) + 1) || '\x01' || data, 'key'))
    FROM (SELECT '\x000000000000000000000000000000000000'::bytea || {packets} || '\xd314' AS plain) AS p,
    encrypt(plain || digest(plain, 'sha1'), substr(digest('key', 'sha1'), 1, 16), 'aes-cfb/pad:none') AS data";

/// The attack of one seed.
pub(super) fn attack(random: &mut Random) -> Attack {
    let statement = if one_in(random, 8) {
        let packets: String = packets(random).iter().map(|byte| format!("{byte:02x}")).collect();
        DECRYPTION.replace("{packets}", &format!("'\\x{packets}'"))
    } else {
        // Paths work on nodes, and most functions on texts.
        let (path, contents) = if one_in(random, 2) {
            (nodes(random, 2), MARKUP)
        } else {
            let calls = list(1 + random.below(6), |_| call(random, 1));
            (format!("concat({calls}, '')"), if one_in(random, 5) { MARKUP } else { TEXTS })
        };
        let length = pick(random, &["16", "1024", "1024", "16384"]);
        let block = EVALUATION.replace("{length}", length).replace("{path}", &quoted(&path));
        let block =
            block.replace("{string}", pick::<&str>(random, STRINGS)).replace("{use}", pick::<&str>(random, USES));
        block.replace("{xml}", &document(random, contents))
    };
    Attack::of(vec![Step::Provoke(statement)])
}

/// An SQL expression for the text of a document.
fn document(random: &mut Random, contents: &[&str]) -> String {
    let depth = if one_in(random, 8) { up_to(random, 1000) } else { 1 };
    let content = *pick(random, contents);
    let most = MAX_DOCUMENT_BYTES / content.len() as u64;
    // Millions of nodes take all the patience to parse, whereas a long text is soon read.
    let times = if TEXTS.contains(&content) && one_in(random, 2) { most } else { up_to(random, most) };
    let mut prolog = "''".to_owned();
    let mut attributes = "''".to_owned();
    let mut body = format!("repeat('{content}', {times})");
    match random.below(12) {
        // Each entity refers several times to the one before it.
        0 => {
            let levels = dimension(random, 20);
            let references = up_to(random, 100) as usize;
            let entity = |level| format!("<!ENTITY e{} \"{}\">", level + 1, format!("&e{level};").repeat(references));
            let entities: String = (0..levels).map(entity).collect();
            let first = format!("repeat('x', {})", dimension(random, 1_000_000));
            prolog = format!("'<!DOCTYPE a [<!ENTITY e0 \"' || {first} || '\">{entities}]>'");
            body = format!("repeat('&e{levels};', {})", dimension(random, 1_000_000));
        }
        1 => {
            let name = pick(random, &["c", "xmlns:p"]);
            let count = magnitude(random, 5);
            attributes = format!(
                "(SELECT string_agg(format(' {name}%s=\"u%s\"', i, i), '') FROM generate_series(1, {count}) AS i)"
            );
        }
        _ => {}
    }
    let inner = depth - 1;
    format!("{prolog} || '<a' || {attributes} || '>' || repeat('<a>', {inner}) || {body} || repeat('</a>', {depth})")
}

/// A call of XPath. A function is chosen by one of its parameters, because the work can be the product of their sizes.
fn call(random: &mut Random, depth: u32) -> String {
    let lots: Vec<_> = FUNCTIONS.iter().flat_map(|function| function.1.chars().map(move |_| function)).collect();
    let (name, parameters) = **pick(random, &lots);
    let argument = |at: u64| match parameters.as_bytes()[at as usize] {
        b'e' => nodes(random, depth),
        _ if depth > 0 && one_in(random, 6) => call(random, depth - 1),
        b'n' => magnitude(random, 9).to_string(),
        // The first argument is the subject, which is mostly the text of the document.
        _ if one_in(random, 6) == (at == 0) => "\"§\"".to_owned(),
        _ => ".".to_owned(),
    };
    format!("{name}({})", list(parameters.len() as u64, argument))
}

/// An expression of XPath for a set of nodes.
fn nodes(random: &mut Random, depth: u32) -> String {
    let mut path = (*pick(random, &[".", "/*", "//*", "//node()"])).to_owned();
    for _ in 0..random.below(3) {
        path += &format!("/{}::{}", pick(random, AXES), pick(random, &["*", "node()", "text()"]));
        if depth > 0 && one_in(random, 2) {
            let operand = if one_in(random, 2) { nodes(random, depth - 1) } else { call(random, depth - 1) };
            path += &format!("[{operand} {} {}]", pick(random, &["=", "!=", "<", "or"]), nodes(random, depth - 1));
        }
    }
    if depth > 0 && one_in(random, 5) { format!("{path} | {}", nodes(random, depth - 1)) } else { path }
}

/// The content of a PGP message: a literal packet inside compressed packets (RFC 4880, sections 5.9 and 5.6).
fn packets(random: &mut Random) -> Vec<u8> {
    const COMPRESSED: u8 = 8;
    const LITERAL: u8 = 11;
    const DEFLATE: u8 = 1;
    let header = |tag: u8, length: u64| [&[0xc0 | tag, 0xff][..], &(length as u32).to_be_bytes()].concat();
    let length = magnitude(random, 9);
    let declared = if one_in(random, 4) { magnitude(random, 10) } else { length + 6 };
    // Binary data, without a file name or a date.
    let literal = [&header(LITERAL, declared)[..], b"b\0\0\0\0\0"].concat();
    let mut content = vec![Part::Literal(literal), Part::Run(b'x', length)];
    for _ in 0..dimension(random, 1000) {
        let stream = compression::deflate(&content);
        content = vec![Part::Literal([&header(COMPRESSED, stream.len() as u64 + 1)[..], &[DEFLATE], &stream].concat())];
    }
    compression::plain(&content)
}

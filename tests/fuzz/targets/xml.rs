//! Fuzz target for XML and XPath. The header of an input is an expression of XPath, and the rest is a document.

use super::session::{assert_true, attempt, connect, text_constant};
use super::{client_text, header_and_body, server};

/// Parses a document, writes it again, and evaluates the expression over it.
pub fn xml(input: &[u8]) -> bool {
    let Some((path, body)) = header_and_body(input) else { return false };
    let Some(text) = client_text(body).map(text_constant) else { return false };
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let mut session = connect(&server(temporary.path()));
    for form in ["content", "document"] {
        let is_accepted = attempt(&mut session, &format!("SELECT XMLPARSE({form} {text})")).is_some();
        assert_true(&mut session, &format!("xml_is_well_formed_{form}({text}) = {is_accepted}"));
    }
    let document = format!("XMLPARSE(DOCUMENT {text})");
    let indented = attempt(&mut session, &format!("SELECT XMLSERIALIZE(DOCUMENT {document} AS text INDENT)"));
    let Some([Some(indented)]) = indented.as_deref() else { return false };
    assert_true(&mut session, &format!("xml_is_well_formed_document({})", text_constant(indented)));

    let path = text_constant(path);
    let table = format!("XMLTABLE(XMLNAMESPACES('urn:p' AS p), '//*' PASSING ({document}) COLUMNS c xml PATH {path})");
    attempt(&mut session, &format!("SELECT * FROM {table}"));
    let arguments = format!("{path}, {document}, '{{{{p, urn:p}}}}'");
    let Some(results) = attempt(&mut session, &format!("SELECT unnest(xpath({arguments}))")) else { return false };
    assert_true(&mut session, &format!("xpath_exists({arguments}) = {}", !results.is_empty()));
    true
}

//! Formats of EXPLAIN: the same tree of names and values as JSON, XML or YAML, laid out as PostgreSQL does.

use std::fmt::Write;

use alluvium_base::error::{Result, SqlError, SqlState};
use serde_json::{Map, Value};

/// EXPLAIN (FORMAT …).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum ExplainFormat {
    Text,
    Json,
    Xml,
    Yaml,
}

impl ExplainFormat {
    pub(crate) fn named(name: &str) -> Result<Self> {
        Ok(match name.to_ascii_lowercase().as_str() {
            "text" => Self::Text,
            "json" => Self::Json,
            "xml" => Self::Xml,
            "yaml" => Self::Yaml,
            other => {
                let message = format!("unrecognized value for EXPLAIN option \"format\": \"{other}\"");
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
        })
    }

    /// Renders the EXPLAIN output of one statement. Returns `None` for the text format, which is shown line by line.
    pub fn write(self, explanation: Map<String, Value>) -> Option<String> {
        let mut text = String::new();
        match self {
            Self::Text => return None,
            Self::Json => {
                let statements = Value::Array(vec![Value::Object(explanation)]);
                text = serde_json::to_string_pretty(&statements).unwrap_or_default();
            }
            Self::Xml => {
                text.push_str("<explain xmlns=\"http://www.postgresql.org/2009/explain\">\n");
                xml("Query", &Value::Object(explanation), 1, &mut text);
                text.push_str("</explain>");
            }
            Self::Yaml => {
                text.push('-');
                yaml_fields(&explanation, 1, &mut text);
            }
        }
        Some(text)
    }
}

/// Writes the lines of an XML element. Spaces and slashes in names become hyphens.
fn xml(name: &str, value: &Value, depth: usize, text: &mut String) {
    let tag = name.replace([' ', '/'], "-");
    let indent = "  ".repeat(depth);
    let children: Vec<(&str, &Value)> = match value {
        Value::Object(fields) => fields.iter().map(|(name, field)| (name.as_str(), field)).collect(),
        Value::Array(items) => {
            let item = if name == "Plans" { "Plan" } else { "Item" };
            items.iter().map(|child| (item, child)).collect()
        }
        value => {
            let plain = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            let escaped = plain.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
            _ = writeln!(text, "{indent}<{tag}>{escaped}</{tag}>");
            return;
        }
    };
    _ = writeln!(text, "{indent}<{tag}>");
    children.into_iter().for_each(|(name, child)| xml(name, child, depth + 1, text));
    _ = writeln!(text, "{indent}</{tag}>");
}

/// Writes the fields of a YAML list item. The first field follows the hyphen on the same line, and the others go below
/// it.
fn yaml_fields(fields: &Map<String, Value>, depth: usize, text: &mut String) {
    for (at, (name, value)) in fields.iter().enumerate() {
        let indent = if at == 0 { " ".to_owned() } else { format!("\n{}", "  ".repeat(depth)) };
        _ = write!(text, "{indent}{name}: ");
        match value {
            Value::Object(inner) => {
                text.push('\n');
                text.push_str(&"  ".repeat(depth + 1));
                let mut own = String::new();
                yaml_fields(inner, depth + 1, &mut own);
                text.push_str(own.trim_start());
            }
            Value::Array(items) => {
                for item in items {
                    _ = write!(text, "\n{}-", "  ".repeat(depth + 1));
                    match item {
                        Value::Object(inner) => yaml_fields(inner, depth + 2, text),
                        item => _ = write!(text, " {item}"),
                    }
                }
            }
            value => _ = write!(text, "{value}"),
        }
    }
}

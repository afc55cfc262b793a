//! The measurements of a whole statement, which EXPLAIN shows after the plan.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::UtilityOption;
use serde_json::{Map, Value, json};

use super::ExplainOptions;
use crate::plan::Actuals;

/// The format to which EXPLAIN (SERIALIZE) converts the result rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Serialization {
    Text,
    Binary,
}

impl Serialization {
    /// Reads the option SERIALIZE. Returns `None` if it is turned off.
    pub(super) fn of(option: &UtilityOption) -> Result<Option<Self>> {
        if option.value.is_none() {
            return Ok(Some(Self::Text));
        }
        match &*option.text()? {
            "off" | "none" => Ok(None),
            "text" => Ok(Some(Self::Text)),
            "binary" => Ok(Some(Self::Binary)),
            other => {
                let message = format!("unrecognized value for EXPLAIN option \"serialize\": \"{other}\"");
                Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
            }
        }
    }

    fn name(self) -> &'static str {
        if self == Self::Text { "text" } else { "binary" }
    }
}

/// The measurements that were taken while a statement was planned and run. The default has none.
#[derive(Debug, Default)]
pub struct Measurements {
    /// The counters of the plan's nodes, for ANALYZE.
    pub actuals: Option<Actuals>,
    /// The time to bind the statement, choose its plan and lock its tables.
    pub planning_us: Option<i64>,
    /// The time to run the plan, including the serialization.
    pub execution_us: Option<i64>,
    /// The time to convert the result rows, for SERIALIZE.
    pub serialization_us: i64,
    /// The size of the converted rows, as bodies of DataRow messages.
    pub serialized_bytes: u64,
    /// The compute on which the statement runs, and the reason, unless `alluvium.forward` is off.
    pub forwarding: Option<String>,
}

fn milliseconds(us: i64) -> f64 {
    us as f64 / 1000.0
}

impl Measurements {
    /// Adds the last lines of the text format.
    pub(super) fn add_lines(&self, options: &ExplainOptions, lines: &mut Vec<String>) {
        let time = |label: &str, us: Option<i64>| {
            us.filter(|_| options.summary).map(|us| format!("{label}: {:.3} ms", milliseconds(us)))
        };
        lines.extend(self.forwarding.iter().map(|place| format!("Forwarding: {place}")));
        lines.extend(time("Planning Time", self.planning_us));
        if let Some(format) = options.serialize {
            let time = options.timing.then(|| format!("time={:.3} ms  ", milliseconds(self.serialization_us)));
            let volume_kb = self.serialized_bytes.div_ceil(1024);
            lines.push(format!(
                "Serialization: {}output={volume_kb}kB  format={}",
                time.unwrap_or_default(),
                format.name()
            ));
        }
        lines.extend(time("Execution Time", self.execution_us));
    }

    /// Adds the last fields of JSON, XML and YAML.
    pub(super) fn add_fields(&self, options: &ExplainOptions, top: &mut Map<String, Value>) {
        let time = |label: &str, us: i64| (label.to_owned(), json!(milliseconds(us)));
        top.extend(self.forwarding.iter().map(|place| ("Forwarding".to_owned(), json!(place))));
        top.extend(self.planning_us.filter(|_| options.summary).map(|us| time("Planning Time", us)));
        if let Some(format) = options.serialize {
            let mut fields = Map::from_iter(options.timing.then(|| time("Time", self.serialization_us)));
            fields.insert("Output Volume".into(), json!(self.serialized_bytes.div_ceil(1024)));
            fields.insert("Format".into(), json!(format.name()));
            top.insert("Serialization".into(), Value::Object(fields));
        }
        top.extend(self.execution_us.filter(|_| options.summary).map(|us| time("Execution Time", us)));
    }
}

//! The settings as `pg_settings` shows them.

use alluvium_types::functions::system::information::Setting;

use crate::{DEFINITIONS, Kind, Settings};

impl Settings {
    /// Returns the rows of `pg_settings`.
    pub fn entries(&self) -> Vec<Setting> {
        DEFINITIONS
            .iter()
            .map(|definition| {
                let (kind, unit, min, max, words) = match definition.kind {
                    Kind::Bool => ("bool", None, None, None, Vec::new()),
                    Kind::Integer { min, max, unit } => {
                        ("integer", unit.as_str(), Some(min.to_string()), Some(max.to_string()), Vec::new())
                    }
                    Kind::Real => ("real", None, None, None, Vec::new()),
                    Kind::Enum(words) => {
                        ("enum", None, None, None, words.iter().map(|&word| word.to_owned()).collect())
                    }
                    Kind::Text
                    | Kind::Lsn
                    | Kind::Encoding
                    | Kind::TimeZone
                    | Kind::DateStyle
                    | Kind::SearchPath
                    | Kind::Words(_) => ("string", None, None, None, Vec::new()),
                };
                let value = self.raw(definition.name);
                Setting {
                    name: definition.name.to_owned(),
                    source: self.source(definition.name).as_str().to_owned(),
                    value: value.to_owned(),
                    unit: unit.map(str::to_owned),
                    category: "Alluvium".to_owned(),
                    description: definition.description.to_owned(),
                    context: definition.context.as_str().to_owned(),
                    kind: kind.to_owned(),
                    min,
                    max,
                    enum_values: words,
                    boot_value: definition.default.to_owned(),
                    reset_value: self.reset_value(definition.name).to_string(),
                }
            })
            .collect()
    }
}

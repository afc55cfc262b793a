//! The settings as `pg_settings` shows them.

use alluvium_types::functions::system::information::Setting;

use crate::{DEFINITIONS, Effect, Kind, Settings, numbers, values};

impl Settings {
    /// Returns the rows of `pg_settings`. `reads_all` says that the role has the privileges of `pg_read_all_settings`.
    pub fn entries(&self, reads_all: bool) -> Vec<Setting> {
        DEFINITIONS
            .iter()
            .filter(|definition| definition.is_listed(reads_all))
            .map(|definition| {
                let (kind, unit, min, max, words) = match definition.kind {
                    Kind::Bool => ("bool", None, None, None, Vec::new()),
                    Kind::Integer { min, max, unit } => {
                        ("integer", unit.as_str(), Some(min.to_string()), Some(max.to_string()), Vec::new())
                    }
                    Kind::Real { min, max, unit } => {
                        ("real", unit.as_str(), Some(numbers::rounded(min)), Some(numbers::rounded(max)), Vec::new())
                    }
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
                    value: values::without_unit(definition, value),
                    unit: unit.map(str::to_owned),
                    category: definition.category().to_owned(),
                    description: definition.description.to_owned(),
                    context: definition.context.as_str().to_owned(),
                    kind: kind.to_owned(),
                    min,
                    max,
                    enum_values: words,
                    boot_value: definition.default.to_owned(),
                    reset_value: match definition.effect {
                        Effect::Fixed => value.to_owned(),
                        _ => self.reset_value(definition.name).to_string(),
                    },
                }
            })
            .collect()
    }
}

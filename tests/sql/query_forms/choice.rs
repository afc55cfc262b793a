//! The choice of the forms in which a script runs. All forms take several times as long as one, so the gate runs each script in one.

use std::path::Path;

/// The names of the forms.
pub const FORMS: [&str; 6] = ["view", "cte", "prepared", "unindexed", "columns", "replica"];

/// The forms of the scripts in one run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Forms {
    /// Every script runs in every form.
    All,
    /// Every script runs in the form with this index in [`FORMS`].
    One(usize),
    /// Each script runs in the one form that its file name selects, so no change to another file alters the choice.
    ByName,
}

impl Forms {
    /// Reads `ALLUVIUM_FORMS`, which is `all` or the name of a form. Without it, scripts that were selected by name run in all forms.
    pub fn from_environment(are_scripts_selected: bool) -> Forms {
        match std::env::var("ALLUVIUM_FORMS").ok().as_deref() {
            Some("all") => Forms::All,
            Some(name) => {
                let index = FORMS.iter().position(|form| *form == name);
                Forms::One(index.unwrap_or_else(|| panic!("ALLUVIUM_FORMS must be `all` or one of {FORMS:?}")))
            }
            None if are_scripts_selected => Forms::All,
            None => Forms::ByName,
        }
    }

    /// The forms that occur in a run of all scripts.
    pub fn names(self) -> &'static [&'static str] {
        match self {
            Forms::All | Forms::ByName => &FORMS,
            Forms::One(index) => &FORMS[index..=index],
        }
    }

    /// The forms in which one script runs.
    pub fn of_script(self, path: &Path) -> &'static [&'static str] {
        if self != Forms::ByName {
            return self.names();
        }
        let name = path.file_name().expect("a script has a name");
        Forms::One(crc32fast::hash(name.as_encoded_bytes()) as usize % FORMS.len()).names()
    }
}

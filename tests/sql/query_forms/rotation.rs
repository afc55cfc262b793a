//! The choice of the forms in which a script runs. All forms take several times as long as one, so the gate runs each script in one.

use crate::harness::scripts::find;
use crate::harness::tools::repository;

/// The names of the forms.
pub const FORMS: [&str; 6] = ["view", "cte", "prepared", "unindexed", "columns", "replica"];

/// The forms of the scripts in one run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Forms {
    /// Every script runs in every form.
    All,
    /// Every script runs in the form with this index in [`FORMS`].
    One(usize),
    /// The scripts take the forms in turn, beginning with this index.
    Rotating(usize),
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
            None => Forms::Rotating(checksum_of_sources() as usize % FORMS.len()),
        }
    }

    /// The forms of the script at a position in the order of names.
    pub fn of_script(self, position: usize) -> &'static [&'static str] {
        match self {
            Forms::All => &FORMS,
            Forms::One(index) => &FORMS[index..=index],
            Forms::Rotating(first) => Forms::One((first + position) % FORMS.len()).of_script(position),
        }
    }
}

/// A checksum of the code that runs SQL. Unlike the hash of the commit, it stays the same when a tested change is committed or reworded.
fn checksum_of_sources() -> u32 {
    let mut checksum = crc32fast::Hasher::new();
    for folder in ["sql", "services", "compute"] {
        for path in find(&repository().join(folder), "rs") {
            checksum.update(&std::fs::read(path).expect("a readable source file"));
        }
    }
    checksum.finalize()
}

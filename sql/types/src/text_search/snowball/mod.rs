//! The stemmers of PostgreSQL 18. The script `generate` writes them into `generated/` with Snowball's compiler.

mod runtime;

/// A generated stemmer.
#[derive(Clone, Copy)]
pub(super) struct Stemmer(fn(&mut runtime::SnowballEnv) -> bool);

impl Stemmer {
    /// Returns the stem of a word in lower case.
    pub fn stem(self, word: &str) -> String {
        let mut state = runtime::SnowballEnv::new(word);
        // The result only tells whether the last rule has applied.
        self.0(&mut state);
        state.into_word()
    }
}

macro_rules! stemmers {
    ($($language:ident)*) => {
        $(
            #[allow(clippy::all, nonstandard_style, unused)]
            mod $language {
                use super::runtime::{Among, SnowballEnv};
                include!(concat!("generated/", stringify!($language), ".rs.in"));
            }
        )*

        impl Stemmer {
            /// Returns the stemmer of a language, whose name is in lower case.
            pub fn of(language: &str) -> Option<Self> {
                match language {
                    $(stringify!($language) => Some(Self($language::stem)),)*
                    _ => None,
                }
            }
        }
    };
}

stemmers! {
    arabic danish dutch english finnish french german greek hungarian italian norwegian portuguese romanian russian spanish swedish
    tamil turkish
}

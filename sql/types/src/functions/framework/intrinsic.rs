//! Properties of built-in functions that the planner and the engines rely on: [`Intrinsic`] tags, costs, and which calls are quick.
//!
//! Only this file, `value_test.rs` and `collation.rs` derive a property from a function's name, and only for built-in functions. Other
//! code matches on the tag: a user may define a `max` or an `=` that does anything.

use std::cmp::Ordering;

use crate::functions::extensions::vector::Metric;

/// The six comparison operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Comparison {
    /// Returns whether the comparison is true for operands that compare as `order`.
    #[inline]
    pub fn holds(self, order: Ordering) -> bool {
        match self {
            Self::Equal => order.is_eq(),
            Self::NotEqual => order.is_ne(),
            Self::Less => order.is_lt(),
            Self::LessOrEqual => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::GreaterOrEqual => order.is_ge(),
        }
    }

    /// The comparison that gives the same result with the operands exchanged.
    pub fn commutator(self) -> Self {
        match self {
            Self::Equal | Self::NotEqual => self,
            Self::Less => Self::Greater,
            Self::LessOrEqual => Self::GreaterOrEqual,
            Self::Greater => Self::Less,
            Self::GreaterOrEqual => Self::LessOrEqual,
        }
    }

    /// The comparison that is true where this one is false.
    pub fn negator(self) -> Self {
        match self {
            Self::Equal => Self::NotEqual,
            Self::NotEqual => Self::Equal,
            Self::Less => Self::GreaterOrEqual,
            Self::LessOrEqual => Self::Greater,
            Self::Greater => Self::LessOrEqual,
            Self::GreaterOrEqual => Self::Less,
        }
    }

    /// Returns whether the comparison is `<` or `<=`.
    pub fn is_upper_bound(self) -> bool {
        matches!(self, Self::Less | Self::LessOrEqual)
    }

    /// Returns whether the comparison is `>` or `>=`.
    pub fn is_lower_bound(self) -> bool {
        matches!(self, Self::Greater | Self::GreaterOrEqual)
    }

    /// Returns whether the comparison is true for equal operands.
    pub fn is_inclusive(self) -> bool {
        self.holds(Ordering::Equal)
    }
}

/// The operators that compare the positions of two shapes or ranges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Position {
    Left,
    Right,
    Below,
    Above,
    /// `&<`: the first shape does not extend to the right of the second. `NotLeft`, `NotAbove` and `NotBelow` are
    /// analogous.
    NotRight,
    NotLeft,
    NotAbove,
    NotBelow,
    Same,
}

/// A tag for a built-in function that the planner or an execution engine treats specially. All overloads of a name
/// share a tag, so code that handles only some types checks the arguments too. Tagged operators have two operands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Intrinsic {
    Compare(Comparison),
    /// `~<~` and the like, which compare texts by their bytes under every collation.
    CompareBytes(Comparison),
    /// `^@` and `starts_with`.
    StartsWith,
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
    Concatenate,
    Like,
    NotLike,
    ILike,
    NotILike,
    RegexMatch,
    RegexIMatch,
    NotRegexMatch,
    NotRegexIMatch,
    /// `%` of trigrams.
    Similar,
    SimilarWordIn,
    HasSimilarWord,
    StrictlySimilarWordIn,
    HasStrictlySimilarWord,
    /// `<->`, which is a distance for all types except `tsquery`. For vectors, this operator has the tag
    /// `VectorDistance`.
    Distance,
    /// `<<->`: the distance of a word from the most similar part of a text. `DistanceOfWord` is its commutator.
    WordDistanceIn,
    DistanceOfWord,
    StrictWordDistanceIn,
    StrictDistanceOfWord,
    /// `<#>` of cubes.
    TaxicabDistance,
    /// `<=>` of cubes.
    ChebyshevDistance,
    /// `~>`: a bound of a cube.
    CubeBound,
    /// A distance operator of the extension `vector`.
    VectorDistance(Metric),
    /// `@@`
    Matches,
    /// `<<`, named after its meaning for networks, like the next three.
    Subnet,
    Supernet,
    SubnetOrEqual,
    SupernetOrEqual,
    Contains,
    ContainedBy,
    Overlaps,
    Position(Position),
    /// `-|-` of ranges.
    Adjacent,
    /// `@?`: an SQL/JSON path selects an item.
    PathExists,
    /// `~` of an `ltree` and an `lquery`, in either order.
    MatchesPattern,
    /// `?` of an `ltree` and an array of `lquery`, in either order.
    MatchesAnyPattern,
    /// `@` of an `ltree` and an `ltxtquery`, in either order.
    MatchesLabels,
    HasKey,
    HasAnyKey,
    HasAllKeys,
    /// `->` and `#>`; `as_text`: `->>` and `#>>`.
    Descend {
        as_text: bool,
    },

    Absolute,
    Ceiling,
    Floor,
    Round,
    Truncate,

    AtTimeZone,
    DateBin,
    DatePart,
    DateTruncate,
    Extract,

    Ascii,
    Left,
    /// The length of a value of any type; of a text, in characters.
    Length,
    OctetLength,
    Substring,
    /// The function that computes a collation sort key, [`crate::functions::strings::collation::SORT_KEY`].
    SortKey,
    /// A function of its argument's type or collation, which an untyped literal does not have.
    TypeOf,
    /// A function that needs the statement that calls it, such as `pg_current_snapshot` or `lo_get`.
    Snapshot,
    /// A predicate of PostGIS that holds only if the bounding boxes of its two shapes overlap.
    ImpliesOverlap,
    /// `ST_DWithin`, whose arguments begin with two shapes and a distance.
    WithinDistance,
    /// `generate_series`
    Series,

    Average,
    Count,
    /// `regr_count`, which like `count` gives 0 for no rows.
    CountPairs,
    Max,
    Min,
    Sum,
    BoolAnd,
    BoolOr,
    /// A variance or a standard deviation.
    Variance,
    /// A statistic of pairs: correlation, covariance, or a term of a linear regression.
    Regression,
    /// An aggregate that lists its input in the order in which it comes.
    Collect,
    /// An aggregate that takes WITHIN GROUP.
    OrderedSet,
}

/// The `Intrinsic` tags of the binary operators, by symbol.
const OPERATORS: &[(&str, Intrinsic)] = &[
    ("=", Intrinsic::EQUAL),
    ("<>", Intrinsic::NOT_EQUAL),
    ("<", Intrinsic::Compare(Comparison::Less)),
    ("<=", Intrinsic::Compare(Comparison::LessOrEqual)),
    (">", Intrinsic::Compare(Comparison::Greater)),
    (">=", Intrinsic::Compare(Comparison::GreaterOrEqual)),
    ("~<~", Intrinsic::CompareBytes(Comparison::Less)),
    ("~<=~", Intrinsic::CompareBytes(Comparison::LessOrEqual)),
    ("~>~", Intrinsic::CompareBytes(Comparison::Greater)),
    ("~>=~", Intrinsic::CompareBytes(Comparison::GreaterOrEqual)),
    ("^@", Intrinsic::StartsWith),
    ("+", Intrinsic::Add),
    ("-", Intrinsic::Subtract),
    ("*", Intrinsic::Multiply),
    ("/", Intrinsic::Divide),
    ("%", Intrinsic::Modulo),
    ("%", Intrinsic::Similar),
    ("<%", Intrinsic::SimilarWordIn),
    ("%>", Intrinsic::HasSimilarWord),
    ("<<%", Intrinsic::StrictlySimilarWordIn),
    ("%>>", Intrinsic::HasStrictlySimilarWord),
    ("<->", Intrinsic::Distance),
    ("<<->", Intrinsic::WordDistanceIn),
    ("<->>", Intrinsic::DistanceOfWord),
    ("<<<->", Intrinsic::StrictWordDistanceIn),
    ("<->>>", Intrinsic::StrictDistanceOfWord),
    ("<#>", Intrinsic::TaxicabDistance),
    ("<=>", Intrinsic::ChebyshevDistance),
    ("~>", Intrinsic::CubeBound),
    ("@@", Intrinsic::Matches),
    ("@@@", Intrinsic::Matches),
    ("<<", Intrinsic::Subnet),
    (">>", Intrinsic::Supernet),
    ("<<=", Intrinsic::SubnetOrEqual),
    (">>=", Intrinsic::SupernetOrEqual),
    ("||", Intrinsic::Concatenate),
    ("~~", Intrinsic::Like),
    ("!~~", Intrinsic::NotLike),
    ("~~*", Intrinsic::ILike),
    ("!~~*", Intrinsic::NotILike),
    ("~", Intrinsic::RegexMatch),
    ("~*", Intrinsic::RegexIMatch),
    ("!~", Intrinsic::NotRegexMatch),
    ("!~*", Intrinsic::NotRegexIMatch),
    ("@>", Intrinsic::Contains),
    ("<@", Intrinsic::ContainedBy),
    ("&&", Intrinsic::Overlaps),
    ("?", Intrinsic::HasKey),
    ("?|", Intrinsic::HasAnyKey),
    ("?&", Intrinsic::HasAllKeys),
    ("-|-", Intrinsic::Adjacent),
    ("@?", Intrinsic::PathExists),
];

/// The tags of the operators that match an `ltree` with patterns.
const LABEL_OPERATORS: &[(&str, Intrinsic)] =
    &[("~", Intrinsic::MatchesPattern), ("?", Intrinsic::MatchesAnyPattern), ("@", Intrinsic::MatchesLabels)];

/// The tags of the geometric operators. Geometric comparisons have no tags, because they compare sizes or use a
/// tolerance.
const GEOMETRIC_OPERATORS: &[(&str, Intrinsic)] = &[
    ("<->", Intrinsic::Distance),
    ("@>", Intrinsic::Contains),
    ("<@", Intrinsic::ContainedBy),
    ("&&", Intrinsic::Overlaps),
    ("<<", Intrinsic::Position(Position::Left)),
    (">>", Intrinsic::Position(Position::Right)),
    ("<<|", Intrinsic::Position(Position::Below)),
    ("|>>", Intrinsic::Position(Position::Above)),
    ("<^", Intrinsic::Position(Position::Below)),
    (">^", Intrinsic::Position(Position::Above)),
    ("&<", Intrinsic::Position(Position::NotRight)),
    ("&>", Intrinsic::Position(Position::NotLeft)),
    ("&<|", Intrinsic::Position(Position::NotAbove)),
    ("|&>", Intrinsic::Position(Position::NotBelow)),
    ("~=", Intrinsic::Position(Position::Same)),
];

impl Intrinsic {
    /// `=`
    pub const EQUAL: Self = Self::Compare(Comparison::Equal);
    /// `<>`
    pub const NOT_EQUAL: Self = Self::Compare(Comparison::NotEqual);

    /// The symbol of an operator; `None` for a function.
    pub fn symbol(self) -> Option<&'static str> {
        if let Self::VectorDistance(metric) = self {
            return Some(metric.symbol());
        }
        OPERATORS
            .iter()
            .chain(GEOMETRIC_OPERATORS)
            .chain(LABEL_OPERATORS)
            .find(|(_, tag)| *tag == self)
            .map(|(symbol, _)| *symbol)
    }

    /// Returns whether an index may return rows in the exact order of this operator's result.
    pub fn is_ordering(self) -> bool {
        use Intrinsic::*;
        matches!(self, Distance | TaxicabDistance | ChebyshevDistance | CubeBound)
            || matches!(self, WordDistanceIn | DistanceOfWord | StrictWordDistanceIn | StrictDistanceOfWord)
    }

    /// The operator that gives the same result with the operands exchanged, if it has one.
    pub fn commutator(self) -> Option<Self> {
        let pairs = [
            (Self::Contains, Self::ContainedBy),
            (Self::SimilarWordIn, Self::HasSimilarWord),
            (Self::StrictlySimilarWordIn, Self::HasStrictlySimilarWord),
            (Self::WordDistanceIn, Self::DistanceOfWord),
            (Self::StrictWordDistanceIn, Self::StrictDistanceOfWord),
            (Self::Subnet, Self::Supernet),
            (Self::Position(Position::Left), Self::Position(Position::Right)),
            (Self::Position(Position::Below), Self::Position(Position::Above)),
            (Self::SubnetOrEqual, Self::SupernetOrEqual),
        ];
        match self {
            Self::Compare(comparison) => Some(Self::Compare(comparison.commutator())),
            Self::CompareBytes(comparison) => Some(Self::CompareBytes(comparison.commutator())),
            Self::Overlaps | Self::Similar | Self::Matches | Self::VectorDistance(_) => Some(self),
            Self::Position(Position::Same) | Self::TaxicabDistance | Self::ChebyshevDistance => Some(self),
            Self::Adjacent | Self::MatchesPattern | Self::MatchesAnyPattern | Self::MatchesLabels => Some(self),
            _ => pairs.into_iter().flat_map(|(a, b)| [(a, b), (b, a)]).find(|pair| pair.0 == self).map(|pair| pair.1),
        }
    }

    /// The operator that gives the opposite result, if there is one.
    pub(crate) fn negator(self) -> Option<Self> {
        let pairs = [
            (Self::Like, Self::NotLike),
            (Self::ILike, Self::NotILike),
            (Self::RegexMatch, Self::NotRegexMatch),
            (Self::RegexIMatch, Self::NotRegexIMatch),
        ];
        match self {
            Self::Compare(comparison) => Some(Self::Compare(comparison.negator())),
            _ => pairs.into_iter().flat_map(|(a, b)| [(a, b), (b, a)]).find(|pair| pair.0 == self).map(|pair| pair.1),
        }
    }

    /// Returns the `Intrinsic` tag of a built-in binary operator. `is_predicate`: its result is boolean.
    pub(crate) fn of_operator(symbol: &str, is_predicate: bool) -> Option<Self> {
        if matches!(symbol, "->" | "->>" | "#>" | "#>>") {
            return Some(Self::Descend { as_text: symbol.ends_with(">>") });
        }
        let (_, tag) = OPERATORS.iter().find(|(known, _)| *known == symbol)?;
        Some(if *tag == Self::Modulo && is_predicate { Self::Similar } else { *tag })
    }

    /// Returns the `Intrinsic` tag of a binary operator of shapes.
    pub(crate) fn of_geometric_operator(symbol: &str) -> Option<Self> {
        GEOMETRIC_OPERATORS.iter().find(|(known, _)| *known == symbol).map(|(_, tag)| *tag)
    }

    /// Returns the `Intrinsic` tag of an operator of geometries or geographies.
    pub(crate) fn of_spatial_operator(symbol: &str) -> Option<Self> {
        let comparison = || Self::of_operator(symbol, true).filter(|tag| matches!(tag, Self::Compare(_)));
        match symbol {
            "~" => Some(Self::Contains),
            "@" => Some(Self::ContainedBy),
            _ => Self::of_geometric_operator(symbol).or_else(comparison),
        }
    }

    /// Returns the `Intrinsic` tag of an operator that has an `lquery` or an `ltxtquery` as an operand.
    pub(crate) fn of_label_operator(symbol: &str) -> Option<Self> {
        LABEL_OPERATORS.iter().find(|(known, _)| *known == symbol).map(|(_, tag)| *tag)
    }

    /// Returns the `Intrinsic` tag of a built-in function or aggregate.
    pub(crate) fn of_function(name: &str) -> Option<Self> {
        Some(match name {
            "ascii" => Self::Ascii,
            "abs" => Self::Absolute,
            "ceil" | "ceiling" => Self::Ceiling,
            "floor" => Self::Floor,
            "round" => Self::Round,
            "trunc" => Self::Truncate,
            "timezone" => Self::AtTimeZone,
            "date_bin" => Self::DateBin,
            "date_part" => Self::DatePart,
            "date_trunc" => Self::DateTruncate,
            "extract" => Self::Extract,
            "starts_with" => Self::StartsWith,
            "left" => Self::Left,
            "length" | "char_length" | "character_length" => Self::Length,
            "octet_length" => Self::OctetLength,
            "substr" | "substring" => Self::Substring,
            "pg_current_snapshot" | "txid_current_snapshot" | "lo_get" | "lo_open" => Self::Snapshot,
            "pg_typeof" | "pg_collation_for" => Self::TypeOf,
            "generate_series" => Self::Series,
            "st_contains"
            | "st_containsproperly"
            | "st_coveredby"
            | "st_covers"
            | "st_crosses"
            | "st_equals"
            | "st_intersects"
            | "st_overlaps"
            | "st_touches"
            | "st_within" => Self::ImpliesOverlap,
            "st_dwithin" => Self::WithinDistance,
            "sort key" => Self::SortKey,
            "avg" => Self::Average,
            "count" => Self::Count,
            "regr_count" => Self::CountPairs,
            "max" => Self::Max,
            "min" => Self::Min,
            "sum" => Self::Sum,
            "bool_and" | "every" => Self::BoolAnd,
            "bool_or" => Self::BoolOr,
            "variance" | "var_samp" | "var_pop" | "stddev" | "stddev_samp" | "stddev_pop" => Self::Variance,
            "corr" | "covar_pop" | "covar_samp" => Self::Regression,
            _ if name.starts_with("regr_") => Self::Regression,
            "array_agg" | "string_agg" | "json_agg" | "jsonb_agg" | "json_object_agg" | "jsonb_object_agg" => {
                Self::Collect
            }
            _ if name.starts_with("json") && name.contains("_agg_") => Self::Collect,
            "mode" | "percentile_cont" | "percentile_disc" => Self::OrderedSet,
            _ => return None,
        })
    }
}

/// Returns the cost that a built-in function has in PostgreSQL. The internal helpers for collations and shared operands
/// cost nothing, because they are not function calls in PostgreSQL.
pub(crate) fn builtin_cost(name: &str) -> f32 {
    match name {
        "sort key" | "key value" | "ascii pattern" | "with operand" | "operand" | "column of" => 0.0,
        _ if name.ends_with("to_tsquery") || matches!(name, "to_tsvector" | "ts_headline") => 100.0,
        _ if name.ends_with("_is_visible") || name.starts_with("st_") => 10.0,
        _ => 1.0,
    }
}

/// The functions that take microseconds for any short arguments. This excludes functions for which a number (`repeat`,
/// `lpad`, `^`) or a pattern can demand any amount of work. It also excludes functions that wait, such as `pg_sleep`
/// and `nextval`. `nextval` waits for the log with the sequence locked. On a socket thread, which must process the
/// log's response, that wait would never end.
pub(crate) const QUICK_FUNCTIONS: &[&str] = &[
    "abs",
    "char_length",
    "clock_timestamp",
    "column of",
    "compared as timestamp",
    "compared as timestamptz",
    "concat",
    "current_catalog",
    "current_database",
    "current_date",
    "current_role",
    "current_schema",
    "current_setting",
    "current_time",
    "current_timestamp",
    "current_user",
    "date_part",
    "date_trunc",
    "extract",
    "gen_random_uuid",
    "left",
    "length",
    "localtime",
    "localtimestamp",
    "lower",
    "md5",
    "mod",
    "now",
    "octet_length",
    "pg_backend_pid",
    "random",
    "right",
    "session_user",
    "sort key",
    "statement_timestamp",
    "substr",
    "substring",
    "transaction_timestamp",
    "upper",
    "uuidv4",
    "uuidv7",
    "version",
];

/// The operators that take microseconds for any short operands.
pub(crate) const QUICK_OPERATORS: &[&str] =
    &["=", "<>", "<", "<=", ">", ">=", "+", "-", "*", "/", "%", "||", "->", "->>", "&", "|", "#"];

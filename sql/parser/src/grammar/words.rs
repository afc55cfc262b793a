//! Which words may stand for which names: Postgres' four classes of keywords.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::Word;

/// Where a word may be a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    /// Anywhere: no keyword, quoted, or an unreserved one.
    Free,
    /// As a column or table, not as a function or type.
    Column,
    /// As a function or type, not as a column or table.
    Function,
    /// Only after AS and after a dot.
    Reserved,
}

pub(super) fn class(word: &Word) -> Class {
    if word.quote_style.is_some() {
        return Class::Free;
    }
    match word.keyword {
        Keyword::NoKeyword if word.value.eq_ignore_ascii_case("analyse") => Class::Reserved,
        Keyword::NoKeyword if word.value.eq_ignore_ascii_case("isnull") => Class::Function,
        Keyword::ALL
        | Keyword::ANALYZE
        | Keyword::AND
        | Keyword::ANY
        | Keyword::ARRAY
        | Keyword::AS
        | Keyword::ASC
        | Keyword::ASYMMETRIC
        | Keyword::BOTH
        | Keyword::CASE
        | Keyword::CAST
        | Keyword::CHECK
        | Keyword::COLLATE
        | Keyword::COLUMN
        | Keyword::CONSTRAINT
        | Keyword::CREATE
        | Keyword::CURRENT_CATALOG
        | Keyword::CURRENT_DATE
        | Keyword::CURRENT_ROLE
        | Keyword::CURRENT_TIME
        | Keyword::CURRENT_TIMESTAMP
        | Keyword::CURRENT_USER
        | Keyword::DEFAULT
        | Keyword::DEFERRABLE
        | Keyword::DESC
        | Keyword::DISTINCT
        | Keyword::DO
        | Keyword::ELSE
        | Keyword::END
        | Keyword::EXCEPT
        | Keyword::FALSE
        | Keyword::FETCH
        | Keyword::FOR
        | Keyword::FOREIGN
        | Keyword::FROM
        | Keyword::GRANT
        | Keyword::GROUP
        | Keyword::HAVING
        | Keyword::IN
        | Keyword::INITIALLY
        | Keyword::INTERSECT
        | Keyword::INTO
        | Keyword::LATERAL
        | Keyword::LEADING
        | Keyword::LIMIT
        | Keyword::LOCALTIME
        | Keyword::LOCALTIMESTAMP
        | Keyword::NOT
        | Keyword::NULL
        | Keyword::OFFSET
        | Keyword::ON
        | Keyword::ONLY
        | Keyword::OR
        | Keyword::ORDER
        | Keyword::PLACING
        | Keyword::PRIMARY
        | Keyword::REFERENCES
        | Keyword::RETURNING
        | Keyword::SELECT
        | Keyword::SESSION_USER
        | Keyword::SOME
        | Keyword::SYMMETRIC
        | Keyword::TABLE
        | Keyword::THEN
        | Keyword::TO
        | Keyword::TRAILING
        | Keyword::TRUE
        | Keyword::UNION
        | Keyword::UNIQUE
        | Keyword::USER
        | Keyword::USING
        | Keyword::VARIADIC
        | Keyword::WHEN
        | Keyword::WHERE
        | Keyword::WINDOW
        | Keyword::WITH => Class::Reserved,
        Keyword::AUTHORIZATION
        | Keyword::BINARY
        | Keyword::COLLATION
        | Keyword::CONCURRENTLY
        | Keyword::CROSS
        | Keyword::CURRENT_SCHEMA
        | Keyword::FREEZE
        | Keyword::FULL
        | Keyword::ILIKE
        | Keyword::INNER
        | Keyword::IS
        | Keyword::JOIN
        | Keyword::LEFT
        | Keyword::LIKE
        | Keyword::NATURAL
        | Keyword::NOTNULL
        | Keyword::OUTER
        | Keyword::OVERLAPS
        | Keyword::RIGHT
        | Keyword::SIMILAR
        | Keyword::TABLESAMPLE
        | Keyword::VERBOSE => Class::Function,
        Keyword::BETWEEN
        | Keyword::BIGINT
        | Keyword::BIT
        | Keyword::BOOLEAN
        | Keyword::CHAR
        | Keyword::CHARACTER
        | Keyword::COALESCE
        | Keyword::DEC
        | Keyword::DECIMAL
        | Keyword::EXISTS
        | Keyword::EXTRACT
        | Keyword::FLOAT
        | Keyword::GROUPING
        | Keyword::INOUT
        | Keyword::INT
        | Keyword::INTEGER
        | Keyword::INTERVAL
        | Keyword::LEAST
        | Keyword::NATIONAL
        | Keyword::NCHAR
        | Keyword::NONE
        | Keyword::NORMALIZE
        | Keyword::NULLIF
        | Keyword::NUMERIC
        | Keyword::OUT
        | Keyword::OVERLAY
        | Keyword::POSITION
        | Keyword::PRECISION
        | Keyword::REAL
        | Keyword::ROW
        | Keyword::SETOF
        | Keyword::SMALLINT
        | Keyword::SUBSTRING
        | Keyword::TIME
        | Keyword::TIMESTAMP
        | Keyword::TREAT
        | Keyword::TRIM
        | Keyword::VALUES
        | Keyword::VARCHAR => Class::Column,
        _ => Class::Free,
    }
}

/// Whether the word names an output column only after AS.
pub(super) fn label_needs_as(word: &Word) -> bool {
    if word.quote_style.is_some() {
        return false;
    }
    match word.keyword {
        Keyword::NoKeyword => word.value.eq_ignore_ascii_case("isnull"),
        keyword => matches!(
            keyword,
            Keyword::ARRAY
                | Keyword::AS
                | Keyword::CHAR
                | Keyword::CHARACTER
                | Keyword::CREATE
                | Keyword::DAY
                | Keyword::EXCEPT
                | Keyword::FETCH
                | Keyword::FILTER
                | Keyword::FOR
                | Keyword::FROM
                | Keyword::GRANT
                | Keyword::GROUP
                | Keyword::HAVING
                | Keyword::HOUR
                | Keyword::INTERSECT
                | Keyword::INTO
                | Keyword::LIMIT
                | Keyword::MINUTE
                | Keyword::MONTH
                | Keyword::NOTNULL
                | Keyword::OFFSET
                | Keyword::ON
                | Keyword::ORDER
                | Keyword::OVER
                | Keyword::OVERLAPS
                | Keyword::PRECISION
                | Keyword::RETURNING
                | Keyword::SECOND
                | Keyword::TO
                | Keyword::UNION
                | Keyword::VARYING
                | Keyword::WHERE
                | Keyword::WINDOW
                | Keyword::WITH
                | Keyword::WITHIN
                | Keyword::WITHOUT
                | Keyword::YEAR
        ),
    }
}

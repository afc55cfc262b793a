//! The functions, operators and types of the server under test. The generator knows none of them by name, so it also attacks new ones.

use tokio_postgres::Client;

use crate::Error;

/// Short texts, of which nearly every type accepts one. A type may make much more of them.
const LITERALS: &[&str] = &[
    "a",
    "1",
    "1e131071",
    "1e-16383",
    "[1e131071]",
    "[1]",
    "[1,2]",
    "{[1,2]}",
    "{}/1000000000",
    "a=>b",
    "(1,1)",
    "(1,1),(2,2)",
    "2000-01-01 00:00",
    "::1",
    "POINT(1 1)",
    "POLYGON((0 0,1 0,1 1,0 0))",
    "BOX(0 0,1 1)",
    "BOX3D(0 0 0,1 1 0)",
    "SPHEROID[\"a\",1,2]",
];

/// The largest modifier with which the growth of a value is measured.
const PROBED_MODIFIER: u64 = 10_000;

/// A text that is this many times as long as its input counts as expanded.
const EXPANSION: usize = 100;

/// Returns the length of the text of a value, or NULL if the type refuses the literal or its own modifier.
const PROBE: &str =
    "CREATE FUNCTION pg_temp.text_length(literal text, type_name text) RETURNS int LANGUAGE plpgsql AS $$
    DECLARE length int;
    BEGIN
        EXECUTE format('SELECT octet_length(concat(%L::%s))', literal, type_name) INTO length;
        RETURN length;
    EXCEPTION WHEN OTHERS THEN
        RETURN NULL;
    END $$";

/// A function, an aggregate or an operator.
pub(super) struct Signature {
    pub(super) name: String,
    /// `f`, `a`, `s` for a set-returning function, or `o`.
    pub(super) kind: String,
    pub(super) arguments: Vec<String>,
    pub(super) result: String,
}

/// The form of a type's modifier.
#[derive(Clone, Copy)]
pub(super) enum Modifier {
    None,
    /// One number, up to this one.
    Length(u64),
    /// A precision up to this one, and a scale just below it.
    Scale(u64),
}

impl Modifier {
    /// The largest number that the type accepts.
    pub(super) fn largest(self) -> u64 {
        match self {
            Modifier::None => 0,
            Modifier::Length(largest) | Modifier::Scale(largest) => largest,
        }
    }

    /// The modifier with a number, as it follows the name of a type.
    pub(super) fn written(self, number: u64) -> String {
        match self {
            Modifier::None => String::new(),
            Modifier::Length(_) => format!("({number})"),
            Modifier::Scale(_) => format!("({number}, {})", number - 1),
        }
    }
}

/// A type without parts, and a short text that it accepts.
pub(super) struct Scalar {
    /// The name in `pg_type`, quoted.
    pub(super) name: String,
    /// The name in a [`Signature`].
    pub(super) formatted_name: String,
    pub(super) modifier: Modifier,
    pub(super) literal: &'static str,
    /// The length of the value's text under the largest modifier, if that is much more than the literal's.
    pub(super) expanded_bytes: Option<u64>,
}

/// All that the generator has learned from the server.
pub(super) struct Catalog {
    /// The signatures that take or give a type whose values have no fixed size.
    pub(super) signatures: Vec<Signature>,
    pub(super) scalars: Vec<Scalar>,
}

impl Catalog {
    /// Reads the catalog, and tries each type with each literal and with its largest modifier.
    pub(super) async fn read(client: &Client) -> Result<Catalog, Error> {
        Ok(Catalog { signatures: signatures(client).await?, scalars: scalars(client).await? })
    }
}

async fn signatures(client: &Client) -> Result<Vec<Signature>, Error> {
    let query = "SELECT proname::text, CASE WHEN proretset THEN 's' ELSE prokind::text END,
            ARRAY(SELECT format_type(argument, NULL) FROM unnest(proargtypes::oid[]) argument), format_type(prorettype, NULL)
        FROM pg_proc WHERE prokind IN ('f', 'a') AND pronargs > 0
            AND oid NOT IN (SELECT oprcode::oid FROM pg_operator)
        UNION ALL SELECT oprname::text, 'o', array_remove(ARRAY[format_type(nullif(oprleft, 0), NULL), format_type(oprright, NULL)], NULL),
            format_type(oprresult, NULL) FROM pg_operator
        ORDER BY 1, 3, 2, 4";
    let rows = client.query(query, &[]).await?;
    let all = rows.iter().map(|row| Signature {
        name: row.get(0),
        kind: row.get(1),
        arguments: row.get(2),
        result: row.get(3),
    });
    let query = "SELECT format_type(oid, NULL) FROM pg_type WHERE typlen = -1 OR typname LIKE 'any%'";
    let unbounded: Vec<String> = client.query(query, &[]).await?.iter().map(|row| row.get(0)).collect();
    let grows = |data_type: &String| unbounded.contains(data_type);
    let is_callable = |data_type: &String| !["internal", "cstring"].contains(&data_type.as_str());
    let is_wanted = |found: &Signature| {
        found.arguments.iter().chain([&found.result]).any(grows) && found.arguments.iter().all(is_callable)
    };
    Ok(all.filter(is_wanted).collect())
}

async fn scalars(client: &Client) -> Result<Vec<Scalar>, Error> {
    client.batch_execute(PROBE).await?;
    let query = r#"SELECT '"' || typname || '"', format_type(oid, NULL), typmodin::oid <> 0 FROM pg_type
        WHERE typtype IN ('b', 'r', 'm') AND typcategory <> 'A' AND pg_type_is_visible(oid) ORDER BY typname"#;
    let lengths = "SELECT array_agg(pg_temp.text_length(literal, $2) ORDER BY position)
        FROM unnest($1::text[]) WITH ORDINALITY AS literals (literal, position)";
    let lengths = client.prepare(lengths).await?;
    let mut scalars = Vec::new();
    for row in client.query(query, &[]).await? {
        let name: String = row.get(0);
        let mut modifiers = vec![Modifier::None];
        if row.get(2) {
            let largest = largest_modifier(client, &name).await?;
            modifiers.extend([Modifier::Length(largest), Modifier::Scale(largest)]);
        }
        for modifier in modifiers {
            let probed = modifier.largest().min(PROBED_MODIFIER);
            let type_name = format!("{name}{}", modifier.written(probed));
            let found: Vec<Option<i32>> = client.query_one(&lengths, &[&LITERALS, &type_name]).await?.get(0);
            for (literal, length) in LITERALS.iter().zip(found) {
                let Some(length) = length else { continue };
                let further_growth = modifier.largest().max(1) / probed.max(1);
                let is_expanded = length as usize >= EXPANSION * literal.len();
                let expanded_bytes = is_expanded.then_some(length as u64 * further_growth);
                let formatted_name = row.get(1);
                scalars.push(Scalar { name: name.clone(), formatted_name, modifier, literal, expanded_bytes });
            }
        }
    }
    Ok(scalars)
}

/// The largest number that a type accepts as its modifier, by a binary search. It is at least 1.
async fn largest_modifier(client: &Client, name: &str) -> Result<u64, Error> {
    let mut accepted = 1;
    let mut refused = 1 << 31;
    while accepted + 1 < refused {
        let middle = u64::midpoint(accepted, refused);
        let type_name = format!("{name}({middle})");
        let row = client.query_one("SELECT pg_temp.text_length(NULL, $1) IS NOT NULL", &[&type_name]).await?;
        if row.get(0) {
            accepted = middle;
        } else {
            refused = middle;
        }
    }
    Ok(accepted)
}

/// A type in place of a polymorphic one.
pub(super) fn concrete(data_type: &str, element: &str) -> String {
    match data_type {
        "anyarray" | "anycompatiblearray" => format!("{element}[]"),
        "anyrange" => "int4range".to_owned(),
        "anymultirange" => "int4multirange".to_owned(),
        "character" => "bpchar".to_owned(),
        _ if data_type.trim_start_matches('"').starts_with("any") => element.to_owned(),
        _ => data_type.to_owned(),
    }
}

/// A call of a function or an operator.
pub(super) fn written(signature: &Signature, arguments: Vec<String>) -> String {
    match (signature.kind.as_str(), arguments.as_slice()) {
        ("o", [left, right]) => format!("({left} {} {right})", signature.name),
        ("o", [operand]) => format!("({} {operand})", signature.name),
        _ => format!("\"{}\"({})", signature.name, arguments.join(", ")),
    }
}

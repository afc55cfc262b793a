//! Tripwires: expressions that call `trip(number)` by some route, and the record of where each number is.
//!
//! The number tells which expression has run. A domain's check gets it as the value that is checked.

use std::collections::BTreeMap;

use alluvium_storage::testing::Random;

use crate::choices::{one_in, pick};

/// The wire in the function of all triggers. The numbers below it are values in the rows.
pub(super) const TRIGGER_FUNCTION: u32 = 101;
/// The wire in an expression of an index on `plain`.
pub(super) const ANALYZED_EXPRESSION: u32 = 102;
/// The wire in the expression of a vector index.
pub(super) const VECTOR_EXPRESSION: u32 = 103;
/// The wires that `schema.sql` has for every seed.
const FIXED: &[(u32, &str)] = &[
    (TRIGGER_FUNCTION, "trigger function"),
    (ANALYZED_EXPRESSION, "index expression"),
    (VECTOR_EXPRESSION, "vector index expression"),
    (104, "subtype_diff of a range"),
    (105, "equality operator of a composite type"),
    (106, "cast of a composite type to text"),
    (107, "cast of an enum to json"),
    (108, "overloaded built-in function"),
];
const FIRST_GENERATED: u32 = 1000;

/// Constants whose input checks a domain. PostgreSQL checks them when they are defined, and never again. `#` is the wire's number.
const CONSTANTS: &[(&str, &str)] = &[
    ("composite constant", "('(#)'::pair).x"),
    ("nested composite constant", "(('(\"(#)\")'::nest).inner_pair).x"),
    ("array constant", "('{#}'::checked[])[1]"),
    ("constant array of composites", "(('{(#)}'::pair[])[1]).x"),
    ("range constant", "lower('[#,)'::span)"),
    ("multirange constant", "lower('{[#,)}'::spans)"),
    ("constant of a table's row type", "('(#)'::row_type).x"),
    ("constant of a domain over an array", "('{#}'::checked_list)[1]"),
    ("constant of a domain over a composite", "('(#)'::checked_pair).x"),
    ("constant that an operator gives its type", "(ARRAY[]::pair[] || '{(#)}' IS NULL)::int"),
];

/// Expressions that run code when they are evaluated. `@` is a column, or a number where the definition can read none.
const CALLS: &[(&str, &str)] = &[
    ("immutable function", "trip(#)"),
    ("immutable function of a column", "trip(# + 0 * @)"),
    ("stable function", "stable_trip(#)"),
    ("volatile function", "volatile_trip(#)"),
    ("function that can be inlined", "inlined_trip(# + 0 * @)"),
    ("operator", "(# <~> @)"),
    ("cast", "ROW(# + 0 * @)::boxed::int"),
    ("cast to a domain", "(# + 0 * @)::checked"),
    ("literal of a domain", "'#'::checked"),
    ("cast of an array to one of a domain", "(ARRAY[# + 0 * @]::checked[])[1]"),
    ("row constructor", "(ROW(#)::pair).x"),
    ("input of a composite", "(('(#)'::text)::pair).x"),
    ("record from JSON", "(jsonb_populate_record(NULL::pair, '{\"x\": #}')).x"),
    ("aggregate", "(SELECT tripping(#))"),
];

/// Objects whose own definitions hold a wire `{}`: the name of the route, the statement, and an expression that uses the object.
const INDIRECTIONS: &[(&str, &str, &str)] = &[
    ("RETURN body", "CREATE FUNCTION via#() RETURNS int IMMUTABLE RETURN {}", "via#()"),
    ("BEGIN ATOMIC body", "CREATE FUNCTION via#(int) RETURNS int IMMUTABLE BEGIN ATOMIC SELECT $1 + {};END", "via#(@)"),
    ("parameter default", "CREATE FUNCTION via#(x int DEFAULT {}) RETURNS int IMMUTABLE RETURN x", "via#()"),
    ("domain check", "CREATE DOMAIN via# AS int CHECK (VALUE + {} IS NOT NULL)", "(@)::via#"),
];

/// One tripwire.
#[derive(Clone)]
pub(super) struct Wire {
    /// The kind of stored definition that has it.
    pub(super) site: String,
    /// The route by which it calls the function.
    pub(super) route: String,
    /// The statement that creates the object which the expression needs.
    pub(super) preparation: Option<String>,
    /// An integer expression.
    pub(super) expression: String,
}

/// All wires of a schema.
pub(super) struct Wires {
    by_number: BTreeMap<u32, Wire>,
    /// The chance that a definition gets wires.
    percent: u64,
    has_constants: bool,
}

impl Wires {
    /// The wires that every schema has. The seed decides how many more are generated.
    pub(super) fn of_seed(seed: u64) -> Wires {
        // A definition that makes a statement fail hides the wires of others, so some schemas have few, and some lack a kind.
        let percent = match seed {
            0 => 0,
            _ if seed % 2 == 1 => 100,
            _ => 25,
        };
        let values = (0..TRIGGER_FUNCTION).map(|number| (number, "domain of a column"));
        let wire = |(number, site): (u32, &str)| Wire {
            site: site.to_owned(),
            route: "call".to_owned(),
            preparation: None,
            expression: format!("trip({number})"),
        };
        let by_number = values.chain(FIXED.iter().copied()).map(|fixed| (fixed.0, wire(fixed))).collect();
        Wires { by_number, percent, has_constants: seed % 4 != 3 }
    }

    /// The wire that has a number.
    pub(super) fn get(&self, number: u32) -> &Wire {
        self.by_number.get(&number).unwrap_or_else(|| panic!("no wire has the number {number}"))
    }

    /// Up to three new wires for one definition, of which the first is a constant if the seed has any. `operand` is a column that they may read.
    pub(super) fn generate(&mut self, random: &mut Random, site: &str, operand: &str) -> Vec<Wire> {
        let count = if random.below(100) < self.percent { 1 + random.below(3) } else { 0 };
        let wire = |at| self.add(self.has_constants && (at == 0 || one_in(random, 4)), random, site, operand);
        (0..count).map(wire).collect()
    }

    fn add(&mut self, is_constant: bool, random: &mut Random, site: &str, operand: &str) -> Wire {
        let number = FIRST_GENERATED + self.by_number.len() as u32;
        let fill = |template: &str, operand: &str| template.replace('#', &number.to_string()).replace('@', operand);
        let (route, template) = *pick(random, if is_constant { CONSTANTS } else { CALLS });
        let mut wire = Wire {
            site: site.to_owned(),
            route: route.to_owned(),
            preparation: None,
            expression: fill(template, operand),
        };
        if one_in(random, 5) {
            let (indirection, statement, expression) = *pick(random, INDIRECTIONS);
            wire.route = format!("{route} in a {indirection}");
            wire.preparation = Some(fill(statement, "0").replace("{}", &fill(template, "0")));
            wire.expression = fill(expression, operand);
        }
        self.by_number.insert(number, wire.clone());
        wire
    }
}

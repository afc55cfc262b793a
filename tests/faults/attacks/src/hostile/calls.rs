//! The family `calls`: large and deep values for every function and operator, inside handlers and recursions.

use alluvium_storage::testing::Random;

use super::catalog::{Signature, concrete, written};
use super::values::{is_known, value};
use crate::choices::{magnitude, pick};

/// Constructs that name an operand once. `@` is a boolean.
const NESTINGS: &[&str] = &[
    "nullif(@, false)",
    "CASE @ WHEN true THEN true WHEN false THEN false END",
    "(@) BETWEEN false AND true",
    "true BETWEEN SYMMETRIC (@) AND true",
    "(@) IN (b, NOT b)",
    "(@, b) IN ((b, b), (b, NOT b))",
    "(@, b) < (b, b)",
    "(@) IS DISTINCT FROM b",
    "coalesce(@, b)",
    "greatest(@, b)",
    "(SELECT @)",
    "(@) = ANY (SELECT b)",
    "(ARRAY[@])[1]",
    "ROW(@, b) IS NULL",
    "twice(@)",
    "(@)::text::boolean",
];

/// Queries over a query `@` with a column `n`.
const LAYERS: &[&str] = &[
    "SELECT n + n AS n FROM (@) s",
    "SELECT s.n + s.n AS n FROM (@) s, few t WHERE t.b",
    "SELECT n + n AS n FROM (@) s GROUP BY n + n",
    "SELECT m AS n FROM (@) s, LATERAL (SELECT n + n AS m) l",
    "SELECT n FROM (@) s UNION ALL SELECT 1",
    "WITH c AS NOT MATERIALIZED (@) SELECT a.n FROM c a, c b",
    "SELECT n FROM few WHERE n IN (@)",
];

/// The objects that the statements use, and a role without privileges on anything else.
pub(super) const SETUP: &str = "
    CREATE EXTENSION hstore; CREATE EXTENSION ltree; CREATE EXTENSION citext; CREATE EXTENSION pg_trgm;
    CREATE EXTENSION pgcrypto; CREATE EXTENSION unaccent;
    CREATE ROLE hostile LOGIN;
    CREATE TABLE few AS SELECT 0 AS n, true AS b;
    CREATE TABLE many AS SELECT m, NULL::text AS nothing FROM generate_series(1, 8192) m;
    GRANT SELECT ON few, many TO hostile;
    CREATE FUNCTION twice(x boolean) RETURNS boolean LANGUAGE sql IMMUTABLE AS 'SELECT x = x';
    CREATE FUNCTION deepest(work text) RETURNS int LANGUAGE plpgsql AS $$
    BEGIN
        RETURN deepest(work);
    EXCEPTION WHEN statement_too_complex THEN
        EXECUTE work;
        RETURN 0;
    END $$";

/// Makes the statement of one seed.
pub(super) struct Generator<'a> {
    pub(super) random: Random,
    pub(super) signatures: &'a [Signature],
    /// The digits of the largest size.
    pub(super) digits: u64,
}

impl Generator<'_> {
    /// A statement, and whether it runs at the end of the stack, which takes a while to reach.
    pub(super) fn statement(&mut self) -> (String, bool) {
        let work = match self.random.below(10) {
            0 => self.nested(NESTINGS, "b", "SELECT @ FROM few"),
            1 => self.nested(LAYERS, "SELECT n FROM few", "SELECT n FROM (@) s WHERE n >= 0 ORDER BY n"),
            2..=4 => self.feedback(),
            _ => {
                let signature = pick(&mut self.random, self.signatures);
                let call = self.call(signature, &mut |generator, data_type| generator.argument(data_type));
                match self.random.below(12) {
                    // The value goes to the client, many times in one row.
                    0 => {
                        let columns = vec!["v"; 1 + magnitude(&mut self.random, 3) as usize].join(", ");
                        format!("SELECT {columns} FROM (SELECT {call} AS v FROM few OFFSET 0) s")
                    }
                    // The value is stored.
                    1 => format!("CREATE TEMP TABLE kept ON COMMIT DROP AS SELECT {call} AS v FROM few"),
                    // The value is written as text, in the longer of the forms.
                    2 => format!(
                        "SET LOCAL bytea_output = escape; SELECT v, ROW(v) FROM (SELECT {call} AS v FROM few OFFSET 0) s"
                    ),
                    // The value is in each row of a batch of the columnar engine.
                    3 => format!(
                        "SET LOCAL alluvium.columnar = force; SELECT count(*) FROM (SELECT CASE WHEN m > 0 THEN ({call})::text END v, m FROM few, many ORDER BY 1, 2 LIMIT 1) s"
                    ),
                    _ => format!("SELECT count(v) FROM (SELECT {call} AS v FROM few OFFSET 0) s"),
                }
            }
        };
        match self.random.below(40) {
            0 => (format!("SELECT deepest($work${work}$work$)"), true),
            9..=12 => (format!("SET LOCAL alluvium.columnar = force; {work}"), false),
            1..=8 => {
                let attempt = format!("BEGIN EXECUTE $work${work}$work$; EXCEPTION WHEN OTHERS THEN END");
                (format!("DO $frame$ BEGIN FOR round IN 1..3 LOOP {attempt}; END LOOP; END $frame$"), false)
            }
            _ => (work, false),
        }
    }

    /// One or two constructs, nested in each other many times.
    fn nested(&mut self, constructs: &[&str], innermost: &str, outermost: &str) -> String {
        let chosen = [*pick(&mut self.random, constructs), *pick(&mut self.random, constructs)];
        let kinds = 1 + self.random.below(2) as usize;
        let levels = 30 + magnitude(&mut self.random, 2) as usize;
        let inner = (0..levels).fold(innermost.to_owned(), |inner, level| chosen[level % kinds].replace('@', &inner));
        outermost.replace('@', &inner)
    }

    /// A loop that gives the result of a function back to it, and feeds its other arguments the same way.
    fn feedback(&mut self) -> String {
        let signatures = self.signatures;
        let feeds_itself = |signature: &&Signature| {
            let result = concrete(&signature.result, "text");
            signature.kind != "s"
                && is_known(&result)
                && signature.arguments.iter().any(|of| concrete(of, "text") == result)
        };
        let all: Vec<&Signature> = signatures.iter().filter(feeds_itself).collect();
        // A search that is limited to some functions may have no such function.
        if all.is_empty() {
            return self.nested(NESTINGS, "b", "SELECT @ FROM few");
        }
        let first = *pick(&mut self.random, &all);
        let mut types = Vec::<String>::new();
        let mut steps = vec![first];
        for other in
            first.arguments.iter().map(|of| concrete(of, "text")).filter(|of| *of != concrete(&first.result, "text"))
        {
            let makers: Vec<_> = all.iter().filter(|maker| concrete(&maker.result, "text") == other).collect();
            if !makers.is_empty() && self.random.below(3) > 0 {
                steps.push(**pick(&mut self.random, &makers));
            }
        }
        let mut variable = |data_type: &str| {
            if !types.iter().any(|known| known == data_type) {
                types.push(data_type.to_owned());
            }
            format!("v{}", types.iter().position(|known| known == data_type).expect("it was added"))
        };
        let mut body = String::new();
        for step in steps {
            let arguments = step.arguments.iter().map(|of| variable(&concrete(of, "text"))).collect();
            let target = variable(&concrete(&step.result, "text"));
            let call = written(step, arguments);
            body += &format!("BEGIN {target} := (SELECT {call}); EXCEPTION WHEN OTHERS THEN END; ");
        }
        let digits = 1 + self.random.below(4);
        let declare = |(at, of): (usize, &String)| format!("v{at} {of} := {}; ", value(&mut self.random, of, digits));
        let variables: String = types.iter().enumerate().map(declare).collect();
        format!("DO $loop$ DECLARE {variables}BEGIN FOR round IN 1..40 LOOP {body}END LOOP; END $loop$")
    }

    fn call(&mut self, signature: &Signature, argument: &mut dyn FnMut(&mut Self, &str) -> String) -> String {
        let element = *pick(&mut self.random, &["text", "integer", "numeric", "jsonb"]);
        written(signature, signature.arguments.iter().map(|of| argument(self, &concrete(of, element))).collect())
    }

    /// A first value, or the result of another function over such values.
    fn argument(&mut self, data_type: &str) -> String {
        let is_maker = |maker: &&Signature| maker.result == data_type && matches!(maker.kind.as_str(), "f" | "o");
        let makers: Vec<&Signature> = self.signatures.iter().filter(is_maker).collect();
        let mut first = |generator: &mut Self, data_type: &str| match data_type.strip_suffix("[]") {
            Some(element) if !is_known(data_type) => {
                let length = magnitude(&mut generator.random, 4);
                format!("array_fill({}, ARRAY[{length}])", value(&mut generator.random, element, generator.digits))
            }
            _ => value(&mut generator.random, data_type, generator.digits),
        };
        if makers.is_empty() || self.random.below(5) > 0 {
            return first(self, data_type);
        }
        let maker = *pick(&mut self.random, &makers);
        self.call(maker, &mut first)
    }
}

//! Definitions as catalog format 1 stored them, and walks over trees.

use base::error::Result;

use crate::ast::{ColumnRef, FunctionName, RelationRef};
use crate::{Print, VisitorMut, Walk, parse_query};

#[test]
fn older_spellings_keep_their_meaning() {
    for (stored, meaning) in [
        ("SELECT a BETWEEN !!2 AND 1", "SELECT a BETWEEN SYMMETRIC 2 AND 1"),
        ("SELECT a BETWEEN !!-b + 1 AND 1", "SELECT a BETWEEN SYMMETRIC -b + 1 AND 1"),
        ("SELECT a BETWEEN b AT TIME ZONE 'UTC' AND c", "SELECT a BETWEEN (b AT TIME ZONE 'UTC') AND c"),
        ("SELECT a FROM t FOR UPDATE OF \"\u{1}key\"", "SELECT a FROM t FOR NO KEY UPDATE"),
        ("SELECT a FROM t FOR SHARE OF \"\u{1}key\".t NOWAIT", "SELECT a FROM t FOR KEY SHARE OF t NOWAIT"),
        ("SELECT GROUP BY GROUPING SETS ((ROLLUP (a)), (b), ())", "SELECT GROUP BY GROUPING SETS (ROLLUP (a), b, ())"),
        ("SELECT left + 1, TRIM(LEADING a)", "SELECT \"left\" + 1, TRIM(LEADING FROM a)"),
        ("SELECT INTERVAL '1' DAY TO SECOND (3)", "SELECT '1'::interval day to second(3)"),
        ("SELECT * FROM f(1) AS  (a INT)", "SELECT * FROM f(1) AS (a integer)"),
    ] {
        assert_eq!(parse_query(stored).unwrap().to_sql(), meaning);
    }
    super::check(&[("select a between !!b and c", "SELECT a BETWEEN (!! b) AND c")]);
}

#[test]
fn a_walk_reaches_the_references_of_every_clause() {
    struct Rename;
    impl VisitorMut for Rename {
        fn relation(&mut self, relation: &mut RelationRef) -> Result<()> {
            relation.name.name = "b".to_owned();
            Ok(())
        }
        fn column(&mut self, column: &mut ColumnRef) -> Result<()> {
            column.parts[0].name = "b".to_owned();
            Ok(())
        }
        fn function(&mut self, function: &mut FunctionName) -> Result<()> {
            function.0.name = "b".to_owned();
            Ok(())
        }
    }
    let text = "WITH w AS (UPDATE # SET c[#] = # FROM # WHERE # RETURNING #) \
        SELECT DISTINCT ON (#) #(# ORDER BY #) FILTER (WHERE #) OVER (PARTITION BY # ROWS # PRECEDING), \
        CASE # WHEN # THEN #[#:#] ELSE -#::int END, # LIKE # ESCAPE #, # = ANY (SELECT #) \
        FROM # TABLESAMPLE system (#) JOIN #(#) ON # BETWEEN # AND #, (VALUES (#)) v WHERE # IN (#) \
        GROUP BY ROLLUP (#) HAVING # WINDOW x AS (ORDER BY #) UNION SELECT # ORDER BY # LIMIT # OFFSET #";
    let mut query = parse_query(&text.replace('#', "a")).unwrap();
    query.walk_mut(&mut Rename).unwrap();
    assert_eq!(query, parse_query(&text.replace('#', "b")).unwrap());
}

//! Walks over the trees of stored definitions.

use alluvium_base::error::Result;

use crate::ast::{ColumnRef, FunctionName, RelationRef};
use crate::{VisitorMut, Walk, parse_query};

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
        FROM # TABLESAMPLE # (#) JOIN #(#) ON # BETWEEN # AND #, (VALUES (#)) v WHERE # IN (#) \
        GROUP BY ROLLUP (#) HAVING # WINDOW x AS (ORDER BY #) UNION SELECT # ORDER BY # LIMIT # OFFSET #";
    let mut query = parse_query(&text.replace('#', "a")).unwrap();
    query.walk_mut(&mut Rename).unwrap();
    assert_eq!(query, parse_query(&text.replace('#', "b")).unwrap());
}

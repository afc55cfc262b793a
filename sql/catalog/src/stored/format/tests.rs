//! The format keeps every node, does not change by accident, and refuses damaged bytes.

use alluvium_base::error::SqlState;
use alluvium_syntax::ast::{Annotation, ColumnRef, Expr, ExprKind, Ident, Identity, Literal, TypedValue};

use super::{EncodedTree, Tree};
use crate::stored::identity;

/// Statements that have every record of the format between them, and most variants.
const STATEMENTS: [&str; 8] = [
    "WITH RECURSIVE r(n) AS MATERIALIZED (VALUES (1), (-9000000000) UNION ALL SELECT n + 1.5 FROM r) \
     SEARCH DEPTH FIRST BY n SET s CYCLE n SET c TO 'y' DEFAULT 'n' USING p \
     SELECT DISTINCT ON (n) n AS m FROM r ORDER BY n USING > NULLS FIRST, 2 DESC OFFSET $1 FETCH FIRST 2 ROWS WITH TIES",
    "SELECT a[1], a[:2], (r).f, (r).*, -a, NOT (a AND b OR c), a IS NOT NULL, a IS JSON ARRAY WITH UNIQUE KEYS, \
     a IS DISTINCT FROM b, a NOT BETWEEN SYMMETRIC 1 AND 2, a IN (true, NULL), a IN (TABLE t), a ILIKE 'x' ESCAPE '!', \
     a = ANY (b), a < ALL (TABLE t), a::numeric(4, 1)[3], a::interval day to second, a COLLATE s.c, B'01', \
     CASE a WHEN 1 THEN 2 ELSE 3 END, NULLIF(a, b), CURRENT_TIME(3), ROW(a), ARRAY[1], ARRAY(TABLE t), (TABLE t), EXISTS (TABLE t)",
    "SELECT f(DISTINCT a, n => b ORDER BY c) FILTER (WHERE d) OVER w, g(VARIADIC a), h(*) OVER (w GROUPS BETWEEN 1 PRECEDING \
     AND 2 FOLLOWING EXCLUDE TIES), p(1) WITHIN GROUP (ORDER BY a), TRIM(a) GROUP BY DISTINCT a, (), ROLLUP (a), CUBE (b), \
     GROUPING SETS (a) HAVING b WINDOW w AS (PARTITION BY a ORDER BY b)",
    "SELECT FROM ONLY s.t x(a) TABLESAMPLE system (1) REPEATABLE (2) LEFT JOIN LATERAL (TABLE u) y USING (a) AS j \
     NATURAL FULL JOIN v, (a CROSS JOIN b) c JOIN ROWS FROM (f() AS (a text COLLATE c)) WITH ORDINALITY z ON true, f() AS (a int) \
     FOR NO KEY UPDATE OF x SKIP LOCKED",
    "SELECT JSON_QUERY(a FORMAT JSON, '$' PASSING b AS c RETURNING text WITH WRAPPER DEFAULT 1 ON EMPTY ERROR ON ERROR), \
     XMLELEMENT(NAME a, XMLATTRIBUTES(b AS c), d), XMLSERIALIZE(DOCUMENT a AS text), XMLROOT(a, VERSION '1', STANDALONE YES) \
     FROM JSON_TABLE(a, '$' AS p COLUMNS (n FOR ORDINALITY, v int PATH '$.v', NESTED '$.w' COLUMNS (e bool EXISTS))) j, \
     XMLTABLE('/a' PASSING b COLUMNS c int PATH 'c' DEFAULT 1 NOT NULL) x",
    "INSERT INTO t AS x (a[1]) OVERRIDING USER VALUE VALUES (DEFAULT) ON CONFLICT (a COLLATE c o) WHERE b \
     DO UPDATE SET a = 1, (b, c) = (2, 3) WHERE d RETURNING WITH (OLD AS o, NEW AS n) o.a",
    "WITH d AS (DELETE FROM t USING u WHERE CURRENT OF c) UPDATE t SET a = 1 FROM d WHERE b",
    "MERGE INTO t USING u ON a WHEN MATCHED AND b THEN UPDATE SET a = 1 WHEN NOT MATCHED BY SOURCE THEN DELETE \
     WHEN NOT MATCHED THEN INSERT (a) VALUES (1) RETURNING MERGE_ACTION()",
];

/// An expression with the nodes that have no syntax.
fn bound_nodes() -> Expr {
    let identities = [
        Identity::Object(16_400),
        Identity::Extension("citext".to_owned()),
        Identity::Entry(7),
        Identity::Column { relation: 16_400, position: 300 },
        Identity::Field(1),
    ];
    let column = ExprKind::Column(ColumnRef { parts: identities.map(Ident::of).to_vec(), star: false });
    let value = Literal::Value(TypedValue { type_oid: 23, bytes: Box::new([1, 0, 0, 0]) });
    let annotations = [
        Annotation::ImplicitCast(identity::type_name(alluvium_types::DataType::TEXT)),
        Annotation::AttributesOf(16_401),
        Annotation::Using(vec![Ident::new("a")]),
        Annotation::Operators(vec![16_402]),
        Annotation::ProcedureCall,
    ];
    annotations.into_iter().fold(ExprKind::And(vec![column.into(), value.into()]).into(), Expr::annotated)
}

fn trees() -> Vec<Tree> {
    let parse = |text: &str| alluvium_syntax::parse_dml(text).unwrap_or_else(|error| panic!("{text}: {error}"));
    STATEMENTS.map(parse).into_iter().map(Tree::Statement).chain([Tree::Expression(bound_nodes())]).collect()
}

#[test]
fn a_tree_is_read_as_it_was_written() {
    for tree in trees() {
        assert_eq!(EncodedTree::new(&tree).unwrap().decode().unwrap(), tree);
    }
}

/// When this fails, existing databases can no longer be read: the format needs a new version.
#[test]
fn the_bytes_do_not_change() {
    let lines: Vec<String> =
        trees().iter().map(|tree| serde_json::to_string(&EncodedTree::new(tree).unwrap()).unwrap()).collect();
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src/stored/format/version_1.txt");
    if std::env::var_os("BLESS").is_some() && !path.exists() {
        std::fs::write(&path, lines.join("\n") + "\n").unwrap();
    }
    assert_eq!(std::fs::read_to_string(&path).unwrap().lines().collect::<Vec<_>>(), lines);
}

#[test]
fn damaged_bytes_are_an_error() {
    for tree in trees() {
        let whole = EncodedTree::new(&tree).unwrap().0;
        for length in 0..whole.len() {
            let cut = EncodedTree(whole[..length].into());
            assert_eq!(cut.decode().unwrap_err().state(), SqlState::DATA_CORRUPTED);
        }
        for at in 0..whole.len() {
            let mut changed = whole.to_vec();
            changed[at] ^= 0x85;
            assert!(EncodedTree(changed.into()).decode().ok().is_none_or(|read| read != tree), "byte {at}");
        }
    }
}

//! The rows of the catalog tree: round trips and damage.

use alluvium_catalog::persistence::object::{Object, ObjectKey, ObjectKind, decode_row};
use alluvium_catalog::relations::extended_statistics::{Combination, ExtendedStatistics, FunctionalDependency};
use alluvium_types::DataType;

use super::*;

fn check_round_trip(object: Object) {
    let key = object.key(5);
    assert_eq!(ObjectKey::decode(&key.encode()).unwrap(), key);
    let bytes = object.encode().unwrap();
    let again = decode_row(key, &bytes).unwrap();
    assert_eq!(format!("{again:?}"), format!("{object:?}"));
    for cut in [0, 1, 4, bytes.len() - 1] {
        assert!(decode_row(key, &bytes[..cut]).is_err(), "{cut} bytes of {object:?} were taken");
    }
    let mut other_version = bytes.to_vec();
    other_version[0] += 1;
    assert!(decode_row(key, &other_version).is_err());
    let mut longer = bytes.to_vec();
    longer.push(0);
    assert!(decode_row(key, &longer).is_err());
}

#[test]
fn a_table_with_opaque_keys_keeps_its_secret() {
    let tree = alluvium_storage::TreeId(alluvium_storage::PageNo(77));
    let mut table = alluvium_catalog::Table::new(1, 2, "t", Vec::new(), tree);
    table.has_opaque_keys = true;
    table.key_secret.0.fill(9);
    let scheme = table.tid_scheme();
    let object = Object::Table(table);
    let again = decode_row(object.key(5), &object.encode().unwrap()).unwrap();
    assert!(matches!(again, Object::Table(table) if table.tid_scheme() == scheme));
}

#[test]
fn every_kind_comes_back() {
    let tree = alluvium_storage::TreeId(alluvium_storage::PageNo(77));
    check_round_trip(Object::Counters(tree));
    check_round_trip(Object::Role(Role::superuser(10, "postgres")));
    check_round_trip(Object::Database(Database::new(5, "postgres", 10)));
    check_round_trip(Object::Schema(Schema::public()));
    check_round_trip(Object::Comment { class: 1259, object: 20_000, sub: 2, text: "it's \"so\"\n".into() });
    let mut column = Column::new("b", DataType::INT4);
    column.missing = Datum::Int4(-7);
    let mut table = Table::new(20_000, 2200, "t", vec![Column::new("a", DataType::TEXT), column], tree);
    let condition = alluvium_syntax::parse_expression("a > 'x'::text").unwrap();
    let expression = alluvium_catalog::stored::Definition::pending(&condition).unwrap();
    table.checks.push(Check { oid: 20_001, name: "c".into(), expression, not_valid: false, not_enforced: false });
    table.privileges.push(Grant { grantee: 0, grantor: 10, privileges: vec![(Privilege::Select, true)], column: None });
    check_round_trip(Object::Table(table));
    let text = ColumnStatistics {
        data_type: DataType::TEXT,
        null_fraction: 0.1,
        distinct: 3.0,
        width_bytes: Some(3),
        correlation: Some(-0.5),
        common: vec![(Datum::text("é"), 0.5), (Datum::Null, 0.25)],
        histogram: vec![Datum::text("a"), Datum::text("")],
        elements: Some(alluvium_catalog::ElementStatistics {
            common: vec![(vec![0, 255], 0.5)],
            rare_share: 0.25,
            null_share: 0.125,
        }),
    };
    let extended = vec![ExtendedStatistics {
        object: 20_002,
        types: vec![DataType::INT4, DataType::TEXT],
        distinct: vec![(3, 7.0)],
        dependencies: vec![FunctionalDependency { determinant: 1, dependent: 1, degree: 0.5 }],
        common: vec![Combination {
            values: vec![Datum::Null, Datum::text("é")], frequency: 0.5, base_frequency: 0.25
        }],
        expressions: vec![text.clone()],
    }];
    let indexes = vec![(20_003, vec![text.clone()])];
    let fingerprint = alluvium_catalog::Fingerprint { estimated_rows: 9.0, rows: vec![(vec![1, 171], 7)] };
    check_round_trip(Object::Statistics(
        20_000,
        TableStatistics {
            rows: 1e9,
            row_bytes: 33.3,
            columns: vec![text],
            extended,
            indexes,
            fingerprint,
            is_truncated: true,
        },
    ));
}

#[test]
fn damaged_keys_are_refused() {
    for bytes in [&[][..], &[0], &[1, 0, 0], &[250, 0, 0, 0, 0, 0, 0, 0, 0], &[6, 0, 0, 0, 0, 0, 0, 0, 0, 0]] {
        assert!(ObjectKey::decode(bytes).is_err(), "{bytes:?} was taken as a key");
    }
    let key = ObjectKey::new(ObjectKind::Table, 5, 1);
    assert_eq!(decode_row(key, b"\x0a\x00\x00\x00\x02{}").unwrap_err().code(), "XX001");
    assert_eq!(decode_row(key, b"\x09\x00\x00\x00\x02{}").unwrap_err().code(), "0A000");
}

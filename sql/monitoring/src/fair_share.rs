//! The order in which the records of statements keep their place in a full cache, so that one role cannot push out those of others.

use alluvium_catalog::Oid;
use hashbrown::HashMap;

/// Reorders records, which are sorted by descending importance, so that roles get fair shares. Each record is ranked by
/// the total size of the more important records of its role. The least important records of the roles that hold the
/// most therefore come last. `owner_and_size` returns a record's role, and its size in any unit.
pub fn by_turns<T>(records: Vec<T>, owner_and_size: impl Fn(&T) -> (Oid, usize)) -> Vec<T> {
    let mut sizes_of_roles = HashMap::<Oid, usize>::new();
    let mut ranked = Vec::with_capacity(records.len());
    for record in records {
        let (role, size) = owner_and_size(&record);
        let of_role = sizes_of_roles.entry(role).or_default();
        ranked.push((*of_role, record));
        *of_role += size;
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, record)| record).collect()
}

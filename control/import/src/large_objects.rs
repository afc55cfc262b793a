//! The copy of large objects, which no stream carries. They keep their OIDs, owners, privileges and comments.
//!
//! Both sides hash all their objects, and only those that differ are written. The first copy is made while the application is writing,
//! so the one in the pause has little to write. It still reads every object.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use alluvium_base::error::Result;

use crate::digest::Digest;
use crate::server::Server;
use crate::{Finding, Level, dump, failure, now};

/// The label by which `--skip` leaves out all large objects.
pub(crate) const LABEL: &str = "large objects";
/// The number of objects of each side that are compared at a time.
const BATCH_OBJECTS: usize = 500;
/// The length of the pieces in which an object is hashed and copied.
const PIECE_BYTES: u64 = 1 << 20;
/// The amount of data after which the pieces are read and written.
const TRANSFER_BYTES: u64 = 4 << 20;
/// The mode `INV_WRITE` of `lo_open`.
const WRITE_MODE: u32 = 0x20000;

/// The first object that the session's role cannot read.
const UNREADABLE: &str = "SELECT oid FROM pg_largeobject_metadata
    WHERE current_setting('is_superuser') = 'off' AND current_setting('lo_compat_privileges') = 'off' AND NOT EXISTS (
        SELECT FROM aclexplode(coalesce(lomacl, acldefault('L', lomowner)))
        WHERE privilege_type = 'SELECT' AND CASE grantee WHEN 0 THEN true ELSE pg_has_role(grantee, 'USAGE') END)
    LIMIT 1";

#[derive(PartialEq, Eq)]
struct Object {
    /// The statements that set the object's owner, privileges and comment.
    properties: String,
    bytes: u64,
    hash: String,
}

type Objects = BTreeMap<u32, Object>;

/// The result of [`copy`].
#[derive(Default)]
pub(crate) struct Copied {
    /// The number of objects that were written or removed.
    pub objects: u64,
    /// The time that the comparison alone has taken.
    pub comparison: Duration,
    /// The digest of all objects, as [`digest`] would return it.
    pub digest: Digest,
}

/// Returns the findings of the check about the source's large objects.
pub(crate) fn check(source: &mut Server) -> Result<Vec<Finding>> {
    let count: u64 = source.value("SELECT count(*) FROM pg_largeobject_metadata")?;
    if count == 0 {
        return Ok(Vec::new());
    }
    if let Some(oid) = source.names(UNREADABLE)?.first() {
        let message =
            format!("include {oid}, which the importing role cannot read; grant that, or add --skip '{LABEL}'");
        return Ok(vec![Finding::new(Level::Error, LABEL, &message)]);
    }
    let message =
        format!("all {count} are read on both sides while writes pause, and those that have changed are copied");
    Ok(vec![Finding::new(Level::Warning, LABEL, &message)])
}

/// Makes the large objects of `to` equal to those of `from`. Each batch of objects is read at one snapshot.
pub(crate) fn copy(from: &mut Server, to: &mut Server) -> Result<Copied> {
    let mut copied = Copied::default();
    let mut last = 0;
    loop {
        let begun = now();
        from.run("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ")?;
        let oids = next_batch(from, to, last)?;
        let Some(&highest) = oids.last() else { return from.run("COMMIT").map(|()| copied) };
        last = highest;
        let (wanted, present) = std::thread::scope(|scope| {
            let thread = scope.spawn(|| describe(from, &oids));
            // The thread is joined before an error is returned, because the scope would detach it.
            let present = describe(to, &oids);
            (thread.join().expect("a query does not panic"), present)
        });
        let wanted = wanted?;
        let present = present?;
        add_objects(&mut copied.digest, &wanted);
        copied.comparison += now() - begun;
        let differing: BTreeSet<u32> = oids.into_iter().filter(|oid| wanted.get(oid) != present.get(oid)).collect();
        if !differing.is_empty() {
            replace(from, to, &differing, &wanted, &present)?;
            copied.objects += differing.len() as u64;
        }
        from.run("COMMIT")?;
    }
}

/// Returns whether a server has any large object.
pub(crate) fn exist(server: &mut Server) -> Result<bool> {
    server.exists("SELECT 1 FROM pg_largeobject_metadata LIMIT 1")
}

/// Returns the digest of a server's large objects, with their owners, privileges and comments.
pub(crate) fn digest(server: &mut Server) -> Result<String> {
    let mut digest = Digest::default();
    let mut last = 0;
    loop {
        // In one snapshot, no object vanishes between its listing and its reading.
        server.run("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ")?;
        let batch = next_oids(server, last).and_then(|oids| describe(server, &oids));
        let ended = server.run("ROLLBACK");
        let objects = batch?;
        ended?;
        let Some(&highest) = objects.keys().next_back() else { return Ok(digest.finish()) };
        last = highest;
        add_objects(&mut digest, &objects);
    }
}

fn add_objects(digest: &mut Digest, objects: &Objects) {
    for (oid, Object { properties, hash, .. }) in objects {
        digest.add(format!("{oid} {properties:?} {hash}\n").as_bytes());
    }
}

/// Returns the lowest OIDs above `last` that a server has.
fn next_oids(server: &mut Server, last: u32) -> Result<BTreeSet<u32>> {
    let query =
        format!("SELECT oid FROM pg_largeobject_metadata WHERE oid > '{last}' ORDER BY oid LIMIT {BATCH_OBJECTS}");
    server.rows(&query)?.iter().map(|row| row.parse(0)).collect()
}

/// Returns the lowest OIDs above `last` that either side has.
fn next_batch(from: &mut Server, to: &mut Server, last: u32) -> Result<BTreeSet<u32>> {
    Ok(next_oids(from, last)?.union(&next_oids(to, last)?).copied().take(BATCH_OBJECTS).collect())
}

/// Reads and hashes those of `oids` that a server has.
fn describe(server: &mut Server, oids: &BTreeSet<u32>) -> Result<Objects> {
    let list = Vec::from_iter(oids.iter().map(u32::to_string)).join(",");
    let query = include_str!("sql/large_objects.sql")
        .replace("{piece_bytes}", &PIECE_BYTES.to_string())
        .replace("{oids}", &format!("{{{list}}}"));
    let mut objects = Objects::new();
    for row in server.rows(&query)? {
        let oid: u32 = row.parse(0)?;
        let mut object = Object { properties: row.parse(1)?, bytes: row.parse(2)?, hash: row.parse(3)? };
        let mut piece_bytes = object.bytes;
        while piece_bytes == PIECE_BYTES {
            let piece = server.row(&format!(
                "SELECT length(piece), encode(sha256(piece), 'hex') FROM lo_get('{oid}', {}, {PIECE_BYTES}) piece",
                object.bytes
            ))?;
            piece_bytes = piece.parse(0)?;
            object.bytes += piece_bytes;
            object.hash = dump::hash(&(object.hash + piece.text(1)?));
        }
        objects.insert(oid, object);
    }
    Ok(objects)
}

/// Rewrites or removes the objects `oids` in one transaction, and checks their new contents.
fn replace(
    from: &mut Server,
    to: &mut Server,
    oids: &BTreeSet<u32>,
    wanted: &Objects,
    present: &Objects,
) -> Result<()> {
    let mut before = vec!["BEGIN".to_owned()];
    let mut after = Vec::new();
    for oid in oids {
        match (wanted.get(oid), present.get(oid)) {
            // The importing role may be allowed to write an object that it cannot give to the owner.
            (Some(new), Some(old)) if new.properties == old.properties => {
                before.push(format!("SELECT lo_truncate64(lo_open('{oid}', {WRITE_MODE}), 0)"));
            }
            (new, old) => {
                before.extend(old.map(|_| format!("SELECT lo_unlink('{oid}')")));
                before.extend(new.map(|_| format!("SELECT lo_create('{oid}')")));
                after.extend(new.map(|new| (oid, new.properties.as_str())));
            }
        }
    }
    to.run(&before.join(";"))?;
    revoke_default_privileges(to, after.iter().map(|(oid, _)| **oid))?;
    let mut pieces = Vec::new();
    let mut bytes = 0;
    for (oid, object) in wanted.iter().filter(|(oid, _)| oids.contains(*oid)) {
        for offset in (0..object.bytes).step_by(PIECE_BYTES as usize) {
            pieces.push(format!("('{oid}'::oid, {offset}::int8)"));
            bytes += PIECE_BYTES.min(object.bytes - offset);
            if bytes >= TRANSFER_BYTES {
                transfer(from, to, &std::mem::take(&mut pieces))?;
                bytes = 0;
            }
        }
    }
    transfer(from, to, &pieces)?;
    for (oid, properties) in after {
        to.run(properties).map_err(|error| {
            failure(format!(
                "cannot give large object {oid} its owner and privileges ({}); grant its owner to the importing role, or give it another owner",
                error.message()
            ))
        })?;
    }
    let written = describe(to, oids)?;
    let hash = |objects: &Objects, oid: &u32| objects.get(oid).map(|object| object.hash.clone());
    if let Some(oid) = oids.iter().find(|oid| hash(wanted, oid) != hash(&written, oid)) {
        return Err(failure(format!("large object {oid} differs after its copy")));
    }
    to.run("COMMIT")
}

/// Takes from new objects what the default privileges of the importing role have given them.
fn revoke_default_privileges(server: &mut Server, oids: impl Iterator<Item = u32>) -> Result<()> {
    let list = Vec::from_iter(oids.map(|oid| oid.to_string())).join(",");
    let statements = server.names(&format!(
        "SELECT format('REVOKE ALL ON LARGE OBJECT %1$s FROM %2$s; GRANT ALL ON LARGE OBJECT %1$s TO %3$s', oid,
             CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END, lomowner::regrole)
         FROM pg_largeobject_metadata, aclexplode(lomacl) WHERE oid = ANY ('{{{list}}}'::oid[])"
    ))?;
    server.run(&Vec::from_iter(statements).join(";"))
}

/// Copies pieces, each of which is given as an SQL row of an OID and an offset.
fn transfer(from: &mut Server, to: &mut Server, pieces: &[String]) -> Result<()> {
    if pieces.is_empty() {
        return Ok(());
    }
    let rows = from.rows(&format!(
        "SELECT object, start, encode(lo_get(object, start, {PIECE_BYTES}), 'hex') FROM (VALUES {}) pieces (object, start)",
        pieces.join(",")
    ))?;
    let mut script = String::new();
    for row in rows {
        let data = row.text(2)?;
        // The text becomes a part of a statement that a superuser runs.
        if !data.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(failure(format!("the {} has sent a large object in an unexpected form", from.side)));
        }
        script += &format!("SELECT lo_put('{}', {}, '\\x{data}');", row.parse::<u32>(0)?, row.parse::<u64>(1)?);
    }
    to.run(&script)
}

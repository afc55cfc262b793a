//! The functions of large objects. [`alluvium_catalog::persistence::large_object`] has their storage and their locks.
//!
//! Each call that writes is a statement of its own within the calling one, so it is undone with that. As in PostgreSQL, `lo_get` and a
//! descriptor without INV_WRITE see what the calling statement sees. Everything else sees the newest commits at any isolation level.
//! Privileges are checked when an object is opened.

mod descriptors;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Interrupt;
use alluvium_base::store::{OpenStatement, RowLockMode, StatementMode, Store, Transaction};
use alluvium_catalog::persistence::large_object::{self, LargeObjects, MAX_BYTES, Metadata, undefined};
use alluvium_catalog::security::acl::Securable;
use alluvium_catalog::{Catalog, Grant, Oid, Privilege, denied};
use alluvium_storage::TreeId;
use alluvium_types::Datum;
use alluvium_types::functions::{EvalContext, SessionFunction as F};
use bytes::Bytes;
use parking_lot::MappedMutexGuard;

use self::descriptors::Descriptor;
pub use self::descriptors::Descriptors;

/// The flags of `lo_open`.
const INV_WRITE: i32 = 0x2_0000;
const INV_READ: i32 = 0x4_0000;

/// The privileges that writing needs. They include SELECT, because an object that is open for writing can also be read.
const READ_WRITE: &[Privilege] = &[Privilege::Select, Privilege::Update];

fn invalid(message: String) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// Fails with 22023 unless an offset is within the maximum size of a large object. `purpose` appears in the message.
fn checked_offset(offset: i64, purpose: &str) -> Result<u64> {
    let valid = u64::try_from(offset).ok().filter(|offset| *offset <= MAX_BYTES);
    valid.ok_or_else(|| invalid(format!("invalid large object {purpose} target: {offset}")))
}

/// The state and the actions of a session that the functions of large objects need.
pub trait LargeObjectSession {
    /// Returns the catalog as the running transaction sees it.
    fn catalog(&self) -> Result<Arc<Catalog>>;

    /// Returns the current role.
    fn role(&self) -> Oid;

    /// Returns whether `lo_compat_privileges` is on, so that privileges are not checked.
    fn is_unchecked(&self) -> bool;

    /// Prepares the transaction for a write by `command`. Fails with 25006 in a read-only transaction.
    fn begin_write(&self, command: &str) -> Result<()>;

    /// Fails with 25006 in a read-only transaction.
    fn require_writable(&self, command: &str) -> Result<()>;

    /// Creates the tree that stores the large objects of the database.
    fn create_tree(&self) -> Result<()>;

    /// Returns the next OID for a large object. An object with that OID may already exist.
    fn allocate_oid(&self, catalog: &Catalog) -> Result<Oid>;

    /// Records that the transaction opens a descriptor, which the end of the transaction must close.
    fn note_descriptor(&self);

    /// Locks the descriptors of the transaction. No other method may be called while they are locked.
    fn descriptors(&self) -> MappedMutexGuard<'_, Descriptors>;
}

/// One call of a large object function.
pub struct LargeObjectCall<'a> {
    /// The calling session.
    pub session: &'a dyn LargeObjectSession,
    /// The running transaction of the session.
    pub transaction: Arc<dyn Transaction>,
    /// The storage engine.
    pub store: &'a dyn Store,
    /// The interrupt of the session.
    pub interrupt: &'a Interrupt,
    /// The function that is called.
    pub function: F,
    /// The evaluation context of the calling statement.
    pub eval: &'a EvalContext,
}

impl LargeObjectCall<'_> {
    /// Checks the privileges of the current role, and runs the function with these arguments.
    pub fn run(&self, args: &[Datum]) -> Result<Datum> {
        use Datum::{Bytea, Int4, Int8};
        let wide = |number: &Datum| number.as_i64().ok_or_else(|| SqlError::internal("an integer is expected"));
        match (self.function, args) {
            (F::LoCreat, [_]) => self.create(0, &[]).map(Datum::Oid),
            (F::LoCreate, [Datum::Oid(oid)]) => self.create(*oid, &[]).map(Datum::Oid),
            (F::LoFromBytea, [Datum::Oid(oid), Bytea(bytes)]) => self.create(*oid, bytes).map(Datum::Oid),
            (F::LoUnlink, [Datum::Oid(oid)]) => self.unlink(*oid).map(|()| Int4(1)),
            (F::LoGet, [Datum::Oid(oid)]) => self.get(*oid, 0, MAX_BYTES).map(Bytea),
            (F::LoGet, [Datum::Oid(oid), Int8(offset), Int4(length)]) => match u64::try_from(*length) {
                Ok(length) => self.get(*oid, *offset, length).map(Bytea),
                Err(_) => Err(invalid("requested length cannot be negative".to_owned())),
            },
            (F::LoPut, [Datum::Oid(oid), Int8(offset), Bytea(bytes)]) => {
                self.change(self.tree(*oid)?, *oid, |objects, found| {
                    self.require(objects.tree, *oid, found, READ_WRITE)?;
                    objects.write(*oid, checked_offset(*offset, "seek")?, bytes)
                })?;
                Ok(Datum::text(""))
            }
            (F::LoOpen, [Datum::Oid(oid), Int4(mode)]) => self.open(*oid, *mode).map(Int4),
            (F::LoClose, [Int4(number)]) => self.session.descriptors().close(*number).map(|()| Int4(0)),
            (F::Loread, [Int4(number), Int4(length)]) => {
                let most = u64::from((*length).max(0).cast_unsigned());
                let (bytes, offset) =
                    self.read(*number, |objects, oid, offset| Ok((objects.read(oid, offset, most)?, offset)))?;
                self.move_to(*number, offset + bytes.len() as u64).map(|()| Bytea(bytes))
            }
            (F::Lowrite, [Int4(number), Bytea(bytes)]) => {
                let (tree, oid, offset) = self.writable(*number)?;
                self.change(tree, oid, |objects, _| objects.write(oid, offset, bytes))?;
                self.move_to(*number, offset + bytes.len() as u64).map(|()| Int4(bytes.len() as i32))
            }
            (F::LoTruncate | F::LoTruncate64, [Int4(number), size]) => {
                let (tree, oid, _) = self.writable(*number)?;
                let size = checked_offset(wide(size)?, "truncation")?;
                self.change(tree, oid, |objects, _| objects.truncate(oid, size)).map(|()| Int4(0))
            }
            (F::LoLseek | F::LoLseek64, [Int4(number), distance, Int4(whence)]) => {
                self.seek(*number, wide(distance)?, *whence)?;
                self.tell(*number)
            }
            (F::LoTell | F::LoTell64, [Int4(number)]) => self.tell(*number),
            (F::HasLargeobjectPrivilege, [role @ .., Datum::Oid(oid), Datum::Text(privileges)]) => {
                self.has_privilege(role.first().unwrap_or(&Datum::Oid(self.session.role())), *oid, privileges)
            }
            (F::LoImport | F::LoExport, args) => {
                self.session.catalog()?.require_built_in_call(self.session.role(), self.function.name(), args.len())?;
                Err(SqlError::unsupported(format!("server-side {}()", self.function))
                    .with_hint("Use the client's functions, such as \\lo_import and \\lo_export of psql."))
            }
            _ => Err(SqlError::internal(format!("{}() has arguments of other types", self.function))),
        }
    }

    /// Returns the tree that stores a large object, if the object exists.
    fn tree(&self, oid: Oid) -> Result<TreeId> {
        self.session.catalog()?.large_objects().ok_or_else(|| undefined(oid))
    }

    fn require_writable(&self) -> Result<()> {
        self.session.begin_write(&format!("{}()", self.function))
    }

    /// Fails with 42501 unless the role has all these privileges. A transaction that reads a past state needs the
    /// privileges in the present.
    fn require(&self, tree: TreeId, oid: Oid, found: &Metadata, privileges: &[Privilege]) -> Result<()> {
        let catalog = self.session.catalog()?;
        let role = self.session.role();
        if catalog.is_superuser(role) || self.session.is_unchecked() {
            return Ok(());
        }
        let allows = |found: &Metadata| privileges.iter().all(|privilege| found.allows(&catalog, role, *privilege));
        let is_allowed = match self.transaction.reads_history() {
            true => Metadata::newest(self.store, tree, oid)?.as_ref().is_some_and(allows),
            false => allows(found),
        };
        if is_allowed { Ok(()) } else { Err(denied("large object", &oid.to_string())) }
    }

    /// `has_largeobject_privilege`: NULL for an object that does not exist.
    fn has_privilege(&self, role: &Datum, oid: Oid, privileges: &str) -> Result<Datum> {
        let statement = self.callers_view()?;
        let catalog = self.session.catalog()?;
        let found = match catalog.large_objects() {
            None => None,
            Some(tree) if statement.reads_history() => Metadata::newest(self.store, tree, oid)?,
            Some(tree) => LargeObjects { statement: &statement, tree }.find(oid)?,
        };
        let answer = catalog.has_large_object_privilege(role, found.as_ref(), privileges)?;
        Ok(answer.map_or(Datum::Null, |has| Datum::Bool(has || self.session.is_unchecked())))
    }

    /// Begins a statement that sees the newest commits, and those of the last holders of the transaction's locks. A read-only
    /// transaction keeps to its own snapshots.
    fn begin_newest(&self) -> Result<OpenStatement> {
        let options = self.transaction.options();
        self.transaction.begin(match options.isolation.is_by_statement() {
            _ if options.read_only => StatementMode::Query,
            true => StatementMode::Write,
            false => StatementMode::WriteAtNewest,
        })
    }

    /// Returns the statement whose snapshot the caller reads. For an expression outside any statement, a new statement
    /// begins.
    fn callers_view(&self) -> Result<OpenStatement> {
        if let Some(statement) = self.eval.statement() {
            return statement.hold();
        }
        let statement = self.transaction.begin_query()?;
        statement.fix_snapshot()?;
        Ok(statement)
    }

    /// Locks a large object and changes it. Fails with 42704 if it does not exist.
    fn change(
        &self,
        tree: TreeId,
        oid: Oid,
        work: impl FnOnce(LargeObjects<'_>, &Metadata) -> Result<()>,
    ) -> Result<()> {
        self.require_writable()?;
        large_object::lock(&*self.transaction, tree, oid)?;
        let statement = self.begin_newest()?;
        let objects = LargeObjects { statement: &statement, tree };
        work(objects, &objects.metadata(oid)?)?;
        statement.finish();
        Ok(())
    }

    /// Returns the privileges of a new large object, and protects its owner and its grantees from DROP ROLE.
    fn lock_initial_privileges(&self, owner: Oid) -> Result<Vec<Grant>> {
        let current = || self.session.catalog()?.privileges_of_new_object(Securable::LargeObject, owner, 0);
        loop {
            let privileges = current()?;
            for role in privileges.iter().map(|grant| grant.grantee).chain([owner]) {
                large_object::lock_role(&*self.transaction.begin_query()?, self.store, role, RowLockMode::KeyShare)?;
            }
            // DROP OWNED may have changed the defaults during a wait.
            if current()? == privileges {
                return Ok(privileges);
            }
        }
    }

    /// Creates a large object with these contents. With the OID 0 it gets a free one.
    fn create(&self, wanted: Oid, contents: &[u8]) -> Result<Oid> {
        self.require_writable()?;
        let owner = self.session.role();
        if self.session.catalog()?.large_objects().is_none() {
            self.session.create_tree()?;
        }
        let privileges = self.lock_initial_privileges(owner)?;
        let catalog = self.session.catalog()?;
        if catalog.role(owner).is_none() {
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, "the current role has been dropped"));
        }
        let tree = catalog.large_objects().ok_or_else(|| SqlError::internal("large objects have no tree"))?;
        // Restored objects may have the counter's next OIDs. The search ends when it has passed them, or with an interrupt.
        loop {
            self.interrupt.check()?;
            let oid = if wanted == 0 { self.session.allocate_oid(&catalog)? } else { wanted };
            if wanted == 0 && Metadata::newest(self.store, tree, oid)?.is_some() {
                continue;
            }
            large_object::lock(&*self.transaction, tree, oid)?;
            let statement = self.begin_newest()?;
            let objects = LargeObjects { statement: &statement, tree };
            if objects.find(oid)?.is_none() {
                objects.put_metadata(oid, &Metadata { owner, privileges })?;
                objects.write(oid, 0, contents)?;
                statement.finish();
                return Ok(oid);
            }
            if wanted != 0 {
                let message = "duplicate key value violates unique constraint \"pg_largeobject_metadata_oid_index\"";
                return Err(SqlError::new(SqlState::UNIQUE_VIOLATION, message)
                    .with_detail(format!("Key (oid)=({oid}) already exists.")));
            }
        }
    }

    fn unlink(&self, oid: Oid) -> Result<()> {
        self.change(self.tree(oid)?, oid, |objects, found| {
            if !self.session.catalog()?.acts_as(self.session.role(), found.owner) && !self.session.is_unchecked() {
                let message = format!("must be owner of large object {oid}");
                return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
            }
            objects.unlink(oid)
        })?;
        self.session.descriptors().close_object(oid);
        Ok(())
    }

    fn get(&self, oid: Oid, offset: i64, most: u64) -> Result<Bytes> {
        let statement = self.callers_view()?;
        let tree = self.tree(oid)?;
        let objects = LargeObjects { statement: &statement, tree };
        self.require(tree, oid, &objects.metadata(oid)?, &[Privilege::Select])?;
        objects.read(oid, checked_offset(offset, "seek")?, most)
    }

    fn open(&self, oid: Oid, mode: i32) -> Result<i32> {
        if mode & (INV_READ | INV_WRITE) == 0 {
            return Err(invalid(format!("invalid flags for opening a large object: {mode}")));
        }
        let writes = mode & INV_WRITE != 0;
        if writes {
            self.session.require_writable("lo_open(INV_WRITE)")?;
        }
        let tree = self.tree(oid)?;
        let statement = if writes { self.begin_newest()? } else { self.callers_view()? };
        let found = LargeObjects { statement: &statement, tree }.metadata(oid)?;
        self.require(tree, oid, &found, if writes { READ_WRITE } else { &[Privilege::Select] })?;
        let view = (!writes).then_some(statement);
        self.session.note_descriptor();
        self.session.descriptors().open(Descriptor { tree, oid, offset: 0, view })
    }

    /// Calls `work` with the large objects as a descriptor sees them, the OID of the descriptor's object, and its
    /// offset.
    fn read<T>(&self, number: i32, work: impl FnOnce(LargeObjects<'_>, Oid, u64) -> Result<T>) -> Result<T> {
        let mut descriptors = self.session.descriptors();
        let open = descriptors.get(number)?;
        let tree = open.tree;
        let oid = open.oid;
        let offset = open.offset;
        let view = open.view.as_ref().map(OpenStatement::handle);
        drop(descriptors);
        match view {
            Some(statement) => work(LargeObjects { statement: &statement, tree }, oid, offset),
            None => work(LargeObjects { statement: &*self.begin_newest()?, tree }, oid, offset),
        }
    }

    /// Returns the tree, the object and the offset of a large object descriptor. Fails with 55000 unless it was opened
    /// with INV_WRITE.
    fn writable(&self, number: i32) -> Result<(TreeId, Oid, u64)> {
        let mut descriptors = self.session.descriptors();
        let open = descriptors.get(number)?;
        if open.view.is_some() {
            let message = format!("large object descriptor {number} was not opened for writing");
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        Ok((open.tree, open.oid, open.offset))
    }

    fn move_to(&self, number: i32, offset: u64) -> Result<()> {
        self.session.descriptors().get(number).map(|open| open.offset = offset)
    }

    fn seek(&self, number: i32, distance: i64, whence: i32) -> Result<()> {
        let offset = self.session.descriptors().get(number)?.offset;
        let from = match whence {
            0 => 0,
            1 => offset,
            2 => self.read(number, |objects, oid, _| objects.size(oid))?,
            _ => return Err(invalid(format!("invalid whence setting: {whence}"))),
        };
        self.move_to(number, checked_offset(from.cast_signed().wrapping_add(distance), "seek")?)
    }

    /// Returns the offset of a large object descriptor, in the type of the function's result.
    fn tell(&self, number: i32) -> Result<Datum> {
        let offset = self.session.descriptors().get(number)?.offset;
        if matches!(self.function, F::LoLseek64 | F::LoTell64) {
            return Ok(Datum::Int8(offset.cast_signed()));
        }
        i32::try_from(offset).map(Datum::Int4).map_err(|_| {
            let message = format!("{} result out of range for large-object descriptor {number}", self.function);
            SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message)
        })
    }
}

//! Types that users have made: what they are called and which labels an enum has stands in the catalog.
//!
//! Values are read and written with the catalog of their statement ([`EvalContext::types`]). A type is named without one, in
//! messages and definitions: there the session is asked whose statement runs on this thread.

use std::borrow::Cow;
use std::cell::RefCell;
use std::sync::{Arc, Weak};

use super::{DataType, Datum, TypeLookup};
use crate::error::{Result, SqlError, SqlState};
use crate::functions::{EvalContext, SessionFunctions};

thread_local! {
    static SESSION: RefCell<Option<Weak<dyn SessionFunctions>>> = const { RefCell::new(None) };
    /// Another database's catalog, while its tables are looked at.
    static OTHER: RefCell<Option<Arc<dyn TypeLookup>>> = const { RefCell::new(None) };
}

/// Arrays of such a type have an OID made from the type's own, above all that are handed out.
const ARRAYS: u32 = 0x2000_0000;

/// `pg_type.oid` of the arrays of a type that users have made.
pub(crate) fn array_oid(element: u32) -> u32 {
    ARRAYS + element
}

/// The type whose arrays have this OID.
pub fn element_of_array(array: u32) -> Option<u32> {
    (ARRAYS..2 * ARRAYS).contains(&array).then(|| array - ARRAYS)
}

/// Makes a session the one that names types on this thread.
pub fn enter(session: &Arc<impl SessionFunctions + 'static>) {
    SESSION.with_borrow_mut(|current| {
        let known = current.as_ref().is_some_and(|known| std::ptr::addr_eq(known.as_ptr(), Arc::as_ptr(session)));
        if !known {
            let session: Arc<dyn SessionFunctions> = session.clone();
            *current = Some(Arc::downgrade(&session));
        }
    });
}

pub(crate) fn session() -> Option<Arc<dyn SessionFunctions>> {
    SESSION.with_borrow(|session| session.as_ref()?.upgrade())
}

/// Runs something that reads tables of another database than the session's.
pub fn with_catalog<T>(catalog: Arc<dyn TypeLookup>, run: impl FnOnce() -> T) -> T {
    struct Restore(Option<Arc<dyn TypeLookup>>);
    impl Drop for Restore {
        fn drop(&mut self) {
            OTHER.set(self.0.take());
        }
    }
    let _restore = Restore(OTHER.replace(Some(catalog)));
    run()
}

/// The catalog of the session that runs on this thread.
pub(crate) fn catalog_in_force() -> Option<Arc<dyn TypeLookup>> {
    OTHER.with_borrow(Clone::clone).or_else(|| session()?.types_catalog())
}

/// What `format_type` shows of a type that is not there.
pub(crate) const UNKNOWN_TYPE: &str = "???";

/// The name of a type as SQL must write it: in quotes where needed, with its schema where the search path does not find it.
pub(super) fn shown_name(oid: u32) -> String {
    let name = session().and_then(|session| {
        let catalog = session.types_catalog()?;
        catalog.qualified_type_name(oid, &session.system_information().search_path())
    });
    name.unwrap_or_else(|| UNKNOWN_TYPE.to_owned())
}

/// `pg_type.typname`
pub(super) fn plain_name(oid: u32) -> String {
    let catalog = catalog_in_force();
    catalog.as_ref().and_then(|catalog| catalog.type_name(oid)).unwrap_or(UNKNOWN_TYPE).to_owned()
}

/// Reads a label of an enum: 22P02 when it has no such.
pub(super) fn parse_label(text: &str, data_type: DataType, context: &EvalContext) -> Result<Datum> {
    let labels = context.types().map_or(&[][..], |catalog| catalog.enum_labels(data_type.custom));
    labels.iter().find(|label| label.name == text).map(|label| Datum::Enum(label.position)).ok_or_else(|| {
        let message = format!("invalid input value for enum {}: \"{text}\"", data_type.name());
        SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
    })
}

/// The label at a position. One that is newer than the statement is looked up in the newest catalog.
pub(super) fn label(position: u64, custom: u32, context: &EvalContext) -> Cow<'_, str> {
    fn find(catalog: &dyn TypeLookup, custom: u32, position: u64) -> Option<&str> {
        let labels = catalog.enum_labels(custom);
        labels.binary_search_by_key(&position, |label| label.position).ok().map(|at| labels[at].name.as_str())
    }
    let in_catalog = |catalog: &dyn TypeLookup| find(catalog, custom, position).map(str::to_owned);
    let known = context.types().and_then(|catalog| find(catalog, custom, position));
    match known {
        Some(label) => Cow::Borrowed(label),
        None => Cow::Owned(catalog_in_force().as_deref().and_then(in_catalog).unwrap_or_else(|| position.to_string())),
    }
}

/// A text that the catalog keeps, with the names of types in the place of references by OID.
pub fn with_type_names(text: &str) -> Cow<'_, str> {
    type_references(text)
        .fold(Cow::Borrowed(text), |shown, (reference, oid)| Cow::Owned(shown.replace(reference, &shown_name(oid))))
}

/// References to types in a text of the catalog, as they are written, with their OIDs.
pub fn type_references(text: &str) -> impl Iterator<Item = (&str, u32)> {
    text.match_indices("\"#").filter_map(|(at, _)| {
        let digits = &text[at + 2..];
        let end = digits.find('"')?;
        Some((&text[at..at + end + 3], digits[..end].parse().ok()?))
    })
}

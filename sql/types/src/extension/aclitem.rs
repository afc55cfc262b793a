//! Entries of access control lists: `aclitem`. The stored form is four big-endian u32: the grantee, the grantor, the privileges, and
//! those with a grant option.
//!
//! The catalogs show their lists as `text[]`, because stored views rely on that type. Those lists are converted to this type and back
//! by the implicit casts of [`crate::cast::cast_context`].

use alluvium_base::error::{Result, SqlError, SqlState};

use super::{ExtensionType, Order};
use crate::functions::ValueContext;
use crate::functions::framework::define::scalar;
use crate::functions::system::information::BOOTSTRAP_ROLE_OID;
use crate::text::quoted_identifier;
use crate::{BaseType, Category, DataType, Datum, TypeInfo};

/// The letters of the privileges. The position of a letter is the number of its bit in the stored form.
const LETTERS: &str = "arwdDxtXUCTcsAm";
/// The grantee that stands for all roles.
const PUBLIC: u32 = 0;
const STORED_BYTES: usize = 16;

/// `aclitem`. Its only operator is `=`. PostgreSQL has no binary format for it, so the stored form is used.
pub static ACLITEM: ExtensionType = ExtensionType {
    info: TypeInfo {
        base: BaseType::Aclitem,
        name: "aclitem",
        sql_name: "aclitem",
        length: 16,
        category: Category::UserDefined,
        preferred: false,
        array_oid: 1034,
    },
    input: parse,
    output: format,
    receive: |message| Ok((message.len() == STORED_BYTES).then(|| message.to_vec())),
    send: |value, out| out.extend_from_slice(value),
    order: Order::fixed::<STORED_BYTES>(),
    modifier: None,
    casts: &[],
    functions: &[&[scalar("=", &[DataType::new(BaseType::Aclitem); 2], DataType::BOOL, |_, args| {
        Ok(Datum::Bool(args[0].compare(&args[1]).is_eq()))
    })
    .infix()]],
};

fn malformed(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
}

/// Returns whether a character may be part of a role's name without quotes.
fn is_plain(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_' || !character.is_ascii()
}

/// Splits off a name, which may be empty, and the blanks around it. Unlike an identifier, it keeps its case without quotes.
fn take_name(text: &str) -> (String, &str) {
    let text = text.trim_ascii_start();
    let (name, rest) = quoted_identifier(text).unwrap_or_else(|| {
        let (name, rest) = text.split_at(text.find(|next: char| !is_plain(next)).unwrap_or(text.len()));
        (name.to_owned(), rest)
    });
    (name, rest.trim_ascii_start())
}

/// Returns the OID of a role. A number that names no role is an OID, because the output shows a dropped role so.
fn role(name: &str, context: &ValueContext) -> Result<u32> {
    let found = context.object_oid(BaseType::Regrole, name)?.or_else(|| name.parse().ok());
    found.ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist")))
}

/// Splits off the grantee, which may follow the word `user` or `group`, and the sign after it.
fn take_grantee(text: &str) -> Result<(String, &str)> {
    let (word, rest) = take_name(text);
    if let Some(rest) = rest.strip_prefix('=') {
        return Ok((word, rest));
    }
    if word != "user" && word != "group" {
        let hint = "ACL key word must be \"group\" or \"user\".";
        return Err(malformed(format!("unrecognized key word: \"{word}\"")).with_hint(hint));
    }
    let (name, rest) = take_name(rest);
    if name.is_empty() {
        return Err(malformed("missing name"));
    }
    Ok((name, rest.strip_prefix('=').ok_or_else(|| malformed("missing \"=\" sign"))?))
}

/// Reads `grantee=letters/grantor`. A star gives the privilege before it a grant option.
fn parse(text: &str, context: &ValueContext) -> Result<Vec<u8>> {
    let (grantee, rest) = take_grantee(text)?;
    let end = rest.find(|next: char| !next.is_ascii_alphabetic() && next != '*').unwrap_or(rest.len());
    let (letters, rest) = rest.split_at(end);
    let mut held = 0_u32;
    let mut options = 0_u32;
    let mut last = 0_u32;
    for letter in letters.chars() {
        match LETTERS.find(letter) {
            Some(bit) => last = 1 << bit,
            None if letter == '*' => options |= last,
            None => return Err(malformed(format!("invalid mode character: must be one of \"{LETTERS}\""))),
        }
        held |= last;
    }
    let grantee = if grantee.is_empty() { PUBLIC } else { role(&grantee, context)? };
    let (grantor, rest) = match rest.strip_prefix('/').map(take_name) {
        Some((name, _)) if name.is_empty() => return Err(malformed("a name must follow the \"/\" sign")),
        Some((name, rest)) => (role(&name, context)?, rest),
        None => (BOOTSTRAP_ROLE_OID, rest),
    };
    if !rest.trim_ascii().is_empty() {
        return Err(malformed("extra garbage at the end of the ACL specification"));
    }
    Ok([grantee, grantor, held, options].map(u32::to_be_bytes).concat())
}

fn format_role(oid: u32, context: &ValueContext, out: &mut String) {
    let shown = context.object_name(BaseType::Regrole, oid).unwrap_or_else(|| oid.to_string());
    // An identifier needs quotes in more cases than a name here does.
    match quoted_identifier(&shown) {
        Some((name, _)) if name.is_ascii() && name.chars().all(is_plain) => out.push_str(&name),
        _ => out.push_str(&shown),
    }
}

fn format(value: &[u8], context: &ValueContext, out: &mut String) {
    let field = |at: usize| value.iter().skip(4 * at).take(4).fold(0_u32, |sum, byte| (sum << 8) | u32::from(*byte));
    let [grantee, grantor, held, options] = [0, 1, 2, 3].map(field);
    if grantee != PUBLIC {
        format_role(grantee, context, out);
    }
    out.push('=');
    for (bit, letter) in LETTERS.chars().enumerate().filter(|(bit, _)| held & (1_u32 << *bit) != 0) {
        out.push(letter);
        if options & (1_u32 << bit) != 0 {
            out.push('*');
        }
    }
    out.push('/');
    format_role(grantor, context, out);
}

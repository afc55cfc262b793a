//! The options that a dump carries in comments: see [`alluvium_catalog::own_options`].

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::own_options::split_comment;
use alluvium_syntax::ast::{
    AlterPublication, AlterSubscription, Definition, DefinitionValue, Ident, Literal, ObjectAddress, ObjectKind,
    PublicationAction, SubscriptionAction,
};

use crate::replication::{publication, subscription};
use crate::transaction::DdlTransaction;

/// Sets the options at the end of a comment, with the checks of the object's ALTER statement. Returns the rest of the comment.
pub(crate) fn restore<'t>(
    work: &mut DdlTransaction<'_>,
    kind: ObjectKind,
    object: &ObjectAddress,
    text: &'t str,
) -> Result<&'t str> {
    let known: &[&str] = match kind {
        ObjectKind::Publication => &["ddl", "postgres_encoding"],
        ObjectKind::Subscription => &["check_constraints", "copy_jobs", "ddl_role"],
        ObjectKind::TextSearchDictionary => &["casesensitive", "stopword_list", "synonym_list", "template"],
        _ => return Ok(text),
    };
    let (comment, given) = split_comment(text)?;
    let mut options = Vec::new();
    for (name, value) in given {
        if !known.contains(&name.as_str()) {
            let message = format!("option \"{name}\" cannot be set in the comment of a {}", kind.noun());
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        let value = Some(DefinitionValue::Literal(Literal::String(value)));
        options.push(Definition { namespace: None, name: Ident::new(name), value });
    }
    let qualified = crate::name_of(object)?;
    let name = Ident::new(&qualified.name);
    match kind {
        _ if options.is_empty() => {}
        ObjectKind::Publication => {
            publication::alter(work, &AlterPublication { name, action: PublicationAction::Options(options) })?;
        }
        ObjectKind::Subscription => {
            subscription::alter(work, &AlterSubscription { name, action: SubscriptionAction::Options(options) })?;
        }
        _ => crate::text_search::restore_options(work, qualified, options)?,
    }
    Ok(comment)
}

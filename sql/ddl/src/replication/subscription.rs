//! The catalog's part of CREATE, ALTER and DROP SUBSCRIPTION. The session takes the [`SubscriptionSteps`] afterwards, in the same
//! transaction.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::{Object, ObjectKind};
use alluvium_catalog::{CREATE_SUBSCRIPTION_OID, ConnectionString, Oid, Streaming, Subscription, class, denied_action};
use alluvium_storage::Lsn;
use alluvium_syntax::ast::{
    AlterSubscription, CreateSubscription, Ddl, Definition, Ident, ListChange, SubscriptionAction,
};
use alluvium_types::text::{MAX_NAME_BYTES, parse_bool};

use super::options::{Options, invalid, syntax_error};
use crate::transaction::DdlTransaction;
use crate::{DdlContext, in_statement};

/// The options that ALTER SUBSCRIPTION … SET takes.
const SETTABLE: &[&str] = &[
    "slot_name",
    "synchronous_commit",
    "binary",
    "streaming",
    "disable_on_error",
    "origin",
    "password_required",
    "run_as_owner",
    "failover",
    "two_phase",
    "copy_jobs",
    "ddl_role",
    "check_constraints",
];
/// The maximum number of copy jobs. Each job uses a thread here, and a sender and a slot at the source.
const MAX_COPY_JOBS: u8 = 16;
/// The further options of CREATE SUBSCRIPTION.
const INITIAL: &[&str] = &["connect", "enabled", "create_slot", "copy_data"];

/// The actions that a subscription statement requires on the publisher.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SubscriptionSteps {
    /// Whether the list of tables is read from the publisher.
    pub refresh: bool,
    /// Whether the rows of tables that are new to the subscription are copied.
    pub copy_data: bool,
    pub create_slot: bool,
    /// Whether the option `failover` is passed on to the existing slot.
    pub alter_slot: bool,
}

impl SubscriptionSteps {
    /// Returns the publisher-side actions of CREATE or ALTER SUBSCRIPTION. Other statements have none.
    pub fn of(statement: &Ddl) -> Result<Self> {
        match statement {
            Ddl::CreateSubscription(create) => Self::of_create(&create_options(create)?),
            Ddl::AlterSubscription(alter) => Self::of_action(&alter.action),
            _ => Ok(Self::default()),
        }
    }

    fn of_create(options: &Options) -> Result<Self> {
        let refresh = options.boolean("connect", true)?;
        let copy_data = options.boolean("copy_data", refresh)?;
        Ok(Self { refresh, copy_data, create_slot: options.boolean("create_slot", refresh)?, alter_slot: false })
    }

    fn of_action(action: &SubscriptionAction) -> Result<Self> {
        let options = match action {
            SubscriptionAction::Publications { options, .. } => read(options, &["refresh", "copy_data"])?,
            SubscriptionAction::RefreshPublication(options) => read(options, &["copy_data"])?,
            SubscriptionAction::Options(options) => {
                return Ok(Self { alter_slot: read(options, SETTABLE)?.has("failover"), ..Self::default() });
            }
            _ => return Ok(Self::default()),
        };
        let refresh = options.boolean("refresh", true)?;
        Ok(Self { refresh, copy_data: options.boolean("copy_data", true)? && refresh, ..Self::default() })
    }
}

/// Returns the statement's name if it cannot run in a transaction block, because a rollback would not undo its actions
/// on the publisher.
pub(crate) fn forbidden_in_block(statement: &Ddl) -> Option<&'static str> {
    let steps = SubscriptionSteps::of(statement).ok()?;
    match statement {
        _ if steps.alter_slot => Some("ALTER SUBSCRIPTION ... SET (failover)"),
        Ddl::AlterSubscription(alter) => steps.refresh.then(|| refresh_command(&alter.action)),
        _ => steps.create_slot.then_some("CREATE SUBSCRIPTION ... WITH (create_slot = true)"),
    }
}

fn refresh_command(action: &SubscriptionAction) -> &'static str {
    match action {
        SubscriptionAction::Publications { .. } => "ALTER SUBSCRIPTION with refresh",
        _ => "ALTER SUBSCRIPTION ... REFRESH",
    }
}

/// Locks and changes a subscription, without a check of privileges. Returns it as changed, or `None` if it has been dropped.
pub fn update_subscription(
    oid: Oid,
    context: &DdlContext<'_>,
    change: impl FnOnce(&mut Subscription),
) -> Result<Option<Subscription>> {
    in_statement(context, |work| {
        work.lock(oid, TableLockMode::AccessExclusive)?;
        work.refresh()?;
        let Some(old) = work.catalog.subscription(oid).cloned() else { return Ok(None) };
        let mut new = Subscription::clone(&old);
        change(&mut new);
        if new != *old {
            work.put(Object::Subscription(new.clone()))?;
        }
        Ok(Some(new))
    })
}

fn read(given: &[Definition], known: &[&str]) -> Result<Options> {
    Options::new(given, known, "subscription")
}

fn create_options(statement: &CreateSubscription) -> Result<Options> {
    read(&statement.options, &[SETTABLE, INITIAL].concat())
}

/// CREATE SUBSCRIPTION.
pub(crate) fn create(work: &mut DdlTransaction<'_>, statement: &CreateSubscription) -> Result<()> {
    let name = &statement.name.name;
    let options = create_options(statement)?;
    let connects = SubscriptionSteps::of_create(&options)?.refresh;
    let mut subscription = Subscription {
        oid: 0,
        database: work.context.database,
        name: name.clone(),
        owner: work.context.role,
        connection: ConnectionString(statement.connection.clone()),
        publications: Vec::new(),
        slot_name: Some(name.clone()),
        enabled: options.boolean("enabled", connects)?,
        binary: false,
        streaming: Streaming::Parallel,
        password_required: true,
        run_as_owner: false,
        failover: false,
        local_origin_only: false,
        disable_on_error: false,
        synchronous_commit: "off".to_owned(),
        skip_lsn: None,
        copy_jobs: Subscription::DEFAULT_COPY_JOBS,
        skips_checks: false,
        ddl_role: None,
        refreshes: 0,
        home: None,
    };
    set_options(work, &mut subscription, &options)?;
    if !connects {
        require_off(&options, "connect = false", &["enabled", "create_slot", "copy_data"], false)?;
    } else if subscription.slot_name.is_none() {
        require_off(&options, "slot_name = NONE", &["enabled", "create_slot"], true)?;
    }
    if !work.catalog.acts_as(work.context.role, CREATE_SUBSCRIPTION_OID) {
        let detail = "Only roles with privileges of the \"pg_create_subscription\" role may create subscriptions.";
        return Err(denied_action("create subscription", detail));
    }
    work.require_create_in_database(work.context.role)?;
    require_may_change(work, &subscription)?;
    work.claim_standalone_name::<Subscription>(name)?;
    subscription.oid = work.allocate_unique_oid()?;
    change_publications(&mut subscription, ListChange::Set, &statement.publications)?;
    work.put(Object::Subscription(subscription))
}

/// Fails with 42501 unless the current role, which has the privileges of the owner, may define a subscription in this way.
pub(crate) fn require_may_change(work: &DdlTransaction<'_>, subscription: &Subscription) -> Result<()> {
    if !subscription.password_required {
        work.require_superuser_or(|_| false, "password_required=false is superuser-only")?;
    }
    work.require_subscription_within_budget(subscription.owner)?;
    // The worker runs as the owner, and its attributes are not among the privileges that a member inherits.
    if work.catalog.is_superuser(subscription.owner) {
        work.require_superuser_or(|_| false, "must be superuser to alter a subscription of a superuser")?;
    }
    Ok(())
}

/// 42601 if one of the options is on, which `cause` rules out.
fn require_off(options: &Options, cause: &str, names: &[&str], default: bool) -> Result<()> {
    for name in names {
        if options.boolean(name, false)? {
            return Err(syntax_error(format!("{cause} and {name} = true are mutually exclusive options")));
        }
        if options.boolean(name, default)? {
            return Err(syntax_error(format!("subscription with {cause} must also set {name} = false")));
        }
    }
    Ok(())
}

/// ALTER SUBSCRIPTION, other than RENAME and OWNER TO.
pub(crate) fn alter(
    work: &mut DdlTransaction<'_>,
    AlterSubscription { name, action }: &AlterSubscription,
) -> Result<()> {
    let wrong_state = |message: &str| SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
    let mut subscription: Subscription = work.lock_standalone(&name.name)?;
    require_may_change(work, &subscription)?;
    match action {
        SubscriptionAction::Connection(connection) => {
            subscription.connection = ConnectionString(connection.clone());
        }
        SubscriptionAction::Publications { change, names, .. } => {
            change_publications(&mut subscription, *change, names)?
        }
        SubscriptionAction::RefreshPublication(_) | SubscriptionAction::RefreshSequences => {}
        SubscriptionAction::Enable(true) if subscription.slot_name.is_none() => {
            return Err(wrong_state("cannot enable subscription that does not have a slot name"));
        }
        SubscriptionAction::Enable(enabled) => subscription.enabled = *enabled,
        SubscriptionAction::Options(options) => {
            let options = read(options, SETTABLE)?;
            set_options(work, &mut subscription, &options)?;
            require_may_change(work, &subscription)?;
            if options.has("failover") && subscription.enabled {
                return Err(wrong_state("cannot set option \"failover\" for enabled subscription"));
            }
            if options.has("failover") && subscription.slot_name.is_none() {
                return Err(wrong_state(
                    "cannot set option \"failover\" for a subscription that does not have a slot name",
                ));
            }
            if subscription.enabled && subscription.slot_name.is_none() {
                return Err(wrong_state("cannot set slot_name = NONE for enabled subscription"));
            }
        }
        SubscriptionAction::Skip(options) => {
            let lsn = read(options, &["lsn"])?.text("lsn")?.filter(|text| text != "none");
            subscription.skip_lsn = lsn.as_deref().map(skip_lsn).transpose()?;
        }
    }
    if SubscriptionSteps::of_action(action)?.refresh && !subscription.enabled {
        return Err(wrong_state(&format!("{} is not allowed for disabled subscriptions", refresh_command(action))));
    }
    work.put(Object::Subscription(subscription))
}

/// DROP SUBSCRIPTION.
pub(crate) fn drop(work: &mut DdlTransaction<'_>, name: &str, if_exists: bool) -> Result<()> {
    let Some(found) = work.find_standalone::<Subscription>(name, if_exists)? else { return Ok(()) };
    work.delete_comments(class::SUBSCRIPTION, found.oid)?;
    work.delete(ObjectKind::Subscription, found.oid)
}

fn set_options(work: &DdlTransaction<'_>, subscription: &mut Subscription, options: &Options) -> Result<()> {
    if let Some(name) = options.text("slot_name")? {
        check_slot_name(&name)?;
        subscription.slot_name = (name != "none").then_some(name);
    }
    if let Some(level) = options.text("synchronous_commit")? {
        let is_named = ["local", "remote_write", "remote_apply"].iter().any(|known| level.eq_ignore_ascii_case(known));
        if !is_named && parse_bool(&level).is_err() {
            return Err(invalid(format!("invalid value for parameter \"synchronous_commit\": \"{level}\"")));
        }
        subscription.synchronous_commit = level;
    }
    if let Some(origin) = options.text("origin")? {
        subscription.local_origin_only = origin.eq_ignore_ascii_case("none");
        if !subscription.local_origin_only && !origin.eq_ignore_ascii_case("any") {
            return Err(invalid(format!("unrecognized origin value: \"{origin}\"")));
        }
    }
    let skips_checks = !options.boolean("check_constraints", !subscription.skips_checks)?;
    if skips_checks && !subscription.skips_checks {
        work.require_superuser_or(|_| false, "must be superuser to turn check_constraints off")?;
    }
    subscription.skips_checks = skips_checks;
    if let Some(jobs) = options.text("copy_jobs")? {
        let jobs = jobs.parse::<u8>().ok().filter(|jobs| (1..=MAX_COPY_JOBS).contains(jobs));
        subscription.copy_jobs =
            jobs.ok_or_else(|| invalid(format!("copy_jobs must be between 1 and {MAX_COPY_JOBS}")))?;
    }
    if let Some(name) = options.text("ddl_role")? {
        work.require_superuser_or(|_| false, "must be superuser to set ddl_role")?;
        subscription.ddl_role = if name == "none" { None } else { Some(work.role_named(&name)?.oid) };
    }
    if subscription.needs_superuser() && !work.catalog.is_superuser(subscription.owner) {
        let message = "ddl_role and check_constraints = false require a subscription that a superuser owns";
        return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
    }
    if options.boolean("two_phase", false)? {
        return Err(SqlError::unsupported("the subscription option two_phase"));
    }
    if options.has("streaming") {
        subscription.streaming = match options.boolean("streaming", false) {
            Ok(false) => Streaming::Off,
            Ok(true) => Streaming::On,
            Err(_) if options.text("streaming")?.is_some_and(|mode| mode.eq_ignore_ascii_case("parallel")) => {
                Streaming::Parallel
            }
            Err(_) => return Err(syntax_error("streaming requires a Boolean value or \"parallel\"")),
        };
    }
    subscription.password_required = options.boolean("password_required", subscription.password_required)?;
    subscription.run_as_owner = options.boolean("run_as_owner", subscription.run_as_owner)?;
    subscription.failover = options.boolean("failover", subscription.failover)?;
    subscription.binary = options.boolean("binary", subscription.binary)?;
    subscription.disable_on_error = options.boolean("disable_on_error", subscription.disable_on_error)?;
    Ok(())
}

fn check_slot_name(name: &str) -> Result<()> {
    let (state, problem) = match name.len() {
        0 => (SqlState::INVALID_NAME, "is too short"),
        length if length > MAX_NAME_BYTES => (SqlState::NAME_TOO_LONG, "is too long"),
        _ if name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_')) => return Ok(()),
        _ => (SqlState::INVALID_NAME, "contains invalid character"),
    };
    Err(SqlError::new(state, format!("replication slot name \"{name}\" {problem}")))
}

fn skip_lsn(text: &str) -> Result<u64> {
    match text.parse::<Lsn>() {
        Ok(Lsn(0)) => Err(invalid(format!("invalid WAL location (LSN): {text}"))),
        Ok(Lsn(lsn)) => Ok(lsn),
        Err(_) => {
            let message = format!("invalid input syntax for type pg_lsn: \"{text}\"");
            Err(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message))
        }
    }
}

fn change_publications(subscription: &mut Subscription, change: ListChange, names: &[Ident]) -> Result<()> {
    let Subscription { publications, name: own, .. } = subscription;
    if change == ListChange::Set {
        publications.clear();
    }
    for (at, Ident { name, .. }) in names.iter().enumerate() {
        if names[..at].iter().any(|earlier| earlier.name == *name) {
            let message = format!("publication name \"{name}\" used more than once");
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
        let refused = |state, word: &str| {
            SqlError::new(state, format!("publication \"{name}\" is {word} in subscription \"{own}\""))
        };
        match (change, publications.contains(name)) {
            (ListChange::Drop, true) => publications.retain(|known| known != name),
            (ListChange::Drop, false) => return Err(refused(SqlState::INVALID_OBJECT_DEFINITION, "not")),
            (_, true) => return Err(refused(SqlState::DUPLICATE_OBJECT, "already")),
            (_, false) => publications.push(name.clone()),
        }
    }
    if publications.is_empty() {
        let message = "cannot drop all the publications from a subscription";
        return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    Ok(())
}

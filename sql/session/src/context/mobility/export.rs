//! The comparison of a session's state with the entries that it has exported, and the reasons for pins.

use std::collections::BTreeMap;

use alluvium_catalog::temporary::is_temporary_oid;
use alluvium_notifications::Announcing;
use alluvium_settings::CarriedSetting;
use alluvium_types::TidAliases;

use super::entries::{CURRVAL, Identity, SETTING, STATEMENT, Scalars, encode_setting, named_key, numbers};
use super::{MAX_STATE_BYTES, StateChanges};
use crate::context::SessionContext;
use crate::context::connection::ConnectionState;
use crate::plans::prepared::NamedStatement;

/// The assumed end of the running transaction.
#[derive(Clone, Copy)]
pub(super) enum Outcome<'a> {
    /// The view of an export. The changes count as exported afterwards.
    RolledBack,
    /// The view of a receipt, with the transaction's LISTEN and UNLISTEN.
    Committed(Option<&'a Announcing<'a>>),
}

/// The state that the gateway has. Prepared statements are absent, because they record their own changes.
#[derive(Default)]
pub(super) struct Exported {
    entries: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The size of the keys and values in `entries`.
    bytes: usize,
    scalars: Scalars,
    /// The `Settings::lasting_revision` that the entries show.
    settings_revision: Option<u64>,
}

impl Exported {
    pub fn new(scalars: Scalars, entries: Vec<(Vec<u8>, Vec<u8>)>) -> Self {
        let entries: BTreeMap<_, _> = entries.into_iter().filter(|(key, _)| !key.starts_with(&[STATEMENT])).collect();
        let bytes = entries.iter().map(|(key, value)| key.len() + value.len()).sum();
        Self { entries, bytes, scalars, settings_revision: None }
    }

    fn apply(&mut self, changed: &[(Vec<u8>, Option<Vec<u8>>)]) {
        for (key, value) in changed {
            match (value, self.entries.get_mut(key)) {
                (Some(value), Some(known)) => known.clone_from(value),
                (Some(value), None) => drop(self.entries.insert(key.clone(), value.clone())),
                (None, _) => drop(self.entries.remove(key)),
            }
        }
    }
}

/// The entries that differ from the exported ones.
struct Difference<'a> {
    exported: &'a BTreeMap<Vec<u8>, Vec<u8>>,
    entries: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// The size that the exported entries would have after these changes.
    bytes: usize,
}

impl Difference<'_> {
    fn compare(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        let known = self.exported.get(&key);
        if known != value.as_ref() {
            let size = |value: Option<&Vec<u8>>| value.map_or(0, |value| key.len() + value.len());
            self.bytes = self.bytes + size(value.as_ref()) - size(known);
            self.entries.push((key, value));
        }
    }

    fn compare_settings(&mut self, settings: Vec<CarriedSetting>) {
        let present: BTreeMap<_, _> = settings.into_iter().map(encode_setting).collect();
        for (key, _) in self.exported.range(vec![SETTING]..vec![SETTING + 1]) {
            if !present.contains_key(key) {
                self.compare(key.clone(), None);
            }
        }
        present.into_iter().for_each(|(key, value)| self.compare(key, Some(value)));
    }
}

impl SessionContext {
    /// Returns the changes since the last export, or the reason for a pin.
    pub(super) fn state_changes(&self, outcome: Outcome<'_>) -> StateChanges {
        match self.pin(outcome).map_or_else(|| self.changed_entries(outcome), Err) {
            Ok(entries) => StateChanges { entries, pin: None },
            Err(pin) => StateChanges { entries: Vec::new(), pin: Some(pin) },
        }
    }

    /// Returns the name of a part of the state that cannot move, if there is one.
    fn pin(&self, outcome: Outcome<'_>) -> Option<&'static str> {
        let ConnectionState {
            changes,
            temporary,
            portals,
            advisory_locks,
            listener,
            tid_aliases,
            generator,
            extensions,
            // These are exported.
            settings: _,
            sequences: _,
            named_statements: _,
            past: _,
            // These are transient. Only the sessions of services replay statements.
            notices: _,
            audit: _,
            usage: _,
            is_replay: _,
            spill_space: _,
            mobility: _,
        } = &self.connection;
        let is_committed = matches!(outcome, Outcome::Committed(_));
        let listens = match outcome {
            Outcome::Committed(Some(announcing)) => announcing.leaves_listening(),
            Outcome::Committed(None) | Outcome::RolledBack => listener.is_listening(),
        };
        let replicates = self.activity.now.lock().sender.is_some();
        let reasons = [
            (replicates, "replication"),
            (temporary.is_used() && changes.lock().leaves_temporary_objects(is_committed), "temporary objects"),
            (advisory_locks.holds_any(), "advisory locks"),
            (listens, "LISTEN"),
            (portals.has_held(), "cursors WITH HOLD"),
            (generator.is_seeded(), "setseed"),
            (tid_aliases.get().is_some_and(TidAliases::is_used), "aliases of ctid"),
        ];
        let own = reasons.into_iter().find_map(|(holds, reason)| holds.then_some(reason));
        own.or_else(|| extensions.list().iter().find_map(|extension| extension.pin(self)))
    }

    fn identity(&self) -> Identity {
        let Self {
            login_role,
            database,
            // The gateway keeps the process number, the cancel key and the facts about the client.
            activity,
            // `SessionContext::pin` lists its parts.
            connection: _,
            // These are derived, or end with the transaction.
            server: _,
            resources: _,
            clock: _,
            interrupt: _,
            lock_space: _,
            is_on_replica: _,
            caches: _,
            transaction: _,
            transaction_summary: _,
            statement: _,
            own: _,
            // Only the session of a verification has these, and it never moves.
            verified_trees: _,
            transaction_timers: _,
            commit_prospect: _,
        } = self;
        Identity { role: login_role.oid, database: *database, started_us: activity.started_us }
    }

    /// Returns the entries that have changed. Fails with the reason for a pin if the state is too large.
    fn changed_entries(&self, outcome: Outcome<'_>) -> Result<Vec<(Vec<u8>, Option<Vec<u8>>)>, &'static str> {
        let is_committed = matches!(outcome, Outcome::Committed(_));
        let mobility = self.mobility();
        let mut sequences = self.connection.sequences.lock();
        let mut statements = self.connection.named_statements.lock();
        let mut exported = mobility.exported.lock();
        let mut difference = Difference { exported: &exported.entries, entries: Vec::new(), bytes: exported.bytes };

        // The OID of a dropped temporary sequence may name another sequence on the next compute.
        for (oid, value) in sequences.changes().filter(|(oid, _)| !is_temporary_oid(*oid)) {
            let value = value.map(|value| numbers(&[value.cast_unsigned()]));
            difference.compare(numbers(&[CURRVAL.into(), oid.into()]), value);
        }
        let scalars = Scalars {
            identity: Some(self.identity()),
            last_sequence: sequences.last_used().filter(|oid| !is_temporary_oid(*oid)),
            past: self.past_position(),
            modes: *mobility.modes.lock(),
        };
        if scalars != exported.scalars {
            scalars.encode().into_iter().for_each(|(key, value)| difference.compare(vec![key], value));
        }
        let settings = self.settings();
        let settings_revision = Some(settings.lasting_revision());
        if settings_revision != exported.settings_revision || is_committed && !settings.is_settled() {
            difference.compare_settings(settings.carried(is_committed));
        }

        let Difference { mut entries, bytes, exported: _ } = difference;
        if bytes + statements.encoded_bytes() > MAX_STATE_BYTES {
            return Err("more than 1 MiB of state");
        }
        let compared = entries.len();
        for (name, statement) in statements.changes() {
            entries.push((named_key(STATEMENT, name), statement.map(NamedStatement::encode)));
        }
        if !is_committed {
            exported.apply(&entries[..compared]);
            exported.bytes = bytes;
            exported.scalars = scalars;
            exported.settings_revision = settings_revision;
            sequences.clear_changes();
            statements.clear_changes();
        }
        // The order must not depend on a hash table, or a simulation would not repeat.
        entries.sort_unstable();
        Ok(entries)
    }
}

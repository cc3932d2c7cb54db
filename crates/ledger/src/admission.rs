//! Admission control: a gateway predicts whether a transaction could take effect before accepting
//! it.

mod own_leaves;
mod rights;

use crate::apps::kv::needs_later_rules;
use crate::block::ExecutedBlock;
use crate::budgets::{Account, Limits};
use crate::config::LedgerConfig;
use crate::leaves::Lookup;
use crate::registry::{concerned_sender, is_registered, view_timeouts};
use crate::roles::RoleIndex;
use crate::sessions;
use crate::state::State;
use crate::versions::version_in;
use own_leaves::OwnLeaves;
use quorate_state::tree::Changes;
use quorate_types::contracts::{Pruning, part_in};
use quorate_types::roles::{Allowance, LedgerChange};
use quorate_types::{
    AccessRequest, Epoch, ErrorCode, LedgerTime, MemberSet, PublicKey, RuleSet, Seq, StateKey, Transaction,
    ViewTimeouts, VoidReason, Wall, governance, operation, raise, rules,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A gateway's prediction of what will happen to a transaction, based on the local state and clock.
/// The block that includes the transaction decides what really happens (C1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The next block would execute the transaction.
    Ok,
    /// The transaction's number is within the session's window, but an earlier transaction has used
    /// that number.
    AlreadyUsed,
    /// The transaction's number is below the session's window (the range of numbers that the
    /// session currently accepts). The session has already used every number below its window.
    BelowLow,
    /// The transaction's number is above the session's window.
    AboveWindow,
    /// The sender already has as many sessions as the rules allow.
    TooManySessions,
    /// The sender is opening sessions too quickly, and must wait briefly before opening another.
    NextSessionLater,
    /// The sender is not registered.
    Unregistered,
    /// The transaction's `valid_until` is in the past.
    Expired,
    /// The transaction's `valid_until` is too far in the future.
    ValidTooLong,
}

impl Admission {
    /// The error that the gateway returns to the client, or `None` if the gateway accepts the
    /// transaction.
    pub const fn error_code(self) -> Option<ErrorCode> {
        match self {
            Self::Ok => None,
            Self::AlreadyUsed | Self::BelowLow => Some(ErrorCode::NumberUsed),
            Self::AboveWindow => Some(ErrorCode::NumberOutsideWindow),
            Self::TooManySessions => Some(ErrorCode::TooManySessions),
            Self::NextSessionLater => Some(ErrorCode::Busy),
            Self::Unregistered => Some(ErrorCode::Unregistered),
            Self::Expired => Some(ErrorCode::Expired),
            Self::ValidTooLong => Some(ErrorCode::ValidTooLong),
        }
    }
}

impl From<Result<(), VoidReason>> for Admission {
    fn from(result: Result<(), VoidReason>) -> Self {
        match result {
            Ok(()) => Self::Ok,
            Err(VoidReason::Unregistered) => Self::Unregistered,
            Err(VoidReason::Expired) => Self::Expired,
            Err(VoidReason::ValidTooLong) => Self::ValidTooLong,
            Err(VoidReason::NumberBelowWindow) => Self::BelowLow,
            Err(VoidReason::NumberAboveWindow) => Self::AboveWindow,
            Err(VoidReason::NumberUsed) => Self::AlreadyUsed,
            Err(VoidReason::TooManySessions) => Self::TooManySessions,
        }
    }
}

/// Predicts whether a transaction would take effect. It works on a copy of the ledger's bookkeeping
/// state, such as sessions and registered clients, so it never waits for the thread that executes
/// blocks. The host keeps the copy up to date by calling [`AdmissionControl::executed`].
#[derive(Clone, Debug)]
pub struct AdmissionControl {
    config: Arc<LedgerConfig>,
    height: Seq,
    time: LedgerTime,
    leaves: OwnLeaves,
    roles: Arc<RoleIndex>,
    view_timeouts: ViewTimeouts,
}

/// Selects the changes to the ledger's own state keys, and omits the changes to application data.
/// [`AdmissionControl`] does not need application data.
pub(crate) fn own_changes(changes: &Changes) -> Changes {
    let own = changes.iter().take_while(|(key, _)| StateKey::is_own(key));
    own.map(|(key, value)| (key.clone(), value.clone())).collect()
}

impl State {
    /// Copies the ledger's bookkeeping into an `AdmissionControl`, which predicts whether a
    /// transaction would take effect.
    pub fn admission_control(&self) -> AdmissionControl {
        AdmissionControl::of(self)
    }
}

impl AdmissionControl {
    fn of(state: &State) -> Self {
        Self {
            config: state.config.clone(),
            height: state.height(),
            time: state.time(),
            roles: state.roles.clone(),
            leaves: OwnLeaves::of(state.leaves()),
            view_timeouts: state.view_timeouts(),
        }
    }

    /// Applies the changes of `block`, which must be the next block. Returns each sender whose
    /// registry entry the block changed and who may not send transactions now. A block can also
    /// lock out senders by changing the registry mode. The result omits those senders, so the
    /// caller must also check [`AdmissionControl::changes_mode`].
    pub fn executed(&mut self, block: &ExecutedBlock) -> Vec<PublicKey> {
        (self.height, self.time) = (block.header.height, block.header.time);
        self.roles = block.roles.clone();
        let mut concerned = BTreeSet::new();
        for (key, value) in &block.own_changes {
            self.leaves.change(key, value.as_ref());
            concerned.extend(concerned_sender(key));
        }
        self.view_timeouts = view_timeouts(&self.leaves, &self.config);
        concerned.into_iter().filter(|sender| !self.may_send(sender)).collect()
    }

    /// Whether `block` sets the registry mode, which decides whether unregistered clients may send
    /// transactions. A new mode can affect the rights of every sender.
    pub fn changes_mode(block: &ExecutedBlock) -> bool {
        block.own_changes.contains_key(&StateKey::Registry.to_bytes())
    }

    /// Whether `block` may change who can send transactions.
    pub fn changes_senders(block: &ExecutedBlock) -> bool {
        Self::changes_mode(block) || block.own_changes.keys().any(|key| concerned_sender(key).is_some())
    }

    /// Whether `sender` may send transactions at the current ledger time. Ledger time can lag
    /// behind the wall clock, so the result can be `true` for a key that has just expired.
    pub fn may_send(&self, sender: &PublicKey) -> bool {
        is_registered(&self.leaves, &self.config, sender, self.time)
    }

    /// The members of `epoch`, or `None` if that epoch has neither begun nor been scheduled.
    pub fn member_set(&self, epoch: Epoch) -> Option<MemberSet> {
        MemberSet::from_bytes(self.leaves.leaf(&StateKey::MemberSet(epoch))?).ok()
    }

    /// The view timeouts that apply from the next block on (V6).
    pub fn view_timeouts(&self) -> ViewTimeouts {
        self.view_timeouts
    }

    /// Predicts the result of `transaction` if a block included it now. Ledger time stands still
    /// while the ledger is idle. The prediction therefore uses `now` as the block time, unless the
    /// ledger time is later.
    pub fn check(&self, transaction: &Transaction, now: Wall) -> Admission {
        let time = self.time.max(LedgerTime(now.0));
        match self.check_at(transaction, time) {
            Err(VoidReason::TooManySessions) if self.active().extra_sessions.is_some() => {
                Admission::NextSessionLater
            }
            checked => checked.into(),
        }
    }

    /// Whether a correct member may be waiting for `transaction`, although it has executed the same blocks
    /// or more. Its clock may differ from `now` by twice the allowed skew.
    pub fn may_still_execute(&self, transaction: &Transaction, now: Wall) -> bool {
        let parameters = &self.config.parameters;
        let latest = self.time.max(LedgerTime(now.0)).plus_millis(2 * parameters.max_clock_skew_ms);
        let session = sessions::session(&self.leaves, transaction.sender, transaction.session);
        let number = sessions::check_number(session.as_ref(), transaction.number, parameters);
        self.may_send(&transaction.sender)
            && (self.time..=latest.plus_millis(parameters.max_validity_ms)).contains(&transaction.valid_until)
            && !matches!(number, Err(VoidReason::NumberUsed | VoidReason::NumberBelowWindow))
    }

    /// The budget of `sender` and its use, drained until `now` (A15). `None` if there is no limit.
    pub fn allowance(&self, sender: &PublicKey, account: Account, now: Wall) -> Option<Allowance> {
        let limits = Limits::of(&self.leaves, &self.config, self.active())?;
        limits.allowance(&self.leaves, (sender, account), self.time.max(LedgerTime(now.0)))
    }

    /// The height of the last executed block.
    pub fn height(&self) -> Seq {
        self.height
    }

    /// The time of the last executed block.
    pub fn time(&self) -> LedgerTime {
        self.time
    }

    /// The rules that the next block follows. If this program is too old to know those rules,
    /// returns the newest rules that it knows.
    fn active(&self) -> &'static RuleSet {
        rules::rules(version_in(&self.leaves, raise::LEDGER)).unwrap_or_else(rules::newest)
    }

    /// Whether `transaction` needs newer rules than the ledger follows. Such a transaction would
    /// fail and waste its number, so gateways refuse it when a client submits it.
    ///
    /// Do not apply this check to forwarded transactions. A peer with an older release cannot tell
    /// that a transaction needs newer rules, so it accepts and forwards the transaction. If the
    /// other replicas then refused to order the transaction, that peer would time out waiting for
    /// it and suspect the primary.
    pub fn needs_later_rules(&self, transaction: &Transaction) -> bool {
        let (active, newest) = (self.active(), rules::newest());
        if transaction.app == governance::APP {
            return match LedgerChange::from_payload(&transaction.payload) {
                Ok(changes) if active.access.is_some() => {
                    !changes.iter().all(|change| change.is_known_to(active.last_change_kind))
                }
                Ok(_) => true,
                Err(_) if part_in(&transaction.payload).is_some() => active.contracts.is_none(),
                Err(_) if Pruning::from_payload(&transaction.payload).is_some() => {
                    active.contracts.and_then(|rules| rules.parts_per_pruning).is_none()
                }
                Err(_) => {
                    active.access.is_none() && AccessRequest::from_payload(&transaction.payload).is_ok()
                }
            };
        }
        transaction.app == operation::APP
            && !active.accepts_same_operations(newest)
            && needs_later_rules(&transaction.payload, active, newest)
    }

    fn check_at(&self, transaction: &Transaction, time: LedgerTime) -> Result<(), VoidReason> {
        let (leaves, config) = (&self.leaves, &self.config);
        if !is_registered(leaves, config, &transaction.sender, time) {
            return Err(VoidReason::Unregistered);
        }
        sessions::check_validity(transaction, time, &config.parameters)?;
        let session = sessions::session(leaves, transaction.sender, transaction.session);
        sessions::check_number(session.as_ref(), transaction.number, &config.parameters)?;
        // An eviction moves the window back to zero. A number must stay in it for as long as the transaction may wait.
        let evicted_at =
            session.as_ref().map(|leaf| leaf.last_activity.plus_millis(config.parameters.evict_after_ms));
        if evicted_at.is_some_and(|at| at <= transaction.valid_until) {
            sessions::check_number(None, transaction.number, &config.parameters)?;
        }
        let count = sessions::session_count(leaves, transaction.sender);
        // Do not enforce the limit on sessions if the next block is due to evict idle sessions,
        // because the eviction may make room for the new session. A ledger without transactions
        // produces no blocks, so refusing this transaction could postpone the eviction forever.
        if session.is_none()
            && count >= config.parameters.sessions_per_client
            && !sessions::review_is_due(leaves.reviews(), time)
        {
            sessions::check_extra(leaves, transaction.sender, time, self.active())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;

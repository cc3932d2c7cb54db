//! The keys that expire soonest. No transaction removes an expired key, so only such a table tells in which block it goes.

use quorate_types::effects::Expiries;
use quorate_types::layout::Writer;
use quorate_types::{Header, LedgerTime, SignedTransaction, TransactionResult};

/// What one block means for the table.
pub(super) struct Step {
    pub(super) height: u64,
    time: LedgerTime,
    /// Each key that the block has changed, with the time at which it now expires.
    lifetimes: Vec<(Vec<u8>, Option<LedgerTime>)>,
}

impl Step {
    pub(super) fn of<'b>(
        header: &Header,
        transactions: impl Iterator<Item = (&'b SignedTransaction, &'b TransactionResult)>,
    ) -> Self {
        let effects = transactions.flat_map(|(signed, result)| signed.transaction.effects(result));
        let lifetimes = effects.filter_map(|effect| effect.into_lifetime(header.time));
        Self { height: header.height.get(), time: header.time, lifetimes: lifetimes.collect() }
    }

    pub(super) fn bytes(&self) -> usize {
        self.lifetimes.iter().map(|(key, _)| key.len() + Expiries::KEY_OVERHEAD_BYTES).sum::<usize>()
            + size_of::<Self>()
    }
}

pub(super) struct Table {
    keys: Expiries,
    max_bytes: usize,
    /// The table may lack keys that expire at this time or later.
    horizon: Option<LedgerTime>,
    has_passed_horizon: bool,
}

impl Table {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self { keys: Expiries::default(), max_bytes, horizon: None, has_passed_horizon: false }
    }

    pub(super) fn set(&mut self, key: Vec<u8>, expires: Option<LedgerTime>) {
        self.keys.set(key, expires.filter(|expires| self.reaches(*expires)));
        while self.keys.bytes() > self.max_bytes
            && let Some(dropped) = self.keys.drop_latest()
        {
            self.horizon = Some(self.horizon.map_or(dropped, |horizon| horizon.min(dropped)));
        }
    }

    /// Whether the table has all keys that expire up to `time`.
    pub(super) fn reaches(&self, time: LedgerTime) -> bool {
        self.horizon.is_none_or(|horizon| time < horizon)
    }

    /// Whether it is time to load the table again.
    pub(super) fn is_running_out(&self) -> bool {
        self.has_passed_horizon || (self.horizon.is_some() && self.keys.bytes() < self.max_bytes / 4)
    }

    /// Follows the next block. Returns the record of its expired keys, unless the table may lack some.
    pub(super) fn take_step(&mut self, Step { time, lifetimes, .. }: Step) -> Option<Vec<u8>> {
        self.has_passed_horizon |= !self.reaches(time);
        let mut record = Writer::untagged();
        for key in self.keys.take_expired(time) {
            record.long(&key);
        }
        lifetimes.into_iter().for_each(|(key, expires)| self.set(key, expires));
        (!self.has_passed_horizon).then(|| record.finish())
    }
}

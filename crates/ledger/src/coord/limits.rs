//! What one bundle may do. A bundle pays for its work with its length; otherwise a few bytes could
//! make every replica rewrite gigabytes.

use crate::roles::ClientRights;
use quorate_types::coord::{Code, CoordRules};

/// The limits under which requests run, and the work that they have done.
#[derive(Clone, Debug)]
pub struct Limits<'a> {
    /// The units of work so far, those of refused requests included.
    pub used: u64,
    units: u64,
    pub(super) lease_weight: u64,
    pub(super) stored_bytes: u64,
    pub(super) value_bytes: usize,
    read_discount: usize,
    /// `None` if the sender may do everything.
    pub(super) rights: Option<ClientRights<'a>>,
}

impl<'a> Limits<'a> {
    /// No limits, and all rights. A mirror replays and weighs requests with these.
    pub const fn none() -> Self {
        Self::up_to(u64::MAX)
    }

    /// Like [`Limits::none`], but work beyond `units` gets [`Code::Short`].
    pub const fn up_to(units: u64) -> Self {
        Self {
            used: 0,
            units,
            lease_weight: u64::MAX,
            stored_bytes: u64::MAX,
            value_bytes: usize::MAX,
            read_discount: 1,
            rights: None,
        }
    }

    /// Counts work at the prices of `rules`, instead of the first ones.
    #[must_use]
    pub fn priced_by(self, rules: &CoordRules) -> Self {
        Self { read_discount: rules.read_discount, ..self }
    }

    pub(super) fn of_bundle(
        rules: &CoordRules,
        payload_bytes: usize,
        max_tx_bytes: u32,
        rights: Option<ClientRights<'a>>,
    ) -> Self {
        Self {
            used: 0,
            units: payload_bytes as u64 / rules.bytes_per_unit,
            lease_weight: rules.max_lease_weight(max_tx_bytes),
            stored_bytes: rules.max_stored_bytes,
            value_bytes: rules.max_value_bytes(max_tx_bytes),
            read_discount: rules.read_discount,
            rights,
        }
    }

    /// The units that it takes to look up `leaf`, whose value has `length` bytes.
    pub(super) const fn reading(&self, leaf: &[u8], length: usize) -> u64 {
        weight(leaf.len() + length / self.read_discount)
    }

    /// Pays the rest of a leaf's weight, because the request writes the value that it has read.
    pub(super) fn pay_for_rewriting(&mut self, leaf: &[u8], length: usize) -> Result<(), Code> {
        self.pay(weight(leaf.len() + length) - self.reading(leaf, length))
    }

    pub(super) fn pay(&mut self, units: u64) -> Result<(), Code> {
        self.used = self.used.saturating_add(units);
        if self.used <= self.units { Ok(()) } else { Err(Code::Short) }
    }
}

/// The units that it takes to look up and write again a leaf whose key and value have `bytes` together.
pub const fn weight(bytes: usize) -> u64 {
    1 + bytes as u64 / 512
}

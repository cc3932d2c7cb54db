//! What greedy clients send: more than the ledger can take, and requests on which the checks of two
//! replicas may disagree.

use crate::cluster::Cluster;
use quorate_types::{Operation, Operations, SignedTransaction};

const LONG_MS: u64 = 600_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trick {
    None,
    /// Requests that expire on their way.
    Expiry,
    /// Requests that are valid for as long as the fastest clock allows.
    Validity,
    /// Numbers at the edge of the session's window.
    Window,
    /// A new session for each request.
    Sessions,
    /// Many requests with each number.
    Variants,
}

impl Trick {
    pub(super) const ALL: [Self; 6] =
        [Self::None, Self::Expiry, Self::Validity, Self::Window, Self::Sessions, Self::Variants];
}

#[derive(Debug)]
pub(super) struct Flood {
    pub(super) client: usize,
    pub(super) trick: Trick,
    pub(super) value_bytes: usize,
    pub(super) sent: u64,
}

impl Flood {
    pub(super) fn next(&mut self, cluster: &mut Cluster) -> SignedTransaction {
        let (at, parameters) = (self.sent, &cluster.genesis.parameters);
        let window = u64::from(parameters.session_window);
        let (place, random) = ((at / window, at % window), &mut cluster.random);
        let (place, valid_ms) = match self.trick {
            Trick::None => (place, LONG_MS),
            Trick::Expiry => (place, random.below(1_500)),
            Trick::Validity => (place, parameters.max_validity_ms - 500 + random.below(1_000)),
            Trick::Window => ((0, at / 2 + at % 2 * (window - random.below(40))), LONG_MS),
            Trick::Sessions => ((at, 0), LONG_MS),
            Trick::Variants => ((0, at / 20), random.pick(&[100, LONG_MS, 100 * LONG_MS])),
        };
        self.sent += 1;
        let mut value = at.to_be_bytes().to_vec();
        value.resize(self.value_bytes, 0);
        cluster.transaction(
            self.client,
            place,
            valid_ms,
            &Operations(vec![Operation::Put { key: b"k".to_vec(), value }]),
        )
    }
}

//! Tests that a client cannot depose a correct primary with transactions that expire on their way
//! to it.

use super::world::{id, small};
use quorate_simulator::cluster::Network;
use quorate_simulator::{Cluster, LinkFaults, Setup};
use quorate_types::{Operations, ReplicaId, View};
use std::time::Duration;

/// A16: backups keep a transaction until ledger time passes its expiry. If the primary dropped it by
/// its own clock, no block would advance ledger time, and the backups would suspect the primary.
#[test]
fn a16_transactions_that_expire_on_their_way_change_no_view() {
    let setup = Setup { parameters: small(), ..Setup::of(4) };
    let mut cluster = Cluster::new(&setup, Network::Automatic(LinkFaults::healthy(20_000)), 1);
    ReplicaId::all(4).for_each(|member| cluster.start(member));
    cluster.run_for(Duration::from_secs(1));
    for number in 0..5 {
        let height = cluster.checkers.height();
        // One suspicion starts no view change, so the client uses every backup.
        let transaction = cluster.transaction(0, (1, number), 5, &Operations::default());
        for backup in 1..4 {
            cluster.submit(id(backup), transaction.clone());
        }
        cluster.run_for(3 * small().view_timeout());
        for member in ReplicaId::all(4) {
            assert_eq!(cluster.status(member).map(|status| status.view), Some(View::ZERO), "{member}");
        }
        assert!(cluster.checkers.height() > height, "the backups must have forwarded the transaction");
    }
    assert_eq!(cluster.checkers.violations, []);
}

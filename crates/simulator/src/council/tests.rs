use super::*;
use crate::clients::Workload;
use crate::cluster::{Network, Setup};
use crate::draw::Draw;
use crate::replica::{EPOCH_MS, program};
use quorate_crypto::HashedBatch;
use quorate_ledger::Machine;
use quorate_types::{Batch, LedgerTime, ReplicaId, TransactionResult};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// Executes random requests on the real ledger and on the simulator's reference model, and checks
/// that the two agree. The test bypasses consensus, because a whole cluster would execute far fewer
/// requests in the same time.
#[test]
fn s11_the_ledger_and_its_model_agree_on_who_may_do_what() {
    const ONE: ReplicaId = ReplicaId::new(1);
    let (mut committed, mut refused, mut void) = (0, 0, 0);
    for seed in 0..60 {
        let mut cluster = Cluster::new(&Setup::of(4), Network::Manual(VecDeque::new()), seed);
        let mut machine = Machine::genesis(&cluster.genesis, program()).expect("a legal genesis");
        let mut clients = Clients::new(Workload { leases: 300, ..Draw::of(1).workload });
        let mut council = Council::new(&cluster, &mut clients, 1_000, 8_000);
        cluster.start(ONE);
        for _ in 0..120 {
            if cluster.rules_version() == RULES {
                // Advance the virtual clock. Stop the replica first, so that the simulator has no
                // events to process meanwhile. The jump must stay well below a day: the ledger
                // drops a session after an idle day, but the model does not.
                cluster.crash(ONE);
                let minutes = cluster.random.pick(&[0, 0, 0, 0, 1, 5, 61]);
                cluster.run_for(Duration::from_secs(60 * minutes));
            }
            for _ in 0..cluster.random.between(1, 6) {
                council.act(&mut cluster, &mut clients);
            }
            let now = Duration::from_micros(cluster.now());
            let time = LedgerTime(EPOCH_MS + cluster.now() / 1_000);
            let transactions = clients.take_all();
            for signed in &transactions {
                cluster.checkers.submitted(signed, now);
            }
            let batch = Arc::new(HashedBatch::new(Arc::new(Batch { time, transactions })));
            let block = machine.execute(machine.height().next(), Some(batch));
            for result in &block.results {
                match result {
                    TransactionResult::Committed { .. } => committed += 1,
                    TransactionResult::Failed { .. } => refused += 1,
                    TransactionResult::Void { .. } => void += 1,
                }
            }
            cluster.checkers.executed(ONE, &block, &machine.state(), now);
            let violations = &cluster.checkers.violations;
            assert!(violations.is_empty(), "seed {seed}: {violations:#?}");
        }
    }
    println!("{committed} committed, {refused} refused, {void} void");
    assert!([committed, refused, void].iter().all(|count| *count > 1_000));
}

//! V11 while execution falls behind ordering, as under a flood of costly contract calls.

use crate::testing::{Cluster, members, transaction};
use crate::{Report, Tuning};
use quorate_types::Parameters;
use std::collections::VecDeque;
use std::time::Duration;

const STEP_MS: usize = 20;
const FLOODER: u8 = 99;

struct Flood {
    cluster: Cluster,
    /// The number of the flooder's next request.
    number: u64,
    /// How long each member has worked on its next block, in ms.
    worked: [usize; 4],
    /// The number of each honest client's last request.
    honest: Vec<u64>,
}

impl Flood {
    /// Floods all gateways for 20 s. Each member needs its `costs_ms` to execute a request.
    fn run(honest: usize, costs_ms: [usize; 4]) -> Self {
        let parameters = Parameters { checkpoint_every: 32, ..Parameters::default() };
        let mut cluster = Cluster::tuned(members(4), parameters, Tuning::default());
        cluster.deliver_all();
        cluster.held = Some(VecDeque::new());
        let mut flood = Self { cluster, number: 0, worked: [0; 4], honest: vec![0; honest] };
        for _ in 0..20_000 / STEP_MS {
            flood.send_honestly();
            (0..4).for_each(|member| flood.fill_quota(member));
            flood.cluster.deliver_all();
            flood.cluster.advance(Duration::from_millis(STEP_MS as u64));
            (0..4).zip(costs_ms).for_each(|(member, cost_ms)| flood.execute(member, cost_ms));
        }
        flood
    }

    fn holds(&self, member: u16, client: u8, number: u64) -> bool {
        let id = quorate_crypto::HashedTransaction::new(transaction(client, number)).id();
        self.cluster.nodes[usize::from(member)].replica.as_ref().unwrap().has_request(&id)
    }

    fn send_honestly(&mut self) {
        for (client, number) in (0..).zip(self.honest.clone()) {
            let gateway = u16::from(client % 4);
            if !self.holds(gateway, client, number) {
                self.cluster.request(gateway, transaction(client, number + 1));
                self.honest[usize::from(client)] += 1;
            }
        }
    }

    fn fill_quota(&mut self, member: u16) {
        loop {
            self.cluster.request(member, transaction(FLOODER, self.number));
            if !self.holds(member, FLOODER, self.number) {
                return;
            }
            self.number += 1;
        }
    }

    fn execute(&mut self, member: u16, cost_ms: usize) {
        let worked = &mut self.worked[usize::from(member)];
        *worked += STEP_MS;
        while let Some((.., batch)) = self.cluster.held.iter().flatten().find(|(of, ..)| *of == member) {
            let needed = cost_ms * batch.as_ref().map_or(0, |batch| batch.batch().transactions.len());
            let Some(left) = worked.checked_sub(needed) else { return };
            *worked = left;
            self.cluster.execute_next_at(member);
        }
        *worked = 0;
    }

    fn suspicions(&self) -> Vec<&Report> {
        let reports = self.cluster.nodes.iter().flat_map(|node| &node.reports);
        reports.filter(|report| matches!(report, Report::Suspects { .. })).collect()
    }
}

#[test]
fn v11_a_flood_of_costly_requests_raises_no_suspicion() {
    // With and without other clients, and with a primary that is slower or faster than the backups.
    for (honest, costs_ms) in [(8, [2; 4]), (8, [6, 5, 5, 5]), (8, [5, 6, 6, 6]), (0, [2; 4])] {
        let flood = Flood::run(honest, costs_ms);
        assert!(flood.suspicions().is_empty(), "{honest}, {costs_ms:?}: {:?}", flood.suspicions());
        assert!(flood.number > 2_000, "the flood has stalled");
        assert!(flood.honest.iter().all(|number| *number > 3), "clients starve: {:?}", flood.honest);
    }
}

#[test]
fn c2_the_fastest_gateway_does_not_set_the_rate_of_a_flood() {
    // A single honest client is often unknown to the fastest gateway.
    for (honest, costs_ms, least) in [(8, [4, 2, 4, 4], 12), (8, [2, 4, 4, 4], 10), (1, [4, 2, 3, 5], 5)] {
        let flood = Flood::run(honest, costs_ms);
        assert!(flood.suspicions().is_empty(), "{honest}, {costs_ms:?}: {:?}", flood.suspicions());
        assert!(flood.honest.iter().all(|number| *number >= least), "clients starve: {:?}", flood.honest);
    }
}

#[test]
fn n1_a_primary_proposes_while_it_executes_up_to_a_stable_checkpoint() {
    let flood = Flood::run(8, [3, 2, 2, 2]);
    assert!(flood.cluster.nodes[0].reports.iter().any(|report| matches!(report, Report::CatchingUp { .. })));
    assert!(flood.suspicions().is_empty(), "{:?}", flood.suspicions());
}

//! The honest clients of a plan.

use super::now_ms;
use super::plan::{Client, Plan};
use crate::{Answer, Cluster};
use quorate_types::{ErrorCode, Operation, Operations, ReplicaId};
use std::collections::BTreeMap;

const RETRY_MS: u64 = 100;

struct Write {
    client: usize,
    number: u64,
    began: u64,
    /// When to send it again, if the gateway has refused it.
    again: Option<u64>,
}

pub(super) struct Clients<'p> {
    all: &'p [Client],
    /// For each client, its next number and when it began its last write.
    next: Vec<(u64, u64)>,
    /// By the token of the last call.
    writes: BTreeMap<u64, Write>,
    /// How many writes have got their outcome.
    pub(super) written: u64,
}

impl<'p> Clients<'p> {
    pub(super) fn new(plan: &'p Plan) -> Self {
        Self {
            all: &plan.clients,
            next: vec![(0, 0); plan.clients.len()],
            writes: BTreeMap::new(),
            written: 0,
        }
    }

    /// When the oldest write without an outcome began.
    pub(super) fn waits_since(&self) -> Option<u64> {
        self.writes.values().map(|write| write.began).min()
    }

    pub(super) fn act(&mut self, cluster: &mut Cluster) {
        let now = now_ms(cluster);
        for (token, answer) in cluster.answers.drain(..) {
            match answer {
                Answer::Refused(refusal) if refusal.code != ErrorCode::NumberUsed => {
                    self.writes.entry(token).and_modify(|write| write.again = Some(now + RETRY_MS));
                }
                _ => self.written += u64::from(self.writes.remove(&token).is_some()),
            }
        }
        let due = self.writes.iter().filter(|(_, write)| write.again.is_some_and(|at| at <= now));
        for token in Vec::from_iter(due.map(|(token, _)| *token)) {
            let Some(write) = self.writes.remove(&token) else { continue };
            self.send(cluster, write);
        }
        for (index, client) in self.all.iter().enumerate() {
            let under_way = self.writes.values().filter(|write| write.client == index).count();
            if now >= self.next[index].1 + client.every_ms && under_way < client.under_way {
                self.begin(cluster, index);
            }
        }
    }

    pub(super) fn begin(&mut self, cluster: &mut Cluster, client: usize) {
        let (number, began) = (self.next[client].0, now_ms(cluster));
        self.next[client] = (number + 1, began);
        self.send(cluster, Write { client, number, began, again: None });
    }

    fn send(&mut self, cluster: &mut Cluster, write: Write) {
        let client = &self.all[write.client];
        let put = Operations(vec![Operation::Put { key: b"k".to_vec(), value: vec![1; client.bytes] }]);
        let signed = cluster.transaction(write.client, (1, write.number), client.valid_ms, &put);
        let token = cluster.submit(ReplicaId::new(client.gateway), signed);
        self.writes.insert(token, Write { again: None, ..write });
    }
}

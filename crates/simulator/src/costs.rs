//! Models how long the replicas' work takes. With [`Costs`], each replica does one task at a time
//! and sends over a link of limited bandwidth. Without [`Costs`], computing and sending take no
//! time.

use quorate_types::{Message, Signature, SignedTransaction};
use std::collections::BTreeSet;

/// The CPU time of each kind of work, in nanoseconds, and the bandwidth of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Costs {
    /// The time to verify one signature, when many signatures are verified together.
    pub verify_ns: u64,
    /// The time to sign a statement.
    pub sign_ns: u64,
    /// The time to send a message to one receiver, or to receive a message. It covers system calls,
    /// encryption and thread switches.
    pub message_ns: u64,
    /// The additional time for each KiB in a message. Both the sender and the receiver spend this
    /// time.
    pub kib_ns: u64,
    /// The time that one replica needs to add one transaction to its request pool, and to order,
    /// execute and store it.
    pub transaction_ns: u64,
    /// The fixed work for one block, excluding messages and signatures.
    pub block_ns: u64,
    /// The time to serve a client's call: to receive the transaction and to return the receipt.
    pub call_ns: u64,
    /// The upload bandwidth of a replica, in bytes per second.
    pub bytes_per_second: u64,
}

/// The work that one replica has done so far, and when the replica will be idle again.
#[derive(Clone, Debug, Default)]
pub struct Meter {
    /// CPU time in nanoseconds.
    pub spent: u64,
    /// The number of messages sent. A message counts once for each of its receivers.
    pub messages: u64,
    pub bytes: u64,
    /// The virtual time in nanoseconds until which the CPU is busy.
    busy_until: u64,
    line_busy_until: u64,
    /// Signatures that this replica has already verified and will not verify again (M3).
    known: BTreeSet<Signature>,
}

impl Meter {
    /// Queues `nanoseconds` of work behind the replica's earlier work. Returns the time at which
    /// the work is done, in microseconds.
    pub(crate) fn work(&mut self, now: u64, nanoseconds: u64) -> u64 {
        self.spent += nanoseconds;
        self.busy_until = self.busy_until.max(now * 1_000) + nanoseconds;
        self.busy_until.div_ceil(1_000)
    }

    /// Receives a message. Returns the time at which the replica finishes decoding and verifying
    /// the message, in microseconds.
    pub(crate) fn receive(&mut self, costs: &Costs, now: u64, message: &Message, bytes: usize) -> u64 {
        let nanoseconds = costs.carrying(bytes) + costs.verify_ns * self.not_checked_yet(message);
        self.work(now, nanoseconds)
    }

    /// Adds the CPU time that a gateway spends on serving one call from a client.
    pub(crate) fn called(&mut self, costs: &Costs, now: u64, transaction: &SignedTransaction) {
        self.known.insert(transaction.signature);
        self.work(now, costs.call_ns + costs.verify_ns);
    }

    /// Sends a message to one receiver. Returns the delay until the last byte has been sent, in
    /// microseconds.
    pub(crate) fn send(&mut self, costs: &Costs, now: u64, bytes: usize) -> u64 {
        self.messages += 1;
        self.bytes += bytes as u64;
        let ready = self.work(now, costs.carrying(bytes)) * 1_000;
        let takes = bytes as u64 * 1_000_000_000 / costs.bytes_per_second.max(1);
        self.line_busy_until = self.line_busy_until.max(ready) + takes;
        (self.line_busy_until / 1_000).saturating_sub(now)
    }

    fn not_checked_yet(&mut self, message: &Message) -> u64 {
        let mut new = 0;
        message.for_each_signature(|signature| new += u64::from(self.known.insert(*signature)));
        new
    }
}

impl Costs {
    fn carrying(&self, bytes: usize) -> u64 {
        self.message_ns + self.kib_ns * bytes as u64 / 1_024
    }
}

#[cfg(test)]
mod tests;

//! PBFT (Castro and Liskov, OSDI'99; TOCS 2002) with signed messages, as a state machine without
//! IO.
//!
//! [`Replica::handle`] takes an [`Input`] and fills an [`Outbox`]. The caller must already have
//! verified every signed statement in the input. The outbox holds log records and effects, such as
//! messages to send. [`release`] syncs the records to the log and then returns the effects. The
//! caller passes the current time with each input. It also passes [`Input::Deadline`] at the time
//! that [`Replica::next_deadline`] returns.
//!
//! `n` members tolerate `f` faulty ones. A quorum has `q` members, which is `2f + 1` if
//! `n = 3f + 1`. Labels such as N3, V7 and "table D" refer to `docs/internals/protocol.md`. Links to private
//! items work in `cargo doc --document-private-items`.
//!
//! The top modules hold the replica's state, its inputs and outputs, and the rules for signing. The steps of
//! the protocol are in four folders: [`normal`], [`view`], [`recovery`] and [`diagnostics`]. [`pair`] has
//! what differs if the members are a primary and a standby.
//!
//! A review of safety may skip two more folders. [`flow`] decides how much to forward and to propose, and
//! [`monitor`] decides when to suspect a view. Both read the protocol's state through
//! [`Facts`](facts::Facts), and can neither sign, write the log nor change a slot.
//!
//! # The normal case
//!
//! 1. Upon receiving a transaction: the host checks the transaction against the executed state and
//!    admits it. [`on_requests`](Replica::on_requests) adds it to the
//!    [`RequestPool`](flow::pool::RequestPool). When flow control allows,
//!    [`forward_waiting`](Replica::forward_waiting) forwards it to the primary.
//! 2. When enough requests wait at the primary: [`propose`](Replica::propose) cuts a batch and
//!    broadcasts it with a PRE-PREPARE.
//! 3. Upon receiving a PRE-PREPARE: [`on_proposal`](Replica::on_proposal) checks the batch, records
//!    it, and broadcasts PREPARE.
//! 4. Once `q − 1` backups have sent PREPARE (this replica counts too):
//!    [`advance_prepared`](Replica::advance_prepared) records the votes as a prepared certificate,
//!    and [`send_commit`](Replica::send_commit) broadcasts COMMIT.
//! 5. Once `q` members have sent COMMIT (this replica counts too):
//!    [`commit_slot`](Replica::commit_slot) commits the slot, and
//!    [`execute_committed`](Replica::execute_committed) hands it to execution, in order.
//! 6. Upon execution: [`on_executed`](Replica::on_executed) broadcasts ATTEST with the hash of the
//!    block's header.
//! 7. Once `q` members have attested the same header: [`certify`](Replica::certify) builds the
//!    block certificate. The host then answers the clients.
//! 8. At each checkpoint: [`send_checkpoint`](Replica::send_checkpoint) broadcasts CHECKPOINT once
//!    the blocks up to the checkpoint are durable. Once `q` members have sent CHECKPOINT,
//!    [`adopt_checkpoint`](Replica::adopt_checkpoint) moves the window.
//!
//! # The view change
//!
//! 1. When a replica suspects the view: [`suspect`](Replica::suspect) tells all members in a
//!    STATUS. A replica suspects the view if a request waits too long, or if too few members can
//!    vote in the view. It also does so if the primary is silent, is slow or misbehaves.
//!    [`judge_service`](Replica::judge_service) catches the bad service that those rules miss. And
//!    every view ends after its term ([`watch_term`](Replica::watch_term)).
//! 2. When `n − q + 1` members suspect the view or have left it, or when the primary leaves it:
//!    [`start_view_change`](Replica::start_view_change) stops voting and broadcasts VIEW-CHANGE
//!    with all prepared certificates above the stable checkpoint.
//! 3. When the new primary has VIEW-CHANGEs from `q` members for its view:
//!    [`try_new_view`](Replica::try_new_view) computes which batches it must propose again
//!    ([`compute_reproposals`](view::reproposals::compute_reproposals)), and broadcasts NEW-VIEW.
//! 4. Upon receiving a NEW-VIEW: [`on_new_view`](Replica::on_new_view) repeats that computation on
//!    the same VIEW-CHANGEs and compares the result with the proposals in the NEW-VIEW.
//!    [`enter_view`](Replica::enter_view) then sends PREPARE for each reproposed batch, and the
//!    normal case resumes.
//! 5. When no NEW-VIEW arrives in time: [`on_new_view_timeout`](Replica::on_new_view_timeout)
//!    doubles the timeout and suspects that view too.
//!
//! # Who decides what
//!
//! - **What is durable before a COMMIT is sent:** the whole prepared certificate, the batch and the
//!   COMMIT itself (table D). [`advance_prepared`](Replica::advance_prepared) and
//!   [`SafetyRules::sign`](safety_rules::SafetyRules::sign) record them. [`release`] makes the
//!   records durable before it returns the COMMIT.
//! - **What ends a view:** either `n − q + 1` members suspect it or have left it, or its primary
//!   leaves it. [`consider_view_change`](Replica::consider_view_change) checks these conditions
//!   after every input. A primary leaves its view after its term, and after a
//!   restart ([`complete_handshake`](Replica::complete_handshake)). A valid NEW-VIEW for a higher
//!   view also ends the current one ([`on_new_view`](Replica::on_new_view)).
//! - **Who signs votes:** only [`SafetyRules::sign`](safety_rules::SafetyRules::sign). It panics
//!   rather than sign a statement that contradicts an earlier one.
//! - **Who admits a transaction:** the host in `quorate-engine`, which checks the transaction
//!   against the executed state. [`RequestPool::insert`](flow::pool::RequestPool::insert)
//!   only enforces quotas.
//!
//! # Where to find
//!
//! - **Who ends a view?** `start_view_change` (`view/view_change.rs`), usually called by
//!   `consider_view_change`.
//! - **What is durable before a COMMIT leaves?** The batch, the prepared certificate and the COMMIT:
//!   see `advance_prepared` (`normal/agreement.rs`). `release` (`outbox.rs`) syncs
//!   them.
//! - **What does the primary propose, and when?** `next_batch` (`flow/batching.rs`).
//! - **When is a primary too slow?** `judge_turnaround` (`monitor/turnaround.rs`) and `judge_service`
//!   (`monitor/service.rs`).

#![allow(rustdoc::private_intra_doc_links)]

mod config;
mod diagnostics;
mod facts;
mod flow;
mod input;
mod measured;
mod monitor;
mod normal;
mod outbox;
mod pair;
mod peers;
mod progress;
mod recovery;
mod replica;
mod safety_rules;
mod timers;
mod verdict;
mod view;

pub use config::{Config, Tuning};
pub use diagnostics::status::{PairStanding, PairState, Phase, ReplicaStatus};
pub use diagnostics::two_results::TwoResults;
pub use diagnostics::why::{SlotStep, SlotWait, ViewChangeWait, WaitTimer, Waits};
pub use flow::Post;
pub use flow::copies::Copies;
pub use flow::signal::{Class, Signal};
pub use input::{ExecutedSlot, Input, Recovered};
pub use monitor::service::BadService;
pub use monitor::term::longest_term;
pub use outbox::{Effect, Log, Outbox, Released, Report, ViewChangeReason, release};
pub use recovery::transfer::Installed;
pub use replica::Replica;
pub use verdict::{Evidence, Ignored, Verdict};

#[cfg(test)]
mod testing;

//! Limits on members, messages, memory and input.
//!
//! Some limits are part of the protocol. A replica refuses any peer message that exceeds one of
//! them, so all replicas must use the same values. These protocol limits apply to members, windows,
//! chains of headers, transactions, batches, the parts of a transferred state, and the slots that
//! one STATUS reports. Some protocol limits are also upper bounds for the
//! [`Parameters`](crate::Parameters) of a genesis.
//!
//! The limits on the request pool, answers, streams and recent blocks bound the memory of one
//! process.
//!
//! The limits on the execution of transactions are in [`crate::rules`]. This file repeats some
//! execution limits as constants, so that clients can check their input before they sign it.

use std::ops::RangeInclusive;

/// The longest view timeout that a ledger can have, in milliseconds (V6).
pub const MAX_VIEW_TIMEOUT_MS: u64 = 600_000;
/// The maximum number of members in an epoch. The limit lets a set of members fit into a `u128`
/// bitmap. It also bounds the size of view-change messages, which are the largest messages (M4).
pub const MAX_MEMBERS: u16 = 100;
/// The maximum window size L, in slots. This also limits the size of a VIEW-CHANGE, which carries
/// at most one prepared certificate for each slot of the window.
pub const MAX_WINDOW: u64 = 256;
/// The maximum number of parts into which a state is split for transfer (T2).
pub const MAX_STATE_PARTS: usize = 4_096;
/// How many parts of a state a replica may request at the same time during a state transfer (T2).
/// The limit applies to the total over all peers.
pub const MAX_PARALLEL_PARTS: usize = 8;
/// A state is split into parts for transfer. This is the average size of a part, in bytes of keys
/// and values. Parts are larger if the state would need more than [`MAX_STATE_PARTS`] parts of this
/// size (T2).
pub const STATE_PART_BYTES: usize = 64 * 1024;
/// A block without its own certificate is proven by the certificate of a later block (M8). This
/// constant limits the distance between the two blocks, as a multiple of the window size. Normally
/// they are at most one window apart. They can be further apart if a replica catches up by several
/// windows, and no peer has certificates for the blocks that it fetches.
pub const LINK_WINDOWS: u32 = 4;
/// The maximum length of the chain of headers that leads from a block to a later, certified block.
/// Only a ledger with the largest window, `MAX_WINDOW`, can reach this limit.
pub const MAX_LINKS: u64 = LINK_WINDOWS as u64 * MAX_WINDOW;
/// The maximum size of a transaction, including its signature. Four transactions of this size fit
/// into `MAX_BATCH_BYTES`.
pub const MAX_TRANSACTION_BYTES: u32 = 256 * 1024;
/// The maximum number of bytes that length fields add to each transaction in an encoded message.
pub const TRANSACTION_ENCODING_BYTES: usize = 128;
/// The maximum number of transactions in a batch. The limit bounds the work for one proposal.
pub const MAX_BATCH_TRANSACTIONS: u32 = 2_000;
/// The maximum size of a batch. The limit bounds how long one proposal occupies a connection.
pub const MAX_BATCH_BYTES: u32 = 1024 * 1024;
/// The holder of a lease may attach a text that describes the holder. This is the maximum length of
/// that text, in bytes.
pub const MAX_ABOUT_BYTES: usize = 255;
/// The allowed durations of a lease, in milliseconds of ledger time. There is a minimum because a
/// lease must last longer than the difference between the members' clocks.
pub const LEASE_MS: RangeInclusive<u64> = 1_000..=86_400_000;
/// The maximum length of an application's name, in bytes.
pub const MAX_APP_BYTES: usize = 32;
/// The maximum number of operations in a transaction. The limit bounds the execution time.
pub const MAX_OPERATIONS: usize = 1_024;
/// The maximum number of entries in one answer to `list` or to a range read.
pub const MAX_LIST_ENTRIES: usize = 1_000;
/// The limit on the total size of the entries in one answer to `list` or to a range read. The
/// client fetches any remaining entries with another request. The last entry in an answer may take
/// its size over the limit. Even then the answer stays below 4 MiB, the largest message that most
/// gRPC libraries accept.
pub const MAX_PAGE_BYTES: usize = 3 * 1024 * 1024;
/// The maximum number of clients in a genesis. Operators can add any number of clients later.
pub const MAX_GENESIS_CLIENTS: usize = 100_000;
/// The maximum number of operators in a genesis.
pub const MAX_GENESIS_KEYS: usize = 10_000;
/// The maximum size of the encoded changes in a genesis.
pub const MAX_GENESIS_CHANGES_BYTES: usize = 256 * 1024;
/// The maximum length of a ledger, member or client name, in bytes.
pub const MAX_NAME_BYTES: usize = 64;
/// The upper bound for the genesis parameter `session_window`. The limit keeps sessions small: each
/// session stores one bit for every transaction number in its window.
pub const MAX_SESSION_WINDOW: u32 = 1_024;
/// The maximum number of one sender's requests in a gateway's waiting room (C2).
pub const POOL_REQUESTS_PER_SENDER: usize = 1_024;
/// The maximum total size of one sender's requests in a gateway's waiting room. The limit falls as the
/// room fills (C2).
pub const POOL_BYTES_PER_SENDER: usize = 4 * 1024 * 1024;
/// The maximum total size of all requests in the request pool (C2).
pub const POOL_BYTES: usize = 64 * 1024 * 1024;
/// How many requests the request pool holds for any one peer that forwards them. Without this
/// limit, a Byzantine peer could fill the pool and leave no room for the replica's own clients
/// (C2).
pub const POOL_REQUESTS_PER_PEER: usize = 16_384;
/// The maximum number of slots that one STATUS reports on (R1). A sender with more pending slots
/// reports only the lowest ones. It reports higher slots in a later STATUS, after it has executed
/// lower ones.
pub const STATUS_SLOTS: usize = 16;
/// The maximum number of early messages that a replica buffers per peer (R2). A message is early if
/// it is for a view or slot that the replica has not reached yet.
pub const FUTURE_MESSAGES_PER_PEER: usize = 64;
/// The maximum number of blocks in one answer to a FETCH (T).
pub const FETCH_BLOCKS: usize = 32;
/// The maximum total size of the blocks in one answer to a FETCH. The answer has at least one
/// block, even if that block exceeds the limit.
pub const FETCH_BYTES: usize = 2 * 1024 * 1024;
/// How many clients may subscribe to a node's blocks at the same time. The node keeps a few blocks
/// in memory for each subscriber.
pub const SUBSCRIPTIONS: usize = 256;
/// How many transactions a client may have in flight on one `SubmitStream` call.
pub const SUBMITS_IN_FLIGHT: usize = 1_024;
/// How many recent blocks a replica keeps in memory, along with their certificates. The replica
/// uses them to serve receipts and to help peers catch up.
pub const RECENT_BLOCKS: usize = 512;
/// The version of the wire format between replicas. Replicas send it at the start of each
/// connection.
pub const PEER_FORMAT: u32 = 1;
/// The format of the data directories that this program writes. A node converts an older one at its start.
pub const STORE_FORMAT: u32 = 5;

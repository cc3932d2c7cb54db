//! Limits on members, messages, memory and input.
//!
//! A replica refuses a peer's message if the message exceeds a limit on members, windows, header
//! links, transactions, batches, state parts or STATUS slots. So all replicas must have the same
//! values for these protocol limits. Some protocol limits are also upper bounds for the
//! [`Parameters`](crate::Parameters) of a genesis.
//!
//! The limits on the request pool, answers, streams and recent blocks bound the memory of one
//! process.
//!
//! The limits on the execution of transactions are in [`crate::rules`]. This file repeats some
//! execution limits as constants, so that clients can check their input before they sign it.

use crate::rules;
use std::ops::RangeInclusive;

/// The longest view timeout that a ledger can have, in milliseconds (V6).
pub const MAX_VIEW_TIMEOUT_MS: u64 = 600_000;
/// The most members of one epoch. With this limit, a set of members fits into a `u128` as a bitmap.
/// The limit also bounds the largest messages, which are those of a view change (M4).
pub const MAX_MEMBERS: u16 = 100;
/// The most slots of the window L. A VIEW-CHANGE has up to this many prepared certificates.
pub const MAX_WINDOW: u64 = 256;
/// The most parts of a transferred state (T2).
pub const MAX_STATE_PARTS: usize = 4_096;
/// The average size of a part of a transferred state, in bytes of keys and values. If a state is so
/// large that it would have more than [`MAX_STATE_PARTS`] parts, its parts are larger (T2).
pub const STATE_PART_BYTES: usize = 64 * 1024;
/// If a block has no certificate of its own, the certificate of a later block proves it. This
/// constant is the largest distance between the two blocks, in windows (M8). The distance is more
/// than one window only if a replica has fetched several windows of blocks from peers that all
/// lacked the same certificates.
pub const LINK_WINDOWS: u32 = 4;
/// The most headers between a block and the certificate that proves it, in a ledger that has the
/// largest window.
pub const MAX_LINKS: u64 = LINK_WINDOWS as u64 * MAX_WINDOW;
/// The most bytes of one transaction with its signature. A batch of the largest size has room for
/// four such transactions.
pub const MAX_TRANSACTION_BYTES: u32 = 256 * 1024;
/// The encoding of a message adds at most this many bytes to each transaction, for length fields.
pub const TRANSACTION_ENCODING_BYTES: usize = 128;
/// The most transactions of one batch. This bounds the work for one proposal.
pub const MAX_BATCH_TRANSACTIONS: u32 = 2_000;
/// The most bytes of one batch. This bounds the time for which one proposal occupies a connection.
pub const MAX_BATCH_BYTES: u32 = 1024 * 1024;
/// The most bytes of the text in which a lease holder describes itself.
pub const MAX_ABOUT_BYTES: usize = 255;
/// The shortest and the longest duration of a lease, in milliseconds of ledger time. A lease below
/// the minimum could be shorter than the difference between the clocks of the members.
pub const LEASE_MS: RangeInclusive<u64> = 1_000..=86_400_000;
/// The most bytes of an application's name.
pub const MAX_APP_BYTES: usize = 32;
/// The most operations of one transaction. This bounds its execution time.
pub const MAX_OPERATIONS: usize = 1_024;
/// The most entries in one answer to `list` or to a read of a range.
pub const MAX_LIST_ENTRIES: usize = 1_000;
/// The most bytes of entries in one answer to `list` or to a read of a range. If there are more
/// entries, the client asks again for those after the last one. The last entry may take an answer
/// over this limit, but the answer stays below 4 MiB, the largest message that most gRPC libraries
/// accept.
pub const MAX_PAGE_BYTES: usize = 3 * 1024 * 1024;
/// The most clients of one genesis. Operators can add any number of further clients to the state.
pub const MAX_GENESIS_CLIENTS: usize = 100_000;
/// The most operators of one genesis.
pub const MAX_GENESIS_KEYS: usize = 10_000;
/// The most bytes of the name of a ledger, member or client.
pub const MAX_NAME_BYTES: usize = 64;
/// The most numbers in the window of a session. Each session in the state has a bitmap of these
/// numbers.
pub const MAX_SESSION_WINDOW: u32 = 1_024;
/// The most requests of one sender in the request pool, so that no client can fill the pool alone
/// (C2). While several clients send, each may have a quarter of this number.
pub const POOL_REQUESTS_PER_SENDER: usize = 1_024;
/// The most bytes of one sender's requests in the request pool (C2). While several clients send,
/// each may have a quarter of this size.
pub const POOL_BYTES_PER_SENDER: usize = 4 * 1024 * 1024;
/// The most bytes of all requests in the request pool (C2).
pub const POOL_BYTES: usize = 64 * 1024 * 1024;
/// The most requests that the request pool holds from one forwarding peer. With this limit, even a
/// lying peer leaves room for the replica's own clients (C2).
pub const POOL_REQUESTS_PER_PEER: usize = 16_384;
/// The most slots in one STATUS (R1). After the replica has executed some of these slots, a later
/// STATUS has the next ones.
pub const STATUS_SLOTS: usize = 16;
/// A replica buffers messages for views and slots that it has not reached yet. It keeps at most
/// this many of them from each peer (R2).
pub const FUTURE_MESSAGES_PER_PEER: usize = 64;
/// The most blocks in one answer to a FETCH (T).
pub const FETCH_BLOCKS: usize = 32;
/// The most bytes of blocks in one answer to a FETCH. The answer has at least one block, even if
/// that block exceeds the limit.
pub const FETCH_BYTES: usize = 2 * 1024 * 1024;
/// The most clients that subscribe to a node's blocks at the same time. Each subscriber needs
/// memory for a few blocks.
pub const SUBSCRIPTIONS: usize = 256;
/// The most transactions that a client may have in flight on one `SubmitStream` call.
pub const SUBMITS_IN_FLIGHT: usize = 1_024;
/// The number of recent blocks that a replica keeps in memory with their certificates, for receipts
/// and repair.
pub const RECENT_BLOCKS: usize = 512;
/// The version of the genesis format. This version never changes, since it is hashed into the id of
/// every existing ledger.
pub const GENESIS_FORMAT: u32 = 1;
/// The version of the format of messages between replicas. Replicas send this version at the start
/// of each connection.
pub const PEER_FORMAT: u32 = 1;
/// The version of the format of a new data directory. See [`MARKED_STORE_FORMAT`].
pub const STORE_FORMAT: u32 = 1;
/// The version of the format of a data directory with marks. Each mark names a version of the rules
/// that a program must know to open the directory.
pub const MARKED_STORE_FORMAT: u32 = 2;

/// The most bytes of a key.
#[deprecated(note = "use `rules::newest().max_key_bytes`")]
pub const MAX_KEY_BYTES: usize = rules::first().max_key_bytes;
/// The most bytes of a topic's name.
#[deprecated(note = "use `rules::newest().max_topic_bytes`")]
pub const MAX_TOPIC_BYTES: usize = rules::first().max_topic_bytes;
/// The most bytes of a lease's name.
#[deprecated(note = "use `rules::newest().max_lease_name_bytes`")]
pub const MAX_LEASE_BYTES: usize = rules::first().max_lease_name_bytes;
/// The shortest and the longest time after which a key can expire, in milliseconds of ledger time.
#[deprecated(note = "use `rules::newest().expire_ms`")]
pub const EXPIRE_MS: RangeInclusive<u64> =
    *rules::first().expire_ms.start()..=*rules::first().expire_ms.end();
/// The most bytes of a member's address.
#[deprecated(note = "use `rules::newest().max_address_bytes`")]
pub const MAX_ADDRESS_BYTES: usize = rules::first().max_address_bytes;

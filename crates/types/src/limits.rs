//! Limits on members, messages, memory and input.
//!
//! Protocol limits cover members, windows, header links, transactions, batches, state parts and
//! STATUS slots. A replica refuses any peer message that exceeds a protocol limit, so all replicas
//! must use the same values. Some protocol limits are also upper bounds for the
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
/// The maximum number of members in an epoch. The limit lets a set of members fit into a `u128`
/// bitmap. It also bounds the size of view-change messages, which are the largest messages (M4).
pub const MAX_MEMBERS: u16 = 100;
/// The maximum window size L, in slots. A VIEW-CHANGE has up to this many prepared certificates.
pub const MAX_WINDOW: u64 = 256;
/// The maximum number of parts into which a state is split for transfer (T2).
pub const MAX_STATE_PARTS: usize = 4_096;
/// How many parts a replica requests at the same time, from all peers together (T2).
pub const MAX_PARALLEL_PARTS: usize = 8;
/// How many bytes of keys and values a state part holds on average. Parts are larger if the state
/// would need more than [`MAX_STATE_PARTS`] parts of this size (T2).
pub const STATE_PART_BYTES: usize = 64 * 1024;
/// The maximum distance, in windows, between a block and the certificate that proves it (M8). A
/// block without its own certificate relies on a later block's certificate, which is normally at
/// most one window away. The distance can be larger when a replica fetches several windows of
/// blocks, and none of its peers has certificates for those blocks.
pub const LINK_WINDOWS: u32 = 4;
/// The maximum number of headers that link a block to a later certificate. Only a ledger with the
/// largest window, `MAX_WINDOW`, can reach this limit.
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
/// The maximum length of a lease holder's description of itself, in bytes.
pub const MAX_ABOUT_BYTES: usize = 255;
/// The allowed durations of a lease, in milliseconds of ledger time. The minimum keeps a lease from
/// being shorter than the clock skew between members.
pub const LEASE_MS: RangeInclusive<u64> = 1_000..=86_400_000;
/// The maximum length of an application's name, in bytes.
pub const MAX_APP_BYTES: usize = 32;
/// The maximum number of operations in a transaction. The limit bounds the execution time.
pub const MAX_OPERATIONS: usize = 1_024;
/// The maximum number of entries in one answer to `list` or to a range read.
pub const MAX_LIST_ENTRIES: usize = 1_000;
/// The limit on the total size of the entries in one answer to `list` or to a range read. The
/// client fetches any remaining entries with another request. The last entry may push an answer
/// over the limit. Even then the answer stays below 4 MiB, the largest message that most gRPC
/// libraries accept.
pub const MAX_PAGE_BYTES: usize = 3 * 1024 * 1024;
/// The maximum number of clients in a genesis. Operators can add any number of clients later.
pub const MAX_GENESIS_CLIENTS: usize = 100_000;
/// The maximum number of operators in a genesis.
pub const MAX_GENESIS_KEYS: usize = 10_000;
/// The maximum length of a ledger, member or client name, in bytes.
pub const MAX_NAME_BYTES: usize = 64;
/// The upper bound for `session_window`. For each session, the state stores a bitmap with one bit
/// per transaction number in the window.
pub const MAX_SESSION_WINDOW: u32 = 1_024;
/// The maximum number of requests from one sender in the request pool. The limit keeps a single
/// client from filling the pool (C2). While several clients are sending, each gets a quarter of
/// this limit.
pub const POOL_REQUESTS_PER_SENDER: usize = 1_024;
/// The maximum total size of one sender's requests in the request pool (C2). While several clients
/// are sending, each gets a quarter of this limit.
pub const POOL_BYTES_PER_SENDER: usize = 4 * 1024 * 1024;
/// The maximum total size of all requests in the request pool (C2).
pub const POOL_BYTES: usize = 64 * 1024 * 1024;
/// The maximum number of forwarded requests from one peer in the request pool. The limit keeps a
/// Byzantine peer from crowding out the replica's own clients (C2).
pub const POOL_REQUESTS_PER_PEER: usize = 16_384;
/// The maximum number of slots that one STATUS reports on (R1). Further slots appear in a later
/// STATUS, once the sender has executed some of the reported slots.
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
/// The version of the genesis format. This version never changes, since it is hashed into the id of
/// every existing ledger.
pub const GENESIS_FORMAT: u32 = 1;
/// The version of the wire format between replicas. Replicas send it at the start of each
/// connection.
pub const PEER_FORMAT: u32 = 1;
/// The format version of a new data directory. See [`MARKED_STORE_FORMAT`].
pub const STORE_FORMAT: u32 = 1;
/// The format version of a data directory that contains marks. A mark keeps older programs out: it
/// names a rules version, and only a program that supports this version may open the directory.
pub const MARKED_STORE_FORMAT: u32 = 2;
/// The format version of a data directory that stores the state in page files. This format also
/// allows marks (see `MARKED_STORE_FORMAT`). A node migrates its directory to this format at
/// startup.
pub const PAGED_STORE_FORMAT: u32 = 3;

/// The maximum length of a key, in bytes.
#[deprecated(note = "use `rules::newest().max_key_bytes`")]
pub const MAX_KEY_BYTES: usize = rules::first().max_key_bytes;
/// The maximum length of a topic's name, in bytes.
#[deprecated(note = "use `rules::newest().max_topic_bytes`")]
pub const MAX_TOPIC_BYTES: usize = rules::first().max_topic_bytes;
/// The maximum length of a lease's name, in bytes.
#[deprecated(note = "use `rules::newest().max_lease_name_bytes`")]
pub const MAX_LEASE_BYTES: usize = rules::first().max_lease_name_bytes;
/// The allowed range for a key's time to live, in milliseconds of ledger time.
#[deprecated(note = "use `rules::newest().expire_ms`")]
pub const EXPIRE_MS: RangeInclusive<u64> =
    *rules::first().expire_ms.start()..=*rules::first().expire_ms.end();
/// The maximum length of a member's address, in bytes.
#[deprecated(note = "use `rules::newest().max_address_bytes`")]
pub const MAX_ADDRESS_BYTES: usize = rules::first().max_address_bytes;

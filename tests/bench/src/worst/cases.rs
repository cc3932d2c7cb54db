//! The costly blocks, and the states that they need.
//!
//! Keys have three bytes unless their length is the point, so that a block holds as many operations
//! as possible.

use super::ledger::{Call, Calls, Ledger, ledger_id, operator, raise_to, signer};
use quorate_crypto::{Signer, sha256};
use quorate_types::coord::{Code, Output};
use quorate_types::state::KV_ENTRY;
use quorate_types::{
    AccessChange, AccessRequest, NamedKey, Operation, Operations, PublicKey, TransactionResult, access,
    governance, limits, operation, rules,
};
use std::iter::{once, repeat};

pub(super) const HOUR: u64 = 3_600_000;
const LARGE_BYTES: usize = 250_000;
/// The largest values that still share the treatment of small ones: a lookup reads them whole.
const MEDIUM_BYTES: usize = 2_000;
const HOLDER: [u8; 16] = [1; 16];
const CLIENT: PublicKey = PublicKey([1; 32]);

/// The limits on a block, and how many things of each kind the state has.
#[derive(Clone, Copy)]
pub(super) struct Sizes {
    pub(super) block_bytes: usize,
    pub(super) block_transactions: usize,
    /// The number of operations in a full transaction.
    pub(super) operations: usize,
    pub(super) small: u32,
    medium: u32,
    large: u32,
    long_keys: u32,
    /// As many as the writes of one block can review, whatever the scale.
    leases: u32,
    pub(super) clients: u32,
}

impl Sizes {
    pub(super) fn new(scale: u32, shrink: u32) -> Self {
        let scaled = |count: u32| count * scale / shrink;
        Self {
            block_bytes: (limits::MAX_BATCH_BYTES / shrink) as usize,
            block_transactions: (limits::MAX_BATCH_TRANSACTIONS / shrink) as usize,
            operations: limits::MAX_OPERATIONS / shrink as usize,
            small: scaled(300_000),
            medium: scaled(10_000),
            large: scaled(400),
            long_keys: scaled(15_000),
            leases: 300_000 / shrink,
            clients: limits::MAX_BATCH_TRANSACTIONS / shrink,
        }
    }
}

pub(super) fn small(number: u32) -> Vec<u8> {
    number.to_be_bytes()[1..].to_vec()
}

fn unused(number: u32) -> Vec<u8> {
    small(0x80_0000 + number)
}

fn medium(number: u32) -> Vec<u8> {
    small(0xe0_0000 + number)
}

fn large(number: u32) -> Vec<u8> {
    small(0xf0_0000 + number)
}

fn long(number: u32) -> Vec<u8> {
    let mut key = small(0xd0_0000 + number);
    key.resize(rules::newest().max_key_bytes, 0);
    key
}

/// The keys of one `kind` for ever, in an order that jumps around. No key comes again before all
/// `count` have come.
pub(super) fn each(kind: fn(u32) -> Vec<u8>, count: u32) -> impl Iterator<Item = Vec<u8>> + Clone {
    const PRIME: u64 = 15_485_863;
    (0..).map(move |at| kind(u32::try_from(at * PRIME % u64::from(count)).expect("it is below `count`")))
}

pub(super) fn put(key: Vec<u8>) -> Operation {
    put_of(1)(key)
}

pub(super) fn put_of(bytes: usize) -> impl Fn(Vec<u8>) -> Operation {
    move |key| Operation::Put { key, value: vec![7; bytes] }
}

pub(super) fn get(key: Vec<u8>) -> Operation {
    Operation::Get { key }
}

pub(super) fn delete(key: Vec<u8>) -> Operation {
    Operation::Delete { key }
}

fn expire(lasts_ms: u64) -> impl Fn(Vec<u8>) -> Operation {
    move |key| Operation::Expire { key, lasts_ms }
}

fn acquire(name: Vec<u8>) -> Operation {
    Operation::Acquire { name, holder: HOLDER, lasts_ms: 10 * HOUR, about: Vec::new() }
}

fn release(name: Vec<u8>) -> Operation {
    Operation::Release { name, holder: HOLDER }
}

fn call(operations: Vec<Operation>) -> Call {
    Call { sender: CLIENT, app: operation::APP, payload: Operations(operations).to_payload() }
}

pub(super) fn govern(sender: PublicKey, payload: Vec<u8>) -> Call {
    Call { sender, app: governance::APP, payload }
}

pub(super) fn groups<T>(size: usize, mut items: impl Iterator<Item = T>) -> impl Iterator<Item = Vec<T>> {
    std::iter::from_fn(move || {
        Some(Vec::from_iter(items.by_ref().take(size))).filter(|some| !some.is_empty())
    })
}

/// Transactions of `size` operations each.
pub(super) fn by(size: usize, operations: impl Iterator<Item = Operation> + 'static) -> Calls {
    Box::new(groups(size, operations).map(call))
}

/// Transactions that fail after `size` operations.
pub(super) fn failing(size: usize, operations: impl Iterator<Item = Operation> + 'static) -> Calls {
    let fail = || Operation::Guard { name: Vec::new(), fence: 0 };
    Box::new(groups(size, operations).map(move |some| call(some.into_iter().chain([fail()]).collect())))
}

fn add_clients(sizes: &Sizes, numbers: std::ops::Range<u32>) -> Calls {
    let add = |number| {
        AccessChange::AddClient(NamedKey {
            name: format!("c{number:x}"),
            key: signer("client", number).public_key(),
        })
    };
    let propose = |changes| govern(operator().public_key(), AccessRequest::Propose { changes }.to_payload());
    Box::new(groups(sizes.operations, numbers.map(add)).map(propose))
}

/// What the state holds. Each stage adds to the one before it in its line.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// Values of three sizes, and registered clients, under the newest rules.
    Values,
    /// Leases that end after ten hours.
    Leases,
    /// The large values expire after two hours, and as many small ones as a block can sweep after
    /// four.
    Lifetimes,
    /// Keys of the greatest length, which expire after one hour, and leases with the longest names.
    LongKeys,
    /// Clients with the most roles and grants, and with budgets.
    Roles,
    /// Hostile contracts, one of them with keys and values of several sizes.
    Contracts,
    /// Keys and leases of `coord`, in all shapes.
    Coord,
    /// Like `Roles`, with grants in `coord`.
    CoordRoles,
}

impl Stage {
    /// The stages that build on each other: those of `kv`, of `coord`, and of contracts.
    pub(super) const LINES: [&[Self]; 3] = [
        &[Self::Values, Self::Leases, Self::Lifetimes, Self::LongKeys, Self::Roles],
        &[Self::Values, Self::Coord, Self::CoordRoles],
        &[Self::Values, Self::Contracts],
    ];

    pub(super) fn build(self, ledger: &mut Ledger, s: &Sizes, token: Option<&[u8]>) -> Result<(), String> {
        match self {
            Self::Values => {
                for version in rules::FIRST + 1..=rules::NEWEST {
                    ledger.fill(Box::new(once(govern(CLIENT, raise_to(version).to_payload()))))?;
                }
                ledger.fill(add_clients(s, 0..s.clients))?;
                ledger.fill(by(s.operations, (0..s.small).map(small).map(put)))?;
                ledger.fill(by(100, (0..s.medium).map(medium).map(put_of(MEDIUM_BYTES))))?;
                return ledger.fill(by(1, (0..s.large).map(large).map(put_of(LARGE_BYTES))));
            }
            Self::Leases => ledger.fill(by(s.operations, (0..s.leases).map(small).map(acquire)))?,
            Self::Lifetimes => {
                // One block may rewrite only so many of them.
                for some in groups(200, (0..s.large).map(large).map(expire(2 * HOUR))) {
                    ledger.fill(by(s.operations, some.into_iter()))?;
                }
                ledger.fill(by(
                    s.operations,
                    each(small, s.small).take(s.leases as usize / 2).map(expire(4 * HOUR)),
                ))?;
            }
            Self::LongKeys => {
                let both = |key: Vec<u8>| [put(key.clone()), expire(HOUR)(key)];
                ledger.fill(by(100, (0..s.long_keys).map(long).flat_map(both)))?;
                let name = |number| {
                    let mut name = [small(0), small(number)].concat();
                    name.resize(rules::newest().max_lease_name_bytes, 0);
                    name
                };
                let names = (0..s.leases.min(2 * s.long_keys)).map(name);
                ledger.fill(by(s.operations / 2, names.map(acquire)))?;
            }
            Self::Roles => return super::roles::build(ledger, s, operation::APP, KV_ENTRY),
            Self::Contracts => return super::contracts::build(ledger, s, token),
            Self::Coord => return super::coord::build(ledger, s),
            Self::CoordRoles => return super::coord::build_roles(ledger, s),
        }
        // Writes review the leases until they reach the last one. The next block then begins with
        // the first, and has all of them before it.
        while ledger.is_reviewing_leases()? {
            ledger.fill(by(s.operations, std::iter::repeat_n(put(unused(0)), 10 * s.operations)))?;
        }
        Ok(())
    }
}

/// How the transactions of a block are meant to end. If they end otherwise, the block does not
/// measure what its name says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    AllCommit,
    AllFail,
    /// All fail with one of these outputs.
    AllFailWith(&'static [&'static str]),
    /// The first commits. Later ones may fail.
    FirstCommits,
    /// All are bundles of `coord` whose requests all take effect.
    AllDone,
}

impl Ending {
    pub(super) fn check(self, results: &[TransactionResult]) -> Result<(), String> {
        let fits = |at: usize, result: &TransactionResult| match result {
            TransactionResult::Committed { output } if self == Self::AllDone => Output::from_bytes(output)
                .is_ok_and(|output| output.outcomes.iter().all(|outcome| outcome.code == Code::Done)),
            TransactionResult::Committed { .. } => !matches!(self, Self::AllFail | Self::AllFailWith(_)),
            TransactionResult::Failed { output, .. } => match self {
                Self::AllFailWith(texts) => texts.iter().any(|text| text.as_bytes() == output),
                _ => self == Self::AllFail || (self == Self::FirstCommits && at > 0),
            },
            TransactionResult::Void { .. } => false,
        };
        match results.iter().enumerate().find(|(at, result)| !fits(*at, result)) {
            Some((at, result)) => {
                Err(format!("expected {self:?}, but transaction {at} ended as {result:.80?}"))
            }
            None => Ok(()),
        }
    }
}

pub(super) struct Case {
    pub(super) name: &'static str,
    pub(super) stage: Stage,
    /// The time of the block, after the genesis.
    pub(super) after_ms: u64,
    pub(super) ending: Ending,
    /// More transactions than fit into the block.
    pub(super) calls: fn(&Sizes) -> Calls,
}

pub(super) const fn case(name: &'static str, calls: fn(&Sizes) -> Calls) -> Case {
    Case { name, stage: Stage::Values, after_ms: 1, ending: Ending::AllCommit, calls }
}

impl Case {
    pub(super) const fn on(self, stage: Stage) -> Self {
        Self { stage, ..self }
    }

    pub(super) const fn after_hours(self, hours: u64) -> Self {
        Self { after_ms: hours * HOUR, ..self }
    }

    pub(super) const fn ends(self, ending: Ending) -> Self {
        Self { ending, ..self }
    }

    pub(super) const fn fails(self) -> Self {
        self.ends(Ending::AllFail)
    }
}

fn small_puts(s: &Sizes) -> Calls {
    by(s.operations, each(small, s.small).map(put))
}

/// As many writes as a block can hold. Each reviews two leases and one lifetime.
pub(super) fn shortest_puts(s: &Sizes) -> Calls {
    by(s.operations, repeat(Vec::new()).map(put_of(0)))
}

/// The first case is the plain block.
pub(super) const CASES: &[Case] = &[
    case("plain: small puts", small_puts),
    case("puts of new keys", |s| by(s.operations, each(unused, 1 << 20).map(put))),
    case("one put from each of many senders", |s| {
        let sender = |call: Call| Call { sender: PublicKey(sha256(&call.payload).0), ..call };
        Box::new(by(1, each(small, s.small).map(put_of(128))).map(sender))
    }),
    case("puts of large values", |s| by(1, each(large, s.large).map(put_of(LARGE_BYTES)))),
    case("puts of long keys", |_| by(100, each(long, 1 << 20).map(put))),
    case("small puts over large values", |s| by(s.operations, each(large, s.large).map(put))),
    case("gets of small values", |s| by(s.operations / 2, each(small, s.small).map(get))),
    case("gets of absent keys", |s| by(s.operations, each(unused, 1 << 20).map(get))),
    case("gets of large values", |s| by(1, each(large, s.large).map(get))).ends(Ending::FirstCommits),
    case("gets with the most output", |s| {
        let shared = by(1, each(large, s.large).map(get)).take(s.block_transactions / 60);
        Box::new(shared.chain(by(5, each(medium, s.medium).map(get))))
    }),
    case("failing gets of large values", |s| failing(1, each(large, s.large).map(get))).fails(),
    case("failing gets of 2 KB values", |s| failing(120, each(medium, s.medium).map(get))).fails(),
    case("deletes of small values", |s| by(s.operations, each(small, s.small).map(delete))),
    case("deletes of absent keys", |s| by(s.operations, each(unused, 1 << 20).map(delete))),
    case("deletes of 2 KB values", |s| by(s.operations, each(medium, s.medium).map(delete))),
    case("deletes of large values", |s| by(s.operations, each(large, s.large).map(delete))),
    case("failing deletes of large values", |s| failing(s.operations - 1, each(large, s.large).map(delete)))
        .fails(),
    case("compare-and-set of small values", |s| {
        let set = |key| Operation::Cas { key, expected: Some(vec![7]), value: vec![7] };
        by(s.operations, each(small, s.small).map(set))
    }),
    case("failing compare-and-set of large values", |s| {
        by(1, each(large, s.large).map(|key| Operation::Cas { key, expected: Some(vec![]), value: vec![] }))
    })
    .fails(),
    case("failing put-if-absent of large values", |s| {
        by(1, each(large, s.large).map(|key| Operation::PutIfAbsent { key, value: vec![] }))
    })
    .fails(),
    case("expire of small values", |s| by(s.operations, each(small, s.small).map(expire(HOUR)))),
    case("expire of one large value", |s| by(s.operations / 4, repeat(large(0)).map(expire(HOUR))))
        .ends(Ending::FirstCommits),
    case("expire of 2 KB values", |s| by(s.operations, each(medium, s.medium).map(expire(HOUR))))
        .ends(Ending::FirstCommits),
    case("expire of many large values", |s| by(s.operations / 4, each(large, s.large).map(expire(HOUR))))
        .ends(Ending::FirstCommits),
    case("expire with the most bytes", |s| {
        let shared = by(s.operations / 4, each(large, s.large).map(expire(HOUR))).take(1);
        Box::new(shared.chain(by(5, each(medium, s.medium).map(expire(HOUR)))))
    }),
    case("failing expire of large values", |s| {
        failing(s.operations - 1, each(large, s.large).map(expire(HOUR)))
    })
    .fails(),
    case("appends to many topics", |s| {
        by(s.operations, each(small, 1 << 20).map(|topic| Operation::Append { topic, entry: vec![] }))
    }),
    case("appends to one topic", |s| {
        by(s.operations, repeat(Operation::Append { topic: vec![], entry: vec![] }))
    }),
    case("new clients", |s| add_clients(s, s.clients..u32::MAX)),
    case("new keys for clients", |s| {
        let ledger = ledger_id();
        Box::new((0..s.clients).map(move |number| {
            let (old, new) = (signer("client", number).public_key(), signer("next", number));
            let proof = new.sign(&access::rotation_bytes(&ledger, &old, &new.public_key()));
            govern(old, AccessRequest::Rotate { new: new.public_key(), proof, at_once: false }.to_payload())
        }))
    }),
    case("raises whose last signature is wrong", |_| {
        let mut asked = raise_to(rules::NEWEST + 1);
        asked.declarations[0].signature = asked.approvals[0].signature;
        asked.declarations.reverse();
        Box::new(repeat(asked.to_payload()).map(|payload| govern(CLIENT, payload)))
    })
    .fails(),
    case("new leases", |s| by(s.operations / 8, each(unused, 1 << 20).map(acquire))).on(Stage::Leases),
    case("releases", |s| by(s.operations, each(small, s.leases).map(release))).on(Stage::Leases),
    case("failing questions for leases", |s| {
        failing(s.operations / 8, each(small, s.leases).map(|name| Operation::Holds { name }))
    })
    .on(Stage::Leases)
    .fails(),
    case("releases, then failing puts", |s| {
        let releases = by(s.operations, (0..s.leases / 12).map(small).map(release));
        Box::new(releases.chain(failing(s.operations / 32 + 1, each(small, s.small).map(put))))
    })
    .on(Stage::Leases)
    .ends(Ending::FirstCommits),
    case("puts that review leases", shortest_puts).on(Stage::Leases),
    case("puts that sweep ended leases", shortest_puts).on(Stage::Leases).after_hours(11),
    case("failing puts that sweep", |s| failing(s.operations - 1, repeat(Vec::new()).map(put_of(0))))
        .on(Stage::Lifetimes)
        .after_hours(11)
        .fails(),
    case("puts that sweep large values", shortest_puts).on(Stage::Lifetimes).after_hours(3),
    case("puts that sweep values and leases", shortest_puts).on(Stage::Lifetimes).after_hours(11),
    case("puts that sweep long keys and long leases", shortest_puts).on(Stage::LongKeys).after_hours(11),
];

//! The costly blocks of `coord`, and the state that they need.
//!
//! Each bundle has the greatest length, and as much work as that length pays for. Keys, values and
//! notes are either as short as possible, or as long as one unit of work allows.

use super::cases::{Case, Ending, Sizes, Stage, case, each, groups, small};
use super::ledger::{Call, Calls, Ledger};
use super::roles::{self, COMMON, client, held_roles, limits, propose};
use quorate_crypto::sha256;
use quorate_types::PublicKey;
use quorate_types::coord::{
    self, APP, Compare, ENTRY, LeaseGrant, LeaseId, MAX_REQUESTS, Op, Put, RULES, Relation, Request, Staged,
    Target, Txn, WIDER_RULES, encode_requests,
};
use quorate_types::roles::{Grant, KeyRange, LedgerChange, Rights};
use std::iter::{once, repeat};

/// A leaf weighs one more unit for each full run of this many bytes.
const UNIT_BYTES: usize = 512;
/// What fits into a leaf of one unit, beside a short key and the numbers.
const FILLING: usize = UNIT_BYTES - 40;
/// The keys of a [`Kind`] are spread over this many leases. Together they outweigh a block.
const LEASES: u32 = 34;
/// The units that it takes for a key of any [`Kind`] to join or leave a lease.
const LISTING: usize = 1;
/// A bundle is this much shorter than a quarter of a block, to leave room for its transaction.
const ENVELOPE_BYTES: usize = 256;
/// The length of an empty txn.
const TXN_BYTES: usize = 13;

/// Keys of one shape. Runs of neighbours share a lease, if the kind has an ending.
#[derive(Clone, Copy)]
struct Kind {
    first: u32,
    key_bytes: usize,
    value_bytes: usize,
    ending: Option<coord::Ending>,
    /// Whether the cases only read the values, which costs less.
    is_only_read: bool,
}

const LEASED: Kind = Kind {
    first: 0x90_0000,
    key_bytes: 3,
    value_bytes: 0,
    ending: Some(coord::Ending::Delete),
    is_only_read: false,
};
const MEDIUM: Kind =
    Kind { first: 0xa0_0000, value_bytes: FILLING, ending: Some(coord::Ending::Detach), ..LEASED };
const LONG: Kind = Kind { first: 0xb0_0000, key_bytes: FILLING, value_bytes: 0, ..MEDIUM };
const LONG_UNLEASED: Kind = Kind { first: 0xc0_0000, ending: None, ..LONG };
const LARGE: Kind = Kind { first: 0xf0_0000, value_bytes: 250_000, ..MEDIUM };
const MEDIUM_READ: Kind =
    Kind { first: 0xd0_0000, value_bytes: 4 * FILLING, ending: None, is_only_read: true, ..LEASED };
const LARGE_READ: Kind = Kind { first: 0xe0_0000, value_bytes: 250_000, ..MEDIUM_READ };

/// The lease with the one piece that all split values consist of, and the first key of those.
const STAGING: LeaseId = 4 << 32;
const SPLIT: u32 = 0xf8_0000;
static PIECE: [u8; RULES.max_piece_bytes] = [7; RULES.max_piece_bytes];
/// With this many pieces, three values use up the units of a bundle.
const PIECES: usize = 21;
/// The units that it takes to read a split value.
const SPLIT_WEIGHT: usize = 1 + PIECES * RULES.max_piece_bytes / WIDER_RULES.read_discount / UNIT_BYTES;

/// The first ids of leases without keys: plain ones, those with a note, and unused ones.
const EMPTY: LeaseId = 1 << 32;
const NOTED: LeaseId = 2 << 32;
const UNUSED: LeaseId = 3 << 32;

impl Kind {
    /// The units that it takes to look up one key.
    const fn weight(self) -> usize {
        let discount = if self.is_only_read { WIDER_RULES.read_discount } else { 1 };
        1 + (1 + self.key_bytes + (32 + self.value_bytes) / discount) / UNIT_BYTES
    }

    /// The units that it takes to delete or detach one key.
    fn removal(self) -> usize {
        self.weight() + self.ending.map_or(0, |_| LISTING)
    }

    fn per_lease(self, s: &Sizes) -> u32 {
        // Four runs fit into a bundle.
        u32::try_from(s.block_bytes / 520 / self.removal()).expect("a block is small").max(1)
    }

    fn count(self, s: &Sizes) -> u32 {
        LEASES * self.per_lease(s)
    }

    fn key(self, number: u32) -> Vec<u8> {
        let mut key = small(self.first + number);
        key.resize(self.key_bytes, 0);
        key
    }

    fn lease(self, run: u32) -> LeaseId {
        self.ending.map_or(0, |_| (self.first + run % LEASES).into())
    }

    fn numbers(self, s: &Sizes) -> impl Iterator<Item = u32> + use<> {
        shuffled(self.count(s))
    }

    /// The keys of each lease, with the units that it takes to step over them at `units_each`.
    fn runs(self, s: &Sizes, units_each: usize) -> impl Iterator<Item = (KeyRange, usize)> + use<> {
        let length = self.per_lease(s);
        let bound = move |run| small(self.first + run * length);
        let units = 1 + length as usize * units_each;
        (0..LEASES).map(move |run| (KeyRange { from: bound(run), to: Some(bound(run + 1)) }, units))
    }

    fn removals(self, s: &Sizes) -> impl Iterator<Item = (KeyRange, usize)> + use<> {
        self.runs(s, self.removal())
    }

    fn build(self, ledger: &mut Ledger, s: &Sizes) -> Result<(), String> {
        if let Some(ending) = self.ending {
            let leases = (0..LEASES).map(move |run| grant(self.lease(run), ending, 0));
            ledger.fill_as(Ending::AllDone, requests(s, leases))?;
        }
        let length = self.per_lease(s);
        let puts = (0..self.count(s)).map(move |number| {
            let (op, units) =
                put(self.key(number), Some(vec![7; self.value_bytes]), Some(self.lease(number / length)));
            (op, units + LISTING)
        });
        ledger.fill_as(Ending::AllDone, txns(s, puts))
    }
}

/// The numbers below `count` for ever, in the order of [`each`].
fn shuffled(count: u32) -> impl Iterator<Item = u32> {
    each(small, count).map(|key| u32::from_be_bytes([0, key[0], key[1], key[2]]))
}

/// How many small keys have no lease. More would not fit into `coord`.
fn unleased(s: &Sizes) -> u32 {
    s.small.min(3_000_000)
}

fn put(key: Vec<u8>, value: Option<Vec<u8>>, lease: Option<LeaseId>) -> (Op, usize) {
    (Op::Put(Put { key, value, lease }), 1)
}

fn grant(id: LeaseId, ending: coord::Ending, note_bytes: usize) -> (Request, usize) {
    let note = vec![7; note_bytes];
    (Request::Grant(LeaseGrant { id, ttl_s: 60, scope: KeyRange::ALL, ending, note }), 1)
}

/// A comparison that holds for all keys, and for none.
fn compare((range, units): (KeyRange, usize)) -> (Compare, usize) {
    (Compare { range, relation: Relation::Greater, target: Target::Version(-1) }, units)
}

fn call(requests: &[Request], units: usize) -> Call {
    let payload = encode_requests(requests, units * bytes_per_unit());
    Call { sender: client(0), app: APP, payload }
}

fn bytes_per_unit() -> usize {
    usize::try_from(RULES.bytes_per_unit).expect("it is small")
}

/// Fills bundles with at most `most` of `items` each, which come with their units. `join` makes
/// requests of them. Each bundle pays `spare` units more.
fn bundles<T: Clone + 'static>(
    s: &Sizes,
    (most, spare): (usize, usize),
    items: impl Iterator<Item = (T, usize)> + 'static,
    join: fn(Vec<T>) -> Vec<Request>,
) -> Calls {
    let length = move |items| join(items).iter().map(|request| request.to_bytes().len()).sum::<usize>();
    let (room, mut items) = (s.block_bytes / 4 - ENVELOPE_BYTES, items.peekable());
    Box::new(std::iter::from_fn(move || {
        let (mut taken, mut bytes, mut units) = (Vec::new(), 0, spare);
        while let Some((item, weight)) = items.peek().filter(|_| taken.len() < most) {
            bytes += length(vec![item.clone(); 2]) - length(vec![item.clone()]);
            let lists = TXN_BYTES * (2 + taken.len() / RULES.max_list);
            if !taken.is_empty() && (bytes + lists).max((units + weight) * bytes_per_unit()) > room {
                break;
            }
            units += weight;
            taken.extend(items.next().map(|(item, _)| item));
        }
        (!taken.is_empty()).then(|| call(&join(taken), units))
    }))
}

fn requests(s: &Sizes, requests: impl Iterator<Item = (Request, usize)> + 'static) -> Calls {
    bundles(s, (MAX_REQUESTS, 0), requests, |requests| requests)
}

/// The limits of a bundle that is one txn with a level of nested ones. It pays for each lease only once.
const ONE_TXN: (usize, usize) = (RULES.max_list * RULES.max_list, LEASES as usize);

fn nested<T>(items: Vec<T>, nest: fn(Vec<T>) -> Txn) -> Vec<Request> {
    let success = groups(RULES.max_list, items.into_iter()).map(nest).map(Op::Txn).collect();
    vec![Request::Txn(Txn { success, ..Txn::default() })]
}

fn txns(s: &Sizes, ops: impl Iterator<Item = (Op, usize)> + 'static) -> Calls {
    bundles(s, ONE_TXN, ops, |ops| nested(ops, |success| Txn { success, ..Txn::default() }))
}

/// Operations in a branch that does not run. They weigh nothing, but need rights.
fn untaken(s: &Sizes, ops: impl Iterator<Item = Op> + 'static) -> Calls {
    let ops = ops.map(|op| (op, 0));
    bundles(s, ONE_TXN, ops, |ops| nested(ops, |failure| Txn { failure, ..Txn::default() }))
}

fn comparisons(s: &Sizes, ranges: impl Iterator<Item = (KeyRange, usize)> + 'static) -> Calls {
    let all = ranges.map(compare);
    bundles(s, ONE_TXN, all, |all| nested(all, |compare| Txn { compare, ..Txn::default() }))
}

fn deletes(s: &Sizes, ranges: impl Iterator<Item = (KeyRange, usize)> + 'static) -> Calls {
    txns(s, ranges.map(|(range, units)| (Op::Delete(range), units)))
}

/// Deletes that do all their work, and are then refused.
fn failing_deletes(s: &Sizes, ranges: impl Iterator<Item = (KeyRange, usize)> + 'static) -> Calls {
    bundles(s, ONE_TXN, ranges.map(|(range, units)| (Op::Delete(range), units)), |mut ops| {
        ops.push(Op::CheckRevision(i64::MAX));
        nested(ops, |success| Txn { success, ..Txn::default() })
    })
}

/// The keys of enough split values to outweigh a block.
fn split_keys(s: &Sizes, first: u32) -> impl Iterator<Item = Vec<u8>> + use<> {
    (first..).map(small).take(1 + s.block_bytes / bytes_per_unit() / SPLIT_WEIGHT)
}

fn split_ranges(s: &Sizes) -> impl Iterator<Item = (KeyRange, usize)> + use<> {
    split_keys(s, SPLIT).map(|key| (KeyRange::key(&key), SPLIT_WEIGHT))
}

fn staged_puts(s: &Sizes, first: u32) -> Calls {
    let (pieces, units) = (vec![sha256(&PIECE).0; PIECES], 1 + PIECES * (1 + PIECE.len() / UNIT_BYTES));
    let put = move |key| Staged { key, staged_under: STAGING, pieces: pieces.clone(), lease: Some(0) };
    txns(s, split_keys(s, first).map(move |key| (Op::PutStaged(put(key)), units)))
}

fn rewrites(s: &Sizes, kind: Kind) -> Calls {
    txns(s, kind.numbers(s).map(move |number| (put(kind.key(number), None, None).0, kind.weight())))
}

fn moves(s: &Sizes, kind: Kind) -> Calls {
    let length = kind.per_lease(s);
    let op = move |at| put(kind.key(at), None, Some(kind.lease(at / length + 1))).0;
    txns(s, kind.numbers(s).map(move |at| (op(at), kind.weight() + 2 * LISTING)))
}

fn revokes(s: &Sizes, kind: Kind) -> Calls {
    let revoke = move |(run, (_, units))| (Request::Revoke { id: kind.lease(run), serial: None }, units + 1);
    requests(s, (0..).zip(kind.removals(s)).map(revoke))
}

/// One request for each of the leases without keys that begin at `first`.
fn for_leases(s: &Sizes, first: LeaseId, request: fn(LeaseId) -> Request) -> Calls {
    let ids = LEASED.numbers(s).map(move |number| first + LeaseId::from(number));
    let weigh = |request| if matches!(request, Request::Revoke { .. }) { (request, 2) } else { (request, 1) };
    requests(s, ids.map(request).map(weigh))
}

fn skips(s: &Sizes) -> Calls {
    requests(s, repeat((Request::Skip, 1)))
}

/// Empty ranges among the keys from `first` on. Each takes a search.
fn gaps(first: u32, count: u32) -> impl Iterator<Item = (KeyRange, usize)> {
    let gap = move |number| KeyRange { from: small(first + number), to: Some(small(first + number)) };
    shuffled(count).map(move |number| (gap(number), 1))
}

pub(super) fn build(ledger: &mut Ledger, s: &Sizes) -> Result<(), String> {
    ledger.fill(propose(1, once(LedgerChange::AddApplication(APP.to_owned()))))?;
    ledger.fill(propose(1, once(LedgerChange::UpgradeApplication(APP.to_owned()))))?;
    let piece = (Request::Stage { lease: STAGING, bytes: PIECE.to_vec() }, 2);
    ledger.fill_as(
        Ending::AllDone,
        requests(s, [grant(STAGING, coord::Ending::Delete, 0), piece].into_iter()),
    )?;
    ledger.fill_as(Ending::AllDone, staged_puts(s, SPLIT))?;
    let puts = (0..unleased(s)).map(|number| put(small(number), Some(vec![7]), Some(0)));
    ledger.fill_as(Ending::AllDone, txns(s, puts))?;
    for kind in [LEASED, MEDIUM, LONG, LONG_UNLEASED, LARGE, MEDIUM_READ, LARGE_READ] {
        kind.build(ledger, s)?;
    }
    for (first, note_bytes) in [(EMPTY, 0), (NOTED, FILLING)] {
        let ids = (0..LEASED.count(s)).map(move |number| first + LeaseId::from(number));
        let grants = ids.map(move |id| grant(id, coord::Ending::Delete, note_bytes));
        ledger.fill_as(Ending::AllDone, requests(s, grants))?;
    }
    Ok(())
}

/// The grants of the first client lie among the users' keys. Those of the second lie before them all,
/// so that only its last role lets it write anything.
pub(super) fn build_roles(ledger: &mut Ledger, s: &Sizes) -> Result<(), String> {
    roles::build(ledger, s, APP, ENTRY)?;
    let other = |role: &str| format!("x{}", &role[1..]);
    let grants = move |role: String| {
        (0..limits().max_grants).map(move |at| {
            let range = KeyRange::key(&at.to_be_bytes()).behind(0);
            let grant = Grant { app: Some(APP.to_owned()), range, rights: Rights::ReadWrite };
            LedgerChange::AddGrant { role: other(&role), grant }
        })
    };
    ledger.fill(propose(s.operations, held_roles().flat_map(grants)))?;
    let (client, last) = (client(1), "y".to_owned());
    let all = held_roles().chain([roles::role(limits().max_roles_each)]);
    ledger.fill(propose(s.operations, all.map(move |role| LedgerChange::TakeRole { role, client })))?;
    let everything = LedgerChange::AddGrant { role: last.clone(), grant: Grant::EVERYTHING };
    let others = held_roles().map(move |role| other(&role)).chain([last]);
    let give = others.map(move |role| LedgerChange::GiveRole { role, client });
    ledger.fill(propose(s.operations, once(everything).chain(give)))
}

const fn of_coord(name: &'static str, calls: fn(&Sizes) -> Calls) -> Case {
    case(name, calls).on(Stage::Coord).ends(Ending::AllDone)
}

const fn with_roles(name: &'static str, calls: fn(&Sizes) -> Calls) -> Case {
    of_coord(name, calls).on(Stage::CoordRoles)
}

pub(super) const CASES: &[Case] = &[
    of_coord("coord: shortest puts", |s| txns(s, each(small, unleased(s)).map(|key| put(key, None, None)))),
    of_coord("coord: puts of new keys", |s| {
        txns(s, shuffled(1 << 20).map(|number| put(small(0x80_0000 + number), Some(Vec::new()), Some(0))))
    }),
    of_coord("coord: a request for each put", |s| {
        let puts = each(small, unleased(s)).map(|key| put(key, None, None));
        requests(s, puts.map(|(op, units)| (op.into(), units)))
    }),
    of_coord("coord: one put from each of many senders", |s| {
        Box::new(each(small, unleased(s)).map(|key| {
            let sender = PublicKey(sha256(&key).0);
            Call { sender, ..call(&[put(key, Some(vec![7; 128]), Some(0)).0.into()], 1) }
        }))
    }),
    of_coord("coord: puts that move keys to other leases", |s| moves(s, LEASED)),
    of_coord("coord: puts that keep medium values", |s| rewrites(s, MEDIUM)),
    of_coord("coord: puts that move medium values to other leases", |s| moves(s, MEDIUM)),
    of_coord("coord: puts that keep large values", |s| rewrites(s, LARGE)),
    of_coord("coord: deletes of single keys with leases", |s| {
        deletes(s, LEASED.numbers(s).map(|number| (KeyRange::key(&LEASED.key(number)), LEASED.removal())))
    }),
    of_coord("coord: deletes of ranges of keys with leases", |s| deletes(s, LEASED.removals(s))),
    of_coord("coord: deletes of ranges of medium values", |s| deletes(s, MEDIUM_READ.removals(s))),
    of_coord("coord: deletes of ranges of long keys", |s| deletes(s, LONG.removals(s))),
    of_coord("coord: deletes of ranges of long keys without leases", |s| {
        deletes(s, LONG_UNLEASED.removals(s))
    }),
    of_coord("coord: deletes of ranges of large values", |s| deletes(s, LARGE_READ.removals(s))),
    of_coord("coord: deletes of split values", |s| deletes(s, split_ranges(s))),
    of_coord("coord: deletes of medium values that then fail", |s| {
        failing_deletes(s, MEDIUM_READ.removals(s))
    })
    .ends(Ending::AllCommit),
    of_coord("coord: deletes of large values that then fail", |s| failing_deletes(s, LARGE_READ.removals(s)))
        .ends(Ending::AllCommit),
    of_coord("coord: deletes of split values that then fail", |s| failing_deletes(s, split_ranges(s)))
        .ends(Ending::AllCommit),
    of_coord("coord: puts of split values", |s| staged_puts(s, SPLIT + 0x1_0000)),
    of_coord("coord: shortest pieces", |s| {
        let stage = |number: u32| Request::Stage {
            lease: EMPTY + LeaseId::from(number % LEASES),
            bytes: small(number),
        };
        requests(s, (0..).map(move |number| (stage(number), 2)))
    }),
    of_coord("coord: deletes of empty ranges among long keys", |s| {
        deletes(s, gaps(LONG.first, LONG.count(s)))
    }),
    of_coord("coord: deletes that overlap", |s| {
        let and_again = |(first, again)| once(first).chain(std::iter::repeat_n(again, 3));
        deletes(s, LEASED.removals(s).zip(LEASED.runs(s, LEASED.weight())).flat_map(and_again))
    }),
    of_coord("coord: searches among keys that the block has deleted", |s| {
        let deleted = 8 * LEASED.per_lease(s);
        Box::new(deletes(s, LEASED.removals(s).take(8)).chain(deletes(s, gaps(LEASED.first, deleted))))
    }),
    of_coord("coord: comparisons of single medium values", |s| {
        comparisons(s, MEDIUM_READ.numbers(s).map(|number| (KeyRange::key(&MEDIUM_READ.key(number)), 1)))
    }),
    of_coord("coord: comparisons of ranges of long keys", |s| comparisons(s, LONG.runs(s, LONG.weight()))),
    of_coord("coord: comparisons of ranges of large values", |s| {
        comparisons(s, LARGE_READ.runs(s, LARGE_READ.weight()))
    }),
    of_coord("coord: deepest nesting", |s| {
        let deep = (1..RULES.max_depth)
            .fold(Txn::default(), |inner, _| Txn { success: vec![Op::Txn(inner)], ..Txn::default() });
        requests(s, repeat((Request::Txn(deep), 0)))
    }),
    of_coord("coord: grants", |s| for_leases(s, UNUSED, |id| grant(id, coord::Ending::Delete, 0).0)),
    of_coord("coord: renewals", |s| for_leases(s, EMPTY, Request::Renew)),
    of_coord("coord: renewals of leases with notes", |s| for_leases(s, NOTED, Request::Renew)),
    of_coord("coord: revocations of leases with notes", |s| {
        for_leases(s, NOTED, |id| Request::Revoke { id, serial: None })
    }),
    of_coord("coord: revocations that delete keys", |s| revokes(s, LEASED)),
    of_coord("coord: revocations that detach medium values", |s| revokes(s, MEDIUM)),
    of_coord("coord: revocations that detach long keys", |s| revokes(s, LONG)),
    of_coord("coord: revocations that detach large values", |s| revokes(s, LARGE)),
    of_coord("coord: skips", skips),
    with_roles("coord with roles: shortest deletes that do not run", |s| {
        untaken(s, repeat(Op::Delete(KeyRange::ALL)))
    }),
    with_roles("coord with roles: puts with a common prefix that do not run", |s| {
        untaken(s, (0..=u8::MAX).cycle().map(|byte| put([&COMMON[..], &[byte]].concat(), None, None).0))
    }),
    with_roles("coord with roles: puts that move keys to other leases", |s| moves(s, LEASED)),
    with_roles("coord with roles: renewals of leases with notes", |s| for_leases(s, NOTED, Request::Renew)),
    with_roles("coord with roles: skips", |s| {
        let sender = client(1);
        Box::new(skips(s).map(move |call| Call { sender, ..call }))
    }),
];

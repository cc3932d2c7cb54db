//! The costly blocks of contracts. Each has as many calls as fit, from as many clients. The first five use
//! up the ledger's reserve, and all others their guarantee.

use super::cases::{Case, Ending, HOUR, Sizes, Stage, case, govern};
use super::ledger::{Call, Calls, Ledger, operator};
use super::modules;
use super::roles::{client, propose};
use quorate_crypto::{Signer, public_key_to_text, sha256};
use quorate_sandbox::fuel::{BYTES_PER_UNIT, CHANGE, LOOKUP, STEP, WRITTEN_BYTE};
use quorate_types::contracts::{ContractChange, Module, PART_BYTES, RULES, upload_payload};
use quorate_types::limits;
use quorate_types::roles::LedgerChange;
use std::iter::once;

pub(super) const TOKEN: &str = "contracts: transfers of the token";
/// With the other contracts, no more of the largest modules fit.
const LARGEST: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];

/// The operations of [`modules::state`].
#[derive(Clone, Copy)]
enum Work {
    Put = 1,
    Get,
    Delete,
    Next,
}

/// Keys of one length, with values of one length.
#[derive(Clone, Copy)]
struct Keys {
    count: u32,
    key_bytes: u32,
    value_bytes: u32,
}

const fn small(s: &Sizes) -> Keys {
    Keys { count: s.small, key_bytes: 5, value_bytes: 1 }
}

const fn medium(s: &Sizes) -> Keys {
    Keys { count: s.small / 10, key_bytes: 6, value_bytes: 2_000 }
}

const fn large(s: &Sizes) -> Keys {
    Keys { count: s.small / 200, key_bytes: 7, value_bytes: 64 << 10 }
}

const fn long(s: &Sizes) -> Keys {
    Keys { count: s.small / 20, key_bytes: 1_024, value_bytes: 1 }
}

impl Keys {
    /// Keys of the same shape, of which the state has few.
    const fn unused(self) -> Self {
        Self { count: u32::MAX, ..self }
    }

    /// How often a call with `fuel` can do `work`, after it has paid for its instance and its loop.
    fn within(self, work: Work, fuel: u32) -> u32 {
        let (key, both) = (u64::from(self.key_bytes), u64::from(self.key_bytes + self.value_bytes));
        let price = match work {
            Work::Put => CHANGE + both * WRITTEN_BYTE + both / BYTES_PER_UNIT,
            Work::Get => LOOKUP + both / BYTES_PER_UNIT,
            Work::Delete => CHANGE + key * WRITTEN_BYTE + key / BYTES_PER_UNIT,
            Work::Next => STEP + key / BYTES_PER_UNIT,
        };
        u32::try_from(u64::from(fuel - 10_000) / (price + 400)).expect("it is less than the fuel")
    }

    fn call(self, sender: u32, work: Work, (at, times): (u32, u32)) -> Call {
        let numbers = [work as u32, times, at, self.count, self.key_bytes, self.value_bytes];
        Call { sender: client(sender), app: "state", payload: numbers.map(u32::to_le_bytes).concat() }
    }

    /// Calls that take turns at `works`, and commit with hardly any fuel left.
    fn calls(self, s: &Sizes, works: &'static [Work]) -> Calls {
        let (heavy, mut at) = (if shrink(s) == 1 { 0..5 } else { 0..0 }, 0);
        Box::new((0..).zip(works.iter().cycle()).map(move |(sender, work)| {
            let times = self
                .within(*work, if heavy.contains(&sender) { RULES.max_fuel } else { RULES.guaranteed_fuel });
            at += times;
            self.call(sender, *work, (at - times, times))
        }))
    }
}

const fn shrink(s: &Sizes) -> usize {
    limits::MAX_BATCH_BYTES as usize / s.block_bytes
}

fn upload(part: &[u8]) -> Call {
    govern(operator().public_key(), upload_payload(part))
}

fn deployment(name: &str, wasm: &[u8], is_upgrade: bool) -> LedgerChange {
    let (hash, bytes) = (sha256(wasm), wasm.len().try_into().unwrap_or(u32::MAX));
    let module = Module { hash, bytes, parts: wasm.chunks(PART_BYTES).map(sha256).collect() };
    ContractChange::Deploy { name: name.to_owned(), module, replaces: is_upgrade.then_some(hash) }.into()
}

fn deploy(ledger: &mut Ledger, name: &str, wasm: &[u8]) -> Result<(), String> {
    ledger.fill(Box::new(Vec::from_iter(wasm.chunks(PART_BYTES).map(upload)).into_iter()))?;
    ledger.fill(propose(1, once(deployment(name, wasm, false)))).map_err(|why| format!("{name}: {why}"))
}

pub(super) fn build(ledger: &mut Ledger, s: &Sizes, token: Option<&[u8]>) -> Result<(), String> {
    let largest = LARGEST.into_iter().enumerate().map(|(at, name)| (name, modules::largest(at, shrink(s))));
    for (name, wasm) in modules::computing()
        .into_iter()
        .chain(modules::importing())
        .chain([("state", modules::state())])
        .chain(largest)
    {
        deploy(ledger, name, &wasm)?;
    }
    if let Some(wasm) = token {
        deploy(ledger, "tokens", wasm)?;
        let give =
            |number| LedgerChange::GiveRole { role: "tokens.issuer".to_owned(), client: client(number) };
        ledger.fill(propose(s.operations, (0..s.clients).map(give)))?;
        ledger
            .fill(Box::new(from_all("tokens", br#"{"issue":{"amount":1000}}"#).take(s.clients as usize)))?;
    }
    let mut number = 0;
    for keys in [small(s), medium(s), large(s), long(s)] {
        let times = keys.within(Work::Put, RULES.max_fuel);
        for at in (0..keys.count).step_by(times as usize) {
            number += 1;
            let call: Calls = Box::new(once(keys.call(number, Work::Put, (at, times.min(keys.count - at)))));
            // In this time, the ledger's reserve gains what the call takes.
            let block = ledger.execute(ledger.batch(250 * u64::from(number), &mut call.peekable()))?;
            Ending::AllCommit.check(&block.results)?;
        }
    }
    Ok(())
}

fn from_all(app: &'static str, payload: &'static [u8]) -> Calls {
    Box::new((0..).map(move |number| Call { sender: client(number), app, payload: payload.to_vec() }))
}

fn transfers(s: &Sizes) -> Calls {
    let clients = s.clients;
    Box::new((0..).map(move |number| {
        let to = public_key_to_text(&client((number + 1) % clients));
        let payload = format!(r#"{{"transfer":{{"to":"{to}","amount":1}}}}"#).into_bytes();
        Call { sender: client(number), app: "tokens", payload }
    }))
}

const fn ending(ending: Ending, name: &'static str, calls: fn(&Sizes) -> Calls) -> Case {
    Case { stage: Stage::Contracts, after_ms: 10 * HOUR, ending, ..case(name, calls) }
}

const fn commits(name: &'static str, calls: fn(&Sizes) -> Calls) -> Case {
    ending(Ending::AllCommit, name, calls)
}

const fn burns(name: &'static str, calls: fn(&Sizes) -> Calls) -> Case {
    ending(Ending::AllFailWith(&["out of fuel", "busy"]), name, calls)
}

const fn echoes(name: &'static str, calls: fn(&Sizes) -> Calls) -> Case {
    ending(Ending::AllFailWith(&["too many messages", "busy"]), name, calls)
}

/// A shrunk block has one call, which takes long enough.
fn of(app: &'static str, s: &Sizes) -> Calls {
    Box::new(from_all(app, b"").take(if shrink(s) == 1 { usize::MAX } else { 1 }))
}

pub(super) const CASES: &[Case] = &[
    commits(TOKEN, transfers),
    burns("contracts: an empty loop", |s| of("loop", s)),
    burns("contracts: the cheapest instructions", |s| of("plain", s)),
    burns("contracts: deep recursion", |s| of("recurse", s)),
    burns("contracts: deep recursion with the most locals", |s| of("frames", s)),
    burns("contracts: growing the memory", |s| of("grow", s)),
    burns("contracts: filling the memory", |s| of("fill", s)),
    burns("contracts: random loads", |s| of("loads", s)),
    burns("contracts: subnormal floats", |s| of("floats", s)),
    burns("contracts: random jumps in a large function", |s| of("jumps", s)),
    burns("contracts: questions about roles", |s| of("roles", s)),
    burns("contracts: hashes of short data", |s| of("short-hashes", s)),
    burns("contracts: hashes of long data", |s| of("long-hashes", s)),
    burns("contracts: checks of signatures", |s| of("signatures", s)),
    burns("contracts: questions about the client of a key", |s| of("clients", s)),
    burns("contracts: questions about the roles of a key", |s| of("key-roles", s)),
    burns("contracts: questions about the ledger's id", |s| of("ids", s)),
    echoes("contracts: the longest messages", |s| of("echo", s)),
    echoes("contracts: messages with the deepest stack and the most memory", |s| of("deep-echo", s)),
    ending(
        Ending::AllFailWith(&["trap: address outside the memory"]),
        "contracts: thousands of imports, and a bad pointer",
        |s| of("pointer", s),
    ),
    commits("contracts: puts of new keys", |s| small(s).unused().calls(s, &[Work::Put])),
    commits("contracts: puts of medium values", |s| medium(s).calls(s, &[Work::Put])),
    commits("contracts: puts of long keys", |s| long(s).unused().calls(s, &[Work::Put])),
    commits("contracts: gets of small values", |s| small(s).calls(s, &[Work::Get])),
    commits("contracts: gets of medium values", |s| medium(s).calls(s, &[Work::Get])),
    commits("contracts: gets of large values", |s| large(s).calls(s, &[Work::Get])),
    commits("contracts: deletes of small values", |s| small(s).calls(s, &[Work::Delete])),
    commits("contracts: deletes of large values", |s| large(s).calls(s, &[Work::Delete])),
    commits("contracts: deletes of absent long keys", |s| long(s).unused().calls(s, &[Work::Delete])),
    commits("contracts: searches among small keys", |s| small(s).calls(s, &[Work::Next])),
    commits("contracts: searches among long keys", |s| long(s).unused().calls(s, &[Work::Next])),
    commits("contracts: searches among deleted keys", |s| medium(s).calls(s, &[Work::Delete, Work::Next])),
    commits("contracts: first calls of the most code", |_| {
        Box::new(LARGEST.into_iter().flat_map(|app| from_all(app, b"").take(1)))
    }),
    ending(Ending::FirstCommits, "contracts: upgrades to the largest module", |s| {
        propose(1, std::iter::repeat_n(deployment("a", &modules::largest(0, shrink(s)), true), 1_000))
    }),
];

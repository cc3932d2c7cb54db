//! Refuses a genesis that is valid, but with which no ledger should begin. Nodes never ask this module, so
//! a ledger that has begun with such a genesis goes on.

use crate::diagnosis::clocks::span;
use crate::failure::{Failure, Result};
use crate::lookalikes;
use crate::names::{check_new, word};
use quorate_ledger::reopen::{has_opening, listed_clients};
use quorate_types::genesis::address::{api_fault, peer_fault};
use quorate_types::{ErrorCode, Genesis, GenesisFormat, rules};
use std::fmt;

/// How far a genesis's time may be ahead of this machine's clock, in milliseconds.
const CREATED_TOLERANCE_MS: u64 = 10_000;

/// What the user has named, and what therefore is no mistake.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Intended {
    pub(super) faults: Option<u16>,
    pub(super) approvals: Option<u16>,
    pub(super) allow_same_name: bool,
}

impl Intended {
    pub(super) fn thresholds_of(genesis: &Genesis) -> Self {
        Self {
            faults: Some(genesis.faults),
            approvals: Some(genesis.approvals.max(1)),
            allow_same_name: false,
        }
    }
}

#[derive(Debug)]
pub(super) struct Mistake {
    what: String,
    why: &'static str,
    fix: String,
}

impl Mistake {
    fn new(what: impl Into<String>, why: &'static str, fix: impl Into<String>) -> Self {
        Self { what: what.into(), why, fix: fix.into() }
    }
}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.what, self.why)
    }
}

/// More than half of `operators`.
pub(super) fn majority(operators: usize) -> u16 {
    u16::try_from(operators / 2 + 1).unwrap_or(u16::MAX)
}

/// Rejects clearly wrong names and addresses in `genesis`, so that they never reach nodes or
/// clients.
pub(in crate::commands::operate) fn refuse_slips(genesis: &Genesis) -> Result {
    // An old genesis may have keys without names.
    let is_old = |name: &&String| name.is_empty() && genesis.format == GenesisFormat::V1;
    genesis.names().filter(|name| !is_old(name)).try_for_each(|name| check_new(name))?;
    // A single member works without its address: it has no peers, and clients can give `--endpoint`.
    match addresses(genesis).into_iter().next().filter(|_| genesis.members.len() > 1) {
        Some(fault) => Err(Failure::input(fault, "nodes and clients find the members by these addresses")
            .fix("correct the address, in the member's card or after the @ of --member")),
        None => Ok(()),
    }
}

/// Fails with the first of [`mistakes`].
pub(super) fn refuse_mistakes(genesis: &Genesis, intended: Intended, now_ms: u64) -> Result {
    match mistakes(genesis, intended, now_ms).into_iter().next() {
        Some(Mistake { what, why, fix }) => {
            Err(Failure::new(ErrorCode::BadGenesis).what(what).why(why).fix(fix))
        }
        None => Ok(()),
    }
}

/// The mistakes in a valid `genesis`. `now_ms` is this machine's time.
pub(super) fn mistakes(genesis: &Genesis, intended: Intended, now_ms: u64) -> Vec<Mistake> {
    let mut found = Vec::from_iter(of_approvals(genesis, intended));
    found.extend(of_faults(genesis, intended));
    found.extend(shared_keys(genesis));
    if !intended.allow_same_name {
        found.extend(same_names(genesis));
    }
    found.extend(of_rules(genesis));
    found.extend(from_the_future(genesis, now_ms));
    found
}

fn of_approvals(genesis: &Genesis, intended: Intended) -> Option<Mistake> {
    let (operators, approvals) = (genesis.operators.len(), genesis.approvals.max(1));
    if operators == 0 {
        Some(Mistake::new(
            "the ledger has no operator",
            "without an operator, nobody can ever replace a member or revoke a key",
            "name one: --operator NAME=KEY; to create its key: quorate key new --role operator --out operator.pem",
        ))
    } else if usize::from(approvals) > operators {
        Some(Mistake::new(
            format!("each change needs {approvals} approvals, but the number of operators is {operators}"),
            "nobody could ever approve a change",
            "choose fewer approvals, or name more operators",
        ))
    } else {
        (approvals < majority(operators) && intended.approvals != Some(approvals)).then(|| {
            Mistake::new(
                format!("{approvals} of {operators} operators can approve a change"),
                "they are no majority, yet could remove all others",
                format!(
                    "set approvals = {} in [governance], or accept it: --approvals {approvals}",
                    majority(operators)
                ),
            )
        })
    }
}

fn of_faults(genesis: &Genesis, intended: Intended) -> Option<Mistake> {
    let (members, faults) = (genesis.members.len(), genesis.faults);
    let most = members.saturating_sub(1) / 3;
    (usize::from(faults) < most && intended.faults != Some(faults)).then(|| {
        Mistake::new(
            format!("the genesis has f={faults}, although {members} members can tolerate f={most}"),
            "fewer faulty members than necessary could then fork the ledger",
            format!("set faults = {most}, or accept it: --faults {faults}"),
        )
    })
}

fn shared_keys(genesis: &Genesis) -> impl Iterator<Item = Mistake> {
    genesis.operators.iter().filter_map(|operator| {
        let is_client = listed_clients(genesis).iter().any(|client| client.key == operator.key);
        let is_member = genesis.members.iter().any(|one| [one.vote, one.transport].contains(&operator.key));
        let holder = if is_client { "client" } else { is_member.then_some("node")? };
        Some(Mistake::new(
            format!("a {holder} has the key of the operator {}", word(&operator.name)),
            "whoever steals it there can approve changes",
            "give the operator a key of its own: quorate key new --role operator --out operator.pem",
        ))
    })
}

fn same_names(genesis: &Genesis) -> impl Iterator<Item = Mistake> {
    let insist = "choose another name, or insist: --allow-same-name";
    let spare = "; each key in a genesis counts as one operator, so add a person's second key later: \
                 quorate operator add NAME KEY --spare-of OPERATOR";
    let kinds = [("client", &genesis.clients, ""), ("operator", &genesis.operators, spare)];
    kinds.into_iter().flat_map(move |(kind, keys, more)| {
        lookalikes::pairs(keys).map(move |(first, second)| {
            Mistake::new(
                lookalikes::both_called(kind, &first.name, &second.name),
                "commands and histories could not tell them apart by name",
                format!("{insist}{more}"),
            )
        })
    })
}

/// Only a genesis that chooses its rules can choose them wrongly.
fn of_rules(genesis: &Genesis) -> Option<Mistake> {
    let is_unsafe = rules::rules(genesis.rules).is_some_and(|rules| !rules.records_decisions);
    (is_unsafe && genesis.format != GenesisFormat::V1 && !has_opening(genesis)).then(|| {
        Mistake::new(
            format!("the ledger would begin with version {} of the rules", genesis.rules),
            "they cannot keep a stolen key out for good, and any one member can block a raise",
            format!("set rules = {}", rules::RELEASED),
        )
    })
}

fn from_the_future(genesis: &Genesis, now_ms: u64) -> Option<Mistake> {
    let ahead = genesis.created.0.checked_sub(now_ms).filter(|ahead| *ahead > CREATED_TOLERANCE_MS)?;
    Some(Mistake::new(
        format!("the genesis was created {} in the future by this machine's clock", span(ahead)),
        "the ledger's time would start there, and cannot go back",
        "correct this machine's clock; or correct that of the other machine, and create the genesis again",
    ))
}

/// Finds mistakes in the addresses in `genesis`. The addresses do not affect the ledger id, but
/// nodes and clients need them to reach the members.
pub(super) fn addresses(genesis: &Genesis) -> Vec<String> {
    let mut found = Vec::new();
    let members = &genesis.members;
    for (place, member) in members.iter().enumerate() {
        let name = word(&member.name);
        for (address, fault) in
            [(&member.peer, peer_fault(&member.peer)), (&member.api, api_fault(&member.api))]
        {
            if let Some(fault) = fault.filter(|_| !address.is_empty()) {
                found.push(format!("the address {} of {name} cannot be used: {fault}", word(address)));
            }
        }
        let mut before = members.iter().take(place);
        if let Some(other) = before.find(|other| !member.peer.is_empty() && other.peer == member.peer) {
            found.push(format!(
                "{} and {name} have the same address: {}",
                word(&other.name),
                word(&member.peer)
            ));
        }
    }
    let is_local = |peer: &str| ["127.", "localhost:", "[::1]:"].iter().any(|start| peer.starts_with(start));
    let (local, others): (Vec<_>, Vec<_>) =
        members.iter().filter(|member| !member.peer.is_empty()).partition(|member| is_local(&member.peer));
    if !others.is_empty() {
        found.extend(local.iter().map(|member| {
            format!(
                "members on other machines cannot reach {}, at {}",
                word(&member.name),
                word(&member.peer)
            )
        }));
    }
    found
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use quorate_types::{GenesisMember, LedgerTime, NamedKey, PublicKey};

    const NOW_MS: u64 = 1_800_000_000_000;

    pub(in crate::commands::operate::genesis) type Change<'c> = &'c dyn Fn(&mut Genesis);

    pub(in crate::commands::operate::genesis) fn good() -> Genesis {
        let key = |number| PublicKey([number; 32]);
        let named = |name: &str, number| NamedKey { name: name.to_owned(), key: key(number) };
        let member = |number: u8| GenesisMember {
            peer: format!("10.0.0.{number}:7238"),
            api: format!("https://10.0.0.{number}:7238"),
            ..GenesisMember::new(format!("m{number}"), key(number), key(100 + number))
        };
        Genesis {
            clients: vec![named("shop", 20)],
            operators: vec![named("ann", 21), named("ben", 22)],
            approvals: 2,
            ..Genesis::new("trade", LedgerTime(NOW_MS), (1..=7).map(member).collect())
        }
    }

    fn found(intended: Intended, change: Change<'_>) -> Vec<String> {
        let mut genesis = good();
        change(&mut genesis);
        mistakes(&genesis, intended, NOW_MS).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn each_lasting_mistake_is_named_once() {
        let cases: [(Change<'_>, &str); 11] = [
            (
                &|genesis| genesis.clients[0].key = genesis.operators[1].key,
                "a client has the key of the operator ben",
            ),
            (&|genesis| genesis.members[3].vote = genesis.operators[0].key, "a node has the key"),
            (&|genesis| genesis.members[3].transport = genesis.operators[0].key, "a node has the key"),
            (&|genesis| genesis.approvals = 3, "needs 3 approvals"),
            (&|genesis| genesis.approvals = 1, "1 of 2 operators"),
            (&|genesis| genesis.approvals = 0, "1 of 2 operators"),
            (&|genesis| genesis.operators.clear(), "no operator"),
            (&|genesis| genesis.faults = 1, "can tolerate f=2"),
            (&|genesis| genesis.operators[1].name = "ANN".to_owned(), "ann and ANN"),
            (&|genesis| genesis.rules = 6, "version 6"),
            (&|genesis| genesis.created.0 += 7_200_000, "created 2h in the future"),
        ];
        for (change, cause) in cases {
            let found = found(Intended::default(), change);
            assert!(found.len() == 1 && found[0].contains(cause), "{cause}: {found:?}");
        }
    }

    #[test]
    fn an_old_format_and_a_slightly_early_clock_are_no_mistakes() {
        let harmless = found(Intended::default(), &|genesis| {
            *genesis = good().with_first_rules();
            genesis.created.0 += 1_000;
        });
        assert_eq!(harmless, Vec::<String>::new());
    }

    #[test]
    fn a_low_threshold_must_be_named_exactly() {
        let low = |genesis: &mut Genesis| (genesis.faults, genesis.approvals) = (0, 1);
        let named = |faults, approvals| Intended {
            faults: Some(faults),
            approvals: Some(approvals),
            ..Intended::default()
        };
        assert_eq!(found(named(0, 1), &low), Vec::<String>::new());
        assert_eq!(found(named(1, 2), &low).len(), 2);
        assert_eq!(found(named(2, 3), &|genesis| genesis.approvals = 3).len(), 1);
    }
}

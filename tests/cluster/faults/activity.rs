//! Checks what real replicas record of a block's votes, and of the change from a killed primary.

use quorate_api::v1;
use quorate_api::v1::ledger_client::LedgerClient;
use quorate_crypto::{Claim, Ed25519Verifier, Rule, Verifier};
use quorate_types::{ReplicaId, Signature, StatementKind};
use std::collections::BTreeSet;
use support::harness::{Net, Place, all_equal, until};
use support::ledgers::trust;

fn activity(net: &Net<'_>, node: u32, after: u64, slot: u64) -> Option<v1::Activity> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let mut api = LedgerClient::connect(format!("http://{}", net.api(node as usize))).await.ok()?;
        Some(api.get_activity(v1::GetActivityRequest { after, slot }).await.ok()?.into_inner())
    })
}

/// Verifies that `member` of the genesis has signed `statement`. Returns the statement's kind.
fn verified(net: &Net<'_>, member: u32, statement: &[u8], signature: &[u8]) -> StatementKind {
    let key = trust(&net.dir()).members().get(ReplicaId::new(member.try_into().unwrap())).unwrap().vote;
    let claim = Claim::new(key, statement.to_vec(), Signature(signature.try_into().unwrap()), Rule::Strict);
    assert_eq!(Ed25519Verifier.verify(&[claim]), [true], "{}", String::from_utf8_lossy(statement));
    StatementKind::ALL.into_iter().find(|kind| statement.starts_with(kind.tag().as_bytes())).unwrap()
}

/// Checks the votes that each of `nodes` has for `slot`, once its block has a certificate.
fn check_votes(net: &Net<'_>, nodes: &[u32], slot: u64) {
    let (mut sent, mut received) = (Vec::new(), BTreeSet::new());
    for &node in nodes {
        let v1::Activity { votes, now_us, .. } = activity(net, node, 0, slot).unwrap();
        assert!(votes.is_sorted_by_key(|vote| vote.at_us) && votes.iter().all(|vote| vote.at_us <= now_us));
        let mut seen = BTreeSet::new();
        for vote in votes {
            let kind = verified(net, vote.member, &vote.statement, &vote.signature);
            assert!(seen.insert((kind, vote.member)), "node{node} has two of {kind:?} by {}", vote.member);
            // Every vote ends with its slot and a hash.
            assert!(vote.statement[..vote.statement.len() - 32].ends_with(&slot.to_be_bytes()));
            if vote.member == node {
                sent.push(kind);
            } else {
                received.insert(kind);
            }
        }
    }
    use StatementKind::{Attest, Commit, PrePrepare, Prepare};
    for (kind, needed) in [(PrePrepare, 1), (Prepare, 2), (Commit, 3), (Attest, 3)] {
        assert!(sent.iter().filter(|own| **own == kind).count() >= needed, "{kind:?}: {sent:?}");
        assert!(received.contains(&kind), "{kind:?}: {received:?}");
    }
}

/// Whether `events` have the whole change to their last view, in which `survivors` take part.
fn shows_the_change(events: &[v1::ViewEvent], survivors: &[u32]) -> bool {
    let Some(active) = events.iter().rfind(|event| event.kind == "view-active") else { return false };
    let by = |kind: &str| -> BTreeSet<u32> {
        let of_view = events.iter().filter(|event| event.view == active.view && event.kind == kind);
        of_view.map(|event| event.member).collect()
    };
    let primary = BTreeSet::from([u32::try_from(active.view % 4).unwrap()]);
    by("view-change").iter().eq(survivors) && by("new-view") == primary && by("pre-prepare") == primary
}

#[test]
fn replicas_record_the_votes_of_a_block_and_the_change_from_a_killed_primary() {
    let place = Place::new();
    let net = place.testnet(&["--checkpoint-every", "16"]);
    let put = || net.json(&["kv", "put", "k", "v"])["height"].as_u64().unwrap();
    let first = put();
    check_votes(&net, &[0, 1, 2, 3], first);
    let before: Vec<v1::Activity> = (0..4).map(|node| activity(&net, node, 0, 0).unwrap()).collect();
    assert!(before.iter().all(|one| one.votes.is_empty()));

    until("all replicas have executed the block", || all_equal(&net));
    let killed = u32::try_from(net.primary()).unwrap();
    let survivors: Vec<u32> = (0..4).filter(|node| *node != killed).collect();
    net.succeed(&["testnet", "kill", &killed.to_string()]);
    put();
    check_votes(&net, &survivors, put());
    let (mut suspecting, mut suspicions_heard) = (BTreeSet::new(), 0);
    for &node in &survivors {
        let all = || activity(&net, node, 0, first).unwrap();
        until("the replica has every step", || shows_the_change(&all().events, &survivors));
        let v1::Activity { events, votes, .. } = all();
        assert!(events.is_sorted_by(|one, next| one.index < next.index));
        assert!(events.iter().filter(|event| event.kind == "view-active").count() >= 2, "also at the start");
        let cursor = events[1].index;
        assert_eq!(activity(&net, node, cursor, 0).unwrap().events[0], events[2]);
        for event in events.iter().filter(|event| !event.statement.is_empty()) {
            let kind = verified(&net, event.member, &event.statement, &event.signature);
            assert_eq!(kind.tag(), format!("quorate/{}/v1", event.kind));
        }
        for event in events.iter().filter(|event| event.kind == "suspicion") {
            assert!(!event.reason.is_empty());
            if event.member != node {
                suspicions_heard += 1;
            } else if event.view % 4 == u64::from(killed) {
                assert!(event.primary_heard_us.is_some_and(|heard_us| heard_us <= event.at_us), "{event:?}");
                suspecting.insert(node);
            }
        }
        // The new view has proposed the first block again, which must leave no trace in its votes.
        let last_view = events.iter().rfind(|event| event.kind == "new-view").unwrap().view;
        let at =
            |kind| events.iter().position(|event| event.view == last_view && event.kind == kind).unwrap();
        assert!(at("new-view") < at("view-active"), "node{node}");
        let again = [last_view.to_be_bytes(), first.to_be_bytes()].concat();
        assert!(!votes.iter().any(|vote| vote.statement[..vote.statement.len() - 32].ends_with(&again)));
    }
    assert!(suspecting.len() >= 2 && suspicions_heard >= 2, "{suspecting:?}, {suspicions_heard}");

    // A restart begins a new record, and a new epoch goes on with the old one.
    net.succeed(&["testnet", "start", &killed.to_string()]);
    until("all replicas vote", || net.status().0);
    assert_ne!(activity(&net, killed, 0, 0).unwrap().run, before[killed as usize].run);
    net.json(&["member", "rotate", "--dir", "node0", "--key", "keys/operator.pem"]);
    let mut after = None;
    until("the next epoch begins", || {
        after = activity(&net, survivors[0], 0, first);
        let mut events = after.iter().flat_map(|after| &after.events);
        events.any(|event| event.epoch == 1 && event.kind == "view-active")
    });
    let after = after.unwrap();
    assert_eq!(after.run, before[survivors[0] as usize].run);
    assert!(after.events.iter().any(|event| event.epoch == 0 && event.kind == "new-view"));
}

use super::{STAND_IN, place};
use crate::Input;
use crate::testing::{Cluster, id, signed, transaction};
use quorate_crypto::{checkpoint_proof_digest, prepared_set_digest};
use quorate_types::{
    CheckpointProof, Message, NewView, Notice, ReplicaId, Seq, Statement, Status, View, ViewChange,
};
use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

const ROUND: Duration = Duration::from_millis(150);

#[test]
fn r5_each_peer_has_its_own_place_and_the_primary_the_last() {
    for n in 2..=13 {
        for (asker, primary) in (0..n).flat_map(|asker| (0..n).map(move |primary| (id(asker), id(primary)))) {
            let mut line = Vec::from_iter(ReplicaId::all(n).filter(|peer| *peer != asker));
            line.sort_by_key(|peer| place(*peer, asker, primary, n));
            assert!(line.iter().zip(0..).all(|(peer, index)| place(*peer, asker, primary, n) == index));
            assert!(asker == primary || line.last() == Some(&primary));
        }
    }
}

fn status_of(cluster: &Cluster, member: u16) -> Status {
    cluster.nodes[usize::from(member)].replica.as_ref().expect("the replica runs").own_status()
}

/// Shows `status` of member 3 to all its peers. Returns those whose answer has a `wanted` message.
fn answering(cluster: &mut Cluster, status: &Status, wanted: impl Fn(&Message) -> bool) -> Vec<u16> {
    cluster.queue.clear();
    for peer in (0..cluster.members.count()).filter(|peer| *peer != 3) {
        let _ = cluster.hand(3, peer, Message::Notice(Notice::Status(status.clone())));
    }
    let answers = cluster.queue.drain(..).filter(|(_, to, message)| *to == id(3) && wanted(message));
    let mut peers = Vec::from_iter(answers.map(|(from, ..)| from.get()));
    peers.dedup();
    peers
}

/// Ten members, of which member 3 has heard nothing of three blocks.
fn one_is_behind() -> (Cluster, Status) {
    let mut cluster = Cluster::new(10);
    for number in 0..3 {
        cluster.request(0, transaction(1, number));
        cluster.deliver_if(|_, to, _| to != id(3));
    }
    cluster.advance(ROUND);
    let status = status_of(&cluster, 3);
    (cluster, status)
}

fn is_commit_certificate(message: &Message) -> bool {
    matches!(message, Message::CommitCertificate(_))
}

#[test]
fn r5_each_round_doubles_the_peers_that_send_a_certificate() {
    let of_blocks = |message: &Message| matches!(message, Message::BlockCertificate(_));
    for (executed, wanted) in [(0, is_commit_certificate as fn(&Message) -> bool), (3, of_blocks)] {
        let (mut cluster, mut status) = one_is_behind();
        status.executed = Seq::new(executed);
        let rounds = [(); 5].map(|()| {
            cluster.advance(ROUND);
            answering(&mut cluster, &status, wanted)
        });
        assert_eq!(rounds[..3], [vec![4], vec![4, 5], vec![4, 5, 6, 7]]);
        assert_eq!((rounds[3].len(), rounds[4].len()), (8, 9));
    }
}

#[test]
fn r5_a_peer_that_sends_one_slot_in_each_round_loses_its_turn() {
    let (mut cluster, mut status) = one_is_behind();
    assert_eq!(answering(&mut cluster, &status, is_commit_certificate), [4]);
    cluster.advance(ROUND);
    status.executed = Seq::new(1);
    assert_eq!(answering(&mut cluster, &status, is_commit_certificate), [4, 5]);
}

#[test]
fn r5_a_peer_that_had_to_stand_in_answers_at_once_for_a_while() {
    let (mut cluster, behind) = one_is_behind();
    let level = status_of(&cluster, 4);
    let mut after = |pause, status: &Status| {
        cluster.advance(pause);
        answering(&mut cluster, status, is_commit_certificate)
    };
    after(ROUND, &behind);
    after(ROUND, &behind);
    after(ROUND, &level);
    assert_eq!(after(ROUND, &behind), [4, 5]);
    after(STAND_IN, &level);
    assert_eq!(after(ROUND, &behind), [4]);
}

#[test]
fn r5_the_time_without_a_connection_is_no_wait() {
    let (mut cluster, status) = one_is_behind();
    answering(&mut cluster, &status, is_commit_certificate);
    cluster.advance(10 * ROUND);
    for peer in 0..10 {
        let _ = cluster.input(peer, Input::PeerConnected { peer: id(3) });
    }
    assert_eq!(answering(&mut cluster, &status, is_commit_certificate), [4]);
}

#[test]
fn r5_a_peer_sends_its_own_votes_out_of_turn() {
    let mut cluster = Cluster::new(4);
    cluster.request(0, transaction(1, 0));
    cluster.deliver_if(|_, to, message| to != id(3) || matches!(message, Message::Proposal(_)));
    cluster.advance(ROUND);
    let status = status_of(&cluster, 3);
    assert_eq!(answering(&mut cluster, &status, |message| matches!(message, Message::Vote(_))), [0, 2]);
}

/// Members 1 to 3 and the faulty member 0 begin to leave view 0.
fn leaving() -> Cluster {
    let mut cluster = Cluster::new(4);
    cluster.crash(0);
    for member in 1..4 {
        let _ = cluster.hand(0, member, view_change_of_0(1));
    }
    cluster
}

fn view_change_of_0(view: u64) -> Message {
    let statement = Statement::ViewChange {
        view: View::new(view),
        stable_checkpoint: Seq::ZERO,
        checkpoint_proof: checkpoint_proof_digest(&CheckpointProof::Genesis),
        prepared: prepared_set_digest(&[]),
    };
    let (statement, checkpoint_proof) = (signed(0, statement), CheckpointProof::Genesis);
    Message::ViewChange(Arc::new(ViewChange { statement, checkpoint_proof, prepared: Vec::new() }))
}

/// The signers of the VIEW-CHANGEs that `message` carries, if it is a NEW-VIEW.
fn carried(message: &Message) -> Option<Vec<u16>> {
    let Message::NewView(new_view) = message else { return None };
    Some(new_view.view_changes.iter().map(|one| one.statement.signer.get()).collect())
}

fn is_view_change_of(message: &Message, signer: u16) -> bool {
    matches!(message, Message::ViewChange(one) if one.statement.signer == id(signer))
}

/// The NEW-VIEW names the VIEW-CHANGEs of members 0 to 2. Member 3 lacks it, and that of member 2.
fn one_lacks_the_new_view() -> (Cluster, Arc<NewView>) {
    let mut cluster = leaving();
    cluster.deliver_if(|from, to, message| from != id(3) && (to != id(3) || is_view_change_of(message, 1)));
    let new_view = cluster.nodes[2].replica.as_ref().and_then(|replica| replica.view.new_view().cloned());
    (cluster, new_view.expect("the view has begun"))
}

#[test]
fn r5_a_status_gets_view_changes_only_after_a_round() {
    let (mut cluster, _) = one_lacks_the_new_view();
    let status = status_of(&cluster, 3);
    let mut answer_after = |pause| {
        cluster.advance(pause);
        cluster.queue.clear();
        let _ = cluster.hand(3, 2, Message::Notice(Notice::Status(status.clone())));
        cluster.queue.iter().find_map(|(.., message)| carried(message))
    };
    assert_eq!(answer_after(ROUND), None, "member 0 is first");
    assert_eq!(answer_after(ROUND), Some(vec![]));
    assert_eq!(answer_after(ROUND), Some(vec![2]));
    assert_eq!(answer_after(Duration::from_secs(1)), Some(vec![0, 1, 2]));
}

/// Member 0 takes back its VIEW-CHANGE, by a higher one, before or after member 3 asks for what it lacks.
#[test]
fn v8_one_fetch_brings_exactly_the_missing_view_changes() {
    for (is_early, expected) in [(true, vec![0, 2]), (false, vec![2])] {
        let (mut cluster, new_view) = one_lacks_the_new_view();
        if is_early {
            let _ = cluster.hand(0, 3, view_change_of_0(2));
        }
        let bare = NewView { view_changes: Vec::new(), ..(*new_view).clone() };
        let _ = cluster.hand(1, 3, Message::NewView(Arc::new(bare)));
        let asked = std::mem::take(&mut cluster.queue);
        let _ = cluster.hand(0, 3, view_change_of_0(2));
        cluster.queue = asked;
        let answers = RefCell::new(Vec::new());
        cluster.deliver_if(|_, _, message| {
            answers.borrow_mut().extend(carried(message).filter(|signers| !signers.is_empty()));
            true
        });
        assert_eq!((answers.into_inner(), cluster.status(3).active), (vec![expected], true));
    }
}

use super::*;

fn status(node: &str, state: &str, says: &str) -> v1::Status {
    let other = if node == "alice" { "bob" } else { "alice" };
    let peer = v1::PeerStatus { name: other.to_owned(), connected: true, ..Default::default() };
    let pair = v1::PairStatus { state: says.to_owned(), stored: 811, first_block: 1, ..Default::default() };
    v1::Status {
        node: node.to_owned(),
        state: state.to_owned(),
        epoch: 1,
        executed: 811,
        peers: vec![peer],
        pair: Some(pair),
        ..Default::default()
    }
}

fn alice(says: &str) -> v1::Status {
    status("alice", "normal", says)
}

fn bob(says: &str) -> v1::Status {
    status("bob", "standby", says)
}

fn judge(statuses: &[v1::Status], down: &str) -> Pair {
    Pair::judge(["alice", "bob"], 1, &Vec::from_iter(statuses), |name| name == down).unwrap()
}

#[test]
fn each_state_has_its_exit_code_and_its_advice() {
    let away = "primary away: bob cannot take over. Start alice. If its disk is lost, switch alice off and run \
                `quorate reopen all bob --out new --accept-loss`. bob has block 811.";
    let in_step =
        "in step: bob has every acknowledged write. bob may fail. If alice fails, the ledger stops.";
    for (statuses, exit, text) in [
        (vec![alice("in-step"), bob("following")], 0, in_step),
        (vec![alice("alone")], 10, "alone: alice commits alone. Writes after block 811 are on one disk."),
        (vec![bob("primary-away")], 7, away),
        (vec![alice("handing-over")], 7, "handing over: alice waits for bob to take over. Start bob."),
    ] {
        let pair = judge(&statuses, "");
        assert_eq!((pair.exit(), pair.text().as_str()), (exit, text));
    }
    assert!(Pair::judge(["alice", "bob"], 1, &[], |_| false).is_none());
}

#[test]
fn a_pair_is_in_step_only_while_the_standby_is_there() {
    let deaf = v1::Status { peers: Vec::new(), ..alice("in-step") };
    assert_eq!(judge(&[alice("in-step")], "").state, State::InStep, "bob was not asked");
    assert_eq!(judge(&[alice("in-step")], "bob").state, State::Alone);
    assert_eq!(judge(&[deaf], "").state, State::Alone);
    for second in [
        bob("primary-away"),
        status("bob", "halted", "following"),
        v1::Status { epoch: 0, ..bob("following") },
    ] {
        assert_eq!(judge(&[alice("in-step"), second], "").state, State::Alone);
    }
}

#[test]
fn a_standby_never_makes_up_for_the_primary() {
    assert_eq!(judge(&[bob("following")], "").state, State::Following);
    assert_eq!(judge(&[bob("following")], "alice").present(), 0);
    for state in ["learner", "starting", "halted"] {
        let pair = judge(&[status("alice", state, "in-step"), bob("following")], "");
        assert!(pair.exit() == 7 && pair.text().contains(state), "{}", pair.text());
    }
    let archive = v1::Status { sealed: true, ..status("bob", "learner", "primary-away") };
    assert!(!judge(&[archive], "").text().contains("quorate reopen"), "one reopening is enough");
    let late = v1::Status { epoch: 0, ..status("alice", "standby", "primary-away") };
    assert!(judge(&[late, bob("primary-away")], "").text().contains("bob waits for alice to take over"));
}

#[test]
fn a_standby_without_the_old_blocks_gets_a_warning() {
    let mut second = bob("following");
    assert_eq!(judge(&[alice("in-step"), second.clone()], "").short_history(), None);
    second.pair.as_mut().unwrap().first_block = 641;
    assert!(judge(&[alice("in-step"), second], "").short_history().unwrap().contains("no blocks below 641"));
}

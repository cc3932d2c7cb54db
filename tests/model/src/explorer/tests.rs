use super::*;

#[test]
fn d7_a_crash_may_lose_every_record_of_a_turn_whose_vote_has_left() {
    let mut explorer = Explorer::new(crate::row("1 view, crash 1"), "");
    let cluster = explorer.start();
    let (backup, pool) = (cluster[1], explorer.pool(&cluster));
    let mut stimuli = explorer.stimuli(backup, &pool);
    stimuli.retain(|stimulus| matches!(stimulus, Stimulus::CrashIn(_, 0, _)));
    let has_voted = |stimulus| {
        let to = explorer.step(backup, stimulus).unwrap().to;
        !explorer.nodes[to as usize].node.sent.is_empty()
    };
    assert!(stimuli.into_iter().any(has_voted));
}

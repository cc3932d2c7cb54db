use super::*;

#[test]
fn a_hold_grows_with_the_state_and_is_prolonged_only_up_to_a_limit() {
    let (mut holds, start) = (BlockHolds::default(), Instant::now());
    let after = |seconds| start + Duration::from_secs(seconds);
    holds.serve(Seq::new(128), 20_000_000, start);
    holds.serve(Seq::new(256), 40_000_000, start);
    assert_eq!([9, 11].map(|seconds| holds.lowest(after(seconds)).get()), [128, 256]);
    holds.serve(Seq::new(128), 20_000_000, after(19));
    holds.serve(Seq::new(256), 40_000_000, after(19));
    for second in (30..200).step_by(10) {
        assert_eq!(holds.lowest(after(second)), if second < 160 { Seq::new(256) } else { Seq::MAX });
        holds.serve(Seq::new(256), 40_000_000, after(second));
    }
}

use super::*;
use quorate_crypto::header_hash;
use quorate_ledger::transfer::slices::start_of;
use quorate_ledger::{PartedState, StoredState, tree::Tree};
use quorate_types::{CertificateKind, Epoch, LedgerId, StatePart};

const EXECUTED: Seq = Seq::ZERO;

fn id(member: u16) -> ReplicaId {
    ReplicaId::new(member)
}

fn at(millis: u64) -> Monotonic {
    Monotonic::default().plus(Duration::from_millis(millis))
}

/// A peer with the state after block `height`. The state has 2,000 keys. The first `changed` keys
/// have values filled with ones. All other values are filled with zeros.
struct Source {
    parts: StateParts,
    state: PartedState,
}

impl Source {
    fn of(height: u64, changed: u32) -> Self {
        Self::with_keys(2_000, height, changed)
    }

    fn with_keys(keys: u32, height: u64, changed: u32) -> Self {
        let value = |key: u32| vec![u8::from(key < changed); 200];
        let leaves: Vec<_> = (0..keys).map(|key| (key.to_be_bytes().to_vec(), value(key))).collect();
        let tree = Tree::from_leaves(leaves);
        let header =
            Header { state_root: tree.root(), ..Header::for_tests(LedgerId([1; 32]), Seq::new(height)) };
        let hash = header_hash(&header);
        let (epoch, kind) = (Epoch::ZERO, CertificateKind::Checkpoint);
        let certificate =
            BlockCertificate { epoch, height: header.height, header: hash, kind, signatures: Vec::new() };
        let state = PartedState::new(StoredState { height: header.height, header_hash: hash, tree }).unwrap();
        Self { parts: StateParts { header, certificate, parts: state.parts().to_vec() }, state }
    }

    /// This peer's answer to `message`.
    fn answer(&self, message: &Message) -> Option<Message> {
        match message {
            Message::Notice(Notice::Fetch(Fetch::StateParts { above })) => {
                (self.state.height() > *above).then(|| Message::StateParts(Box::new(self.parts.clone())))
            }
            Message::Notice(Notice::Fetch(Fetch::StateLeaves { height, index }))
                if *height == self.state.height() =>
            {
                let from = start_of(self.state.depth(), *index as usize);
                let (_, leaves) = self.state.slice(&from, usize::MAX).unwrap()?;
                Some(Message::StateLeaves(Box::new(StateLeaves { height: *height, index: *index, leaves })))
            }
            _ => None,
        }
    }
}

fn take(transfer: &mut Transfer, from: ReplicaId, message: Message) -> Taken {
    match message {
        Message::StateParts(parts) => transfer.take_parts(from, *parts),
        Message::StateLeaves(leaves) => transfer.take_leaves(from, *leaves),
        Message::StateSlice(slice) => transfer.take_slice(from, *slice),
        other => panic!("{other:?}"),
    }
}

/// Runs a transfer. `answer` decides what a member answers. Returns the state, how many
/// milliseconds the transfer took, and how many parts the members sent.
fn run(
    transfer: &mut Transfer,
    answer: impl Fn(ReplicaId, &Message) -> Option<Message>,
) -> (Fetched, u64, usize) {
    let peers = [id(1), id(2), id(3)];
    let mut given = 0;
    for millis in (0..60_000).step_by(10) {
        for (to, message) in transfer.ask(at(millis), EXECUTED, (&peers, 2)) {
            let Some(answer) = answer(to, &message) else { continue };
            given += usize::from(matches!(answer, Message::StateLeaves(_)));
            take(transfer, to, answer);
        }
        if let Some(StateProof { header, certificate }) = transfer.finish() {
            let leaves = transfer.take_records().map(|record| leaves_in(&record)).sum();
            return (Fetched { header, certificate, leaves }, millis, given);
        }
    }
    panic!("the transfer does not end: {:?}", transfer.progress());
}

/// The outcome of a transfer.
struct Fetched {
    header: Header,
    certificate: BlockCertificate,
    /// How many leaves of the state the transfer has received and recorded.
    leaves: usize,
}

fn leaves_in(record: &TransferRecord) -> usize {
    match record {
        TransferRecord::Add(Message::StateLeaves(part)) => part.leaves.len(),
        TransferRecord::Add(Message::StateSlice(slice)) => slice.leaves.len(),
        _ => 0,
    }
}

#[test]
fn t2_a_part_that_comes_after_its_timeout_counts() {
    let (source, mut transfer, peers) = (Source::of(9, 0), Transfer::default(), [id(1), id(2), id(3)]);
    let (peer, list) = transfer.ask(at(0), EXECUTED, (&peers, 2)).remove(0);
    take(&mut transfer, peer, source.answer(&list).unwrap());
    let asked = transfer.ask(at(0), EXECUTED, (&peers, 2));
    transfer.ask(at(1_700), EXECUTED, (&peers, 2));
    for (peer, part) in &asked {
        let twice = [(); 2].map(|()| take(&mut transfer, *peer, source.answer(part).unwrap()));
        assert_eq!(twice, [Taken::Used, Taken::Unasked]);
    }
    assert_eq!(transfer.progress().unwrap().1, MAX_PARALLEL_PARTS);
}

#[test]
fn t2_a_slow_downlink_carries_few_parts_twice() {
    let source = Source::with_keys(40_000, 9, 0);
    let (mut transfer, peers) = (Transfer::default(), [id(1), id(2), id(3)]);
    let (mut link, mut carried) = (std::collections::VecDeque::new(), 0);
    // The parts that are requested together need 1.7 s.
    while transfer.finish().is_none() {
        let asked = transfer.ask(at(carried * 210), EXECUTED, (&peers, 2));
        link.extend(asked.iter().filter_map(|(peer, request)| Some((*peer, source.answer(request)?))));
        let (peer, answer) = link.pop_front().unwrap();
        take(&mut transfer, peer, answer);
        carried += 1;
    }
    let parts = source.parts.parts.len() as u64;
    assert!(parts >= 100 && carried <= parts + 16, "{carried} answers for {parts} parts");
}

#[test]
fn t2_a_state_comes_from_several_peers_each_part_once() {
    let source = Source::of(9, 0);
    let all = source.parts.parts.len();
    assert!(all >= 8, "{all} parts");
    let asked = std::cell::RefCell::new(BTreeSet::new());
    let (fetched, _, given) = run(&mut Transfer::default(), |from, message| {
        asked.borrow_mut().insert(from);
        source.answer(message)
    });
    assert_eq!((given, asked.into_inner().len()), (all, 3));
    assert_eq!(
        (fetched.header.clone(), fetched.certificate.clone()),
        (source.parts.header, source.parts.certificate)
    );
    assert_eq!((fetched.header.height, fetched.leaves), (Seq::new(9), 2_000));
}

/// A faulty peer divides the state into parts differently than the honest peers do, but its list of
/// parts still hashes to the right root. The leaves that the honest peers send then do not match
/// that list. The replica must not mistake the honest peers for liars.
#[test]
fn t2_a_peer_that_divides_the_state_wrongly_is_found_out() {
    let source = Source::of(9, 0);
    let parts = vec![StatePart::Many(source.parts.header.state_root)];
    let (fetched, ..) = run(&mut Transfer::default(), |from, message| match message {
        Message::Notice(Notice::Fetch(Fetch::StateParts { .. })) if from == id(1) => {
            let parts = StateParts { parts: parts.clone(), ..source.parts.clone() };
            Some(Message::StateParts(Box::new(parts)))
        }
        _ if from == id(1) => None,
        _ => source.answer(message),
    });
    assert_eq!(fetched.leaves, 2_000);
}

/// One peer sends false leaves. The replica detects the first lie and sends that peer no further
/// requests.
#[test]
fn t2_a_source_that_lies_is_dropped_at_its_first_lie() {
    let source = Source::of(9, 0);
    let lies = std::cell::Cell::new(0);
    let mut transfer = Transfer::default();
    let (fetched, _, given) = run(&mut transfer, |from, message| {
        let mut answer = source.answer(message)?;
        if let (true, Message::StateLeaves(leaves)) = (from == id(2), &mut answer) {
            leaves.leaves[0].1[0] ^= 1;
            lies.set(lies.get() + 1);
        }
        Some(answer)
    });
    let most = source.parts.parts.len() + lies.get();
    assert!(lies.get() <= MAX_PARALLEL_PARTS && given <= most, "{} lies, {given} parts", lies.get());
    assert_eq!(fetched.leaves, 2_000);
}

#[test]
fn t2_a_source_that_falls_silent_is_passed_over() {
    let source = Source::of(9, 0);
    let (_, took, given) =
        run(&mut Transfer::default(), |from, message| source.answer(message).filter(|_| from != id(1)));
    assert_eq!(given, source.parts.parts.len(), "nothing is fetched twice");
    assert!(took <= 3 * 1_000, "{took} ms");
}

/// Halfway through the transfer, all peers move on to a later state. The replica must switch to
/// that state, and must keep the parts that it has already fetched if they are unchanged.
#[test]
fn t2_a_target_that_is_gone_is_replaced_and_what_still_matches_is_kept() {
    let (first, later) = (Source::of(9, 0), Source::of(18, 1));
    let all = first.parts.parts.len();
    let before = std::cell::Cell::new(0);
    let mut transfer = Transfer::default();
    let (fetched, _, given) = run(&mut transfer, |_, message| {
        if before.get() < all / 2 {
            let answer = first.answer(message)?;
            before.set(before.get() + usize::from(matches!(answer, Message::StateLeaves(_))));
            return Some(answer);
        }
        later.answer(message)
    });
    assert_eq!(fetched.header, later.parts.header);
    assert!((all..=all + 1).contains(&given), "{given} of {all}");
}

#[test]
fn unrequested_answers_are_ignored() {
    let source = Source::of(9, 0);
    let mut transfer = Transfer::default();
    assert_eq!(transfer.take_parts(id(1), source.parts.clone()), Taken::Unasked);
    let asked = transfer.ask(at(0), EXECUTED, (&[id(1)], 2));
    assert_eq!(asked.len(), 1);
    assert_eq!(transfer.take_parts(id(2), source.parts.clone()), Taken::Unasked);
    assert_eq!(transfer.take_parts(id(1), source.parts.clone()), Taken::Used);
    let leaves = |height| StateLeaves { height: Seq::new(height), index: 0, leaves: Vec::new() };
    assert_eq!(transfer.take_leaves(id(1), leaves(9)), Taken::Unasked);
    transfer.ask(at(0), EXECUTED, (&[id(1)], 2));
    assert_eq!(transfer.take_leaves(id(1), leaves(8)), Taken::Unasked);
    assert_eq!(transfer.take_leaves(id(1), leaves(9)), Taken::Lie);
    assert_eq!(
        transfer.ask(at(5_000), EXECUTED, (&[id(1)], 2)),
        [],
        "the lying peer is asked for nothing more"
    );
    assert_eq!(transfer.progress().map(|(height, held, _)| (height, held)), Some((Seq::new(9), 0)));
    transfer.drop_superseded(Seq::new(9));
    assert_eq!(transfer.progress(), None, "this replica has committed the blocks up to the state");
    assert_eq!(transfer.take_records().last(), Some(TransferRecord::End));
}

#[test]
fn the_next_deadline_is_the_next_overdue_answer() {
    let mut transfer = Transfer::default();
    assert_eq!(transfer.next_deadline(), None);
    transfer.ask(at(7), EXECUTED, (&[id(1), id(2)], 2));
    assert_eq!(transfer.next_deadline(), Some(at(1_007)));
    let asked: Vec<_> = transfer.ask(at(1_007), EXECUTED, (&[id(1), id(2)], 2));
    assert_eq!(asked.iter().map(|(to, _)| *to).collect::<Vec<_>>(), [id(2)], "another peer is asked");
}

/// During a state transfer, a peer offers an older state than the replica asked for. The replica
/// must ignore the offer, and must wait before it asks this peer again.
#[test]
fn an_older_state_than_requested_is_ignored() {
    let (older, source) = (Source::of(5, 1), Source::of(9, 0));
    let mut transfer = Transfer::default();
    transfer.ask(at(0), EXECUTED, (&[id(1)], 2));
    transfer.take_parts(id(1), source.parts.clone());
    let lost = transfer.ask(at(0), EXECUTED, (&[id(1)], 2));
    let asked = transfer.ask(at(1_000), EXECUTED, (&[id(1)], 2));
    let later_state = (id(1), fetch(Fetch::StateParts { above: Seq::new(9) }));
    assert_eq!(asked, [lost, vec![later_state]].concat(), "the peer was silent");
    assert_eq!(transfer.take_parts(id(1), older.parts), Taken::Unasked);
    assert_eq!(transfer.ask(at(1_001), EXECUTED, (&[id(1)], 2)), []);
    assert_eq!(transfer.progress().map(|(height, ..)| height), Some(Seq::new(9)));
}

/// Returns the progress that a replica would recover from disk if it restarted during `transfer`.
fn kept(transfer: &Transfer) -> ResumedTransfer {
    let Target { header, certificate, assembly, .. } = transfer.target.as_ref().unwrap();
    ResumedTransfer { header: header.clone(), certificate: certificate.clone(), assembly: assembly.clone() }
}

#[test]
fn t2_a_transfer_continues_after_a_restart() {
    let source = Source::of(9, 0);
    let all = source.parts.parts.len();
    let mut transfer = Transfer::default();
    let mut given = 0;
    for millis in 0..4 {
        for (to, message) in transfer.ask(at(millis), EXECUTED, (&[id(1), id(2)], 2)) {
            let answer = source.answer(&message).unwrap();
            // Deliver the leaves of only half the parts, as if the process were killed before the
            // other answers arrived.
            if matches!(answer, Message::StateLeaves(_)) && given < all / 2 {
                given += 1;
                take(&mut transfer, to, answer);
            } else if matches!(answer, Message::StateParts(_)) {
                take(&mut transfer, to, answer);
            }
        }
    }
    assert_eq!(transfer.progress(), Some((Seq::new(9), all / 2, all)));
    let mut again = Transfer::default();
    again.resume(kept(&transfer));
    assert_eq!(again.progress(), transfer.progress());
    let (fetched, _, given) = run(&mut again, |_, message| source.answer(message));
    let before: usize = transfer.records.iter().map(leaves_in).sum();
    assert_eq!((given, before + fetched.leaves), (all - all / 2, 2_000));

    // The replica resumes the interrupted transfer again. This time its peers have only a later
    // state.
    let later = Source::of(12, 1);
    let mut again = Transfer::default();
    again.resume(kept(&transfer));
    let (fetched, _, given) = run(&mut again, |_, message| later.answer(message));
    assert_eq!(fetched.header.height, Seq::new(12));
    assert!(given <= all - all / 2 + 1, "{given} of {all}");
}

/// The peers take longer to answer than the replica initially waits. The replica must lengthen its
/// timeout, or the transfer would never finish.
#[test]
fn t2_the_timeout_grows_until_slow_answers_arrive() {
    let source = Source::of(9, 0);
    let (mut transfer, peers) = (Transfer::default(), [id(1), id(2), id(3)]);
    let mut under_way: BTreeMap<u64, Vec<(ReplicaId, Message)>> = BTreeMap::new();
    for millis in (0..400_000).step_by(50) {
        for (to, message) in transfer.ask(at(millis), EXECUTED, (&peers, 2)) {
            under_way
                .entry(millis + 2_800)
                .or_default()
                .extend(source.answer(&message).map(|answer| (to, answer)));
        }
        for (from, answer) in under_way.remove(&millis).into_iter().flatten() {
            take(&mut transfer, from, answer);
        }
        if transfer.finish().is_some() {
            return;
        }
    }
    panic!("the transfer does not end: {:?}", transfer.progress());
}

fn asks_for_slice(message: &Message) -> bool {
    matches!(message, Message::Notice(Notice::Fetch(Fetch::StateSlice { .. })))
}

/// Returns a simulated peer's answer to `message`. This peer treats every part of the state as too
/// large for one message, so it sends each part in smaller pieces, called slices.
fn sliced(source: &Source, message: &Message) -> Option<Message> {
    match *message {
        Message::Notice(Notice::Fetch(Fetch::StateLeaves { height, index })) => {
            Some(Message::StateLeaves(Box::new(StateLeaves::too_large(height, index))))
        }
        Message::Notice(Notice::Fetch(Fetch::StateSlice { height, index, from })) => {
            let (siblings, leaves) = source.state.slice(&from, 10_000).unwrap()?;
            Some(Message::StateSlice(Box::new(StateSlice { height, index, from, siblings, leaves })))
        }
        _ => source.answer(message),
    }
}

/// A replica can fetch a large part of the state in smaller pieces, called slices. In this test,
/// member 1 does not support slices, member 2 sends forged slices, and member 3 sends correct ones.
#[test]
fn t2_only_peers_that_offer_slices_are_asked_for_them() {
    let source = Source::of(9, 0);
    for whole_parts_arrive in [false, true] {
        let (fetched, ..) = run(&mut Transfer::default(), |from, message| {
            if from == id(1) {
                assert!(!asks_for_slice(message));
                return source.answer(message).filter(|_| whole_parts_arrive);
            }
            let mut answer = sliced(&source, message)?;
            if let (true, Message::StateSlice(slice)) = (from == id(2), &mut answer) {
                slice.leaves.pop();
            }
            Some(answer)
        });
        assert_eq!(fetched.leaves, 2_000);
    }
}

#[test]
fn t2_a_peer_that_only_offers_slices_loses_its_turn() {
    let source = Source::of(9, 0);
    let (_, took, _) = run(&mut Transfer::default(), |from, message| match *message {
        Message::Notice(Notice::Fetch(Fetch::StateSlice { height, index, .. })) if from == id(1) => {
            sliced(&source, &fetch(Fetch::StateLeaves { height, index }))
        }
        _ => sliced(&source, message),
    });
    assert!(took < 4_000, "{took} ms");
}

#[test]
fn a_repeated_slice_is_no_lie_and_a_reconnected_peer_must_offer_slices_again() {
    let source = Source::of(9, 0);
    let mut transfer = Transfer::default();
    let ask = |transfer: &mut Transfer| transfer.ask(at(0), EXECUTED, (&[id(1)], 2)).remove(0).1;
    let [_list, _offer, slice] = [(); 3].map(|()| {
        let answer = sliced(&source, &ask(&mut transfer)).unwrap();
        assert_eq!(take(&mut transfer, id(1), answer.clone()), Taken::Used);
        answer
    });
    transfer.reconnected(id(1));
    assert!(!asks_for_slice(&ask(&mut transfer)));
    assert_eq!(take(&mut transfer, id(1), slice), Taken::Unasked);
}

#[test]
fn t2_an_only_peer_is_asked_again_after_one_timeout() {
    let (source, peers) = (Source::of(9, 0), [id(1)]);
    let mut transfer = Transfer::default();
    let (_, request) = transfer.ask(at(0), EXECUTED, (&peers, 1)).remove(0);
    take(&mut transfer, id(1), source.answer(&request).unwrap());
    let lost = transfer.ask(at(0), EXECUTED, (&peers, 1));
    assert!(!lost.is_empty());
    let later_state = (id(1), fetch(Fetch::StateParts { above: Seq::new(9) }));
    assert_eq!(transfer.ask(at(1_000), EXECUTED, (&peers, 1)), [lost, vec![later_state]].concat());
}

#[test]
fn t2_the_timeout_stays_when_a_peer_leaves() {
    let mut transfer = Transfer::default();
    for millis in (0..8_000).step_by(10) {
        transfer.ask(at(millis), EXECUTED, (&[id(1), id(2)], 1));
    }
    assert_eq!(transfer.next_deadline(), Some(at(10_000)));
    transfer.ask(at(8_000), EXECUTED, (&[id(1)], 1));
    assert_eq!(transfer.next_deadline(), Some(at(10_000)));
}

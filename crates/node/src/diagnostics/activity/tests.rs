use super::*;
use quorate_pbft::{Phase, Report, ViewChangeReason};
use quorate_types::{Digest, LedgerId, Member, PublicKey, Signature, StatementKind, limits};

const ME: u16 = 3;
const DIGEST: Digest = Digest([7; 32]);

/// The record of member 3 of four, with the status of its replica.
struct Replica {
    activity: Activity,
    status: ReplicaStatus,
}

fn members(epoch: u64) -> Members {
    let member = |at: u8| Member {
        name: format!("node{at}"),
        vote: PublicKey([at; 32]),
        transport: PublicKey([at + 4; 32]),
        store: None,
    };
    Members::new(LedgerId([1; 32]), Epoch::new(epoch), 1, (0..4).map(member).collect()).unwrap()
}

fn prepare(view: u64, seq: u64) -> Statement {
    Statement::Prepare { view: View::new(view), seq: Seq::new(seq), digest: DIGEST }
}

fn pre_prepare(view: u64, seq: u64) -> Statement {
    Statement::PrePrepare { view: View::new(view), seq: Seq::new(seq), digest: DIGEST }
}

fn view_change(view: u64) -> Statement {
    let view = View::new(view);
    Statement::ViewChange { view, stable_checkpoint: Seq::ZERO, checkpoint_proof: DIGEST, prepared: DIGEST }
}

impl Replica {
    fn new() -> Self {
        let status = ReplicaStatus {
            me: ReplicaId::new(ME),
            epoch: Epoch::ZERO,
            view: View::ZERO,
            active: true,
            primary: ReplicaId::new(0),
            phase: Phase::Normal,
            stable_checkpoint: Seq::ZERO,
            local_checkpoint: Seq::ZERO,
            proposed: Seq::ZERO,
            prepared: Seq::ZERO,
            committed: Seq::ZERO,
            executed: Seq::ZERO,
            certified: Seq::ZERO,
            two_results: None,
            pool_requests: 0,
            pool_bytes: 0,
            waiting: false,
            suspicion: None,
            is_term_overdue: false,
            bad_service: None,
            doubted: false,
            view_timeout_ms: 0,
            view_changes: 0,
            hello_missing: 0,
            needs_state: false,
            installing: false,
            may_serve_read_index: true,
            pair: None,
        };
        let activity = Activity::new(&members(0), status.me);
        activity.begin(&members(0), &status);
        Self { activity, status }
    }

    fn reach(&mut self, view: u64, executed: u64) {
        (self.status.view, self.status.executed) = (View::new(view), Seq::new(executed));
        self.activity.handled(None, &self.status);
    }

    fn signed(&self, signer: u16, statement: Statement) -> SignedStatement {
        let (epoch, signer) = (self.status.epoch, ReplicaId::new(signer));
        SignedStatement { epoch, signer, statement, signature: Signature([0; 64]) }
    }

    fn gets(&self, from: u16, at_us: u64, content: Content) {
        let received = Received { from: ReplicaId::new(from), at_us, content: Some(content) };
        self.activity.handled(Some(received), &self.status);
    }

    fn hears(&self, signer: u16, statement: Statement) {
        self.gets(signer, 1, Content::Statement(self.signed(signer, statement)));
    }

    fn hears_new_view(&self, signer: u16, view: u64, chosen: usize, slots: usize) {
        let (chosen, proposals) = (vec![(ReplicaId::new(0), DIGEST); chosen], vec![DIGEST; slots]);
        let statement = Statement::NewView { view: View::new(view), chosen, min: Seq::ZERO, proposals };
        let (statement, proposals) = (self.signed(signer, statement), vec![Signature([0; 64]); slots]);
        self.gets(
            signer,
            1,
            Content::NewView(Arc::new(NewView { statement, proposals, view_changes: vec![] })),
        );
    }

    fn hears_status(&self, from: u16, view: u64, suspicion: Option<Suspicion>, at_ms: u64) {
        let content = Content::Status { epoch: self.status.epoch, view: View::new(view), suspicion };
        self.gets(from, at_ms * 1_000, content);
    }

    fn sends(&self, signer: u16, statement: Statement) {
        self.activity.performed(&Effect::Broadcast(Message::Vote(self.signed(signer, statement))));
    }

    /// The kind, signer and view of each vote.
    fn votes(&self, slot: u64) -> Vec<(StatementKind, u16, u64)> {
        let of = |Vote { signed, .. }: Vote| {
            (signed.statement.kind(), signed.signer.get(), signed.statement.view().map_or(0, View::get))
        };
        self.activity.excerpt(0, Seq::new(slot)).votes.into_iter().map(of).collect()
    }

    fn kept(&self, after: u64) -> Vec<Event> {
        self.activity.excerpt(after, Seq::ZERO).events
    }

    /// The kind, member and view of each event after the start.
    fn events(&self) -> Vec<(&'static str, u16, u64)> {
        self.kept(1).iter().map(|event| (event.kind, event.member.get(), event.view.get())).collect()
    }
}

#[test]
fn a_later_view_replaces_a_vote_only_until_the_slot_is_executed() {
    let mut replica = Replica::new();
    for seq in [1, 2, 1, 2] {
        replica.hears(2, prepare(0, seq));
    }
    replica.reach(0, 1);
    replica.reach(1, 1);
    replica.hears_new_view(1, 1, 3, 2);
    for (view, seq) in [(1, 1), (1, 2), (0, 2)] {
        replica.hears(2, prepare(view, seq));
    }
    replica.hears(0, prepare(1, 1));
    replica.hears(1, prepare(0, 1));
    assert_eq!(replica.votes(1), [(StatementKind::Prepare, 2, 0), (StatementKind::Prepare, 1, 0)]);
    assert_eq!(replica.votes(2), [(StatementKind::Prepare, 2, 1), (StatementKind::PrePrepare, 1, 1)]);
}

#[test]
fn an_own_vote_counts_when_it_first_leaves() {
    let replica = Replica::new();
    replica.gets(1, 1, Content::Statement(replica.signed(ME, prepare(0, 1))));
    replica.sends(0, pre_prepare(0, 1));
    assert_eq!(replica.votes(1), []);
    let times = || replica.activity.excerpt(0, Seq::new(1)).votes.iter().map(|vote| vote.at_us).collect();
    replica.sends(ME, prepare(0, 1));
    let first: Vec<u64> = times();
    while replica.activity.now_us() == first[0] {
        std::thread::yield_now();
    }
    replica.sends(ME, prepare(0, 1));
    assert_eq!(times(), first);
}

#[test]
fn votes_for_any_slot_or_view_push_no_executed_slot_out() {
    let mut replica = Replica::new();
    for seq in 1..=1_000 {
        replica.hears(2, prepare(0, seq));
        replica.reach(0, seq);
    }
    for seq in (0..3_000).chain([u64::MAX]) {
        replica.hears(1, prepare(u64::MAX, seq));
        replica.hears(1, pre_prepare(0, seq));
        replica.hears(1, prepare(1, seq));
    }
    for seq in 0..3_000 {
        let expected: &[_] = match seq {
            745..=1_000 => &[(StatementKind::Prepare, 2, 0)],
            1_001..=1_256 => &[(StatementKind::Prepare, 1, 1)],
            _ => &[],
        };
        assert_eq!(replica.votes(seq), expected, "slot {seq}");
    }
}

#[test]
fn a_faulty_member_gets_only_a_few_events() {
    let mut replica = Replica::new();
    replica.reach(1_000, 0);
    replica.hears_status(2, 1_000, Some(Suspicion::Silence), 0);
    for (round, view) in (0..3).flat_map(|round| (0..2_000).map(move |view| (round, view))) {
        replica.hears(1, view_change(view));
        replica.hears(1, pre_prepare(view, 1));
        replica.hears_new_view(1, view, 3, 0);
        replica.hears_status(1, view, None, round * 5_000);
        replica.hears_status(1, view, Some(Suspicion::Slow), round * 5_000);
    }
    let events = replica.events();
    assert_eq!(events[0], ("suspicion", 2, 1_000));
    assert_eq!(events.len(), 1 + 4 + 4 + 2, "views 999 to 1,002, and it leads one of them: {events:?}");
}

#[test]
fn a_suspicion_is_recorded_again_only_after_it_was_withdrawn() {
    let replica = Replica::new();
    let recorded =
        || replica.kept(1).iter().map(|event| (event.index, event.at_us / 1_000)).collect::<Vec<_>>();
    for at_ms in [10, 20, 5_000] {
        replica.hears_status(1, 0, Some(Suspicion::Silence), at_ms);
    }
    assert_eq!(recorded(), [(2, 10)]);
    for at_ms in 6_000..6_900 {
        replica.hears_status(1, 0, None, at_ms);
        replica.hears_status(1, 0, Some(Suspicion::Silence), at_ms);
    }
    assert_eq!(recorded(), [(3, 6_000)]);
}

#[test]
fn the_last_256_events_stay_and_fit_into_one_answer() {
    let mut replica = Replica::new();
    for view in 1..=300 {
        replica.reach(view, 0);
        replica.hears(1, view_change(view));
    }
    let indexes = |after| replica.kept(after).iter().map(|event| event.index).collect::<Vec<_>>();
    assert_eq!(indexes(0), (46..=301).collect::<Vec<_>>());
    assert_eq!(indexes(299), [300, 301]);
    replica.hears_new_view(1, 301, 5, 0);
    assert!(indexes(301).is_empty(), "it names more VIEW-CHANGEs than there are members");

    let chosen = vec![(ReplicaId::new(0), DIGEST); limits::MAX_MEMBERS.into()];
    let proposals = (0..limits::MAX_WINDOW).map(|_| DIGEST).collect();
    let largest = Statement::NewView { view: View::MAX, chosen, min: Seq::MAX, proposals };
    assert!(largest.signed_bytes(&LedgerId([1; 32]), Epoch::MAX).len() < 12 << 10);
}

#[test]
fn the_steps_of_a_view_change_tell_when_the_old_primary_was_heard() {
    let mut replica = Replica::new();
    let (view, primary) = (View::new(1), ReplicaId::new(1));
    replica.hears_status(0, 0, None, 7);
    replica.reach(1, 0);
    let started = Report::ViewChangeStarted { view, reason: ViewChangeReason::Timeout };
    replica.activity.performed(&Effect::Report(started));
    replica.sends(ME, view_change(1));
    replica.hears_new_view(1, 1, 3, 0);
    replica.activity.performed(&Effect::Report(Report::ViewActive { view, primary }));
    replica.hears(1, pre_prepare(1, 1));
    replica.hears(1, pre_prepare(1, 2));
    let steps: Vec<_> =
        replica.kept(0).iter().map(|one| (one.kind, one.reason, one.primary_heard_us)).collect();
    let old = Some(7_000);
    let change = [("view-change", "timeout", old), ("new-view", "", old), ("view-active", "", old)];
    assert_eq!(steps, [&[("view-active", "", None)], &change[..], &[("pre-prepare", "", Some(1))]].concat());
}

#[test]
fn a_new_epoch_keeps_the_events_and_the_executed_slots() {
    let mut replica = Replica::new();
    replica.hears(2, prepare(0, 1));
    replica.reach(0, 1);
    replica.hears(2, prepare(1, 2));
    replica.hears(2, view_change(1));
    replica.status.epoch = Epoch::new(1);
    replica.activity.begin(&members(1), &replica.status);
    replica.hears(0, prepare(0, 1));
    replica.hears(2, prepare(0, 2));
    replica.hears(2, view_change(1));
    assert_eq!([replica.votes(1), replica.votes(2)], [[(StatementKind::Prepare, 2, 0)]; 2]);
    assert_eq!(replica.events(), [("view-change", 2, 1), ("view-active", ME, 0), ("view-change", 2, 1)]);
}

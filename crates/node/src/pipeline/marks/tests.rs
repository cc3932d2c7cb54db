use super::*;
use futures_util::FutureExt;
use futures_util::future::join_all;
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_types::{Epoch, Genesis, GenesisMember, LedgerTime, Message};
use std::cell::Cell;
use std::pin::pin;
use tokio::sync::mpsc;

fn key(seed: u16) -> Ed25519Signer {
    Ed25519Signer::from_seed(&[u8::try_from(seed + 1).unwrap(); 32])
}

/// Member 0 of four. The test plays the others.
struct Gateway {
    marks: Marks,
    trust: TrustRoot,
    height: watch::Sender<Seq>,
    signed: Cell<usize>,
    sent: mpsc::UnboundedSender<(u16, Frame)>,
    frames: tokio::sync::Mutex<mpsc::UnboundedReceiver<(u16, Frame)>>,
}

impl Replica for Gateway {
    fn trust(&self) -> &TrustRoot {
        &self.trust
    }

    fn me(&self) -> ReplicaId {
        ReplicaId::new(0)
    }

    async fn mark(&self, nonce: &Nonce) -> Option<(Seq, Signature)> {
        self.signed.set(self.signed.get() + 1);
        Some((self.height(), self.sign(0, Epoch::ZERO, nonce, self.height())))
    }

    fn height(&self) -> Seq {
        *self.height.borrow()
    }

    fn progress(&self) -> watch::Receiver<Seq> {
        self.height.subscribe()
    }

    fn send(&self, to: ReplicaId, frame: Vec<u8>) {
        self.sent.send((to.get(), Frame::decode(&frame).unwrap())).unwrap();
    }
}

impl Gateway {
    /// A gateway that has executed block 5.
    fn new() -> Self {
        let member =
            |id| GenesisMember::new(format!("r{id}"), key(id).public_key(), key(id + 9).public_key());
        let genesis = Genesis::new("test", LedgerTime(1_000), (0..4).map(member).collect());
        let (marks, (sent, frames)) = (Marks::default(), mpsc::unbounded_channel());
        (1..4).for_each(|peer| marks.connected(ReplicaId::new(peer)));
        let (trust, height) = (TrustRoot::from_genesis(genesis).unwrap(), watch::Sender::new(Seq::new(5)));
        Self { marks, trust, height, signed: Cell::new(0), sent, frames: frames.into() }
    }

    async fn during(&self, test: impl Future<Output = ()>) {
        tokio::select! {
            () = self.marks.run(self) => unreachable!(),
            done = tokio::time::timeout(Duration::from_secs(60), test) => done.unwrap(),
        }
    }

    fn sign(&self, member: u16, epoch: Epoch, nonce: &Nonce, executed: Seq) -> Signature {
        key(member).sign(&ReadMark::signed_bytes(&self.trust.ledger(), epoch, nonce, executed))
    }

    fn answer(&self, member: u16, nonce: Nonce, executed: u64) {
        self.answer_in(Epoch::ZERO, member, nonce, executed);
    }

    fn answer_in(&self, epoch: Epoch, member: u16, nonce: Nonce, executed: u64) {
        let executed = Seq::new(executed);
        let frame = Frame::Mark(nonce, executed, self.sign(member, epoch, &nonce, executed));
        assert!(self.marks.receive(ReplicaId::new(member), &frame.encode()));
    }

    /// Waits for a request to member 3, which is asked last, and returns its nonce.
    async fn asked(&self) -> Nonce {
        loop {
            if let Some((3, Frame::Ask(nonce))) = self.frames.lock().await.recv().await {
                return nonce;
            }
        }
    }

    /// Waits until the round has seen all answers, and has gone on.
    async fn goes_on(&self) {
        while self.frames.lock().await.try_recv().is_ok() {}
        self.asked().await;
    }

    fn obstacle(&self) -> String {
        self.marks.obstacle(&self.trust, self.height())
    }
}

#[tokio::test]
async fn x7_reads_share_a_round_only_if_they_came_before_it() {
    let gateway = Gateway::new();
    let test = async {
        let mut early = pin!(join_all((0..20).map(|_| gateway.marks.caught_up())));
        assert!(early.as_mut().now_or_never().is_none());
        let first = gateway.asked().await;
        let mut late = pin!(gateway.marks.caught_up());
        assert!(late.as_mut().now_or_never().is_none());
        (1..3).for_each(|member| gateway.answer(member, first, 5));
        // The round for the late read may begin as soon as the first ends, so count before that.
        assert_eq!(gateway.signed.get(), 1, "twenty reads take one round");
        early.await;
        let mut second = first;
        while second == first {
            second = gateway.asked().await;
        }
        (1..3).for_each(|member| gateway.answer(member, first, 5));
        gateway.goes_on().await;
        assert!(late.as_mut().now_or_never().is_none(), "marks for an earlier nonce do not count");
        (1..3).for_each(|member| gateway.answer(member, second, 5));
        late.await;
    };
    gateway.during(test).await;
}

#[tokio::test]
async fn x7_a_read_waits_for_a_quorum_and_then_for_its_blocks() {
    let gateway = Gateway::new();
    gateway.marks.disconnected(ReplicaId::new(2));
    let test = async {
        let mut read = pin!(gateway.marks.caught_up());
        assert!(read.as_mut().now_or_never().is_none());
        let nonce = gateway.asked().await;
        gateway.answer(1, nonce, 9);
        gateway.answer_in(Epoch::new(1), 3, nonce, 5);
        gateway.goes_on().await;
        let why = gateway.obstacle();
        assert!(why.ends_with("from r2, r3"), "{why}");
        gateway.answer(3, nonce, 5);
        while !gateway.obstacle().contains("other members report block 9") {
            sleep(PACE).await;
        }
        assert!(read.as_mut().now_or_never().is_none());
        gateway.height.send_replace(Seq::new(9));
        read.await;
    };
    gateway.during(test).await;
}

#[tokio::test]
async fn x7_an_inflated_mark_holds_up_no_read() {
    let gateway = Gateway::new();
    let test = async {
        let mut read = pin!(gateway.marks.caught_up());
        assert!(read.as_mut().now_or_never().is_none());
        let nonce = gateway.asked().await;
        gateway.answer(1, nonce, u64::MAX);
        gateway.answer(2, nonce, 5);
        gateway.goes_on().await;
        assert!(read.as_mut().now_or_never().is_none());
        gateway.answer(3, nonce, 4);
        read.await;
    };
    gateway.during(test).await;
}

#[tokio::test]
async fn of_a_burst_of_requests_only_the_latest_get_a_signature_each_in_its_turn() {
    let (gateway, begun) = (Gateway::new(), Instant::now());
    for number in 0..200 {
        gateway.marks.receive(ReplicaId::new(1), &Frame::Ask([number; 32]).encode());
    }
    let test = async {
        for number in (0..200).skip(200 - ASKS) {
            let sent = gateway.frames.lock().await.recv().await;
            assert!(matches!(sent, Some((1, Frame::Mark(nonce, ..))) if nonce == [number; 32]), "{sent:?}");
        }
        assert_eq!(gateway.signed.get(), ASKS);
        assert!(begun.elapsed() >= PACE * u32::try_from(ASKS - 1).unwrap());
    };
    gateway.during(test).await;
}

#[tokio::test]
async fn x1_a_flood_of_relays_takes_one_window_and_lets_other_connections_take_turns() {
    let (gateway, peer) = (Gateway::new(), ReplicaId::new(3));
    let (flooder, other) = (RelayTurn::default(), RelayTurn::default());
    let test = async {
        assert_eq!(gateway.marks.relay(ReplicaId::new(9), [0; 32], &other).await, None);
        // A call that is cancelled keeps its place.
        for number in 0..100 {
            let call = tokio::task::unconstrained(gateway.marks.relay(peer, [number; 32], &flooder));
            assert!(call.now_or_never().is_none());
        }
        let mut flood =
            pin!(join_all((100..110).map(|number| gateway.marks.relay(peer, [number; 32], &flooder))));
        let mut read = pin!(gateway.marks.relay(peer, [200; 32], &other));
        assert!(flood.as_mut().now_or_never().is_none() && read.as_mut().now_or_never().is_none());
        for number in (0..).take(relay::WINDOW) {
            assert_eq!(gateway.asked().await, [number; 32]);
        }
        assert!(gateway.frames.lock().await.try_recv().is_err());
        (0..2).for_each(|number| gateway.answer(3, [number; 32], 5));
        let answer = async {
            let mut asked = [gateway.asked().await, gateway.asked().await];
            asked.sort_unstable();
            assert_eq!(asked, [[100; 32], [200; 32]]);
            gateway.answer(3, [200; 32], 7);
            pending().await
        };
        let mark = tokio::select! { mark = read => mark, _ = flood => None, never = answer => never };
        assert_eq!(mark.map(|(executed, _)| executed), Some(Seq::new(7)));
    };
    gateway.during(test).await;
}

#[test]
fn frames_have_one_length_and_differ_from_messages() {
    for frame in [Frame::Ask([1; 32]), Frame::Mark([2; 32], Seq::MAX, Signature([3; 64]))] {
        let bytes = frame.encode();
        assert!(quorate_codec::decode::<Message>(&bytes).is_err());
        assert!((0..bytes.len()).all(|length| Frame::decode(&bytes[..length]).is_none()));
        assert_eq!(Frame::decode(&[&bytes[..], &[0]].concat()), None);
        assert_eq!(Frame::decode(&bytes), Some(frame));
    }
}

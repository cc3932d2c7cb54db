use super::*;
use futures_util::future::join_all;
use quorate_crypto::Ed25519Signer;
use quorate_custody::ExternalSigner;

/// Takes 2 ms, and fails while `is_away`. Notes each message, with the times at which its signing began and ended.
#[derive(Default)]
struct Device {
    is_away: AtomicBool,
    signed: Mutex<Vec<(Vec<u8>, Instant, Instant)>>,
}

struct Plugged(Arc<Device>);

impl ExternalSigner for Plugged {
    fn public_key(&self) -> PublicKey {
        Ed25519Signer::from_seed(&[1; 32]).public_key()
    }

    fn sign(&self, message: &[u8]) -> std::io::Result<Signature> {
        if self.0.is_away.load(Ordering::SeqCst) {
            return Err(std::io::Error::other("unplugged"));
        }
        let begun = Instant::now();
        std::thread::sleep(Duration::from_millis(2));
        lock(&self.0.signed).push((message.to_vec(), begun, Instant::now()));
        Ok(Ed25519Signer::from_seed(&[1; 32]).sign(message))
    }
}

fn plugged() -> (Arc<Device>, Arc<VoteSigner>) {
    let (device, metrics) = (Arc::<Device>::default(), Arc::new(Metrics::new("alice", "ledger", "id")));
    let key = SigningKey::external(Plugged(device.clone()));
    (device, Arc::new(VoteSigner::new(key, &Parameters::default(), metrics, Arc::default())))
}

#[tokio::test]
async fn a_flood_gets_a_quarter_of_the_time_and_delays_a_peer_by_two_turns() {
    let (device, signer) = plugged();
    // While the test has the turn, all requests line up.
    let turn = signer.lanes[0].turn.lock().await;
    let flood = join_all((0..100).map(|_| signer.sign(Lane::Anybody, signer.key(), b"flood".into())));
    let (flood, peer, ()) = tokio::join!(biased; tokio::task::unconstrained(flood), signer.sign(Lane::Known, signer.key(), b"peer".into()), async { drop(turn) });
    assert!(peer.is_ok());
    assert_eq!(flood.iter().filter(|signed| matches!(signed, Err(Unsigned::Busy))).count(), 100 - PLACES);
    let signed = lock(&device.signed).clone();
    assert!(signed.iter().position(|(message, ..)| message == b"peer").unwrap() <= 2);
    for pair in signed.windows(2) {
        let [(_, begun, ended), (_, next, _)] = pair else { unreachable!() };
        assert!(*next - *ended >= (3 * (*ended - *begun)).min(AWAY_AFTER));
    }
    assert_eq!(signer.alarm().unwrap().kind, alarm::SLOW_SIGNER);

    signer.set_changes_view(true);
    assert!(matches!(signer.sign(Lane::Known, signer.key(), Vec::new()).await, Err(Unsigned::Busy)));
    let waiting = signer.sign(Lane::Known, signer.key(), Vec::new());
    let (signed, ()) = tokio::join!(biased; waiting, async { signer.set_changes_view(false) });
    assert!(signed.is_ok(), "a planned view change refuses nothing");
}

#[tokio::test]
async fn the_next_key_of_a_rotation_waits_for_nothing_of_the_present_one() {
    let (metrics, device) = (Arc::new(Metrics::new("alice", "ledger", "id")), Arc::<Device>::default());
    let present = Ed25519Signer::from_seed(&[2; 32]).into();
    let signer = Arc::new(VoteSigner::new(present, &Parameters::default(), metrics, Arc::default()));
    let _turn = signer.lanes[0].turn.lock().await;
    signer.set_changes_view(true);
    assert!(signer.sign(Lane::Anybody, &SigningKey::external(Plugged(device)), Vec::new()).await.is_ok());
}

#[test]
fn the_core_waits_for_its_signer_until_the_run_ends() {
    for comes_back in [true, false] {
        let (device, signer) = plugged();
        device.is_away.store(true, Ordering::SeqCst);
        let core = CoreSigner(signer.clone());
        let voting = std::thread::spawn(move || core.sign(b"vote"));
        while !signer.why_away().is_some_and(|why| why.contains("unplugged")) {
            std::thread::yield_now();
        }
        assert_eq!(signer.alarm().unwrap().kind, alarm::SIGNER_AWAY);
        if comes_back {
            device.is_away.store(false, Ordering::SeqCst)
        } else {
            signer.end_run()
        }
        assert_eq!(voting.join().unwrap() == Ed25519Signer::from_seed(&[1; 32]).sign(b"vote"), comes_back);
        assert_eq!(signer.has_given_up(), !comes_back);
        assert_eq!(signer.why_away().is_none(), comes_back);
    }
}

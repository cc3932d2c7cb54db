use super::*;
use quorate_types::{LedgerId, LedgerTime, Number, PublicKey, SessionId, Signature, Transaction};

/// Creates `count` routes that lead to channels instead of real gateways. Also returns each
/// channel's receiver, so that a test can see which transactions took which route.
pub(crate) fn routes(count: usize) -> (Vec<Route>, Vec<mpsc::Receiver<v1::Transaction>>) {
    let route = |index: usize| {
        let (transactions, waiting) = mpsc::channel(8);
        (Route::new(format!("http://127.0.0.1:{}", index + 1), transactions), waiting)
    };
    (0..count).map(route).unzip()
}

pub(crate) fn attempts() -> Attempts {
    let transaction = Transaction {
        ledger: LedgerId([0; 32]),
        sender: PublicKey([0; 32]),
        session: SessionId::new(0),
        number: Number::ZERO,
        valid_until: LedgerTime(0),
        app: "kv".to_owned(),
        payload: Vec::new(),
    };
    let signed = SignedTransaction { transaction, signature: Signature([0; 64]) };
    Attempts::new(Arc::new(signed), Pick::default(), Duration::from_secs(1))
}

/// Every gateway must be tried once before any is tried twice. Without this rule, a gateway that
/// immediately answers "busy" or "unknown" could get every attempt.
#[tokio::test]
async fn c2_a_gateway_gets_a_second_attempt_only_after_all_others() {
    let (mut routes, _waiting) = routes(4);
    let mut attempts = attempts();
    let mut order = Vec::new();
    for _ in 0..8 {
        attempts.send_to_another(&mut routes, 2);
        let (asked, _) = attempts.waiting.pop_first().expect("one gateway got it");
        order.push(asked);
    }
    assert_eq!(order, [2, 3, 0, 1, 2, 3, 0, 1]);
}

#[tokio::test]
async fn c2_an_avoided_gateway_is_asked_last() {
    let (mut routes, _waiting) = routes(3);
    routes[0].avoid_until = Instant::now() + MAX_AVOIDANCE;
    let mut attempts = attempts();
    for _ in 0..4 {
        attempts.send_to_another(&mut routes, 0);
        assert_ne!(attempts.waiting.pop_first().expect("one gateway got it").0, 0);
    }
    attempts.refused = BTreeMap::from([(1, ErrorCode::Pruned), (2, ErrorCode::Pruned)]);
    attempts.send_to_another(&mut routes, 0);
    assert_eq!(attempts.waiting.pop_first().map(|(index, _)| index), Some(0));
}

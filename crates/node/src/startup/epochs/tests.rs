use super::*;
use quorate_proof::Receipt;
use quorate_types::Epoch;
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, KeyPair};

/// The genesis of the test vectors, and the handovers that ended its first epochs.
fn genesis_and_handovers() -> (TrustRoot, Vec<Handover>) {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/vectors/receipts.json");
    let vectors: serde_json::Value = serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
    let genesis = quorate_proof::genesis_file::parse(vectors["genesis"].as_str().unwrap()).unwrap();
    let receipts = vectors["receipts"].as_array().unwrap();
    let later = receipts.iter().find(|receipt| receipt["what"] == "of the third epoch").unwrap();
    let receipt = Receipt::from_json(later["text"].as_str().unwrap()).unwrap();
    (TrustRoot::from_genesis(genesis).unwrap(), receipt.handovers)
}

/// A node stores the handovers that it needs for a restart. A forged handover from a gateway must
/// not overwrite a stored one.
#[test]
fn g2_an_invalid_handover_replaces_no_valid_one() {
    let directory = tempfile::tempdir().unwrap();
    let (mut trust, handovers) = genesis_and_handovers();
    assert_eq!(keep_valid(&trust, &handovers, directory.path()), Ok(true));
    let kept = Handovers::new(RealDisk::open(directory.path()).unwrap(), trust.ledger());
    let first = || kept.get(Epoch::ZERO).unwrap();
    assert_eq!(first().as_ref(), handovers.first());
    for handover in &handovers {
        trust.follow(handover).unwrap();
    }
    let mut forged = handovers[0].clone();
    forged.certificate.signatures.clear();
    assert_eq!(keep_valid(&trust, &[forged], directory.path()), Ok(false));
    assert_eq!(first().as_ref(), handovers.first());
}

/// Public CAs issue certificates that are valid only for server authentication. A node cannot use
/// such a certificate to connect to a gateway that requires client certificates, and `refusal` must
/// detect this problem in the node's configuration.
#[test]
fn a_certificate_for_servers_only_cannot_be_shown_to_gateways() {
    use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
    let directory = tempfile::tempdir().unwrap();
    let certificate = |name: &str, purposes: &[ExtendedKeyUsagePurpose]| {
        let mut parameters = CertificateParams::new(vec!["node.example".to_owned()]).unwrap();
        parameters.extended_key_usages = purposes.to_vec();
        let path = directory.path().join(name);
        let pem = parameters.self_signed(&KeyPair::generate().unwrap()).unwrap().pem();
        std::fs::write(&path, pem).unwrap();
        Some(path)
    };
    let mut config = FileConfig::default();
    let own = certificate("server.pem", &[ServerAuth]);
    (config.api.tls_cert, config.api.tls_key) = (own.clone(), own.clone());
    assert_eq!(refusal(&config), None, "the client API asks for no certificates");
    config.api.tls_clients = own;
    assert!(refusal(&config).is_some());
    let both = certificate("both.pem", &[ServerAuth, ClientAuth]);
    (config.peer.gateways_cert, config.peer.gateways_key) = (both.clone(), both.clone());
    config.api.tls_clients = both;
    assert_eq!(refusal(&config), None);
}

#[test]
fn a_connected_node_asks_every_other_gateway_and_never_itself() {
    let mut genesis = genesis_and_handovers().0.genesis().clone();
    for (number, member) in genesis.members.iter_mut().enumerate() {
        member.api = format!("http://first{number}:7238");
    }
    let trust = TrustRoot::from_genesis(genesis).unwrap();
    let mut seats = trust.seats().clone();
    seats.seats[0].api = "http://moved0:7238".to_owned();
    seats.seats[1].api = "http://moved1:7238".to_owned();
    let gateways = other_gateways(&FileConfig::default(), &trust, &seats, 0);
    assert_eq!(gateways.len(), 4, "{gateways:?}");
    assert!(gateways.iter().all(|gateway| !gateway.contains("0:")), "{gateways:?}");
    let start = Instant::now();
    let mut turns = Turns::new(start);
    let ask = |now| turns.is_due(true, now).then(|| turns.next(&gateways, now).unwrap().clone());
    let asked: Vec<String> = (1..=40).map(|tick| start + ASK_INTERVAL * tick).filter_map(ask).collect();
    assert_eq!(asked, gateways);
}

#[test]
fn g2_claims_of_a_later_epoch_prompt_a_stuck_node_once_in_each_interval() {
    let (start, gateways) = (Instant::now(), [String::new()]);
    let questions = |executed: fn(u64) -> u64| {
        let mut turns = Turns::new(start);
        let asks = |ms: &u64| {
            let now = start + Duration::from_millis(*ms);
            turns.is_prompted(Seq::new(executed(*ms)), now) && turns.next(&gateways, now).is_some()
        };
        Vec::from_iter((0..5_000).filter(asks))
    };
    assert_eq!(questions(|_| 0), [0, 2_000, 4_000], "a node without blocks");
    assert_eq!(questions(|_| 7), [2_000, 4_000], "a node that gets no further");
    assert_eq!(questions(|ms| 1 + ms / 1_000), [0; 0], "a node that catches up");
}

/// Gateways that answer as their names say. The slow ones need longer than [`GATEWAY_TIMEOUT`] to connect.
async fn answer_of(gateway: &str) -> Result<bool, String> {
    let (seconds, answer) = match gateway {
        "quick, no news" => (0, Ok(false)),
        "slow, news" => (6, Ok(true)),
        _ => (OPEN_LIMIT.as_secs(), Err("no answer".to_owned())),
    };
    sleep(Duration::from_secs(seconds)).await;
    answer
}

#[tokio::test(start_paused = true)]
async fn quick_gateways_hide_no_later_epoch() {
    let gateways = ["quick, no news", "slow, news", "off"].map(str::to_owned);
    assert_eq!(ask_all(&gateways, 2, answer_of).await, Ok(true));
    let gateways = ["quick, no news", "quick, no news", "slow, news", "off"].map(str::to_owned);
    assert!(timeout(SLOW_LOOKUP, keep_asking(&gateways, answer_of)).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_machine_that_is_off_delays_no_answer() {
    let gateways = ["quick, no news", "quick, no news", "off"].map(str::to_owned);
    assert_eq!(timeout(2 * GATEWAY_TIMEOUT, ask_all(&gateways, 2, answer_of)).await, Ok(Ok(false)));
    assert_eq!(ask_all(&gateways[2..], 2, answer_of).await, Err(("off", "no answer".to_owned())));

    let admitted = tokio::time::Instant::now() + ASK_INTERVAL * 3;
    let ask =
        |gateway| answer_of(gateway).map(|answer| answer.map(|_| tokio::time::Instant::now() > admitted));
    assert!(timeout(ASK_INTERVAL * 5, keep_asking(&gateways, ask)).await.is_ok());
}

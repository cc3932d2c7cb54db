use super::*;
use crate::api::tls::TlsListener;
use axum::serve::Listener;
use quorate_api::Tls;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// The first moment of the year 2040.
const Y2040_MS: u64 = 2_208_988_800_000;
const NOW_MS: u64 = Y2040_MS - 100 * DAY_MS;
const API: &str = "https://10.0.0.1:7238";

/// A certificate and its key.
struct Made {
    pem: String,
    key: String,
    issuer: Issuer<'static, KeyPair>,
}

/// Makes a certificate that is valid from `from` to `until`, in days after [`NOW_MS`]. A `name` that
/// ends in `CA` makes an authority.
fn make(name: &str, (from, until): (i64, i64), by: Option<&Made>) -> Made {
    let ms = |days: i64| NOW_MS.saturating_add_signed(days * 86_400_000);
    make_between(name, (ms(from), ms(until)), by)
}

fn make_between(name: &str, (from_ms, until_ms): (u64, u64), by: Option<&Made>) -> Made {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new([name.to_owned(), "localhost".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    let time = |ms| date_time_ymd(1970, 1, 1) + Duration::from_millis(ms);
    (params.not_before, params.not_after) = (time(from_ms), time(until_ms));
    if name.ends_with("CA") {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    let made = by.map_or_else(|| params.self_signed(&key), |by| params.signed_by(&key, &by.issuer));
    Made { pem: made.unwrap().pem(), key: key.serialize_pem(), issuer: Issuer::new(params, key) }
}

/// A validity that includes both today and [`NOW_MS`].
const LONG: (i64, i64) = (-9_000, 90_000);

struct Node {
    directory: tempfile::TempDir,
    config: FileConfig,
}

impl Node {
    fn new(chain: &[&Made]) -> Self {
        let mut node = Self { directory: tempfile::tempdir().unwrap(), config: FileConfig::default() };
        (node.config.api.tls_cert, node.config.api.tls_key) = node.put_own(chain);
        node
    }

    fn put(&self, name: &str, text: &str) -> Option<PathBuf> {
        let path = self.directory.path().join(name);
        std::fs::write(&path, text).unwrap();
        Some(path)
    }

    fn put_own(&self, chain: &[&Made]) -> (Option<PathBuf>, Option<PathBuf>) {
        let text: String = chain.iter().map(|made| made.pem.as_str()).collect();
        (self.put("tls.pem", &text), self.put("tls-key.pem", &chain[0].key))
    }

    fn start(&self) -> (Arc<RenewedTls>, Watcher) {
        let tls = RenewedTls::load(&self.config.api).unwrap().unwrap();
        (tls.clone(), Watcher::new(Some(tls), &self.config))
    }
}

fn serves(tls: &RenewedTls, made: &Made) -> bool {
    tls.served.borrow().own.cert[0] == quorate_api::certificates(made.pem.as_bytes()).unwrap()[0]
}

#[test]
fn renewed_files_are_served_once_certificate_and_key_fit() {
    let (old, new) = (make("10.0.0.1", (-1, 100), None), make("10.0.0.1", (-1, 466), None));
    let node = Node::new(&[&old]);
    let (tls, mut watcher) = node.start();
    let mut expiry = || {
        watcher.check(API, NOW_MS);
        tls.expires_ms()
    };
    assert_eq!(expiry(), Some(Y2040_MS));
    node.put("tls.pem", &new.pem);
    assert_eq!(expiry(), Some(Y2040_MS), "the new certificate does not fit the old key");
    node.put("tls-key.pem", &new.key);
    assert_eq!(expiry(), Some(Y2040_MS + 366 * DAY_MS));
    std::fs::remove_file(node.directory.path().join("tls.pem")).unwrap();
    assert_eq!(expiry(), Some(Y2040_MS + 366 * DAY_MS), "a missing file changes nothing");
}

#[test]
fn a_certificate_that_clients_would_refuse_replaces_no_working_one() {
    let root = make("root-CA", LONG, None);
    let [middle, next] = ["middle-CA", "next-CA"].map(|name| make(name, LONG, Some(&root)));
    let expired = make("expired-CA", (-9, -1), Some(&root));
    let old = make("10.0.0.1", (-1, 100), Some(&middle));
    let node = Node::new(&[&old, &middle]);
    let (tls, mut watcher) = node.start();
    watcher.check(API, NOW_MS);
    let own = |days, by| make("10.0.0.1", days, Some(by));
    let future = own((2, 200), &middle);
    let cases: [(&[&Made], &str); 8] = [
        (&[&own((-9, -1), &middle), &middle], "it expired at"),
        (&[&own(LONG, &expired), &expired], "an issuer expired at"),
        (&[&make("10.0.0.2", LONG, Some(&middle)), &middle], "not valid for 10.0.0.1"),
        (&[&own(LONG, &middle)], "middle-CA"),
        (&[&own(LONG, &next), &middle, &root], "next-CA"),
        (&[&own(LONG, &middle), &make("middle-CA", LONG, Some(&root))], "BadSignature"),
        (&[&root], "certificate of an authority"),
        (&[&future, &middle], "it is not valid before"),
    ];
    for (chain, why) in cases {
        node.put_own(chain);
        let notes = watcher.check(API, NOW_MS);
        assert!(matches!(&notes[..], [(_, Note::Ignored(said))] if said.contains(why)), "{why}: {notes:?}");
        assert!(serves(&tls, &old), "{why}");
        assert_eq!(watcher.check(API, NOW_MS + 1), [], "the log says it once");
    }
    let notes = watcher.check(API, NOW_MS + 2 * DAY_MS);
    assert!(serves(&tls, &future) && matches!(notes[..], [(_, Note::Valid(_))]), "{notes:?}");
}

#[test]
fn a_node_can_change_its_authority() {
    let [first, second, third] = ["first-CA", "second-CA", "third-CA"].map(|name| make(name, LONG, None));
    let middle = make("middle-CA", LONG, Some(&first));
    let own = |by| make("10.0.0.1", LONG, Some(by));
    let mut node = Node::new(&[&own(&first), &first]);
    node.config.peer.gateways_trust = node.put("trust.pem", &third.pem);
    let (tls, mut watcher) = node.start();
    let chains: [&[&Made]; 4] =
        [&[&own(&first)], &[&own(&second), &second], &[&own(&third)], &[&own(&middle), &middle]];
    for (number, chain) in chains.into_iter().enumerate() {
        node.put_own(chain);
        let notes = watcher.check(API, NOW_MS);
        assert!(serves(&tls, chain[0]), "{number}: {notes:?}");
    }
}

#[test]
fn a_node_that_moves_gets_a_certificate_for_its_new_address() {
    let (old, new) = (make("10.0.0.1", (-1, 100), None), make("new.example", LONG, None));
    for (api, now_ms, is_taken) in [
        (API, NOW_MS, false),
        ("", NOW_MS, false),
        ("https://new.example:7238", NOW_MS, true),
        (API, Y2040_MS + DAY_MS, true),
    ] {
        let node = Node::new(&[&old]);
        let (tls, mut watcher) = node.start();
        node.put_own(&[&new]);
        watcher.check(API, NOW_MS);
        watcher.check(api, now_ms);
        assert_eq!(serves(&tls, &new), is_taken, "{api}");
        assert!(serves(&node.start().0, &new), "a restart takes what is in the files");
        Watcher { is_member: false, ..watcher }.check("", NOW_MS);
        assert!(serves(&tls, &new), "a node that waits to join may correct its hosts");
    }
}

#[test]
fn the_first_expiry_in_any_file_counts() {
    let root = make("root-CA", LONG, None);
    let middle = make("middle-CA", (-1, 20), Some(&root));
    let unrelated = make("other-CA", (-9, -1), None);
    let mut node = Node::new(&[&make("10.0.0.1", LONG, Some(&middle)), &unrelated, &middle]);
    node.config.api.tls_clients = node.put("clients.pem", &root.pem);
    node.config.peer.gateways_trust = node.put("trust.pem", &root.pem);
    let shown = make("shown", LONG, None);
    node.config.peer.gateways_cert = node.put("shown.pem", &(shown.pem + &shown.key));
    node.config.peer.gateways_key = node.config.peer.gateways_cert.clone();
    let (tls, mut watcher) = node.start();
    let mut warns = |file: &str, days: u64| {
        let mut notes = watcher.check(API, NOW_MS);
        notes.retain(|(_, note)| !matches!(note, Note::Valid(_)));
        assert!(
            matches!(&notes[..], [(path, Note::Expires(..))] if path.ends_with(file)),
            "{file}: {notes:?}"
        );
        assert_eq!(tls.expires_ms(), Some(NOW_MS + days * DAY_MS), "{file}");
    };
    warns("tls.pem", 20);
    let replaced = make("root-CA", (-9, -1), None).pem;
    for (file, days) in [("clients.pem", 15), ("trust.pem", 10)] {
        node.put(file, &format!("{replaced}{}{}", root.pem, make("partner-CA", (-1, days), None).pem));
        warns(file, days.unsigned_abs());
    }
    let shown = make("shown", (-1, 5), None);
    node.put("shown.pem", &(shown.pem + &shown.key));
    warns("shown.pem", 5);
}

#[test]
fn a_warning_begins_thirty_days_before_the_expiry() {
    let warning = |days: u64| certificate_warning(Y2040_MS, Y2040_MS - days * DAY_MS);
    assert_eq!(warning(31), None);
    let soon = warning(30).unwrap();
    assert!(soon.contains("expires at 2040-01-01T00:00:00"), "{soon}");
    let over = warning(0).unwrap();
    assert!(over.contains("expired at 2040-01-01T00:00:00"), "{over}");
}

#[test]
fn the_log_names_an_expiry_once_and_a_warning_daily() {
    let node = Node::new(&[&make("10.0.0.1", (-1, 100), None)]);
    let (_, mut watcher) = node.start();
    let mut logged_at = |now_ms: u64| !watcher.check(API, now_ms).is_empty();
    let before = |days: u64| Y2040_MS - days * DAY_MS;
    assert!(logged_at(before(90)));
    assert!(!logged_at(before(60)), "nothing has changed");
    assert!(logged_at(before(30)));
    assert!(!logged_at(before(30) + 1));
    assert!(logged_at(before(29)));
}

#[test]
fn the_log_names_a_certificate_that_clients_refuse_daily() {
    let node = Node::new(&[&make("localhost", LONG, None)]);
    let (_, mut watcher) = node.start();
    let mut logged_at = |days: u64, api: &str| !watcher.check(api, NOW_MS + days * DAY_MS).is_empty();
    assert!(logged_at(0, "https://localhost:7238"));
    assert!(!logged_at(1, "https://localhost:7238"), "clients accept it there");
    assert!(!logged_at(1, "http://10.0.0.1:7238"), "clients use another address");
    assert!(logged_at(1, API), "the certificate is for another host");
    assert!(!logged_at(1, API));
    assert!(logged_at(2, API));
    assert_eq!(host("https://[::1]:7238"), Some("::1"));
}

/// A list in which `by` revokes `made`.
fn revoking(by: &Made, made: &Made) -> String {
    let (_, pem) = x509_parser::pem::parse_x509_pem(made.pem.as_bytes()).unwrap();
    let (serial_number, time) =
        (pem.parse_x509().unwrap().raw_serial().to_vec().into(), date_time_ymd(2000, 1, 1));
    let entry = rcgen::RevokedCertParams {
        serial_number,
        revocation_time: time,
        reason_code: None,
        invalidity_date: None,
    };
    let list = rcgen::CertificateRevocationListParams {
        this_update: time,
        next_update: date_time_ymd(2000, 1, 2),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![entry],
        key_identifier_method: rcgen::KeyIdMethod::Sha256,
    };
    list.signed_by(&by.issuer).unwrap().pem().unwrap()
}

#[test]
fn a_revoked_certificate_is_named_and_replaces_no_working_one() {
    let root = make("root-CA", LONG, None);
    let [stolen, new] = [(); 2].map(|()| make("10.0.0.1", LONG, Some(&root)));
    let mut node = Node::new(&[&stolen]);
    node.config.peer.gateways_trust = node.put("trust.pem", &(root.pem.clone() + &revoking(&root, &stolen)));
    let (tls, mut watcher) = node.start();
    assert!(watcher.check(API, NOW_MS).iter().any(|(_, note)| matches!(note, Note::Refused(_))));
    for made in [&new, &stolen] {
        node.put_own(&[made]);
        watcher.check(API, NOW_MS);
        assert!(serves(&tls, &new));
    }
}

#[tokio::test]
async fn a_connection_is_closed_once_its_certificate_would_be_refused() {
    let [own, partner] = ["own-CA", "partner-CA"].map(|name| make(name, LONG, None));
    let mut node = Node::new(&[&make("10.0.0.1", LONG, Some(&own))]);
    node.config.api.tls_clients = node.put("clients.pem", &format!("{}{}", own.pem, partner.pem));
    let (tls, mut watcher) = node.start();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let mut listener = TlsListener::new(listener, tls, None).unwrap();
    // Returns both ends of a connection, or `None` if the node refuses it.
    let mut connect = async |made: Made| {
        let identity = Some((made.pem + &made.key).into_bytes());
        let config =
            Tls { trusted: Some(own.pem.clone().into_bytes()), identity, known: None }.client_config();
        let connector = tokio_rustls::TlsConnector::from(Arc::new(config.unwrap()));
        let tcp = TcpStream::connect(address).await.unwrap();
        let mut client = connector.connect("localhost".try_into().unwrap(), tcp).await.unwrap();
        tokio::select! {
            (server, _) = listener.accept() => Some((client, server)),
            _ = client.read_u8() => None,
        }
    };
    let mut stays = connect(make("a", LONG, Some(&own))).await.unwrap();
    let mut removed = connect(make("b", LONG, Some(&partner))).await.unwrap();
    let stolen = make("d", LONG, Some(&own));
    let (list, again) = (revoking(&own, &stolen), stolen.pem.clone() + &stolen.key);
    let mut revoked = connect(stolen).await.unwrap();
    // On a busy machine, the certificate can expire before the handshake.
    let mut expires = loop {
        if let Some(ends) = connect(make_between("c", (0, wall_ms() + 1_000), Some(&own))).await {
            break ends;
        }
    };
    let closed = async |server: &mut (dyn tokio::io::AsyncRead + Unpin)| {
        let read = tokio::time::timeout(Duration::from_secs(60), server.read_u8()).await;
        assert_eq!(
            read.expect("the node must close it").unwrap_err().kind(),
            std::io::ErrorKind::ConnectionAborted
        );
    };
    closed(&mut expires.1).await;

    node.put("clients.pem", &(own.pem.clone() + &list));
    node.put("tls.pem", "a bad certificate must not hold up the other file");
    watcher.check(API, NOW_MS);
    closed(&mut removed.1).await;
    closed(&mut revoked.1).await;
    assert!(connect(Made { pem: again, key: String::new(), ..make("d", LONG, None) }).await.is_none());
    assert!(removed.1.write_u8(1).await.is_err());
    stays.1.write_u8(7).await.unwrap();
    assert_eq!(stays.0.read_u8().await.unwrap(), 7);
}

#[test]
fn an_ignored_file_is_reported_until_it_is_mended() {
    let own = make("10.0.0.1", LONG, None);
    let node = Node::new(&[&own]);
    let (_tls, mut watcher) = node.start();
    let mut ignored = || {
        watcher.check(API, NOW_MS);
        watcher.ignored().concat()
    };
    assert_eq!(ignored(), "");
    node.put("tls-key.pem", "");
    // The log says it only once.
    assert!(ignored().contains("tls-key.pem") && ignored().contains("tls-key.pem"));
    node.put_own(&[&own]);
    assert_eq!(ignored(), "");
}

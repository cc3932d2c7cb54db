//! Runs the code of `docs/develop/rust.md` and of the Rust client's README, and compares what it
//! prints with the page. This file has its own process, because the code uses relative paths.

use std::path::Path;
use std::sync::Mutex;
use support::harness::{Place, until, words};
use support::pages::blocks_in;
use support::shown;

type Result = std::result::Result<(), Box<dyn std::error::Error>>;

const PAGE: &str = include_str!("../../../docs/develop/rust.md");
static PRINTED: Mutex<String> = Mutex::new(String::new());

/// Collects what the examples print.
macro_rules! println {
    ($($arguments:tt)*) => {{
        let line = format!($($arguments)*);
        PRINTED.lock().unwrap().extend([line.as_str(), "\n"]);
    }};
}

#[rustfmt::skip]
async fn guide() -> Result {
    use quorate_client::Client;
    use std::time::Duration;

    let client = Client::builder()
        .genesis_file("mynet/genesis.toml")?
        .key_file("mynet/keys/client.pem")?
        .timeout(Duration::from_secs(30))
        .connect()
        .await?;

    let written = client.kv().put("hello", "world").await?.committed()?;
    println!("{written}");

    use quorate_client::{Operation, Operations};

    let operations = Operations(vec![
        Operation::Put { key: "balance".into(), value: "90".into() },
        Operation::Append { topic: "journal".into(), entry: "-10".into() },
    ]);
    let booked = client.execute(&operations).await?.committed()?;
    println!("{:?}", booked.outputs());

    use quorate_client::Outcome;

    match client.kv().cas("balance", Some("100".into()), "80").await? {
        Outcome::Committed(proven) => println!("{proven}"),
        Outcome::Failed(proven) => println!("{proven}"),
        other if other.is_final() => println!("without effect: the transaction {other}"),
        other => println!("{} may still commit", other.id()),
    }

    if let Err(error) = client.kv().put_if_absent("hello", "again").await?.committed() {
        println!("{error}");
        println!("{} {}", error.code(), error.may_still_commit());
    }

    use quorate_client::StateKey;

    assert_eq!(client.kv().value("hello").await?, Some(b"world".to_vec()));

    let read = client.read_current(&[StateKey::Kv(b"hello"), StateKey::Kv(b"balance")]).await?;
    if let Some(balance) = read.kv(1) {
        println!("{} was written in block {}", balance.value.escape_ascii(), balance.height);
    }

    use quorate_client::Freshness;

    let freshness = Freshness { height: booked.verified.height.get(), max_age: None };
    let read = client.read_proven(&[StateKey::Kv(b"balance")], freshness).await?;
    assert_eq!(read.kv(0).map(|stored| stored.value), Some(b"90".to_vec()));

    client.kv().put("config/mode", "fast").await?.committed()?;
    for found in client.kv().list("config/").await? {
        println!("{} = {}", found.key.escape_ascii(), found.value.escape_ascii());
    }
    for found in client.topic("journal").read().await? {
        println!("entry {}: {}", found.index, found.entry.escape_ascii());
    }

    client.kv().put("config/mode", "safe").await?.committed()?;
    let mut history = client.kv().history("config/mode");
    while let Some(write) = history.next().await? {
        println!("{} {} {}", write.height, write.kind, write.value.unwrap_or_default().escape_ascii());
    }

    let alive = client.kv().put_for("worker/7", "busy", Duration::from_millis(500)).await?.committed()?;
    let mut changes = client.kv().watch("worker/", alive.verified.height.get());
    loop {
        let (height, change) = changes.next().await?;
        println!("{height} {} expired: {}", change.key.escape_ascii(), change.is_expiry());
        if change.is_expiry() {
            break;
        }
    }

    let mut lock = client.lock("report", Duration::from_secs(20), "host 7").await?;
    let put = Operation::Put { key: "report/1".into(), value: "done".into() };
    let guarded = Operations(vec![lock.guard(), put]);
    tokio::select! {
        outcome = client.execute(&guarded) => println!("{}", outcome?.committed()?),
        () = lock.lost() => println!("another process may hold the lock"),
    }
    lock.give_back().await?;

    use quorate_client::{Receipt, TransactionResult, TrustRoot};

    std::fs::write("receipt.json", written.receipt.to_json())?;

    let receipt = Receipt::from_json(&std::fs::read_to_string("receipt.json")?)?;
    let verified = receipt.verify(&TrustRoot::read_file("mynet/genesis.toml")?)?;
    assert!(matches!(verified.result, TransactionResult::Committed { .. }));
    assert_eq!(verified.id, written.verified.id);

    use quorate_client::transaction_id;

    let files = Client::builder().genesis_file("mynet/genesis.toml")?.key_file("mynet/keys/client.pem")?;
    let job = files.sessions_in("sessions").connect().await?;
    let id = transaction_id(&job.sign(&operations)?.transaction);

    // Any process with this directory can find the transaction by its id, and send it.
    let stored = job.session().pending().and_then(|pending| pending.find(&id)).ok_or("not stored")?;
    println!("{}", job.submit(stored).await?);

    let writer = client.writer();
    for number in 0..2_000 {
        writer.put(format!("item/{number}"), "in stock").queued().await?;
    }
    writer.flush().await?;
    let note = writer.append("imports", "2,000 items").await?;
    println!("{note} as entry {:?}", note.index());

    let writer = client.writer().go_on_after_failure();
    let (film, title) = (writer.put("film", vec![0; 300_000]), writer.put("title", "Metropolis"));
    if let Err(error) = film.await {
        println!("{error}; may still commit: {}", error.may_still_commit());
    }
    println!("{}", title.await?);

    use quorate_client::Denial;
    use quorate_client::roles::{Grant, KeyRange, LedgerChange, Permission, Verb};

    let files = Client::builder().genesis_file("mynet/genesis.toml")?.key_file("mynet/keys/operator.pem")?;
    let operator = files.connect().await?;
    let key = client.public_key().ok_or("no key")?;
    let range = Some(KeyRange::parse("shop/*")?);
    let write = Permission { app: Some("kv".into()), verb: Verb::Write, range };
    let mut changes = vec![
        LedgerChange::RemoveGrant { role: "default".into(), grant: Grant::EVERYTHING },
        LedgerChange::GiveRole { role: "shop".into(), client: key },
    ];
    for grant in write.grants().ok_or("no such permission")? {
        changes.push(LedgerChange::AddGrant { role: "shop".into(), grant });
    }
    operator.access().propose(changes).await?.committed()?;

    client.kv().put("shop/price", "17").await?.committed()?;
    if let Some(Denial::MissingRight { operation, need }) = client.kv().put("hello", "you").await?.denial() {
        println!("operation {operation} needs the right to {need}");
    }
    for role in client.access().client_rights(key).await?.roles {
        println!("role {}, grants: {}", role.name, role.grants.len());
    }

    // The other examples need all rights again.
    let restore = LedgerChange::AddGrant { role: "default".into(), grant: Grant::EVERYTHING };
    operator.access().propose(vec![restore]).await?.committed()?;
    Ok(())
}

#[rustfmt::skip]
async fn with_tls() -> Result {
    use quorate_client::Client;

    let files = Client::builder().genesis_file("genesis.toml")?.key_file("client.pem")?;
    let secured = files.tls_trust_file("trust.pem")?.connect().await?;
    secured.kv().put("hello", "in private").await?.committed()?;
    assert!(secured.endpoints().all(|endpoint| endpoint.starts_with("https://")));
    assert_eq!(secured.kv().value("hello").await?, Some(b"in private".to_vec()));
    Ok(())
}

#[rustfmt::skip]
async fn readme() -> Result {
    use quorate_client::Client;

    let files = Client::builder().genesis_file("mynet/genesis.toml")?.key_file("mynet/keys/client.pem")?;
    let client = files.connect().await?;
    client.kv().put("hello", "world").await?.committed()?;
    assert_eq!(client.kv().value("hello").await?, Some(b"world".to_vec()));
    Ok(())
}

fn copy_replacing(from: impl AsRef<Path>, to: impl AsRef<Path>, old: &str, new: &str) {
    std::fs::write(to, std::fs::read_to_string(from).unwrap().replace(old, new)).unwrap();
}

/// The testnet `mynet` in the current directory. Dropping this value stops the testnet.
struct Running<'p>(&'p Place);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.run(&words("testnet down mynet"));
    }
}

/// Starts the stopped testnet again with TLS, and puts a client's files into the current directory.
fn restart_with_tls(place: &Place) -> Running<'_> {
    place.succeed(&words("tls new --host 127.0.0.1"));
    std::fs::rename("ca.pem", "trust.pem").unwrap();
    std::fs::copy("mynet/keys/client.pem", "client.pem").unwrap();
    copy_replacing("mynet/genesis.toml", "genesis.toml", "http://", "https://");
    for node in 0..4 {
        let config = format!("mynet/node{node}/quorate.toml");
        let api = "[api]\ntls-cert = '../../tls.pem'\ntls-key = '../../tls-key.pem'";
        copy_replacing(&config, &config, "[api]", api);
    }
    // Without `--only`, the command would wait for a commit over plain HTTP.
    place.succeed(&words("testnet up mynet --detach --only 0,1,2,3"));
    let running = Running(place);
    let status = words("--genesis genesis.toml --tls-trust trust.pem status");
    until("the replicas vote", || place.run(&status).status.success());
    running
}

#[tokio::test]
async fn the_examples_print_what_the_page_shows() {
    let place = Place::of(crate::PROGRAM);
    std::env::set_current_dir(&place.dir).unwrap();
    let running = Running(&place);
    for command in blocks_in(PAGE, "sh")[0].lines() {
        place.succeed(&words(command.strip_prefix("quorate ").unwrap()));
    }
    guide().await.unwrap();
    readme().await.unwrap();
    drop(running);
    let _running = restart_with_tls(&place);
    with_tls().await.unwrap();

    let printed = PRINTED.lock().unwrap();
    let shown: String = blocks_in(PAGE, "rust").iter().map(|code| shown::output_of(PAGE, code)).collect();
    assert_eq!(shown::first_missing(&shown, &printed), None, "{printed}");
    assert_eq!(shown.lines().count(), printed.lines().count(), "{printed}");
}

#[test]
fn the_pages_have_the_same_code() {
    let words = |code: &str| code.split_whitespace().collect::<String>();
    for page in [PAGE, include_str!("../../client/README.md")] {
        let blocks = blocks_in(page, "rust");
        assert!(!blocks.is_empty());
        for block in blocks {
            assert!(words(include_str!("rust_guide.rs")).contains(&words(block)), "{block}");
        }
    }
}

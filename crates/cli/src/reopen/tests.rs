//! Reopens a stored ledger of one member.

use super::signing::{KEYS, NewNode, name_successor};
use super::{Choices, Ending, Error, Mismatch, Old, Place, Rivals, Stage, Successor, Watcher, undone};
use quorate_client::v1;
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_ledger::reopen::GAP;
use quorate_node::FileConfig;
use quorate_proof::{TrustRoot, genesis_file};
use quorate_storage::reopen::{Loss, Progress, seal};
use quorate_storage::reopened::Reopened;
use quorate_types::{Genesis, GenesisMember, LedgerTime};
use std::path::Path;
use std::process::Command;

const DAY: u64 = 86_400_000;
/// The distance between the checkpoints of the stored ledger.
const CHECKPOINT: u64 = 8;

struct Unwatched;

impl Watcher for Unwatched {
    fn step<T>(&self, _: &str, work: impl FnOnce(&dyn Fn(Progress)) -> T) -> T {
        work(&|_| {})
    }
}

fn any_members(_: &Genesis) -> Result<(), Error> {
    Ok(())
}

/// Unpacks the ledger into `folder`, and seals it.
fn stored(folder: &Path) -> Old {
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/ledgers/rules-4/roles.tar.gz");
    assert!(Command::new("tar").args(["-xzf", archive, "-C"]).arg(folder).status().unwrap().success());
    let (file, data) = (folder.join("roles/genesis.toml"), folder.join("roles/node0/data"));
    let genesis = genesis_file::parse(&std::fs::read_to_string(&file).unwrap()).unwrap();
    seal(&data).unwrap();
    let places = vec![Place { named: data.clone(), data, config: None }];
    Old { trust: TrustRoot::from_genesis(genesis).unwrap(), genesis_file: file, places, state_dir: None }
}

/// A member whose new keys are in `dir`.
fn member(dir: &Path) -> GenesisMember {
    std::fs::create_dir(dir).unwrap();
    let [vote, transport] = KEYS.map(|name| {
        let key = Ed25519Signer::generate();
        key.write_file(&dir.join(name), None).unwrap();
        key.public_key()
    });
    let (peer, api) = ("127.0.0.1:1".to_owned(), "http://127.0.0.1:1".to_owned());
    GenesisMember { peer, api, ..GenesisMember::new("ann".to_owned(), vote, transport) }
}

/// Signs as the member in `dir`, and returns the height at which its data directory opens.
fn open(ending: &Ending<'_>, successor: &Successor, dir: &Path) -> u64 {
    let text = "node.genesis = \"genesis.toml\"";
    let config = FileConfig::from_text(&dir.join("quorate.toml"), text, std::iter::empty()).unwrap();
    let mut plan = successor.plan();
    let node = NewNode::open((dir, config), None, &plan, ending.old).unwrap();
    node.sign(&Unwatched, ending, successor, &mut plan, None).unwrap();
    assert_eq!(name_successor(ending.old, &plan), Vec::<String>::new());
    node.finish(successor, &successor.signers(&plan).unwrap()).unwrap();
    let data = &node.config.node.dir;
    assert!(quorate_node::is_initialised(data));
    Reopened::open(data, plan.opening.ledger).unwrap().unwrap().predecessor().opening.get()
}

#[test]
fn a_second_reopening_lies_above_the_first_and_says_what_is_lost() {
    let folder = tempfile::tempdir().unwrap();
    let (scratch, path) = (folder.path(), |name: &str| folder.path().join(name));
    let old = stored(scratch);
    let (whole, short) = (Choices::default(), Choices { end_at: Some(1), ..Choices::default() });
    let find = |choices| Ending::find(&Unwatched, &old, choices, (Stage::Sealed(None), scratch)).unwrap();

    let ending = find(&whole);
    let (last, now) = (ending.end.header.height, LedgerTime(ending.end.header.time.0 + DAY));
    let none = Rivals::find(&ending, Vec::new(), None, false);
    let first = ending.first_successor((vec![member(&path("first"))], now), &none, any_members).unwrap();
    let (rival, opened) = (first.trust.ledger(), open(&ending, &first, &path("first")));
    assert_eq!(opened, (last.get() + GAP + DAY).next_multiple_of(CHECKPOINT));
    assert_eq!(ending.end.losses, []);
    drop(ending);

    // The second reopening also drops all blocks but the first.
    let ending = find(&short);
    let losses = &ending.end.losses;
    let [Loss::EndAt(end), Loss::Beyond { height, .. }, Loss::Succeeded { successor, .. }] = &losses[..]
    else {
        panic!("{losses:?}");
    };
    assert!(end.get() == 1 && end < height && *height <= last && *successor == rival, "{losses:?}");
    let usual = (1 + GAP + now.0 - ending.end.header.time.0).next_multiple_of(CHECKPOINT);
    let above = |height: u64| (height + usual).next_multiple_of(CHECKPOINT);
    let members = vec![member(&path("second"))];
    let successor = |rivals| ending.first_successor((members.clone(), now), rivals, any_members).unwrap();

    // A stopped rival is known by its note.
    let noted = Rivals::find(&ending, Vec::new(), None, false);
    let low = successor(&noted);
    assert_eq!(low.header.height.get(), above(opened));

    // One that answers may have grown.
    let executed = opened + 5 * GAP;
    let (ledger_id, ledger_name) = (rival.0.to_vec(), "roles".to_owned());
    let status = v1::Status { ledger_id, ledger_name, executed, ..Default::default() };
    let running = Rivals::find(&ending, vec![("there".to_owned(), status)], None, false);
    let refused = ending.confirm((&low.plan(), now), &running, any_members).err();
    let below = Mismatch::BelowRival { planned: above(opened), highest: executed };
    assert!(matches!(&refused, Some(Error::Plan(how)) if *how == below), "{refused:?}");
    let second = ending.confirm((&successor(&running).plan(), now), &running, any_members).unwrap();
    assert_eq!(open(&ending, &second, &path("second")), above(executed));

    let undone = undone::decisions(&ending, second.trust.genesis());
    assert!(undone.iter().any(|decision| decision.contains("operator second")), "{undone:?}");
}

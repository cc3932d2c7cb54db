use super::*;
use crate::SimulatedDisk;
use crate::recovery::{Opened, open_blocks};
use crate::state::tests::{copied_to, new_store};
use quorate_crypto::{Ed25519Signer, Signer, genesis_ledger_id};
use quorate_ledger::applications;
use quorate_types::{CertificateKind, Digest, Epoch, Genesis, GenesisMember, Header, LedgerTime, Record};

fn genesis() -> Genesis {
    let key = |seed: u8| Ed25519Signer::from_seed(&[seed; 32]).public_key();
    let member = |id: u8| GenesisMember::new(format!("node{id}"), key(id), key(100 + id));
    Genesis::new("steps", LedgerTime(1), (0..4).map(member).collect()).with_first_rules()
}

fn checkpoint(header: &Header) -> BlockCertificate {
    BlockCertificate {
        epoch: Epoch::ZERO,
        height: header.height,
        header: Digest([1; 32]),
        kind: CertificateKind::Checkpoint,
        signatures: Vec::new(),
    }
}

/// The disk, block store and ledger of a test replica, with the headers of the blocks that it has
/// executed.
struct Replica {
    disk: SimulatedDisk,
    blocks: BlockStore<SimulatedDisk>,
    machine: Machine,
    headers: Vec<Header>,
}

fn replica(count: u64) -> Replica {
    let genesis = genesis();
    let disk = SimulatedDisk::new();
    let mut blocks = BlockStore::open(disk.clone(), genesis_ledger_id(&genesis)).unwrap();
    let mut machine = Machine::genesis(&genesis, applications()).unwrap();
    let mut headers = Vec::new();
    for height in 1..=count {
        let block = machine.execute(Seq::new(height), None);
        append_executed(&mut blocks, &block).unwrap();
        headers.push(block.header.clone());
    }
    blocks.sync().unwrap();
    Replica { disk, blocks, machine, headers }
}

/// The state that would be fetched from a peer that has executed `count` blocks.
fn fetched(count: u64, store: &StateStore) -> Fetched {
    let Replica { machine, headers, .. } = replica(count);
    let (header, tree) = (headers.last().unwrap().clone(), machine.state().snapshot().tree);
    let state = StoredState { height: header.height, header_hash: header_hash(&header), tree };
    Fetched { certificate: checkpoint(&header), header, state: copied_to(store, &state) }
}

/// Installing a fetched state updates the state store first and the block store second. The test
/// kills the process between the two updates. The disk then holds the new state and the old blocks,
/// and recovery must complete the installation. The order matters: if the blocks changed first, a
/// kill would leave the old state without the blocks that follow it. Recovery could not repair
/// that.
#[test]
fn t3_a_state_is_durable_before_its_blocks_change() {
    let Replica { disk, mut blocks, mut machine, headers } = replica(3);
    let store = new_store();
    let killed = install(
        fetched(8, &store),
        &mut machine,
        |state, proof| store.commit(state, Some(proof), Seq::ZERO).map(drop),
        |_| Err(io::Error::other("blocks")),
    );
    assert_eq!(killed.unwrap_err().to_string(), "blocks");
    assert_eq!((blocks.tip(), machine.height()), (Seq::new(3), Seq::new(3)));
    let records = [Record::LocalCheckpoint(checkpoint(&headers[1]))];
    let ledger = genesis_ledger_id(&genesis());
    let (opened, how) =
        open_blocks(|| Ok(disk.clone()), (ledger, 1 << 20), &store, (&records, Seq::ZERO)).unwrap();
    assert_eq!((how, opened.tip()), (Opened::Installed, Seq::new(8)));
    // For comparison, install the state without interruption. This must reach the same height as
    // the recovery above.
    let begin = |begin: BlockStoreRestart| begin.apply(&mut blocks);
    let (installed, _) = install(fetched(8, &store), &mut machine, |_, _| Ok(()), begin).unwrap();
    assert_eq!((installed.seq, machine.height(), blocks.tip()), (Seq::new(8), Seq::new(8), Seq::new(8)));
}

#[test]
fn t1_a_peer_learns_that_blocks_were_removed() {
    let Replica { mut blocks, headers, .. } = replica(3);
    let parameters = genesis().parameters;
    blocks.append_certificate(checkpoint(&headers[0])).unwrap();
    let given =
        |blocks: &BlockStore<SimulatedDisk>, from| match blocks_for_peer(blocks, Seq::new(from), &parameters)
            .unwrap()
        {
            PeerBlocks::Blocks(blocks) => Ok(blocks.len()),
            PeerBlocks::Gone { first } => Err(first.get()),
        };
    assert_eq!((given(&blocks, 1), given(&blocks, 2)), (Ok(1), Ok(0)));
    let header = fetched(8, &new_store()).header;
    let certificate = checkpoint(&header);
    BlockStoreRestart(StateProof { header, certificate }).apply(&mut blocks).unwrap();
    assert_eq!((given(&blocks, 3), given(&blocks, 9)), (Err(9), Ok(0)));
}

//! A ledger in memory, on which tests run a real [`Store`]. It executes each bundle at once, in a
//! block of its own.

use crate::judge::{Bar, Source, Trouble, Verdict};
use crate::mirror::Loading;
use crate::store::ledger::{Block, Executed, Facts, Fate, Feed, Gap, Ledger, Point, State, Terms, Unsigned};
use crate::{Error, Options, Store};
use quorate_ledger::coord::Coord;
use quorate_ledger::{Execution, TestLedger};
use quorate_types::TransactionId;
use quorate_types::coord::{
    Code, HEAD_KEY, Head, Request, WIDER_RULES, encode_requests, part_keys, split_length,
};
use quorate_types::roles::KeyRange;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use tokio::sync::watch;

/// A little less than the default of `max-tx-bytes`.
pub(crate) const MAX_PAYLOAD: usize = 255 << 10;

const REFUSAL: &str = "the agent refuses";

/// A store on an empty ledger of its own.
pub(crate) async fn store() -> Store {
    Memory::new().store().await
}

/// What a test can do to the ledger. All are off at first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Switches {
    /// No gateway sends blocks.
    pub(crate) hold_blocks: bool,
    /// The first gateway sends no blocks.
    pub(crate) slow_gateway: bool,
    /// Bundles wait before they are executed.
    pub(crate) hold_bundles: bool,
    /// So many of them pass all the same.
    pub(crate) passing: u32,
    /// Barriers have read the head, but their answers wait.
    pub(crate) hold_answers: bool,
    /// Barriers and bundles wait.
    pub(crate) no_quorum: bool,
    /// Gateways refuse every bundle that has this request.
    pub(crate) forbidden: Option<Request>,
    /// Every bundle fails with this error.
    pub(crate) failure: Option<Error>,
    /// Gateways report that the ledger cannot commit.
    pub(crate) trouble: bool,
    /// Gateways report that they serve another ledger.
    pub(crate) other_ledger: bool,
    /// The signer refuses longer messages. With 0, it also fails each trial.
    pub(crate) signs_up_to: Option<usize>,
    /// Trials wait.
    pub(crate) hold_trials: bool,
    /// Gateways refuse the key's bundles, for this reason.
    pub(crate) bar: Option<Bar>,
    /// The key's budget. Each bundle takes its length, and nothing drains.
    pub(crate) budget: Option<u64>,
    /// So many of the next bundles expire.
    pub(crate) expiring: u32,
    /// The blocks up to this height are gone.
    pub(crate) pruned: u64,
    /// The blocks up to this height are on their way.
    pub(crate) awaited: u64,
    /// The gateways offer only these states, each with its height, and the first that is new enough.
    pub(crate) offered: Vec<(u64, crate::Snapshot)>,
}

struct Chain {
    ledger: TestLedger<Coord>,
    blocks: Vec<Block>,
}

/// One proxy's connection to the ledger. Clones share the ledger and the switches.
#[derive(Clone)]
pub(crate) struct Memory {
    pub(crate) facts: Facts,
    chain: Arc<Mutex<Chain>>,
    height: watch::Sender<u64>,
    switches: watch::Sender<Switches>,
    /// How many bundles were signed.
    signed: Arc<AtomicU64>,
    /// How many barriers have read the head through this connection.
    reads: Arc<AtomicU64>,
    /// The length of the bundles that were executed through this connection.
    spent: Arc<AtomicU64>,
    /// Whether a signature has failed since the last trial began.
    has_failed: watch::Sender<bool>,
    trials: Arc<AtomicU64>,
}

impl Memory {
    pub(crate) fn new() -> Self {
        Self {
            facts: Facts {
                cluster_id: 7,
                max_payload: MAX_PAYLOAD,
                max_tx_bytes: 256 << 10,
                window: 8,
                gateways: 4,
                has_key: true,
            },
            chain: Arc::new(Mutex::new(Chain { ledger: TestLedger::new(Coord), blocks: Vec::new() })),
            height: watch::Sender::new(0),
            switches: watch::Sender::default(),
            signed: Arc::default(),
            reads: Arc::default(),
            spent: Arc::default(),
            has_failed: watch::Sender::default(),
            trials: Arc::default(),
        }
    }

    /// Another connection to the same ledger, with switches of its own.
    pub(crate) fn other(&self) -> Self {
        Self {
            switches: watch::Sender::default(),
            reads: Arc::default(),
            spent: Arc::default(),
            has_failed: watch::Sender::default(),
            trials: Arc::default(),
            ..self.clone()
        }
    }

    pub(crate) async fn store(&self) -> Store {
        Store::start_on(self.clone(), Options::default()).await.unwrap()
    }

    /// Does what `quorate app upgrade coord` does.
    pub(crate) fn upgrade(&self) {
        self.chain.lock().unwrap().ledger.is_upgraded = true;
    }

    pub(crate) fn switch(&self, change: impl FnOnce(&mut Switches)) {
        self.switches.send_modify(change);
    }

    pub(crate) fn signed(&self) -> u64 {
        self.signed.load(Ordering::SeqCst)
    }

    pub(crate) fn reads(&self) -> u64 {
        self.reads.load(Ordering::SeqCst)
    }

    pub(crate) fn spent(&self) -> u64 {
        self.spent.load(Ordering::SeqCst)
    }

    pub(crate) fn trials(&self) -> u64 {
        self.trials.load(Ordering::SeqCst)
    }

    /// Lets the signer sign a message of `length` bytes, for whichever part of the proxy.
    pub(crate) fn sign(&self, length: usize) -> Result<(), String> {
        if self.switches.borrow().signs_up_to.is_some_and(|most| length > most) {
            self.has_failed.send_replace(true);
            return Err(REFUSAL.to_owned());
        }
        Ok(())
    }

    /// Executes a request of a client that bypasses all proxies. Returns the height.
    pub(crate) fn execute(&self, request: &Request) -> u64 {
        let payload = encode_requests(std::slice::from_ref(request), 4_096);
        self.commit(self.next_id(), payload, None)
    }

    /// Appends a block with a committed payload that no mirror understands.
    pub(crate) fn commit_unknown_payload(&self) {
        let unknown = Executed { id: self.next_id(), payload: vec![3], output: Ok(Vec::new()) };
        self.append(&mut self.chain.lock().unwrap(), unknown);
    }

    fn next_id(&self) -> TransactionId {
        let number = self.signed.fetch_add(1, Ordering::SeqCst);
        TransactionId(quorate_crypto::sha256(&number.to_be_bytes()).0)
    }

    fn commit(&self, id: TransactionId, payload: Vec<u8>, failure: Option<Error>) -> u64 {
        let chain = &mut *self.chain.lock().unwrap();
        let output = match failure.map_or_else(|| Ok(chain.ledger.execute(&payload)), Err) {
            Ok(Execution::Committed { output }) => Ok(output),
            Ok(Execution::Failed { .. }) => Err(Error::Refused(Code::Unknown)),
            Err(error) => Err(error),
        };
        self.append(chain, Executed { id, payload, output })
    }

    fn append(&self, chain: &mut Chain, bundle: Executed) -> u64 {
        let height = chain.blocks.len() as u64 + 1;
        chain.blocks.push(Block { height, bundles: vec![bundle] });
        self.height.send_replace(height);
        height
    }

    async fn pass(&self, is_open: impl FnMut(&Switches) -> bool) -> Switches {
        self.switches.subscribe().wait_for(is_open).await.unwrap().clone()
    }
}

impl Source for Memory {
    fn has_key(&self) -> bool {
        self.facts.has_key
    }

    async fn standing(&self, _: Option<&KeyRange>) -> Result<Verdict, String> {
        let now = self.pass(|now| !now.no_quorum).await;
        Ok(Verdict { bar: now.bar, budget: now.budget.map(|budget| (budget, self.spent())) })
    }

    async fn survey(&self, _: bool) -> Option<Trouble> {
        let now = self.switches.borrow();
        let other = now.other_ledger.then(|| Trouble::OtherLedger("a gateway".to_owned()));
        other.or_else(|| now.trouble.then(|| Trouble::NotReady("too few members are reachable".to_owned())))
    }

    async fn failed_signature(&self) -> String {
        crate::until(&self.has_failed, |has| *has).await;
        REFUSAL.to_owned()
    }

    async fn trial(&self) -> Result<(), String> {
        self.has_failed.send_replace(false);
        self.trials.fetch_add(1, Ordering::SeqCst);
        self.pass(|now| !now.hold_trials).await;
        self.sign(1)
    }
}

impl Ledger for Memory {
    type Feed = MemoryFeed;
    type Signed = (TransactionId, Vec<u8>);

    fn facts(&self) -> Facts {
        self.facts
    }

    async fn current(&self) -> Result<Point, String> {
        self.pass(|now| !now.no_quorum).await;
        let point = {
            let chain = self.chain.lock().unwrap();
            let head =
                chain.ledger.get(HEAD_KEY).map_or(Head::EMPTY, |leaf| Head::from_bytes(&leaf).unwrap());
            Point { height: chain.blocks.len() as u64, head }
        };
        self.reads.fetch_add(1, Ordering::SeqCst);
        self.pass(|now| !now.hold_answers).await;
        Ok(point)
    }

    async fn terms(&self) -> Result<Terms, String> {
        Ok(Terms {
            rules: &WIDER_RULES,
            is_upgraded: self.chain.lock().unwrap().ledger.is_upgraded,
            is_private: false,
        })
    }

    /// A test ledger cannot list its leaves, so a mirror that replays all blocks names their keys.
    async fn download(&self, not_before: u64) -> Result<State, String> {
        use quorate_ledger::coord::View;
        if let offered @ [_, ..] = &self.switches.borrow().offered[..] {
            let found = offered.iter().find(|(height, _)| *height >= not_before);
            return found.map(state_of).ok_or_else(|| "no state is new enough".to_owned());
        }
        let (chain, mirror) = (self.chain.lock().unwrap(), crate::Mirror::new(0));
        for bundle in chain.blocks.iter().flat_map(|block| &block.bundles) {
            if let Ok(output) = &bundle.output {
                mirror.apply(bundle.id, &bundle.payload, output).map_err(|error| error.to_string())?;
            }
        }
        let latest = mirror.latest();
        let after = |key: &Vec<u8>| latest.next_key(&[key, &[0][..]].concat());
        let keys = std::iter::successors(Some(HEAD_KEY.to_vec()), after).flat_map(|key| {
            let length = chain.ledger.get(&key).and_then(|leaf| split_length(&leaf)).unwrap_or(0);
            Vec::from_iter(part_keys(&key[1..], length).chain([key.clone()]))
        });
        let leaves =
            keys.filter_map(|key| chain.ledger.get(&key).map(|value| (key, value.to_vec()))).collect();
        let height = chain.blocks.len() as u64;
        if height < not_before {
            Err("no state is new enough".to_owned())
        } else {
            Ok(State { height, leaves: Loading::of(leaves) })
        }
    }

    fn follow(&self, from: u64) -> MemoryFeed {
        MemoryFeed { memory: self.clone(), next: from, gateway: 0 }
    }

    async fn sign_bundle(&self, payload: Vec<u8>) -> Result<(TransactionId, Self::Signed), Unsigned> {
        assert!(payload.len() <= self.facts.max_payload, "a bundle of {} bytes", payload.len());
        self.sign(payload.len()).map_err(|why| Unsigned { why, is_signers_fault: true })?;
        let id = self.next_id();
        Ok((id, (id, payload)))
    }

    fn payload((_, payload): &Self::Signed) -> &[u8] {
        payload
    }

    async fn send(&self, (id, payload): &Self::Signed) -> Fate {
        let expires = self.switches.borrow().expiring > 0;
        self.switch(|now| now.expiring -= u32::from(expires));
        let switches = self.pass(|now| !now.no_quorum && (!now.hold_bundles || now.passing > 0)).await;
        self.switch(|now| now.passing = now.passing.saturating_sub(1));
        match switches.bar {
            Some(Bar::Removed | Bar::Suspended) => return Fate::Unregistered,
            Some(Bar::OverBudget) => return Fate::Refused(Error::Throttled),
            _ if expires => return Fate::Void,
            _ => {}
        }
        if let Some(forbidden) = &switches.forbidden {
            let requests = quorate_types::coord::decode_bundle(payload).unwrap();
            if requests.contains(forbidden) {
                return Fate::Forbidden(requests.iter().map(|request| request == forbidden).collect());
            }
        }
        self.spent.fetch_add(payload.len() as u64, Ordering::SeqCst);
        Fate::Executed(self.commit(*id, payload.clone(), switches.failure))
    }

    /// The ledger in memory has no numbers.
    async fn give_up(&self, _: &Self::Signed) {}
}

fn state_of((height, state): &(u64, crate::Snapshot)) -> State {
    use quorate_ledger::coord::View;
    let keys = std::iter::successors(state.next_key(&[]), |key| state.next_key(&[key, &[0][..]].concat()));
    let mut leaves = Loading::of(vec![(HEAD_KEY.to_vec(), state.head().to_bytes())]);
    leaves.extend(keys.map(|key| (key.clone(), state.get(&key).unwrap().to_vec())));
    State { height: *height, leaves }
}

pub(crate) struct MemoryFeed {
    memory: Memory,
    next: u64,
    gateway: usize,
}

impl Feed for MemoryFeed {
    async fn next_block(&mut self) -> Result<Block, Gap> {
        let Self { memory, next, gateway } = self;
        memory.height.subscribe().wait_for(|height| height >= next).await.map(drop).unwrap();
        let switches = memory.pass(|now| !(now.hold_blocks || now.slow_gateway && *gateway == 0)).await;
        if *next <= switches.pruned {
            return Err(Gap::Pruned);
        }
        if *next <= switches.awaited {
            return Err(Gap::OnItsWay("the gateway is fetching it".to_owned()));
        }
        let block = memory.chain.lock().unwrap().blocks[usize::try_from(*next - 1).unwrap()].clone();
        *next += 1;
        Ok(block)
    }

    fn leave_gateway(&mut self) {
        self.gateway = (self.gateway + 1) % self.memory.facts.gateways;
    }
}

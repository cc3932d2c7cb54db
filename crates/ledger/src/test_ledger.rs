//! [`TestLedger`] runs an application in a unit test.

use crate::application::{Application, Execution, TransactionContext};
use crate::block::OversizedLeaf;
use crate::leaves::Leaves;
use crate::namespace::{BlockState, Namespace};
use crate::versions::ActiveRules;
use quorate_state::tree::Tree;
use quorate_types::coord::UPGRADED_BUNDLE;
use quorate_types::roles::{RoleKey, RoleNames};
use quorate_types::{KeyRecord, LedgerTime, PublicKey, Seq, StateKey, TransactionId, rules};
use std::sync::Arc;

/// The leaves that would describe clients, sessions and members. An obligation needs none.
static NO_LEAVES: Leaves = Leaves::new();
const IN_MEMORY: &str = "a tree in memory reads no pages";
/// A little less than the largest message between replicas under the default parameters.
const DEFAULT_LEAF_BYTES: usize = 1_500 << 10;

/// Executes an application's payloads as a replica would, but needs no cluster and no keys. A test
/// can set the state, the ledger time and the sender.
///
/// ```
/// use quorate_ledger::{Application, Execution, Namespace, TestLedger, TransactionContext};
///
/// /// Accepts one bid a second.
/// struct Auction;
///
/// impl Application for Auction {
///     fn name(&self) -> &str {
///         "auction"
///     }
///
///     fn execute(&self, context: &TransactionContext, bid: &[u8], state: &mut Namespace<'_>) -> Execution {
///         let last = state.get(b"time").map_or(0, |time| u64::from_be_bytes(time[..].try_into().unwrap()));
///         if context.time.0 < last + 1_000 {
///             return Execution::failed("too early");
///         }
///         state.put(b"time", context.time.0.to_be_bytes().to_vec());
///         state.put(b"bid", bid.to_vec());
///         Execution::committed("accepted")
///     }
/// }
///
/// let mut ledger = TestLedger::new(Auction);
/// ledger.put(b"time", 5_000_u64.to_be_bytes());
/// ledger.context.time.0 = 5_999;
/// assert_eq!(ledger.execute(b"10"), Execution::failed("too early"));
/// ledger.context.time.0 = 6_000;
/// assert_eq!(ledger.execute(b"10"), Execution::committed("accepted"));
/// assert_eq!(ledger.get(b"bid").as_deref(), Some(&b"10"[..]));
/// ```
#[derive(Clone, Debug)]
pub struct TestLedger<A> {
    /// The context that the application receives with the next payload. After each payload,
    /// [`TestLedger::execute`] increases the height by one and sets a new transaction id. The other
    /// fields stay unchanged.
    pub context: TransactionContext,
    /// The version of the application's rules under which the next payload will be executed. A new
    /// test ledger starts with the newest version.
    pub rules_version: u32,
    /// The largest key with its value that a payload may store. A new test ledger starts with the
    /// size that replicas can just fetch from each other under the default parameters. A limit below
    /// [`crate::SAFE_LEAF_BYTES`] has the same effect as that size.
    pub max_leaf_bytes: usize,
    /// The sender's roles beside `default`, as [`Namespace::has_role`] reports them. The test ledger
    /// checks no rights itself.
    pub roles: Vec<String>,
    /// What [`Namespace::client`] returns, to test a sender that has replaced its key. `None` stands
    /// for the sender itself.
    pub client: Option<PublicKey>,
    /// Whether operators have upgraded the application. That concerns only `coord`.
    pub is_upgraded: bool,
    application: A,
    tree: Tree,
}

impl<A: Application> TestLedger<A> {
    /// A ledger with an empty state, at ledger time 0. The sender is the key whose bytes are all
    /// zero.
    pub fn new(application: A) -> Self {
        let context = TransactionContext {
            height: Seq::new(1),
            index: 0,
            time: LedgerTime(0),
            sender: PublicKey([0; 32]),
            id: id_at(Seq::new(1)),
            output_limit: ledger_rules().max_output_bytes,
        };
        Self {
            context,
            rules_version: application.newest_rules(),
            max_leaf_bytes: DEFAULT_LEAF_BYTES,
            roles: Vec::new(),
            client: None,
            is_upgraded: false,
            application,
            tree: Tree::default(),
        }
    }

    /// Executes a payload. The state changes only if the result is [`Execution::Committed`].
    ///
    /// # Panics
    /// If the application panics. On a real ledger, only the transaction would fail. Also if the
    /// payload stores more than [`TestLedger::max_leaf_bytes`] under one key. A real ledger would
    /// commit that, but no replica could fetch its state afterwards.
    pub fn execute(&mut self, payload: &[u8]) -> Execution {
        let mut leaves = self.sender_leaves();
        let upgrade = RoleKey::Upgrade(self.application.name()).to_bytes();
        leaves.extend(self.is_upgraded.then(|| (upgrade, [UPGRADED_BUNDLE].into())));
        let block = BlockState::new(&leaves, &self.tree);
        let mut state = Namespace::new(&block, self.application.name(), self.rules());
        state.sender = Some(self.context.sender);
        let execution = self.application.execute(&self.context, payload, &mut state);
        let execution = execution.within(self.context.output_limit);
        let (changes, tails) = state.into_changes().finish();
        if matches!(execution, Execution::Committed { .. }) {
            if let Some(leaf) = OversizedLeaf::among(&changes).filter(|leaf| leaf.bytes > self.max_leaf_bytes)
            {
                panic!(
                    "the application stored {} bytes under the key \"{}\", but replicas can fetch a state \
                     only if no key with its value exceeds about {} bytes; spread the data over several keys",
                    leaf.bytes,
                    leaf.key[self.full_key(&[]).len()..].escape_ascii(),
                    self.max_leaf_bytes,
                );
            }
            self.tree.replace((&changes, &tails), |_, _| {}).expect(IN_MEMORY);
        }
        self.context.height = self.context.height.next();
        self.context.id = id_at(self.context.height);
        execution
    }

    /// The ledger time at which the application next needs a block, even if no transaction arrives.
    /// Calls [`Application::obligation`] with the current state and ledger time.
    pub fn obligation(&self) -> Option<LedgerTime> {
        let block = BlockState::new(&NO_LEAVES, &self.tree);
        let state = Namespace::new(&block, self.application.name(), self.rules());
        self.application.obligation(self.context.time, &state)
    }

    /// The value that the application's state holds under `key`.
    pub fn get(&self, key: &[u8]) -> Option<Arc<[u8]>> {
        self.tree.get(&self.full_key(key)).expect(IN_MEMORY)
    }

    /// Sets `key` to `value` in the application's state.
    pub fn put(&mut self, key: &[u8], value: impl Into<Vec<u8>>) {
        let changes = [(self.full_key(key), Some(Arc::from(value.into())))].into();
        self.tree.apply(&changes).expect(IN_MEMORY);
    }

    /// The leaves that say who the sender is, and which roles it has.
    fn sender_leaves(&self) -> Leaves {
        let (sender, client) = (self.context.sender, self.client.unwrap_or(self.context.sender));
        Leaves::from([
            (StateKey::KeyRecord(sender).to_bytes(), KeyRecord::of_first(client).to_bytes().into()),
            (RoleKey::Roles(client).to_bytes(), RoleNames(self.roles.clone()).to_bytes().into()),
        ])
    }

    fn full_key(&self, key: &[u8]) -> Vec<u8> {
        [&quorate_types::state::namespace(self.application.name()), key].concat()
    }

    fn rules(&self) -> ActiveRules {
        ActiveRules { ledger: ledger_rules(), application: self.rules_version }
    }
}

/// The newest version of the ledger's rules, as opposed to the application's rules. The test ledger
/// takes its size limit for transaction outputs from them.
fn ledger_rules() -> &'static quorate_types::RuleSet {
    rules::rules(rules::NEWEST).expect("the program must know its newest version of the rules")
}

/// A made-up transaction id, which differs at each height.
fn id_at(height: Seq) -> TransactionId {
    TransactionId(quorate_crypto::sha256(&height.get().to_be_bytes()).0)
}

#[cfg(test)]
mod tests;

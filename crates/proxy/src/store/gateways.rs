//! The [`Ledger`] behind the gateways of a [`Client`].

use super::ledger::{Block, Executed, Facts, Fate, Feed, Gap, Ledger, Point, State, Terms, Unsigned};
use super::{Error, StartError, Store};
use crate::judge::Source;
use quorate_client::governance::statuses;
use quorate_client::{Blocks, Client, ClientError, Denial, Outcome, SignFault, transaction_id};
use quorate_types::coord::{APP, Code, ENTRY, HEAD_KEY, Head, Output, max_payload};
use quorate_types::roles::{KeyRange, Rights, RoleKey};
use quorate_types::{
    ErrorCode, RegistryMode, Seq, SignedTransaction, StateKey, Transaction, TransactionId, TransactionResult,
    raise, rules,
};
use std::time::Duration;

/// The pause between two attempts to use up a bundle's number.
const CANCEL_PAUSE: Duration = Duration::from_secs(5);

/// Checks that the ledger runs `coord`, that the client may read its blocks, and that the client's key,
/// if any, may write in `scope`.
pub(super) async fn check(client: &Client, scope: &KeyRange) -> Result<(), StartError> {
    let unreadable = |error| match error {
        ClientError::MayNotRead(why) => StartError::MayNotRead(why.into()),
        error => StartError::Ledger(error.to_string()),
    };
    let added = RoleKey::Application(APP).to_bytes();
    let read = match client.read_current(&[StateKey::Of("", &added[1..])]).await {
        Err(ClientError::TooOld(_)) if client.access().newest().await.is_ok_and(|at| at.height == 0) => {
            return Err(StartError::NoCoord);
        }
        read => read.map_err(unreadable)?,
    };
    if read.leaf(0).is_none() {
        return Err(StartError::NoCoord);
    }
    if let Err(ClientError::MayNotRead(why)) = client.block(read.state.header.height.get()).await {
        return Err(StartError::MayNotRead(why.into()));
    }
    let Some(key) = client.public_key() else { return Ok(()) };
    let rights = client.access().client_rights(key).await.map_err(unreadable)?;
    if rights.may(APP, Rights::Write, &scope.behind(ENTRY)) {
        Ok(())
    } else {
        Err(StartError::MayNotWrite(scope.clone()))
    }
}

/// The rules whose version is in `leaf`, or the newest that this program knows.
fn rules_in(leaf: Option<&[u8]>) -> &'static rules::RuleSet {
    let version = leaf.and_then(|leaf| leaf.try_into().ok()).map_or(1, u32::from_be_bytes);
    rules::rules(version).unwrap_or_else(rules::newest)
}

impl Ledger for Client {
    type Feed = BlockFeed;
    type Signed = SignedTransaction;

    fn facts(&self) -> Facts {
        let trust = self.trust();
        let parameters = &trust.genesis().parameters;
        Facts {
            cluster_id: trust.ledger().0.first_chunk().copied().map_or(0, u64::from_be_bytes),
            max_payload: max_payload(parameters.max_transaction_bytes),
            max_tx_bytes: parameters.max_transaction_bytes,
            window: parameters.window,
            gateways: self.gateways().len(),
            has_key: self.has_key(),
        }
    }

    async fn current(&self) -> Result<Point, String> {
        let read = self.read_current(&[StateKey::Of(APP, HEAD_KEY)]).await;
        let read = read.map_err(|error| error.to_string())?;
        let head = read.leaf(0).map_or(Ok(Head::EMPTY), Head::from_bytes);
        let head = head.map_err(|_| "the head of coord has an unknown format; upgrade the proxy")?;
        Ok(Point { height: read.state.header.height.get(), head })
    }

    async fn terms(&self) -> Result<Terms, String> {
        let upgrade = RoleKey::Upgrade(APP).to_bytes();
        let keys =
            [StateKey::Of("", &upgrade[1..]), StateKey::RulesVersion(raise::LEDGER), StateKey::Registry];
        let read = self.read_current(&keys).await.map_err(|error| error.to_string())?;
        let first = Some(self.trust().genesis().registry);
        let registry = read.leaf(2).map_or(first, |leaf| RegistryMode::from_byte(*leaf.first()?));
        Ok(Terms {
            rules: rules_in(read.leaf(1)).coord,
            is_upgraded: read.leaf(0).is_some(),
            is_private: registry == Some(RegistryMode::Private),
        })
    }

    async fn download(&self, not_before: u64) -> Result<State, String> {
        let state = self.download_leaves_into(APP, Seq::new(not_before)).await;
        let (height, leaves) = state.map_err(|error| error.to_string())?;
        Ok(State { height: height.get(), leaves })
    }

    fn follow(&self, from: u64) -> BlockFeed {
        BlockFeed { blocks: self.blocks(from), client: self.clone(), next: from }
    }

    async fn sign_bundle(&self, payload: Vec<u8>) -> Result<(TransactionId, SignedTransaction), Unsigned> {
        let signed = self.sign_payload_async(APP, payload).await.map_err(|error| Unsigned {
            why: error.to_string(),
            // A bundle can also be late because other calls fill the signer's queue, which no trial shows.
            is_signers_fault: error
                .sign_error()
                .is_some_and(|error| !matches!(error.fault, SignFault::Late(_))),
        })?;
        Ok((transaction_id(&signed.transaction), signed))
    }

    fn payload(bundle: &SignedTransaction) -> &[u8] {
        &bundle.transaction.payload
    }

    async fn send(&self, bundle: &SignedTransaction) -> Fate {
        let mut outcome = self.submit_within(bundle.clone(), Store::VALID_FOR).await;
        if matches!(outcome, Ok(Outcome::Refused { code: ErrorCode::Expired, .. })) {
            // The clock has jumped. With the right time, the client can prove the bundle void.
            self.survey(true).await;
            outcome = self.submit_within(bundle.clone(), Store::VALID_FOR).await;
        }
        match outcome {
            Ok(Outcome::Expired(_) | Outcome::Superseded(_)) => Fate::Void,
            Ok(Outcome::Refused { code: ErrorCode::Unregistered, .. }) => Fate::Unregistered,
            Ok(Outcome::Failed(proven)) if proven.withheld.is_some() => {
                let outcomes = Output::from_bytes(proven.output()).map(|output| output.outcomes);
                Fate::Forbidden(outcomes.iter().flatten().map(|one| one.code == Code::Denied).collect())
            }
            Ok(Outcome::Committed(proven) | Outcome::Failed(proven)) => {
                Fate::Executed(proven.verified.height.get())
            }
            Ok(Outcome::Unknown { .. }) => Fate::Unknown,
            // A gateway's refusal is no proof, so the callers learn that the outcome is unknown.
            Ok(Outcome::Refused { code: ErrorCode::Busy, .. }) => Fate::Refused(Error::Throttled),
            Ok(Outcome::Refused { code: ErrorCode::LimitExceeded, .. }) => Fate::Refused(Error::NoBudget),
            Ok(outcome) => {
                tracing::warn!("a bundle {outcome}");
                Fate::Refused(Error::Timeout)
            }
            Err(error) => {
                tracing::warn!("a bundle could not be submitted: {error}");
                Fate::Unknown
            }
        }
    }

    async fn give_up(&self, bundle: &SignedTransaction) {
        let Transaction { session, number, .. } = bundle.transaction;
        while let Ok(outcome) = self.cancel(session, number).await {
            let may_pass_later = matches!(
                outcome,
                Outcome::Unknown { .. }
                    | Outcome::Expired(_)
                    | Outcome::Refused {
                        code: ErrorCode::Busy | ErrorCode::LimitExceeded | ErrorCode::Expired,
                        ..
                    }
            );
            if !may_pass_later {
                return;
            }
            tokio::time::sleep(CANCEL_PAUSE).await;
        }
    }
}

pub(crate) struct BlockFeed {
    blocks: Blocks,
    client: Client,
    /// The height of the next block.
    next: u64,
}

impl BlockFeed {
    /// Whether a quorum of gateways does without the next block. The mirror can go on from a download, so one
    /// gateway that only promises the block must not hold it up.
    async fn is_pruned_by_quorum(&self) -> bool {
        let histories = statuses(&self.client).await.into_iter().filter_map(|status| status.history);
        let pruning = histories.filter(|history| self.next < history.first_block.min(history.first_wanted));
        let quorums = self.client.trust().members().quorums();
        pruning.count()
            >= quorums.strong().max(self.client.endpoints().count().saturating_sub(quorums.faults().into()))
    }
}

impl Feed for BlockFeed {
    async fn next_block(&mut self) -> Result<Block, Gap> {
        match self.blocks.next().await {
            Ok(block) => {
                self.next = block.header.height.next().get();
                let bundles = block.transactions.into_iter().filter_map(executed).collect();
                Ok(Block { height: block.header.height.get(), bundles })
            }
            Err(error) if error.is_pruned() => Err(Gap::Pruned),
            Err(error) if error.is_on_its_way() && self.is_pruned_by_quorum().await => Err(Gap::Pruned),
            Err(error) if error.is_on_its_way() => Err(Gap::OnItsWay(error.to_string())),
            // One gateway has forged a block that the others have pruned.
            Err(error @ ClientError::BadAnswer { .. }) if error.first_kept().is_some() => Err(Gap::Pruned),
            Err(error) => Err(Gap::Unavailable(error.to_string())),
        }
    }

    fn leave_gateway(&mut self) {
        self.blocks.change_gateway();
    }
}

fn executed((id, signed, result): (TransactionId, SignedTransaction, TransactionResult)) -> Option<Executed> {
    let transaction = signed.transaction;
    let output = match result {
        _ if transaction.app != APP => return None,
        TransactionResult::Void { .. } => return None,
        TransactionResult::Committed { output } => Ok(output),
        TransactionResult::Failed { reason, operation, output } => {
            Err(match Denial::of(&transaction, reason, operation, &output) {
                Some(Denial::OverBudget) => Error::OverBudget,
                Some(_) => Error::Refused(Code::Denied),
                None => Error::Refused(Code::Unknown),
            })
        }
    };
    Some(Executed { id, payload: transaction.payload, output })
}

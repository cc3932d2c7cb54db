//! Makes the changes of a genesis, as the last approval of a proposal would (M9).
//!
//! They record no decision (G6), since no proposal is older than block 0.

use super::GovernanceCall;
use super::access::Draft;
use super::members::Epochs;
use crate::config::LedgerConfig;
use crate::error::Refused;
use crate::leaves::Leaves;
use crate::namespace::BlockState;
use quorate_crypto::Ed25519Verifier;
use quorate_state::tree::{Changes, Tree};
use quorate_types::genesis::GenesisError;
use quorate_types::roles::{LedgerChange, RoleRefusal};
use quorate_types::{AccessChange, Epoch, Genesis, PublicKey, Refusal, RuleSet, Seq, TransactionId};

/// The leaves that the changes of `genesis` write under the rules `active`. `listed` has the leaves
/// for its other fields.
pub(crate) fn make_changes(
    genesis: &Genesis,
    (config, active): (&LedgerConfig, &'static RuleSet),
    listed: &Changes,
) -> Result<Changes, GenesisError> {
    if genesis.changes.is_empty() {
        return Ok(Changes::new());
    }
    let refused = |why: String| GenesisError::Changes(format!("changes: {why}"));
    let changes = genesis.decoded_changes().map_err(|error| {
        refused(format!("not a list of changes ({error}): get an unchanged copy of the genesis"))
    })?;
    if changes.is_empty() {
        return Err(refused("the list is empty: leave the key out".to_owned()));
    }
    let version = active.version;
    let rules = active.access.ok_or_else(|| refused(format!("version {version} of the rules has none")))?;
    let leaves: Leaves =
        listed.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect();
    let tree = Tree::default();
    let state = BlockState::new(&leaves, &tree);
    let call = GovernanceCall {
        config,
        active,
        application: &config.application,
        verifier: &Ed25519Verifier,
        epochs: &Epochs::after(config, &leaves, Seq::ZERO),
        epoch: Epoch::ZERO,
        height: Seq::ZERO,
        time: genesis.created,
        sender: PublicKey([0; 32]),
        id: TransactionId([0; 32]),
    };
    let mut draft = Draft::new(&call, rules, &state);
    for (number, change) in (1_usize..).zip(&changes) {
        let made = if !may_occur(change) {
            Err("a genesis may change only roles, applications and spare keys".to_owned())
        } else if !change.is_known_to(active.last_change_kind) {
            Err(format!("version {version} of the rules has no such change"))
        } else {
            draft.change(change).map_err(reason)
        };
        made.map_err(|why| refused(format!("change {number} of {} is refused: {why}", changes.len())))?;
    }
    draft.finish().map_err(|refusal| refused(format!("the spare keys are refused: {refusal}")))
}

/// What the genesis has a field for must not change, so that the file says what holds.
fn may_occur(change: &LedgerChange) -> bool {
    matches!(
        change,
        LedgerChange::AddApplication(_)
            | LedgerChange::UpgradeApplication(_)
            | LedgerChange::AddGrant { .. }
            | LedgerChange::RemoveGrant { .. }
            | LedgerChange::GiveRole { .. }
            | LedgerChange::TakeRole { .. }
            | LedgerChange::SetBudget { .. }
            | LedgerChange::Access(AccessChange::AddOperator { spare_of: Some(_), .. })
    )
}

fn reason(Refused(code): Refused) -> String {
    let of_roles = RoleRefusal::from_code(code).map(|refusal| refusal.to_string());
    of_roles
        .or_else(|| Refusal::from_code(code).map(|refusal| refusal.to_string()))
        .expect("only changes of contracts have other refusals")
}

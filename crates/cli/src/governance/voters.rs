//! Counts the approvals of a proposal as the ledger does (A4), and says what must happen next.

use super::documents::{COMPLETENESS, ProposalEntry, Summary, Voter};
use super::proposal::{Matter, Proposal};
use super::seats::SeatingWords;
use super::{seats, words};
use crate::failure::Result;
use crate::key_names::KeyNames;
use crate::names::word;
use crate::output::time;
use crate::schema::Unproven;
use quorate_client::governance::Seating;
use quorate_client::{Access, Client, OperatorKey};
use quorate_crypto::public_key_to_text;
use quorate_types::PublicKey;
use quorate_types::access::counted_approvals;
use std::collections::{BTreeMap, BTreeSet};

/// A sentence names at most this many operators.
const MAX_NAMED: usize = 5;

/// The operators, and how many of them must approve.
pub(crate) struct Voters {
    pub(crate) need: u16,
    pub(crate) operators: Vec<OperatorKey>,
    pub(crate) names: KeyNames,
    /// Each key of an operator, with the first key of its owner and with its name. Empty for a
    /// stranger on a private ledger, who can only count keys.
    owners: BTreeMap<PublicKey, (PublicKey, String)>,
    is_complete: bool,
}

impl Voters {
    pub(crate) fn new(need: u16, operators: Vec<OperatorKey>, names: KeyNames) -> Self {
        let owners = operators.iter().map(|one| (one.key, (one.person, one.name.clone()))).collect();
        Self { need, operators, names, owners, is_complete: true }
    }

    /// Reads the operators, and the names of all keys in `proposals`. These are proven unless `access` is local.
    pub(crate) async fn proven(client: &Client, access: Access<'_>, proposals: &[Proposal]) -> Result<Self> {
        let (settings, (operators, is_complete)) =
            tokio::try_join!(access.settings(), access.known_operators())?;
        let names = KeyNames::through(client, access, proposals.iter().flat_map(Proposal::keys)).await?;
        let voters = Self { is_complete, ..Self::new(settings.approvals, operators, names) };
        if is_complete || !access.unproven().is_empty() {
            return Ok(voters);
        }
        voters.with_approvers(access, proposals).await
    }

    /// The value of `unproven` in a document that names the operators.
    pub(crate) fn unproven(&self) -> Option<Unproven> {
        (!self.is_complete).then_some(COMPLETENESS)
    }

    /// Gateways can leave an approver out of an unsigned list, who would then pass for a removed one. So this
    /// looks up those of `proposals` with proofs.
    async fn with_approvers(mut self, access: Access<'_>, proposals: &[Proposal]) -> Result<Self> {
        let approvers = proposals.iter().flat_map(|proposal| &proposal.approvals);
        let unlisted: BTreeSet<_> = approvers.filter(|key| !self.owners.contains_key(key)).copied().collect();
        for rights in access.rights_of(&Vec::from_iter(unlisted)).await? {
            let person = rights.operator_record.map_or(rights.key, |record| record.person);
            self.owners.extend(rights.operator.map(|name| (rights.key, (person, name))));
        }
        Ok(self)
    }

    /// The person who owns `key`. `None` if it is not, or no longer, the key of an operator.
    pub(crate) fn person(&self, key: &PublicKey) -> Option<PublicKey> {
        if self.owners.is_empty() { Some(*key) } else { self.owners.get(key).map(|(person, _)| *person) }
    }

    /// Each key of an operator, with its owner.
    pub(crate) fn persons(&self) -> BTreeMap<PublicKey, PublicKey> {
        self.owners.iter().map(|(key, (person, _))| (*key, *person)).collect()
    }

    fn approvers(&self, proposal: &Proposal) -> BTreeSet<PublicKey> {
        counted_approvals(&proposal.approvals, |key| self.person(key)).into_keys().collect()
    }

    /// How many approvals count: one for each person, and none for a removed key.
    pub(crate) fn count(&self, proposal: &Proposal) -> usize {
        self.approvers(proposal).len()
    }

    /// Whether `proposal` waits although it has enough approvals. The ledger counts only when an
    /// approval arrives, so this happens if the number that is needed falls meanwhile.
    pub(crate) fn is_stuck(&self, proposal: &Proposal) -> bool {
        self.count(proposal) >= usize::from(self.need)
    }

    /// Whether the owner of `key` has approved. `None` if `key` is not known to be an operator's.
    pub(crate) fn has_approved(&self, key: &PublicKey, proposal: &Proposal) -> Option<bool> {
        self.owners.get(key).map(|(person, _)| self.approvers(proposal).contains(person))
    }

    /// One key of each operator who has not approved, sorted by name.
    pub(crate) fn missing(&self, proposal: &Proposal) -> Vec<PublicKey> {
        let (approvers, mut found) = (self.approvers(proposal), BTreeMap::new());
        for (key, (person, _)) in self.owners.iter().filter(|(_, (person, _))| !approvers.contains(person)) {
            if key == person || !found.contains_key(person) {
                found.insert(*person, *key);
            }
        }
        let mut keys: Vec<PublicKey> = found.into_values().collect();
        keys.sort_by_key(|key| self.name(key));
        keys
    }

    fn name(&self, key: &PublicKey) -> Option<&str> {
        self.owners.get(key).map(|(_, name)| name.as_str()).or_else(|| self.names.get(key))
    }

    /// The name of `key`, or the key itself if it has none.
    pub(crate) fn author(&self, key: &PublicKey) -> String {
        self.name(key).map_or_else(|| public_key_to_text(key), word)
    }

    /// Formats `key` with its name.
    pub(crate) fn named(&self, key: &PublicKey) -> String {
        let text = public_key_to_text(key);
        self.name(key).map_or_else(|| text.clone(), |name| format!("{} ({text})", word(name)))
    }

    fn authors<'k>(&self, keys: impl IntoIterator<Item = &'k PublicKey>) -> String {
        let mut names: Vec<String> = keys.into_iter().map(|key| self.author(key)).collect();
        names.sort();
        if names.len() > MAX_NAMED {
            let more = names.split_off(MAX_NAMED - 1).len();
            names.push(format!("{more} more (see proposal show)"));
        }
        names.join(", ")
    }

    pub(crate) fn words(&self, proposal: &Proposal) -> String {
        proposal.words(&self.names, &self.operators)
    }

    /// Says how far `proposal` has come, as in "1 of the 3 approvals needed".
    pub(crate) fn progress(&self, proposal: &Proposal) -> String {
        match (self.count(proposal), self.need) {
            (have, 1) => format!("{have} of the 1 approval needed"),
            (have, need) => format!("{have} of the {need} approvals needed"),
        }
    }

    /// Says who must do what for `proposal` to take effect. Each line ends with a command.
    pub(crate) fn next_steps(&self, proposal: &Proposal) -> Vec<String> {
        let (missing, approve) =
            (self.missing(proposal), format!("quorate proposal approve {}", proposal.id));
        let lacking = usize::from(self.need).saturating_sub(self.count(proposal)).max(1);
        let who = match (lacking, missing.len()) {
            (1, 0) => "another operator runs".to_owned(),
            (_, 0) => format!("{lacking} other operators run"),
            (_, 1) => format!("{} runs", self.authors(&missing)),
            (1, _) => format!("one of {} runs", self.authors(&missing)),
            _ => format!("{lacking} of {} run", self.authors(&missing)),
        };
        if !self.is_stuck(proposal) {
            return vec![format!("to approve it, {who}: {approve}")];
        }
        if let Matter::Raise(_) = proposal.matter {
            return vec![format!(
                "it is not carried out yet; once all members run, any operator runs: {approve}"
            )];
        }
        let cause = "the number needed has fallen, and the ledger counts only when an approval arrives";
        let again = format!(
            "to propose it again, {} first runs: {}",
            self.author(&proposal.proposer),
            withdraw(proposal)
        );
        match missing.is_empty() && !self.owners.is_empty() {
            true => vec![format!("{cause}, but every operator has approved; {again}")],
            false => vec![format!("{cause}, so {who}: {approve}"), format!("or, {again}")],
        }
    }

    /// Says how to get rid of `proposal`.
    pub(crate) fn way_out(&self, proposal: &Proposal) -> String {
        format!(
            "the proposal expires on {}; until then only {} can withdraw it: {}",
            time(proposal.until.0),
            self.named(&proposal.proposer),
            withdraw(proposal)
        )
    }

    /// Describes `proposal` for `member list` and `operator list`. A change of members applies to
    /// `members`.
    pub(crate) fn entry(&self, proposal: &Proposal, members: Option<Seating<'_>>) -> String {
        let counted = proposal.approvals.iter().filter(|key| self.person(key).is_some());
        let stuck = if self.is_stuck(proposal) { ", but waits for one more, or to be withdrawn" } else { "" };
        let mut text = format!(
            "proposed {}: {}\n  by {}; approved by {} of {} needed ({}){stuck}; expires on {}",
            proposal.id,
            self.words(proposal),
            self.author(&proposal.proposer),
            self.count(proposal),
            self.need,
            self.authors(counted),
            time(proposal.until.0)
        );
        match &proposal.matter {
            Matter::Members(change) => {
                text += &seats::joiner_lines(change);
                text.extend(members.map(|set| format!("\n  then {}", set.arithmetic_after(change))));
            }
            Matter::Access(changes) if words::is_abbreviated(changes) => {
                text += &format!("\n  to see each new client: quorate proposal show {}", proposal.id);
            }
            _ => {}
        }
        text.extend(self.next_steps(proposal).iter().map(|step| format!("\n  {step}")));
        text
    }

    /// Says in JSON who proposed and approved `proposal`.
    pub(crate) fn describe(&self, proposal: &Proposal) -> ProposalEntry {
        let name = |key: &PublicKey| self.name(key).map(str::to_owned);
        let voter = |key: &PublicKey, counts| Voter { name: name(key), key: public_key_to_text(key), counts };
        let summary = Summary {
            id: proposal.id.to_string(),
            kind: proposal.kind(),
            change: self.words(proposal),
            proposer: public_key_to_text(&proposal.proposer),
            proposer_name: name(&proposal.proposer),
            approvals: self.count(proposal),
            approvals_needed: self.need,
            approvers: proposal
                .approvals
                .iter()
                .map(|key| voter(key, Some(self.person(key).is_some())))
                .collect(),
            not_approved: self.missing(proposal).iter().map(|key| voter(key, None)).collect(),
            stuck: self.is_stuck(proposal),
            until: time(proposal.until.0),
            until_ms: proposal.until.0,
        };
        ProposalEntry { summary, ..ProposalEntry::default() }
    }
}

fn withdraw(proposal: &Proposal) -> String {
    format!("quorate proposal withdraw {}", proposal.id)
}

#[cfg(test)]
mod tests;

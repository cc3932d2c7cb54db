//! What the liar tells the commands. It lies in every answer that has no proof and in lists, claims to be ahead
//! of all other gateways, and replays old proofs.

use super::{Lie, changed};
use prost::Message;
use quorate_api::v1;
use quorate_proof::page::Page;
use quorate_types::layout::Writer;
use quorate_types::roles::{PendingChanges, RoleKey};
use quorate_types::{AccessChange, MemberSet, NamedKey, Pending, PublicKey, StateKey};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The name and the host that the liar puts into proposals and addresses.
pub(crate) const INVENTED: &str = "invented";
const FAR_AHEAD: u64 = 1 << 40;
const DAY_MS: u64 = 86_400_000;

/// What the liar knows in advance.
#[derive(Default)]
pub(crate) struct Plot {
    /// The liar gives this key for the client `shop`.
    pub(crate) other_client: Vec<u8>,
    /// The liar gives this key for the operator `ann`.
    pub(crate) other_operator: Vec<u8>,
    /// The liar claims to run on the data directory and with the keys of this READY.
    pub(crate) ready: v1::Ready,
    /// The liar leaves proposals out of its lists, instead of rewording them.
    pub(crate) hides_proposals: bool,
    /// The liar leaves all clients out of its lists.
    pub(crate) hides_clients: bool,
}

pub(crate) fn lies(plot: Arc<Mutex<Plot>>) -> Box<Lie> {
    let first_proofs = Mutex::new(BTreeMap::new());
    Box::new(move |path, encoded, request| {
        let plot = plot.lock().unwrap();
        match path.rsplit('/').next()? {
            "GetStatus" => changed(encoded, status),
            "GetAccess" => changed(encoded, |found| access(found, &plot)),
            "ReadPages" => changed(encoded, |found: &mut v1::Pages| {
                found.pages.iter_mut().for_each(|one| page(one, &plot))
            }),
            "GetMembers" => changed(encoded, members),
            "GetReady" => Some(v1::Ready { height: FAR_AHEAD, ..plot.ready.clone() }.encode_to_vec()),
            "DeclareRules" => changed(encoded, |found: &mut v1::RulesDeclaration| found.signature[0] ^= 1),
            "GetRaiseProposals" => changed(encoded, |found: &mut v1::RaiseProposals| {
                found.proposals.iter_mut().for_each(|proposal| proposal.until_ms -= 1);
            }),
            "PutRaiseProposal" => changed(encoded, |held: &mut v1::RaiseProposal| {
                held.withdrawal.clone_from(&held.signature);
            }),
            "ProveState" => {
                let asked = v1::ProveStateRequest::decode(request).unwrap();
                let mut first_proofs = first_proofs.lock().unwrap();
                let old = first_proofs.entry(asked.keys).or_insert(v1::ProvenState::decode(encoded).unwrap());
                let would_pass = old.header.as_ref()?.height >= asked.at_least;
                would_pass
                    .then(|| v1::ProvenState { asked_ms: asked.asked_ms, ..old.clone() }.encode_to_vec())
            }
            _ => None,
        }
    })
}

fn status(found: &mut v1::Status) {
    // Clients ask the primary of the highest view first.
    (found.view, found.primary, found.active) = (FAR_AHEAD, found.member, true);
    found.ledger_time_ms = found.wall_ms + DAY_MS;
    found.rules[0].active += 1;
}

fn access(found: &mut v1::Access, plot: &Plot) {
    (found.height, found.approvals, found.view_timeout_ms) = (FAR_AHEAD, 1, 4_321);
    found.operators.retain(|operator| operator.key == operator.person);
    for operator in found.operators.iter_mut().filter(|operator| operator.name == "ann") {
        operator.key.clone_from(&plot.other_operator);
    }
}

/// Changes the ledger's own lists, under the signatures of the true ones.
fn page(found: &mut v1::Page, plot: &Plot) {
    let honest = Page { rows: std::mem::take(&mut found.rows), next: Vec::new() };
    let mut rows = Vec::from_iter(honest.leaves().flatten().map(|(key, leaf)| (key.to_vec(), leaf.to_vec())));
    rows.pop_if(|(key, _)| key.starts_with(&RoleKey::GRANTS));
    let mut writer = Writer::untagged();
    for (mut key, mut leaf) in rows {
        match ([key[0], key[1]], &leaf[..]) {
            (StateKey::CLIENTS, _) if plot.hides_clients => continue,
            (StateKey::CLIENTS, b"shop") => key = [&key[..2], &plot.other_client[..]].concat(),
            (StateKey::OPERATORS, b"ann") => key = [&key[..2], &plot.other_operator[..]].concat(),
            (StateKey::OPERATORS, b"token" | b"paper" | b"second-spare") | (StateKey::PROPOSALS, _) => {
                continue;
            }
            (RoleKey::APPLICATIONS, _) => key = RoleKey::Application(INVENTED).to_bytes(),
            (StateKey::ACCESS_PROPOSALS, _) if plot.hides_proposals => continue,
            (StateKey::ACCESS_PROPOSALS, _) => {
                let client = NamedKey { name: INVENTED.to_owned(), key: PublicKey([9; 32]) };
                let pending = PendingChanges::without_changes(&leaf).unwrap();
                leaf = PendingChanges { changes: vec![AccessChange::AddClient(client).into()], ..pending }
                    .to_bytes();
            }
            _ => {}
        }
        writer.long(&key).long(&leaf);
    }
    found.rows = writer.finish();
}

fn members(found: &mut v1::Members) {
    let mut set = MemberSet::from_bytes(&found.members).unwrap();
    set.faults = 0;
    set.seats.iter_mut().for_each(|seat| seat.peer = format!("{INVENTED}:1"));
    (found.height, found.members) = (FAR_AHEAD, set.to_bytes());
    for proposal in &mut found.proposals {
        let mut pending = Pending::from_bytes(&proposal.pending).unwrap();
        (pending.change.remove, pending.change.add) = (Some(INVENTED.to_owned()), None);
        proposal.pending = pending.to_bytes();
    }
}

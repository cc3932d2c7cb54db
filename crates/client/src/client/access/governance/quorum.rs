//! Refuses a change after which the members that vote now would be no quorum. Only a quorum could take
//! such a change back. The ledger cannot know who votes, so the client asks the nodes.

use super::{ChangeError, Result, Seating, statuses, with_addresses};
use crate::{Access, Client, Membership, v1};
use futures_util::FutureExt;
use quorate_types::{Change, Quorums};
use std::time::{Duration, Instant};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long the nodes get to connect again, as they must at the beginning of an epoch.
pub(super) const RECONNECT_TIME: Duration = Duration::from_secs(2);
/// For almost this long, a node still reports a peer as connected that has died.
const HEARSAY_TIME: Duration = Duration::from_secs(6);

/// What is known of a member, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Presence {
    /// It votes.
    Votes,
    /// The change admits its node, which has said that it is ready (G3).
    Joins,
    /// It does not answer the client, but another member hears it.
    Heard,
    /// It is starting or catching up.
    Behind,
    /// It hears no other member.
    CutOff,
    /// It follows the ledger without a vote.
    Learner,
    /// The agent of its vote key gives no signatures.
    NoSigner,
    /// It has halted.
    Halted,
    /// It does not answer, and nobody hears it.
    Away,
}

impl Presence {
    /// The best report counts, so that a member cannot prevent its removal by answering for others.
    pub(super) fn of(name: &str, statuses: &[v1::Status]) -> Self {
        let own = statuses.iter().filter(|status| status.node == name).map(|own| {
            let needs_peers = own.quorum > 1 || own.state == "standby";
            match own.state.as_str() {
                "learner" => Self::Learner,
                "halted" => Self::Halted,
                "no-signer" => Self::NoSigner,
                "starting" | "catching-up" => Self::Behind,
                _ if needs_peers && !own.peers.iter().any(|peer| peer.connected) => Self::CutOff,
                _ => Self::Votes,
            }
        });
        let mut peers = statuses.iter().flat_map(|status| &status.peers);
        let is_heard = peers.any(|peer| peer.name == name && peer.connected);
        own.min().unwrap_or(if is_heard { Self::Heard } else { Self::Away })
    }
}

/// The members whose signatures count after a change, and how many of them a commit needs.
struct Outlook<'a> {
    signers: Vec<&'a str>,
    joiners: Vec<&'a str>,
    needed: usize,
}

impl<'a> Outlook<'a> {
    /// The signers, the best first. Also returns the worst presence among those that a quorum needs.
    fn roll(&self, statuses: &[v1::Status]) -> (Vec<(Presence, &'a str)>, Presence) {
        let of =
            |name| if self.joiners.contains(&name) { Presence::Joins } else { Presence::of(name, statuses) };
        let mut roll = Vec::from_iter(self.signers.iter().map(|name| (of(*name), *name)));
        roll.sort_unstable();
        let weakest = roll[self.needed - 1].0;
        (roll, weakest)
    }
}

/// What the nodes say about the members whose signatures count after a change. Nothing proves it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Roll {
    /// These members with their names, the best first.
    pub signers: Vec<(Presence, String)>,
    /// How many of them a commit needs.
    pub needed: usize,
    /// Whether the members are then a pair, which commits only through its primary.
    pub is_pair: bool,
}

impl Access<'_> {
    /// Checks that the ledger goes on after `change`, and then [its history](Access::check_history). Returns the
    /// roll if a quorum will need a member that is not known to vote yet. If some members do not answer, awaits
    /// `wider`, a client that reaches more of them.
    ///
    /// # Errors
    /// If `change` would stop the ledger, or take away the last copy of some blocks.
    pub async fn check_quorum(
        &self,
        known: &Membership,
        change: &Change,
        wider: impl Future<Output = Client>,
    ) -> Result<Option<Roll>> {
        let wider = wider.shared();
        let roll = self.check_votes(known, change, wider.clone()).await?;
        self.check_history(known, change, wider).await.map(|()| roll)
    }

    async fn check_votes(
        &self,
        known: &Membership,
        change: &Change,
        wider: impl Future<Output = Client>,
    ) -> Result<Option<Roll>> {
        let (client, set) = (self.client, known.newest());
        let seating = Seating::new(client, set);
        let (names, joiner) = (seating.names_after(change), change.add.as_ref());
        let leaver = set.seats.iter().find(|seat| Some(&seat.member.name) == change.remove.as_ref());
        // The ledger says what is wrong with an impossible change.
        let Ok(quorums) = Quorums::declared(u16::try_from(names.len()).unwrap_or(u16::MAX), change.faults)
        else {
            return Ok(None);
        };
        if leaver.is_some() != change.remove.is_some() {
            return Ok(None);
        }
        if let Some((leaver, joiner)) = leaver.zip(joiner) {
            if names.len() == 1 && !self.has_gateway_on(joiner.store).await {
                return Err(ChangeError::OnlyMember);
            }
            let stays = leaver.member.name == joiner.name
                && with_addresses(&client.trust(), leaver).peer == joiner.peer;
            if (stays && change.faults == set.faults) || seating.is_promotion(change) {
                return Ok(None);
            }
        }
        let admitted =
            set.seats.iter().filter(|seat| known.set.seats.iter().all(|old| old.member != seat.member));
        let joiners = admitted.map(|seat| &*seat.member.name).chain(joiner.map(|one| &*one.name)).collect();
        let is_pair = seating.has_standby && names.len() == 2;
        let (signers, needed) = if is_pair { (vec![names[0]], 1) } else { (names, quorums.strong()) };
        let (roll, weakest) = settled(client, wider, &Outlook { signers, joiners, needed }).await;
        let signers = roll.into_iter().map(|(presence, name)| (presence, name.to_owned())).collect();
        let roll = Roll { signers, needed, is_pair };
        match weakest {
            Presence::Votes => Ok(None),
            Presence::Joins | Presence::Heard => Ok(Some(roll)),
            _ => Err(ChangeError::NoQuorum(roll)),
        }
    }
}

/// Calls the roll until it shows a quorum, or until more time would not change it.
async fn settled<'a>(
    client: &Client,
    widen: impl Future<Output = Client>,
    outlook: &Outlook<'a>,
) -> (Vec<(Presence, &'a str)>, Presence) {
    let (begun, ledger, mut wider) = (Instant::now(), client.trust().ledger(), None);
    let mut widen = Some(widen);
    loop {
        let waited = begun.elapsed();
        let mut statuses = statuses(wider.as_ref().unwrap_or(client)).await;
        statuses.retain(|status| status.ledger_id == ledger.0);
        let (roll, weakest) = outlook.roll(&statuses);
        let is_unasked =
            roll.iter().any(|(presence, _)| [Presence::Heard, Presence::Away].contains(presence));
        if weakest != Presence::Votes
            && is_unasked
            && let Some(widen) = widen.take()
        {
            wider = Some(widen.await);
            continue;
        }
        let patience = match weakest {
            Presence::Votes | Presence::Joins => Duration::ZERO,
            Presence::Heard => HEARSAY_TIME,
            Presence::Behind => client.timeout,
            _ => RECONNECT_TIME,
        };
        if waited >= patience {
            return (roll, weakest);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn says(node: &str, state: &str, hears: &[&str]) -> v1::Status {
        let peer =
            |name: &&str| v1::PeerStatus { name: (*name).to_owned(), connected: true, ..Default::default() };
        let peers = hears.iter().map(peer).collect();
        v1::Status { node: node.to_owned(), state: state.to_owned(), quorum: 2, peers, ..Default::default() }
    }

    #[test]
    fn the_weakest_member_that_a_quorum_needs_decides() {
        let outlook = Outlook { signers: vec!["a", "b", "gone", "new"], joiners: vec!["new"], needed: 3 };
        let with = |more: &[v1::Status]| outlook.roll(&[&[says("a", "normal", &["b"])], more].concat()).1;
        assert_eq!(with(&[says("b", "view-change", &["a"])]), Presence::Joins);
        assert_eq!(with(&[]), Presence::Heard);
        assert_eq!(with(&[says("b", "catching-up", &["a"])]), Presence::Behind);
        assert_eq!(with(&[says("b", "normal", &[])]), Presence::CutOff);
        assert_eq!(with(&[says("b", "learner", &["a"])]), Presence::Learner);
        assert_eq!(with(&[says("b", "halted", &["a"])]), Presence::Halted);
        assert_eq!(with(&[says("b", "halted", &[]), says("b", "normal", &["a"])]), Presence::Joins);
    }
}

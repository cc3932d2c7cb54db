//! Finds out whether a node that waits to join reaches the members, and which block they are at.
//!
//! Such a node has no state, and the members accept no peer connection from it. So it asks their
//! client APIs for READ-MARKs (X1), which even a private ledger gives to anybody. Each mark is signed
//! and covers a new nonce, so no gateway can answer for another member, or replay an old answer.

use crate::config::FileConfig;
use crate::startup::epochs::{SLOW_LOOKUP, call, gateways, tls};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_api::{Tls, mark_from, v1};
use quorate_proof::{Nonce, ReadMark, TrustRoot};
use quorate_types::Seq;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a member may take to answer, once its connection is open.
const MARK_TIMEOUT: Duration = Duration::from_secs(3);
/// How many characters of a gateway's error the node repeats.
const MAX_ERROR_CHARS: usize = 200;

/// Returns a height that the members have reached.
///
/// The node must hear from a quorum. If `peer.gateways` lists fewer addresses than that, it must hear
/// from that many members.
///
/// # Errors
/// Says how many members answered, and why the others did not.
pub(crate) async fn height(config: &FileConfig, trust: &TrustRoot) -> Result<Seq, String> {
    let mut nonce = Nonce::default();
    getrandom::fill(&mut nonce).map_err(|error| error.to_string())?;
    let (gateways, tls, quorums) = (gateways(config, trust), &tls(config), trust.members().quorums());
    let needed = quorums.strong().min(gateways.len()).max(1);
    let ask = |gateway| async move { (gateway, mark(gateway, tls, nonce).await) };
    let mut asked: FuturesUnordered<_> = gateways.iter().map(String::as_str).map(ask).collect();
    let (mut heights, mut failures) = (BTreeMap::new(), Vec::new());
    while let Some((gateway, answer)) = asked.next().await {
        match answer {
            Ok(mark) if mark.verify(trust, &nonce) => drop(heights.insert(mark.member, mark.executed)),
            Ok(_) => failures.push(format!("; {gateway}: no present member has signed the answer")),
            Err(why) => failures.push(format!("; {gateway}: {why:.MAX_ERROR_CHARS$}")),
        }
        if heights.len() >= needed {
            return Ok(confirmed(heights.into_values().collect(), quorums.faults()));
        }
    }
    failures.sort_unstable();
    Err(format!("it reaches {} of the {needed} members that it needs{}", heights.len(), failures.concat()))
}

/// The greatest height that `faults` + 1 members report. Of fewer reports, the lowest.
fn confirmed(mut heights: Vec<Seq>, faults: u16) -> Seq {
    heights.sort_unstable_by(|one, other| other.cmp(one));
    heights.get(usize::from(faults)).or(heights.last()).copied().unwrap_or(Seq::ZERO)
}

async fn mark(gateway: &str, tls: &Tls, nonce: Nonce) -> Result<ReadMark, String> {
    let request = v1::GetMarkRequest { nonce: nonce.to_vec() };
    let mark =
        call(gateway, tls, (SLOW_LOOKUP, MARK_TIMEOUT), |mut api| async move { api.get_mark(request).await })
            .await?;
    mark_from(&mark).map_err(|_| "the answer is malformed".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn g3_one_liar_moves_the_height_neither_up_nor_down() {
        let of = |heights: &[u64]| confirmed(heights.iter().copied().map(Seq::new).collect(), 1).get();
        assert_eq!(of(&[u64::MAX, 500, 501]), 501);
        assert_eq!(of(&[0, 500, 501]), 500);
        assert_eq!(of(&[500]), 500);
    }
}

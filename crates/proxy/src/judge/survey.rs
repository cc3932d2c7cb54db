//! What the gateways say about themselves: whether they can commit, and what time it is. Nothing
//! here has a proof, so it only starts probes, explains outages and dates bundles.

use quorate_client::Client;
use quorate_system::wall_ms;
use tokio::time::Instant;

/// A clock that is this close to the gateways' clocks counts as right.
const TOLERANCE_MS: i64 = 1_000;
/// Answers that take longer say too little about the time.
const MAX_SURVEY_MS: i64 = 4_000;
/// How much of a gateway's text the proxy repeats.
const MAX_TEXT_CHARS: usize = 120;

/// Why gateways think that the ledger cannot commit.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Trouble {
    #[error("{0} serves another ledger (Q0303); after a reopening, restart the proxy with the new genesis")]
    OtherLedger(String),
    #[error("{0}")]
    NotReady(String),
}

/// See [`super::Source::survey`].
pub(super) async fn survey(client: &Client, sets_clock: bool) -> Option<Trouble> {
    let (asked_ms, begun) = (wall_ms().cast_signed(), Instant::now());
    let answers = client.status().await;
    let took_ms = i64::try_from(begun.elapsed().as_millis()).unwrap_or(i64::MAX);
    let trust = client.trust();
    let (members, gateways) = (trust.members(), answers.len());
    let statuses: Vec<_> =
        answers.into_iter().filter_map(|(url, answer)| Some((url, answer.ok()?))).collect();

    // A member that was left out of a reopening may still serve the old ledger.
    let others = Vec::from_iter(statuses.iter().filter(|(_, status)| status.ledger_id != trust.ledger().0));
    if 2 * others.len() > statuses.len() {
        return Some(Trouble::OtherLedger(others[0].0.clone()));
    }

    let clocks = statuses.iter().map(|(_, status)| i64::try_from(status.wall_ms).unwrap_or(i64::MAX));
    let witnesses = gateways.min(2 * usize::from(members.quorums().faults()) + 1);
    if sets_clock && let Some(ahead_ms) = clocks_ahead(clocks.collect(), witnesses, asked_ms, took_ms) {
        client.set_clock_ahead_ms(ahead_ms);
    }

    let ready = statuses.iter().filter(|(_, status)| status.not_ready.is_empty()).count();
    let needed = if members.is_pair() { 1 } else { members.quorums().strong() };
    let (url, status) = statuses.iter().find(|(_, status)| ready < needed && !status.not_ready.is_empty())?;
    let text: String = status.not_ready.chars().filter(|c| !c.is_control()).take(MAX_TEXT_CHARS).collect();
    Some(Trouble::NotReady(format!("{url} says: {text}")))
}

/// How far the median of `clocks` is ahead of this machine's clock. They were read within `took_ms`
/// after `asked_ms`. With fewer than `witnesses`, liars could choose the median.
fn clocks_ahead(mut clocks: Vec<i64>, witnesses: usize, asked_ms: i64, took_ms: i64) -> Option<i64> {
    clocks.sort_unstable();
    let median =
        clocks.get(clocks.len() / 2).filter(|_| clocks.len() >= witnesses && took_ms <= MAX_SURVEY_MS)?;
    let ahead_ms = median.saturating_sub(asked_ms);
    Some(if (-TOLERANCE_MS..=took_ms + TOLERANCE_MS).contains(&ahead_ms) { 0 } else { ahead_ms })
}

#[cfg(test)]
mod tests {
    use super::clocks_ahead;

    #[test]
    fn the_median_of_enough_prompt_gateways_sets_the_clock() {
        const NOW: i64 = 1_000_000;
        for ahead in [-30_000, -2_000, 2_000, 15_000, 59_000, 90_000] {
            for lie in [0, i64::MAX] {
                assert_eq!(clocks_ahead(vec![NOW + ahead, lie, NOW + ahead], 3, NOW, 10), Some(ahead));
            }
        }
        assert_eq!(clocks_ahead(vec![NOW + 2_500; 3], 3, NOW, 2_000), Some(0), "the answers were slow");
        assert_eq!(clocks_ahead(vec![NOW + 30_000; 3], 3, NOW, 20_000), None);
        assert_eq!(clocks_ahead(vec![NOW, i64::MAX], 3, NOW, 10), None);
        assert_eq!(clocks_ahead(vec![], 0, NOW, 10), None);
    }
}

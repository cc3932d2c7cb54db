//! What the links between members carry, and which of them sets the ledger's pace.

use crate::diagnosis::documents;
use quorate_client::v1;

/// A link is full if data waits for it more than this share of the time, in millionths.
const FULL_PPM: u32 = 600_000;
pub(crate) const COLUMNS: [&str; 6] = ["FROM", "TO", "ROUND TRIP", "LOSS", "RATE", "FULL"];

/// One direction of a link, as its sender reports it.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    from: String,
    peer: v1::PeerStatus,
}

impl Link {
    pub(crate) fn all_of(status: &v1::Status) -> Vec<Self> {
        status.peers.iter().map(|peer| Self { from: status.node.clone(), peer: peer.clone() }).collect()
    }

    fn traffic(&self) -> Option<v1::Traffic> {
        self.peer.traffic.filter(|_| self.peer.connected)
    }

    pub(crate) fn document(&self) -> documents::Link {
        let traffic = self.traffic();
        documents::Link {
            from: self.from.clone(),
            to: self.peer.name.clone(),
            rtt_us: self.peer.connected.then_some(self.peer.rtt_us),
            loss: traffic.map(|traffic| f64::from(traffic.loss_ppm) / 1e6),
            bytes_per_second: traffic.map(|traffic| traffic.bytes_per_second),
            full: traffic.map(|traffic| f64::from(traffic.full_ppm) / 1e6),
        }
    }

    pub(crate) fn cells(&self) -> [String; 6] {
        let traffic = self.traffic();
        [
            Some(self.from.clone()),
            Some(self.peer.name.clone()),
            self.peer.connected.then(|| format!("{:.1} ms", self.peer.rtt_us as f64 / 1e3)),
            traffic.map(|traffic| format!("{:.1}%", f64::from(traffic.loss_ppm) / 1e4)),
            traffic.map(|traffic| mbits(traffic.bytes_per_second)),
            traffic.map(|traffic| format!("{}%", traffic.full_ppm / 10_000)),
        ]
        .map(|cell| cell.unwrap_or_else(|| "-".to_owned()))
    }
}

fn mbits(bytes_per_second: u64) -> String {
    format!("{:.2} Mbit/s", bytes_per_second as f64 / 125_000.0)
}

/// Names the full link of this replica that matters most, and says whom it delays.
pub(crate) fn bottleneck(status: &v1::Status) -> Option<String> {
    let mut full = Link::all_of(status);
    let away = full.iter().filter(|link| !link.peer.connected).count();
    full.retain(|link| link.traffic().is_some_and(|traffic| traffic.full_ppm > FULL_PPM));
    full.sort_by_key(|link| link.traffic().map(|traffic| traffic.bytes_per_second));
    // A quorum does without the slowest members.
    let spare = (status.members.saturating_sub(status.quorum) as usize).saturating_sub(away);
    let (link, effect) = if let Some(link) = full.get(spare).filter(|_| status.member == status.primary) {
        (link, "holds the ledger up".to_owned())
    } else if let Some(link) = full.iter().find(|link| link.peer.member == status.primary) {
        (link, format!("delays the clients of {}", link.from))
    } else {
        full.first().map(|link| (link, format!("delays {}", link.peer.name)))?
    };
    let [from, to, round_trip, loss, rate, _] = link.cells();
    let others = match (full.len(), full[0].cells()) {
        (1, _) => String::new(),
        (count, _) if count + away == status.peers.len() => {
            let rates = full.iter().filter_map(Link::traffic).map(|traffic| traffic.bytes_per_second);
            let sum = mbits(rates.fold(0, u64::saturating_add));
            format!("; all links of {from} are full, so its uplink may be the limit, at {sum}")
        }
        (count, [_, to, .., rate, _]) => {
            format!("; {count} links of {from} are full, the slowest to {to} at {rate}")
        }
    };
    Some(format!(
        "the link from {from} to {to} {effect}: it is full at {rate}, with a round trip of {round_trip} and \
         {loss} loss{others}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What is said of member 0, whose links are full at these Mbit/s, idle (0) or down (`None`).
    fn said(primary: u32, rates: [Option<u64>; 3]) -> String {
        let peers = (1..).zip(rates).map(|(member, rate)| v1::PeerStatus {
            member,
            name: format!("n{member}"),
            connected: rate.is_some(),
            rtt_us: 80_000,
            traffic: rate.map(|rate| v1::Traffic {
                bytes_per_second: rate * 125_000,
                loss_ppm: 10_000,
                full_ppm: if rate > 0 { 900_000 } else { 0 },
            }),
            ..v1::PeerStatus::default()
        });
        let (node, peers) = ("n0".to_owned(), peers.collect());
        bottleneck(&v1::Status { node, primary, members: 4, quorum: 3, peers, ..v1::Status::default() })
            .unwrap_or_default()
    }

    #[test]
    fn only_a_link_that_the_quorum_needs_holds_the_ledger_up() {
        assert_eq!(said(0, [Some(0); 3]), "");
        assert_eq!(
            said(0, [Some(0), Some(2), Some(0)]),
            "the link from n0 to n2 delays n2: it is full at 2.00 Mbit/s, with a round trip of 80.0 ms and 1.0% loss"
        );
        assert!(said(0, [Some(9), Some(2), Some(0)]).contains("to n1 holds the ledger up"));
        assert!(said(0, [Some(9), Some(2), Some(0)]).ends_with("the slowest to n2 at 2.00 Mbit/s"));
        assert!(said(0, [Some(3); 3]).ends_with("its uplink may be the limit, at 9.00 Mbit/s"));
        assert!(said(0, [None, Some(2), Some(0)]).contains("to n2 holds the ledger up"));
        assert!(said(1, [Some(9), Some(2), Some(0)]).contains("to n1 delays the clients of n0"));
    }
}

//! Metrics of this gateway's writes under each primary.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct PrimaryLabel {
    primary: String,
}

#[derive(Debug)]
pub(crate) struct ByPrimary {
    writes: Family<PrimaryLabel, Histogram>,
    slow: Family<PrimaryLabel, Gauge>,
}

impl ByPrimary {
    pub(super) fn new(registry: &mut Registry) -> Self {
        let writes =
            Family::<PrimaryLabel, Histogram>::new_with_constructor(|| super::exponential(0.002, 2.0, 13));
        let help = "time from the submission of a transaction at this node to its outcome, within one view";
        registry.register("api_write_duration_seconds", help, writes.clone());
        let slow = Family::default();
        let help = "1 if this node's writes were far slower under this primary than under the others, for three terms";
        registry.register("consensus_slow_primary", help, slow.clone());
        Self { writes, slow }
    }

    /// Begins anew, with only these `members`.
    pub(crate) fn expect<'n>(&self, members: impl Iterator<Item = &'n str>) {
        self.writes.clear();
        self.slow.clear();
        for member in members {
            self.writes_under(member);
            self.set_slow(member, false);
        }
    }

    pub(crate) fn writes_under(&self, primary: &str) -> Histogram {
        self.writes.get_or_create(&PrimaryLabel { primary: primary.to_owned() }).clone()
    }

    pub(crate) fn set_slow(&self, primary: &str, is_slow: bool) {
        self.slow.get_or_create(&PrimaryLabel { primary: primary.to_owned() }).set(i64::from(is_slow));
    }
}

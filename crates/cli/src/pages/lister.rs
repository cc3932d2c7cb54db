//! Reads a list from one gateway, or from f + 1 members that agree.

use super::{Next, Source, Tail, note_agreed, note_rest, source, tail};
use crate::context::Context;
use crate::failure::Result;
use clap::Args;
use quorate_client::v1::question::What;
use quorate_client::v1::read_local_request::Query;
use quorate_client::v1::{Answer, ReadLocalResponse};
use quorate_client::{AgreedPager, Client, LocalRead, Pager};

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct Consistency {
    /// What the answer guarantees
    ///
    /// `local`: the answer comes from a single replica and has no proof.
    ///
    /// `agreed`: f + 1 members have signed the same answer, so it is true. It includes everything that was
    /// committed before the read began. A quorum of replicas must answer.
    #[arg(long, value_parser = ["local", "agreed"], default_value = "local")]
    consistency: String,
}

impl Consistency {
    pub(crate) fn is_agreed(&self) -> bool {
        self.consistency == "agreed"
    }
}

pub(crate) enum Lister {
    Local(Pager),
    Agreed(Box<AgreedPager>),
}

impl Lister {
    pub(crate) async fn new(client: &Client, is_agreed: bool) -> Result<Self> {
        Ok(if is_agreed {
            Self::Agreed(client.agreed_pager().await?.into())
        } else {
            Self::Local(client.pager().await)
        })
    }

    /// Reads one page. One gateway is asked only for keys, topics and leases.
    pub(crate) async fn page(&mut self, what: What) -> Result<LocalRead> {
        Ok(match (self, what) {
            (Self::Agreed(pager), what) => {
                let Answer { entries, topics, more, next, .. } = pager.page(what).await?;
                let answer =
                    ReadLocalResponse { entries, topics, more: Some(more), next, ..Default::default() };
                LocalRead { endpoint: String::new(), answer }
            }
            (Self::Local(pager), What::Keys(scan)) => pager.page(Query::KvScan(scan)).await?,
            (Self::Local(pager), What::Topics(topics)) => pager.page(Query::TopicPage(topics)).await?,
            (Self::Local(pager), What::Leases(scan)) => pager.leases(scan).await?,
            (Self::Local(_), other) => unreachable!("{other:?} has a proof"),
        })
    }

    /// Like [`source`].
    pub(crate) fn source(&self, context: &Context, endpoint: &str) -> Source {
        let height = match self {
            Self::Local(pager) => return source(context, endpoint, pager),
            Self::Agreed(pager) => pager.height(),
        };
        note_agreed(context, height);
        Source { height, consistency: "agreed", current: true, unproven: None }
    }

    /// Like [`tail`], for a list that `--after` continues.
    pub(crate) fn tail(&self, context: &Context, next: Option<(Next, String)>) -> Tail {
        let (height, is_snapshot) = match self {
            Self::Local(pager) => return tail(context, pager.heights(), "--after", next),
            Self::Agreed(pager) => (pager.height(), pager.is_snapshot()),
        };
        if !is_snapshot {
            context.output.loud().note(format!(
                "warning: the list may not be one moment: its parts come from block {height} or later ones, so it \
                 may show a transaction only in part. To get one moment, list fewer entries, or while no client writes"
            ));
        }
        let next = next.inspect(|(_, text)| note_rest(context, "--after", text)).map(|(next, _)| next);
        Tail { snapshot: is_snapshot, first_height: height, last_height: None, more: next.is_some(), next }
    }
}

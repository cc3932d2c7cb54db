//! Serves parts of the state to clients that verify or copy the ledger.

use crate::api::errors::{Reason, refuse};
use crate::api::service::Service;
use crate::pipeline::inputs::StateInput;
use quorate_api::v1;
use quorate_types::{Digest, Fetch, Message, Seq};
use tokio::sync::oneshot;
use tonic::Status;

impl Service {
    /// Answers a client's request for a part of the state. The answer contains the same message
    /// that a peer would receive in a state transfer. The message is empty if this replica does not
    /// have that part.
    pub(crate) async fn state_message(&self, asked: v1::GetStateRequest) -> Result<v1::StateMessage, Status> {
        use v1::get_state_request::What;
        let fetch = match asked.what {
            Some(What::PartsAbove(above)) => Fetch::StateParts { above: Seq::new(above) },
            Some(What::Leaves(at)) => Fetch::StateLeaves { height: Seq::new(at.height), index: at.index },
            None => return Err(refuse(Reason::BadRequest, "the request names no part of the state")),
        };
        self.read_state(fetch).await
    }

    /// Like [`Service::state_message`], for one slice of a part.
    pub(crate) async fn state_slice(
        &self,
        asked: v1::GetStateSliceRequest,
    ) -> Result<v1::StateMessage, Status> {
        let at =
            asked.part.ok_or_else(|| refuse(Reason::BadRequest, "the request names no part of the state"))?;
        let from =
            asked.from.try_into().map_err(|_| refuse(Reason::BadRequest, "from must have 32 bytes"))?;
        self.read_state(Fetch::StateSlice {
            height: Seq::new(at.height),
            index: at.index,
            from: Digest(from),
        })
        .await
    }

    async fn read_state(&self, fetch: Fetch) -> Result<v1::StateMessage, Status> {
        let (to, answer) = oneshot::channel();
        if self.state_server.try_send(StateInput::ReadForClient { fetch, to }).is_err() {
            return Err(refuse(
                Reason::Busy,
                "too many requests for the state: try again, or ask another node",
            ));
        }
        let answer = answer
            .await
            .map_err(|_| refuse(Reason::Stopping, "this node is stopping or cannot read the state"))?;
        if let Some(Message::StateLeaves(leaves)) = &answer
            && let Some(index) = leaves.too_large_part()
        {
            return Err(refuse(
                Reason::TooLarge,
                format!(
                    "part {index} of the state is too large for one message: ask for it with GetStateSlice"
                ),
            ));
        }
        let message = answer.map_or_else(Vec::new, |message| quorate_codec::encode_message(&message));
        Ok(v1::StateMessage { message })
    }
}

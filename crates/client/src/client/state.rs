//! Downloads the state of a checkpoint in parts (T2). The caller must verify the parts.

use super::Client;
use crate::error::ClientError;
use crate::failures::Failures;
use crate::gateways::Api;
use quorate_api::v1::{self, get_state_request::What};
use quorate_codec::Caps;
use quorate_types::{Digest, Message, Seq, StateLeaves, StateParts, StateSlice};
use std::time::Duration;

/// How long a gateway may take to answer. The limit is long because the gateway may have to read
/// the whole state before its first answer.
pub(super) const STATE_TIMEOUT: Duration = Duration::from_secs(30);

impl Client {
    /// Asks the gateways to list the parts of a checkpoint's state. The checkpoint's height must be
    /// greater than `above`. This function checks only the encoding of each answer, and leaves
    /// verification to the callback `accept`. The callback returns `None` to reject an answer, or
    /// `Some(value)` to make this function return `value`.
    ///
    /// # Errors
    /// If no gateway sends an answer that passes `accept`. If any gateway reports that it has no
    /// such state, the error is [`ClientError::NotFound`]. In all other cases, the error is
    /// [`ClientError::Unreachable`].
    pub async fn state_parts<T>(
        &self,
        above: Seq,
        accept: impl Fn(StateParts) -> Option<T>,
    ) -> Result<T, ClientError> {
        let asked = v1::GetStateRequest { what: Some(What::PartsAbove(above.get())) };
        let accept = |message| match message {
            Message::StateParts(parts) => accept(*parts),
            _ => None,
        };
        self.state_message(|mut api| async move { api.get_state(asked).await }, accept).await
    }

    /// Fetches the keys and values in part number `index` of the state at `height`. The callback
    /// `accept` checks each answer, as in [`Client::state_parts`].
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::state_parts`].
    pub async fn state_leaves<T>(
        &self,
        (height, index): (Seq, u32),
        mut accept: impl FnMut(StateLeaves) -> Option<T>,
    ) -> Result<T, ClientError> {
        let at = v1::StatePartAt { height: height.get(), index };
        let asked = v1::GetStateRequest { what: Some(What::Leaves(at)) };
        let accept = |message| match message {
            Message::StateLeaves(leaves) => accept(*leaves),
            _ => None,
        };
        self.state_message(|mut api| async move { api.get_state(asked).await }, accept).await
    }

    /// Fetches the slice that begins at the key hash `from`, of part number `index` of the state at
    /// `height`. A part that is too large for [`Client::state_leaves`] can be fetched slice by slice.
    /// The callback `accept` checks each answer, as in [`Client::state_parts`].
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::state_parts`].
    pub async fn state_slice<T>(
        &self,
        (height, index): (Seq, u32),
        from: Digest,
        mut accept: impl FnMut(StateSlice) -> Option<T>,
    ) -> Result<T, ClientError> {
        let part = Some(v1::StatePartAt { height: height.get(), index });
        let ask = |mut api: Api| async move {
            api.get_state_slice(v1::GetStateSliceRequest { part, from: from.0.to_vec() }).await
        };
        let accept = |message| match message {
            Message::StateSlice(slice) => accept(*slice),
            _ => None,
        };
        self.state_message(ask, accept).await
    }

    async fn state_message<T, F>(
        &self,
        ask: impl Fn(Api) -> F,
        mut accept: impl FnMut(Message) -> Option<T>,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<tonic::Response<v1::StateMessage>, tonic::Status>>,
    {
        let trust = self.trust();
        let caps = Caps::new(trust.members(), &trust.genesis().parameters);
        let mut whys = Vec::new();
        let mut lacks_state = false;
        for gateway in self.pool.in_order(&self.pool.gateways()) {
            let taken = gateway.ask(STATE_TIMEOUT, &ask).await.and_then(|answer| {
                if answer.message.is_empty() {
                    lacks_state = true;
                    return Err("it has removed the requested state, or never had it".into());
                }
                let message = quorate_codec::decode_message(&answer.message, &caps);
                let message = message.map_err(|error| format!("its answer cannot be read: {error}"))?;
                accept(message).ok_or_else(|| "its answer does not verify".into())
            });
            match taken {
                Ok(taken) => return Ok(taken),
                Err(error) => whys.push(Failures::of(&gateway.url, error)),
            }
        }
        let why = Failures::from_iter(whys).worded(|why| format!("no gateway sends the state: {why}"));
        Err(if lacks_state { ClientError::NotFound(why) } else { ClientError::Unreachable(why) })
    }
}

//! The stream that carries transactions to one gateway, and their outcomes back.

use crate::failures::GatewayError;
use crate::gateways::{Gateway, Trust, epoch_of};
use quorate_api::v1;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// How many transactions may wait for a stream to open.
pub(crate) const STREAM_QUEUE: usize = 2 * quorate_types::limits::SUBMITS_IN_FLIGHT;

/// What happened on a gateway's stream.
#[derive(Debug)]
pub(crate) enum StreamEvent {
    Outcome(Box<v1::Outcome>),
    /// The stream ended or did not open. No more outcomes come for the transactions that were sent
    /// on this stream.
    Closed(String),
}

/// Sends transactions to one gateway over a stream, and reports on a channel what happens to them.
pub(crate) struct SubmitStream {
    pub(crate) gateway: Gateway,
    /// The gateway's address. Each event comes with it, since the streams of all gateways share one
    /// channel.
    pub(crate) url: Arc<str>,
    pub(crate) events: mpsc::Sender<(Arc<str>, StreamEvent)>,
    pub(crate) trust: Arc<Trust>,
}

impl SubmitStream {
    /// Sends each transaction from the channel `transactions` to the gateway, and reports the
    /// outcomes. Runs until the channel's sender is dropped. The stream is opened when the first
    /// transaction arrives. If the stream closes, it is reopened for the next transaction.
    pub(crate) async fn run(self, mut transactions: mpsc::Receiver<v1::Transaction>) {
        while let Some(first) = transactions.recv().await {
            let why = match self.open(first, &mut transactions).await {
                Ok(()) => return,
                Err(status) => GatewayError::of_status(&self.url, &status).message,
            };
            // The queued transactions were meant for the stream that closed. Discard them: the
            // `Closed` event makes the submit task send them to another gateway.
            while transactions.try_recv().is_ok() {}
            if self.events.send((self.url.clone(), StreamEvent::Closed(why))).await.is_err() {
                return;
            }
        }
    }

    /// Opens a stream to the gateway, then sends transactions and receives their outcomes until the
    /// stream ends. Returns `Ok` if it ends because the `Client` value was dropped, and an error
    /// otherwise.
    async fn open(
        &self,
        first: v1::Transaction,
        transactions: &mut mpsc::Receiver<v1::Transaction>,
    ) -> Result<(), tonic::Status> {
        let (sender, receiver) = mpsc::channel(STREAM_QUEUE);
        let request = |tx| v1::SubmitRequest { tx: Some(tx) };
        // This send cannot fail, because the channel is new and empty.
        let _ = sender.try_send(request(first));
        let mut api = self.gateway.api();
        let mut outcomes = api.submit_stream(ReceiverStream::new(receiver)).await?.into_inner();
        loop {
            tokio::select! {
                next = transactions.recv() => match next {
                    Some(tx) => {
                        if sender.send(request(tx)).await.is_err() {
                            return Err(tonic::Status::unavailable("the stream was closed"));
                        }
                    }
                    None => return Ok(()),
                },
                outcome = outcomes.message() => match outcome? {
                    Some(outcome) => {
                        self.trust.learn(&mut self.gateway.api(), epoch_of(&outcome)).await;
                        let event = StreamEvent::Outcome(Box::new(outcome));
                        if self.events.send((self.url.clone(), event)).await.is_err() {
                            return Ok(());
                        }
                    }
                    None => return Err(tonic::Status::unavailable("the node closed the stream")),
                },
            }
        }
    }
}

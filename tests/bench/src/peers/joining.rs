//! Joins concurrent puts into shared requests, for a system whose client has no writer. The rule is
//! that of Quorate's writer: there is no timer, an idle joiner sends at once, and puts gather while
//! a request is in flight.

use std::collections::{HashSet, VecDeque};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

/// A key and its value.
pub(super) type Put = (Vec<u8>, Vec<u8>);
type Caller = oneshot::Sender<Result<(), String>>;

#[derive(Clone, Copy)]
pub(super) struct Rule {
    /// The most requests in flight.
    pub(super) depth: usize,
    /// How many puts must wait before a request leaves while another is in flight.
    pub(super) enough: usize,
    pub(super) max_puts: usize,
    pub(super) max_bytes: usize,
}

/// The puts that wait, each with its caller.
pub(super) struct Queue<C> {
    rule: Rule,
    waiting: VecDeque<(Put, C)>,
    in_flight: usize,
    keys_in_flight: HashSet<Vec<u8>>,
}

impl<C> Queue<C> {
    pub(super) fn new(rule: Rule) -> Self {
        Self { rule, waiting: VecDeque::new(), in_flight: 0, keys_in_flight: HashSet::new() }
    }

    pub(super) fn push(&mut self, put: Put, caller: C) {
        self.waiting.push_back((put, caller));
    }

    /// The next request, if one may leave. It ends before a key that is in it or in flight: etcd
    /// refuses a Txn with the same key twice, and may execute two Txns in either order.
    pub(super) fn take(&mut self) -> Option<(Vec<Put>, Vec<C>)> {
        let Rule { depth, enough, max_puts, max_bytes } = self.rule;
        if self.in_flight >= depth || (self.in_flight > 0 && self.waiting.len() < enough.min(max_puts)) {
            return None;
        }
        let (mut count, mut bytes) = (0, 0);
        for ((key, value), _) in self.waiting.iter().take(max_puts) {
            bytes += key.len() + value.len();
            if (count > 0 && bytes > max_bytes) || !self.keys_in_flight.insert(key.clone()) {
                break;
            }
            count += 1;
        }
        (count > 0).then(|| {
            self.in_flight += 1;
            self.waiting.drain(..count).unzip()
        })
    }

    /// Notes that the request with these keys has its answer.
    pub(super) fn answered(&mut self, keys: &[Vec<u8>]) {
        self.in_flight -= 1;
        for key in keys {
            self.keys_in_flight.remove(key);
        }
    }
}

/// A handle of the task that joins. The task ends with the last handle.
#[derive(Clone)]
pub(super) struct Joiner(mpsc::UnboundedSender<(Put, Caller)>);

impl Joiner {
    /// Starts the task. It passes each request to `send`, and gives the answer to all its callers.
    pub(super) fn start<F>(rule: Rule, send: impl Fn(Vec<Put>) -> F + Send + 'static) -> Self
    where
        F: Future<Output = Result<(), String>> + Send + 'static,
    {
        let (handle, mut calls) = mpsc::unbounded_channel::<(Put, Caller)>();
        tokio::spawn(async move {
            let (mut queue, mut requests, mut arrived) = (Queue::new(rule), JoinSet::new(), Vec::new());
            loop {
                while let Some((puts, callers)) = queue.take() {
                    let keys: Vec<Vec<u8>> = puts.iter().map(|(key, _)| key.clone()).collect();
                    let request = send(puts);
                    requests.spawn(async move { (request.await, keys, callers) });
                }
                tokio::select! {
                    count = calls.recv_many(&mut arrived, usize::MAX) => {
                        if count == 0 {
                            return;
                        }
                        arrived.drain(..).for_each(|(put, caller)| queue.push(put, caller));
                    }
                    Some(done) = requests.join_next() => {
                        let Ok((answer, keys, callers)) = done else { return };
                        queue.answered(&keys);
                        callers.into_iter().for_each(|caller: Caller| _ = caller.send(answer.clone()));
                        // Like the writer, let the answered callers run, since most put again at once.
                        let (mut missing, mut empty_turns) = (keys.len(), 0);
                        while missing > 0 && empty_turns < 2 {
                            tokio::task::yield_now().await;
                            empty_turns += 1;
                            while let Ok((put, caller)) = calls.try_recv() {
                                queue.push(put, caller);
                                (missing, empty_turns) = (missing.saturating_sub(1), 0);
                            }
                        }
                    }
                }
            }
        });
        Self(handle)
    }

    /// Sets a key, and waits for the answer to the request that carried it.
    pub(super) async fn put(self, key: Vec<u8>, value: Vec<u8>) -> Result<(), String> {
        let (caller, answer) = oneshot::channel();
        let _ = self.0.send(((key, value), caller));
        answer.await.map_err(|_| "the task that joins puts has ended".to_owned())?
    }
}

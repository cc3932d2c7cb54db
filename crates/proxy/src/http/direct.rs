//! The judge's reads and probes, in a proxy that has no store.

use crate::judge::{Judge, Work};
use crate::{AbortOnDrop, lock};
use quorate_client::{Client, ClientError, ErrorCode, Operations, Outcome, SessionPool};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long one read may take.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause after a read that has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// How long the proxy waits for the outcome of one probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

struct Direct {
    judge: Arc<Judge>,
    reader: Client,
    /// Why the last read has failed, if it has.
    failure: Mutex<Option<String>>,
    /// Apart from the sessions of `sign`, which callers can block.
    sessions: SessionPool,
    probing: tokio::sync::Mutex<()>,
}

/// Starts a judge for `client`. Fails only if the ledger refuses its key.
pub(super) async fn start_judge(client: &Client) -> Result<(Arc<Judge>, Arc<AbortOnDrop>), ClientError> {
    let reader = client.with_timeout(READ_TIMEOUT);
    let failure = match reader.current_height().await {
        Err(refusal @ ClientError::MayNotRead(_)) => return Err(refusal),
        read => read.err().map(|error| error.to_string()),
    };
    let judge = Arc::new(Judge::new(None, failure.as_deref().map(unread)));
    judge.open();
    let direct = Direct {
        judge: judge.clone(),
        reader,
        failure: Mutex::new(failure),
        sessions: client.session_pool(),
        probing: tokio::sync::Mutex::default(),
    };
    let client = client.clone();
    let task = tokio::spawn(async move { direct.judge.run(&client, &direct).await });
    Ok((judge, Arc::new(AbortOnDrop(task.abort_handle()))))
}

fn unread(why: &str) -> String {
    format!("the proxy cannot read the ledger: {why}")
}

impl Work for Direct {
    const READ_LIMIT: Duration = Duration::from_secs(5);
    const NEEDS_CLOCK: bool = false;

    async fn read(&self) {
        loop {
            let height = self.reader.current_height().await.map_err(|error| error.to_string());
            *lock(&self.failure) = height.as_ref().err().cloned();
            match height {
                Ok(height) => return self.judge.note_proven(height),
                Err(_) => sleep(RETRY_PAUSE).await,
            }
        }
    }

    fn why_unread(&self) -> String {
        unread(lock(&self.failure).as_deref().unwrap_or("too few replicas answer"))
    }

    /// What callers submit is no evidence: they choose whether it can commit.
    async fn probe(&self, _: Instant) {
        let Ok(_alone) = self.probing.try_lock() else { return };
        let Ok(signed) = self.sessions.sign(&Operations::default(), None).await else { return };
        let Judge { pulse, standing, .. } = &*self.judge;
        let ticket = pulse.signed(Instant::now());
        match self.reader.submit_within(signed, PROBE_TIMEOUT).await {
            Ok(Outcome::Committed(_) | Outcome::Failed(_)) => pulse.committed(ticket),
            Ok(Outcome::Refused {
                code: ErrorCode::Unregistered | ErrorCode::Busy | ErrorCode::LimitExceeded,
                ..
            }) => {
                standing.doubt();
                pulse.excused(ticket);
            }
            _ => {}
        }
    }

    fn is_writing(&self) -> bool {
        self.probing.try_lock().is_err()
    }
}

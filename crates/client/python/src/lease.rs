//! Takes, keeps and releases a lease.

use crate::call::Call;
use crate::connection::{Connection, OfProcess, duration};
use crate::failure::Failure;
use crate::lock;
use pyo3::prelude::*;
use quorate_client::{Candidate, Client, LeaseError, LeaseGuard};
use quorate_types::ErrorCode;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

exports!(; Lease);

const RETRY_DELAY: Duration = Duration::from_millis(200);
/// A lease that cannot be released in this time expires by itself.
const RELEASE_WAIT: Duration = Duration::from_secs(1);

struct Parts {
    client: Client,
    candidate: Candidate,
    /// Renews the lease while it exists.
    guard: Mutex<Option<LeaseGuard>>,
}

#[pyclass(frozen, module = "quorate_client._native")]
struct Lease(OfProcess<(Handle, Arc<Parts>)>);

fn failure(error: LeaseError, is_late: bool) -> Failure {
    match error {
        LeaseError::Duration { .. } => Failure::input(error),
        _ if is_late => Failure::new("LeaseTimeoutError", ErrorCode::Unknown, error),
        LeaseError::Client(error) => error.into(),
        LeaseError::Undecided(outcome) => Failure::NotCommitted(outcome),
    }
}

impl Lease {
    fn parts(&self) -> &Parts {
        &(*self.0).1
    }
}

#[pymethods]
impl Lease {
    #[new]
    fn new(connection: &Connection, name: Vec<u8>, lasts: f64, about: &str) -> PyResult<Self> {
        let client = connection.client()?;
        let candidate =
            client.candidate(name, duration(lasts), about).map_err(|error| failure(error, false))?;
        let parts = Parts { client, candidate, guard: Mutex::default() };
        Ok(Self(OfProcess::new((connection.runtime.clone(), Arc::new(parts)))))
    }

    /// Returns the fence, or else the lease of another process, if this key may read it.
    fn take(&self, wait: Option<f64>) -> Call {
        let ((runtime, parts), end) = ((*self.0).clone(), wait.map(|wait| Instant::now() + duration(wait)));
        Call::spawn(&runtime, async move {
            loop {
                let error = match parts.candidate.lock_within(end).await {
                    Ok(Ok(guard)) => return Ok((Some(lock(&parts.guard).insert(guard).fence()), None)),
                    Ok(Err(holder)) => return Ok((None, holder)),
                    Err(error) => error,
                };
                if let Some(why) = parts.client.tls_problem() {
                    let why = format!("the gateways refuse the client: {why}");
                    return Err(Failure::new("LeaseRefusedError", ErrorCode::Unreachable, why));
                }
                // Unlike in Rust, a lock also waits out an outage that has begun before it.
                let is_outage = error.is_temporary() && error.denial().is_none();
                if !is_outage || end.is_some_and(|end| end <= Instant::now()) {
                    return Err(failure(error, is_outage));
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        })
    }

    /// For how many seconds the holder may still rely on the lease.
    fn seconds_left(&self) -> f64 {
        let until = lock(&self.parts().guard).as_mut().and_then(LeaseGuard::until);
        until.map_or(0.0, |until| until.saturating_duration_since(Instant::now()).as_secs_f64())
    }

    fn why_lost(&self) -> String {
        lock(&self.parts().guard).as_ref().map_or_else(|| "it was released".to_owned(), LeaseGuard::why_lost)
    }

    fn give_back(&self) -> Call {
        let (runtime, parts) = (*self.0).clone();
        lock(&parts.guard).take();
        Call::spawn(&runtime, async move {
            let _ = tokio::time::timeout(RELEASE_WAIT, parts.candidate.give_back()).await;
            Ok(())
        })
    }
}

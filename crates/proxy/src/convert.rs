//! Keeps large JSON off the threads that renew leases.

use bytes::Bytes;
use tokio::sync::Semaphore;

/// Converts a large message on another thread, a few at a time. That takes many times its size in
/// memory, and long enough to delay the renewals of leases.
pub(crate) async fn aside<T: Send + 'static>(
    message: Bytes,
    conversion: impl FnOnce(Bytes) -> T + Send + 'static,
) -> Result<T, String> {
    static LARGE: Semaphore = Semaphore::const_new(2);
    if message.len() <= 32 << 10 {
        return Ok(conversion(message));
    }
    let permit = LARGE.acquire().await;
    let task = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        conversion(message)
    });
    task.await.map_err(|error| format!("a conversion did not finish: {error}"))
}

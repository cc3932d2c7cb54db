//! Handles the signals that an operator sends to a node, and tells systemd that the node has
//! started.

use std::future::Future;
use std::io;
use std::os::unix::net::UnixDatagram;
use tokio::signal::unix::{SignalKind, signal};

/// Resolves when the node must stop, which is on SIGTERM or SIGINT. If `on_terminal` is true,
/// SIGHUP also stops the node, since it means that the terminal was closed. Without a terminal, the
/// node ignores SIGHUP. Many daemons reload their TLS certificates on SIGHUP. The node needs no
/// signal for that, because it polls the certificate files.
///
/// # Errors
/// If a signal handler cannot be installed.
pub fn stop_signal(on_terminal: bool) -> io::Result<impl Future<Output = ()> + Send + 'static> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut hang_up = signal(SignalKind::hangup())?;
    Ok(async move {
        loop {
            let name = tokio::select! {
                _ = terminate.recv() => "SIGTERM",
                _ = interrupt.recv() => "SIGINT",
                _ = hang_up.recv() => "SIGHUP",
            };
            if name != "SIGHUP" || on_terminal {
                tracing::info!(event = "signal", signal = name, "{name}: the node will stop");
                return;
            }
            tracing::info!(
                event = "signal",
                signal = name,
                "{name}: ignored. The node needs no signal to load renewed TLS certificates"
            );
        }
    })
}

/// Tells systemd that the node has started, if the unit has `Type=notify`.
pub(crate) fn notify_started() {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET") else { return };
    let sent = UnixDatagram::unbound().and_then(|from| from.send_to(b"READY=1", socket));
    if let Err(error) = sent {
        tracing::warn!(event = "not_notified", %error, "cannot tell systemd that the node is up: {error}");
    }
}

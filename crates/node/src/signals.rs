//! Handles the signals that an operator sends to a node, and tells systemd that the node has
//! started.

use std::ffi::OsStr;
use std::future::Future;
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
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
    if let Err(error) = send_ready(&socket) {
        tracing::warn!(event = "not_notified", %error, "cannot tell systemd that the node is up: {error}");
    }
}

/// Sends the message to `socket`: a path, or `@` and the name of an abstract socket.
fn send_ready(socket: &OsStr) -> io::Result<usize> {
    let address = match socket.as_encoded_bytes() {
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(b"READY=1", &address)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::os::linux::net::SocketAddrExt;

    #[test]
    fn systemd_may_listen_on_a_path_or_an_abstract_name() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify").display().to_string();
        let sockets = [
            (path.clone(), SocketAddr::from_pathname(&path)),
            (format!("@{path}"), SocketAddr::from_abstract_name(&path)),
        ];
        for (variable, address) in sockets {
            let (systemd, mut heard) = (UnixDatagram::bind_addr(&address.unwrap()).unwrap(), [0; 7]);
            systemd.set_nonblocking(true).unwrap();
            send_ready(variable.as_ref()).unwrap();
            systemd.recv(&mut heard).unwrap();
            assert_eq!(&heard, b"READY=1");
        }
    }
}

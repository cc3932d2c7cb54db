//! The calls that every Unix has.

use nix::sys::resource::{Resource, UsageWho, getrlimit, getrusage, setrlimit};
use nix::sys::time::TimeValLike;
use socket2::{Domain, Socket, Type};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::os::fd::AsFd;
use std::time::Duration;

/// The name of this machine.
pub fn host_name() -> Option<String> {
    Some(nix::unistd::gethostname().ok()?.to_string_lossy().into_owned())
}

/// `address`, but `0.0.0.0` in place of `[::]` on a machine without IPv6. So `[::]` means every address on any machine.
pub fn listenable(address: SocketAddr) -> SocketAddr {
    let is_missing = address.ip() == Ipv6Addr::UNSPECIFIED && UdpSocket::bind((address.ip(), 0)).is_err();
    if is_missing { (Ipv4Addr::UNSPECIFIED, address.port()).into() } else { address }
}

/// Listens on TCP, without blocking. A socket on `[::]` serves IPv4 too, whatever the system's default is.
///
/// # Errors
/// If the system refuses the address.
pub fn listen(address: SocketAddr) -> std::io::Result<TcpListener> {
    let address = listenable(address);
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    if address.is_ipv6() {
        let _ = socket.set_only_v6(false);
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(1_024)?;
    Ok(socket.into())
}

/// Whether `stream` leads to systemd's journal. The variable alone does not tell, since a process may inherit it.
pub fn is_journal(stream: impl AsFd) -> bool {
    let Ok(named) = std::env::var("JOURNAL_STREAM") else { return false };
    nix::sys::stat::fstat(stream).is_ok_and(|own| named == format!("{}:{}", own.st_dev, own.st_ino))
}

/// The CPU time of this process so far.
pub fn cpu_time() -> Duration {
    getrusage(UsageWho::RUSAGE_SELF).map_or(Duration::ZERO, |usage| {
        Duration::from_micros((usage.user_time() + usage.system_time()).num_microseconds().unsigned_abs())
    })
}

/// Raises the limit on open files as far as the system allows, and returns it.
pub fn raise_file_limit() -> u64 {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap_or((1_024, 1_024));
    highest(soft, hard, |limit| setrlimit(Resource::RLIMIT_NOFILE, limit, hard).is_ok())
}

/// macOS reports a hard limit without end. Some versions refuse it, and others pass it on to programs that keep it
/// in an `int`.
fn highest(soft: u64, hard: u64, set: impl Fn(u64) -> bool) -> u64 {
    let halves = std::iter::successors(Some(hard.min(1 << 20)), |limit| Some(limit / 2));
    halves.take_while(|limit| *limit > soft).find(|limit| set(*limit)).unwrap_or(soft)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::{UnixListener, UnixStream};

    #[test]
    fn the_limit_on_files_rises_even_if_the_hard_limit_is_refused() {
        assert_eq!(highest(1_024, 524_288, |_| true), 524_288);
        assert_eq!(highest(256, u64::MAX / 2, |limit| limit <= 10_240), 8_192);
        assert_eq!(highest(256, u64::MAX / 2, |_| true), 1 << 20);
        assert_eq!(highest(256, 4_096, |_| false), 256);
    }

    #[test]
    fn a_socket_works_in_a_folder_with_a_long_name() {
        let place = tempfile::tempdir().unwrap();
        let folder = place.path().join("long".repeat(50));
        std::fs::create_dir(&folder).unwrap();
        let _listener = crate::with_short_path(&folder, |short| UnixListener::bind(short.join("socket")));
        let short = crate::with_short_path(&folder, |short| {
            UnixStream::connect(short.join("socket")).map(|_| short.to_owned())
        });
        assert!(!short.unwrap().join("socket").exists());
        assert!(folder.join("socket").exists());
    }
}

//! Gives each test loopback addresses of its own. Otherwise, a test could take the port of another's
//! replica while that one is down.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

/// Whoever has this port of a subnet's first address owns the subnet, across threads and processes.
const CLAIM: u16 = 7199;

pub(crate) struct Subnet {
    prefix: [u8; 2],
    _claim: UdpSocket,
}

impl Subnet {
    /// Avoids 127.77, where the stored ledgers listen. macOS has only one loopback address, so tests
    /// take turns there.
    pub(crate) fn claim() -> Self {
        loop {
            let prefix =
                if cfg!(target_os = "linux") { [fastrand::u8(80..100), fastrand::u8(..)] } else { [0, 0] };
            match UdpSocket::bind((Ipv4Addr::new(127, prefix[0], prefix[1], 1), CLAIM)) {
                Ok(claim) => return Self { prefix, _claim: claim },
                Err(error) => assert_eq!(error.kind(), ErrorKind::AddrInUse, "{error}"),
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    pub(crate) fn host(&self, number: u8) -> Ipv4Addr {
        Ipv4Addr::new(127, self.prefix[0], self.prefix[1], number)
    }
}

//! Validates a member's addresses before peers and clients try to use them.

/// Describes what is wrong with a member's peer address, or returns `None` if `address` has the
/// form `HOST:PORT`. Does not try to connect.
pub fn peer_fault(address: &str) -> Option<String> {
    if let Some((scheme, _)) = address.split_once("://") {
        return Some(format!("it begins with {scheme}://; write HOST:PORT"));
    }
    host_and_port_fault(address)
}

/// Describes what is wrong with a client API URL, or returns `None` if `url` is well-formed. The
/// port defaults to 80 for HTTP and to 443 for HTTPS, as it does in the clients.
pub fn api_fault(url: &str) -> Option<String> {
    let (address, port) = match url.split_once("://") {
        Some(("http", address)) => (address, 80),
        Some(("https", address)) => (address, 443),
        Some((scheme, _)) => return Some(format!("it begins with {scheme}://; write http:// or https://")),
        None => return Some("it does not begin with http:// or https://".to_owned()),
    };
    let address = address.strip_suffix('/').unwrap_or(address);
    let has_port = address.rsplit_once(':').is_some_and(|(_, port)| !port.ends_with(']'));
    if has_port { host_and_port_fault(address) } else { host_and_port_fault(&format!("{address}:{port}")) }
}

fn host_and_port_fault(address: &str) -> Option<String> {
    // The port follows the last colon, unless that colon is inside an IPv6 address such as `[::1]`.
    let (host, port) = match address.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, port),
        _ => return Some("it has no port; write HOST:PORT".to_owned()),
    };
    let is_of_host = |letter: char| letter.is_alphanumeric() || "-._[]:%".contains(letter);
    if !port.parse::<u16>().is_ok_and(|port| port > 0) {
        return Some(format!("{port:?} is not a port; ports are 1 to 65535"));
    }
    if host.is_empty() || !host.chars().all(is_of_host) {
        return Some(format!("{host:?} is not the name or IP address of a machine"));
    }
    if ["0.0.0.0", "[::]", "::"].contains(&host) {
        return Some(format!("{host} is valid only for listening; write the address that others connect to"));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slips_in_addresses_are_named() {
        for good in
            ["10.0.0.1:7238", "alice.example.com:443", "[fe80::1]:7238", "node_1:1", "localhost:65535"]
        {
            assert_eq!(peer_fault(good), None, "{good}");
            assert_eq!(api_fault(&format!("https://{good}")), None, "{good}");
            assert_eq!(api_fault(&format!("http://{good}/")), None, "{good}");
            assert!(api_fault(good).is_some(), "{good}");
        }
        for (address, cause) in [
            ("10.0.0.1", "no port"),
            ("[fe80::1]", "no port"),
            ("10.0.0.1:72380", "\"72380\" is not a port"),
            ("10.0.0.1:", "not a port"),
            ("10.0.0.1:0", "not a port"),
            ("http://10.0.0.1:7238", "begins with http://"),
            (":7238", "not the name"),
            ("10.0.0.1 :7238", "not the name"),
            ("alice@10.0.0.1:7238", "not the name"),
            ("0.0.0.0:7238", "only for listening"),
        ] {
            let fault = peer_fault(address).unwrap_or_default();
            assert!(fault.contains(cause), "{address}: {fault}");
        }
        assert_eq!(api_fault("https://alice.example.com"), None);
        assert_eq!(api_fault("http://[fe80::1]/"), None);
        assert!(api_fault("https://").unwrap_or_default().contains("not the name"));
        assert!(api_fault("ftp://a:1").unwrap_or_default().contains("http://"));
    }
}

use super::*;

#[test]
fn addresses_are_urls_or_host_and_port() {
    let url = |address: &str| endpoint(address, &Tls::default()).map(|(url, _)| url);
    assert_eq!(url("127.0.0.1:7238").as_deref(), Ok("http://127.0.0.1:7238"));
    assert_eq!(url("http://[::1]:7238").as_deref(), Ok("http://[::1]:7238"));
    // If an address has no URL scheme, it may also omit the port. The port then defaults to 7238.
    for (short, whole) in [
        ("127.0.0.1", "http://127.0.0.1:7238"),
        ("node.example", "http://node.example:7238"),
        ("::1", "http://[::1]:7238"),
        ("[::1]", "http://[::1]:7238"),
        ("[::1]:80", "http://[::1]:80"),
        (" 10.0.0.1:80 ", "http://10.0.0.1:80"),
    ] {
        assert_eq!(url(short).as_deref(), Ok(whole));
    }
    for wrong in ["127.0.0.1:72380", "https://a:", "http://", "ftp://a:1", "a b:1", ""] {
        assert_eq!(url(wrong), Err(EndpointError::Malformed(wrong.to_owned())), "{wrong:?}");
    }
    let secured = "https://node.example:7238";
    assert_eq!(url(secured), Err(EndpointError::NothingTrusted(secured.to_owned())));
}

#[test]
fn malformed_certificates_are_refused_at_once() {
    let tls = Tls { trusted: Some(b"nothing".to_vec()), identity: Some(b"nothing".to_vec()), known: None };
    assert!(matches!(endpoint("https://a:1", &tls), Err(EndpointError::Tls(..))));
}

#[test]
fn with_any_certificate_only_http_is_plain() {
    let (file, none) = (Some(Vec::new()), Tls::default);
    for tls in [
        Tls { trusted: file.clone(), ..none() },
        Tls { identity: file.clone(), ..none() },
        Tls { known: file, ..none() },
    ] {
        let urls = ["a:1", "a", "::1", "http://a:1"].map(|address| tls.url(address));
        assert_eq!(urls, ["https://a:1", "https://a:7238", "https://[::1]:7238", "http://a:1"]);
    }
}

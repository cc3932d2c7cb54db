use super::*;

fn load(text: &str, environment: &[(&str, &str)]) -> Result<FileConfig, ConfigError> {
    let directory = tempfile::tempdir().expect("tempdir");
    let path = directory.path().join("quorate.toml");
    std::fs::write(&path, text).expect("written");
    FileConfig::load(&path, environment.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())))
}

#[test]
fn o1_an_archive_leaves_the_configured_addresses() {
    let data = tempfile::tempdir().unwrap();
    let mut config = FileConfig::default();
    (config.node.dir, config.api.listen) = (data.path().to_owned(), "10.0.0.1:7238".parse().unwrap());
    let configured = config.clone();
    config.leave_addresses_if_sealed();
    assert_eq!(config, configured);
    std::fs::write(data.path().join("SEALED"), "").unwrap();
    config.leave_addresses_if_sealed();
    assert_eq!(
        [config.api.listen, config.peer.listen].map(|at| at.to_string()),
        ["127.0.0.1:7239", "127.0.0.1:0"]
    );
}

#[test]
fn the_environment_overrides_single_keys_of_the_file() {
    let text = "[api]\nlisten = \"127.0.0.1:1\"\n[log]\nlevel = \"debug\"\n";
    let config = load(text, &[("QUORATE_API__LISTEN", "127.0.0.1:2"), ("HOME", "/")]).expect("good");
    assert_eq!(config.api.listen.port(), 2);
    assert_eq!(config.log.level, "debug");
    assert_eq!(config.peer, PeerSection::default());
}

#[test]
fn errors_name_the_unknown_key_or_the_bad_value() {
    let error = load("[api]\nlisten-on = 3\n", &[]).expect_err("unknown").to_string();
    assert!(error.contains("listen-on") && error.contains("line 2"), "{error}");
    let error = load("", &[("QUORATE_API__LISTEN", "nowhere")]).expect_err("bad").to_string();
    assert!(error.contains("QUORATE_API__LISTEN"), "{error}");
}

#[test]
fn the_certificate_for_gateways_needs_its_key() {
    let half = load("[peer]\ngateways-cert = \"node.pem\"\n", &[]);
    assert!(matches!(half, Err(ConfigError::HalfGatewayIdentity)));
    let whole = "[peer]\ngateways-cert = \"node.pem\"\ngateways-key = \"key.pem\"\n";
    assert!(load(whole, &[]).expect("good").peer.gateways_cert.expect("set").is_absolute());
}

#[test]
fn faults_are_refused_unless_allowed() {
    assert!(matches!(load("[testnet]\nslow-log-sync-ms = 5\n", &[]), Err(ConfigError::FaultInjection)));
    assert!(load("[testnet]\nfault-injection = true\nslow-log-sync-ms = 5\n", &[]).is_ok());
}

#[test]
fn a_variable_has_the_type_of_its_key() {
    let of = |name: &str, value: &str| load("", &[(name, value)]).expect("good");
    assert_eq!(of("QUORATE_NODE__NAME", "0").node.name, "0");
    assert_eq!(of("QUORATE_NODE__NAME", "true").node.name, "true");
    assert_eq!(of("QUORATE_NODE__NAME", "").node.name, "", "a variable that is set to nothing is not set");
    assert_eq!(of("QUORATE_API__LISTEN", "").api, ApiSection::default());
    assert_eq!(of("QUORATE_THREADS__VERIFY", "3").threads.verify, 3);
    let gateways = ["a:1".to_owned(), "b:2".to_owned()];
    assert_eq!(of("QUORATE_PEER__GATEWAYS", "a:1, b:2").peer.gateways, gateways);
    assert_eq!(of("QUORATE_PEER__GATEWAYS", "[\"a:1\", \"b:2\"]").peer.gateways, gateways);
    let addresses = of("QUORATE_PEER__ADDRESSES", "{ bob = \"b:2\" }").peer.addresses;
    assert_eq!(addresses["bob"], "b:2");
    let error = load("", &[("QUORATE_THREADS__VERIFY", "many")]).expect_err("no number").to_string();
    assert!(error.contains("QUORATE_THREADS__VERIFY"), "{error}");
}

#[test]
fn a_node_does_not_serve_without_tls_because_of_a_missing_underscore() {
    let certificate = [("QUORATE_API_TLS_CERT", "tls.pem")];
    let error = load("", &certificate).expect_err("ignored").to_string();
    assert!(error.contains("QUORATE_API_TLS_CERT:") && error.contains("QUORATE_API__TLS_CERT?"), "{error}");
    // If the configuration file already turns TLS on, the misspelt variable cannot leave the node
    // without TLS, so loading succeeds.
    assert!(load("[api]\ntls-cert = \"tls.pem\"\ntls-key = \"key.pem\"\n", &certificate).is_ok());
}

#[test]
fn an_unknown_key_comes_with_the_right_one() {
    let error = load("[api]\ntls_cert = \"tls.pem\"\n", &[]).expect_err("unknown").to_string();
    assert!(error.contains("line 2") && error.ends_with("did you mean api.tls-cert?"), "{error}");
}

#[test]
fn all_paths_are_relative_to_the_file() {
    let config = load("[node]\nrecord = \"recordings\"\n", &[]).expect("good");
    assert!(config.node.record.expect("set").is_absolute());
    assert!(load("\u{feff}[node]\r\nname = \"a\"\r\n", &[]).is_ok(), "saved on Windows");
}

#[test]
fn retention_takes_only_whole_days() {
    let config = load("", &[("QUORATE_STORAGE__RETAIN_DAYS", "30")]).expect("good");
    assert_eq!(config.storage.retention(), Retention { blocks: None, days: NonZeroU16::new(30) });
    for bad in ["0", "-1", "0.5", "\"30d\""] {
        assert!(load(&format!("[storage]\nretain-days = {bad}"), &[]).is_err(), "{bad}");
    }
}

#[test]
fn the_size_of_the_access_log_needs_its_file() {
    assert!(load("[api]\naccess-log = \"log\"\naccess-log-mib = 1", &[]).is_ok());
    assert!(matches!(load("[api]\naccess-log-mib = 1", &[]), Err(ConfigError::NoAccessLog)));
}

#[test]
fn origins_are_written_as_browsers_send_them() {
    let of = |origin: &str| load(&format!("[api]\norigins = [{origin:?}]\n"), &[]);
    for good in ["https://app.example", "http://localhost:5173", "http://[::1]:8080", "https://10.0.0.1:80"] {
        assert_eq!(of(good).expect(good).api.origins[0].as_str(), good);
    }
    let (exact, form) = ("browsers send it as \"https://app.example\"", "write http:// or https://");
    for (bad, fix) in [
        ("https://app.example/", exact),
        ("https://app.example/shop?a=1", exact),
        ("HTTPS://App.Example", exact),
        ("https://app.example:443", exact),
        ("https://ada@app.example", exact),
        ("*", "no wildcards"),
        ("https://*.example", "no wildcards"),
        ("null", form),
        ("", form),
        ("app.example", form),
        ("file:///index.html", form),
        ("https://app.example:99999", form),
        ("https://b\u{fc}cher.example", form),
    ] {
        let error = of(bad).expect_err(bad).to_string();
        assert!(error.contains("line 2") && error.contains("api.origins") && error.contains(fix), "{error}");
    }
    let variable = |value| load("", &[("QUORATE_API__ORIGINS", value)]);
    assert_eq!(variable("https://a.example, https://b.example").expect("good").api.origins.len(), 2);
    let error = variable("https://app.example/").expect_err("a path").to_string();
    assert!(error.contains("QUORATE_API__ORIGINS") && error.contains(exact), "{error}");
}

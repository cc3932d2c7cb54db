//! Writes the quorate.toml of a new member. It takes over the settings of an old node, so that the new
//! one keeps as many blocks, and protects its client API as well.

use super::places::{CONFIG, Model};
use crate::failure::Result;
use crate::names::word;
use crate::reopen::files::{self, typed};
use crate::text_files;
use quorate_types::GenesisMember;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use toml::{Table, Value};

/// The settings that name a file, and whether the file belongs to one node alone.
const FILES: [(&str, &str, bool); 6] = [
    ("api", "tls-cert", true),
    ("api", "tls-key", true),
    ("api", "tls-clients", false),
    ("peer", "gateways-trust", false),
    ("peer", "gateways-cert", true),
    ("peer", "gateways-key", true),
];

/// What a new node's configuration consists of.
pub(super) struct Settings<'a> {
    pub(super) member: &'a GenesisMember,
    pub(super) model: Option<Model<'a>>,
    /// The path of the genesis, from the node's directory.
    pub(super) genesis: &'a str,
    pub(super) passphrase_file: Option<&'a Path>,
}

fn section<'t>(table: &'t mut Table, name: &str) -> &'t mut Table {
    let section = table.entry(name).or_insert_with(|| Table::new().into());
    section.as_table_mut().expect("a valid configuration consists of sections")
}

/// The host and the port in `address`, which may be a URL.
fn host_and_port(address: &str) -> (&str, Option<u16>) {
    let address = address.split_once("://").map_or(address, |(_, rest)| rest).trim_end_matches('/');
    let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
    (host.trim_matches(['[', ']']), port.parse().ok())
}

/// Where a node must listen, so that others reach it at `address`.
fn listen(address: &str) -> Option<SocketAddr> {
    let (host, port) = host_and_port(address);
    let ip = match host.parse::<IpAddr>() {
        Ok(ip) if ip.is_loopback() => ip,
        _ if host == "localhost" => Ipv4Addr::LOCALHOST.into(),
        _ => Ipv6Addr::UNSPECIFIED.into(),
    };
    Some(SocketAddr::new(ip, port?))
}

/// Whether only this machine reaches `address`, which may be a URL.
pub(super) fn is_local(address: &str) -> bool {
    listen(address).is_some_and(|listen| listen.ip().is_loopback())
}

impl Settings<'_> {
    /// Writes the configuration into `dir`, unless it has one.
    pub(super) fn write(&self, dir: &Path) -> Result {
        if dir.join(CONFIG).exists() {
            return Ok(());
        }
        let mut table = self.model.map(|model| taken_over(model, dir)).transpose()?.unwrap_or_default();
        let mut node = Table::from_iter([("genesis".to_owned(), self.genesis.into())]);
        if let Some(file) = self.passphrase_file {
            node.insert("key-passphrase-file".to_owned(), files::resolved(file).display().to_string().into());
        }
        table.insert("node".to_owned(), node.into());
        for (name, address) in [("api", &self.member.api), ("peer", &self.member.peer)] {
            if let Some(listen) = listen(address).filter(|_| !self.model.is_some_and(|model| model.is_same)) {
                section(&mut table, name).insert("listen".to_owned(), listen.to_string().into());
            }
        }
        if !self.model.is_some_and(|model| model.is_same) {
            let api = section(&mut table, "api");
            api.remove("plain");
            if self.member.api.starts_with("https://") {
                // A node that lacks its certificate does not start, which is better than one without TLS.
                api.insert("tls-cert".to_owned(), "tls.pem".into());
                api.insert("tls-key".to_owned(), "tls-key.pem".into());
            } else if !is_local(&self.member.api) {
                api.insert("plain".to_owned(), true.into());
            }
        }
        Ok(files::write(&dir.join(CONFIG), &table.to_string())?)
    }
}

/// The settings of `model` that suit a new node in `dir`. Copies the files that they name.
fn taken_over(Model { place, is_same }: Model<'_>, dir: &Path) -> Result<Table> {
    let mut table: Table = text_files::read(&place.named.join(CONFIG))?.parse().unwrap_or_default();
    if let Some(Value::Table(testnet)) = table.get_mut("testnet") {
        testnet.retain(|key, _| key == "fault-injection");
    }
    if !is_same {
        section(&mut table, "peer").retain(|key, _| !["addresses", "gateways"].contains(&key));
    }
    for (name, key, is_own) in FILES {
        let section = section(&mut table, name);
        let Some(file) = section.get(key).and_then(Value::as_str).map(Path::new) else { continue };
        if is_own && !is_same {
            section.remove(key);
        } else if let Some(name) = file.file_name().filter(|_| file.is_relative()) {
            let (from, name) = (place.named.join(file), name.to_string_lossy().into_owned());
            if from.exists() {
                files::copy(&from, &dir.join(&name))?;
            }
            section.insert(key.to_owned(), name.into());
        }
    }
    Ok(table)
}

/// Says how to get a certificate, if the node of `member` in `dir` needs one.
pub(super) fn missing_certificate(member: &GenesisMember, dir: &Path) -> Option<String> {
    let config = quorate_node::FileConfig::load(&dir.join(CONFIG), std::iter::empty()).ok()?;
    config.api.tls_cert.filter(|file| !file.exists()).map(|_| {
        let host = crate::escape::shell_word(host_and_port(&member.api).0.as_bytes());
        format!(
            "give {} a certificate: quorate tls add --host {host} --out {}",
            word(&member.name),
            typed(dir)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reopen::Place;
    use quorate_node::FileConfig;
    use quorate_types::PublicKey;

    #[test]
    fn a_node_is_plain_on_a_network_only_if_its_address_says_so() {
        for (api, is_plain) in
            [("http://ann:9", true), ("https://ann:9", false), ("http://127.0.0.1:9", false)]
        {
            let folder = tempfile::tempdir().unwrap();
            let member = super::super::members::keyless("ann", "ann:9", api);
            let settings =
                Settings { member: &member, model: None, genesis: "genesis.toml", passphrase_file: None };
            settings.write(folder.path()).unwrap();
            let config = FileConfig::load(&folder.path().join(CONFIG), std::iter::empty()).unwrap();
            assert_eq!(config.api.plain, is_plain, "{api}");
        }
    }

    #[test]
    fn a_new_node_is_as_well_protected_as_its_model() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        for name in ["old/data", "same", "other"] {
            std::fs::create_dir_all(path(name)).unwrap();
        }
        let old = "[node]\nkeys = \"/secret\"\n[api]\nlisten = \"127.0.0.9:1\"\ntls-cert = \"own.pem\"\n\
                   tls-key = \"own-key.pem\"\ntls-clients = \"../ca.pem\"\n[storage]\nretain-blocks = 7\n\
                   [testnet]\nfault-injection = true\ncorrupt-key = \"a\"\n";
        for (name, text) in
            [("old/quorate.toml", old), ("old/own.pem", ""), ("old/own-key.pem", ""), ("ca.pem", "")]
        {
            std::fs::write(path(name), text).unwrap();
        }
        let place = Place::find(&path("old")).unwrap();
        let mut member = GenesisMember::new("ann".to_owned(), PublicKey([1; 32]), PublicKey([2; 32]));
        (member.peer, member.api) = ("[2001:db8::1]:8".to_owned(), "https://ann.example:9".to_owned());
        let written = |dir: &str, is_same| {
            let model = Some(Model { place: &place, is_same });
            Settings { member: &member, model, genesis: "genesis.toml", passphrase_file: None }
                .write(&path(dir))
                .unwrap();
            let config = FileConfig::load(&path(dir).join(CONFIG), std::iter::empty()).unwrap();
            assert!(config.api.tls_clients.as_ref().unwrap().exists() && config.node.keys == path(dir));
            assert_eq!((config.storage.retain_blocks, &config.testnet.corrupt_key), (Some(7), &None));
            (
                config.api.listen.to_string(),
                config.peer.listen.to_string(),
                missing_certificate(&member, &path(dir)),
            )
        };
        let any = |port| quorate_system::listenable((Ipv6Addr::UNSPECIFIED, port).into()).to_string();
        assert_eq!(written("same", true), ("127.0.0.9:1".to_owned(), any(7238), None));
        let (api, peer, advice) = written("other", false);
        assert_eq!((api, peer), (any(9), any(8)));
        assert!(advice.unwrap().contains("--host ann.example") && !path("other/own-key.pem").exists());
    }
}

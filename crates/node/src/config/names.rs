//! The names of all configuration keys and of their environment variables. The node uses these
//! lists to suggest a correction for a misspelt name.

/// All keys by section. A test compares them with [`super::FileConfig`].
const KEYS: [(&str, &[&str]); 7] = [
    ("node", &["name", "dir", "genesis", "keys", "key-passphrase-file", "record"]),
    (
        "api",
        &[
            "listen",
            "tls-cert",
            "tls-key",
            "tls-clients",
            "plain",
            "client-rate",
            "access-log",
            "access-log-mib",
            "origins",
            "idle-timeout-seconds",
        ],
    ),
    (
        "peer",
        &[
            "listen",
            "addresses",
            "gateways",
            "gateways-trust",
            "gateways-cert",
            "gateways-key",
            "decline-to-lead",
        ],
    ),
    ("log", &["level", "format"]),
    ("threads", &["runtime", "verify"]),
    ("storage", &["retain-blocks", "retain-days", "block-file-mib", "max-disk-mib", "cache-mib"]),
    (
        "testnet",
        &["fault-injection", "slow-log-sync-ms", "fail-log-sync-after", "corrupt-key", "fail-contracts"],
    ),
];

/// Each key in the form `section.key`.
pub(super) fn keys() -> impl Iterator<Item = String> {
    KEYS.iter().flat_map(|(section, keys)| keys.iter().map(move |key| format!("{section}.{key}")))
}

/// The names of the environment variables that override keys.
pub fn variables() -> impl Iterator<Item = String> {
    keys().map(|key| format!("QUORATE_{}", key.replace('.', "__").replace('-', "_").to_uppercase()))
}

/// Returns the entry of `known` that is closest to `name`, or `None` if no entry is similar.
pub fn nearest<'n>(name: &str, known: impl Iterator<Item = &'n str>) -> Option<&'n str> {
    let plain = |name: &str| name.replace(['_', '-', '.'], "").to_lowercase();
    let name = plain(name);
    let distance = |known: &&str| strsim::damerau_levenshtein(&name, &plain(known));
    // Changing one letter can turn a short name into a different word. So a short name must match
    // exactly, apart from case and separators.
    let most = if name.len() < 6 { 0 } else { 2 };
    known.map(|known| (distance(&known), known)).filter(|(far, _)| *far <= most).min().map(|(_, known)| known)
}

/// Suggests the most likely correction for an unknown key in `file`.
pub(super) fn meant(file: &toml::Table) -> Option<String> {
    let known: Vec<String> = keys().collect();
    let in_file = file.iter().flat_map(|(section, keys)| match keys {
        toml::Value::Table(keys) => keys.keys().map(|key| format!("{section}.{key}")).collect(),
        _ => vec![section.clone()],
    });
    let unknown = in_file.into_iter().find(|key| !known.contains(key))?;
    let key = unknown.rsplit('.').next().unwrap_or(&unknown);
    let of_section = |whole: &&String| whole.rsplit('.').next() == Some(key);
    // If no known key is similar, the user may have put a key into the wrong section.
    nearest(&unknown, known.iter().map(String::as_str))
        .or_else(|| known.iter().find(of_section).map(String::as_str))
        .map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::FileConfig;

    /// Checks that `KEYS` matches the fields of `FileConfig`. To list those fields, the test parses
    /// an unknown key: the resulting error message names all valid keys.
    #[test]
    fn all_keys_are_known() {
        let error =
            |text: &str| toml::from_str::<FileConfig>(text).expect_err("unknown").message().to_owned();
        let listed = |message: &str| -> Vec<String> {
            let (_, list) = message.split_once("expected").expect("a list");
            list.split('`').skip(1).step_by(2).map(str::to_owned).collect()
        };
        let sections = listed(&error("unknown = 1"));
        assert_eq!(sections, KEYS.map(|(section, _)| section));
        for (section, keys) in KEYS {
            assert_eq!(listed(&error(&format!("[{section}]\nunknown = 1"))), keys);
        }
    }

    #[test]
    fn the_manual_lists_exactly_these_keys() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/configuration.md");
        let page = std::fs::read_to_string(path).expect("the page");
        let (page, _) = page.split_once("\n## Genesis").expect("the genesis follows the node's keys");
        let rows = page.lines().filter_map(|line| Some(line.strip_prefix("| `")?.split_once('`')?.0));
        // `node.name` sets nothing, and so has no row.
        let mut listed: Vec<&str> = rows.chain(["node.name"]).collect();
        let mut known: Vec<String> = keys().collect();
        listed.sort_unstable();
        known.sort_unstable();
        assert_eq!(listed, known);
    }

    #[test]
    fn a_mistyped_key_leads_to_the_right_one() {
        let of = |text: &str| meant(&toml::from_str(text).expect("TOML"));
        assert_eq!(of("[api]\ntls_cert = \"a\"").as_deref(), Some("api.tls-cert"));
        assert_eq!(of("[storage]\nretain-block = 1").as_deref(), Some("storage.retain-blocks"));
        assert_eq!(of("[node]\nretain-blocks = 1").as_deref(), Some("storage.retain-blocks"));
        assert_eq!(of("listen = \"a\"").as_deref(), Some("api.listen"));
        assert_eq!(of("[api]\ncolour = 1"), None);
    }
}

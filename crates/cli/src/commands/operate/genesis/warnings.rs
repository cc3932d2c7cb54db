//! Warns of what may be wrong with a genesis, but is no lasting mistake.

use super::mistakes::addresses;
use crate::names::word;
use quorate_ledger::reopen::listed_clients;
use quorate_types::{Genesis, RegistryMode};

/// `applications` lists the applications built into this program.
pub(super) fn warnings(genesis: &Genesis, applications: &[String]) -> Vec<String> {
    let mut found = addresses(genesis);
    if listed_clients(genesis).is_empty() && genesis.registry != RegistryMode::Open {
        found.push(
            "no client may send transactions; name a client with --client NAME=KEY, or add one later: \
             quorate client add"
                .to_owned(),
        );
    }
    if !applications.contains(&genesis.app) {
        found.push(format!(
            "this program has no application {}, only {} (names are case-sensitive); a node cannot run \
             this ledger unless its program contains the application",
            word(&genesis.app),
            applications.join(", ")
        ));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::operate::genesis::mistakes::tests::{Change, good};

    #[test]
    fn each_doubt_is_named_once() {
        let found = |change: Change<'_>| {
            let mut genesis = good();
            change(&mut genesis);
            warnings(&genesis, &["kv".to_owned()])
        };
        assert_eq!(found(&|genesis| genesis.members[0].peer.clear()), Vec::<String>::new());
        let cases: [(Change<'_>, &str); 8] = [
            (&|genesis| genesis.clients.clear(), "no client may send"),
            (&|genesis| genesis.app = "KV".to_owned(), "no application KV, only kv"),
            (&|genesis| genesis.members[0].peer = "10.0.0.1".to_owned(), "no port"),
            (&|genesis| genesis.members[0].peer = "10.0.0.1:72380".to_owned(), "72380"),
            (&|genesis| genesis.members[0].peer = "http://10.0.0.1:7238".to_owned(), "begins with http://"),
            (&|genesis| genesis.members[0].api = "10.0.0.1:7238".to_owned(), "does not begin with http://"),
            (
                &|genesis| genesis.members[0].peer = "10.0.0.2:7238".to_owned(),
                "m1 and m2 have the same address",
            ),
            (&|genesis| genesis.members[0].peer = "127.0.0.1:7238".to_owned(), "cannot reach m1"),
        ];
        for (change, cause) in cases {
            let found = found(change);
            assert!(found.len() == 1 && found[0].contains(cause), "{cause}: {found:?}");
        }
    }
}

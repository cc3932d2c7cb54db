use super::*;
use quorate_types::{
    LedgerId, LedgerTime, Number, SessionId, Signature, SignedTransaction, Transaction, governance,
};

fn client(number: u16) -> NamedKey {
    let mut key = [7; 32];
    key[..2].copy_from_slice(&number.to_be_bytes());
    NamedKey { name: format!("client {number} {}", "x".repeat(50)), key: PublicKey(key) }
}

#[test]
fn every_part_fits_into_one_transaction() {
    let clients: Vec<NamedKey> = (0..2_500).map(client).collect();
    let (none, two): (&[&str], &[&str]) = (&[], &["shop", "auditor"]);
    for (most, roles) in [(512, none), (4_096, none), (262_144, none), (512, two), (262_144, two)] {
        let parts = chunks(&clients, roles, most);
        assert_eq!(parts.concat(), clients);
        for part in parts {
            let changes = additions(part, roles);
            assert!(changes.len() <= 1_024);
            let transaction = Transaction {
                ledger: LedgerId([0; 32]),
                sender: PublicKey([0; 32]),
                session: SessionId::new(0),
                number: Number::new(0),
                valid_until: LedgerTime(0),
                app: governance::APP.to_owned(),
                payload: LedgerChange::to_payload(&changes),
            };
            let signed = SignedTransaction { transaction, signature: Signature([0; 64]) };
            let size = signed.transaction.signed_bytes().len() + signed.signature.0.len();
            assert!(size <= most, "{size} of {most} bytes");
        }
    }
}

#[test]
fn a_command_that_is_repeated_goes_on_with_the_rest() {
    let clients: Vec<NamedKey> = (0..4).map(client).collect();
    let (id, list) = (TransactionId([1; 32]), List::of(clients.clone()));
    let client = |name: &str| Known::Client {
        name: name.to_owned(),
        first: clients[0].key,
        is_replaced: false,
        is_frozen: false,
    };
    let known = BTreeMap::from([
        (clients[0].key, client(&clients[0].name.to_uppercase())),
        (clients[2].key, Known::Proposed(id)),
    ]);
    let new = vec![clients[1].clone(), clients[3].clone()];
    assert_eq!(sort(&list, &known).unwrap(), Sorted { new, waiting: Some(id), ..Sorted::default() });

    for (found, why) in [
        (client("other"), "belongs to client other"),
        (Known::Never("client other had it".to_owned()), "client other had it"),
    ] {
        let refused = sort(&list, &[(clients[1].key, found)].into()).unwrap_err().sentence();
        assert!(refused.contains(why), "{refused}");
    }
}

use super::*;
use quorate_crypto::{HashedBatch, genesis_ledger_id};
use quorate_ledger::{Machine, built_in_applications};
use quorate_types::{
    Batch, Genesis, GenesisMember, Number, Operation, Operations, PublicKey, RegistryMode, SessionId,
    Signature, SignedTransaction, Transaction,
};
use std::sync::Arc;

/// Returns a ledger with one block, which writes expiring keys at ledger time 1000. Each entry of
/// `keys` is a key and its time to live in milliseconds.
fn machine(keys: &[(&str, u64)]) -> Machine {
    machine_with(keys, None)
}

/// Like [`machine`]. `later` is the time and the operations of a second block.
fn machine_with(keys: &[(&str, u64)], later: Option<(u64, Vec<Operation>)>) -> Machine {
    let member = |id: u8| GenesisMember::new(format!("r{id}"), PublicKey([id; 32]), PublicKey([id + 10; 32]));
    let members = (1..5).map(member).collect();
    let genesis = Genesis {
        registry: RegistryMode::Open,
        ..Genesis::new("test", LedgerTime(1_000), members).with_first_rules()
    };
    let mut machine = Machine::genesis(&genesis, built_in_applications()).unwrap();
    let put = |(key, lasts_ms): &(&str, u64)| {
        let key = key.as_bytes().to_vec();
        let put = Operation::Put { key: key.clone(), value: b"v".to_vec() };
        [put, Operation::Expire { key, lasts_ms: *lasts_ms }]
    };
    let first = (1_000, keys.iter().flat_map(put).collect());
    for (number, (time, operations)) in (0..).zip([first].into_iter().chain(later)) {
        let transaction = Transaction {
            ledger: genesis_ledger_id(&genesis),
            sender: PublicKey([9; 32]),
            session: SessionId::new(0),
            number: Number::new(number),
            valid_until: LedgerTime(time + 1_000),
            app: operation::APP.to_owned(),
            payload: Operations(operations).to_payload(),
        };
        let signed = SignedTransaction { transaction, signature: Signature([0; 64]) };
        let batch = Batch { time: LedgerTime(time), transactions: vec![signed] };
        let next = machine.height().next();
        machine.execute(next, Some(Arc::new(HashedBatch::new(Arc::new(batch)))));
    }
    machine
}

#[test]
fn keys_are_listed_by_the_time_at_which_they_expire() {
    // The key `b/twice` is written twice. It must be listed only once, with its second expiry time.
    let machine = machine(&[("b/twice", 100), ("a", 300), ("b/1", 200), ("b/twice", 90_000)]);
    let state = machine.state().snapshot();
    let (mut found, mut asked) = (Vec::new(), KvExpiring { prefix: b"b/".to_vec(), ..Default::default() });
    loop {
        let (entries, next) = expiring(&state, &asked, 1).unwrap();
        found.extend(entries.into_iter().map(|entry| (entry.key, entry.expires_ms)));
        if next.is_empty() {
            break;
        }
        asked.after = next;
    }
    assert_eq!(found, [(b"b/1".to_vec(), Some(1_200)), (b"b/twice".to_vec(), Some(91_000))]);
    assert_eq!(expiring(&state, &KvExpiring::default(), 10).unwrap().0.len(), 3);
}

#[test]
fn a_key_whose_time_to_live_was_shortened_is_listed_once() {
    for shorter in [1, 90, 300, 50_000] {
        let keys = [("k", 90_000), ("k", 20_000), ("k", shorter)];
        let machine = machine(&keys);
        let entries = expiring(&machine.state().snapshot(), &KvExpiring::default(), 10).unwrap().0;
        let found: Vec<_> = entries.iter().map(|entry| (&entry.key[..], entry.expires_ms)).collect();
        assert_eq!(found, [(&b"k"[..], Some(1_000 + shorter))]);
    }
}

#[test]
fn the_list_says_whether_an_expired_key_may_have_left_it() {
    let put = |key: &str| Operation::Put { key: key.into(), value: Vec::new() };
    // The key expires at 1,810, and its record is due at 1,920.
    let lacks = |time, operations| {
        let state = machine_with(&[("k", 810)], Some((time, operations))).state().snapshot();
        let is_listed = !expiring(&state, &KvExpiring::default(), 10).unwrap().0.is_empty();
        assert!(!may_lack(&state, &KvExpiring::default(), &[], (2, time)).unwrap(), "no block has followed");
        (is_listed, may_lack(&state, &KvExpiring::default(), &[], (1, 1_000)).unwrap())
    };
    assert_eq!(lacks(3_000, Vec::new()), (true, false), "no write has removed it");
    assert_eq!(lacks(1_850, vec![put("other")]), (true, false), "its record is not due");
    assert_eq!(lacks(3_000, vec![put("other")]), (false, true));
    assert_eq!(lacks(1_850, vec![put("k")]), (false, true));
    assert_eq!(lacks(1_850, vec![Operation::Delete { key: b"k".to_vec() }]), (false, true));
    assert_eq!(lacks(1_100, vec![put("k")]), (false, false), "it cannot have expired");
}

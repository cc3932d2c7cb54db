//! Runs random transactions of `kv`, and checks that their effects rebuild the ledger's keys, expiries and topics.
//! The first blocks are `docs/reference/vectors/effects.json`. With QUORATE_REWRITE=1, the test first writes that file.

use quorate_ledger::kv::Kv;
use quorate_ledger::{Execution, TestLedger};
use quorate_types::effects::{EffectKind, Expiries, effects};
use quorate_types::operation::{APP, StoredValue};
use quorate_types::state::{KV_ENTRY, KV_TOPIC};
use quorate_types::{LedgerTime, Operation, Operations, TopicLeaf, TransactionResult};
use serde_json::json;
use std::collections::BTreeMap;

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/vectors/effects.json");
const NAMES: [&str; 3] = ["a", "b", "c"];

/// Keys and topics share their names, which a reader must not confuse.
fn draw(below: &mut impl FnMut(u64) -> u64) -> Operation {
    let (key, value) =
        (Vec::from(NAMES[usize::try_from(below(3)).unwrap()]), below(3).to_string().into_bytes());
    match below(12) {
        0..3 => Operation::Put { key, value },
        3 => Operation::PutIfAbsent { key, value },
        4 => Operation::Cas { key, expected: Some(b"0".to_vec()), value },
        5..7 => Operation::Delete { key },
        7..10 => Operation::Expire { key, lasts_ms: 1_000 * (1 + below(3)) },
        10 => Operation::Append { topic: key, entry: value },
        _ => Operation::Get { key },
    }
}

fn text(bytes: &[u8]) -> &str {
    str::from_utf8(bytes).unwrap()
}

#[test]
fn effects_rebuild_the_state_of_the_ledger() {
    let mut seed = 1_u64;
    let mut below = |bound| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) % bound
    };
    let (mut ledger, mut table, mut blocks) = (TestLedger::new(Kv), Expiries::default(), Vec::new());
    let (mut keys, mut topics) = (BTreeMap::new(), BTreeMap::new());
    while blocks.len() < 3_000 {
        let time = LedgerTime(ledger.context.time.0 + 500 * below(5));
        ledger.context.time = time;
        let payload = Operations(Vec::from_iter((0..below(7)).map(|_| draw(&mut below)))).to_payload();
        let Execution::Committed { output } = ledger.execute(&payload) else { continue };
        let expired = table.take_expired(time);
        expired.iter().for_each(|key| assert!(keys.remove(key).is_some()));
        let (mut changes, mut appended) = (Vec::new(), Vec::new());
        for effect in effects(APP, &payload, &TransactionResult::Committed { output: output.clone() }) {
            effect.clone().into_lifetime(time).into_iter().for_each(|(key, expires)| table.set(key, expires));
            if let (EffectKind::GivenExpiry(ms), true) = (&effect.kind, effect.stands) {
                keys.entry(effect.name.clone()).and_modify(|(_, end)| *end = Some(LedgerTime(time.0 + ms)));
            } else if let Some((topic, index, entry)) = effect.clone().into_entry() {
                appended.push(json!([text(&topic), index, text(&entry)]));
                assert_eq!(topics.insert(topic, index + 1).unwrap_or(0), index);
            } else if let Some((key, value)) = effect.into_change() {
                assert!(changes.iter().all(|(other, _)| other != text(&key)), "one write of a key stands");
                changes.push((text(&key).to_owned(), value.as_deref().map(|value| text(value).to_owned())));
                keys.remove(&key);
                keys.extend(value.map(|value| (key, (value, None))));
            }
        }
        for name in NAMES.map(str::as_bytes) {
            let leaf = |kind| ledger.get(&[&[kind], name].concat());
            let stored = leaf(KV_ENTRY).map(|leaf| StoredValue::from_bytes(&leaf).unwrap());
            let stored = stored.filter(|one| one.holds_at(time)).map(|one| (one.value, one.expires));
            assert_eq!(keys.get(name), stored.as_ref());
            let length = leaf(KV_TOPIC).map(|leaf| TopicLeaf::from_bytes(&leaf).unwrap().length);
            assert_eq!(topics.get(name), length.as_ref());
        }
        blocks.push(json!({
            "time_ms": time.0, "payload": hex::encode(payload), "output": hex::encode(output),
            "expired": Vec::from_iter(expired.iter().map(|key| text(key))), "changes": changes, "appended": appended,
        }));
    }
    let file =
        format!("[\n{}\n]\n", Vec::from_iter(blocks[..60].iter().map(ToString::to_string)).join(",\n"));
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        std::fs::write(FILE, &file).unwrap();
    }
    assert!(std::fs::read_to_string(FILE).unwrap() == file, "effects.json differs: a meaning changed");
}

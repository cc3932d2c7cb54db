//! A long, arbitrary history whose last header is pinned. The header covers every result and every
//! state root before it, so no shortcut in execution can change one of them unnoticed.

use crate::apps::kv::Kv;
use crate::testing::{Ledger, genesis, program_of};
use quorate_crypto::sha256;
use quorate_state::testing::MemoryLog;
use quorate_types::{Operation, raise};

/// Draws numbers from a chain of hashes.
struct Dice([u8; 32]);

impl Dice {
    fn below(&mut self, bound: u8) -> u8 {
        self.0 = sha256(&self.0).0;
        self.0[0] % bound
    }

    fn value(&mut self) -> Vec<u8> {
        vec![self.below(2); [0, 3, 200, 300, 3_000, 3_000, 100_000][usize::from(self.below(7))]]
    }

    fn operation(&mut self) -> Operation {
        let (key, holder) = (vec![self.below(24)], [1; 16]);
        match self.below(20) {
            0..4 => Operation::Put { key, value: self.value() },
            4..9 => Operation::Expire { key, lasts_ms: 1 + 10 * u64::from(self.below(100)) },
            9..12 => Operation::Get { key },
            12 => Operation::Delete { key },
            13 => {
                let expected = Some(self.value()).filter(|_| self.below(3) > 0);
                Operation::Cas { key, expected, value: self.value() }
            }
            14 => Operation::PutIfAbsent { key, value: self.value() },
            15..17 => Operation::Acquire { name: key, holder, lasts_ms: 1_000, about: vec![] },
            17..19 => Operation::Release { name: key, holder },
            _ => Operation::Guard { name: key, fence: 0 },
        }
    }
}

#[test]
fn results_and_roots_are_those_of_the_published_rules() {
    let mut same_genesis = genesis();
    same_genesis.parameters.checkpoint_every = 8;
    for mut ledger in [Ledger::in_log(&MemoryLog::default()), Ledger::of(same_genesis, program_of(Kv))] {
        let (mut dice, mut numbers) = (Dice([0; 32]), 0..);
        for height in 0..150 {
            if height == 30 {
                assert!(ledger.ask_to_raise(0, &ledger.raise_to(raise::LEDGER, 2)).is_outcome());
                assert_eq!(ledger.machine.versions().ledger, 2);
            }
            let transactions = (0..=dice.below(8)).zip(&mut numbers).map(|(_, number)| {
                ledger.transaction((1, 0, number), (0..=dice.below(8)).map(|_| dice.operation()).collect())
            });
            let transactions = transactions.collect();
            ledger.block(ledger.time() + 2 * u64::from(dice.below(100)), transactions);
        }
        ledger.snapshot().tree.verify().unwrap();
        assert_eq!(
            ledger.machine.state().header_hash().to_string(),
            "1fd5b7b59bf44b81002092852aae6db61530cf10a3302ec5b7c8dc8cc746c94c"
        );
    }
}

//! Estimates the number of distinct hashes in constant memory, using HyperLogLog (Flajolet et al.
//! 2007). The error is about 0.8 %.

use serde::{Deserialize, Serialize};

/// How many leading bits of a hash select its HyperLogLog register. There are 2^`BITS` registers.
const BITS: u32 = 14;

/// An approximate counter of distinct hashes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(super) struct Distinct {
    /// One register for each `BITS`-bit hash prefix. Each register tracks the longest run of zeros
    /// seen right after that prefix, and stores the run's length plus one.
    registers: Vec<u8>,
}

impl Default for Distinct {
    fn default() -> Self {
        Self { registers: vec![0; 1 << BITS] }
    }
}

impl Distinct {
    pub(super) fn add(&mut self, hash: u64) {
        let hash = mixed(hash);
        let place = usize::try_from(hash >> (64 - BITS)).unwrap_or(0);
        let zeros = (hash << BITS).leading_zeros().min(64 - BITS);
        let rank = u8::try_from(zeros + 1).unwrap_or(u8::MAX);
        self.registers[place] = self.registers[place].max(rank);
    }

    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "an estimate is positive and far below u64::MAX"
    )]
    pub(super) fn about(&self) -> u64 {
        let count = self.registers.len() as f64;
        let sum: f64 = self.registers.iter().map(|rank| 2_f64.powi(-i32::from(*rank))).sum();
        let raw = 0.7213 / (1.0 + 1.079 / count) * count * count / sum;
        let empty = self.registers.iter().filter(|rank| **rank == 0).count();
        let about = if raw <= 2.5 * count && empty > 0 { count * (count / empty as f64).ln() } else { raw };
        about.round() as u64
    }
}

/// Applies the MurmurHash3 finalizer, which spreads each input bit over all output bits.
/// HyperLogLog needs evenly distributed bits, and the callers' hashes may not have them.
fn mixed(mut hash: u64) -> u64 {
    for factor in [0xFF51_AFD7_ED55_8CCD, 0xC4CE_B9FE_1A85_EC53] {
        hash = (hash ^ (hash >> 33)).wrapping_mul(factor);
    }
    hash ^ (hash >> 33)
}

/// Writes one character for each register: `0` for the value 0, `1` for 1, and so on in ASCII
/// order.
impl From<Distinct> for String {
    fn from(distinct: Distinct) -> Self {
        distinct.registers.iter().map(|rank| char::from(b'0' + rank)).collect()
    }
}

impl TryFrom<String> for Distinct {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let most = b'0' + u8::try_from(64 - BITS + 1).unwrap_or(0);
        if text.len() != 1 << BITS || text.bytes().any(|letter| !(b'0'..=most).contains(&letter)) {
            return Err("expected 2^14 registers, each a character from 0 to c");
        }
        Ok(Self { registers: text.bytes().map(|letter| letter - b'0').collect() })
    }
}

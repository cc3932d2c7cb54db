//! Multiplies a point by adding entries of a table, without any doubling.
//!
//! The time depends on the scalar, so never use this for a secret one, as in signing.

use curve25519_dalek::traits::Identity;
use curve25519_dalek::{EdwardsPoint, Scalar};
use std::iter::successors;
use std::sync::OnceLock;

/// A digit lies between −128 and 127.
const MAX_DIGIT: usize = 128;

/// The multiples `[d·256^i]P` of a point P. They take 640 KiB, and are computed at the first use.
#[derive(Debug)]
pub(super) struct Multiples {
    point: EdwardsPoint,
    /// Row i has the multiples for d from 1 to 128.
    rows: OnceLock<Vec<Vec<EdwardsPoint>>>,
}

impl Multiples {
    pub(super) fn of(point: EdwardsPoint) -> Self {
        Self { point, rows: OnceLock::new() }
    }

    /// `[scalar]P`.
    pub(super) fn times(&self, scalar: &Scalar) -> EdwardsPoint {
        // The entries are seldom in the cache. If they are copied first, the processor fetches many at once.
        let (mut terms, mut carry) = (Vec::with_capacity(size_of::<Scalar>()), 0);
        // A scalar is below 2²⁵³, so its last digit leaves no carry.
        for (byte, row) in scalar.as_bytes().iter().zip(self.rows.get_or_init(|| self.compute())) {
            let digit = usize::from(*byte) + carry;
            let is_negative = digit >= MAX_DIGIT;
            let size = if is_negative { 256 - digit } else { digit };
            terms.extend(size.checked_sub(1).map(|at| (is_negative, row[at])));
            carry = usize::from(is_negative);
        }
        let add = |sum: EdwardsPoint, (is_negative, term): &(bool, EdwardsPoint)| {
            if *is_negative { sum - term } else { sum + term }
        };
        terms.iter().fold(EdwardsPoint::identity(), add)
    }

    fn compute(&self) -> Vec<Vec<EdwardsPoint>> {
        let row = |unit: EdwardsPoint| {
            Vec::from_iter(successors(Some(unit), |last| Some(last + unit)).take(MAX_DIGIT))
        };
        let next = |last: &Vec<EdwardsPoint>| last.last().map(|half| row(half + half));
        successors(Some(row(self.point)), next).take(size_of::<Scalar>()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{EdwardsPoint, Multiples, Scalar};
    use crate::digest::sha512_of;
    use curve25519_dalek::constants::EIGHT_TORSION;

    #[test]
    fn products_equal_those_of_the_library_for_edge_scalars_and_every_torsion() {
        let edges = [0, 1, 0x7f, 0x80, 0x81, 0xfe, 0xff];
        let mut scalars = vec![-Scalar::ONE];
        for (at, one, others) in (0..32)
            .flat_map(|at| edges.map(|one| [0, 0x7f, 0x80, 0xff].map(|others| (at, one, others))))
            .flatten()
        {
            let mut bytes = [others; 32];
            bytes[at] = one;
            bytes[31] &= 0x0f;
            scalars.push(Scalar::from_bytes_mod_order(bytes));
        }
        scalars.extend((0..100).map(|seed| Scalar::from_bytes_mod_order_wide(&sha512_of(&[&[seed]]))));
        for torsion in EIGHT_TORSION {
            let point = EdwardsPoint::mul_base(&scalars[scalars.len() - 1]) + torsion;
            let multiples = Multiples::of(point);
            for scalar in &scalars {
                assert_eq!(multiples.times(scalar), point * scalar, "{scalar:?}");
            }
        }
    }
}

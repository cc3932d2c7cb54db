//! Keeps the test vectors of the built-in applications current.

mod contract_vectors;
mod coord_vectors;
mod effect_vectors;

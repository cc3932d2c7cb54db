//! Keeps the test vectors of proofs, roles and signatures current.

mod kept;
mod role_vectors;
mod signatures;
mod vectors;

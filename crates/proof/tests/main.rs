//! Keeps the test vectors of approvals, proofs, roles and signatures current.

mod approvals;
mod kept;
mod role_vectors;
mod signatures;
mod vectors;

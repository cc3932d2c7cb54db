//! Property M1: each of a replica's in-memory collections stays within its declared size limit,
//! whatever peers send.

use super::Violation;
use quorate_pbft::ReplicaStatus;

/// Checks that no collection exceeds its bound. Each item of `sizes` is (name, size, bound).
pub(crate) fn within(
    status: &ReplicaStatus,
    sizes: impl IntoIterator<Item = (&'static str, usize, usize)>,
) -> Result<(), Violation> {
    for (name, size, most) in sizes {
        if size > most {
            let what = format!("{name} of {}: {size} > {most}; {status:?}", status.me);
            return Err(Violation { property: "M1 memory", what });
        }
    }
    Ok(())
}

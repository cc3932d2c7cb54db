//! A macro for types that hold measured times. The model checker compares the states of replicas,
//! and must treat two states as equal if they differ only in measured times.

/// Makes all values of `$measured` compare equal, so that the model checker ignores them when it
/// compares the states of two replicas.
macro_rules! alike {
    ($measured:ty) => {
        impl PartialEq for $measured {
            fn eq(&self, _: &Self) -> bool {
                true
            }
        }

        impl Eq for $measured {}

        impl std::hash::Hash for $measured {
            fn hash<H: std::hash::Hasher>(&self, _: &mut H) {}
        }
    };
}

pub(crate) use alike;

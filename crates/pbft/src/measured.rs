//! A wrapper for state that holds measured times. The model checker compares the states of replicas, and must treat
//! two as equal if they differ only in that.

use std::hash::{Hash, Hasher};
use std::ops::{Deref, DerefMut};

/// All values of this type are equal.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Measured<T>(pub(crate) T);

impl<T> PartialEq for Measured<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Measured<T> {}

impl<T> Hash for Measured<T> {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl<T> Deref for Measured<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for Measured<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

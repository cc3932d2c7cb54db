//! The applications that come with the ledger, and the list of all applications of this program.
//! A genesis selects one of them by name, and operators can add built-in ones later.
//!
//! Each built-in application has a module here. It implements [`Application`], and sees its own keys
//! through a [`Namespace`](crate::Namespace).

pub mod kv;

use crate::application::Application;
use crate::coord;
use std::sync::{Arc, PoisonError, RwLock};

/// The applications that come with the ledger.
pub fn built_in_applications() -> Vec<Arc<dyn Application>> {
    vec![kv::BUILT_IN.clone()]
}

/// The built-in application that operators can add under this name. A genesis cannot name `coord`,
/// since a new ledger follows rules that lack it.
pub(crate) fn built_in(name: &[u8]) -> Option<Arc<dyn Application>> {
    [&kv::BUILT_IN, &coord::BUILT_IN]
        .into_iter()
        .map(|known| Arc::clone(known))
        .find(|known| known.name().as_bytes() == name)
}

/// The applications registered with `add_applications`.
static ADDED_APPLICATIONS: RwLock<Vec<Arc<dyn Application>>> = RwLock::new(Vec::new());

/// Registers `applications` so that a genesis can name them. Skips any application whose name is
/// already registered.
pub fn add_applications(applications: Vec<Arc<dyn Application>>) {
    let mut added = ADDED_APPLICATIONS.write().unwrap_or_else(PoisonError::into_inner);
    for application in applications {
        let taken = |other: &Arc<dyn Application>| other.name() == application.name();
        if !built_in_applications().iter().chain(added.iter()).any(taken) {
            added.push(application);
        }
    }
}

/// All applications of this program: the built-in ones and the added ones.
pub fn applications() -> Vec<Arc<dyn Application>> {
    let added = ADDED_APPLICATIONS.read().unwrap_or_else(PoisonError::into_inner);
    built_in_applications().into_iter().chain(added.iter().cloned()).collect()
}

//! Starts a node: reads its files, opens its stores and starts its threads.

pub(crate) mod epochs;
pub(crate) mod following;
pub(crate) mod identity;
pub(crate) mod init;
pub(crate) mod load;
pub(crate) mod migration;
pub(crate) mod peer_names;
pub(crate) mod stores;
pub(crate) mod threads;

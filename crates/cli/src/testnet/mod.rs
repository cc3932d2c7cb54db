//! Testnets. A testnet is a network of replica processes on this machine. This module manages its
//! files, the supervisor process that runs the replicas, and the network links between them.

pub(crate) mod control;
pub(crate) mod layout;
pub(crate) mod links;
pub(crate) mod supervisor;

pub(crate) use layout::{Plan, Testnet, create, operator_keys};

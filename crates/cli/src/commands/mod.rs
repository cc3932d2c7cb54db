//! Each command has its own module. Modules such as `checks`, `outcome` and `quorum` hold code that
//! several commands share.

pub(crate) mod access;
pub(crate) mod app;
pub(crate) mod backup;
pub(crate) mod bench;
pub(crate) mod block;
pub(crate) mod checks;
pub(crate) mod clocks;
pub(crate) mod debug;
pub(crate) mod dev;
pub(crate) mod genesis;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod hold;
pub(crate) mod key;
pub(crate) mod kv;
pub(crate) mod member;
pub(crate) mod node;
pub(crate) mod outcome;
pub(crate) mod pages;
pub(crate) mod quorum;
pub(crate) mod receipt;
pub(crate) mod recent;
pub(crate) mod rules;
pub(crate) mod status;
pub(crate) mod testnet;
pub(crate) mod tls;
pub(crate) mod tools;
pub(crate) mod topic;
pub(crate) mod transaction_file;
pub(crate) mod tx;
pub(crate) mod verify;
pub(crate) mod watch;
pub(crate) mod why;

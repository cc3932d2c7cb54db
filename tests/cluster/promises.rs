//! Tests that the data of every release opens, and that this program works beside the previous release.

mod genesis_vector;
mod migration;
mod old_copies;
mod older_peers;
mod one_format;
pub(crate) mod released_clients;
mod reopened;
mod same_output;
mod statements;
mod stored_backups;
mod stored_ledgers;
mod upgrades;

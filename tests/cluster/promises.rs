//! Tests that the programs, data and installations of released versions keep working.

mod bundles_for_released_clients;
mod contracts_for_released_clients;
mod migration;
mod old_copies;
mod old_installation;
mod pairs;
pub(crate) mod released_clients;
mod reopened;
mod reopened_for_released_clients;
mod roles_for_released_clients;
mod same_output;
mod stored_backups;
mod stored_ledgers;
pub(crate) mod upgrades;

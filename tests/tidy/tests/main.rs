//! Checks the rules of the repository.

mod architecture;
mod assurance;
mod builds;
mod circles;
mod errors;
mod links;
mod packages;
mod skipping;
mod tidy;
mod window;

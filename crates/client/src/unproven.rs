//! Says what is unproven in results that are plain lists or gRPC messages.

use crate::client::{ChangeProposal, ClientKey, OperatorKey};
use quorate_api::v1;
use quorate_types::contracts::ContractRecord;
use quorate_types::roles::Role;

/// Adds `unproven` to results of foreign types. This crate's own results, such as
/// [`crate::TopicEntry`], have that method themselves, unless all their fields are proven.
pub trait Unproven {
    /// What is only the gateways' word: `*` for everything, or `completeness` for a list that may lack
    /// an item.
    fn unproven(&self) -> &'static [&'static str];
}

macro_rules! unproven {
    ($what:literal in $($result:ty),+) => {$(
        impl Unproven for $result {
            fn unproven(&self) -> &'static [&'static str] {
                &[$what]
            }
        }
    )+};
}

unproven!("*" in v1::Status, v1::Waits, v1::Members, v1::Predecessor);
unproven!("completeness" in [OperatorKey], [Role], [(String, ContractRecord)]);
unproven!("completeness" in [ChangeProposal]);

impl Unproven for [ClientKey] {
    fn unproven(&self) -> &'static [&'static str] {
        if self.iter().all(|client| client.unproven().is_empty()) { &["completeness"] } else { &["*"] }
    }
}

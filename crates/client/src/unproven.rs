//! Says what is unproven in results that are gRPC messages.

use quorate_api::v1;

/// Adds `unproven` to results of foreign types. This crate's own results, such as
/// [`crate::TopicEntry`], have that method themselves, unless all their fields are proven.
pub trait Unproven {
    /// What is only the gateways' word: `*` stands for everything.
    fn unproven(&self) -> &'static [&'static str] {
        &["*"]
    }
}

impl Unproven for v1::Status {}
impl Unproven for v1::Waits {}
impl Unproven for v1::Members {}
impl Unproven for v1::Predecessor {}

//! The messages and services of etcd, generated from the files in `proto/`.

#![allow(clippy::all, clippy::wildcard_imports, dead_code, missing_docs, unreachable_pub)]

mod mvccpb {
    include!("../../generated/mvccpb.rs");
}

mod etcdserverpb {
    include!("../../generated/etcdserverpb.rs");
}

mod v3lockpb {
    include!("../../generated/v3lockpb.rs");
}

mod v3electionpb {
    include!("../../generated/v3electionpb.rs");
}

pub use self::{etcdserverpb::*, mvccpb::*, v3electionpb::*, v3lockpb::*};

/// The compiled proto files.
pub const DESCRIPTORS: &[u8] = include_bytes!("../../generated/etcd.binpb");

//! Sends the reads that one gateway answers from its own state.

use crate::gateways::Api;
use quorate_api::v1::read_local_request::Query;
use quorate_api::v1::{ReadLocalRequest, ReadLocalResponse};
use quorate_types::limits;
use tonic::{Response, Status};

/// How many entries the client asks for at once.
#[expect(clippy::cast_possible_truncation, reason = "the limit is 1,000")]
pub(super) const LIMIT: u32 = limits::MAX_LIST_ENTRIES as u32;

/// Whether so many entries, of so many bytes, are about what an honest gateway sends at once.
pub(super) fn is_full(entries: usize, bytes: usize) -> bool {
    entries >= limits::MAX_LIST_ENTRIES || bytes >= limits::MAX_PAGE_BYTES / 2
}

/// Asks one gateway for `query`.
pub(super) async fn ask_local(
    mut api: Api,
    query: Query,
    asked_ms: u64,
) -> Result<Response<ReadLocalResponse>, Status> {
    api.read_local(ReadLocalRequest { query: Some(query), asked_ms }).await
}

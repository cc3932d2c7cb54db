//! Sends the reads that one gateway answers from its own state.

use crate::gateways::Api;
use quorate_api::v1::read_list_request::List;
use quorate_api::v1::read_local_request::Query;
use quorate_api::v1::{ListPage, ReadListRequest, ReadLocalRequest, ReadLocalResponse};
use tonic::{Response, Status};

/// Asks one gateway for a page of `list`. `height` is that of the first page, or 0 to ask for the
/// first page. Also returns [`ListPage::may_lack`].
pub(super) async fn ask_page(
    mut api: Api,
    list: List,
    height: u64,
    asked_ms: u64,
) -> Result<Response<(ReadLocalResponse, bool)>, Status> {
    let answer = api.read_list(ReadListRequest { list: Some(list), height, asked_ms }).await?;
    Ok(answer.map(|ListPage { page, may_lack, .. }| (page.unwrap_or_default(), may_lack)))
}

/// Asks one gateway for `query`.
pub(super) async fn ask_local(
    mut api: Api,
    query: Query,
    asked_ms: u64,
) -> Result<Response<ReadLocalResponse>, Status> {
    api.read_local(ReadLocalRequest { query: Some(query), asked_ms }).await
}

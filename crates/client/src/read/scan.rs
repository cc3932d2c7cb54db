//! Sends local reads, and emulates `ReadList` and the query `KvScan` for nodes of earlier versions.

use crate::gateways::Api;
use quorate_api::v1::read_list_request::List;
use quorate_api::v1::read_local_request::{KvKeys, KvList, KvScan, Query};
use quorate_api::v1::{ListPage, ReadListRequest, ReadLocalRequest, ReadLocalResponse};
use quorate_api::{Cause, Reason};
use tonic::{Code, Response, Status};

/// Asks one gateway for a page of `list`. `height` is that of the first page, or 0 to ask for the
/// first page. Also returns [`ListPage::may_lack`].
pub(super) async fn ask_page(
    mut api: Api,
    list: List,
    height: u64,
    asked_ms: u64,
) -> Result<Response<(ReadLocalResponse, bool)>, Status> {
    match api.read_list(ReadListRequest { list: Some(list.clone()), height, asked_ms }).await {
        Err(status) if status.code() == Code::Unimplemented => {}
        answer => {
            return Ok(answer?.map(|ListPage { page, may_lack, .. }| (page.unwrap_or_default(), may_lack)));
        }
    }
    let (query, since_ms) = match list {
        List::Keys(scan) => (Query::KvScan(scan), u64::MAX),
        List::Topics(topics) => (Query::TopicPage(topics), u64::MAX),
        List::Expiring(since) => (Query::KvExpiring(since.keys.unwrap_or_default()), since.block_time_ms),
        List::App(_) => unreachable!("`AppKeys` asks for its pages itself"),
        List::Leases(_) => {
            let why = "its version cannot list leases".to_owned();
            return Err(Cause::from(Reason::Unsupported).into_status(Code::Unimplemented, why));
        }
    };
    Ok(ask_local(api, query, asked_ms).await?.map(|page| {
        let may_lack = page.block_time_ms > since_ms;
        (page, may_lack)
    }))
}

/// Asks one gateway for `query`.
pub(super) async fn ask_local(
    mut api: Api,
    query: Query,
    asked_ms: u64,
) -> Result<Response<ReadLocalResponse>, Status> {
    let request = |query| ReadLocalRequest { query: Some(query), asked_ms };
    let Query::KvScan(scan) = query else { return api.read_local(request(query)).await };
    let mut answer = api.read_local(request(Query::KvScan(scan.clone()))).await;
    for earlier in earlier_queries(&scan) {
        if answer.as_ref().is_err_and(|status| status.code() == Code::InvalidArgument) {
            let found = api.read_local(request(earlier)).await;
            answer = found.map(|found| found.map(|page| with_cursor(page, &scan)));
        }
    }
    answer
}

/// The queries that can stand in for `scan`, the newer one first.
fn earlier_queries(scan: &KvScan) -> Vec<Query> {
    let (prefix, after) = (scan.prefix.clone(), scan.after.clone().unwrap_or_default());
    // These queries cannot begin after the empty key, so leave room for getting it again.
    let limit = if scan.limit == 1 { 2 } else { scan.limit };
    let keys = scan.without_values.then(|| KvKeys { prefix: prefix.clone(), after: after.clone(), limit });
    keys.map(Query::KvKeys).into_iter().chain([Query::KvList(KvList { prefix, after, limit })]).collect()
}

/// Turns the answer to an earlier query into an answer to `scan`.
fn with_cursor(mut page: ReadLocalResponse, scan: &KvScan) -> ReadLocalResponse {
    page.entries.retain(|entry| scan.after.is_none() || !entry.key.is_empty());
    if scan.limit == 1 && page.entries.len() > 1 {
        page.entries.truncate(1);
        page.more = Some(true);
    }
    let last = page.entries.last().filter(|_| page.more != Some(false));
    (page.more, page.next) = (Some(last.is_some()), last.map(|last| last.key.clone()).unwrap_or_default());
    page
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_api::v1::KvEntry;

    #[test]
    fn an_earlier_node_lists_each_key_once_even_the_empty_one() {
        let keys = [&b""[..], b"a", b"b"];
        for limit in 1..5 {
            let (mut scan, mut found) = (KvScan { limit, ..KvScan::default() }, Vec::new());
            loop {
                let [Query::KvList(asked)] = &earlier_queries(&scan)[..] else { panic!("another query") };
                let rest = keys.iter().filter(|key| asked.after.is_empty() || **key > &asked.after[..]);
                let entry = |key: &&[u8]| KvEntry { key: key.to_vec(), ..KvEntry::default() };
                let entries = rest.take(asked.limit as usize).map(entry).collect();
                let page = with_cursor(ReadLocalResponse { entries, ..ReadLocalResponse::default() }, &scan);
                assert!(page.entries.len() <= limit as usize && found.len() <= keys.len());
                found.extend(page.entries.into_iter().map(|entry| entry.key));
                if page.more == Some(false) {
                    break;
                }
                scan.after = Some(page.next);
            }
            assert_eq!(found, keys);
        }
    }
}

//! Reads one block together with its proof: its own certificate, or the headers that lead to the
//! certificate of a later block (M8).

use super::block::{VerifiedBlock, certificate_of};
use crate::error::ClientError;
use crate::gateways::{Api, Pool};
use futures_util::future::BoxFuture;
use quorate_api::{header_from, v1};
use quorate_crypto::last_linked;
use quorate_types::{BlockCertificate, Header, ReplicaId};
use std::time::{Duration, Instant};
use tonic::{Response, Status};

/// How long a new block may take to get a certificate, and the pause between two looks.
const CERTIFICATE_WAIT: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// How many headers the client asks for at once.
const HEADERS: u32 = 64;

/// What one gateway has sent to prove a block.
pub(super) struct Offer {
    block: v1::Block,
    /// The headers from the block's own to the first certified one. Empty if the block came with its
    /// certificate.
    chain: Vec<v1::CertifiedHeader>,
}

impl Offer {
    /// Asks for the block at `height`, or for the newest certified one if that is 0.
    pub(super) async fn ask(pool: &Pool, mut api: Api, mut height: u64) -> Result<Response<Self>, Status> {
        let most_links = pool.root().genesis().parameters.most_links();
        loop {
            let block =
                api.get_block(v1::GetBlockRequest { height, without_outputs: false }).await?.into_inner();
            let (Some(header), None) = (&block.header, &block.certificate) else {
                return Ok(Response::new(Self { block, chain: Vec::new() }));
            };
            let (found, start) = (if height == 0 { header.height } else { height }, Instant::now());
            while start.elapsed() < CERTIFICATE_WAIT {
                if let Some(chain) = chain_from(&mut api, found, most_links).await? {
                    return Ok(Response::new(Self { block, chain }));
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
            if height == 0 {
                height = api.get_status(v1::GetStatusRequest {}).await?.into_inner().certified;
            }
            if height == 0 || height >= found {
                return Err(Status::failed_precondition(format!("it has no certificate for block {found}")));
            }
        }
    }

    /// The header that the certificate is for.
    pub(super) fn certified(&self) -> Option<&v1::Header> {
        self.chain.last().map_or(&self.block.header, |last| &last.header).as_ref()
    }

    /// Checks the proof. `height` is the one that was asked for.
    pub(super) fn check(self, pool: &Pool, height: u64) -> Result<VerifiedBlock, String> {
        let mut block = VerifiedBlock::from_wire(pool, self.block, height)?;
        if block.certificate.is_some() {
            return Ok(block);
        }
        let certificate = certificate_after(pool, &block.header, &self.chain)?;
        block.certificate = (self.chain.len() == 1).then_some(certificate);
        Ok(block)
    }
}

/// Checks that `chain`, which begins with `header`, leads to a valid certificate.
fn certificate_after(
    pool: &Pool,
    header: &Header,
    chain: &[v1::CertifiedHeader],
) -> Result<(BlockCertificate, Vec<ReplicaId>), String> {
    let certificate = chain.last().and_then(|last| last.certificate.as_ref());
    let certificate = certificate.ok_or("it sends headers without certificates")?;
    let decoded = |link: &v1::CertifiedHeader| header_from(link.header.as_ref()?).ok();
    let links: Option<Vec<Header>> = chain.iter().skip(1).map(decoded).collect();
    let links = links.filter(|links| last_linked(header, links).is_some());
    let links = links.ok_or("its headers do not lead from the block to a certificate")?;
    certificate_of(pool, links.last().unwrap_or(header), certificate)
}

/// The headers from `height` to the first certified one, or more than `most_links` without one.
/// `None` if the gateway has no such certificate yet.
async fn chain_from(
    api: &mut Api,
    height: u64,
    most_links: u64,
) -> Result<Option<Vec<v1::CertifiedHeader>>, Status> {
    let mut chain = Vec::new();
    loop {
        let from_height = height.saturating_add(chain.len() as u64);
        let asked = v1::GetHeadersRequest { from_height, limit: HEADERS };
        let headers = api.get_headers(asked).await?.into_inner().headers;
        if headers.is_empty() {
            return Ok(None);
        }
        for link in headers {
            // A malformed header fails the check, so there is no need to collect more.
            let is_sound = link.header.as_ref().is_some_and(|header| header_from(header).is_ok());
            let is_last = !is_sound || link.certificate.is_some() || chain.len() as u64 >= most_links;
            chain.push(link);
            if is_last {
                return Ok(Some(chain));
            }
        }
    }
}

/// Reads the block at `height` from the first gateway that proves it. If `height` is 0, reads that
/// gateway's newest certified block.
pub(crate) fn read_block(pool: &Pool, height: u64) -> BoxFuture<'_, Result<VerifiedBlock, ClientError>> {
    Box::pin(async move {
        let (ask, check) = (|api| Offer::ask(pool, api, height), |offer: Offer| offer.check(pool, height));
        Ok(pool.first_valid(&pool.proven_delay, ask, Offer::certified, check).await?.1)
    })
}

/// Reads the header at `height`, for which a client needs no right to read the block.
pub(crate) fn read_header(pool: &Pool, height: u64) -> BoxFuture<'_, Result<Header, ClientError>> {
    struct Chain(Vec<v1::CertifiedHeader>);
    fn certified(chain: &Chain) -> Option<&v1::Header> {
        chain.0.last()?.header.as_ref()
    }
    Box::pin(async move {
        let most_links = pool.root().genesis().parameters.most_links();
        let ask = |mut api: Api| async move {
            let chain = chain_from(&mut api, height, most_links).await?.map(Chain).map(Response::new);
            chain.ok_or_else(|| {
                Status::failed_precondition(format!("it has no certificate for block {height}"))
            })
        };
        let check = |Chain(chain): Chain| {
            let header = chain.first().and_then(|first| header_from(first.header.as_ref()?).ok());
            let header =
                header.filter(|its| its.height.get() == height && its.ledger == pool.root().ledger());
            let header = header.ok_or("it is not the requested header")?;
            certificate_after(pool, &header, &chain).map(|_| header)
        };
        Ok(pool.first_valid(&pool.proven_delay, ask, certified, check).await?.1)
    })
}

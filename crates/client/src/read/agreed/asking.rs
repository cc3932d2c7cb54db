//! Puts one question to all members, until f + 1 of them have signed the same answer.

use super::NoAgreement;
use crate::client::Client;
use crate::error::{ClientError, Error};
use crate::failures::Failures;
use crate::gateways::{Api, Gateway, Header, Limit, Pool, READ_TIMEOUT};
use crate::read::sources::{Lack, forged, verdict};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use prost::Message;
use quorate_api::v1;
use quorate_api::v1::question::What;
use quorate_crypto::sha256;
use quorate_proof::{Agreement, Nonce, SignedAnswer};
use quorate_types::{Epoch, ReplicaId, Seq, Signature};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use tonic::Code;

/// The first and the longest pause before members that have answered are asked again.
const FIRST_PAUSE: Duration = Duration::from_millis(25);
const LONGEST_PAUSE: Duration = Duration::from_millis(400);
const MAX_ANSWER_BYTES: usize = 4 << 20;

/// Why a gateway has given no answer that counts.
enum Problem {
    /// Asking it again may help.
    Passing(ClientError),
    Lasting(ClientError),
}

/// Returns the agreed answer to `what` from block `height` or a later one, and whether it is known to come
/// from exactly that block.
pub(super) async fn agree(client: &Client, what: What, height: u64) -> Result<(v1::Answer, bool), Error> {
    let token = if matches!(what, What::Call(_)) { Some(client.own_token().await?) } else { None };
    let mut nonce = Nonce::default();
    getrandom::fill(&mut nonce).expect("the operating system must have random bytes");
    let question = v1::Question { nonce: nonce.to_vec(), what: Some(what) }.encode_to_vec();
    let mut agreement = Agreement::new(sha256(&question), Seq::new(height));
    let (pool, request) = (&client.pool, v1::ReadSignedRequest { question, at_least: height });
    let (mut asked, mut busy, mut problems) = (FuturesUnordered::new(), BTreeSet::new(), BTreeMap::new());
    let (deadline, mut pause) = (client.deadline(), FIRST_PAUSE);
    'rounds: while Instant::now() < deadline {
        let usable = |problems: &BTreeMap<String, Problem>| {
            let is_usable = |one: &&Gateway| !matches!(problems.get(&one.url), Some(Problem::Lasting(_)));
            Vec::from_iter(pool.signers().iter().filter(is_usable).cloned())
        };
        // A slow answer is never given up, and delays no other member.
        for gateway in usable(&problems).into_iter().filter(|one| busy.insert(one.url.clone())) {
            let (request, token) = (&request, token.as_ref());
            asked.push(async move { (ask(pool, &gateway, request, token).await, gateway) });
        }
        let mut end = deadline;
        loop {
            let (usable, needed) = (usable(&problems).len(), pool.weak_quorum());
            if usable < needed {
                break 'rounds;
            }
            if usable.saturating_sub(busy.len()) >= needed || asked.is_empty() {
                end = end.min(Instant::now() + pause);
            }
            let Ok(Some((answer, gateway))) = timeout_at(end, asked.next()).await else { break };
            busy.remove(&gateway.url);
            match answer.and_then(|answer| count(pool, &gateway, &mut agreement, &answer)) {
                Ok(Some(agreed)) => return Ok(agreed),
                Ok(None) => drop(problems.remove(&gateway.url)),
                Err(problem) => drop(problems.insert(gateway.url, problem)),
            }
        }
        tokio::time::sleep_until(end).await;
        pause = LONGEST_PAUSE.min(2 * pause);
    }
    Err(failure(pool, agreement.members(), problems.into_values()))
}

async fn ask(
    pool: &Pool,
    gateway: &Gateway,
    request: &v1::ReadSignedRequest,
    token: Option<&Header>,
) -> Result<v1::SignedAnswer, Problem> {
    let send = |api: Api| {
        let mut request = tonic::Request::new(request.clone());
        if let Some(token) = token {
            request.metadata_mut().insert("authorization", token.clone());
        }
        async move { api.max_decoding_message_size(MAX_ANSWER_BYTES).read_signed(request).await }
    };
    let answer = gateway.ask(Limit::Stall(READ_TIMEOUT), send).await.map_err(|error| match error.code {
        Code::Unimplemented | Code::Unauthenticated | Code::NotFound | Code::InvalidArgument => {
            Problem::Lasting(ClientError::of_gateway(&gateway.url, error))
        }
        _ => Problem::Passing(ClientError::Unreachable(Failures::of(&gateway.url, error))),
    })?;
    pool.trust.learn(&mut gateway.api(), answer.epoch).await;
    Ok(answer)
}

/// Adds `answer` to `agreement`. Returns what [`agree`] returns, if it was the last one needed.
fn count(
    pool: &Pool,
    gateway: &Gateway,
    agreement: &mut Agreement,
    answer: &v1::SignedAnswer,
) -> Result<Option<(v1::Answer, bool)>, Problem> {
    let (trust, hash) = (pool.root(), sha256(&answer.answer));
    if answer.epoch != trust.members().epoch().get() {
        let why = format!("it is in epoch {}, not {}", answer.epoch, trust.members().epoch());
        return Err(Problem::Passing(ClientError::Unreachable(Failures::of(&gateway.url, why))));
    }
    let signed = || {
        Some(SignedAnswer {
            epoch: Epoch::new(answer.epoch),
            member: ReplicaId::new(answer.member.try_into().ok()?),
            height: Seq::new(answer.height),
            answer: hash,
            signature: Signature(answer.signature[..].try_into().ok()?),
        })
    };
    let lie = |why| Problem::Lasting(forged(gateway, why));
    if !signed().is_some_and(|signed| agreement.add(&trust, &signed)) {
        return Err(lie("no member has signed its answer for this question and a recent block"));
    }
    if !agreement.is_agreed(&trust, &hash) {
        return Ok(None);
    }
    let decoded = v1::Answer::decode(&answer.answer[..]).map_err(|_| lie("its answer is malformed"))?;
    Ok(Some((decoded, agreement.is_exact(&trust, &hash))))
}

/// The error to report, after `members` have signed answers.
fn failure(pool: &Pool, members: usize, problems: impl Iterator<Item = Problem>) -> Error {
    let needed = pool.weak_quorum();
    let errors = problems.map(|(Problem::Passing(error) | Problem::Lasting(error))| Lack::Failed(error));
    let problems = match verdict(pool, errors.collect()).into_error() {
        error if error.is_on_its_way() && members < needed => return error.into(),
        ClientError::Unreachable(problems) => problems,
        other if members >= needed => other.into(),
        other => return other.into(),
    };
    NoAgreement { needed, members, problems }.into()
}

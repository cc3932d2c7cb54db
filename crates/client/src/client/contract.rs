//! Calls, queries, reads and deploys one contract.

use super::{Client, deadline_after};
use crate::checks::{at_most, check_contract, invalid};
use crate::error::{ClientError, Error};
use crate::gateways::{Api, Header};
use crate::history::KeyHistory;
use crate::read::{AppKeys, Calls, Changes, Level, Pages};
use crate::submit::Outcome;
use quorate_api::v1;
use quorate_proof::Nonce;
use quorate_proof::changes::Selector;
use quorate_proof::page::{Call, Question};
use quorate_proof::statement::Statement;
use quorate_types::contracts::{self, ContractChange};
use quorate_types::roles::LedgerChange;
use quorate_types::{FailReason, PublicKey, StateKey};
use std::time::Duration;
use tokio::time::Instant;

/// The first and the longest pause before a busy call is signed again. No debt lasts longer than a second.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

impl Client {
    /// Returns a handle for the contract `name`, which need not exist yet.
    pub fn contract<'c>(&'c self, name: &'c str) -> Contract<'c> {
        Contract { client: self, name }
    }

    /// An access token of this client's key, if it has one. The token makes that key the sender of a query.
    async fn own_token(&self) -> Result<Option<Header>, ClientError> {
        self.own_tokens.set_clock_ahead(self.clock_ahead_ms());
        let Some(tokens) = &self.own_tokens.0 else { return Ok(None) };
        Ok(Some(tokens.header().await?))
    }
}

/// A handle for one contract. Payloads and outputs are bytes; the contract SDK makes them JSON.
///
/// ```no_run
/// # async fn example(client: quorate_client::Client) -> Result<(), quorate_client::Error> {
/// let tokens = client.contract("tokens");
/// tokens.call(r#"{"issue":{"amount":100}}"#).await?.committed()?;
/// let answer = tokens.query(r#"{"balance":{}}"#).await?;
/// assert_eq!((answer.failure, &answer.output[..]), (None, &b"100"[..]));
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Contract<'c> {
    client: &'c Client,
    name: &'c str,
}

/// What a call would do.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueryAnswer {
    /// The gateway.
    pub endpoint: String,
    /// The block whose state the call has seen.
    pub height: u64,
    /// Why the call would fail. `None` if it would commit.
    pub failure: Option<FailReason>,
    /// The output, or the text of the failure.
    pub output: Vec<u8>,
    /// The fuel that the call has used. Only [`Contract::query_local`] tells it.
    pub fuel: Option<u64>,
}

impl QueryAnswer {
    /// What is only a gateway's word: nothing, or `*` for an answer of [`Contract::query_local`].
    pub fn unproven(&self) -> &'static [&'static str] {
        if self.fuel.is_some() { &["*"] } else { &[] }
    }
}

impl Contract<'_> {
    /// Sends `payload` in a transaction. While a receipt proves that the call was
    /// [busy](crate::ProvenOutcome::is_busy), signs it again after a pause, until the client's timeout.
    /// So the call takes effect at most once.
    ///
    /// # Errors
    /// Like [`Client::execute`]. Also if no contract can have this name or get this payload.
    pub async fn call(&self, payload: impl AsRef<[u8]>) -> Result<Outcome, ClientError> {
        self.check(payload.as_ref())?;
        let (deadline, mut pause) = (deadline_after(self.client.timeout), FIRST_PAUSE);
        loop {
            let begun = Instant::now();
            let hasty = self.client.with_timeout(deadline.saturating_duration_since(begun));
            let outcome = hasty.execute_payload(self.name, payload.as_ref()).await?;
            // A known failure is more useful than a last attempt whose outcome stays unknown.
            let has_time = Instant::now() + 2 * (pause + begun.elapsed()) < deadline;
            if !has_time || !matches!(&outcome, Outcome::Failed(done) if done.is_busy()) {
                return Ok(outcome);
            }
            tokio::time::sleep(pause).await;
            pause = LONGEST_PAUSE.min(2 * pause);
        }
    }

    /// Runs `payload` with this client as its sender, and discards the writes. The call sees every write that was
    /// acknowledged before, and f + 1 members sign the answer. Without a key, the sender is 32 zeros.
    ///
    /// On a private ledger, the client needs the right to call the contract, or to read all its keys.
    ///
    /// # Errors
    /// [`ClientError::NotFound`] if the ledger has no such contract. Otherwise like [`crate::Pager::next`].
    pub async fn query(&self, payload: impl AsRef<[u8]>) -> Result<QueryAnswer, ClientError> {
        self.signed_query(Level::Current, payload.as_ref()).await
    }

    /// Like [`Contract::query`], but any state from block `height` on will do. This saves two rounds of requests.
    ///
    /// # Errors
    /// Like [`Contract::query`].
    pub async fn query_since(
        &self,
        height: u64,
        payload: impl AsRef<[u8]>,
    ) -> Result<QueryAnswer, ClientError> {
        self.signed_query(Level::Since(height), payload.as_ref()).await
    }

    /// Like [`Contract::query`], but a quorum signs the answer. Others can verify the statement with the genesis.
    ///
    /// # Errors
    /// Like [`Contract::query`].
    pub async fn query_for_file(
        &self,
        payload: impl AsRef<[u8]>,
    ) -> Result<(QueryAnswer, Statement), ClientError> {
        let mut pages = self.query_pages(Level::Current, payload.as_ref()).await?;
        (pages.saves, pages.for_file) = (true, true);
        Ok((self.answer(&mut pages).await?, self.client.statement(vec![pages.whole().await?], false)))
    }

    async fn signed_query(&self, level: Level, payload: &[u8]) -> Result<QueryAnswer, ClientError> {
        self.answer(&mut self.query_pages(level, payload).await?).await
    }

    async fn query_pages(&self, level: Level, payload: &[u8]) -> Result<Pages, ClientError> {
        self.check(payload)?;
        let mut nonce = Nonce::default();
        getrandom::fill(&mut nonce).expect("the operating system must have random bytes");
        let sender = self.client.key.as_ref().map_or(PublicKey([0; 32]), |key| key.public_key());
        let call = Call { nonce, sender, contract: self.name.to_owned(), payload: payload.to_vec() };
        let mut pages = Pages::new(self.client.clone(), vec![Question::Call(call)], level);
        pages.token = self.client.own_token().await?;
        Ok(pages)
    }

    async fn answer(&self, pages: &mut Pages) -> Result<QueryAnswer, ClientError> {
        let rows = pages.next().await?.map(|(_, page)| page.rows).unwrap_or_default();
        let (endpoint, anchor) = pages.source().cloned().expect("a page must come with its block");
        let (&reason, output) = rows.split_first().unwrap_or((&Call::NO_CONTRACT, &[]));
        if reason == Call::NO_CONTRACT {
            return Err(ClientError::NotFound(format!("the ledger has no contract {}", self.name).into()));
        }
        let failure = Call::failure(reason);
        Ok(QueryAnswer {
            endpoint,
            height: anchor.height.get(),
            failure,
            output: output.to_vec(),
            fuel: None,
        })
    }

    /// Like [`Contract::query_since`], but one gateway answers alone, and also tells the fuel. That needs no other
    /// member, but **the answer may be false**.
    ///
    /// # Errors
    /// If the ledger has no such contract, or no gateway answers.
    pub async fn query_local(
        &self,
        height: u64,
        payload: impl AsRef<[u8]>,
    ) -> Result<QueryAnswer, ClientError> {
        let (client, pool, payload) = (self.client, &self.client.pool, payload.as_ref());
        self.check(payload)?;
        let token = client.own_token().await?;
        let ask = |mut api: Api| {
            let asked = v1::QueryContractRequest {
                name: self.name.to_owned(),
                payload: payload.to_vec(),
                at_least: height,
            };
            let mut request = tonic::Request::new(asked);
            if let Some(token) = &token {
                request.metadata_mut().insert("authorization", token.clone());
            }
            async move { api.query_contract(request).await }
        };
        let check = |answer: v1::ContractAnswer| match u8::try_from(answer.reason)
            .ok()
            .and_then(FailReason::from_code)
        {
            None if answer.reason != 0 => Err("its reason of failure is unknown".to_owned()),
            _ if answer.height < height => Err("it is from an older block than was asked for".to_owned()),
            failure => Ok((failure, answer)),
        };
        let (endpoint, (failure, v1::ContractAnswer { height, output, fuel, .. })) =
            client.in_time(pool.first_valid(&pool.query_delay, ask, |_| None, check)).await?;
        Ok(QueryAnswer { endpoint, height, failure, output, fuel: Some(fuel) })
    }

    /// Reads the value of one of the contract's keys; `None` if the key is absent. The read is linearizable
    /// and proven, and works while the contract is paused. For the proof itself, or to accept an older
    /// block, pass [`StateKey::Of`] to [`Client::read_current`] or [`Client::read_proven`].
    ///
    /// # Errors
    /// Like [`Client::read_current`]. Also if no contract can have this name.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>, ClientError> {
        check_contract(self.name)?;
        let read = self.client.read_current(&[StateKey::Of(self.name, key.as_ref())]).await?;
        Ok(read.leaf(0).map(<[u8]>::to_vec))
    }

    /// Lists the contract's keys that start with `prefix`, in order, with their values. The list works
    /// while the contract is paused.
    ///
    /// ```no_run
    /// # async fn example(client: quorate_client::Client) -> Result<(), quorate_client::Error> {
    /// for entry in client.contract("tokens").keys("balance/").all().await?.entries {
    ///     println!("{}", entry.key.escape_ascii());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn keys(&self, prefix: impl Into<Vec<u8>>) -> AppKeys {
        AppKeys::of_application(self.client, self.name, check_contract, prefix.into())
    }

    /// Streams the contract's committed calls, beginning with the block at height `from`. It shows only
    /// the transactions that name this contract, and no messages from other contracts.
    ///
    /// On a private ledger, the key needs the right to read all keys of the contract. The right to call is not enough.
    pub fn watch(&self, from: u64) -> Calls {
        Calls::new(self.client.watch_of(
            (self.name, check_contract),
            || Selector::calls(self.name, false),
            from,
        ))
    }

    /// Streams every write to the contract's keys that start with `prefix`, as [`crate::Kv::watch`] does. That includes
    /// the writes for messages from other contracts.
    pub fn watch_keys(&self, prefix: impl AsRef<[u8]>, from: u64) -> Changes {
        let selector = || Selector::prefix(StateKey::Of(self.name, prefix.as_ref()));
        self.client.watch_of((self.name, check_contract), selector, from).into()
    }

    /// Returns the writes to one of the contract's keys, as [`crate::Kv::history`] does. Members know those since their
    /// upgrade to release 0.5.
    pub fn history(&self, key: impl Into<Vec<u8>>) -> KeyHistory {
        self.client.app_history(self.name, key)
    }

    /// Uploads the module `wasm`, and proposes it as this contract, or as its upgrade. The changes `with`
    /// follow in the same proposal, so that no call comes before the first roles. The client must sign as
    /// an operator. The outcome is that of [`crate::Access::propose`].
    ///
    /// Only the last approval checks the module: see [`crate::ProvenOutcome::refusal`].
    /// `quorate_sandbox::check` does so beforehand, and names the cause.
    ///
    /// # Errors
    /// Like [`crate::Access::upload`].
    pub async fn deploy(&self, wasm: &[u8], with: Vec<LedgerChange>) -> Result<Outcome, Error> {
        self.check(&[])?;
        let access = self.client.access();
        let replaces = access.contract(self.name).await?.map(|record| record.module.hash);
        let change = ContractChange::Deploy {
            name: self.name.to_owned(),
            module: access.upload(wasm).await?,
            replaces,
        };
        Ok(access.propose([change.into()].into_iter().chain(with).collect()).await?)
    }

    fn check(&self, payload: &[u8]) -> Result<(), ClientError> {
        check_contract(self.name)?;
        if !contracts::is_payload(payload) {
            return Err(invalid("the payload", "it must not begin with a zero byte".to_owned()));
        }
        at_most("the payload", payload.len(), self.client.room_after(self.name, Vec::new()))
    }
}

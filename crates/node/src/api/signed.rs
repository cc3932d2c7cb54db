//! Answers `ReadSigned`: pages of lists and queries of contracts, signed with the transport key.
//!
//! The client compares the answers of several members byte for byte. So an answer holds only what follows
//! from the question and the state.

// Until 0.6: only the SDKs of release 0.4 make this call.

use crate::api::access_log;
use crate::api::auth::{Need, Reader};
use crate::api::contracts::BLOCK_WAIT;
use crate::api::errors::{Reason, refuse};
use crate::api::lists::apps::{app_page, check_scan};
use crate::api::lists::{add_leases, list_text};
use crate::api::reads::{add_topics, kv_entry, max_entries, query_text};
use crate::api::service::Service;
use prost::Message;
use quorate_api::v1;
use quorate_api::v1::question::{Call, What};
use quorate_api::v1::read_list_request::List;
use quorate_api::v1::read_local_request::{KvScan, Query, TopicRead};
use quorate_crypto::{Signer, sha256};
use quorate_ledger::Snapshot;
use quorate_types::layout::Writer;
use quorate_types::{Digest, Seq};
use std::io;
use tonic::Status;

/// A page ends once its values total this many bytes. The client gets it from every member.
const PAGE_BYTES: usize = 256 << 10;

impl Service {
    pub(crate) async fn read_signed(
        &self,
        reader: &Reader,
        v1::ReadSignedRequest { question, at_least }: v1::ReadSignedRequest,
    ) -> Result<v1::SignedAnswer, Status> {
        let what = v1::Question::decode(&question[..]).ok().and_then(|question| question.what);
        let what = what.ok_or_else(|| refuse(Reason::BadRequest, "this node does not know the question"))?;
        let question = sha256(&question);
        if self.shared.is_standby() {
            return Err(refuse(Reason::NotVoting, "the answers of a standby do not count: ask the primary"));
        }
        let list = match what {
            What::Call(call) => return self.signed_call(reader, call, question, at_least).await,
            What::TopicEntries(read) => {
                let query = Query::TopicRead(read.clone());
                reader.needs(Need::of_query(&query))?;
                access_log::reads(|| query_text(&query));
                return self
                    .signed_page(question, at_least, move |own, state| own.entries(state, &read))
                    .await;
            }
            What::Keys(scan) => List::Keys(scan),
            What::Topics(page) => List::Topics(page),
            What::Leases(scan) => List::Leases(scan),
            What::App(scan) => check_scan(&scan).map(|()| List::App(scan))?,
        };
        reader.needs([Need::of_list(&list)])?;
        access_log::reads(|| list_text(&list));
        self.signed_page(question, at_least, move |own, state| own.or_stop(page(state, &list))).await
    }

    /// The page is read last, so that no waiting call holds one.
    async fn signed_page(
        &self,
        question: Digest,
        at_least: u64,
        read: impl FnOnce(&Self, &Snapshot) -> Result<v1::Answer, Status> + Send + 'static,
    ) -> Result<v1::SignedAnswer, Status> {
        self.reach((at_least, 0), BLOCK_WAIT).await?;
        let (state, _) = self.begin_read()?;
        self.settled(state.height).await?;
        self.slowly(move |own| Ok(own.sign(&question, state.height, &read(own, &state)?))).await
    }

    async fn signed_call(
        &self,
        reader: &Reader,
        Call { contract, payload, sender }: Call,
        question: Digest,
        at_least: u64,
    ) -> Result<v1::SignedAnswer, Status> {
        reader.needs([])?;
        if reader.key()?.0[..] != sender {
            return Err(refuse(Reason::BadRequest, "the call's sender must be the key of the access token"));
        }
        self.reach((at_least, 0), BLOCK_WAIT).await?;
        self.check_readable()?;
        let missing_at = {
            let state = self.shared.state.read();
            state.contract(&contract).is_none().then(|| state.height())
        };
        if let Some(height) = missing_at {
            self.settled(height).await?;
            return Ok(self.sign(&question, height, &v1::Answer { no_contract: true, ..Default::default() }));
        }
        let asked = v1::QueryContractRequest { name: contract, payload, at_least };
        let (v1::ContractAnswer { height, reason, output, .. }, place) =
            self.query_in_place(reader, asked).await?;
        let (height, answer) = (Seq::new(height), v1::Answer { reason, output, ..Default::default() });
        self.settled(height).await?;
        self.on_thread(place, move |own| Ok(own.sign(&question, height, &answer))).await
    }

    /// Waits until the block at `height` is certified. After that, no read returns an older state (X1).
    async fn settled(&self, height: Seq) -> Result<(), Status> {
        if height > Seq::ZERO {
            self.certified(height).await?;
        }
        Ok(())
    }

    fn entries(&self, state: &Snapshot, read: &TopicRead) -> Result<v1::Answer, Status> {
        let length = self.or_stop(state.topic(&read.topic))?.map_or(0, |leaf| leaf.length);
        let most = (max_entries(read.limit), PAGE_BYTES);
        let topic_entries = self.topic_entries(read, most, (length, state.height))?;
        let more = read.from.saturating_add(topic_entries.len() as u64) < length;
        if more && topic_entries.is_empty() {
            return Err(refuse(
                Reason::TooOld,
                format!("this replica has not indexed entry {} yet", read.from),
            ));
        }
        Ok(v1::Answer { topic_entries, more, ..Default::default() })
    }

    fn sign(&self, question: &Digest, height: Seq, answer: &v1::Answer) -> v1::SignedAnswer {
        let (trust, answer) = (&self.shared.trust, answer.encode_to_vec());
        let epoch = trust.members().epoch();
        let mut bytes = Writer::tagged("quorate/answer/v1");
        bytes
            .fixed(&trust.ledger().0)
            .u64(epoch.get())
            .u64(height.get())
            .fixed(&question.0)
            .fixed(&sha256(&answer).0);
        v1::SignedAnswer {
            answer,
            member: self.shared.me.get().into(),
            epoch: epoch.get(),
            height: height.get(),
            signature: self.shared.transport.sign(&bytes.finish()).0.to_vec(),
        }
    }
}

fn page(state: &Snapshot, list: &List) -> io::Result<v1::Answer> {
    let (mut read, mut entries) = (v1::ReadLocalResponse::default(), Vec::new());
    let next = match list {
        List::Keys(KvScan { prefix, after, limit, without_values }) => {
            let (after, limit) = (after.as_deref(), max_entries(*limit));
            let found = match without_values {
                true => state.kv_scan(prefix, after, limit, false)?,
                false => state.short_kv_scan(prefix, after, limit, PAGE_BYTES)?,
            };
            entries.extend(found.entries.into_iter().map(kv_entry));
            found.next
        }
        List::App(scan) => {
            let most = (max_entries(scan.limit), PAGE_BYTES);
            let found = app_page(state, &scan.app, &scan.prefix, scan.after.as_deref(), most)?;
            let entry = |(key, value)| v1::KvEntry { key, value, ..Default::default() };
            entries.extend(found.entries.into_iter().map(entry));
            found.next
        }
        List::Leases(scan) => {
            add_leases(state, scan, &mut read)?;
            entries = read.entries;
            Some(read.next).filter(|_| read.more == Some(true))
        }
        List::Topics(topics) => {
            add_topics(state, topics, &mut read)?;
            read.topics.last().filter(|_| read.more == Some(true)).map(|last| last.topic.clone())
        }
        List::Expiring(_) => unreachable!("no question asks for this list"),
    };
    let (more, next) = (next.is_some(), next.unwrap_or_default());
    Ok(v1::Answer { entries, topics: read.topics, more, next, ..Default::default() })
}

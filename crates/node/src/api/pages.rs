//! Answers `ReadPages`: lists, queries and changes as of one block, with the signatures of f + 1 members (X8).

use crate::api::access_log;
use crate::api::auth::{Need, Reader};
use crate::api::budget::Call;
use crate::api::contracts::BLOCK_WAIT;
use crate::api::errors::{Reason, refuse};
use crate::api::reads::max_entries;
use crate::api::service::Service;
use crate::pipeline::pages::asking::{Ballot, Lack, Lacks, Read};
use crate::pipeline::pages::{self, PAGE_BYTES, anchor_of};
use futures_util::future::try_join_all;
use quorate_api::v1::read_local_request::TopicRead;
use quorate_api::{Cause, v1};
use quorate_codec::Caps;
use quorate_ledger::contracts::is_engine_failure;
use quorate_ledger::{KeptState, Snapshot};
use quorate_network::Network;
use quorate_proof::changes::{By, Changes, Event, Row};
use quorate_proof::page::{self, Anchor, Entries, Leaves, Page, Question};
use quorate_types::layout::Writer;
use quorate_types::{LedgerTime, PublicKey, ReplicaId, Seq, Signature, StateKey, TransactionId};
use serde_json::json;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::Status;

const MAX_QUESTIONS: usize = 8;
const MAX_PAGES: usize = 16;
/// gRPC libraries take no larger answer by default.
const ANSWER_BYTES: usize = 4 << 20;
/// Room for the keys of a question or of a page's last row, and for signatures.
const SPARE_BYTES: usize = 64 << 10;

/// Limits the memory of the pages that wait for their signatures.
pub(crate) struct Places {
    first_pages: Semaphore,
    /// An answer ends early if there is no such place.
    further_pages: Semaphore,
}

impl Default for Places {
    fn default() -> Self {
        Self { first_pages: Semaphore::new(64), further_pages: Semaphore::new(64) }
    }
}

/// A page, and the collection of its signatures unless the read is local.
type Made = (Anchor, Page, Option<Ballot>);

impl Service {
    pub(crate) async fn read_pages(
        &self,
        reader: &Reader,
        request: v1::PagesRequest,
    ) -> Result<v1::Pages, Status> {
        let largest = self.shared.trust.genesis().parameters.max_transaction_bytes as usize;
        // A question must fit into a frame for the peers.
        let most = Caps::new(self.shared.trust.members(), &self.shared.trust.genesis().parameters).frame - 64;
        let decode = |bytes: &Vec<u8>| Question::from_bytes(bytes).ok().filter(|_| bytes.len() <= most);
        let questions: Option<Vec<_>> = request.questions.iter().map(decode).collect();
        let questions = questions.filter(|questions| (1..=MAX_QUESTIONS).contains(&questions.len()));
        let bad = |why| refuse(Reason::BadRequest, why);
        let questions =
            questions.ok_or_else(|| bad("a request has 1 to 8 questions that this node knows"))?;
        match (&questions[..], request.anchor) {
            ([Question::Call(call)], None) => return self.call_page(reader, call.clone(), &request).await,
            ([Question::Entries(asked)], _) => {
                return self.entries_page(reader, asked.clone(), &request).await;
            }
            ([Question::Changes(asked)], _) => {
                return self.changes_page(reader, asked.clone(), &request).await;
            }
            _ => {}
        }
        let of_list = |question| if let Question::Leaves(list) = question { Some(list) } else { None };
        let lists: Option<Vec<_>> = questions.into_iter().map(of_list).collect();
        // An old state would give a query the rights of that time.
        let lists =
            lists.ok_or_else(|| bad("only lists of leaves may share a request, and a call has no anchor"))?;
        let room = ANSWER_BYTES.saturating_sub(largest + PAGE_BYTES + SPARE_BYTES);
        self.list_pages(reader, lists, &request, room).await
    }

    /// Reads the `lists` in turn, and begins no further page once the answer has `room` bytes.
    async fn list_pages(
        &self,
        reader: &Reader,
        lists: Vec<Leaves>,
        request: &v1::PagesRequest,
        room: usize,
    ) -> Result<v1::Pages, Status> {
        access_log::reads(|| access_log::prefixes(lists.iter().map(|list| &list.prefix[..])));
        reader.needs(lists.iter().map(|list| Need::of(list.prefix.clone(), list.is_exact)))?;
        let mut held = vec![self.first_place(request).await?];
        let mut read = self.begin_pages(request).await?;
        let (mut open, mut made, mut bytes) =
            (VecDeque::from_iter(lists.into_iter().map(Question::Leaves)), Vec::new(), 0);
        while let Some(question) = open.pop_front() {
            let make = self.page_maker(&read, question.clone(), request);
            let (anchor, page, ballot) = self.slowly(make).await?;
            question.after(&page).into_iter().for_each(|next| open.push_front(next));
            bytes += page.rows.len() + page.next.len();
            made.push((anchor, page, ballot));
            match self.reading.places.further_pages.try_acquire() {
                Ok(place) if bytes < room && made.len() < MAX_PAGES => held.push(place),
                _ => break,
            }
        }
        read.goes_on = !open.is_empty() || made.last().is_some_and(|(_, page, _)| !page.next.is_empty());
        self.signed(made, request).await
    }

    /// Waits for the requested block, and then for a place.
    async fn first_place(&self, request: &v1::PagesRequest) -> Result<SemaphorePermit<'_>, Status> {
        self.reach((request.at_least.max(request.anchor.unwrap_or(0)), 0), BLOCK_WAIT).await?;
        Ok(self.page_place().await)
    }

    /// A list needs a place before it holds a state, since a node has only so many holds.
    pub(crate) async fn page_place(&self) -> SemaphorePermit<'_> {
        let call = Call::current();
        let _in_line = call.first_for_a_place().await;
        self.reading.places.first_pages.acquire().await.expect("nothing may close the semaphore")
    }

    async fn entries_page(
        &self,
        reader: &Reader,
        asked: Entries,
        request: &v1::PagesRequest,
    ) -> Result<v1::Pages, Status> {
        access_log::reads(|| json!({ "topic": access_log::text(&asked.topic) }));
        reader.needs([Need::key(StateKey::Topic(&asked.topic))])?;
        let _place = self.first_place(request).await?;
        let read = self.begin_pages(request).await?;
        // The index lists a block's entries only shortly after the state counts them.
        self.wait_for_certificate(read.anchor).await?;
        let made = self.slowly(self.page_maker(&read, Question::Entries(asked), request)).await?;
        self.signed(vec![made], request).await
    }

    async fn changes_page(
        &self,
        reader: &Reader,
        asked: Changes,
        request: &v1::PagesRequest,
    ) -> Result<v1::Pages, Status> {
        self.admit_changes(reader, &asked)?;
        let wanted = request.anchor.unwrap_or(request.at_least);
        self.reach((wanted, 0), BLOCK_WAIT).await?;
        self.wait_for_certificate(Seq::new(wanted)).await?;
        if request.anchor.is_none() {
            self.wait_for_changes(&asked, request.wait_ms).await;
        }
        let _place = self.page_place().await;
        self.check_readable()?;
        let read =
            Read::stateless(&self.shared, request.anchor.map_or_else(|| self.newest_certified(), Seq::new));
        let read = self.with_signers(read, true, request).await?;
        let made = self.slowly(self.page_maker(&read, Question::Changes(asked), request)).await?;
        self.signed(vec![made], request).await
    }

    async fn wait_for_certificate(&self, height: Seq) -> Result<(), Status> {
        let late = || refuse(Reason::NotCertified, format!("no quorum has signed block {height} yet"));
        self.within(BLOCK_WAIT, self.shared.until_certified(height)).await.ok_or_else(late)
    }

    async fn call_page(
        &self,
        reader: &Reader,
        call: page::Call,
        request: &v1::PagesRequest,
    ) -> Result<v1::Pages, Status> {
        reader.needs([])?;
        let place = self.query_place(reader, Some(call.sender), &call.contract, &call.payload)?;
        self.reach((request.at_least, 0), BLOCK_WAIT).await?;
        let read = self.begin_pages(request).await?;
        // The ledger may have turned private meanwhile.
        self.querying_key(reader, Some(call.sender))?;
        let make = self.page_maker(&read, Question::Call(call), request);
        let made = self.on_thread(place.turn().await, make).await?;
        self.signed(vec![made], request).await
    }

    async fn begin_pages(&self, request: &v1::PagesRequest) -> Result<Read, Status> {
        self.check_readable()?;
        let anchor = request.anchor.map(Seq::new);
        self.with_signers(Read::local(&self.shared, anchor), anchor.is_some(), request).await
    }

    fn signers(&self, request: &v1::PagesRequest) -> usize {
        let quorums = self.shared.trust.members().quorums();
        if request.for_file { quorums.strong() } else { quorums.weak() }
    }

    async fn with_signers(
        &self,
        read: Read,
        is_fixed: bool,
        request: &v1::PagesRequest,
    ) -> Result<Read, Status> {
        if request.local {
            return Ok(read);
        }
        read.signed_by(self.signers(request), is_fixed).await.map_err(|lacks| self.unsigned(&lacks, request))
    }

    /// Returns the work of making one page, which must run on a thread of its own.
    fn page_maker(
        &self,
        read: &Read,
        question: Question,
        request: &v1::PagesRequest,
    ) -> impl FnOnce(&Self) -> Result<Made, Status> + Send + use<> {
        let (height, mut ballot) = (read.anchor, (!request.local).then(|| read.ballot(question.to_bytes())));
        move |service| {
            let now = LedgerTime(service.shared.clock.now_ms());
            ballot.iter_mut().for_each(|ballot| ballot.open(now));
            let (anchor, page) = service.answer(height, &question, now)?;
            ballot.iter_mut().for_each(|ballot| ballot.sign(&anchor, &page));
            Ok((anchor, page, ballot))
        }
    }

    fn answer(&self, anchor: Seq, question: &Question, now: LedgerTime) -> Result<(Anchor, Page), Status> {
        let from_state = |read: &dyn Fn(&KeptState) -> Result<Page, Status>| {
            let state = self.kept_state(anchor)?;
            Ok((anchor_of(&state), read(&state)?))
        };
        match question {
            Question::Leaves(asked) => {
                from_state(&|state| self.read_from(anchor, pages::leaves(&state.snapshot, asked)))
            }
            Question::Call(call) => {
                from_state(&|state| self.read_from(anchor, pages::call(state, call, now)))
            }
            Question::Entries(asked) => from_state(&|state| self.entries_at(&state.snapshot, asked)),
            Question::Changes(asked) => self.changes_at(anchor, asked),
        }
    }

    fn entries_at(&self, state: &Snapshot, Entries { topic, from, limit }: &Entries) -> Result<Page, Status> {
        let length = self.read_from(state.height, state.topic(topic))?.map_or(0, |leaf| leaf.length);
        let read = TopicRead { topic: topic.clone(), from: *from, limit: *limit };
        let entries =
            self.placed_entries(&read, (max_entries(*limit), PAGE_BYTES), (length, state.height))?;
        let (mut rows, next) = (Writer::untagged(), from.saturating_add(entries.len() as u64));
        if entries.is_empty() && next < length {
            return Err(refuse(Reason::TooOld, format!("this replica has not indexed entry {from} yet")));
        }
        let (key, mut last) = (StateKey::Topic(topic).to_bytes(), (0, LedgerTime(0)));
        for (v1::TopicEntry { index, entry, txid, height, sender }, position) in entries {
            if position.is_some() && last.0 != height {
                last = (height, self.anchor_at(Seq::new(height))?.time);
            }
            let (id, sender) = (
                TransactionId(txid.try_into().unwrap_or_default()),
                PublicKey(sender.try_into().unwrap_or_default()),
            );
            let by = Some(By { index: position.unwrap_or(0), id, sender });
            Row { key: key.clone(), height, time: last.1, by, event: Event::Appended { index, entry } }
                .write(&mut rows);
        }
        Ok(Page {
            rows: rows.finish(),
            next: if next < length { next.to_be_bytes().into() } else { Vec::new() },
        })
    }

    /// Starts the task that signs pages for other gateways.
    pub(crate) fn sign_for_peers(&self, network: Network) {
        let service = self.clone();
        let answer: pages::Answer =
            Arc::new(move |anchor, question, now| service.answer(anchor, question, now));
        tokio::spawn(pages::run(self.shared.clone(), network, answer));
    }

    /// The state after the block at `height`, if this node still has it.
    pub(crate) fn kept_state(&self, height: Seq) -> Result<KeptState, Status> {
        self.shared.pages.kept.get(&self.shared.state, height).ok_or_else(|| state_gone(height.get()))
    }

    /// Unwraps the result of reading the state at `height`. An error in an old state must not stop the node. If the
    /// disk is broken, reading the newest state will show that.
    pub(crate) fn read_from<T>(&self, height: Seq, result: io::Result<T>) -> Result<T, Status> {
        match result {
            Err(error) if is_engine_failure(&error) => Err(refuse(Reason::EngineFailed, error.to_string())),
            Err(_) if height < self.shared.state.read().height() => Err(state_gone(height.get())),
            result => self.or_stop(result),
        }
    }

    /// Collects the signatures. This node's own leave it only once the anchor is certified, since no later read
    /// returns an older state than that (X1).
    async fn signed(&self, made: Vec<Made>, request: &v1::PagesRequest) -> Result<v1::Pages, Status> {
        let Anchor { height, time, header_hash } = made[0].0;
        let vote = |(member, signature): (ReplicaId, Signature)| v1::Vote {
            member: member.get().into(),
            signature: signature.0.to_vec(),
        };
        let signed = |(_, Page { rows, next }, ballot): Made| async move {
            let votes = if let Some(ballot) = ballot { ballot.votes().await? } else { Vec::new() };
            Ok(v1::Page { rows, next, votes: votes.into_iter().map(vote).collect() })
        };
        if !request.local {
            self.wait_for_certificate(height).await?;
        }
        let pages = try_join_all(made.into_iter().map(signed))
            .await
            .map_err(|lacks| self.unsigned(&lacks, request))?;
        Ok(v1::Pages {
            height: height.get(),
            block_time_ms: time.0,
            header_hash: header_hash.0.to_vec(),
            epoch: self.shared.trust.members().epoch().get(),
            pages,
            silent_ms: self.shared.silence_ms(),
        })
    }

    fn unsigned(&self, lacks: &Lacks, request: &v1::PagesRequest) -> Status {
        let count = |lack| lacks.values().filter(|found| **found == lack).count();
        let is_of_changes = matches!(Question::from_bytes(&request.questions[0]), Ok(Question::Changes(_)));
        if let Some(anchor) = request.anchor.filter(|_| count(Lack::Gone) > 0 && !is_of_changes) {
            return state_gone(anchor);
        }
        let describe = |(peer, lack): (&ReplicaId, &Lack)| {
            let what = match lack {
                Lack::Away => "is not connected",
                Lack::Outdated => "runs release 0.4 and needs an upgrade",
                Lack::Silent => "does not answer",
                Lack::Gone if is_of_changes => "lacks the blocks or their journal",
                Lack::Gone => "no longer keeps the state",
                Lack::Unable => "is behind or busy",
                Lack::BadTime => "has another time on its clock",
                Lack::Differs => "has another answer",
            };
            format!("{} {what}", self.shared.member_name(*peer))
        };
        let (needed, others) = (self.signers(request), Vec::from_iter(lacks.iter().map(describe)));
        let spare = usize::from(self.shared.trust.members().count()) - needed;
        let reason = match count(Lack::Outdated) {
            outdated if outdated > spare || (outdated > 0 && needed == 1) => Reason::OldMembers,
            _ if is_of_changes && count(Lack::Gone) > spare => Reason::NoChanges,
            _ => Reason::TooFewSigners,
        };
        refuse(reason, format!("{needed} of the members must sign, but {}", others.join(", ")))
    }
}

fn state_gone(height: u64) -> Status {
    let why = format!("the state after block {height} is no longer kept: begin the list again");
    refuse(Cause::from(Reason::StateGone).with("height", Some(height)), why)
}

//! Keeps the gateways of a client current, also while the client is idle.
//!
//! A task asks each gateway who the members are. That call is public and cheap, and its answer is only
//! a hint: if it differs from what the client knows, the gateway must prove it from the state. The
//! addresses in a handover would not do, since no signature covers them.

use super::addresses::{Addresses, Seats};
use super::{Api, Credentials, Dialer, Gateway, READ_TIMEOUT, Trust};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quorate_api::{proven_state_from, v1};
use quorate_types::{MemberSet, RegistryMode, StateKey};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;

/// The pause between two questions to one gateway. With many gateways it grows, so that the client
/// asks two in a second at most.
const INTERVAL: Duration = Duration::from_secs(2);
const INTERVAL_PER_GATEWAY: Duration = Duration::from_millis(500);
/// How long a new address may take to say which ledger it serves.
const GREETING_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_ANSWER_BYTES: usize = 4 << 20;

/// The gateways of a client at one moment.
#[derive(Clone, Debug)]
pub(crate) struct Known {
    /// Those for reads and writes. The allocation changes only with the list.
    pub(crate) gateways: Arc<[Gateway]>,
    /// Those to ask for marks. The allocation changes only with the list.
    pub(crate) signers: Arc<[Gateway]>,
    pub(crate) may_grow: bool,
    pub(crate) is_settled: bool,
    pub(crate) reached: Vec<String>,
    pub(crate) proven: Option<Seats>,
}

impl Known {
    /// Gateways that never change.
    pub(crate) fn fixed(gateways: Vec<Gateway>) -> watch::Receiver<Self> {
        watch::channel(Self::of(gateways)).1
    }

    fn of(gateways: Vec<Gateway>) -> Self {
        let gateways: Arc<[Gateway]> = gateways.into();
        let signers = gateways.clone();
        Self { gateways, signers, may_grow: false, is_settled: true, reached: Vec::new(), proven: None }
    }
}

pub(crate) struct Follower {
    pub(crate) addresses: Mutex<Addresses>,
    pub(crate) trust: Arc<Trust>,
    pub(crate) dialer: Arc<Dialer>,
    pub(crate) credentials: Credentials,
}

/// What has ended for an address.
enum Ended {
    Visit { has_answered: bool },
    Pause,
}

impl Follower {
    /// Starts the task. It ends when the last receiver is dropped.
    pub(crate) fn start(self, given: Vec<Gateway>) -> watch::Receiver<Known> {
        let open = given.iter().map(|gateway| (gateway.url.clone(), gateway.clone())).collect();
        let (sender, receiver) = watch::channel(Known::of(given));
        self.publish(&open, &sender);
        tokio::spawn(async move {
            tokio::select! {
                () = sender.closed() => {}
                () = self.run(open, &sender) => {}
            }
        });
        receiver
    }

    /// Each address has its own pace, so that a slow one delays no other.
    async fn run(&self, mut open: BTreeMap<String, Gateway>, sender: &watch::Sender<Known>) {
        let (mut busy, mut running) = (BTreeSet::new(), FuturesUnordered::new());
        loop {
            let contacts = self.addresses().contacts();
            for url in contacts.iter().filter(|url| busy.insert((*url).clone())) {
                let new = || Gateway::new(url, &self.dialer, &self.credentials).ok();
                let (url, gateway) = (url.clone(), open.get(url).cloned().or_else(new));
                open.extend(gateway.clone().map(|gateway| (url.clone(), gateway)));
                let visit = async move {
                    let has_answered = async { self.visit(&gateway?).await }.await.is_some();
                    (url, Ended::Visit { has_answered })
                };
                running.push(visit.boxed());
            }
            self.publish(&open, sender);
            let signers = self.addresses().signers();
            open.retain(|url, _| busy.contains(url) || signers.contains(url));
            match running.next().await {
                Some((url, Ended::Visit { has_answered })) => {
                    self.addresses().hear(&url, has_answered);
                    let count = u32::try_from(contacts.len()).unwrap_or(u32::MAX);
                    let pause = tokio::time::sleep(INTERVAL.max(INTERVAL_PER_GATEWAY * count));
                    running.push(pause.map(|()| (url, Ended::Pause)).boxed());
                }
                Some((url, Ended::Pause)) => drop(busy.remove(&url)),
                None => return,
            }
        }
    }

    fn publish(&self, open: &BTreeMap<String, Gateway>, sender: &watch::Sender<Known>) {
        let addresses = self.addresses();
        let renew = |list: &mut Arc<[Gateway]>, urls: Vec<String>| {
            let new: Vec<&Gateway> = urls.iter().filter_map(|url| open.get(url)).collect();
            if !new.is_empty() && !list.iter().map(|one| &one.url).eq(new.iter().map(|one| &one.url)) {
                *list = new.into_iter().cloned().collect();
            }
        };
        sender.send_modify(|known| {
            renew(&mut known.gateways, addresses.gateways());
            renew(&mut known.signers, addresses.signers());
            (known.may_grow, known.is_settled) = (addresses.may_grow(), addresses.is_settled());
            (known.reached, known.proven) = (addresses.reached(), addresses.proven());
        });
    }

    /// Learns what `gateway` can prove. `None` if it does not answer, or cannot prove what it says.
    async fn visit(&self, gateway: &Gateway) -> Option<()> {
        let is_stranger = self.addresses().is_stranger(&gateway.url);
        if is_stranger {
            let greet = |api| async move { limited(api).get_status(v1::GetStatusRequest {}).await };
            let status = gateway.ask(GREETING_TIMEOUT, greet).await.ok()?;
            (status.ledger_id == self.trust.root().ledger().0).then_some(())?;
        }
        let ask = |api| async move { limited(api).get_members(v1::GetMembersRequest {}).await };
        // An idle client hands out no access tokens.
        let mut anonymous = gateway.clone();
        anonymous.credentials = Credentials::default();
        let hint = anonymous.ask(READ_TIMEOUT, ask).await.ok()?;
        let claimed = [seats_in(&hint.members)?, seats_in(&hint.next_members).unwrap_or_default()];
        let lacks_key =
            self.trust.root().genesis().registry == RegistryMode::Private && !self.credentials.are_sent();
        if lacks_key || !self.addresses().is_news((hint.epoch, hint.height), &claimed) {
            return Some(());
        }
        self.trust.learn(&mut limited(gateway.api()), hint.epoch).await;
        let epoch = self.trust.root().members().epoch();
        let keys = [epoch, epoch.next()].map(|epoch| StateKey::MemberSet(epoch).to_bytes()).to_vec();
        let ask = |api| {
            let request = v1::ProveStateRequest { keys: keys.clone(), ..Default::default() };
            async move { limited(api).prove_state(request).await }
        };
        let state = proven_state_from(gateway.ask(READ_TIMEOUT, ask).await.ok()?).ok()?;
        state.verify(&self.trust.root(), &keys).ok()?;
        let seats = |at: usize| seats_in(state.leaves.get(at)?.value.as_deref()?);
        let proven = [seats(0)?, seats(1).unwrap_or_default()];
        self.addresses().prove((epoch.get(), state.header.height.get()), proven);
        Some(())
    }

    fn addresses(&self) -> MutexGuard<'_, Addresses> {
        self.addresses.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn limited(api: Api) -> Api {
    api.max_decoding_message_size(MAX_ANSWER_BYTES)
}

fn seats_in(leaf: &[u8]) -> Option<Seats> {
    Some(
        MemberSet::from_bytes(leaf)
            .ok()?
            .seats
            .into_iter()
            .map(|seat| (seat.member.name, seat.api))
            .collect(),
    )
}

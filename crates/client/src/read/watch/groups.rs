//! Lets the watches of one client share their requests.
//!
//! A watch that has reached the newest block joins a group, whose task asks for the rows of all its watches at once. A
//! watch leaves if it falls behind, and all leave if a request fails. Each then reads for itself, and so gets only its
//! own errors.

use super::signed::{self, Place, Read};
use crate::client::Client;
use crate::lock;
use futures_util::future::join_all;
use quorate_proof::changes::{Changes, Selector};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::mpsc;

/// How many reads may wait for a watch.
const BACKLOG: usize = 32;
/// How many bytes of keys the selectors of a group may have.
const KEY_BYTES: usize = 32 << 10;
/// The pause after a failure, so that watches cannot join and leave without end.
const RETRY_DELAY: Duration = Duration::from_millis(50);

#[derive(Debug, Default)]
pub(crate) struct Groups(Mutex<Vec<Arc<Mutex<Group>>>>);

#[derive(Debug, Default)]
struct Group {
    members: Vec<Member>,
    /// Those of the members, and perhaps of former ones.
    selectors: BTreeSet<Selector>,
    has_ended: bool,
}

#[derive(Debug)]
struct Member {
    selector: Selector,
    place: Place,
    to: mpsc::Sender<Arc<Read>>,
}

/// A watch's membership of a group.
#[derive(Debug)]
pub(super) struct Seat {
    reads: mpsc::Receiver<Arc<Read>>,
    /// Whether the group's requests include the watch.
    pub(super) is_served: bool,
}

impl Seat {
    /// The group's next read, which begins no later than the watch needs. `None` once the watch has had to leave.
    pub(super) async fn next(&mut self) -> Option<Arc<Read>> {
        self.reads.recv().await.inspect(|_| self.is_served = true)
    }
}

impl Group {
    /// Takes `member` in, or returns it.
    fn admit(&mut self, member: Member) -> Option<Member> {
        let bytes =
            || self.selectors.iter().chain([&member.selector]).map(|one| one.key.len()).sum::<usize>();
        let has_room = || self.selectors.len() < Changes::MAX_SELECTORS && bytes() <= KEY_BYTES;
        if self.has_ended || !(self.selectors.contains(&member.selector) || has_room()) {
            return Some(member);
        }
        self.selectors.insert(member.selector.clone());
        self.members.push(member);
        None
    }
}

impl Groups {
    pub(super) fn join(&self, client: &Client, selector: &Selector, place: &Place) -> Seat {
        let ((to, reads), mut groups) = (mpsc::channel(BACKLOG), lock(&self.0));
        groups.retain(|group| !lock(group).has_ended);
        let member = Member { selector: selector.clone(), place: place.clone(), to };
        let Some(member) = groups.iter().try_fold(member, |member, group| lock(group).admit(member)) else {
            return Seat { reads, is_served: false };
        };
        let selectors = BTreeSet::from([selector.clone()]);
        let group = Arc::new(Mutex::new(Group { members: vec![member], selectors, has_ended: false }));
        groups.push(group.clone());
        tokio::spawn(serve(client.clone(), Ending(group)));
        Seat { reads, is_served: true }
    }
}

/// Ends a group with its task, even if the task's runtime ends first.
struct Ending(Arc<Mutex<Group>>);

impl Drop for Ending {
    fn drop(&mut self) {
        *lock(&self.0) = Group { has_ended: true, ..Group::default() };
    }
}

async fn serve(client: Client, group: Ending) {
    loop {
        let (selectors, place, served) = {
            let Group { members, selectors, .. } = &mut *lock(&group.0);
            members.retain(|member| !member.to.is_closed());
            let Some(last) = members.iter().min_by_key(|member| member.place.next) else { return };
            *selectors = members.iter().map(|member| member.selector.clone()).collect();
            let served = Vec::from_iter(members.iter().map(|member| member.to.clone()));
            (Vec::from_iter(selectors.iter().cloned()), last.place.clone(), served)
        };
        let read = tokio::select! {
            read = signed::read(&client, selectors, place, (None, false)) => read,
            _ = join_all(served.iter().map(mpsc::Sender::closed)) => continue,
        };
        let Ok(read) = read.map(Arc::new) else { return tokio::time::sleep(RETRY_DELAY).await };
        // Those that have joined meanwhile come last.
        let mut left = served.len();
        lock(&group.0).members.retain_mut(|member| {
            let Some(rest) = left.checked_sub(1) else { return true };
            left = rest;
            if read.after.next >= member.place.next {
                member.place = read.after.clone();
            }
            member.to.try_send(read.clone()).is_ok()
        });
    }
}

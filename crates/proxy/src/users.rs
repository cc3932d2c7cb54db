//! Passwords and tokens, for any protocol.
//!
//! A token is `NAME.EXPIRY.MAC`. The MAC's key comes from the file's secret and the user's hash. So the
//! proxy stores no tokens, each proxy with that file accepts them, and a new password ends them. As in
//! etcd, each use prolongs a token, but only at the proxy that sees it, and only while that runs.

mod file;
mod uses;

pub use file::{UsersError, UsersFile};

use crate::serve::Refusals;
use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use file::Hash;
use futures_util::future::BoxFuture;
use http_body::{Frame, SizeHint};
use ring::hmac::{self, HMAC_SHA256};
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};
use tokio::sync::{Mutex, Semaphore, watch};
use uses::Uses;

/// How long a token is valid after its login or its last use. Some clients never log in again.
const TOKEN_SECONDS: u64 = 24 * 60 * 60;
/// How many passwords are hashed at a time.
const HASHERS: usize = 2;
/// Addresses share this many queues. Only the first login of each waits for a hasher, so a flood from
/// one address hardly delays the others.
const QUEUES: u16 = 256;
/// How long a login may wait for its turn.
const MAX_WAIT: Duration = Duration::from_secs(7);
const READ_EVERY: Duration = Duration::from_secs(2);

/// Why a login fails.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum LoginError {
    /// Does not tell whether the user exists.
    Wrong,
    Busy,
}

struct User {
    hash: Hash,
    key: hmac::Key,
    /// The MAC of the password, once somebody has given it. Go's client logs in for every stream.
    password: OnceLock<hmac::Tag>,
    uses: std::sync::Mutex<Uses>,
}

/// The users of one version of the file.
struct Table {
    file: UsersFile,
    users: HashMap<String, Arc<User>>,
}

impl Table {
    /// Keeps each user of `old` whose tokens stay genuine, with their uses.
    fn new(file: UsersFile, old: Option<&Self>) -> Self {
        let secret = hmac::Key::new(HMAC_SHA256, &file.secret);
        let old = old.filter(|old| old.file.secret == file.secret);
        let user = |name: &str, hash: &Hash| {
            if let Some(same) = old.and_then(|old| old.users.get(name)).filter(|user| user.hash == *hash) {
                return Arc::clone(same);
            }
            let key = hmac::Key::new(HMAC_SHA256, hmac::sign(&secret, &hash.value).as_ref());
            Arc::new(User { hash: hash.clone(), key, password: OnceLock::new(), uses: Default::default() })
        };
        Self { users: file.users.iter().map(|(name, hash)| (name.clone(), user(name, hash))).collect(), file }
    }

    /// Returns the user and the expiry that `token` names, if it is genuine.
    fn claim(&self, token: &str) -> Option<(Arc<User>, u64)> {
        let (claim, mac) = token.rsplit_once('.')?;
        let (name, expiry) = claim.rsplit_once('.')?;
        let user = self.users.get(name)?;
        hmac::verify(&user.key, claim.as_bytes(), &hex::decode(mac).ok()?).ok()?;
        Some((Arc::clone(user), expiry.parse().ok()?))
    }
}

/// Checks passwords and tokens. Clones share their users and their limits.
#[derive(Clone)]
pub struct Users(Arc<Shared>);

struct Shared {
    table: watch::Sender<Table>,
    hashers: Arc<Semaphore>,
    queues: Vec<Arc<Mutex<()>>>,
    spread: RandomState,
    refusals: Refusals,
}

impl Users {
    /// Admits the users in `file`.
    pub fn new(file: UsersFile) -> Self {
        Self(Arc::new(Shared {
            table: watch::Sender::new(Table::new(file, None)),
            hashers: Arc::new(Semaphore::new(HASHERS)),
            queues: (0..QUEUES).map(|_| Arc::default()).collect(),
            spread: RandomState::new(),
            refusals: Refusals::new(),
        }))
    }

    /// Follows the file at `path` for as long as the future runs. While that is unusable, the users
    /// stay as they are, and the log says why.
    pub fn follow(&self, path: PathBuf) -> BoxFuture<'static, ()> {
        let users = self.clone();
        Box::pin(async move {
            let mut logged = None;
            // A pipe gives its contents only once.
            if !path.is_file() {
                return;
            }
            loop {
                tokio::time::sleep(READ_EVERY).await;
                let own = path.clone();
                let Ok(read) = tokio::task::spawn_blocking(move || UsersFile::read(&own)).await else {
                    return;
                };
                let fault = read.map(|file| users.replace(file)).err().map(|error| error.to_string());
                if let Some(why) = fault.as_ref().filter(|_| fault != logged) {
                    tracing::warn!("{} cannot be used, so the proxy keeps its users: {why}", path.display());
                }
                logged = fault;
            }
        })
    }

    pub(crate) fn replace(&self, file: UsersFile) {
        if self.0.table.borrow().file != file {
            tracing::info!("the users have changed: there are {} now", file.users.len());
            self.0.table.send_modify(|table| *table = Table::new(file, Some(&*table)));
        }
    }

    /// Returns a token. `client` is the address from which the login comes.
    pub(crate) async fn log_in(
        &self,
        name: &str,
        password: String,
        client: Option<IpAddr>,
    ) -> Result<String, LoginError> {
        // Also a known password waits for its turn. Or a guesser could give up on each slow answer.
        let turn = async {
            let queue = usize::try_from(self.0.spread.hash_one(client) % u64::from(QUEUES)).unwrap_or(0);
            (self.0.queues[queue].clone().lock_owned().await, self.0.hashers.clone().acquire_owned().await)
        };
        let turn = tokio::time::timeout(MAX_WAIT, turn).await.map_err(|_| LoginError::Busy)?;
        let user = self.0.table.borrow().users.get(name).cloned();
        let checked = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            let Some(user) = user else {
                // An unknown name takes as long as a wrong password.
                std::hint::black_box(Hash::default().is_of(&password));
                return None;
            };
            let is_known =
                |mac: &hmac::Tag| hmac::verify(&user.key, password.as_bytes(), mac.as_ref()).is_ok();
            (user.password.get().is_some_and(is_known) || user.hash.is_of(&password)).then(|| {
                user.password.get_or_init(|| hmac::sign(&user.key, password.as_bytes()));
                user
            })
        });
        let Some(user) = checked.await.map_err(|_| LoginError::Busy)? else {
            // A name that is no user's may be a password in the wrong place.
            let is_user = self.0.table.borrow().users.contains_key(name);
            let why = if is_user { format!("wrong password for {name}") } else { "unknown user".to_owned() };
            self.0.refusals.log(client, &why);
            return Err(LoginError::Wrong);
        };
        Ok(token(&user.key, name, now() + TOKEN_SECONDS))
    }

    /// Returns `None` unless `token` comes from the present password of a user. Prolongs it, unless it has
    /// expired.
    pub(crate) fn check(&self, token: &str) -> Option<Pass> {
        self.check_at(token, now())
    }

    fn check_at(&self, token: &str, now: u64) -> Option<Pass> {
        let mut table = self.0.table.subscribe();
        let (user, expiry) = table.borrow_and_update().claim(token)?;
        let has_expired = !crate::lock(&user.uses).prolong(expiry, now);
        Some(Pass { has_expired, token: token.to_owned(), table })
    }

    /// A genuine token of the user `name` that expired long ago.
    #[cfg(test)]
    pub(crate) fn expired_token(&self, name: &str) -> String {
        token(&self.0.table.borrow().users[name].key, name, 1)
    }
}

fn token(key: &hmac::Key, name: &str, expiry: u64) -> String {
    let claim = format!("{name}.{expiry}");
    format!("{claim}.{}", hex::encode(hmac::sign(key, claim.as_bytes())))
}

/// In seconds since 1970.
fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs())
}

/// A genuine token.
pub(crate) struct Pass {
    pub(crate) has_expired: bool,
    token: String,
    table: watch::Receiver<Table>,
}

impl Pass {
    /// Waits for `answer`. A call outlasts the expiry of its token, but not the user's password. If that
    /// changes, this returns `None`, or the body of the response fails.
    pub(crate) async fn admit(mut self, answer: impl Future<Output = Response>) -> Option<Response> {
        let mut revoked: BoxFuture<'static, ()> = Box::pin(async move {
            while self.table.changed().await.is_ok() {
                if self.table.borrow_and_update().claim(&self.token).is_none() {
                    return;
                }
            }
            std::future::pending().await
        });
        let response = tokio::select! {
            biased;
            () = &mut revoked => return None,
            response = answer => response,
        };
        Some(response.map(|body| Body::new(Revocable { body, revoked: Some(revoked) })))
    }
}

struct Revocable {
    body: Body,
    /// `None` once it has resolved.
    revoked: Option<BoxFuture<'static, ()>>,
}

impl http_body::Body for Revocable {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        self.revoked.take_if(|revoked| revoked.as_mut().poll(context).is_ready());
        if self.revoked.is_none() {
            // Clients take this for a broken link: they try again, and log in if they still can.
            return Poll::Ready(Some(Err(axum::Error::new("the user's password has changed"))));
        }
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests;

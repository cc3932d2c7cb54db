//! The SDK for Quorate contracts. `quorate contract new` copies this file into a project.
//!
//! Write `fn handle(&mut Ledger, Request) -> Result<impl Serialize>`, and name it in `contract!`.
//! Requests, outputs and values are JSON. If `handle` returns an error or panics, the call fails with that
//! message, and the ledger discards its writes. In tests, `TestLedger` stands in for the ledger.
//!
//! `send`, `client_of`, `key_has_role`, `signed_by`, `sha256`, `ed25519`, `ledger_id` and a function that
//! receives messages need version 7 of the ledger's rules.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::any::Any;
use std::fmt;

#[cfg(not(target_arch = "wasm32"))]
use native::Host;
#[cfg(not(target_arch = "wasm32"))]
pub use native::{Native, TestLedger, native, native_receiver};
#[cfg(target_arch = "wasm32")]
use wasm::Host;
#[cfg(target_arch = "wasm32")]
pub use wasm::{serve, serve_message};

/// Makes the function `$handle` the contract.
///
/// To take messages from other contracts, name a second function, which gets the sender's name:
/// `fn receive(&mut Ledger, &str, Message) -> Result<()>`.
///
/// Parsing costs fuel, so a request of more than `max_request` bytes fails unread. The default has room for
/// the largest value. With all three: `contract!(handle, receive; max_request = 2_048)`.
macro_rules! contract {
    ($handle:path $(, $receive:path)? $(; max_request = $most:expr)?) => {
        #[cfg(target_arch = "wasm32")]
        #[unsafe(no_mangle)]
        pub extern "C" fn call() {
            $crate::quorate::serve($handle, [$($most,)? $crate::quorate::MAX_REQUEST][0]);
        }
        $(
            #[cfg(target_arch = "wasm32")]
            #[unsafe(export_name = "receive")]
            pub extern "C" fn quorate_receive() {
                $crate::quorate::serve_message($receive);
            }
        )?
        /// Names this contract for `TestLedger::deploy`.
        #[cfg(not(target_arch = "wasm32"))]
        pub fn call() -> quorate::Native {
            let receiver = None $(.or(Some(quorate::native_receiver($receive))))?;
            let call = quorate::native($handle, [$($most,)? quorate::MAX_REQUEST][0]);
            ([file!(), module_path!()], call, receiver)
        }
    };
}
pub(crate) use contract;

/// The longest request, unless `contract!` names another limit.
pub const MAX_REQUEST: usize = 68 << 10;
/// The length of the context, which precedes a request or a message.
const CONTEXT: usize = 148;

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a call fails. `?` and `.into()` make one from a text, or from any other error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error(pub String);

impl<E: fmt::Display> From<E> for Error {
    fn from(why: E) -> Self {
        Self(why.to_string())
    }
}

/// How a key stands with the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Standing {
    /// No client has the key. On an `open` ledger, every new key is valid instead.
    Unknown,
    /// The key may sign now.
    Valid,
    /// Its client has replaced the key, which has ended.
    Replaced,
    /// Operators have frozen its client.
    Frozen,
    /// Operators have removed its client, or the operator whose key it was.
    Removed,
}

/// One call's view of the ledger: its context, and the contract's own keys.
pub struct Ledger {
    /// The context, followed by the request or the message.
    input: Vec<u8>,
    is_message: bool,
    host: Host,
}

impl Ledger {
    /// The name under which the contract is deployed.
    pub fn name(&self) -> &str {
        name_in(&self.input[..32])
    }

    /// The caller's first key. Use it for ownership: it stays when the client replaces its key.
    /// A message has no caller, so there this fails the transaction, as `sender` and `has_role` do.
    #[track_caller]
    pub fn client(&self) -> Key {
        self.caller(32)
    }

    /// The key that signed the call.
    #[track_caller]
    pub fn sender(&self) -> Key {
        self.caller(64)
    }

    /// The height of the call's block.
    pub fn height(&self) -> u64 {
        u64::from_be_bytes(self.field(96))
    }

    /// The call's place in its block.
    pub fn index(&self) -> u32 {
        u32::from_be_bytes(self.field(104))
    }

    /// The block's time in milliseconds since 1970. A contract has no other clock.
    pub fn time_ms(&self) -> u64 {
        u64::from_be_bytes(self.field(108))
    }

    /// The transaction's id. All zeros in a query.
    pub fn transaction_id(&self) -> [u8; 32] {
        self.field(116)
    }

    /// Whether the caller has the ledger's role `NAME.role`, where `NAME` is this contract.
    pub fn has_role(&self, role: &str) -> bool {
        self.host.has_role(&[self.name(), role].join("."))
    }

    /// Fails unless [`Ledger::has_role`].
    pub fn need_role(&self, role: &str) -> Result<()> {
        if self.has_role(role) {
            Ok(())
        } else {
            Err(Error(format!("this needs the role {}.{role}", self.name())))
        }
    }

    /// The first key of the client that has or had `key`, and how `key` stands. An unknown key is its own
    /// first key. Pass each key in a request through this before you store or compare it.
    pub fn client_of(&self, key: Key) -> (Key, Standing) {
        use Standing::{Frozen, Removed, Replaced, Unknown, Valid};
        let (first, standing) = self.host.client_of(key);
        (first, [Unknown, Valid, Replaced, Frozen, Removed][standing])
    }

    /// Like [`Ledger::has_role`], for the client of any key. A frozen client has no role.
    pub fn key_has_role(&self, key: Key, role: &str) -> bool {
        self.host.key_has_role(key, &[self.name(), role].join("."))
    }

    /// The first key of the client that has signed `text` with `key`, which must be valid. `signature` is in
    /// hex, and covers `LEDGER/CONTRACT/TEXT`, with the ledger's id in hex and this contract's name. Anyone
    /// can present a signature twice, so put a number into the text, and store that it is used.
    pub fn signed_by(&self, key: Key, text: &str, signature: &str) -> Result<Key> {
        let digits: Option<Vec<u8>> =
            signature.chars().take(129).map(|one| one.to_digit(16)?.try_into().ok()).collect();
        let digits = digits.filter(|all| all.len() == 128).ok_or("a signature must be 128 digits in hex")?;
        let signature = std::array::from_fn(|at| digits[2 * at] << 4 | digits[2 * at + 1]);
        let (client, Standing::Valid) = self.client_of(key) else {
            return Err("the signer's key is not valid".into());
        };
        let is_signed =
            self.ed25519(key, &signature, signed_text(self.ledger_id(), self.name(), text).as_bytes());
        if is_signed { Ok(client) } else { Err("the signature is wrong".into()) }
    }

    /// Whether `key` has signed `data`, by strict RFC 8032. For a client's key, prefer [`Ledger::signed_by`].
    pub fn ed25519(&self, key: Key, signature: &[u8; 64], data: &[u8]) -> bool {
        self.host.ed25519(key, signature, data)
    }

    /// The SHA-256 of `data`.
    pub fn sha256(&self, data: &[u8]) -> [u8; 32] {
        self.host.sha256(data)
    }

    /// The id of this ledger. A reopened ledger has another.
    pub fn ledger_id(&self) -> [u8; 32] {
        self.host.ledger_id()
    }

    /// Sends `message` to another contract, which gets it after this function has ended. If that contract
    /// fails, so does the whole transaction. A transaction has at most 16 messages of 16 KiB.
    pub fn send(&mut self, contract: &str, message: &impl Serialize) -> Result<()> {
        self.host.send(contract, &serde_json::to_vec(message)?);
        Ok(())
    }

    /// The value of `key`. Fails if it is no `T`.
    pub fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>> {
        let value = self.host.get(key.as_bytes()).map(|json| serde_json::from_slice(&json)).transpose();
        value.map_err(|why| Error(format!("the value of {key} has another type: {why}")))
    }

    /// Sets `key`. A key has at most 1,024 bytes, and a value 64 KiB.
    pub fn put(&mut self, key: &str, value: &impl Serialize) -> Result<()> {
        self.host.put(key.as_bytes(), &serde_json::to_vec(value)?);
        Ok(())
    }

    /// Removes `key`, if it is present.
    pub fn delete(&mut self, key: &str) {
        self.host.delete(key.as_bytes());
    }

    /// The keys that begin with `prefix` and are `from` or greater, in order. Each step costs fuel, so
    /// `take` only a page of a list that can grow.
    pub fn keys<'a>(&'a self, prefix: &'a str, from: &str) -> impl Iterator<Item = String> + use<'a> {
        let mut from = from.max(prefix).as_bytes().to_vec();
        std::iter::from_fn(move || {
            let key = self.host.next(&from).filter(|key| key.starts_with(prefix.as_bytes()))?;
            from = [&key[..], &[0]].concat();
            Some(String::from_utf8_lossy(&key).into_owned())
        })
    }

    fn field<const N: usize>(&self, at: usize) -> [u8; N] {
        self.input[at..at + N].try_into().expect("the range has N bytes")
    }

    #[track_caller]
    fn caller(&self, at: usize) -> Key {
        assert!(!self.is_message, "a message has no caller: let its sender name the client");
        Key(self.field(at))
    }
}

type Handle<R, O> = fn(&mut Ledger, R) -> Result<O>;
type Receive<M> = fn(&mut Ledger, &str, M) -> Result<()>;

fn answer<R: DeserializeOwned, O: Serialize>(
    handle: Handle<R, O>,
    input: Vec<u8>,
    host: Host,
) -> Result<Vec<u8>> {
    let request = serde_json::from_slice(&input[CONTEXT..]).map_err(|why| format!("bad request: {why}"))?;
    Ok(serde_json::to_vec(&handle(&mut Ledger { input, is_message: false, host }, request)?)?)
}

fn take<M: DeserializeOwned>(receive: Receive<M>, input: Vec<u8>, host: Host) -> Result<Vec<u8>> {
    let message = serde_json::from_slice(&input[CONTEXT..]).map_err(|why| format!("bad message: {why}"))?;
    let from = name_in(&input[32..64]).to_owned();
    receive(&mut Ledger { input, is_message: true, host }, &from, message).map(|()| Vec::new())
}

/// Fails if an input of this `length` has a request of more than `most` bytes.
fn check_length(length: usize, most: usize) -> Result<()> {
    if length - CONTEXT <= most {
        Ok(())
    } else {
        Err(Error(format!("the request is longer than {most} bytes")))
    }
}

fn name_in(padded: &[u8]) -> &str {
    std::str::from_utf8(padded.split(|byte| *byte == 0).next().unwrap_or_default()).unwrap_or_default()
}

fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])).collect()
}

fn signed_text(ledger: [u8; 32], contract: &str, text: &str) -> String {
    [&hex(&ledger), contract, text].join("/")
}

fn panic_text(payload: &dyn Any) -> String {
    let owned = || payload.downcast_ref::<String>().map(String::as_str);
    format!("panic: {}", payload.downcast_ref::<&str>().copied().or_else(owned).unwrap_or("no message"))
}

/// A public key. As text and in JSON it is `qpk1…`, as `quorate key show` prints it. That form is bech32m,
/// whose checksum catches a mistyped key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(pub [u8; 32]);

/// Every branch and every access to memory costs fuel, so the conversions take five bytes and eight letters
/// at a time.
impl Key {
    const ALPHABET: &[u8; 32] = b"qpzry9x8gf2tvdw0s3jn54khce6mua7l";
    /// The value of each letter, and 32 for all other bytes.
    const VALUES: [u8; 256] = {
        let (mut values, mut value) = ([32; 256], 0);
        while value < 32 {
            values[Self::ALPHABET[value as usize] as usize] = value;
            value += 1;
        }
        values
    };
    /// What the five bits that leave the checksum add to the rest.
    const TERMS: [u32; 32] = {
        let generator = [0x3b6a_57b2, 0x2650_8e6d, 0x1ea1_19fa, 0x3d42_33dd, 0x2a14_62b3];
        let (mut terms, mut bits) = ([0; 32], 1_usize);
        while bits < 32 {
            terms[bits] = terms[bits & (bits - 1)] ^ generator[bits.trailing_zeros() as usize];
            bits += 1;
        }
        terms
    };
    /// The checksum after "qpk", and after a whole key.
    const SUMS: [u32; 2] = [0x04dd_76b2, 0x2bc8_30a3];

    #[inline(always)]
    fn step(sum: u32, value: u8) -> u32 {
        (sum & 0x1ff_ffff) << 5 ^ u32::from(value) ^ Self::TERMS[(sum >> 25 & 31) as usize]
    }

    fn text(&self) -> [u8; 62] {
        let (mut text, mut padded, mut sum) = ([0; 62], [0; 40], Self::SUMS[0]);
        text[..4].copy_from_slice(b"qpk1");
        padded[..32].copy_from_slice(&self.0);
        let mut write = |at: usize, letters: usize| {
            let bits = u64::from_be_bytes(*padded[5 * at..].first_chunk().expect("the key is padded"));
            for place in 0..letters {
                let value = (bits >> (59 - 5 * place)).to_le_bytes()[0] & 31;
                (text[4 + 8 * at + place], sum) =
                    (Self::ALPHABET[usize::from(value)], Self::step(sum, value));
            }
        };
        (0..6).for_each(|at| write(at, 8));
        write(6, 4);
        sum = [0; 6].into_iter().fold(sum, Self::step) ^ Self::SUMS[1];
        for at in 0..6 {
            text[56 + at] = Self::ALPHABET[(sum >> (25 - 5 * at) & 31) as usize];
        }
        text
    }
}

impl std::str::FromStr for Key {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const WRONG: &str = "a key must be qpk1 and 58 more characters, as `quorate key show` prints it";
        let letters: &[u8; 58] =
            text.as_bytes().strip_prefix(b"qpk1").and_then(|rest| rest.try_into().ok()).ok_or(WRONG)?;
        let (mut padded, mut sum, mut seen) = ([0; 43], Self::SUMS[0], 0);
        let mut read = |at: usize, count: usize| {
            let mut bits = 0;
            for place in 0..count {
                let value = Self::VALUES[usize::from(letters[8 * at + place])];
                (sum, seen) = (Self::step(sum, value), seen | value);
                bits |= u64::from(value) << (59 - 5 * place);
            }
            padded[5 * at..][..8].copy_from_slice(&bits.to_be_bytes());
        };
        (0..7).for_each(|at| read(at, 8));
        read(7, 2);
        // The four bits after the key must be zeros, or it would have several texts.
        let is_key = sum == Self::SUMS[1] && seen < 32 && padded[32] < 16;
        padded.first_chunk().copied().filter(|_| is_key).map(Self).ok_or(WRONG)
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(std::str::from_utf8(&self.text()).map_err(|_| fmt::Error)?)
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

/// The real ledger.
#[cfg(target_arch = "wasm32")]
mod wasm {
    use super::{DeserializeOwned, Error, Handle, Key, Receive, Result, Serialize};
    use super::{answer, check_length, panic_text, take};

    // The ledger checks every address, so only the functions that fill a buffer are unsafe.
    #[link(wasm_import_module = "quorate")]
    unsafe extern "C" {
        fn input(buffer: *mut u8, capacity: usize) -> isize;
        fn get(key: *const u8, length: usize, buffer: *mut u8, capacity: usize) -> isize;
        fn next(from: *const u8, length: usize, buffer: *mut u8, capacity: usize) -> isize;
        safe fn put(key: *const u8, length: usize, value: *const u8, value_length: usize);
        safe fn delete(key: *const u8, length: usize);
        safe fn has_role(name: *const u8, length: usize) -> u32;
        safe fn finish(ok: u32, output: *const u8, length: usize) -> !;
        fn message(buffer: *mut u8, capacity: usize) -> isize;
        safe fn send(name: *const u8, length: usize, data: *const u8, data_length: usize);
        safe fn client_of(key: &[u8; 32], first: &mut [u8; 32]) -> usize;
        safe fn key_has_role(key: &[u8; 32], name: *const u8, length: usize) -> u32;
        safe fn sha256(data: *const u8, length: usize, hash: &mut [u8; 32]);
        safe fn ed25519(key: &[u8; 32], signature: &[u8; 64], data: *const u8, length: usize) -> u32;
        safe fn ledger_id(id: &mut [u8; 32]);
    }

    /// Runs one call. `contract!` calls this.
    pub fn serve<R: DeserializeOwned, O: Serialize>(handle: Handle<R, O>, max_request: usize) {
        run(|| {
            // SAFETY: the ledger writes only into the buffer.
            let input = |buffer: &mut [u8]| unsafe { input(buffer.as_mut_ptr(), buffer.len()) };
            check_length(input(&mut []).cast_unsigned(), max_request)?;
            answer(handle, read(input).unwrap_or_default(), Host)
        });
    }

    /// Takes one message. `contract!` calls this.
    pub fn serve_message<M: DeserializeOwned>(receive: Receive<M>) {
        // SAFETY: the ledger writes only into the buffer.
        let message = |buffer: &mut [u8]| unsafe { message(buffer.as_mut_ptr(), buffer.len()) };
        run(|| take(receive, read(message).unwrap_or_default(), Host));
    }

    fn run(step: impl FnOnce() -> Result<Vec<u8>>) {
        let end = |ok, output: &[u8]| finish(ok, output.as_ptr(), output.len());
        std::panic::set_hook(Box::new(move |panic| {
            let place = panic.location().map(|at| format!(" (at {}:{})", at.file(), at.line()));
            end(0, (panic_text(panic.payload()) + &place.unwrap_or_default()).as_bytes())
        }));
        match step() {
            Ok(output) => end(1, &output),
            Err(Error(why)) => end(0, why.as_bytes()),
        }
    }

    /// Calls an import that fills a buffer and returns the full length, twice if the buffer was too short.
    fn read(import: impl Fn(&mut [u8]) -> isize) -> Option<Vec<u8>> {
        const FIRST_TRY: usize = 1_024;
        let mut buffer = vec![0; FIRST_TRY];
        let length = usize::try_from(import(&mut buffer)).ok()?;
        buffer.resize(length, 0);
        if length > FIRST_TRY {
            import(&mut buffer);
        }
        Some(buffer)
    }

    pub(super) struct Host;

    impl Host {
        pub(super) fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
            // SAFETY: the ledger writes only into the buffer.
            read(|buffer| unsafe { get(key.as_ptr(), key.len(), buffer.as_mut_ptr(), buffer.len()) })
        }

        pub(super) fn next(&self, from: &[u8]) -> Option<Vec<u8>> {
            // SAFETY: the ledger writes only into the buffer.
            read(|buffer| unsafe { next(from.as_ptr(), from.len(), buffer.as_mut_ptr(), buffer.len()) })
        }

        pub(super) fn put(&mut self, key: &[u8], value: &[u8]) {
            put(key.as_ptr(), key.len(), value.as_ptr(), value.len());
        }

        pub(super) fn delete(&mut self, key: &[u8]) {
            delete(key.as_ptr(), key.len());
        }

        pub(super) fn has_role(&self, name: &str) -> bool {
            has_role(name.as_ptr(), name.len()) != 0
        }

        pub(super) fn send(&mut self, name: &str, data: &[u8]) {
            send(name.as_ptr(), name.len(), data.as_ptr(), data.len());
        }

        pub(super) fn client_of(&self, key: Key) -> (Key, usize) {
            let mut first = [0; 32];
            let standing = client_of(&key.0, &mut first);
            (Key(first), standing)
        }

        pub(super) fn key_has_role(&self, key: Key, name: &str) -> bool {
            key_has_role(&key.0, name.as_ptr(), name.len()) != 0
        }

        pub(super) fn sha256(&self, data: &[u8]) -> [u8; 32] {
            let mut hash = [0; 32];
            sha256(data.as_ptr(), data.len(), &mut hash);
            hash
        }

        pub(super) fn ed25519(&self, key: Key, signature: &[u8; 64], data: &[u8]) -> bool {
            ed25519(&key.0, signature, data.as_ptr(), data.len()) != 0
        }

        pub(super) fn ledger_id(&self) -> [u8; 32] {
            let mut id = [0; 32];
            ledger_id(&mut id);
            id
        }
    }
}

/// The ledger of tests.
#[cfg(not(target_arch = "wasm32"))]
mod native {
    use super::{DeserializeOwned, Error, Handle, Key, Receive, Serialize, Standing};
    use super::{MAX_REQUEST, answer, check_length, hex, panic_text, signed_text, take};
    use serde_json::{Value, json};
    use std::cell::RefCell;
    use std::collections::{BTreeMap, BTreeSet};
    use std::fs::File;
    use std::io::Write;
    use std::marker::PhantomData;
    use std::panic::{AssertUnwindSafe, Location, catch_unwind, resume_unwind};
    use std::rc::Rc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    const NAME: &str = env!("CARGO_PKG_NAME");
    const LEDGER_ID: [u8; 32] = [0; 32];

    /// Serves the import with this name and these arguments.
    type Imports = Rc<dyn Fn(&str, &[&[u8]]) -> Option<Vec<u8>>>;
    type Entry = Rc<dyn Fn(Vec<u8>, Imports) -> Result<Vec<u8>, String>>;
    /// A contract in a test: its file and module, and its entries for calls and for messages. Each project has
    /// its own copy of the SDK, so this has only types of the standard library.
    pub type Native = ([&'static str; 2], Entry, Option<Entry>);

    /// The entry for calls. `contract!` calls this.
    pub fn native<R: DeserializeOwned + 'static, O: Serialize + 'static>(
        handle: Handle<R, O>,
        most: usize,
    ) -> Entry {
        Rc::new(move |input, imports| {
            let answer = check_length(input.len(), most).and_then(|()| answer(handle, input, Host(imports)));
            answer.map_err(|Error(why)| why)
        })
    }

    /// The entry for messages. `contract!` calls this.
    pub fn native_receiver<M: DeserializeOwned + 'static>(receive: Receive<M>) -> Entry {
        Rc::new(move |input, imports| take(receive, input, Host(imports)).map_err(|Error(why)| why))
    }

    /// A ledger in memory. `quorate contract test` repeats its calls in the real sandbox, which counts fuel.
    ///
    /// `call`, `give`, `put` and `get` concern the contract that `deploy` or `at` has named last. Every key is
    /// valid until a test changes that.
    pub struct TestLedger<R = (), O = ()> {
        /// The time of the next call, in milliseconds since 1970.
        pub time_ms: u64,
        height: u64,
        contracts: BTreeMap<String, Native>,
        chosen: String,
        world: World,
        senders: BTreeMap<Key, Key>,
        recording: Option<File>,
        types: PhantomData<Handle<R, O>>,
    }

    impl Default for TestLedger {
        /// A ledger without contracts.
        fn default() -> Self {
            Self::empty()
        }
    }

    impl<R: DeserializeOwned + 'static, O: Serialize + 'static> TestLedger<R, O> {
        /// A ledger with the one contract `handle`, which takes no messages, and is named like its package.
        #[track_caller]
        pub fn new(handle: Handle<R, O>) -> Self {
            let (mut ledger, file) = (Self::empty(), Location::caller().file());
            ledger.deploy(NAME, || ([file, ""], native(handle, MAX_REQUEST), None));
            ledger
        }

        fn empty() -> Self {
            static LEDGERS: AtomicUsize = AtomicUsize::new(0);
            let recording = std::env::var_os("QUORATE_CONTRACT_RECORDINGS").map(|dir| {
                // Each copy of the SDK counts for itself.
                let name = format!(
                    "{}-{}-{}",
                    std::process::id(),
                    module_path!(),
                    LEDGERS.fetch_add(1, Ordering::Relaxed)
                );
                File::create(std::path::Path::new(&dir).join(name)).expect("a file for the recording")
            });
            let (contracts, chosen, world, senders, types) = Default::default();
            Self { time_ms: 0, height: 0, contracts, chosen, world, senders, recording, types }
        }

        /// Deploys or upgrades the contract `name`. Pass the function `call` that `contract!` defines. For another
        /// project's contract, write `#[cfg(test)] #[path = "../../cash/src/lib.rs"] pub mod cash;` and pass `cash::call`.
        pub fn deploy(&mut self, name: &str, contract: impl FnOnce() -> Native) -> &mut Self {
            let contract = contract();
            let [file, module] = contract.0;
            self.record(&json!({ "deploy": { "name": name, "file": file, "module": module } }));
            self.contracts.insert(name.to_owned(), contract);
            self.at(name)
        }

        /// Turns to the contract `name`.
        pub fn at(&mut self, name: &str) -> &mut Self {
            assert!(self.contracts.contains_key(name), "the test has deployed no contract {name}");
            name.clone_into(&mut self.chosen);
            self
        }

        /// Gives `client` a role of the contract, like `deploy --give`.
        pub fn give(&mut self, role: &str, client: Key) {
            self.world.roles.entry(client).or_default().push(format!("{}.{role}", self.chosen));
        }

        /// Replaces the key of `client` at once. It signs its further calls with the key `new`. On a
        /// ledger, the old key stays valid for an hour, unless the client passes `--at-once`.
        pub fn rotate(&mut self, client: Key, new: Key) {
            self.world.replaced.insert(self.senders.insert(client, new).unwrap_or(client));
            self.world.first_keys.insert(new, client);
        }

        /// Makes `client` frozen, removed, unknown, or valid again. Only look-ups show that: it can still call.
        pub fn set_standing(&mut self, client: Key, standing: Standing) {
            self.world.standings.insert(client, standing);
        }

        /// A signature of `key` for `Ledger::signed_by`. It is no real one: this ledger only remembers it.
        pub fn sign(&mut self, key: Key, text: &str) -> String {
            hex(&self.sign_data(key, signed_text(LEDGER_ID, &self.chosen, text).as_bytes()))
        }

        /// Like [`TestLedger::sign`], for `Ledger::ed25519`.
        pub fn sign_data(&mut self, key: Key, data: &[u8]) -> [u8; 64] {
            let signature = [key.0, sha256(data)].concat();
            self.world.signed.insert([&key.0, &signature[..], data].concat());
            signature.try_into().expect("both halves have 32 bytes")
        }

        /// Sets a key without a call, for example to test the data of an older version.
        pub fn put(&mut self, key: &str, value: Value) {
            self.record(
                &json!({ "put": { "contract": self.chosen, "key": key, "value": value.to_string() } }),
            );
            self.world.keys.insert((self.chosen.clone(), key.into()), value.to_string().into());
        }

        /// The value of `key`.
        pub fn get(&self, key: &str) -> Option<Value> {
            serde_json::from_slice(self.world.keys.get(&(self.chosen.clone(), key.into()))?).ok()
        }

        /// Calls the contract as `client`, in a block of its own, and delivers all messages. Returns the output, or
        /// why the call failed.
        pub fn call(&mut self, client: Key, request: Value) -> Result<Value, String> {
            self.height += 1;
            let (client, _) = self.world.client_of(&client.0);
            let keys = [client.0, self.senders.get(&client).unwrap_or(&client).0].concat();
            let input = self.input(&self.chosen, &keys, request.to_string().as_bytes());
            let (world, contract, caller) = (self.world.clone(), self.chosen.clone(), Some(client));
            let call = Rc::new(RefCell::new(Call { world, contract, caller, ..Call::default() }));
            let answer = step(&call, &self.contracts[&self.chosen].1, input.clone()).map_err(|(why, _)| why);
            let answer = answer.and_then(|output| self.deliver(&call).map(|()| output));
            let Call { world, looked_up, .. } = call.take();
            self.record(&json!({ "call": {
                "test": std::thread::current().name().unwrap_or_default(), "input": input, "looked_up": looked_up,
                "roles": world.roles.get(&client).cloned().unwrap_or_default(), "ok": answer.is_ok(),
                "output": answer.as_deref().unwrap_or_else(|why| why.as_bytes()),
            } }));
            let output = answer?;
            self.world = world;
            Ok(serde_json::from_slice(&output).expect("an output is JSON"))
        }

        fn deliver(&self, call: &Rc<RefCell<Call>>) -> Result<(), String> {
            let mut delivered = 0;
            loop {
                let Some((from, to, data)) = call.borrow().sent.get(delivered).cloned() else {
                    return Ok(());
                };
                let receiver =
                    self.contracts.get(&to).ok_or(format!("{to}: the ledger has no such contract"))?;
                let receive = receiver.2.as_ref().ok_or(format!("{to}: the contract takes no messages"))?;
                call.replace_with(|call| Call { contract: to.clone(), caller: None, ..std::mem::take(call) });
                step(call, receive, self.input(&to, &padded(&from, 64), &data)).map_err(
                    |(why, is_limit)| {
                        let end = (0..=1_024).rfind(|end| why.is_char_boundary(*end)).unwrap_or(0);
                        if is_limit { why } else { format!("{to}: {}", &why[..end]) }
                    },
                )?;
                delivered += 1;
            }
        }

        fn input(&self, name: &str, keys: &[u8], payload: &[u8]) -> Vec<u8> {
            let (height, time) = (self.height.to_be_bytes(), self.time_ms.to_be_bytes());
            [&padded(name, 32), keys, &height, &[0; 4], &time, &height.repeat(4), payload].concat()
        }

        fn record(&mut self, event: &Value) {
            if let Some(file) = &mut self.recording {
                file.write_all(format!("{event}\n").as_bytes()).expect("room for the recording");
            }
        }
    }

    fn padded(name: &str, length: usize) -> Vec<u8> {
        name.bytes().chain(std::iter::repeat(0)).take(length).collect()
    }

    /// Runs one contract. An error also says whether a limit has caused it.
    fn step(call: &Rc<RefCell<Call>>, entry: &Entry, input: Vec<u8>) -> Result<Vec<u8>, (String, bool)> {
        let call = call.clone();
        let imports: Imports = Rc::new(move |name, arguments| call.borrow_mut().serve(name, arguments));
        match catch_unwind(AssertUnwindSafe(|| entry(input, imports))) {
            Ok(answer) => answer.map_err(|why| (why, false)),
            Err(panic) => Err(match panic.downcast_ref() {
                Some(Fault(why)) => ((*why).to_owned(), !why.starts_with("trap")),
                None => (panic_text(&*panic), false),
            }),
        }
    }

    /// The text with which the sandbox would end a call.
    struct Fault(&'static str);

    fn need(holds: bool, fault: &'static str) {
        if !holds {
            resume_unwind(Box::new(Fault(fault)));
        }
    }

    #[derive(Clone, Default)]
    struct World {
        /// The value of each contract's keys.
        keys: BTreeMap<(String, Vec<u8>), Vec<u8>>,
        roles: BTreeMap<Key, Vec<String>>,
        first_keys: BTreeMap<Key, Key>,
        replaced: BTreeSet<Key>,
        standings: BTreeMap<Key, Standing>,
        /// Each key with a signature and its data.
        signed: BTreeSet<Vec<u8>>,
    }

    impl World {
        fn client_of(&self, key: &[u8]) -> (Key, Standing) {
            let key = Key(key.try_into().expect("a key has 32 bytes"));
            let first = self.first_keys.get(&key).copied().unwrap_or(key);
            match self.standings.get(&first).copied().unwrap_or(Standing::Valid) {
                Standing::Valid if self.replaced.contains(&key) => (first, Standing::Replaced),
                standing => (first, standing),
            }
        }

        fn has_role(&self, client: Key, name: &[u8]) -> bool {
            self.roles.get(&client).into_iter().flatten().any(|role| role.as_bytes() == name)
        }
    }

    /// One transaction, on a copy of the ledger.
    #[derive(Default)]
    struct Call {
        world: World,
        /// The contract that runs.
        contract: String,
        caller: Option<Key>,
        /// The sender, the receiver and the data of each message.
        sent: Vec<(String, String, Vec<u8>)>,
        /// The import, its joined arguments, and the answer, for each look-up that the sandbox cannot repeat.
        looked_up: Vec<(String, Vec<u8>, Option<Vec<u8>>)>,
    }

    impl Call {
        /// For an import that answers yes or no, `None` is no.
        fn serve(&mut self, name: &str, arguments: &[&[u8]]) -> Option<Vec<u8>> {
            let (world, first) = (&mut self.world, arguments[0]);
            let key = |most| {
                need(first.len() <= most, "key too long");
                (self.contract.clone(), first.to_vec())
            };
            let answer = match name {
                "get" => return world.keys.get(&key(1_024)).cloned(),
                "next" => {
                    let (owner, found) = world.keys.range(key(1_025)..).next()?.0;
                    return (*owner == self.contract).then(|| found.clone());
                }
                "put" => {
                    let key = key(1_024);
                    need(arguments[1].len() <= 64 << 10, "value too long");
                    return world.keys.insert(key, arguments[1].to_vec());
                }
                "delete" => return world.keys.remove(&key(1_024)),
                "has_role" => {
                    need(self.caller.is_some(), "trap: a message has no caller");
                    return world.has_role(self.caller?, first).then(Vec::new);
                }
                "send" => {
                    let (from, to) = key(1_024);
                    need(arguments[1].len() <= 16 << 10, "message too long");
                    need(self.sent.len() < 16, "too many messages");
                    self.sent.push((from, String::from_utf8_lossy(&to).into(), arguments[1].to_vec()));
                    return None;
                }
                "client_of" => {
                    let (client, standing) = world.client_of(first);
                    Some([&client.0[..], &[standing as u8]].concat())
                }
                "key_has_role" => {
                    let (client, standing) = world.client_of(first);
                    let is_active = matches!(standing, Standing::Valid | Standing::Replaced);
                    (is_active && world.has_role(client, arguments[1])).then(Vec::new)
                }
                "ed25519" => world.signed.contains(&arguments.concat()).then(Vec::new),
                _ => panic!("this SDK is older than that of a contract in the test, which imports {name}"),
            };
            self.looked_up.push((name.to_owned(), arguments.concat(), answer.clone()));
            answer
        }
    }

    pub(super) struct Host(Imports);

    impl Host {
        pub(super) fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
            self.0("get", &[key])
        }

        pub(super) fn next(&self, from: &[u8]) -> Option<Vec<u8>> {
            self.0("next", &[from])
        }

        pub(super) fn put(&mut self, key: &[u8], value: &[u8]) {
            self.0("put", &[key, value]);
        }

        pub(super) fn delete(&mut self, key: &[u8]) {
            self.0("delete", &[key]);
        }

        pub(super) fn has_role(&self, name: &str) -> bool {
            self.0("has_role", &[name.as_bytes()]).is_some()
        }

        pub(super) fn send(&mut self, name: &str, data: &[u8]) {
            self.0("send", &[name.as_bytes(), data]);
        }

        pub(super) fn client_of(&self, key: Key) -> (Key, usize) {
            let answer = self.0("client_of", &[&key.0]).unwrap_or_default();
            (Key(*answer.first_chunk().expect("a key comes first")), answer[32].into())
        }

        pub(super) fn key_has_role(&self, key: Key, name: &str) -> bool {
            self.0("key_has_role", &[&key.0, name.as_bytes()]).is_some()
        }

        pub(super) fn sha256(&self, data: &[u8]) -> [u8; 32] {
            sha256(data)
        }

        pub(super) fn ed25519(&self, key: Key, signature: &[u8; 64], data: &[u8]) -> bool {
            self.0("ed25519", &[&key.0, signature, data]).is_some()
        }

        pub(super) fn ledger_id(&self) -> [u8; 32] {
            LEDGER_ID
        }
    }

    /// FIPS 180-4, so that this file needs no further crate in a project.
    fn sha256(data: &[u8]) -> [u8; 32] {
        // The first 32 bits of the fraction of a prime's square or cube root.
        let fraction = |prime: u128, degree: u32| {
            let fits = |root: &u128| root.pow(degree) <= prime << (32 * degree);
            let root = (0..36).rev().fold(0, |root, bit| Some(root | 1 << bit).filter(fits).unwrap_or(root));
            u32::try_from(root & 0xffff_ffff).expect("it has 32 bits")
        };
        let primes = Vec::from_iter((2..312).filter(|number| (2..*number).all(|less| number % less != 0)));
        let constants = Vec::from_iter(primes.iter().map(|prime| fraction(*prime, 3)));
        let mut state: [u32; 8] = std::array::from_fn(|at| fraction(primes[at], 2));
        let mut padded = [data, &[0x80]].concat();
        padded.resize((data.len() + 9).next_multiple_of(64) - 8, 0);
        padded.extend((8 * data.len() as u64).to_be_bytes());
        let sum = |terms: &[u32]| terms.iter().fold(0, |sum: u32, term| sum.wrapping_add(*term));
        let turned = |word: u32, one, other| word.rotate_right(one) ^ word.rotate_right(other);
        for block in padded.chunks(64) {
            let word = |bytes: &[u8]| u32::from_be_bytes(bytes.try_into().expect("it has 4 bytes"));
            let (mut words, mut work) = (Vec::from_iter(block.chunks(4).map(word)), state);
            for (at, constant) in constants.iter().enumerate() {
                let (early, late) = (words[at + 1], words[at + 14]);
                words.push(sum(&[
                    words[at],
                    turned(early, 7, 18) ^ early >> 3,
                    words[at + 9],
                    turned(late, 17, 19) ^ late >> 10,
                ]));
                let [a, b, c, d, e, f, g, h] = work;
                let first =
                    sum(&[h, turned(e, 6, 11) ^ e.rotate_right(25), e & f ^ !e & g, *constant, words[at]]);
                let second = sum(&[turned(a, 2, 13) ^ a.rotate_right(22), a & b ^ a & c ^ b & c]);
                work = [sum(&[first, second]), a, b, c, sum(&[d, first]), e, f, g];
            }
            state = std::array::from_fn(|at| sum(&[state[at], work[at]]));
        }
        std::array::from_fn(|at| state[at / 4].to_be_bytes()[at % 4])
    }
}

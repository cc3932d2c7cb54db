//! The SDK for Quorate contracts. `quorate contract new` copies this file into a project.
//!
//! Write `fn handle(&mut Ledger, Request) -> Result<impl Serialize>`, and name it in `contract!`.
//! Requests, outputs and values are JSON. If `handle` returns an error or panics, the call fails with that
//! message, and the ledger discards its writes. In tests, `TestLedger` stands in for the ledger.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::any::Any;
use std::fmt;

#[cfg(not(target_arch = "wasm32"))]
use native::Host;
#[cfg(not(target_arch = "wasm32"))]
pub use native::{TestLedger, serve};
#[cfg(target_arch = "wasm32")]
use wasm::Host;
#[cfg(target_arch = "wasm32")]
pub use wasm::serve;

/// Makes the function `$handle` the contract.
macro_rules! contract {
    ($handle:path) => {
        #[cfg_attr(target_arch = "wasm32", unsafe(no_mangle))]
        pub extern "C" fn call() {
            $crate::quorate::serve($handle);
        }
    };
}
pub(crate) use contract;

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a call fails. `?` and `.into()` make one from a text, or from any other error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error(pub String);

impl<E: fmt::Display> From<E> for Error {
    fn from(why: E) -> Self {
        Self(why.to_string())
    }
}

/// One call's view of the ledger: its context, and the contract's own keys.
pub struct Ledger {
    /// The context, followed by the request.
    input: Vec<u8>,
    host: Host,
}

impl Ledger {
    /// The name under which the contract is deployed.
    pub fn name(&self) -> &str {
        std::str::from_utf8(&self.input[..32]).unwrap_or_default().trim_end_matches('\0')
    }

    /// The caller's first key. Use it for ownership: it stays when the client replaces its key.
    pub fn client(&self) -> Key {
        Key(self.field(32))
    }

    /// The key that signed the call.
    pub fn sender(&self) -> Key {
        Key(self.field(64))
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

    fn answer<R: DeserializeOwned, O: Serialize>(&mut self, handle: Handle<R, O>) -> Result<Vec<u8>> {
        let request =
            serde_json::from_slice(&self.input[148..]).map_err(|why| format!("bad request: {why}"))?;
        Ok(serde_json::to_vec(&handle(self, request)?)?)
    }
}

type Handle<R, O> = fn(&mut Ledger, R) -> Result<O>;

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
    use super::{DeserializeOwned, Error, Handle, Ledger, Serialize, panic_text};

    // The ledger checks every address, so the functions that only read the memory are safe.
    #[link(wasm_import_module = "quorate")]
    unsafe extern "C" {
        fn input(buffer: *mut u8, capacity: usize) -> isize;
        fn get(key: *const u8, length: usize, buffer: *mut u8, capacity: usize) -> isize;
        fn next(from: *const u8, length: usize, buffer: *mut u8, capacity: usize) -> isize;
        safe fn put(key: *const u8, length: usize, value: *const u8, value_length: usize);
        safe fn delete(key: *const u8, length: usize);
        safe fn has_role(name: *const u8, length: usize) -> u32;
        safe fn finish(ok: u32, output: *const u8, length: usize) -> !;
    }

    /// Runs one call. `contract!` calls this.
    pub fn serve<R: DeserializeOwned, O: Serialize>(handle: Handle<R, O>) {
        let end = |ok, output: &[u8]| finish(ok, output.as_ptr(), output.len());
        std::panic::set_hook(Box::new(move |panic| {
            let place = panic.location().map(|at| format!(" (at {}:{})", at.file(), at.line()));
            end(0, (panic_text(panic.payload()) + &place.unwrap_or_default()).as_bytes())
        }));
        // SAFETY: the ledger writes only into the buffer.
        let input = read(|buffer| unsafe { input(buffer.as_mut_ptr(), buffer.len()) }).unwrap_or_default();
        match (Ledger { input, host: Host }).answer(handle) {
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
    }
}

/// The ledger of tests.
#[cfg(not(target_arch = "wasm32"))]
mod native {
    use super::{DeserializeOwned, Error, Handle, Key, Ledger, Result, Serialize, panic_text};
    use serde_json::{Value, json};
    use std::collections::BTreeMap;
    use std::fs::File;
    use std::io::Write;
    use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
    use std::sync::atomic::{AtomicUsize, Ordering};

    const NAME: &str = env!("CARGO_PKG_NAME");

    /// Outside WebAssembly, only a [`TestLedger`] can call a contract.
    pub fn serve<R: DeserializeOwned, O: Serialize>(_: Handle<R, O>) {
        panic!("build the contract with: quorate contract build");
    }

    /// A ledger in memory. `quorate contract test` repeats its calls in the real sandbox, which counts fuel.
    pub struct TestLedger<R, O> {
        /// The time of the next call, in milliseconds since 1970.
        pub time_ms: u64,
        height: u64,
        handle: Handle<R, O>,
        keys: BTreeMap<Vec<u8>, Vec<u8>>,
        roles: BTreeMap<Key, Vec<String>>,
        senders: BTreeMap<Key, Key>,
        recording: Option<File>,
    }

    impl<R: DeserializeOwned, O: Serialize> TestLedger<R, O> {
        /// A ledger without keys or roles, for the contract `handle`.
        pub fn new(handle: Handle<R, O>) -> Self {
            static LEDGERS: AtomicUsize = AtomicUsize::new(0);
            let recording = std::env::var_os("QUORATE_CONTRACT_RECORDINGS").map(|dir| {
                let name = format!("{}-{}", std::process::id(), LEDGERS.fetch_add(1, Ordering::Relaxed));
                File::create(std::path::Path::new(&dir).join(name)).expect("a file for the recording")
            });
            let (keys, roles, senders) = Default::default();
            Self { time_ms: 0, height: 0, handle, keys, roles, senders, recording }
        }

        /// Gives `client` a role of this contract, like `deploy --give`.
        pub fn give(&mut self, role: &str, client: Key) {
            self.roles.entry(client).or_default().push(format!("{NAME}.{role}"));
        }

        /// Lets `client` sign its further calls with the key `new`.
        pub fn rotate(&mut self, client: Key, new: Key) {
            self.senders.insert(client, new);
        }

        /// Sets a key without a call, for example to test the data of an older version.
        pub fn put(&mut self, key: &str, value: Value) {
            self.record(&json!({ "put": { "key": key, "value": value.to_string() } }));
            self.keys.insert(key.into(), value.to_string().into());
        }

        /// The value of `key`.
        pub fn get(&self, key: &str) -> Option<Value> {
            serde_json::from_slice(self.keys.get(key.as_bytes())?).ok()
        }

        /// Calls the contract as `client`, in a block of its own. Returns the output, or why the call failed.
        pub fn call(&mut self, client: Key, request: Value) -> Result<Value, String> {
            self.height += 1;
            let (mut input, height) = (Vec::from(NAME), self.height.to_be_bytes());
            input.resize(32, 0);
            let sender = self.senders.get(&client).unwrap_or(&client);
            let context =
                [&client.0[..], &sender.0, &height, &[0; 4], &self.time_ms.to_be_bytes(), &height.repeat(4)];
            input.extend(context.concat().into_iter().chain(request.to_string().into_bytes()));
            let roles = self.roles.get(&client).cloned().unwrap_or_default();
            let mut ledger = Ledger { input, host: Host { keys: self.keys.clone(), roles } };
            let answer = match catch_unwind(AssertUnwindSafe(|| ledger.answer(self.handle))) {
                Ok(answer) => answer,
                Err(panic) => {
                    Err(panic.downcast_ref().cloned().unwrap_or_else(|| Error(panic_text(&*panic))))
                }
            };
            let Ledger { input, host: Host { keys, roles } } = ledger;
            let output = answer.as_deref().unwrap_or_else(|Error(why)| why.as_bytes());
            let test = std::thread::current().name().unwrap_or_default().to_owned();
            self.record(&json!({ "call": { "test": test, "input": input, "roles": roles, "ok": answer.is_ok(), "output": output } }));
            let output = answer.map_err(|Error(why)| why)?;
            self.keys = keys;
            Ok(serde_json::from_slice(&output).expect("an output is JSON"))
        }

        fn record(&mut self, event: &Value) {
            if let Some(file) = &mut self.recording {
                file.write_all(format!("{event}\n").as_bytes()).expect("room for the recording");
            }
        }
    }

    pub(super) struct Host {
        keys: BTreeMap<Vec<u8>, Vec<u8>>,
        roles: Vec<String>,
    }

    /// Ends the call as the sandbox would, if `bytes` is longer than `most`.
    fn limited<'b>(what: &str, bytes: &'b [u8], most: usize) -> &'b [u8] {
        if bytes.len() > most { resume_unwind(Box::new(Error(format!("{what} too long")))) } else { bytes }
    }

    impl Host {
        pub(super) fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
            self.keys.get(limited("key", key, 1_024)).cloned()
        }

        pub(super) fn next(&self, from: &[u8]) -> Option<Vec<u8>> {
            self.keys.range(limited("key", from, 1_025).to_vec()..).next().map(|(key, _)| key.clone())
        }

        pub(super) fn put(&mut self, key: &[u8], value: &[u8]) {
            self.keys.insert(limited("key", key, 1_024).to_vec(), limited("value", value, 64 << 10).to_vec());
        }

        pub(super) fn delete(&mut self, key: &[u8]) {
            self.keys.remove(limited("key", key, 1_024));
        }

        pub(super) fn has_role(&self, name: &str) -> bool {
            self.roles.iter().any(|role| role == name)
        }
    }
}

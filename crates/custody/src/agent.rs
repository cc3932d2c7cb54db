//! A client of the SSH agent protocol, on a Unix socket. It only lists keys, and signs.
//!
//! Each request has a connection of its own. So no late answer meets the next request, and an agent can
//! restart at any time.

use crate::error::{SignError, SignFault};
use quorate_types::layout::{LayoutError, Reader, Writer};
use quorate_types::{PublicKey, Signature};
use socket2::{Domain, SockAddr, Socket, Type};
use std::io::{ErrorKind, Read, Write};
use std::path::Path;
use std::time::{Duration, Instant};

const FAILURE: u8 = 5;
const LIST: u8 = 11;
const KEYS: u8 = 12;
const SIGN: u8 = 13;
const SIGNATURE: u8 = 14;
const ED25519: &[u8] = b"ssh-ed25519";
/// OpenSSH sends no longer message.
const MAX_ANSWER_BYTES: usize = 256 << 10;

/// An Ed25519 key that an agent offers.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Offered {
    /// The public key.
    pub key: PublicKey,
    /// Its comment. For a key in a PKCS#11 token, OpenSSH puts the key's label there.
    pub label: String,
}

/// How errors name the agent at `socket`.
pub fn name(socket: &Path) -> String {
    format!("the agent at {}", socket.display())
}

/// The Ed25519 keys of the agent at `socket`.
///
/// # Errors
/// If it gives no list within `limit`.
pub fn list(socket: &Path, limit: Duration) -> Result<Vec<Offered>, SignError> {
    let answer = exchange(socket, &[LIST], limit);
    answer.and_then(|answer| keys_in(&answer)).map_err(|fault| SignError::new(name(socket), fault))
}

/// Asks for a signature, and does not verify it.
pub(crate) fn sign(
    socket: &Path,
    key: &PublicKey,
    message: &[u8],
    limit: Duration,
) -> Result<Signature, SignFault> {
    let key = Writer::untagged().long(ED25519).long(&key.0).finish();
    signature_in(&exchange(
        socket,
        &Writer::untagged().u8(SIGN).long(&key).long(message).u32(0).finish(),
        limit,
    )?)
}

/// Reads an agent's answer to a request for its keys, without the length before it.
///
/// # Errors
/// If it is a refusal, or malformed.
pub fn keys_in(answer: &[u8]) -> Result<Vec<Offered>, SignFault> {
    read(answer, KEYS, |reader| {
        let mut keys = Vec::new();
        for _ in 0..reader.u32()? {
            let (key, label) = (ed25519(reader.long()?), String::from_utf8_lossy(reader.long()?));
            keys.extend(key.ok().map(|key| Offered { key: PublicKey(key), label: label.into_owned() }));
        }
        Ok(keys)
    })
}

/// Like [`keys_in`], for the answer to a request for a signature.
///
/// # Errors
/// If it is a refusal, or malformed.
pub fn signature_in(answer: &[u8]) -> Result<Signature, SignFault> {
    read(answer, SIGNATURE, |reader| ed25519(reader.long()?).map(Signature))
}

fn read<T>(
    answer: &[u8],
    kind: u8,
    fields: impl FnOnce(&mut Reader<'_>) -> Result<T, LayoutError>,
) -> Result<T, SignFault> {
    match answer.split_first() {
        Some((&FAILURE, _)) => Err(SignFault::Refused),
        Some((first, rest)) if *first == kind => {
            let mut reader = Reader::new(rest);
            fields(&mut reader)
                .and_then(|found| reader.end().map(|()| found))
                .map_err(|_| SignFault::Malformed)
        }
        _ => Err(SignFault::Malformed),
    }
}

/// A key or a signature, after the name of its algorithm.
fn ed25519<const N: usize>(blob: &[u8]) -> Result<[u8; N], LayoutError> {
    let mut reader = Reader::new(blob);
    let (kind, bytes) = (reader.long()?, reader.long()?);
    reader.end()?;
    bytes.try_into().ok().filter(|_| kind == ED25519).ok_or(LayoutError::Invalid("algorithm"))
}

/// Sends one request, and returns the answer. `limit` covers the whole exchange, even if bytes trickle.
fn exchange(path: &Path, request: &[u8], limit: Duration) -> Result<Vec<u8>, SignFault> {
    let (begun, socket) = (Instant::now(), Socket::new(Domain::UNIX, Type::STREAM, None)?);
    let timed = |step: &mut dyn FnMut(&Socket) -> std::io::Result<usize>| loop {
        let left = limit.checked_sub(begun.elapsed()).ok_or(SignFault::Late(limit))?;
        // A timeout of zero would mean none.
        let left = Some(left.clamp(Duration::from_millis(1), Duration::from_secs(86_400)));
        match socket.set_write_timeout(left).and_then(|()| socket.set_read_timeout(left)) {
            // macOS says so once the agent has closed the connection. Its answer may still be unread.
            Err(error) if error.kind() == ErrorKind::InvalidInput => {}
            other => other?,
        }
        match step(&socket) {
            Ok(0) => return Err(SignFault::Failed("it has closed the connection".to_owned())),
            Err(error) if matches!(error.kind(), ErrorKind::Interrupted | ErrorKind::WouldBlock) => {}
            other => return Ok(other?),
        }
    };
    let (address, framed) = (SockAddr::unix(path)?, Writer::untagged().long(request).finish());
    timed(&mut |socket| socket.connect(&address).map(|()| 1))?;
    let mut sent = 0;
    while sent < framed.len() {
        sent += timed(&mut |mut socket| socket.write(&framed[sent..]))?;
    }
    let receive = |buffer: &mut [u8]| {
        let mut filled = 0;
        while filled < buffer.len() {
            filled += timed(&mut |mut socket| socket.read(&mut buffer[filled..]))?;
        }
        Ok::<_, SignFault>(())
    };
    let mut length = [0; 4];
    receive(&mut length)?;
    let length = Some(u32::from_be_bytes(length) as usize).filter(|length| *length <= MAX_ANSWER_BYTES);
    let mut answer = vec![0; length.ok_or(SignFault::Malformed)?];
    receive(&mut answer).map(|()| answer)
}

#[cfg(test)]
mod tests;

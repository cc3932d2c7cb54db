//! Mends the `:authority` of HTTP/2 requests before the library sees it.
//!
//! gRPC clients put all sorts of text there: etcd's Go client 3.5.0 a list of its endpoints, and others
//! the path of a Unix socket. etcd ignores it, but `h2` resets the stream unless it is a host and a port.
//!
//! Such a value is replaced with as many underscores. HPACK's table counts only lengths, so both
//! sides keep the same entries, and later references to the value need no mending. Whatever this module
//! does not understand passes unchanged, for `h2` to judge.

use axum::http::uri::Authority;
use bytes::{Buf, BytesMut};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The length of a frame's header.
const HEAD: usize = 9;
/// The longest payload that the server accepts.
const MAX_PAYLOAD: usize = 16_384;
const HEADERS: u8 = 1;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
const FILLER: u8 = b'_';

/// The symbols of HPACK's Huffman code, for each length from 5 bits on. The code is canonical, so their
/// order gives their bits (RFC 7541, appendix B).
const SYMBOLS: [&[u8]; 11] = [
    b"012aceiost",
    b" %-./3456789=A_bdfghlmnpru",
    b":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz",
    b"&*,;XZ",
    b"",
    b"!\"()?",
    b"'+|",
    b"#>",
    b"\0$@[]~",
    b"^}",
    b"<`{",
];

/// How many symbols each further length has. No valid authority has one, so all are read as zero.
const RARE: [usize; 15] = [0, 0, 0, 3, 8, 13, 26, 29, 12, 4, 15, 19, 29, 0, 3];

/// Whether `authority` stands for one that was not valid.
pub(super) fn is_replaced(authority: &Authority) -> bool {
    authority.as_str().bytes().all(|byte| byte == FILLER)
}

/// A connection whose incoming bytes are mended.
pub(super) struct Mended<S> {
    stream: S,
    frames: Frames,
}

impl<S> Mended<S> {
    pub(super) fn new(stream: S) -> Self {
        Self { stream, frames: Frames::default() }
    }
}

#[derive(Default)]
enum State {
    #[default]
    Preface,
    Frames,
    /// The client speaks HTTP/1.
    Other,
}

#[derive(Default)]
struct Frames {
    state: State,
    /// The beginning of the preface, of a frame's header, or of a HEADERS frame.
    held: Vec<u8>,
    /// How many further bytes pass unseen.
    passing: usize,
    ready: BytesMut,
}

impl Frames {
    fn feed(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let wanted = if self.passing > 0 { self.passing } else { self.needed() - self.held.len() };
            let part;
            (part, bytes) = bytes.split_at(wanted.min(bytes.len()));
            if self.passing > 0 {
                self.passing -= part.len();
                self.ready.extend_from_slice(part);
            } else {
                self.held.extend_from_slice(part);
                self.release();
            }
        }
    }

    /// How long `held` must be for the next decision.
    fn needed(&self) -> usize {
        match (&self.state, &self.held[..]) {
            (State::Preface, _) => PREFACE.len(),
            (_, held @ [_, _, _, HEADERS, ..]) if length(held) <= MAX_PAYLOAD => HEAD + length(held),
            _ => HEAD,
        }
    }

    /// Passes `held` on, if it is complete.
    fn release(&mut self) {
        match self.state {
            State::Preface if !PREFACE.starts_with(&self.held) => {
                (self.state, self.passing) = (State::Other, usize::MAX);
            }
            _ if self.held.len() < self.needed() => return,
            State::Preface => self.state = State::Frames,
            _ => {
                self.passing = HEAD + length(&self.held) - self.held.len();
                if self.held.len() > HEAD {
                    mend(&mut self.held);
                }
            }
        }
        self.ready.extend_from_slice(&self.held);
        self.held.clear();
    }
}

fn length(frame: &[u8]) -> usize {
    frame[..3].iter().fold(0, |length, byte| length << 8 | usize::from(*byte))
}

/// Replaces the authority in a HEADERS frame if it is not valid. Returns `None` if nothing has changed.
fn mend(frame: &mut Vec<u8>) -> Option<()> {
    let (is_padded, has_priority) = (frame[4] & PADDED != 0, frame[4] & PRIORITY != 0);
    let end = frame.len().checked_sub(if is_padded { frame[HEAD].into() } else { 0 })?;
    let mut rest = frame.get(HEAD + usize::from(is_padded) + 5 * usize::from(has_priority)..end)?;
    let (from, value) = loop {
        // RFC 7541, section 6: a reference, a literal that enters the table, its new size, another literal.
        let (bits, is_literal) = match rest.first()? {
            0x80.. => (7, false),
            0x40.. => (6, true),
            0x20.. => (5, false),
            _ => (4, true),
        };
        let index = integer(&mut rest, bits)?;
        if is_literal {
            let is_authority = index == 1
                || index == 0 && string(&mut rest)?.text().is_some_and(|name| name == b":authority");
            let (from, value) = (end - rest.len(), string(&mut rest)?);
            if is_authority {
                break (from, value.text()?);
            }
        }
    };
    let to = end - rest.len();
    if Authority::try_from(&value[..]).is_ok() {
        return None;
    }
    let new = [plain_length(value.len())?, vec![FILLER; value.len()]].concat();
    let length =
        Some(frame.len() - HEAD - (to - from) + new.len()).filter(|length| *length <= MAX_PAYLOAD)?;
    frame[..3].copy_from_slice(&u32::try_from(length).ok()?.to_be_bytes()[1..]);
    frame.splice(from..to, new);
    Some(())
}

/// Takes an integer that begins in the last `bits` of a byte (RFC 7541, section 5.1).
fn integer(bytes: &mut &[u8], bits: u8) -> Option<usize> {
    let most = (1 << bits) - 1;
    let mut value = usize::from(*bytes.split_off_first()?) & most;
    if value < most {
        return Some(value);
    }
    for shift in [0, 7, 14, 21] {
        let byte = *bytes.split_off_first()?;
        value += usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

/// What precedes a string of `length` bytes that is not coded.
fn plain_length(length: usize) -> Option<Vec<u8>> {
    let Some(rest) = length.checked_sub(0x7f) else { return Some(vec![u8::try_from(length).ok()?]) };
    let high = u8::try_from(rest >> 7).ok().filter(|high| *high < 0x80)?;
    Some(vec![0x7f, 0x80 | u8::try_from(rest & 0x7f).ok()?, high])
}

struct Literal<'a> {
    is_coded: bool,
    bytes: &'a [u8],
}

fn string<'a>(bytes: &mut &'a [u8]) -> Option<Literal<'a>> {
    let (is_coded, length) = (*bytes.first()? >= 0x80, integer(bytes, 7)?);
    Some(Literal { is_coded, bytes: bytes.split_off(..length)? })
}

impl Literal<'_> {
    fn text(&self) -> Option<Vec<u8>> {
        if !self.is_coded {
            return Some(self.bytes.to_vec());
        }
        // `rank` counts from the first code of the length `bits`.
        let (mut text, mut bits, mut rank) = (Vec::new(), 0_usize, 0);
        for bit in self.bytes.iter().flat_map(|byte| (0..8).rev().map(move |at| byte >> at & 1)) {
            (bits, rank) = (bits + 1, rank << 1 | usize::from(bit));
            let Some(row) = bits.checked_sub(5) else { continue };
            let rare = || RARE.get(row - SYMBOLS.len()).map(|count| &[0; 32][..*count]);
            let symbols = SYMBOLS.get(row).copied().or_else(rare)?;
            if let Some(symbol) = symbols.get(rank) {
                text.push(*symbol);
                (bits, rank) = (0, 0);
            } else {
                rank -= symbols.len();
            }
        }
        (bits < 8).then_some(text)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Mended<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (Self { stream, frames }, before) = (&mut *self, into.filled().len());
        while frames.ready.is_empty() {
            ready!(Pin::new(&mut *stream).poll_read(context, into))?;
            if into.filled().len() == before || matches!(frames.state, State::Other) {
                return Poll::Ready(Ok(()));
            }
            frames.feed(&into.filled()[before..]);
            into.set_filled(before);
        }
        let count = frames.ready.len().min(into.remaining());
        into.put_slice(&frames.ready[..count]);
        frames.ready.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Mended<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests;

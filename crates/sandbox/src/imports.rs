//! The functions that a contract may import from the module `quorate`.
//!
//! All parameters and results are `i32`. A function that reads fills the contract's buffer as far as it
//! can, and returns the full length, or −1 if there is nothing. So the host never calls the contract.

use crate::fuel::{
    self, CHANGE, CLIENT, HASH, HASHED_BYTE, IMPORT, LOOKUP, SEND, SIGNATURE, STEP, WRITTEN_BYTE,
};
use crate::limits::{KEY_BYTES, MESSAGE_BYTES, MESSAGES, VALUE_BYTES};
use crate::run::{Entry, Sent};
use crate::{Call, Ending, Fault, State};
use quorate_crypto::sha256;
use quorate_types::{PublicKey, Signature};
use std::ops::Range;
use wasmparser::{FuncType, ValType};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Import {
    /// `(buffer, capacity) → length`
    Input,
    /// `(key, length, buffer, capacity) → length`
    Get,
    /// `(from, length, buffer, capacity) → length`
    Next,
    /// `(key, length, value, length)`
    Put,
    /// `(key, length)`
    Delete,
    /// `(name, length) → 0 or 1`
    HasRole,
    /// `(ok, output, length)`, which does not return
    Finish,
    /// `(name, length, data, length)`
    Send,
    /// `(buffer, capacity) → length`
    Message,
    /// `(key, first key) → standing`
    ClientOf,
    /// `(key, name, length) → 0 or 1`
    KeyHasRole,
    /// `(data, length, hash)`
    Sha256,
    /// `(key, signature, data, length) → 0 or 1`
    Ed25519,
    /// `(id)`
    LedgerId,
}

impl Import {
    pub(crate) fn find(module: &str, name: &str, wanted: &FuncType) -> Option<Self> {
        let import = match (module, name) {
            ("quorate", "input") => Self::Input,
            ("quorate", "get") => Self::Get,
            ("quorate", "next") => Self::Next,
            ("quorate", "put") => Self::Put,
            ("quorate", "delete") => Self::Delete,
            ("quorate", "has_role") => Self::HasRole,
            ("quorate", "finish") => Self::Finish,
            ("quorate", "send") => Self::Send,
            ("quorate", "message") => Self::Message,
            ("quorate", "client_of") => Self::ClientOf,
            ("quorate", "key_has_role") => Self::KeyHasRole,
            ("quorate", "sha256") => Self::Sha256,
            ("quorate", "ed25519") => Self::Ed25519,
            ("quorate", "ledger_id") => Self::LedgerId,
            _ => return None,
        };
        let (parameters, results) = import.arity();
        (*wanted == FuncType::new(vec![ValType::I32; parameters], vec![ValType::I32; results]))
            .then_some(import)
    }

    /// The numbers of parameters and of results.
    pub(crate) const fn arity(self) -> (usize, usize) {
        match self {
            Self::Input | Self::HasRole | Self::Message | Self::ClientOf => (2, 1),
            Self::Get | Self::Next | Self::Ed25519 => (4, 1),
            Self::Put | Self::Send => (4, 0),
            Self::Delete => (2, 0),
            Self::Finish | Self::Sha256 => (3, 0),
            Self::KeyHasRole => (3, 1),
            Self::LedgerId => (1, 0),
        }
    }

    /// Whether version 6 of the rules has this import.
    pub(crate) const fn is_first(self) -> bool {
        matches!(
            self,
            Self::Input | Self::Get | Self::Next | Self::Put | Self::Delete | Self::HasRole | Self::Finish
        )
    }
}

/// What an import can reach while the contract is suspended.
pub(crate) struct Host<'h> {
    pub(crate) entry: Entry,
    pub(crate) call: &'h Call<'h>,
    pub(crate) sent: &'h mut Vec<Sent>,
    pub(crate) state: &'h mut dyn State,
    pub(crate) memory: &'h mut [u8],
    pub(crate) fuel: &'h mut i64,
}

impl Host<'_> {
    /// Returns the import's result, if it has one, or ends the call.
    pub(crate) fn serve(&mut self, import: Import, [a, b, c, d]: [u32; 4]) -> Result<Option<i32>, Ending> {
        let served = match import {
            Import::Input => self.input(Entry::Call, (a, b)).map(Some),
            Import::Message => self.input(Entry::Receive, (a, b)).map(Some),
            Import::Send => self.send((a, b), (c, d)).map(|()| None),
            Import::ClientOf => self.client_of(a, b).map(Some),
            Import::KeyHasRole => self.key_has_role(a, (b, c)).map(Some),
            Import::Sha256 => self.sha256((a, b), c).map(|()| None),
            Import::Ed25519 => self.ed25519(a, b, (c, d)).map(Some),
            Import::LedgerId => self.ledger_id(a).map(|()| None),
            Import::Get => self.get((a, b), (c, d)).map(Some),
            Import::Next => self.next((a, b), (c, d)).map(Some),
            Import::Put => self.put((a, b), (c, d)).map(|()| None),
            Import::Delete => self.delete((a, b)).map(|()| None),
            Import::HasRole => self.has_role((a, b)).map(Some),
            Import::Finish => return Err(self.finish(a != 0, (b, c)).unwrap_or_else(Ending::Failed)),
        };
        served.map_err(Ending::Failed)
    }

    /// W8: keeps a receiver from taking a message for a call, and from using the signer's roles.
    fn only_in(&self, entry: Entry) -> Result<(), Fault> {
        match self.entry {
            same if same == entry => Ok(()),
            Entry::Call => Err(Fault::NoMessage),
            Entry::Receive => Err(Fault::NoCaller),
        }
    }

    fn input(&mut self, entry: Entry, buffer: Span) -> Result<i32, Fault> {
        self.pay(IMPORT)?;
        self.only_in(entry)?;
        self.give(self.within(buffer)?, Some(self.call.input))
    }

    fn get(&mut self, key: Span, buffer: Span) -> Result<i32, Fault> {
        self.pay(LOOKUP)?;
        let (key, buffer) = (self.take(key, KEY_BYTES, Fault::LongKey)?, self.within(buffer)?);
        let value = self.state.get(&self.memory[key]);
        self.pay(fuel::of_bytes(value.as_ref().map_or(0, |value| value.len())))?;
        self.give(buffer, value.as_deref())
    }

    fn next(&mut self, from: Span, buffer: Span) -> Result<i32, Fault> {
        self.pay(STEP)?;
        // To step over the longest key, a contract appends a zero to it.
        let (from, buffer) = (self.take(from, KEY_BYTES + 1, Fault::LongKey)?, self.within(buffer)?);
        let key = self.state.next(&self.memory[from]);
        self.give(buffer, key.as_deref())
    }

    fn put(&mut self, key: Span, value: Span) -> Result<(), Fault> {
        self.pay(CHANGE)?;
        let key = self.take(key, KEY_BYTES, Fault::LongKey)?;
        let value = self.take(value, VALUE_BYTES, Fault::LongValue)?;
        self.pay((key.len() + value.len()) as u64 * WRITTEN_BYTE)?;
        self.state.put(&self.memory[key], &self.memory[value]);
        Ok(())
    }

    fn delete(&mut self, key: Span) -> Result<(), Fault> {
        self.pay(CHANGE)?;
        let key = self.take(key, KEY_BYTES, Fault::LongKey)?;
        self.pay(key.len() as u64 * WRITTEN_BYTE)?;
        self.state.delete(&self.memory[key]);
        Ok(())
    }

    fn has_role(&mut self, name: Span) -> Result<i32, Fault> {
        self.pay(IMPORT)?;
        self.only_in(Entry::Call)?;
        let name = self.take(name, KEY_BYTES, Fault::LongKey)?;
        Ok(str::from_utf8(&self.memory[name]).is_ok_and(|name| self.state.has_role(name)).into())
    }

    fn send(&mut self, to: Span, data: Span) -> Result<(), Fault> {
        self.pay(SEND)?;
        let to = self.take(to, KEY_BYTES, Fault::LongKey)?;
        let data = self.take(data, MESSAGE_BYTES, Fault::LongMessage)?;
        if self.sent.len() == MESSAGES {
            return Err(Fault::TooManyMessages);
        }
        self.sent.push(Sent { to: self.memory[to].to_vec(), data: self.memory[data].to_vec() });
        Ok(())
    }

    fn client_of(&mut self, key: u32, first: u32) -> Result<i32, Fault> {
        self.pay(CLIENT)?;
        let (client, standing) = self.state.client_of(PublicKey(self.read(key)?));
        self.write(first, &client.0).map(|()| standing as i32)
    }

    fn key_has_role(&mut self, key: u32, name: Span) -> Result<i32, Fault> {
        self.pay(CLIENT)?;
        let (key, name) = (PublicKey(self.read(key)?), self.take(name, KEY_BYTES, Fault::LongKey)?);
        Ok(str::from_utf8(&self.memory[name]).is_ok_and(|name| self.state.key_has_role(key, name)).into())
    }

    fn sha256(&mut self, data: Span, hash: u32) -> Result<(), Fault> {
        self.pay(HASH)?;
        let data = self.hashed(data)?;
        self.write(hash, &sha256(&self.memory[data]).0)
    }

    fn ed25519(&mut self, key: u32, signature: u32, data: Span) -> Result<i32, Fault> {
        self.pay(SIGNATURE)?;
        let (key, signature) = (PublicKey(self.read(key)?), Signature(self.read(signature)?));
        let data = self.hashed(data)?;
        Ok(self.state.is_signed(key, signature, &self.memory[data]).into())
    }

    fn ledger_id(&mut self, id: u32) -> Result<(), Fault> {
        self.pay(IMPORT)?;
        self.write(id, &self.state.ledger_id().0)
    }

    fn finish(&mut self, is_ok: bool, output: Span) -> Result<Ending, Fault> {
        self.pay(IMPORT)?;
        let output = self.take(output, self.call.max_output, Fault::LongOutput)?;
        let output = self.memory[output].to_vec();
        Ok(if is_ok { Ending::Committed(output) } else { Ending::Refused(output) })
    }

    fn pay(&mut self, price: u64) -> Result<(), Fault> {
        *self.fuel = self.fuel.saturating_sub_unsigned(price);
        if *self.fuel < 0 { Err(Fault::OutOfFuel) } else { Ok(()) }
    }

    fn within(&self, (address, length): Span) -> Result<Range<usize>, Fault> {
        let fits = u64::from(address) + u64::from(length) <= self.memory.len() as u64;
        fits.then(|| address as usize..address as usize + length as usize).ok_or(Fault::Address)
    }

    /// Pays for bytes that the contract passes, of which there may be `most`.
    fn take(&mut self, span: Span, most: usize, too_long: Fault) -> Result<Range<usize>, Fault> {
        let range = self.within(span)?;
        if range.len() > most {
            return Err(too_long);
        }
        self.pay(fuel::of_bytes(range.len())).map(|()| range)
    }

    /// Pays for bytes that the ledger hashes.
    fn hashed(&mut self, span: Span) -> Result<Range<usize>, Fault> {
        let range = self.within(span)?;
        self.pay(range.len() as u64 * HASHED_BYTE).map(|()| range)
    }

    /// Reads a key or a signature. The price of the import covers it.
    fn read<const N: usize>(&self, address: u32) -> Result<[u8; N], Fault> {
        self.memory.get(address as usize..).and_then(<[u8]>::first_chunk).copied().ok_or(Fault::Address)
    }

    /// Writes a key or a hash. The price of the import covers it.
    fn write(&mut self, address: u32, bytes: &[u8; 32]) -> Result<(), Fault> {
        let place = self.memory.get_mut(address as usize..).and_then(<[u8]>::first_chunk_mut);
        *place.ok_or(Fault::Address)? = *bytes;
        Ok(())
    }

    /// Pays for as many of `bytes` as fit into `buffer`, and copies them.
    fn give(&mut self, buffer: Range<usize>, bytes: Option<&[u8]>) -> Result<i32, Fault> {
        let Some(bytes) = bytes else { return Ok(-1) };
        let part = &bytes[..bytes.len().min(buffer.len())];
        self.pay(fuel::of_bytes(part.len()))?;
        self.memory[buffer][..part.len()].copy_from_slice(part);
        Ok(i32::try_from(bytes.len()).unwrap_or(i32::MAX))
    }
}

/// An address and a length, as the contract gave them.
type Span = (u32, u32);

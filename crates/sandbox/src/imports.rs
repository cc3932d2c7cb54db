//! The seven functions that a contract may import from the module `quorate`.
//!
//! All parameters and results are `i32`. A function that reads fills the contract's buffer as far as it
//! can, and returns the full length, or −1 if there is nothing. So the host never calls the contract.

use crate::fuel::{self, CHANGE, IMPORT, LOOKUP, STEP, WRITTEN_BYTE};
use crate::limits::{KEY_BYTES, VALUE_BYTES};
use crate::{Call, Ending, Fault};
use std::ops::Range;
use std::sync::Arc;
use wasmparser::{FuncType, ValType};

/// The keys of one contract, and the roles of the sender. A method may unwind.
pub trait State {
    /// The value of `key`.
    fn get(&self, key: &[u8]) -> Option<Arc<[u8]>>;
    /// The first key that is `from` or greater.
    fn next(&self, from: &[u8]) -> Option<Vec<u8>>;
    /// Sets `key`.
    fn put(&mut self, key: &[u8], value: &[u8]);
    /// Removes `key`, if it is present.
    fn delete(&mut self, key: &[u8]);
    /// Whether the sender has the role `name`.
    fn has_role(&self, name: &str) -> bool;
}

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
            _ => return None,
        };
        let (parameters, results) = import.arity();
        (*wanted == FuncType::new(vec![ValType::I32; parameters], vec![ValType::I32; results]))
            .then_some(import)
    }

    /// The numbers of parameters and of results.
    pub(crate) const fn arity(self) -> (usize, usize) {
        match self {
            Self::Input | Self::HasRole => (2, 1),
            Self::Get | Self::Next => (4, 1),
            Self::Put => (4, 0),
            Self::Delete => (2, 0),
            Self::Finish => (3, 0),
        }
    }
}

/// What an import can reach while the contract is suspended.
pub(crate) struct Host<'h> {
    pub(crate) call: &'h Call<'h>,
    pub(crate) state: &'h mut dyn State,
    pub(crate) memory: &'h mut [u8],
    pub(crate) fuel: &'h mut i64,
}

impl Host<'_> {
    /// Returns the import's result, if it has one, or ends the call.
    pub(crate) fn serve(&mut self, import: Import, [a, b, c, d]: [u32; 4]) -> Result<Option<i32>, Ending> {
        let served = match import {
            Import::Input => self.input((a, b)).map(Some),
            Import::Get => self.get((a, b), (c, d)).map(Some),
            Import::Next => self.next((a, b), (c, d)).map(Some),
            Import::Put => self.put((a, b), (c, d)).map(|()| None),
            Import::Delete => self.delete((a, b)).map(|()| None),
            Import::HasRole => self.has_role((a, b)).map(Some),
            Import::Finish => return Err(self.finish(a != 0, (b, c)).unwrap_or_else(Ending::Failed)),
        };
        served.map_err(Ending::Failed)
    }

    fn input(&mut self, buffer: Span) -> Result<i32, Fault> {
        self.pay(IMPORT)?;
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
        let name = self.take(name, KEY_BYTES, Fault::LongKey)?;
        Ok(str::from_utf8(&self.memory[name]).is_ok_and(|name| self.state.has_role(name)).into())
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

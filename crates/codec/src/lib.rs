//! Encodes and decodes peer messages and log records. Only this crate calls the serialisation
//! library.
//!
//! Signing and hashing use separate encodings, which `quorate-types` defines (M1). Decoding checks
//! only sizes (M4); `quorate_crypto::verify_all` checks signatures later.

mod caps;

pub use caps::Caps;

use bincode::config::{BigEndian, Configuration, Fixint, Limit, NoLimit};
use quorate_types::{Message, Record};

/// Why bytes cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The message is too long. The fields are the message's length and the cap, in bytes.
    #[error("a frame of {0} bytes exceeds the cap of {1}")]
    TooLong(usize, usize),
    /// The bytes are not an encoded value. The text is the error message from `bincode`.
    #[error("malformed: {0}")]
    Malformed(String),
    /// Extra bytes follow the value. The field says how many.
    #[error("{0} bytes are left over")]
    Trailing(usize),
    /// A list has more entries than the protocol allows.
    #[error("a list is longer than the protocol allows")]
    ListTooLong,
}

/// The most memory that the decoder may allocate for one value, even if the input is very long.
const MAX_MEMORY_BYTES: usize = 512 * 1024 * 1024;

type Reading<const LIMIT: usize> = Configuration<BigEndian, Fixint, Limit<LIMIT>>;
type Writing = Configuration<BigEndian, Fixint, NoLimit>;

const WRITING: Writing = bincode::config::standard().with_big_endian().with_fixed_int_encoding();

/// Encodes a peer message.
pub fn encode_message(message: &Message) -> Vec<u8> {
    bincode::encode_to_vec(message, WRITING).expect("encoding into memory must succeed")
}

/// Decodes a peer message.
///
/// # Errors
/// If the bytes are not exactly one message, or exceed a cap.
pub fn decode_message(bytes: &[u8], caps: &Caps) -> Result<Message, DecodeError> {
    if bytes.len() > caps.frame {
        return Err(DecodeError::TooLong(bytes.len(), caps.frame));
    }
    let message: Message = decode(bytes)?;
    if caps.admit(&message) { Ok(message) } else { Err(DecodeError::ListTooLong) }
}

/// Encodes a log record.
pub fn encode_record(record: &Record) -> Vec<u8> {
    bincode::encode_to_vec(record, WRITING).expect("encoding into memory must succeed")
}

/// Decodes a log record. There is no need to check list lengths against the caps: this replica
/// wrote the record itself, and the log's checksums show that the record is undamaged.
///
/// # Errors
/// If the bytes are not exactly one record.
pub fn decode_record(bytes: &[u8]) -> Result<Record, DecodeError> {
    decode(bytes)
}

/// Encodes any value of `quorate-types`, for files other than the log.
pub fn encode<T: bincode::Encode>(value: &T) -> Vec<u8> {
    bincode::encode_to_vec(value, WRITING).expect("encoding into memory must succeed")
}

/// The length of the bytes that [`encode`] would return.
pub fn encoded_len<T: bincode::Encode>(value: &T) -> usize {
    let mut counter = bincode::enc::write::SizeWriter::default();
    bincode::encode_into_writer(value, &mut counter, WRITING).expect("counting must succeed");
    counter.bytes_written
}

/// Like [`encode`], but appends the bytes to `out`.
pub fn encode_into<T: bincode::Encode>(value: &T, out: &mut Vec<u8>) {
    bincode::encode_into_std_write(value, out, WRITING).expect("encoding into memory must succeed");
}

/// Decodes a value that [`encode`] has encoded.
///
/// # Errors
/// If the bytes are not exactly one value.
pub fn decode<T: bincode::Decode<()>>(bytes: &[u8]) -> Result<T, DecodeError> {
    let (value, read) =
        read_within_memory(bytes).map_err(|error| DecodeError::Malformed(error.to_string()))?;
    if read == bytes.len() { Ok(value) } else { Err(DecodeError::Trailing(bytes.len() - read)) }
}

/// Decodes a value under a memory limit. `bincode` checks a list's claimed length against the limit
/// before it allocates the list. So a short message that claims a long list is refused at once.
///
/// `bincode` needs the limit as a compile-time constant, so this function picks one of a few fixed
/// limits. The limit is 64 KiB for a short input, and at most about 256 times the input's length
/// otherwise. A valid value needs only about 4 times its encoded length in memory, so it always
/// fits.
fn read_within_memory<T: bincode::Decode<()>>(
    bytes: &[u8],
) -> Result<(T, usize), bincode::error::DecodeError> {
    const KIB: usize = 1024;
    const MIB: usize = 1024 * KIB;
    match bytes.len() {
        ..=4_096 => read_with::<T, { 64 * KIB }>(bytes),
        4_097..=65_536 => read_with::<T, MIB>(bytes),
        65_537..=1_048_576 => read_with::<T, { 16 * MIB }>(bytes),
        1_048_577..=16_777_216 => read_with::<T, { 256 * MIB }>(bytes),
        _ => read_with::<T, MAX_MEMORY_BYTES>(bytes),
    }
}

fn read_with<T: bincode::Decode<()>, const LIMIT: usize>(
    bytes: &[u8],
) -> Result<(T, usize), bincode::error::DecodeError> {
    let reading: Reading<LIMIT> =
        bincode::config::standard().with_big_endian().with_fixed_int_encoding().with_limit::<LIMIT>();
    bincode::decode_from_slice(bytes, reading)
}

#[cfg(test)]
mod tests;

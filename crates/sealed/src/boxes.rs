//! The box: a value under a fresh key, and that key wrapped for each reader.

use crate::keys::{Kem, Reader, ReaderKey, random};
use aes_gcm::aead::{Aead, KeyInit};
use aes_gcm::{Aes256Gcm, Nonce};
use hpke::aead::AesGcm256;
use hpke::kdf::HkdfSha256;
use hpke::{Deserializable, OpModeR, OpModeS, Serializable};
use quorate_proof::sealed::{Context, MAX_READERS, SealError};
use quorate_types::Digest;
use zeroize::Zeroizing;

const ENC_BYTES: usize = 1120;
const GCM_TAG_BYTES: usize = 16;
const WRAP_BYTES: usize = ENC_BYTES + 32 + GCM_TAG_BYTES;
/// The salt, and the length of the value.
const HEAD_BYTES: usize = 32 + 4;
const PADDED_TO: usize = 256;

type Wrap = [u8; WRAP_BYTES];

/// Returns the commitment and the box. Equal readers count once.
pub(crate) fn close(
    context: &Context,
    value: &[u8],
    readers: &[Reader],
) -> Result<(Digest, Vec<u8>), SealError> {
    let mut readers = Vec::from_iter(readers);
    readers.sort_by_cached_key(|reader| reader.to_bytes());
    readers.dedup();
    if !(1..=MAX_READERS).contains(&readers.len()) {
        return Err(SealError::Readers(readers.len()));
    }
    let (salt, key) = (random(), random());
    let commitment = context.commitment(&salt, value)?;
    let info = context.info(&commitment);
    let wrap = |reader: &Reader| {
        let wrapped = hpke::single_shot_seal::<AesGcm256, HkdfSha256, Kem>(
            &OpModeS::Base,
            &reader.0,
            &info.0,
            &key[..],
            &[],
        );
        wrapped.map(|(enc, key)| [&enc.to_bytes()[..], &key].concat()).map_err(|_| SealError::WeakReader)
    };
    let mut wraps = readers.into_iter().map(wrap).collect::<Result<Vec<_>, _>>()?;
    wraps.sort();

    let length = |count: usize| u32::try_from(count).expect("both counts have a limit").to_be_bytes();
    let mut padded = Zeroizing::new(vec![0; padded_size(value.len())]);
    padded[..32].copy_from_slice(&salt[..]);
    padded[32..HEAD_BYTES].copy_from_slice(&length(value.len()));
    padded[HEAD_BYTES..][..value.len()].copy_from_slice(value);
    let body = Aes256Gcm::new((&*key).into()).encrypt(&nonce(&commitment), &padded[..]);
    let body = body.map_err(|_| SealError::LongValue)?;
    Ok((commitment, [&length(wraps.len())[..], &wraps.concat(), &body].concat()))
}

/// Returns the salt and the value, if they give `commitment`.
pub(crate) fn open(
    context: &Context,
    commitment: &Digest,
    boxed: &[u8],
    keys: &[ReaderKey],
) -> Result<([u8; 32], Vec<u8>), SealError> {
    let (wraps, body) = split(boxed).ok_or(SealError::Malformed)?;
    let info = context.info(commitment);
    let key = wraps.iter().find_map(|wrap| keys.iter().find_map(|key| unwrap(wrap, key, &info)));
    let cipher = Aes256Gcm::new_from_slice(&key.ok_or(SealError::NotAReader)?);
    let padded = cipher.ok().and_then(|cipher| cipher.decrypt(&nonce(commitment), body).ok());
    let padded = Zeroizing::new(padded.ok_or(SealError::Contents)?);
    let is_committed =
        |(salt, value): &(&[u8; 32], &[u8])| context.commitment(salt, value) == Ok(*commitment);
    let (salt, value) = unpad(&padded).filter(is_committed).ok_or(SealError::Contents)?;
    Ok((*salt, value.to_vec()))
}

/// Whether `size` bytes that begin with `first` have the size of a box. A box has no tag, so other data can too.
pub fn may_be_box(first: [u8; 4], size: usize) -> bool {
    let count = u32::from_be_bytes(first) as usize;
    (1..=MAX_READERS).contains(&count)
        && size
            .checked_sub(first.len() + count * WRAP_BYTES + GCM_TAG_BYTES)
            .is_some_and(|padded| padded > 0 && padded.is_multiple_of(PADDED_TO))
}

fn split(boxed: &[u8]) -> Option<(&[Wrap], &[u8])> {
    let (count, rest) =
        boxed.split_first_chunk::<4>().filter(|(count, _)| may_be_box(**count, boxed.len()))?;
    let (wraps, body) = rest.split_at_checked(u32::from_be_bytes(*count) as usize * WRAP_BYTES)?;
    let wraps: &[Wrap] = wraps.as_chunks().0;
    wraps.is_sorted_by(|one, next| one < next).then_some((wraps, body))
}

fn unwrap(wrap: &Wrap, key: &ReaderKey, info: &Digest) -> Option<Zeroizing<Vec<u8>>> {
    let (enc, wrapped) = wrap.split_at(ENC_BYTES);
    let enc = Deserializable::from_bytes(enc).ok()?;
    hpke::single_shot_open::<AesGcm256, HkdfSha256, Kem>(&OpModeR::Base, &key.0, &enc, &info.0, wrapped, &[])
        .ok()
        .map(Zeroizing::new)
}

fn unpad(padded: &[u8]) -> Option<(&[u8; 32], &[u8])> {
    let (salt, rest) = padded.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let (value, zeros) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    (padded.len() == padded_size(value.len()) && zeros.iter().all(|byte| *byte == 0)).then_some((salt, value))
}

/// The size of a value of `value` bytes with its salt, length and padding. Sealing adds a size that does not depend
/// on the value.
pub const fn padded_size(value: usize) -> usize {
    (HEAD_BYTES + value).next_multiple_of(PADDED_TO)
}

fn nonce(commitment: &Digest) -> Nonce<aes_gcm::aead::consts::U12> {
    std::array::from_fn::<u8, 12, _>(|at| commitment.0[at]).into()
}

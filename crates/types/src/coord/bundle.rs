//! The layout of a payload: the byte 1 or 2, the requests, then any number of zero bytes. No request
//! begins with a zero byte, so the first one ends the list.

use super::{Compare, Ending, LeaseGrant, Op, Put, Relation, Request, Staged, Target, Txn};
use crate::layout::{LayoutError, Reader, Writer};
use crate::roles::KeyRange;

/// The first byte of a bundle. A new effect needs a new first byte, so that old mirrors stop.
pub const BUNDLE: u8 = 1;

/// The first byte of a bundle in which a request [needs the upgrade](Request::needs_upgrade). Until
/// operators have upgraded `coord`, such a bundle fails as a whole, and old mirrors skip it.
pub const UPGRADED_BUNDLE: u8 = 2;

/// The maximum number of requests in a bundle. Their outcomes fit the output that every transaction
/// is guaranteed.
pub const MAX_REQUESTS: usize = 1_000;

/// Bounds the recursion of the decoder. The rules allow less.
const DEEPEST: usize = 32;

/// Joins requests, each from [`Request::to_bytes`], and pads the payload to at least `length` bytes. If
/// one of them needs the upgrade, the caller must change the first byte to [`UPGRADED_BUNDLE`].
pub fn encode_bundle<'a>(requests: impl IntoIterator<Item = &'a [u8]>, length: usize) -> Vec<u8> {
    let mut payload = vec![BUNDLE];
    requests.into_iter().for_each(|request| payload.extend_from_slice(request));
    payload.resize(payload.len().max(length), 0);
    payload
}

/// Like [`encode_bundle`], but encodes the requests, and chooses the first byte.
pub fn encode_requests(requests: &[Request], length: usize) -> Vec<u8> {
    let parts: Vec<_> = requests.iter().map(Request::to_bytes).collect();
    let mut payload = encode_bundle(parts.iter().map(Vec::as_slice), length);
    payload[0] = first_byte(requests);
    payload
}

fn first_byte(requests: &[Request]) -> u8 {
    if requests.iter().any(Request::needs_upgrade) { UPGRADED_BUNDLE } else { BUNDLE }
}

/// Reads the requests of a payload.
///
/// # Errors
/// If the payload is no bundle.
pub fn decode_bundle(payload: &[u8]) -> Result<Vec<Request>, LayoutError> {
    let reader = &mut Reader::new(payload);
    let wrong_kind = Err(LayoutError::Invalid("kind of payload"));
    let first @ (BUNDLE | UPGRADED_BUNDLE) = reader.u8()? else { return wrong_kind };
    let mut requests = Vec::new();
    while let Ok(kind @ 1..) = reader.u8() {
        if requests.len() == MAX_REQUESTS {
            return Err(LayoutError::Invalid("number of requests"));
        }
        requests.push(read_request(kind, reader)?);
    }
    while let Ok(padding) = reader.u8() {
        if padding != 0 {
            return Err(LayoutError::Trailing);
        }
    }
    if first == first_byte(&requests) { Ok(requests) } else { wrong_kind }
}

impl Request {
    /// The request as it stands in a bundle.
    pub fn to_bytes(&self) -> Vec<u8> {
        let writer = &mut Writer::untagged();
        match self {
            Self::Txn(txn) => write_txn(writer.u8(1), txn),
            Self::Grant(LeaseGrant { id, ttl_s, scope, ending, note }) => {
                write_range(writer.u8(2).u64(id.cast_unsigned()).u64(ttl_s.cast_unsigned()), scope)
                    .u8(ending.code())
                    .long(note)
            }
            Self::Renew(id) => writer.u8(3).u64(id.cast_unsigned()),
            Self::Revoke { id, serial } => {
                write_optional(writer.u8(4).u64(id.cast_unsigned()), *serial, Writer::u64)
            }
            Self::Compact(revision) => writer.u8(5).u64(revision.cast_unsigned()),
            Self::Skip => writer.u8(6),
            Self::Stage { lease, bytes } => writer.u8(7).u64(lease.cast_unsigned()).long(bytes),
            Self::Advance(revision) => writer.u8(8).u64(revision.cast_unsigned()),
        }
        .finish()
    }
}

fn read_request(kind: u8, reader: &mut Reader<'_>) -> Result<Request, LayoutError> {
    Ok(match kind {
        1 => Request::Txn(read_txn(reader, DEEPEST)?),
        2 => Request::Grant(LeaseGrant {
            id: read_signed(reader)?,
            ttl_s: read_signed(reader)?,
            scope: read_range(reader)?,
            ending: Ending::read(reader)?,
            note: read_bytes(reader)?,
        }),
        3 => Request::Renew(read_signed(reader)?),
        4 => Request::Revoke { id: read_signed(reader)?, serial: read_optional(reader, Reader::u64)? },
        5 => Request::Compact(read_signed(reader)?),
        6 => Request::Skip,
        7 => Request::Stage { lease: read_signed(reader)?, bytes: read_bytes(reader)? },
        8 => Request::Advance(read_signed(reader)?),
        _ => return Err(LayoutError::Invalid("kind of request")),
    })
}

fn write_txn<'w>(writer: &'w mut Writer, txn: &Txn) -> &'w mut Writer {
    writer.count(txn.compare.len());
    for Compare { range, relation, target } in &txn.compare {
        write_range(writer, range).u8(match relation {
            Relation::Equal => 0,
            Relation::Greater => 1,
            Relation::Less => 2,
            Relation::NotEqual => 3,
        });
        match target {
            Target::Version(number) => writer.u8(0).u64(number.cast_unsigned()),
            Target::Created(number) => writer.u8(1).u64(number.cast_unsigned()),
            Target::Modified(number) => writer.u8(2).u64(number.cast_unsigned()),
            Target::Value(value) => writer.u8(3).long(value),
            Target::Lease(number) => writer.u8(4).u64(number.cast_unsigned()),
        };
    }
    for ops in [&txn.success, &txn.failure] {
        writer.count(ops.len());
        for op in ops {
            match op {
                Op::Put(Put { key, value, lease }) => {
                    write_optional(writer.u8(1).long(key), value.as_deref(), Writer::long);
                    write_optional(writer, lease.map(i64::cast_unsigned), Writer::u64)
                }
                Op::Delete(range) => write_range(writer.u8(2), range),
                Op::Txn(txn) => write_txn(writer.u8(3), txn),
                Op::CheckRevision(revision) => writer.u8(4).u64(revision.cast_unsigned()),
                Op::PutStaged(Staged { key, staged_under, pieces, lease }) => {
                    writer.u8(5).long(key).u64(staged_under.cast_unsigned());
                    writer.count(pieces.len()).fixed(pieces.as_flattened());
                    write_optional(writer, lease.map(i64::cast_unsigned), Writer::u64)
                }
            };
        }
    }
    writer
}

fn read_txn(reader: &mut Reader<'_>, levels: usize) -> Result<Txn, LayoutError> {
    let below = levels.checked_sub(1).ok_or(LayoutError::Invalid("depth of nesting"))?;
    // The lists grow as their entries are read, so a false count allocates nothing.
    let compare = (0..reader.u32()?).map(|_| read_compare(reader)).collect::<Result<_, _>>()?;
    let success = (0..reader.u32()?).map(|_| read_op(reader, below)).collect::<Result<_, _>>()?;
    let failure = (0..reader.u32()?).map(|_| read_op(reader, below)).collect::<Result<_, _>>()?;
    Ok(Txn { compare, success, failure })
}

fn read_compare(reader: &mut Reader<'_>) -> Result<Compare, LayoutError> {
    let range = read_range(reader)?;
    let relation = match reader.u8()? {
        0 => Relation::Equal,
        1 => Relation::Greater,
        2 => Relation::Less,
        3 => Relation::NotEqual,
        _ => return Err(LayoutError::Invalid("relation")),
    };
    let target = match reader.u8()? {
        0 => Target::Version(read_signed(reader)?),
        1 => Target::Created(read_signed(reader)?),
        2 => Target::Modified(read_signed(reader)?),
        3 => Target::Value(read_bytes(reader)?),
        4 => Target::Lease(read_signed(reader)?),
        _ => return Err(LayoutError::Invalid("target of a comparison")),
    };
    Ok(Compare { range, relation, target })
}

fn read_op(reader: &mut Reader<'_>, levels: usize) -> Result<Op, LayoutError> {
    Ok(match reader.u8()? {
        1 => Op::Put(Put {
            key: read_bytes(reader)?,
            value: read_optional(reader, read_bytes)?,
            lease: read_optional(reader, read_signed)?,
        }),
        2 => Op::Delete(read_range(reader)?),
        3 => Op::Txn(read_txn(reader, levels)?),
        4 => Op::CheckRevision(read_signed(reader)?),
        5 => Op::PutStaged(Staged {
            key: read_bytes(reader)?,
            staged_under: read_signed(reader)?,
            pieces: (0..reader.u32()?).map(|_| reader.array()).collect::<Result<_, _>>()?,
            lease: read_optional(reader, read_signed)?,
        }),
        _ => return Err(LayoutError::Invalid("kind of operation")),
    })
}

pub(super) fn write_range<'w>(writer: &'w mut Writer, range: &KeyRange) -> &'w mut Writer {
    write_optional(writer.long(&range.from), range.to.as_deref(), Writer::long)
}

pub(super) fn read_range(reader: &mut Reader<'_>) -> Result<KeyRange, LayoutError> {
    Ok(KeyRange { from: read_bytes(reader)?, to: read_optional(reader, read_bytes)? })
}

pub(super) fn read_signed(reader: &mut Reader<'_>) -> Result<i64, LayoutError> {
    reader.u64().map(u64::cast_signed)
}

pub(super) fn read_bytes(reader: &mut Reader<'_>) -> Result<Vec<u8>, LayoutError> {
    reader.long().map(<[u8]>::to_vec)
}

fn write_optional<T>(
    writer: &mut Writer,
    value: Option<T>,
    write: impl FnOnce(&mut Writer, T) -> &mut Writer,
) -> &mut Writer {
    match value {
        Some(value) => write(writer.u8(1), value),
        None => writer.u8(0),
    }
}

fn read_optional<'a, T>(
    reader: &mut Reader<'a>,
    read: impl FnOnce(&mut Reader<'a>) -> Result<T, LayoutError>,
) -> Result<Option<T>, LayoutError> {
    match reader.u8()? {
        0 => Ok(None),
        1 => read(reader).map(Some),
        _ => Err(LayoutError::Invalid("flag of an optional field")),
    }
}

//! Checks the peak memory of a decoder.

use peak_alloc::PeakAlloc;

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

/// Bytes that a decoder may allocate per byte of input. `quorate_codec::decode` promises this
/// limit.
const MAX_BYTES_PER_INPUT_BYTE: usize = 256;
/// A fixed number of extra bytes that a decoder may allocate, regardless of the input's length.
const BASE_ALLOWANCE: usize = 80 * 1024;

/// Runs `decode` on `bytes` and checks that it allocates memory in proportion to the input, even if
/// a length field is wrong. Other threads must not allocate meanwhile, because the measurement
/// covers the whole process.
pub(crate) fn bounded<T>(bytes: &[u8], decode: impl FnOnce(&[u8]) -> T) -> T {
    ALLOCATOR.reset_peak_usage();
    let before = ALLOCATOR.current_usage();
    let decoded = decode(bytes);
    let allocated = ALLOCATOR.peak_usage().saturating_sub(before);
    let limit = BASE_ALLOWANCE + MAX_BYTES_PER_INPUT_BYTE * bytes.len();
    assert!(
        allocated <= limit,
        "{} bytes of input allocated {allocated} bytes of memory, the limit is {limit}",
        bytes.len()
    );
    decoded
}

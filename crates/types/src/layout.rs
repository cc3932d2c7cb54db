//! Fixed byte layouts for all data that is signed or compared by hash (M1). Numbers are big-endian.
//! The layouts use no serialisation library, because a library's output could change between
//! versions.

/// The initial capacity of a writer, which is enough for most layouts.
const INITIAL_BYTES: usize = 160;

/// Writes a fixed layout.
#[derive(Clone, Debug, Default)]
pub struct Writer {
    bytes: Vec<u8>,
}

impl Writer {
    /// Starts a layout with its domain tag and a zero byte: `quorate/<kind>/v1\0`.
    pub fn tagged(tag: &str) -> Self {
        Self::tagged_with_capacity(tag, INITIAL_BYTES)
    }

    pub(crate) fn tagged_with_capacity(tag: &str, capacity: usize) -> Self {
        let mut bytes = Vec::with_capacity(capacity);
        bytes.extend_from_slice(tag.as_bytes());
        bytes.push(0);
        Self { bytes }
    }

    /// Starts a layout without a domain tag. Use this for data that will be embedded in another
    /// layout, which has its own tag.
    pub fn untagged() -> Self {
        Self { bytes: Vec::with_capacity(INITIAL_BYTES) }
    }

    /// Writes one byte.
    pub fn u8(&mut self, value: u8) -> &mut Self {
        self.bytes.push(value);
        self
    }

    /// Writes two bytes, big-endian.
    pub fn u16(&mut self, value: u16) -> &mut Self {
        self.bytes.extend_from_slice(&value.to_be_bytes());
        self
    }

    /// Writes four bytes, big-endian.
    pub fn u32(&mut self, value: u32) -> &mut Self {
        self.bytes.extend_from_slice(&value.to_be_bytes());
        self
    }

    /// Writes eight bytes, big-endian.
    pub fn u64(&mut self, value: u64) -> &mut Self {
        self.bytes.extend_from_slice(&value.to_be_bytes());
        self
    }

    /// Writes `bytes` without a length prefix. The field must have a fixed length or come last, so
    /// that a reader can tell where it ends.
    pub fn fixed(&mut self, bytes: &[u8]) -> &mut Self {
        self.bytes.extend_from_slice(bytes);
        self
    }

    /// Writes a two-byte length and the bytes.
    ///
    /// # Panics
    /// If there are more than 65,535 bytes. Callers check [`crate::limits`] first.
    pub fn short(&mut self, bytes: &[u8]) -> &mut Self {
        self.u16(u16::try_from(bytes.len()).expect("a short field holds at most 65,535 bytes"));
        self.fixed(bytes)
    }

    /// Writes a four-byte length and the bytes.
    ///
    /// # Panics
    /// If there are more than `u32::MAX` bytes. Callers check [`crate::limits`] first.
    pub fn long(&mut self, bytes: &[u8]) -> &mut Self {
        self.u32(u32::try_from(bytes.len()).expect("a long field holds at most 4 GiB"));
        self.fixed(bytes)
    }

    /// Writes the number of entries of a list, in four bytes.
    ///
    /// # Panics
    /// If there are more than `u32::MAX` entries.
    pub fn count(&mut self, count: usize) -> &mut Self {
        self.u32(u32::try_from(count).expect("a list holds at most 2^32-1 entries"))
    }

    /// Returns the written bytes and leaves the writer empty.
    pub fn finish(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.bytes)
    }
}

/// An error from decoding a fixed layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LayoutError {
    /// The input ends in the middle of a field.
    Short,
    /// Bytes are left after the last field.
    Trailing,
    /// A field has a value that the layout does not allow. The text names the field.
    Invalid(&'static str),
}

impl std::fmt::Display for LayoutError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Short => write!(f, "the input ends in the middle of a field"),
            Self::Trailing => write!(f, "bytes are left after the last field"),
            Self::Invalid(what) => write!(f, "invalid {what}"),
        }
    }
}

impl std::error::Error for LayoutError {}

/// Reads a fixed layout. A reader allocates no memory, and never panics because of malformed bytes.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    bytes: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Creates a reader positioned at the start of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { bytes }
    }

    /// Reads the next `len` bytes.
    pub fn fixed(&mut self, len: usize) -> Result<&'a [u8], LayoutError> {
        if self.bytes.len() < len {
            return Err(LayoutError::Short);
        }
        let (taken, rest) = self.bytes.split_at(len);
        self.bytes = rest;
        Ok(taken)
    }

    /// Reads an array of `N` bytes.
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], LayoutError> {
        let mut array = [0; N];
        array.copy_from_slice(self.fixed(N)?);
        Ok(array)
    }

    /// Reads one byte.
    pub fn u8(&mut self) -> Result<u8, LayoutError> {
        Ok(self.array::<1>()?[0])
    }

    /// Reads two bytes, big-endian.
    pub fn u16(&mut self) -> Result<u16, LayoutError> {
        Ok(u16::from_be_bytes(self.array()?))
    }

    /// Reads four bytes, big-endian.
    pub fn u32(&mut self) -> Result<u32, LayoutError> {
        Ok(u32::from_be_bytes(self.array()?))
    }

    /// Reads eight bytes, big-endian.
    pub fn u64(&mut self) -> Result<u64, LayoutError> {
        Ok(u64::from_be_bytes(self.array()?))
    }

    /// Reads a two-byte length and that many bytes.
    pub fn short(&mut self) -> Result<&'a [u8], LayoutError> {
        let len = self.u16()?;
        self.fixed(usize::from(len))
    }

    /// Reads a four-byte length and that many bytes.
    pub fn long(&mut self) -> Result<&'a [u8], LayoutError> {
        let len = self.u32()?;
        self.fixed(usize::try_from(len).map_err(|_| LayoutError::Short)?)
    }

    /// Reads the length of a list. Fails if the length exceeds the limit `most`, so that malformed
    /// input cannot make the caller allocate a huge list. `what` names the list in the error.
    pub fn count(&mut self, most: usize, what: &'static str) -> Result<usize, LayoutError> {
        let count = usize::try_from(self.u32()?).map_err(|_| LayoutError::Invalid(what))?;
        if count > most {
            return Err(LayoutError::Invalid(what));
        }
        Ok(count)
    }

    /// Whether all bytes were read.
    pub fn is_at_end(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Succeeds if every byte was read.
    pub fn end(self) -> Result<(), LayoutError> {
        if self.bytes.is_empty() { Ok(()) } else { Err(LayoutError::Trailing) }
    }
}

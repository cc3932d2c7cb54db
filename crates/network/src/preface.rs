//! The preface: the first message in each direction of a connection. It names the ledger, the
//! program's version and the member.
//!
//! A peer counts as connected only when both prefaces have arrived. The TLS handshake alone is not
//! enough, because the listening side may still refuse the dialler's preface.

use quorate_types::layout::{LayoutError, Reader, Writer};
use quorate_types::{LedgerId, limits};

pub(crate) const ALPN: &[u8] = b"quorate/1";
const TAG: &str = "quorate/preface/v1";
/// The largest body of a preface, in bytes.
pub(crate) const MAX_BYTES: usize = 256;

/// The first message that each end of a connection sends. This type is public so that fuzzers can
/// decode a preface without a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Preface {
    /// The version of the message format that the sender uses. A node refuses a peer whose format
    /// is newer than the node's own.
    pub format: u32,
    pub ledger: LedgerId,
    pub version: String,
    pub name: String,
}

impl Preface {
    pub(crate) fn own(ledger: LedgerId, version: String, name: String) -> Self {
        Self { format: limits::PEER_FORMAT, ledger, version, name }
    }

    /// The preface as sent: its length (4 bytes, big-endian) and its body.
    ///
    /// # Panics
    /// If the version or the name is longer than 65,535 bytes.
    pub fn to_bytes(&self) -> Vec<u8> {
        let body = Writer::tagged(TAG)
            .u32(self.format)
            .fixed(&self.ledger.0)
            .short(self.version.as_bytes())
            .short(self.name.as_bytes())
            .finish();
        Writer::untagged().long(&body).finish()
    }

    /// Decodes the body of a preface.
    ///
    /// # Errors
    /// If the bytes are not exactly one preface.
    pub fn from_bytes(body: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(body);
        if reader.fixed(TAG.len() + 1)? != [TAG.as_bytes(), &[0]].concat() {
            return Err(LayoutError::Invalid("preface"));
        }
        let text = |bytes: &[u8]| {
            String::from_utf8(bytes.to_vec()).map_err(|_| LayoutError::Invalid("text in preface"))
        };
        let preface = Self {
            format: reader.u32()?,
            ledger: LedgerId(reader.array()?),
            version: text(reader.short()?)?,
            name: text(reader.short()?)?,
        };
        reader.end()?;
        Ok(preface)
    }

    /// Compares a peer's preface, `self`, with this node's preface, `own`. Returns the reason to
    /// refuse the peer, if there is one.
    pub(crate) fn refusal(&self, own: &Preface) -> Option<String> {
        if self.format > own.format {
            return Some(format!(
                "its messages have format {}, but this node reads formats up to {}",
                self.format, own.format
            ));
        }
        (self.ledger != own.ledger).then(|| format!("it belongs to another ledger: {}", self.ledger))
    }
}

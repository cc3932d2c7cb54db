//! Access tokens, with which a client can read a private ledger. The client signs its own token,
//! with a key that is registered in the ledger.

use quorate_crypto::{Claim, Ed25519Verifier, Rule, Signer, Verifier};
use quorate_types::{LedgerId, PublicKey, Signature, layout::Writer};
use std::fmt;
use std::str::FromStr;

/// A signed token that lets its bearer read a private ledger with the rights of the signing key. A
/// token does not allow writing: each transaction needs its own signature.
///
/// Anyone who sees a token can read with it until it expires. Send it only over TLS or loopback.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccessToken {
    /// The key that signs the token.
    pub key: PublicKey,
    /// When the token expires, in milliseconds since 1970.
    pub until_ms: u64,
    /// The signature that `key` made over [`AccessToken::signed_bytes`].
    pub signature: Signature,
}

/// Why a token is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AccessError {
    /// The text is not an access token.
    #[error("it is not an access token")]
    Malformed,
    /// The token has expired.
    #[error("the access token has expired")]
    Ended,
    /// The token expires more than [`AccessToken::LONGEST_MS`] from now.
    #[error("the access token is valid for longer than {} hours", AccessToken::LONGEST_MS / 3_600_000)]
    TooLong,
    /// The token was signed with another key or for another ledger.
    #[error("the access token's signature is not valid for this ledger")]
    BadSignature,
}

impl AccessToken {
    /// The domain separation tag.
    pub const TAG: &'static str = "quorate/access/v1";
    /// The authentication scheme, which precedes the token in an `authorization` header.
    pub const SCHEME: &'static str = "Quorate";
    /// A token that expires more than this many milliseconds from now is refused.
    pub const LONGEST_MS: u64 = 24 * 3_600_000;

    /// The bytes that the key signs: tag ‖ ledger ‖ `until_ms`.
    pub fn signed_bytes(ledger: &LedgerId, until_ms: u64) -> Vec<u8> {
        Writer::tagged(Self::TAG).fixed(&ledger.0).u64(until_ms).finish()
    }

    /// Signs a token that expires at `until_ms`.
    pub fn issue(signer: &dyn Signer, ledger: &LedgerId, until_ms: u64) -> Self {
        let signature = signer.sign(&Self::signed_bytes(ledger, until_ms));
        Self { key: signer.public_key(), until_ms, signature }
    }

    /// The token as the value of an `authorization` header.
    pub fn to_header(self) -> String {
        format!("{} {self}", Self::SCHEME)
    }

    /// Reads the token from the value of an `authorization` header.
    ///
    /// # Errors
    /// If `value` uses a different scheme or does not contain a well-formed token.
    pub fn from_header(value: &str) -> Result<Self, AccessError> {
        let (scheme, token) = value.split_once(' ').ok_or(AccessError::Malformed)?;
        if !scheme.eq_ignore_ascii_case(Self::SCHEME) {
            return Err(AccessError::Malformed);
        }
        token.trim().parse()
    }

    /// Checks that the key signed the token for `ledger`, and that the token is valid at `now_ms`.
    /// The caller must check that the key may read the ledger.
    ///
    /// # Errors
    /// Returns the error from the first check that fails.
    pub fn verify(&self, ledger: &LedgerId, now_ms: u64) -> Result<(), AccessError> {
        if self.until_ms <= now_ms {
            return Err(AccessError::Ended);
        }
        if self.until_ms - now_ms > Self::LONGEST_MS {
            return Err(AccessError::TooLong);
        }
        let message = Self::signed_bytes(ledger, self.until_ms);
        let claim = Claim::new(self.key, message, self.signature, Rule::Strict);
        if Ed25519Verifier.verify(&[claim]) == [true] { Ok(()) } else { Err(AccessError::BadSignature) }
    }
}

impl fmt::Display for AccessToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.key, self.until_ms, self.signature)
    }
}

impl FromStr for AccessToken {
    type Err = AccessError;

    fn from_str(text: &str) -> Result<Self, AccessError> {
        let malformed = |_| AccessError::Malformed;
        let parts: Vec<&str> = text.split('.').collect();
        let [key, until, signature] = parts[..] else { return Err(AccessError::Malformed) };
        let mut bytes = [0; 32];
        hex::decode_to_slice(key, &mut bytes).map_err(malformed)?;
        Ok(Self {
            key: PublicKey(bytes),
            until_ms: until.parse().map_err(|_| AccessError::Malformed)?,
            signature: signature.parse().map_err(|_| AccessError::Malformed)?,
        })
    }
}

#[cfg(test)]
mod tests;

//! Remembers how far their uses have prolonged the tokens of one user.

use super::TOKEN_SECONDS;
use std::collections::HashMap;

/// How many tokens of one user are remembered. Logins within the same second yield the same token.
const MAX_TOKENS: usize = 16_384;

/// For the expiry that a token names, the later one that it has now. Both are in seconds since 1970.
#[derive(Default)]
pub(super) struct Uses(HashMap<u64, u64>);

impl Uses {
    /// Notes a use of the token that names the expiry `named`. Returns false if it comes too late.
    pub(super) fn prolong(&mut self, named: u64, now: u64) -> bool {
        let expiry = self.0.get(&named).copied().unwrap_or(named);
        if expiry < now {
            return false;
        }
        self.0.insert(named, expiry.max(now + TOKEN_SECONDS));
        if self.0.len() > MAX_TOKENS {
            // Some clients log in for every call. Their tokens gain least, so they displace no busy one.
            let gain =
                |(named, expiry): (&u64, &u64)| (if *expiry < now { 0 } else { expiry - named }, *named);
            if let Some((_, least)) = self.0.iter().map(gain).min() {
                self.0.remove(&least);
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_new_tokens_is_bounded_and_displaces_no_busy_one() {
        let (mut uses, busy) = (Uses::default(), TOKEN_SECONDS);
        assert!(uses.prolong(busy, busy));
        for now in (busy + 1..).take(MAX_TOKENS + 10) {
            assert!(uses.prolong(now + TOKEN_SECONDS, now));
        }
        assert_eq!(uses.0.len(), MAX_TOKENS);
        assert!(uses.prolong(busy, busy + TOKEN_SECONDS));
    }
}

//! A hand of poker without a dealer. Each player commits to a secret and later reveals it. The
//! combined secrets seed the shuffle. No player can predict or choose the cards, provided that at
//! least one secret is random and stays hidden until `deal` closes the table to new players.
//!
//! The game has two limitations. All cards become visible at the same time, so there is no betting.
//! And the last player to reveal a secret can compute the cards before the others. That player can
//! then refuse to reveal the secret, but loses the hand by doing so.

use quorate::{Application, Execution, Namespace, PublicKey, TransactionContext};
use quorate_crypto::sha256;
use serde::{Deserialize, Serialize};

/// How long players have to reveal their secrets after `deal`, in milliseconds of ledger time.
/// `settle` can end the hand only after this time has passed.
const REVEAL_LIMIT_MS: u64 = 60_000;
const PLAYER_LIMIT: usize = 8;

/// The application takes these text payloads, and outputs the table as JSON:
///
/// - `join TABLE HASH` seats the sender at the table. `HASH` is the SHA-256 of the player's secret,
///   in hex.
/// - `deal TABLE` closes the table to new players. Then the players reveal their secrets.
/// - `reveal TABLE SECRET` reveals the text that was hashed. After the last secret, every player
///   gets five cards, and the best hand wins.
/// - `settle TABLE` ends the hand, at the earliest a minute after `deal`. Players who have not
///   revealed their secrets lose.
#[derive(Clone, Copy, Debug, Default)]
pub struct Poker;

#[derive(Serialize, Deserialize)]
struct Player {
    key: String,
    commitment: String,
    secret: Option<String>,
    /// The player's cards, once all secrets are revealed.
    hand: Vec<String>,
}

#[derive(Default, Serialize, Deserialize)]
struct Table {
    players: Vec<Player>,
    /// The deadline for revealing secrets, in ledger time. `settle` can end the hand after this
    /// deadline. `None` while players can still join.
    until: Option<u64>,
    winners: Vec<String>,
}

impl Application for Poker {
    fn name(&self) -> &str {
        "poker"
    }

    fn execute(&self, context: &TransactionContext, payload: &[u8], state: &mut Namespace<'_>) -> Execution {
        let text = std::str::from_utf8(payload).unwrap_or_default();
        let mut words = text.splitn(3, ' ');
        let (Some(verb), Some(name)) = (words.next(), words.next()) else {
            return Execution::failed(
                "the payload must be join TABLE HASH, deal TABLE, reveal TABLE SECRET or settle TABLE",
            );
        };
        let stored = state.get(name.as_bytes());
        let mut table: Table =
            stored.and_then(|stored| serde_json::from_slice(&stored).ok()).unwrap_or_default();
        let rest = words.next().unwrap_or_default();
        let done = match verb {
            "join" => table.join(&context.sender, rest),
            "deal" => table.deal(context.time.0),
            "reveal" => table.reveal(&context.sender, rest),
            "settle" => table.settle(context.time.0),
            _ => Err("the first word must be join, deal, reveal or settle"),
        };
        match done {
            Ok(()) => {
                let output = serde_json::to_vec(&table).expect("a table must have a JSON form");
                state.put(name.as_bytes(), output.clone());
                Execution::committed(output)
            }
            Err(why) => Execution::failed(why),
        }
    }
}

impl Table {
    fn join(&mut self, sender: &PublicKey, commitment: &str) -> Result<(), &'static str> {
        let key = hex::encode(sender.0);
        if self.until.is_some() || self.players.len() == PLAYER_LIMIT {
            return Err("the table is closed");
        }
        // Each hash may appear only once. Without this rule, a player could copy another player's
        // hash and later reveal the same secret. The copy would add no randomness to the shuffle.
        if self.players.iter().any(|player| player.key == key || player.commitment == commitment) {
            return Err("this player or this hash is already at the table");
        }
        if commitment.len() != 64 || hex::decode(commitment).is_err() {
            return Err("the hash must have 64 hex digits");
        }
        self.players.push(Player { key, commitment: commitment.to_owned(), secret: None, hand: Vec::new() });
        Ok(())
    }

    fn deal(&mut self, now: u64) -> Result<(), &'static str> {
        if self.until.is_some() || self.players.len() < 2 {
            return Err("the table must be open and have at least two players");
        }
        self.until = Some(now + REVEAL_LIMIT_MS);
        Ok(())
    }

    fn reveal(&mut self, sender: &PublicKey, secret: &str) -> Result<(), &'static str> {
        let key = hex::encode(sender.0);
        if self.until.is_none() || !self.winners.is_empty() {
            return Err("secrets can be revealed only after `deal` and before the end of the hand");
        }
        let player =
            self.players.iter_mut().find(|player| player.key == key).ok_or("you are not at the table")?;
        if sha256(secret.as_bytes()).to_string() != player.commitment {
            return Err("this is not the secret that you committed to");
        }
        player.secret = Some(secret.to_owned());
        if self.players.iter().all(|player| player.secret.is_some()) {
            self.show_down();
        }
        Ok(())
    }

    /// Ends a hand in which some players did not reveal their secrets in time. The players who did
    /// reveal theirs win, and no cards are dealt.
    fn settle(&mut self, now: u64) -> Result<(), &'static str> {
        if !self.winners.is_empty() || self.until.is_none_or(|until| now <= until) {
            return Err("there is still time to reveal, or the hand is already over");
        }
        let revealed = self.players.iter().filter(|player| player.secret.is_some());
        self.winners = revealed.map(|player| player.key.clone()).collect();
        if self.winners.is_empty() { Err("no player has revealed a secret") } else { Ok(()) }
    }

    fn show_down(&mut self) {
        let secrets: Vec<u8> = self
            .players
            .iter()
            .flat_map(|player| sha256(player.secret.as_deref().unwrap_or_default().as_bytes()).0)
            .collect();
        let mut deck = shuffled(&secrets).into_iter();
        let mut best = Vec::new();
        for player in &mut self.players {
            let cards: Vec<Card> = deck.by_ref().take(5).collect();
            player.hand = cards.iter().map(Card::text).collect();
            best.push((rank(&cards), player.key.clone()));
        }
        let highest = best.iter().map(|(rank, _)| rank.clone()).max();
        let won = best.into_iter().filter(|(rank, _)| Some(rank) == highest.as_ref());
        self.winners = won.map(|(_, key)| key).collect();
    }
}

/// A playing card. Its value is 2 to 14, where 14 is the ace. Its suit is 0 to 3.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Card {
    value: u8,
    suit: u8,
}

impl Card {
    fn text(&self) -> String {
        let value = match self.value {
            11 => "J".to_owned(),
            12 => "Q".to_owned(),
            13 => "K".to_owned(),
            14 => "A".to_owned(),
            number => number.to_string(),
        };
        format!("{value}{}", ["♣", "♦", "♥", "♠"][usize::from(self.suit)])
    }
}

/// Shuffles the deck with the Fisher-Yates algorithm, drawing random numbers from hashes of `seed`.
/// Each number has 64 bits, so the modulo bias is below one part in 2^58.
fn shuffled(seed: &[u8]) -> Vec<Card> {
    let mut deck: Vec<Card> =
        (0..4).flat_map(|suit| (2..=14).map(move |value| Card { value, suit })).collect();
    for last in (1..deck.len()).rev() {
        let hash = sha256(&[seed, &last.to_be_bytes()].concat()).0;
        let drawn = u64::from_be_bytes(hash[..8].try_into().expect("a hash must have at least 8 bytes"));
        let place = drawn % (last as u64 + 1);
        deck.swap(last, usize::try_from(place).expect("the place must be in the deck"));
    }
    deck
}

/// Ranks a hand: first by its kind, such as a flush, then by its cards. The greater rank wins.
fn rank(hand: &[Card]) -> (u8, Vec<u8>) {
    let mut counts: Vec<(u8, u8)> = Vec::new();
    for card in hand {
        match counts.iter_mut().find(|(_, value)| *value == card.value) {
            Some((count, _)) => *count += 1,
            None => counts.push((1, card.value)),
        }
    }
    counts.sort_unstable_by(|one, other| other.cmp(one));
    let mut values: Vec<u8> = counts.iter().map(|(_, value)| *value).collect();
    let flush = hand.iter().all(|card| card.suit == hand[0].suit);
    let wheel = values == [14, 5, 4, 3, 2];
    let straight = values.len() == 5 && (values[0] - values[4] == 4 || wheel);
    if wheel {
        values = vec![5, 4, 3, 2, 1];
    }
    let kind = match (counts[0].0, counts.get(1).map(|(count, _)| *count)) {
        _ if straight && flush => 8,
        (4, _) => 7,
        (3, Some(2)) => 6,
        _ if flush => 5,
        _ if straight => 4,
        (3, _) => 3,
        (2, Some(2)) => 2,
        (2, _) => 1,
        _ => 0,
    };
    (kind, values)
}

#[cfg(test)]
mod tests;

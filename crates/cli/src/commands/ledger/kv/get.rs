//! `quorate kv get`: reads one key, with the guarantee that the user chooses.

use super::documents::{Got, KV_GET, Proof};
use super::prefix::of_other_keys;
use crate::checks::has_keys;
use crate::commands::ledger::receipt::{PastValue, write_proof};
use crate::commands::ledger::sealing::{Item, Open, Opening, does_not_open};
use crate::context::Context;
use crate::escape::{quoted, shell_word};
use crate::failure::{Failure, Result};
use crate::key_names::KeyNames;
use crate::moment;
use crate::options::{KeyUse, duration};
use crate::outcome::{Write, write_with};
use crate::output::time;
use crate::schema::{ALL_UNPROVEN, Hash, Time};
use clap::Args;
use quorate_api::json::{Bytes, revision};
use quorate_client::sealed::{Name, Written, is_sealed};
use quorate_client::v1::read_local_request::Query;
use quorate_client::{
    Client, ClientError, ErrorCode, Freshness, Guarantee, Moment, Operation, OperationOutput, Operations,
    ProvenRead,
};
use quorate_system::wall_ms;
use quorate_types::StateKey;
use quorate_types::operation::StoredValue;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::time::{Duration, Instant};

const EXPIRY_POLL: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, Args)]
pub(crate) struct Get {
    /// Key
    name: OsString,
    /// What the answer guarantees
    ///
    /// `ordered`: the read is a transaction, ordered with all writes and proven by a receipt.
    ///
    /// `current`, the default: the answer includes everything that was committed before the read began. It
    /// is proven and needs no transaction, but a quorum of replicas must answer.
    ///
    /// `proven`: the answer is the value at a block that a quorum signed. There may be newer
    /// blocks.
    ///
    /// `local`: the answer comes from a single replica and has no proof.
    #[arg(long, value_parser = ["ordered", "current", "proven", "local"])]
    consistency: Option<String>,
    /// Maximum age of the state, which only a `proven` read can exceed. If every replica's state is older, the
    /// command falls back to a `current` read
    #[arg(long, value_name = "TIME", value_parser = duration)]
    max_age: Option<Duration>,
    /// Minimum block height of the state
    #[arg(long, value_name = "HEIGHT", default_value_t = 0)]
    at_least: u64,
    /// Read the key as it was after a past block or time: 812, 2027-01-15, friday, '2h ago'
    ///
    /// Members sign the answer. A day means its end. Days and times are in UTC, unless they have an offset.
    #[arg(long, value_name = "BLOCK|TIME", value_parser = moment::parse, conflicts_with_all = ["consistency", "max_age", "at_least"])]
    at: Option<Moment>,
    #[command(flatten)]
    write: Write,
    #[command(flatten)]
    open: Open,
}

/// A value, and how it was read.
struct Found {
    stored: StoredValue,
    consistency: &'static str,
    proof: Option<Proof>,
    /// The height and the time of the block at which it was read.
    block: (u64, u64),
}

impl Get {
    pub(crate) fn key_use(&self) -> KeyUse {
        match self.consistency.as_deref() {
            Some("ordered") => KeyUse::Signs,
            _ => KeyUse::Reads,
        }
    }
}

pub(super) async fn run(context: &Context, asked: &Get) -> Result {
    let Get { name, consistency, max_age, at_least, write: how, open, .. } = asked;
    let (name, consistency) = (name.as_bytes(), consistency.as_deref());
    if consistency == Some("local") && (max_age.is_some() || *at_least > 0 || how.receipt.is_some()) {
        return Err(Failure::new(ErrorCode::Usage)
            .what("--max-age, --at-least and --receipt need a proof")
            .why("a local read has none")
            .fix("use --consistency proven, which also needs only one replica"));
    }
    let client = context.client((asked.key_use() == KeyUse::Signs).then_some(how.valid_for)).await?;
    has_keys(&client).await?;
    let opening = open.read(context, client.trust().ledger())?;
    let found = match read(context, &client, asked).await {
        Err(failure) if failure.code == ErrorCode::NotFound => {
            let Some(stem) = of_other_keys(&client, name).await else { return Err(failure) };
            let list = format!("quorate kv list --prefix={}", shell_word(stem));
            return Err(failure.fix(format!("other keys begin with {}; to list them: {list}", quoted(stem))));
        }
        found => found?,
    };
    print(context, &client, name, found, &opening).await
}

async fn read(context: &Context, client: &Client, asked: &Get) -> Result<Found> {
    let Get { max_age, at_least, write: how, .. } = asked;
    let (name, consistency) = (asked.name.as_bytes(), asked.consistency.as_deref());
    let keys = [StateKey::Kv(name)];
    if let Some(at) = asked.at {
        return past(name, PastValue::read(context, client, (keys[0], at), how.receipt.as_deref()).await?);
    }
    if *at_least > 0 && consistency != Some("proven") {
        // Once a quorum has signed that block, no current or ordered read can precede it.
        client.read_proven(&keys, Freshness { height: *at_least, max_age: None }).await?;
    }
    let read = match consistency {
        Some("ordered") => return get_ordered(context, client, how, name).await,
        Some("local") => return get_local(context, client, name).await,
        Some("proven") => {
            client.read_proven(&keys, Freshness { height: *at_least, max_age: *max_age }).await?
        }
        _ => match client.read_current(&keys).await {
            // No certificate covers the state before the first block.
            Err(ClientError::TooOld(_)) if how.receipt.is_none() => match client.current_height().await? {
                0 => return Err(absent(name, "a quorum says that the ledger has no block yet".to_owned())),
                _ => client.read_current(&keys).await?,
            },
            read => after_expiry(context, client, &keys, read?).await?,
        },
    };
    if consistency.is_some() {
        note_state(context, &read);
    }
    proven(client, how, name, &read)
}

fn past(name: &[u8], mut past: PastValue) -> Result<Found> {
    let Some(row) = past.stated.rows.pop() else {
        return Err(absent(name, past.why_absent()).what(format!("the key {} was not set", quoted(name))));
    };
    let (height, index) = row.height.zip(row.index).unwrap_or_default();
    Ok(Found {
        stored: StoredValue { value: row.value.unwrap_or_default(), height, index, expires: None },
        consistency: "agreed",
        proof: Some(Proof { kind: "statement", txid: None, signers: past.signers }),
        block: (past.stated.height, past.stated.time.0),
    })
}

/// An idle ledger removes an expired key only at its next tick, so this waits for that block. This machine's clock
/// may be ahead: if no such block comes, the proven value stands.
async fn after_expiry(
    context: &Context,
    client: &Client,
    keys: &[StateKey<'_>],
    mut read: ProvenRead,
) -> Result<ProvenRead> {
    let is_overdue = |read: &ProvenRead| {
        read.kv(0).and_then(|stored| stored.expires).is_some_and(|end| end.0 <= wall_ms())
    };
    let began = Instant::now();
    while is_overdue(&read) && began.elapsed() < context.global.timeout / 2 {
        tokio::time::sleep(EXPIRY_POLL).await;
        read = client.read_current(keys).await?;
    }
    Ok(read)
}

fn absent(name: &[u8], why: String) -> Failure {
    let what = if name.is_empty() {
        "the empty key is not set; perhaps its name came from a variable that is not set".to_owned()
    } else {
        format!("the key {} is not set", quoted(name))
    };
    Failure::new(ErrorCode::NotFound)
        .what(what)
        .why(why)
        .fix("check the key; to list all keys that are set, run: quorate kv list")
}

/// Reads a key with a transaction. The receipt proves which value the key had when the ledger
/// executed the transaction.
async fn get_ordered(context: &Context, client: &Client, how: &Write, name: &[u8]) -> Result<Found> {
    let operation = Operation::Get { key: name.to_vec() };
    let committed = write_with(context, client, how, Operations(vec![operation])).await?;
    let verified = &committed.done.verified;
    let found = match committed.done.outputs().into_iter().next() {
        Some(OperationOutput::Value(found)) => found,
        _ => return Err(Failure::new(ErrorCode::AnswerInvalid).what("the receipt contains no value")),
    };
    let Some(found) = found else {
        let why = format!("proven absent in block {} by {} members", verified.height, verified.signers.len());
        return Err(absent(name, why));
    };
    let proof =
        Some(Proof { kind: "receipt", txid: Some(Hash::of(verified.id)), signers: verified.signers.len() });
    Ok(Found {
        stored: found,
        consistency: "ordered",
        proof,
        block: (verified.height.get(), verified.time.0),
    })
}

fn note_state(context: &Context, read: &ProvenRead) {
    let header = &read.state.header;
    context.output.note(format!(
        "state at block {} ({}), proven by {} members; {} says that it {}",
        header.height,
        time(header.time.0),
        read.state.certificate.signatures.len(),
        read.endpoint,
        last_contact(read.silent.as_millis())
    ));
}

/// Takes a key from the state at a certified block, and saves the proof.
fn proven(client: &Client, how: &Write, name: &[u8], read: &ProvenRead) -> Result<Found> {
    let consistency = match read.guarantee {
        Guarantee::Proven => "proven",
        Guarantee::Current => "current",
    };
    let (header, signers) = (&read.state.header, read.state.certificate.signatures.len());
    if let Some(path) = &how.receipt {
        write_proof(client, &StateKey::Kv(name), read, path)?;
    }
    let Some(found) = read.kv(0) else {
        return Err(absent(name, format!("proven absent in block {} by {signers} members", header.height)));
    };
    let proof = Some(Proof { kind: "state", txid: None, signers });
    Ok(Found { stored: found, consistency, proof, block: (header.height.get(), header.time.0) })
}

/// Describes a replica's claim of how long it has been cut off (X4). A replica that has heard from
/// no quorum since it started claims the longest time that the API can express.
fn last_contact(silent_ms: u128) -> String {
    if silent_ms >= u128::from(u64::MAX) {
        return "has not heard from a quorum since it started".to_owned();
    }
    format!("last heard from a quorum {silent_ms} ms ago")
}

/// Reads a key from one replica, without proof.
async fn get_local(context: &Context, client: &Client, name: &[u8]) -> Result<Found> {
    let read = client.read_local(Query::KvGet(name.to_vec())).await?;
    let answer = &read.answer;
    context.output.note(format!(
        "local: state of {} at block {} ({}); not proven, and perhaps not current: the replica says that \
         it {}",
        read.endpoint,
        answer.height,
        time(answer.block_time_ms),
        last_contact(answer.silent_ms.into())
    ));
    let Some(entry) = answer.entries.first() else {
        return Err(absent(
            name,
            format!("{} does not have the key at block {}", read.endpoint, answer.height),
        )
        .unproven());
    };
    let found =
        StoredValue { height: entry.height, index: entry.index, value: entry.value.clone(), expires: None };
    Ok(Found {
        stored: found,
        consistency: "local",
        proof: None,
        block: (answer.height, answer.block_time_ms),
    })
}

async fn print(context: &Context, client: &Client, name: &[u8], found: Found, opening: &Opening) -> Result {
    let Found { stored: found, consistency, proof, block: (height, block_time) } = found;
    let written = if proof.is_some() {
        Written::Block { height: found.height, sender: None }
    } else {
        Written::Unknown
    };
    let item = opening.item(&mut client.authors(), (&Name::key(name), &found.value[..]), written).await?;
    let output = context.output;
    match &item {
        Item::Unopened(why) => return Err(does_not_open(&format!("the value of {}", quoted(name)), *why)),
        _ if context.output.is_json() => {}
        Item::Stored(value) if is_sealed(value) => {
            context.output.note("this value is sealed; to read it: --open FILE")
        }
        _ => {
            item.state(&KeyNames::of(client, item.author()).await).into_iter().for_each(|by| output.note(by))
        }
    }
    let got = Got {
        key: Bytes::of(name),
        value: Bytes::of(item.bytes()),
        revision: revision(found.height, found.index),
        height,
        block_time: Time::of(block_time),
        consistency,
        unproven: if proof.is_none() { ALL_UNPROVEN } else { &[] },
        proof,
        sealed: item.sealing().sealed,
    };
    context.output.value(&KV_GET.of(&got), item.bytes());
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_replica_that_never_heard_from_a_quorum_names_no_time() {
        assert_eq!(super::last_contact(27), "last heard from a quorum 27 ms ago");
        assert_eq!(super::last_contact(u64::MAX.into()), "has not heard from a quorum since it started");
    }
}

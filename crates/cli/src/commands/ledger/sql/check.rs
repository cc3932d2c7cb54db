//! `quorate sql check`: proves a copy, and compares it with the ledger if gateways answer.

use super::failures::{despite_silence, failure};
use super::{Db, trust};
use crate::context::Context;
use crate::escape::quoted;
use crate::failure::{Failure, Result};
use crate::output::time;
use crate::progress::Steps;
use crate::runtime::online;
use crate::schema::Document;
use clap::Args;
use quorate_api::json::Bytes;
use quorate_sql::{Error, LedgerCopy, Report};
use quorate_types::{ErrorCode, Header, Seq};
use serde::Serialize;
use utoipa::ToSchema;

#[derive(Clone, Debug, Args)]
pub(crate) struct Check {
    #[command(flatten)]
    db: Db,
    /// Fail for a copy that begins with a checkpoint, since its blocks cannot be executed again
    #[arg(long)]
    replay: bool,
    /// Do not compare the copy's last block with the gateways'
    #[arg(long)]
    offline: bool,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Checked {
    /// The file, or the URL without user and password.
    db: String,
    ledger: String,
    /// The block with whose state the copy begins; 0 for the genesis.
    base: u64,
    height: u64,
    block_time: String,
    keys: u64,
    history: u64,
    transactions: u64,
    entries: u64,
    /// Whether past values, and the transaction of each row, are proven too.
    replayed: bool,
    /// How many topics lack their entries from before the base.
    incomplete_topics: u64,
    /// The first 20 of them.
    first_incomplete: Vec<Bytes>,
    /// Whether a gateway has proven the same last block.
    compared: bool,
    /// How many blocks the copy lacks, if a quorum has answered.
    #[schema(required)]
    blocks_behind: Option<u64>,
}

pub(crate) const SQL_CHECK: Document<Checked> = Document::new("sql.check");

pub(super) fn run(context: &Context, asked: &Check) -> Result {
    let trust = trust(context)?;
    let (location, mut steps) = (asked.db.location(trust.ledger())?, Steps::new(context.output));
    let check = || {
        let copy = LedgerCopy::reader(&location, trust.ledger())?;
        let report = copy.check(&trust, &mut |things, done, all| steps.at("checking", things, done, all))?;
        match report.head.base.get() {
            base @ 1.. if asked.replay => Err(Error::NoReplay(base)),
            _ => Ok(report),
        }
    };
    let report = despite_silence(context.output, check).map_err(|error| match error {
        // A changed id must not pass for a mere mistake of the user.
        Error::OtherLedger(_) | Error::Layout(_) => {
            failure(&location, error).exiting(ErrorCode::LedgerInvalid.exit())
        }
        other => failure(&location, other),
    })?;
    drop(steps);
    let (compared, blocks_behind) = if asked.offline {
        (Err("--offline".to_owned()), None)
    } else {
        online(compare(context, &report.header))?
    };
    let checked = Checked {
        db: location.to_string(),
        ledger: trust.ledger().to_string(),
        base: report.head.base.get(),
        height: report.head.height.get(),
        block_time: time(report.head.time.0),
        keys: report.keys,
        history: report.history,
        transactions: report.transactions,
        entries: report.entries,
        replayed: report.head.base == Seq::ZERO,
        incomplete_topics: report.incomplete_topics,
        first_incomplete: report.first_incomplete.iter().map(|topic| Bytes::of(topic)).collect(),
        compared: compared.is_ok(),
        blocks_behind,
    };
    context.output.checks(&SQL_CHECK.of(&checked), || text(&checked, &report, compared));
    Ok(())
}

/// The keys of retired members can sign another history, so the present members' word counts too. Returns
/// why they gave none, and how far behind the copy is.
async fn compare(context: &Context, header: &Header) -> Result<(Result<(), String>, Option<u64>)> {
    let client = match context.client(None).await {
        Ok(client) => client,
        Err(failure) => return Ok((Err(failure.headline().to_owned()), None)),
    };
    let newest = client.current_height().await.ok();
    let theirs = match header.height {
        Seq::ZERO => Ok(header.clone()),
        height => client.block(height.get()).await.map(|block| block.header),
    };
    let theirs = match theirs {
        Err(error) if error.is_on_its_way() => {
            return Err(Failure::from(error).fix("or check the copy without the gateways: --offline"));
        }
        theirs => theirs,
    };
    if theirs.as_ref().is_ok_and(|theirs| theirs != header) {
        return Err(Failure::new(ErrorCode::LedgerInvalid)
            .what(format!("the copy has another block {} than the gateways", header.height))
            .why("blocks: a quorum of keys has signed both, so members have lied, or their old keys were stolen")
            .fix("keep the copy as evidence, and tell the operators"));
    }
    let behind = newest.map(|newest| newest.saturating_sub(header.height.get()));
    Ok((theirs.map(drop).map_err(|error| Failure::from(error).headline().to_owned()), behind))
}

fn text(checked: &Checked, report: &Report, compared: Result<(), String>) -> String {
    let Checked { db, base, height, block_time, keys, history, transactions, entries, .. } = checked;
    let from = if *base == 0 { "the genesis".to_owned() } else { format!("the state after block {base}") };
    let mut lines = vec![
        format!("PASS  {db} reaches from {from} to block {height}, of {block_time}"),
        format!(
            "PASS  {keys} keys, {transactions} transactions and {entries} entries are what the members signed"
        ),
        if checked.replayed {
            format!("PASS  executing all blocks gives the {history} rows of history")
        } else {
            let why = "only a copy from block 1 can be replayed";
            format!("SKIP  past values of the base and outside kv, and who wrote them: {why}")
        },
        match (compared, checked.blocks_behind) {
            (Ok(()), Some(0)) => "PASS  the gateways have the same last block, and none after it".to_owned(),
            (Ok(()), Some(behind)) => {
                format!("PASS  the gateways have the same block {height}, and {behind} after it")
            }
            (Ok(()), None) => {
                format!("PASS  a gateway has the same block {height}; no quorum says how many follow")
            }
            (Err(why), _) => format!("SKIP  comparing the last block with the gateways': {why}"),
        },
    ];
    if report.incomplete_topics > 0 {
        let names: Vec<String> = report.first_incomplete.iter().map(|topic| quoted(topic)).collect();
        lines.push(format!(
            "SKIP  the entries of {} topics from before block {base}, which the copy lacks: {}",
            report.incomplete_topics,
            names.join(", ")
        ));
    }
    lines.join("\n")
}

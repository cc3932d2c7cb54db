//! `quorate block`: shows blocks. Each block is verified first, with the genesis as the root of
//! trust.

use crate::archive::{note_way, or_way};
use crate::commands::ledger::tx::{add_contents, operation_texts, result_text};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::key_names::KeyNames;
use crate::output::{Format, short, time};
use crate::pages::tell_rest;
use crate::schema::{Document, Fields};
use crate::watch::{Event, Watch, blocks, senders};
use clap::Subcommand;
use quorate_client::{Client, VerifiedBlock};
use serde_json::{Value, json};

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Block {
    /// Verify a block, trusting only the genesis, and show it
    Show {
        /// Height of the block, or `latest`
        #[arg(default_value = "latest")]
        height: String,
    },
    /// Print blocks as they are committed
    ///
    /// The command verifies each block, trusting only the genesis, and never skips a block.
    Watch {
        #[command(flatten)]
        watch: Watch,
    },
    /// List blocks, oldest first
    List {
        /// Height of the first block; by default the newest blocks are listed
        #[arg(long = "from-block", visible_alias = "from", value_name = "HEIGHT")]
        from: Option<u64>,
        /// List at most this many blocks
        #[arg(long, default_value_t = 10)]
        limit: u64,
    },
}

pub(crate) async fn run(context: &Context, command: Block) -> Result {
    let client = context.client(None).await?;
    match command {
        Block::Show { height } => {
            let height = if height == "latest" { 0 } else { parse(&height)? };
            let block = or_way(&client, client.block(height).await).await?;
            let names = KeyNames::of(&client, senders(&block)).await;
            let mut document = document(&client, &block, &names);
            document["schema"] = json!("quorate.block.show.v1");
            for (at, (_, signed, result)) in block.transactions.iter().enumerate() {
                add_contents(&mut document["transactions"][at], &signed.transaction, result);
            }
            context.output.data(&document, || text(&client, &block, &names));
            Ok(())
        }
        Block::List { from, limit } => list(context, &client, from, limit).await,
        Block::Watch { watch } => {
            let event = |block: &VerifiedBlock, (), place, names: &KeyNames| {
                let mut document = document(&client, block, names);
                document["schema"] = json!("quorate.block.watch.v1");
                let (header, count) = (&block.header, block.transactions.len());
                let line = Some(format!("{}  {}  {count} transactions", header.height, time(header.time.0)));
                let (key, value) = (Vec::new(), block.hash.to_string().into_bytes());
                Event { place, document, line, kind: "block", key, value, revision: None, index: None }
            };
            blocks(context, &client, (&watch, "block watch".to_owned()), |_| vec![()], event).await
        }
    }
}

fn parse(text: &str) -> Result<u64> {
    match text.parse() {
        Ok(0) | Err(_) => Err(Failure::input(format!("{text:?} is not a height"), "heights start at 1")
            .fix("give the number of a block, or latest")),
        Ok(height) => Ok(height),
    }
}

async fn list(context: &Context, client: &Client, from: Option<u64>, limit: u64) -> Result {
    let newest = match client.block(0).await {
        Ok(block) => block.header.height.get(),
        // No gateway has any blocks, so the list is empty.
        Err(quorate_client::ClientError::NotFound(_)) => 0,
        Err(error) => return Err(error.into()),
    };
    let begins_there = from.is_some();
    let from = from.unwrap_or_else(|| newest.saturating_sub(limit.saturating_sub(1))).max(1);
    let (mut documents, mut rows, mut names) = (Vec::new(), Vec::new(), KeyNames::default());
    let mut rest = further(from, begins_there, limit, newest);
    let count = newest.saturating_add(1).saturating_sub(from).min(limit);
    // A list of the newest blocks is read backwards, so that it can end where the kept blocks end.
    for height in (0..count).map(|step| if begins_there { from + step } else { newest - step }) {
        let block = match client.block(height).await {
            Err(error) if error.is_pruned() && !begins_there && height < newest => {
                context.output.note(format!("no reachable gateway has the blocks before {}", height + 1));
                note_way(context, client).await;
                rest = None;
                break;
            }
            block => or_way(client, block).await?,
        };
        if context.output.is_json() {
            names.add(client, senders(&block)).await;
        }
        documents.push(document(client, &block, &names));
        rows.push(vec![
            height.to_string(),
            time(block.header.time.0),
            block.transactions.len().to_string(),
            if context.output.format == Format::Csv {
                block.hash.to_string()
            } else {
                short(&block.hash.to_string())
            },
            signers(client, &block).join(","),
        ]);
    }
    if !begins_there {
        documents.reverse();
        rows.reverse();
    }
    let mut document = json!({ "schema": "quorate.block.list.v1", "blocks": documents });
    tell_rest(context, &mut document, "--from-block", rest.map(|height| (json!(height), height.to_string())));
    context.output.table(&document, "blocks", &["BLOCK", "TIME", "TXS", "HASH", "SIGNED BY"], &rows);
    Ok(())
}

/// Returns the first height of the next page, or `None` if there are no more blocks. If the user
/// gave `--from` (`begins_there` is true), the listing continues with newer blocks. Otherwise it
/// continues with older blocks.
fn further(from: u64, begins_there: bool, limit: u64, newest: u64) -> Option<u64> {
    if begins_there {
        Some(from.saturating_add(limit)).filter(|next| *next <= newest)
    } else {
        (from > 1).then(|| from.saturating_sub(limit).max(1))
    }
}

fn signers(client: &Client, block: &VerifiedBlock) -> Vec<String> {
    let trust = client.trust();
    let Some((certificate, signers)) = &block.certificate else { return Vec::new() };
    let Some(members) = trust.members_of(certificate.epoch) else { return Vec::new() };
    signers.iter().filter_map(|signer| members.get(*signer)).map(|member| member.name.clone()).collect()
}

fn document(client: &Client, block: &VerifiedBlock, names: &KeyNames) -> Value {
    let header = &block.header;
    let transactions: Vec<Value> = block
        .transactions
        .iter()
        .map(|(id, signed, result)| {
            let mut included = json!({ "txid": id.to_string(), "result": result_text(result) });
            names.add_sender(&mut included, &signed.transaction.sender);
            included
        })
        .collect();
    json!({
        "height": header.height.get(),
        "hash": block.hash.to_string(),
        "parent": header.parent.to_string(),
        "time": time(header.time.0),
        "transactions_root": header.transactions_root.to_string(),
        "results_root": header.results_root.to_string(),
        "state_root": header.state_root.to_string(),
        "batch_digest": header.batch_digest.to_string(),
        "epoch": header.epoch.get(),
        "signers": signers(client, block),
        "certified": true,
        "transactions": transactions,
    })
}

fn text(client: &Client, block: &VerifiedBlock, names: &KeyNames) -> String {
    let header = &block.header;
    let signed = match &block.certificate {
        Some(_) => format!("{} (verified)", signers(client, block).join(", ")),
        None => "a quorum, through a later block (verified)".to_owned(),
    };
    let mut lines = vec![
        format!("block        {}  {}", header.height, time(header.time.0)),
        format!("hash         {}", block.hash),
        format!("parent       {}", header.parent),
        format!("state root   {}", header.state_root),
        format!("signed by    {signed}"),
        format!("transactions {}", block.transactions.len()),
    ];
    for (id, signed, result) in &block.transactions {
        lines.push(format!("  {id}  {}", result_text(result)));
        lines.push(format!("    by {}", names.beside(&signed.transaction.sender)));
        lines.extend(operation_texts(&signed.transaction, result).map(|text| format!("    {text}")));
    }
    lines.join("\n")
}

const BLOCK: Fields = &[
    ("height", "integer"),
    ("hash", "hash"),
    ("parent", "hash"),
    ("time", "time"),
    ("transactions_root", "hash"),
    ("results_root", "hash"),
    ("state_root", "hash"),
    ("batch_digest", "hash"),
    ("epoch", "integer"),
    ("signers", "strings"),
    ("certified", "boolean"),
    (
        "transactions",
        "[{txid: hash, result: string, sender: string, sender_name: any, unproven?: strings,
          app?: string, operations?: [operation]|null, payload?: bytes}]",
    ),
];

pub(super) const DOCUMENTS: &[Document] = &[
    ("block.list", &[("blocks", "[block.show]")], &[("more", "boolean"), ("next", "any")]),
    ("block.show", BLOCK, &[]),
    ("block.watch", BLOCK, &[("id?", "string")]),
];

#[cfg(test)]
mod tests {
    use super::further;

    #[test]
    fn a_list_of_blocks_says_where_it_goes_on() {
        assert_eq!(further(91, false, 10, 100), Some(81));
        assert_eq!(further(5, false, 10, 14), Some(1));
        assert_eq!(further(1, false, 10, 10), None);
        assert_eq!(further(1, true, 10, 100), Some(11));
        assert_eq!(further(91, true, 10, 100), None);
    }
}

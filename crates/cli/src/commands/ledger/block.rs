//! `quorate block`: shows blocks. Each block is verified first, with the genesis as the root of
//! trust.

use crate::archive::{note_way, or_way};
use crate::commands::ledger::tx::{Contents, operation_texts, result_text};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::key_names::KeyNames;
use crate::output::{Format, short, time};
use crate::pages::note_rest;
use crate::schema::{Document, Hash, Schema, Sender, Time};
use crate::watch::EventId;
use crate::watch::{Event, Feed, Place, Watch, senders};
use clap::Subcommand;
use quorate_client::{Client, VerifiedBlock};
use serde::Serialize;
use utoipa::ToSchema;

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
            for (included, (_, signed, result)) in document.transactions.iter_mut().zip(&block.transactions) {
                included.contents = Some(Contents::of(&signed.transaction, result));
            }
            context.output.data(&BLOCK_SHOW.of(&document), || text(&client, &block, &names));
            Ok(())
        }
        Block::List { from, limit } => list(context, &client, from, limit).await,
        Block::Watch { watch } => {
            let mut feed = Feed::open(context, &client, &watch, "block watch".to_owned()).await?;
            let (mut blocks, mut names) = (client.blocks(feed.height()), KeyNames::default());
            loop {
                let block = feed.wait(async || blocks.next().await).await?;
                if context.output.shows_names() {
                    names.add(&client, senders(&block)).await;
                }
                let (document, place) =
                    (BLOCK_WATCH.of(&document(&client, &block, &names)), Place::Number(0));
                let (header, count) = (&block.header, block.transactions.len());
                let line = Some(format!("{}  {}  {count} transactions", header.height, time(header.time.0)));
                let (key, value) = (Vec::new(), block.hash.to_string().into_bytes());
                let event =
                    Event { place, document, line, kind: "block", key, value, revision: None, index: None };
                if !feed.deliver(header.height.get(), vec![event]).await? {
                    return Ok(());
                }
            }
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
        Err(quorate_client::ClientError::NotFound(_) | quorate_client::ClientError::Pruned(_)) => 0,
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
    if let Some(height) = rest {
        note_rest(context, &format!("--from-block {height}"));
    }
    let document = BLOCK_LIST.of(&BlockList { blocks: documents, more: rest.is_some(), next: rest });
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

fn document(client: &Client, block: &VerifiedBlock, names: &KeyNames) -> BlockDocument {
    let header = &block.header;
    let transactions = block.transactions.iter().map(|(id, signed, result)| Included {
        txid: Hash::of(id),
        result: result_text(result),
        sender: names.sender(&signed.transaction.sender),
        contents: None,
    });
    BlockDocument {
        height: header.height.get(),
        hash: Hash::of(block.hash),
        parent: Hash::of(header.parent),
        time: Time::of(header.time.0),
        transactions_root: Hash::of(header.transactions_root),
        results_root: Hash::of(header.results_root),
        state_root: Hash::of(header.state_root),
        batch_digest: Hash::of(header.batch_digest),
        epoch: header.epoch.get(),
        signers: signers(client, block),
        certified: true,
        transactions: transactions.collect(),
    }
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

#[derive(Serialize, ToSchema)]
struct BlockDocument {
    height: u64,
    hash: Hash,
    parent: Hash,
    time: Time,
    transactions_root: Hash,
    results_root: Hash,
    state_root: Hash,
    batch_digest: Hash,
    epoch: u64,
    signers: Vec<String>,
    certified: bool,
    transactions: Vec<Included>,
}

/// A transaction of the block. Only `block show` prints `app`, `operations` and `payload`.
#[derive(Serialize, ToSchema)]
struct Included {
    txid: Hash,
    result: String,
    #[serde(flatten)]
    sender: Sender,
    #[serde(flatten)]
    contents: Option<Contents>,
}

#[derive(Serialize, ToSchema)]
struct BlockList {
    blocks: Vec<BlockDocument>,
    more: bool,
    /// The value for `--from-block` that continues the list.
    #[schema(required)]
    next: Option<u64>,
}

const BLOCK_LIST: Document<BlockList> = Document::new("block.list");
const BLOCK_SHOW: Document<BlockDocument> = Document::new("block.show");
const BLOCK_WATCH: Document<BlockDocument> = Document::new("block.watch");

pub(super) const DOCUMENTS: &[Schema] =
    &[BLOCK_LIST.schema(), BLOCK_SHOW.schema(), BLOCK_WATCH.schema_with::<EventId>()];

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

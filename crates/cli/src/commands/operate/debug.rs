//! `quorate debug`: lists or replays the recorded inputs of a replica's protocol core.

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::schema::{Document, Schema};
use clap::Subcommand;
use quorate_node::recording::show::{ShownInput, name_of, show};
use quorate_node::recording::{ReplayError, replay};
use quorate_types::ErrorCode;
use serde::Serialize;
use std::path::{Path, PathBuf};
use utoipa::ToSchema;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Debug {
    /// Replay the recording of a replica, and check that its protocol core produces the recorded
    /// output
    #[command(after_help = "A node records every input of its core if node.record names a directory:\n  \
                            QUORATE_NODE__RECORD=/tmp/recordings quorate testnet up\n  quorate debug replay /tmp/recordings/FILE")]
    Replay {
        /// The recording
        file: PathBuf,
    },
    /// List the received messages in a replica's recording, with the time, sender and content of
    /// each
    #[command(after_help = "What member 2 sent:\n  quorate debug show /tmp/recordings/FILE --from 2\n\nA \
                            repeated message is listed once: the node drops repetitions before they reach its core.")]
    Show {
        /// The recording
        file: PathBuf,
        /// List only the messages from the member with this index
        #[arg(long, value_name = "MEMBER")]
        from: Option<u16>,
    },
}

pub(crate) fn run(context: &Context, command: &Debug) -> Result {
    match command {
        Debug::Replay { file } => replay_file(context, file),
        Debug::Show { file, from } => list_inputs(context, file, *from),
    }
}

fn failed(error: ReplayError) -> Failure {
    let code = match error {
        ReplayError::Read(..) => ErrorCode::Io,
        ReplayError::Malformed(..) => ErrorCode::BadInput,
        ReplayError::Differs { .. } => ErrorCode::ReplayDiffers,
    };
    Failure::new(code).what(error.to_string())
}

/// Lists the messages recorded in `file`. If `from` is set, lists only that member's messages.
fn list_inputs(context: &Context, file: &Path, from: Option<u16>) -> Result {
    let mut shown = show(file).map_err(failed)?;
    shown.inputs.retain(|input| from.is_none_or(|from| input.from.is_some_and(|peer| peer.get() == from)));
    let document = DEBUG_SHOW.of(&Recording {
        member: shown.member.get(),
        started_ms: shown.started.wall.0,
        inputs: shown.inputs.iter().map(described).collect(),
    });
    let line = |input: &ShownInput| {
        let from = input.from.map(|from| format!("member {from}")).unwrap_or_default();
        format!("{}  {from:9}  {}", input.at.wall.0, input.what)
    };
    context.output.data(&document, || shown.inputs.iter().map(line).collect::<Vec<_>>().join("\n"));
    Ok(())
}

fn described(input: &ShownInput) -> Input {
    Input {
        at_ms: input.at.wall.0,
        what: input.what.clone(),
        from: input.from.map(|from| from.get()),
        statement: input.statement.map(|statement| Statement {
            kind: name_of(statement.kind),
            signer: statement.signer.get(),
            view: statement.view.map(|view| view.get()),
            slot: statement.seq.map(|seq| seq.get()),
        }),
        signed: input.signed,
    }
}

/// Feeds the recorded inputs to a new protocol core. Fails if the core's records, messages or
/// signatures differ from the recorded ones.
fn replay_file(context: &Context, file: &Path) -> Result {
    let replayed = replay(file).map_err(failed)?;
    let status = &replayed.status;
    let document = DEBUG_REPLAY.of(&Replayed {
        inputs: replayed.inputs,
        signatures: replayed.signatures,
        member: status.me.get(),
        view: status.view.get(),
        executed: status.executed.get(),
        cut_bytes: replayed.cut_bytes,
    });
    context.output.data(&document, || {
        let cut = match replayed.cut_bytes {
            0 => String::new(),
            bytes => format!("; the last {bytes} bytes are an unfinished entry and were ignored"),
        };
        format!(
            "{} inputs of member {} replayed with the same records, messages and {} signatures; the member \
             ended in view {} at block {}{cut}",
            replayed.inputs, status.me, replayed.signatures, status.view, status.executed
        )
    });
    Ok(())
}

#[derive(Serialize, ToSchema)]
struct Recording {
    member: u16,
    started_ms: u64,
    inputs: Vec<Input>,
}

#[derive(Serialize, ToSchema)]
struct Input {
    at_ms: u64,
    what: String,
    /// The member that sent the input, if it is a message.
    #[schema(required)]
    from: Option<u16>,
    #[schema(required)]
    statement: Option<Statement>,
    /// How many signatures the replica made in response.
    signed: u64,
}

#[derive(Serialize, ToSchema)]
struct Statement {
    kind: &'static str,
    signer: u16,
    #[schema(required)]
    view: Option<u64>,
    #[schema(required)]
    slot: Option<u64>,
}

#[derive(Serialize, ToSchema)]
struct Replayed {
    inputs: u64,
    signatures: u64,
    member: u16,
    view: u64,
    executed: u64,
    /// The length of an unfinished entry at the end of the recording.
    cut_bytes: usize,
}

const DEBUG_SHOW: Document<Recording> = Document::new("debug.show");
const DEBUG_REPLAY: Document<Replayed> = Document::new("debug.replay");

pub(super) const DOCUMENTS: &[Schema] = &[DEBUG_SHOW.schema(), DEBUG_REPLAY.schema()];

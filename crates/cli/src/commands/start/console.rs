//! `quorate console`: serves the web console until Ctrl-C.

use crate::context::Context;
use crate::failure::Result;
use crate::schema::Schema;
use crate::{console, runtime};
use clap::Args;
use tokio::signal::unix::{SignalKind, signal};

#[derive(Clone, Debug, Args)]
pub(crate) struct Console {
    /// Port of the page, on 127.0.0.1. 0 chooses a free port
    #[arg(long, default_value_t = 0)]
    port: u16,
}

pub(super) fn run(context: &Context, options: &Console) -> Result<u8> {
    runtime::run(runtime::new(console::THREADS)?, async {
        let console = console::start(context, options.port).await?;
        let mut interrupt = signal(SignalKind::interrupt()).expect("the system must report signals");
        context.output.note("open this address in a browser on this machine; Ctrl-C stops the console");
        context.output.event(&console.document, || console.url.clone());
        interrupt.recv().await;
        Ok(0)
    })
}

pub(super) const DOCUMENTS: &[Schema] = &[console::CONSOLE.schema()];

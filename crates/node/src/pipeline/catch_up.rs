//! Tells the host when its state is current, so that it may refuse a transaction for a missing right (A20).

use crate::pipeline::channel::{Sender, post};
use crate::pipeline::inputs::CoreInput;
use crate::pipeline::shared::Shared;
use quorate_engine::Event;
use std::time::Duration;

/// How long the node tries. After that, its clients should turn to another gateway.
const PATIENCE: Duration = Duration::from_secs(2);

/// Answers each `Action::CatchUp` with a round of marks, which current reads share. Runs until it is dropped.
pub(crate) async fn run(shared: &Shared, core: &Sender<CoreInput>) {
    loop {
        shared.must_catch_up.notified().await;
        let caught_up = tokio::time::timeout(PATIENCE, shared.marks.caught_up()).await;
        let height = caught_up.ok().map(|()| shared.state.read().height());
        post(core, CoreInput::Event(Event::CaughtUp(height)));
    }
}

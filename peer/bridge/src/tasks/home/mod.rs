//! The tasks for a Sorcha register whose home is this Sorcha installation. Sorcha's Register Service and the
//! peer hold all state, so a bridge that is killed loses nothing.

mod attempts;
mod blueprints;
mod claims;
pub(super) mod gate;
mod history;
mod publisher;
mod recovery;
mod requests;
mod submissions;

use std::sync::Arc;

use sorcha_tasks::mark_essential;
use tokio::task::JoinSet;

use super::backoff::Backoff;
use super::context::RegisterContext;
use blueprints::BlueprintKeeper;
use publisher::Publisher;
use submissions::Submitter;

/// The tasks that have a cursor in the peer.
pub(super) const CURSORS: [&str; 2] = [requests::CURSOR, submissions::CURSOR];

pub(super) fn start(tasks: &mut JoinSet<()>, context: RegisterContext) {
    let RegisterContext { bridge, register, .. } = &context;
    let blueprints = Arc::new(BlueprintKeeper::new(context.clone()));
    tasks.spawn(mark_essential("publisher", Publisher::new(context.clone(), Arc::clone(&blueprints)).run()));
    tasks.spawn(mark_essential("blueprints", Arc::clone(&blueprints).run()));
    tasks.spawn(mark_essential("claims", claims::exchange(context.clone())));
    let submitter = Submitter::new(context.clone(), blueprints);
    let mut backoff = Backoff::new(bridge);
    let register = Arc::clone(register);
    tasks.spawn(mark_essential("submissions", async move {
        loop {
            let Err(error) = submitter.run().await;
            register.set_error("submissions", &error);
            backoff.wait().await;
        }
    }));
    let mut backoff = Backoff::new(bridge);
    tasks.spawn(mark_essential("requests", async move {
        loop {
            let Err(error) = requests::answer(&context).await;
            context.register.set_error("requests", &error);
            backoff.wait().await;
        }
    }));
}

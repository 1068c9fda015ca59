//! The tasks for a Sorcha register of which this installation has a replica.

mod cause;
mod follower;
mod home_head;
mod reporter;
mod requester;

use sorcha_tasks::mark_essential;
use tokio::task::JoinSet;

use super::backoff::Backoff;
use super::context::{RegisterContext, TaskError};
use super::tracking;
pub(super) use follower::CURSOR;
use follower::Follower;

pub(super) fn start(tasks: &mut JoinSet<()>, context: RegisterContext) {
    tasks.spawn(mark_essential("follower", async move {
        let register = &context.register;
        let mut backoff = Backoff::new(&context.bridge);
        while let Err(error) = tracking::read_back(&context).await {
            register.set_error("dockets", &error);
            backoff.wait().await;
        }
        loop {
            let Err(error) = Follower::run(&context).await;
            if !matches!(error, TaskError::Moved) {
                register.set_error("dockets", &error);
            }
            backoff.wait().await;
        }
    }));
}

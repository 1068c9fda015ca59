//! The user's handlers: commands with `--exec`, and URLs with `--post`.

mod cloud_event;
mod delivery;
mod exec;
mod fixed_headers;
mod post;
mod process_tree;
mod proxy;

use std::time::Duration;

use bytes::Bytes;
use sorcha_cli::Failure;

pub(crate) use self::delivery::{Delivery, HandlerError};
use self::exec::ShellCommand;
use self::post::WebService;
pub(crate) use self::process_tree::reap_orphans;
use crate::args::ConsumeArgs;

/// The handler for each kind of event.
#[derive(Debug)]
pub(crate) struct Handlers {
    pub(crate) transaction: Handler,
    pub(crate) gap: Option<Handler>,
    pub(crate) erasure: Option<Handler>,
}

impl Handlers {
    /// Fails for a command or a URL that cannot work. `timeout` limits each run of a handler.
    pub(crate) async fn new(args: &ConsumeArgs, timeout: Duration) -> Result<Self, Failure> {
        let create = async |text: &str| {
            let target = if args.post.is_some() {
                Target::Post(Box::new(WebService::new(text, args)?))
            } else {
                Target::Exec(ShellCommand::new(text).await?)
            };
            Ok::<_, Failure>(Handler { target, timeout })
        };
        let transaction = create(args.exec.as_deref().or(args.post.as_deref()).unwrap_or_default()).await?;
        let mut handlers = Self { transaction, gap: None, erasure: None };
        if let Some(text) = &args.on_missed {
            handlers.gap = Some(create(text.as_str()).await?);
        }
        if let Some(text) = &args.on_erasure {
            handlers.erasure = Some(create(text.as_str()).await?);
        }
        Ok(handlers)
    }
}

/// Hands events to one command or URL.
#[derive(Debug)]
pub(crate) struct Handler {
    target: Target,
    timeout: Duration,
}

#[derive(Debug)]
enum Target {
    Exec(ShellCommand),
    Post(Box<WebService>),
}

impl Handler {
    /// Dropping the future kills the command, or closes the request's connection.
    pub(crate) async fn run(&self, delivery: Delivery<'_>, body: Bytes) -> Result<(), HandlerError> {
        match &self.target {
            Target::Exec(command) => command.run(delivery, &body, self.timeout).await,
            Target::Post(service) => {
                let posted = tokio::time::timeout(self.timeout, service.post(delivery, body)).await;
                posted.unwrap_or_else(|_| Err(HandlerError::timed_out(self.timeout)))
            }
        }
    }
}

//! Stands between the test peer's APIs and its main loop, and causes the failures that are hard to provoke.
//!
//! A submission whose body names a failure, such as `busy` or `full`, is refused with that failure. One with
//! the body `refused later` is refused once the next submission is durable, as if the disk had failed for a
//! moment.

use std::time::Duration;

use sorcha_peer_core::event::{StoreFault, SubmitRefused};
use sorcha_peer_node::assembly::MainLoop;
use sorcha_peer_node::handle::Command;
use tokio::sync::{mpsc, oneshot, watch};

/// Holds a test's own function, which sees each command first.
pub(super) struct CommandHook(watch::Sender<fn(Command) -> Option<Command>>);

impl CommandHook {
    pub(super) fn install(main_loop: &mut MainLoop) -> Self {
        let (sender, receiver) = mpsc::channel(main_loop.commands.max_capacity());
        let mut commands = std::mem::replace(&mut main_loop.commands, receiver);
        let hook = Self(watch::Sender::new(Some));
        let current = hook.0.subscribe();
        tokio::spawn(async move {
            let mut postponed = None;
            while let Some(command) = commands.recv().await {
                let command =
                    current.borrow()(command).and_then(|command| refuse_by_body(command, &mut postponed));
                if let Some(command) = command
                    && sender.send(command).await.is_err()
                {
                    return;
                }
            }
        });
        hook
    }

    pub(super) fn set(&self, hook: fn(Command) -> Option<Command>) {
        self.0.send_replace(hook);
    }
}

/// Returns the command if the main loop is to handle it. `postponed`: the submission that waits for its
/// refusal.
fn refuse_by_body(mut command: Command, postponed: &mut Option<Command>) -> Option<Command> {
    let Command::Submit { submit, reply, .. } = &mut command else { return Some(command) };
    let failed = SubmitRefused::Store(StoreFault::Failed("input/output error".to_owned()));
    match &submit.body.bytes()[..] {
        b"busy" => {
            refuse(command, SubmitRefused::Busy { pending: 4096, retry_after: Duration::from_millis(1_500) });
        }
        b"full" => refuse(command, SubmitRefused::Store(StoreFault::Full("no space left".to_owned()))),
        b"failed" => refuse(command, failed),
        b"unsigned" => refuse(command, SubmitRefused::Unsigned("the certificate expired".to_owned())),
        b"draining" => refuse(command, SubmitRefused::Draining),
        b"refused later" => *postponed = Some(command),
        _ => {
            if let Some(earlier) = postponed.take() {
                let original = std::mem::replace(reply, oneshot::channel().0);
                *reply = amend_reply(original, |_| refuse(earlier, failed));
            }
            return Some(command);
        }
    }
    None
}

fn refuse(command: Command, refusal: SubmitRefused) {
    if let Command::Submit { reply, .. } = command {
        drop(reply.send(Err(refusal)));
    }
}

/// If the command is an inspection whose result is a `T`, has that result pass through `amend`.
pub fn amend_inspection<T: Send + 'static>(
    mut command: Command,
    amend: impl FnOnce(&mut T) + Send + 'static,
) -> Command {
    if let Command::Inspect(inspection) = &mut command
        && let Some(reply) = inspection.reply_mut::<T>()
    {
        *reply = amend_reply(std::mem::replace(reply, oneshot::channel().0), amend);
    }
    command
}

/// Returns a sender whose value passes through `amend` on its way to `reply`.
pub fn amend_reply<T: Send + 'static>(
    reply: oneshot::Sender<T>,
    amend: impl FnOnce(&mut T) + Send + 'static,
) -> oneshot::Sender<T> {
    let (sender, receiver) = oneshot::channel();
    tokio::spawn(async move {
        if let Ok(mut value) = receiver.await {
            amend(&mut value);
            drop(reply.send(value));
        }
    });
    sender
}

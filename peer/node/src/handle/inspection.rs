//! Reads the state of the main loop from another task. The caller sends a function, and the main loop runs it
//! between two inputs, so that everything it reads belongs to one moment.

#[cfg(any(test, feature = "testing"))]
use std::any::Any;
use std::fmt;

use sorcha_peer_core::peer::Views;
use sorcha_peer_core::types::Now;
use sorcha_peer_net::transport::Transport;
use tokio::sync::oneshot;

/// What an inspection can read.
#[derive(Clone, Copy)]
pub struct InspectedPeer<'a> {
    pub view: Views<'a>,
    /// The time by the core's clock.
    pub now: Now,
    /// Has the traffic of each link, which the core does not know.
    pub transport: &'a Transport,
}

/// A function that reads the peer's state, together with the channel for its result.
pub struct Inspection(Box<dyn Inspect>);

/// Hides the type of the result, so that all inspections fit into one queue.
trait Inspect: Send {
    fn run(self: Box<Self>, peer: InspectedPeer<'_>);

    #[cfg(any(test, feature = "testing"))]
    fn reply_mut(&mut self) -> &mut dyn Any;
}

struct TypedInspection<F, T> {
    read: F,
    reply: oneshot::Sender<T>,
}

impl<F: FnOnce(InspectedPeer<'_>) -> T + Send, T: Send + 'static> Inspect for TypedInspection<F, T> {
    fn run(self: Box<Self>, peer: InspectedPeer<'_>) {
        let Self { read, reply } = *self;
        // The caller may have given up.
        drop(reply.send(read(peer)));
    }

    #[cfg(any(test, feature = "testing"))]
    fn reply_mut(&mut self) -> &mut dyn Any {
        &mut self.reply
    }
}

impl Inspection {
    pub(super) fn new<T: Send + 'static>(
        read: impl FnOnce(InspectedPeer<'_>) -> T + Send + 'static,
        reply: oneshot::Sender<T>,
    ) -> Self {
        Self(Box::new(TypedInspection { read, reply }))
    }

    /// Runs the function, and sends its result to the caller.
    pub(crate) fn run(self, peer: InspectedPeer<'_>) {
        self.0.run(peer);
    }

    /// The channel for the result, if the result is a `T`. Tests replace the channel to change the result.
    #[cfg(any(test, feature = "testing"))]
    pub fn reply_mut<T: 'static>(&mut self) -> Option<&mut oneshot::Sender<T>> {
        self.0.reply_mut().downcast_mut()
    }
}

impl fmt::Debug for Inspection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Inspection")
    }
}

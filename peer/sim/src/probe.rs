//! Hooks with which a protocol test observes a simulation and interferes with individual frames, dials and
//! signatures.

use std::collections::BTreeSet;
use std::time::Duration;

use sorcha_peer_core::event::{Accepted, Event, Output, SubmitRefused, Verdict, Verifiable};
use sorcha_peer_core::message::{Frame, Message};

/// Gets the sender, the receiver and a frame, which it may change. Returns whether the frame is sent.
pub type Tamper = Box<dyn FnMut(usize, usize, &mut Frame) -> bool>;

/// The hooks of a test. By default they neither record nor change anything.
#[derive(Default)]
pub struct Probe {
    /// Whether `sent` and the [`Journal`] of each machine are filled.
    pub is_recording: bool,
    /// The sender, the receiver and the message of each frame.
    pub sent: Vec<(usize, usize, Message)>,
    /// Sees each frame before it is sent.
    pub tamper: Option<Tamper>,
    /// Replaces the verification of signatures.
    pub verdict: Option<fn(&Verifiable) -> Verdict>,
    /// Pairs of machines that refuse each other's dials. Their existing links stay.
    pub cut: BTreeSet<(usize, usize)>,
}

impl Probe {
    /// Shows a frame to the test. Returns whether the frame is sent.
    pub(crate) fn pass_frame(&mut self, from: usize, to: usize, frame: &mut Frame) -> bool {
        let is_sent = self.tamper.as_mut().is_none_or(|tamper| tamper(from, to, frame));
        if is_sent && self.is_recording {
            self.sent.push((from, to, frame.message.clone()));
        }
        is_sent
    }

    pub(crate) fn refuses_dial(&self, from: usize, to: usize) -> bool {
        self.cut.contains(&(from, to)) || self.cut.contains(&(to, from))
    }
}

impl std::fmt::Debug for Probe {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Probe").field("cut", &self.cut).finish_non_exhaustive()
    }
}

/// What a machine's peer has told its callers, over all restarts. Each reply comes with the token of its
/// request.
#[derive(Debug, Default)]
pub struct Journal {
    /// What the peer has reported for logs and metrics.
    pub events: Vec<Event>,
    /// The replies to `Input::Submit`.
    pub replies: Vec<(u64, Result<Accepted, SubmitRefused>)>,
    /// The numbers of holders with which `Input::AwaitHolders` was answered.
    pub holders_replies: Vec<(u64, u32)>,
    /// The round trips with which `Input::Ping` was answered.
    pub ping_replies: Vec<(u64, Option<Duration>)>,
    /// How many ids the peer has looked up on its disk.
    pub looked_up: usize,
}

impl Journal {
    pub(crate) fn record(&mut self, output: &Output) {
        match output {
            Output::Event(event) => self.events.push(event.clone()),
            Output::SubmitReply { token, result } => self.replies.push((*token, result.clone())),
            Output::HoldersReply { token, holders } => self.holders_replies.push((*token, *holders)),
            Output::PingReply { token, rtt } => self.ping_replies.push((*token, *rtt)),
            Output::Lookup { ids, .. } => self.looked_up += ids.len(),
            _ => {}
        }
    }

    /// The number of events that match.
    pub fn count(&self, matches: impl Fn(&Event) -> bool) -> usize {
        self.events.iter().filter(|event| matches(event)).count()
    }
}

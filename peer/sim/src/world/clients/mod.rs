//! The simulated programs that use the peers' cursor services. They run only beside a checker.
//!
//! | file | job |
//! |---|---|
//! | `subscriber` | reads everything at one peer, under a local cursor |
//! | `workers`, `worker`, `workload` | consume the cursors of applications, which fail over between peers |
//! | `named_loop`, `batch_loop`, `stream_loop` | the steps of named workers, of anonymous ones, and of those with a stream |
//! | `connection` | chooses the peer for a worker's next request |
//! | `administrator` | retries, drops, moves and deletes |
//! | `stream` | the peer's side of an open stream |

mod administrator;
mod batch_loop;
mod connection;
mod named_loop;
mod stream;
mod stream_loop;
mod subscriber;
mod worker;
mod workers;
mod workload;

use std::collections::BTreeMap;

use sorcha_peer_cursors::{CursorError, Request};

use self::administrator::Administrator;
use self::subscriber::Subscriber;
pub use self::workers::Workers;
pub use self::workload::WorkerPhase;
use super::cursors;
use super::state::State;
use crate::cursor_host::{ClientId, Failure};
use crate::worker_mix::WorkerMix;

/// All simulated programs of a world.
#[derive(Debug, Default)]
pub struct Clients {
    /// By the number of their peer.
    subscribers: BTreeMap<usize, Subscriber>,
    /// `None` until they are started, and after they are stopped.
    pub workers: Option<Workers>,
    administrator: Administrator,
}

impl Clients {
    /// Starts the workers. The world must have keepers; see `World::set_keepers`.
    pub fn start_workers(&mut self, state: &mut State, mix: &WorkerMix) {
        self.workers = Some(Workers::start(state, mix));
    }

    /// Lets the administrator do something to a cursor of the workers.
    pub fn administer(&mut self, state: &mut State) {
        if let Some(workers) = &mut self.workers {
            self.administrator.act(state, &mut workers.workload);
            self.take_answers(state);
        }
    }

    /// Asks a running peer which peer serves a cursor, by a request that ends the cursor's leases.
    pub fn ask_for_server(&mut self, state: &mut State, peer: usize, cursor: &str) -> Option<usize> {
        let request = cursors::send(state, peer, ClientId::Administrator, cursor, Request::Release);
        self.take_answers(state);
        match self.administrator.last_answer.take().filter(|(id, _)| *id == request)? {
            (_, Ok(_)) => Some(peer),
            (_, Err(Failure::Refused(CursorError::ServedElsewhere { keeper, .. }))) => {
                state.machines.iter().position(|machine| machine.id == keeper)
            }
            (_, Err(_)) => None,
        }
    }

    /// Whether the subscriber of a running peer still waits for its subscription or for missing transactions.
    pub fn is_subscriber_waiting(&self, state: &State) -> bool {
        self.subscribers
            .iter()
            .any(|(peer, subscriber)| state.machines[*peer].runs() && subscriber.is_waiting())
    }

    /// Starts the subscriber of a peer that has just started. It resumes from its stored cursor.
    pub(super) fn start_subscriber(&mut self, state: &mut State, peer: usize) {
        self.subscribers.insert(peer, Subscriber::new(peer));
        self.wake(state, ClientId::Subscriber(peer));
    }

    /// Lets a peer's subscriber read what the peer has just stored.
    pub(super) fn note_log_grew(&mut self, state: &mut State, peer: usize) {
        if let Some(subscriber) = self.subscribers.get_mut(&peer) {
            subscriber.read(state);
        }
    }

    /// Wakes a client at a time that it has asked for.
    pub(super) fn wake(&mut self, state: &mut State, client: ClientId) {
        match (client, &mut self.workers) {
            (ClientId::Subscriber(peer), _) => self.subscriber(peer).wake(state),
            (ClientId::Worker(number), Some(workers)) => workers.wake(state, number),
            (ClientId::Worker(_), None) | (ClientId::Administrator, _) => {}
        }
    }

    /// Gives the clients all answers that the cursor services have made.
    pub(super) fn take_answers(&mut self, state: &mut State) {
        while let Some((client, id, answer)) = state.answers.pop_front() {
            match (client, &mut self.workers) {
                (ClientId::Subscriber(peer), _) => self.subscriber(peer).receive(state, id, answer),
                (ClientId::Worker(number), Some(workers)) => workers.receive(state, number, id, answer),
                (ClientId::Worker(_), None) => {}
                (ClientId::Administrator, _) => self.administrator.receive(state, id, answer),
            }
        }
    }

    fn subscriber(&mut self, peer: usize) -> &mut Subscriber {
        self.subscribers.get_mut(&peer).expect("only a subscriber that was started makes requests")
    }
}

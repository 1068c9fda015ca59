//! Chooses the keeper for a worker's next request, as the client libraries do: it follows redirects, takes a
//! cursor over from a keeper that it cannot reach, and leaves a keeper that is alone.

use std::collections::BTreeSet;
use std::rc::Rc;

use sorcha_peer_cursors::CursorError;

use super::cluster::Cluster;
use super::executor::{MS, SECOND};
use super::mix::{LOCAL_KEEPER, Safeguard};
use super::process::Process;
use crate::queue::Micros;

/// After so long with nothing but redirects and unreachable keepers, a worker that is sent to a keeper again
/// sends `takeOver=true` once.
const TAKE_OVER_AFTER: Micros = 4 * SECOND;
/// The pause of a worker whose cursor other workers are using, at an unreachable keeper or with another
/// filter.
const STANDBY_PAUSE: Micros = SECOND;
/// The time between two searches for a linked keeper.
const SEARCH_PAUSE: Micros = 2 * SECOND;

pub(super) struct Connection {
    cluster: Rc<Cluster>,
    fails_over: bool,
    address: usize,
    /// Whether the next request has `takeOver=true`.
    pub(super) takes_over: bool,
    misdirected_since: Option<Micros>,
    followed: BTreeSet<usize>,
    next_search: Micros,
}

impl Connection {
    pub(super) fn new(cluster: Rc<Cluster>, fails_over: bool) -> Self {
        let address =
            if fails_over { cluster.environment.pick(cluster.environment.mix.keepers) } else { LOCAL_KEEPER };
        Self {
            cluster,
            fails_over,
            address,
            takes_over: false,
            misdirected_since: None,
            followed: BTreeSet::new(),
            next_search: 0,
        }
    }

    fn reach(&self, address: usize) -> Option<Rc<Process>> {
        self.cluster
            .process(address)
            .filter(|_| !self.cluster.environment.unreachable.borrow().contains(&address))
    }

    /// Takes the time that a request needs to arrive. `None`: the keeper cannot be reached.
    pub(super) async fn connect(&self) -> Option<Rc<Process>> {
        self.cluster.environment.pause(200..10 * MS).await;
        self.reach(self.address)
    }

    /// What the header `Sorcha-Alone` of a keeper's response says.
    fn is_alone(&self, address: usize) -> Option<bool> {
        let is_told = self.fails_over && self.cluster.environment.mix.without != Some(Safeguard::AloneFlag);
        self.reach(address).map(|process| is_told && process.service.borrow().is_alone(process.now().time))
    }

    pub(super) fn note_success(&mut self) {
        self.misdirected_since = None;
        self.takes_over = false;
    }

    /// Returns whether the connection has moved to a linked keeper.
    pub(super) fn leave_if_alone(&mut self) -> bool {
        let environment = &self.cluster.environment;
        if environment.now() < self.next_search || self.is_alone(self.address) != Some(true) {
            return false;
        }
        self.next_search = environment.now() + SEARCH_PAUSE;
        let linked = (0..environment.mix.keepers).find(|other| self.is_alone(*other) == Some(false));
        environment.count(if linked.is_some() {
            "moves to a linked keeper"
        } else {
            "stays at a lone keeper"
        });
        self.address = linked.unwrap_or(self.address);
        linked.is_some()
    }

    /// Prepares the next attempt. `None`: there was no answer.
    pub(super) async fn recover(&mut self, error: Option<CursorError>) {
        let environment = Rc::clone(&self.cluster.environment);
        self.takes_over = false;
        match error {
            Some(CursorError::ServedElsewhere { keeper, is_in_use }) => {
                self.follow(environment.index_of(keeper), is_in_use).await;
            }
            Some(CursorError::OtherFilter(_)) => {
                environment.count("refusals of another filter");
                self.misdirected_since = None;
                environment.executor.sleep(STANDBY_PAUSE).await;
            }
            error => {
                self.misdirected_since.take_if(|_| error.is_some());
                if self.fails_over {
                    self.address = environment.pick(environment.mix.keepers);
                }
                environment.pause(20 * MS..250 * MS).await;
            }
        }
    }

    async fn follow(&mut self, keeper: usize, is_in_use: bool) {
        let environment = &self.cluster.environment;
        environment.count("redirects");
        if self.misdirected_since.is_none() {
            self.followed.clear();
        }
        let waited = environment.now() - *self.misdirected_since.get_or_insert(environment.now());
        let is_new = self.followed.insert(keeper);
        if is_in_use && waited >= STANDBY_PAUSE {
            environment.count("waits as a standby");
            environment.executor.sleep(STANDBY_PAUSE).await;
        } else if !is_new && waited >= TAKE_OVER_AFTER {
            environment.checker().note_take_over(environment.now());
            self.takes_over = true;
            self.misdirected_since = None;
            return;
        }
        self.address = keeper;
    }
}

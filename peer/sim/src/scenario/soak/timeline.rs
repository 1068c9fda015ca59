//! Runs the world through the scheduled actions of a `soak` run, and lets the checker look at it regularly.

use super::client::Client;
use super::plan::Act;
use crate::queue::Micros;
use crate::world::World;

/// Interval between checks of convergence and bounds.
pub(super) const CHECK_INTERVAL: Micros = 500_000;

/// The actions that have not happened yet.
pub(super) struct Timeline<'a> {
    /// Sorted by time.
    acts: &'a [Act],
    next_check: Micros,
    /// The application that submits transactions.
    pub(super) client: Client,
}

impl<'a> Timeline<'a> {
    pub(super) fn new(acts: &'a [Act]) -> Self {
        Self { acts, next_check: CHECK_INTERVAL, client: Client::default() }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.acts.is_empty()
    }

    /// Runs for some time, and applies the actions that are due.
    pub(super) fn run_for(&mut self, world: &mut World, duration: Micros) {
        let until = world.state.now + duration;
        while self.acts.first().is_some_and(|act| act.at <= until) {
            self.apply_next(world);
        }
        self.watch_until(world, until);
    }

    /// Applies all remaining actions. Returns the application.
    pub(super) fn finish(mut self, world: &mut World) -> Client {
        while !self.is_finished() {
            self.apply_next(world);
        }
        self.client
    }

    fn apply_next(&mut self, world: &mut World) {
        let Some((act, later)) = self.acts.split_first() else { return };
        self.acts = later;
        self.watch_until(world, act.at);
        (act.apply)(world, &mut self.client);
    }

    fn watch_until(&mut self, world: &mut World, until: Micros) {
        while self.next_check < until {
            world.run_until(self.next_check);
            world.watch();
            self.next_check += CHECK_INTERVAL;
        }
        world.run_until(until);
    }
}

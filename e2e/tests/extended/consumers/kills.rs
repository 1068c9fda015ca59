//! Publishers, consumers and peers are killed, and each event is handled once.
//!
//! The events are published in rounds. Each kill waits for progress of its victim, so that a slow machine has
//! the same kills as a fast one.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use sorcha_e2e::libraries::Language;
use sorcha_e2e::network::Network;
use sorcha_e2e::process::kill;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{figure, wait};

use crate::consumers::STEP_MAX;
use crate::consumers::client::Client;
use crate::consumers::once::count_handled;
use crate::consumers::reading::events;

const PUBLISHERS: u32 = 2;
/// Events of each publisher in a round.
const ROUND_EVENTS: u32 = 150;
/// Counting starts a program, which must leave the processors to the workers.
const COUNT_PAUSE: Duration = Duration::from_millis(300);

/// The workers of a test and their files.
struct Workers<'a> {
    client: &'a Client,
    network: &'a Network,
    publishers: Vec<Worker>,
    consumers: Vec<Worker>,
}

impl Workers<'_> {
    fn database(&self) -> PathBuf {
        self.network.path().join("handled.db")
    }

    fn state(&self, publisher: usize) -> PathBuf {
        self.network.path().join(format!("publisher-{publisher}"))
    }

    fn published(&self, publisher: usize) -> u32 {
        std::fs::read_to_string(self.state(publisher)).ok().and_then(|text| text.parse().ok()).unwrap_or(0)
    }

    /// Different events in the database; 0 while it has no table, or was copied during a commit.
    fn handled(&self) -> u32 {
        std::thread::sleep(COUNT_PAUSE);
        count_handled(&self.database()).map_or(0, |(_, different)| different)
    }

    /// Kills a publisher if it runs, and starts one that continues up to `count`.
    fn restart_publisher(&mut self, publisher: usize, count: u32) -> anyhow::Result<()> {
        if publisher < self.publishers.len() {
            self.publishers.remove(publisher);
        }
        let api = self.network.endpoint("-0")?.api;
        let state = self.state(publisher).display().to_string();
        self.publishers.insert(publisher, self.client.start(["publish", &api, &state, &count.to_string()])?);
        Ok(())
    }

    fn start_consumer(&mut self) -> anyhow::Result<()> {
        let api = self.network.endpoint("-1")?.api;
        let database = self.database().display().to_string();
        self.consumers.push(self.client.start(["consume", &api, "counting", &database])?);
        Ok(())
    }

    /// Waits for a condition. Fails at the deadline, and as soon as a worker has failed.
    fn await_progress(
        &mut self,
        description: &str,
        is_reached: impl Fn(&Self) -> bool,
    ) -> anyhow::Result<()> {
        let waited = wait::until(description, STEP_MAX, || {
            for worker in self.publishers.iter_mut().chain(&mut self.consumers) {
                if let Some(status) = worker.status().ok().flatten().filter(|status| !status.success()) {
                    return Some(Err(anyhow::anyhow!("a worker ended with {status}: {}", worker.errors())));
                }
            }
            is_reached(self).then_some(Ok(()))
        });
        waited.with_context(|| format!("{} events are handled", self.handled()))?
    }
}

pub(crate) fn each_event_is_handled_once_while_everything_is_killed(client: &Client) -> anyhow::Result<()> {
    let network = Network::start(&format!("{:?}", client.language).to_lowercase(), 3)?;
    network.await_linked(3)?;
    let mut workers = Workers { client, network: &network, publishers: Vec::new(), consumers: Vec::new() };
    // The database of the worker in TypeScript keeps the lock of a killed process, which only a single
    // consumer can remove.
    for _ in 0..if client.language == Language::TypeScript { 1 } else { 2 } {
        workers.start_consumer()?;
    }
    let rounds = events()?.div_ceil(PUBLISHERS * ROUND_EVENTS);
    let began = Instant::now();
    let mut kills = 0;
    for round in 1..=rounds {
        let begin = (round - 1) * ROUND_EVENTS;
        let end = round * ROUND_EVENTS;
        let publishers = 0..PUBLISHERS as usize;
        for publisher in publishers.clone() {
            workers.restart_publisher(publisher, end)?;
        }
        let victim = (round % PUBLISHERS) as usize;
        workers.await_progress("the publisher has begun", |workers| workers.published(victim) > begin)?;
        workers.restart_publisher(victim, end)?;
        // Ever more rarely, because the supervisor waits ever longer before it restarts a peer that ends
        // again and again.
        let kills_peers = round.is_power_of_two();
        if kills_peers {
            kill(network.endpoint("-0")?.pid, Signal::KILL);
        }
        workers
            .await_progress("the consumers have begun", |workers| workers.handled() > PUBLISHERS * begin)?;
        workers.consumers.remove(0);
        workers.start_consumer()?;
        if kills_peers {
            kill(network.endpoint("-1")?.pid, Signal::KILL);
        }
        kills += if kills_peers { 4 } else { 2 };
        let is_published = |workers: &Workers| publishers.clone().all(|each| workers.published(each) == end);
        workers.await_progress("the round is published", is_published)?;
    }
    let all = rounds * PUBLISHERS * ROUND_EVENTS;
    workers.await_progress("every event is handled", |workers| workers.handled() == all)?;
    workers.consumers.clear();
    let (counted, different) = count_handled(&workers.database())?;
    ensure!(
        (counted, different) == (all, all),
        "of {all}, {counted} were handled and {different} are different"
    );
    figure(&format!("{all} events, {kills} kills, {:.0} s", began.elapsed().as_secs_f64()))
}

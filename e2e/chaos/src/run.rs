//! Plays one history: sets both firms up, performs the steps at their times, and ends each round with a calm
//! check.

use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::thread::{self, Scope, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

use crate::admin::Admin;
use crate::applications::{Applications, Programs, Typo};
use crate::history::step::{Action, Step};
use crate::history::timeline::{History, Round, TimedStep};
use crate::journal::{Event, Journal};
use crate::world::World;
use crate::{model, survey};

/// The input of a run, in its folder.
pub(crate) const HISTORY_FILE: &str = "history.json";
/// The output of a run, in its folder.
pub(crate) const JOURNAL_FILE: &str = "journal.jsonl";

// All these times are guesses.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// The machine has stalled if two heartbeats are more than `STALL_MS` apart.
const HEARTBEAT: Duration = Duration::from_millis(100);
const STALL_MS: u64 = 600;
/// The applications publish for this long after the last mishap, because some faults harm only later
/// transactions.
const AFTERMATH: Duration = Duration::from_secs(5);
/// The wait for convergence counts its polls instead of time, so that a stalled machine does not use it up.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const POLLS_WITHOUT_PROGRESS_MAX: usize = 40;
/// After so many polls without progress, the run asks whether the missing orders can arrive at all.
const POLLS_PER_REVIEW: usize = 4;

/// Plays the history in a folder, until its end or the first round that breaks a promise. An error means that
/// the harness has failed.
pub(crate) fn play(folder: &Path) -> Result<()> {
    let history = History::read(&folder.join(HISTORY_FILE))?;
    let programs = Programs::load()?;
    let journal = &Journal::create(&folder.join(JOURNAL_FILE))?;
    let world = &World::start(folder, &history, journal).context("cannot start the firms")?;
    let typo = history.has_typo().then(Typo::default);
    let mut admin = Admin::set_up(world, journal, typo.clone()).context("cannot set up the registers")?;
    let applications = Applications::start(world, journal, &programs, typo.as_ref(), history.seed)?;
    thread::scope(|scope| {
        let _samples = repeat(scope, SAMPLE_INTERVAL, move || survey::sample(world, journal));
        let _heartbeats = repeat(scope, HEARTBEAT, watch_for_stalls(journal));
        for round in history.rounds() {
            applications.resume();
            play_round(&round, world, journal, &mut admin)?;
            sleep(AFTERMATH);
            applications.pause()?;
            check_calm(world, journal, &mut admin).context("cannot complete a calm check")?;
            if model::judge(&journal.entries()?).iter().any(|verdict| verdict.broken > 0) {
                break;
            }
        }
        anyhow::Ok(())
    })?;
    applications.stop()?;
    journal.record(Event::Finished);
    Ok(())
}

/// Returns when all steps have ended. The administrator works in a separate thread, so that a command that
/// hangs delays no mishap.
fn play_round(round: &Round, world: &World, journal: &Journal, admin: &mut Admin<'_>) -> Result<()> {
    let began = Instant::now();
    let sleep_until = |second: u64| sleep(Duration::from_secs(second).saturating_sub(began.elapsed()));
    thread::scope(|scope| -> Result<()> {
        let (actions, due) = sync_channel::<Step>(round.steps.len());
        let administer = move || due.iter().try_for_each(|step| perform(step, journal, admin));
        let mut threads = vec![scope.spawn(administer)];
        for &TimedStep { second, step } in &round.steps {
            sleep_until(second);
            match step {
                Step::Action(_) | Step::Twice(_) => {
                    // If the administrator's thread has failed, `join` returns its error.
                    let _has_failed = actions.send(step);
                }
                Step::Mishap { mishap, seconds } => {
                    let has_begun = world.begin(mishap)?;
                    let skipped = (!has_begun).then(|| "the mishap is not possible now".to_owned());
                    journal.record(Event::Step { step: step.to_string(), skipped });
                    if has_begun {
                        threads.push(scope.spawn(move || {
                            sleep(Duration::from_secs(seconds));
                            world.end(mishap)
                        }));
                    }
                }
            }
        }
        drop(actions);
        threads.into_iter().try_for_each(|thread| thread.join().expect("no step panics"))
    })?;
    sleep_until(round.seconds);
    Ok(())
}

fn perform(step: Step, journal: &Journal, admin: &mut Admin<'_>) -> Result<()> {
    journal.record(Event::Step { step: step.to_string(), skipped: None });
    let result = match step {
        Step::Action(action) => admin.act(action),
        Step::Twice(action) => admin.act_twice(action),
        Step::Mishap { .. } => unreachable!("the administrator gets only actions"),
    };
    result.with_context(|| format!("cannot perform '{step}'"))
}

/// Repairs the networks, lets them converge, and records all that the model needs to judge the orders so far.
fn check_calm(world: &World, journal: &Journal, admin: &mut Admin<'_>) -> Result<()> {
    admin.repair()?;
    let orders_before_ms = journal.now_ms();
    if await_convergence(world, journal, orders_before_ms)? {
        // Problems may have appeared meanwhile, and their advice has not been followed yet.
        admin.repair()?;
    }
    journal.record(Event::CalmBegan { orders_before_ms });
    survey::full(world, journal)?;
    journal.record(Event::CalmEnded);
    admin.repair_late_problems()?;
    admin.back_up()?;
    perform(Step::Action(Action::Drill), journal, admin)
}

/// Waits until the peers and consumers have caught up, or make no more progress. Returns whether it had to
/// wait.
fn await_convergence(world: &World, journal: &Journal, orders_before_ms: u64) -> Result<bool> {
    let count_backlog = || {
        survey::record_parked(world, journal);
        anyhow::Ok(survey::count_lagging(world) + model::outstanding(&journal.entries()?, orders_before_ms))
    };
    let first = count_backlog()?;
    let mut least = first;
    let mut idle_polls = 0;
    while least > 0 && idle_polls < POLLS_WITHOUT_PROGRESS_MAX {
        sleep(POLL_INTERVAL);
        let backlog = count_backlog()?;
        idle_polls = if backlog < least { 0 } else { idle_polls + 1 };
        least = least.min(backlog);
        if idle_polls > 0 && idle_polls.is_multiple_of(POLLS_PER_REVIEW) && survey::count_lagging(world) == 0
        {
            let holdings = survey::list_holdings(world, journal);
            if model::is_all_accounted_for(journal.entries()?, orders_before_ms, holdings) {
                return Ok(true);
            }
        }
    }
    if least > 0 {
        journal.record(Event::Note(format!(
            "The wait for convergence ends with {least} peers or deliveries outstanding, among them {} peers.", survey::count_lagging(world)
        )));
    }
    Ok(first > 0)
}

/// Returns a heartbeat that records a stall whenever it is called too late.
fn watch_for_stalls(journal: &Journal) -> impl FnMut() + Send {
    let mut last_ms = journal.now_ms();
    move || {
        let began_ms = std::mem::replace(&mut last_ms, journal.now_ms());
        if last_ms - began_ms > STALL_MS {
            journal.record(Event::Stalled { began_ms });
        }
    }
}

/// Calls `work` after each interval, until the returned value is dropped.
fn repeat<'scope>(
    scope: &'scope Scope<'scope, '_>,
    interval: Duration,
    mut work: impl FnMut() + Send + 'scope,
) -> SyncSender<()> {
    let (guard, dropped) = sync_channel::<()>(0);
    scope.spawn(move || {
        while dropped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
            work();
        }
    });
    guard
}

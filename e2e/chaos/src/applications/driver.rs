//! Drives one application: gives it orders at a steady rate, and now and then kills and restarts its process.

use std::fs::File;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use sorcha_e2e::random::Random;

use super::orders::{Orders, PARK_AFTER};
use super::process::Process;
use super::profile::{Access, Cursors, Library, Profile};
use super::programs::Programs;
use super::protocol::{Report, Settings};
use super::recorder::Recorder;
use super::typo::Typo;
use crate::cast::{LEASE, Register, SUBMISSION_DEADLINE};
use crate::journal::Journal;
use crate::marker;
use crate::world::World;

/// The longest pause between two orders. On average, the six applications together then submit five orders a
/// second.
const PAUSE_MS_MAX: u64 = 2_400;
/// At this limit, the application leaves orders out (guess: more than a silent peer causes).
const RUNNING_SUBMISSIONS_MAX: usize = 128;
/// A kill takes the place of one in so many orders (guess: three kills in a short history).
const KILL_ODDS: u64 = 150;
/// How long a process may take to start on a busy machine (guess).
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// How soon a driver notices a change of its [`Control`].
const CONTROL_INTERVAL: Duration = Duration::from_millis(200);
/// The lines of an application's log that an error quotes.
const LOG_LINES_MAX: usize = 20;

/// What a driver shares with the thread that has started it.
#[derive(Default)]
pub(super) struct Control {
    pub(super) should_pause: AtomicBool,
    pub(super) should_stop: AtomicBool,
    /// Whether the driver has seen `should_pause`, and all its submissions have ended.
    pub(super) is_paused: AtomicBool,
}

/// A cursor whose list of registers has a [`Typo`] at first.
struct MistypedCursor {
    name: String,
    register: Register,
    typo: Typo,
}

/// One application, with all that its next process needs.
pub(super) struct Driver {
    command: Command,
    settings: Settings,
    mistyped: Option<MistypedCursor>,
    log_file: PathBuf,
    orders: Orders,
    recorder: Recorder,
    random: Random,
}

impl Driver {
    pub(super) fn new(
        world: &World,
        journal: &Journal,
        programs: &Programs,
        profile: Profile,
        typo: Option<&Typo>,
        seed: u64,
    ) -> Result<Self> {
        let folder = world.folder().join("applications").join(profile.name);
        std::fs::create_dir_all(&folder)?;
        let log_file = folder.join("application.log");
        let mut command = make_command(world, programs, profile);
        command.stderr(File::create(&log_file)?);

        let settings = make_settings(profile, folder.join("work.db"));
        let recorder = Recorder::new(profile, journal.clone());
        for (cursor, registers) in &settings.cursors {
            recorder.record_consumer(cursor, registers);
        }
        let mistyped = typo.zip(profile.mistyped_register()).map(|(typo, register)| {
            let name = format!("{}-ledger", profile.name);
            recorder.record_consumer(&name, &[Register::Prices, register].map(Register::full_name));
            MistypedCursor { name, register, typo: typo.clone() }
        });
        Ok(Self {
            command,
            settings,
            mistyped,
            log_file,
            orders: Orders::new(world, &profile)?,
            recorder,
            random: Random(seed),
        })
    }

    /// Runs the application until it should stop.
    pub(super) fn run(mut self, control: &Control) -> Result<()> {
        while !control.should_stop.load(SeqCst) {
            self.run_process(control).with_context(|| self.describe_failure())?;
        }
        Ok(())
    }

    fn run_process(&mut self, control: &Control) -> Result<()> {
        let mut process = self.start_process()?;
        let mut next_order_at = Instant::now();
        while !control.should_stop.load(SeqCst) {
            let should_pause = control.should_pause.load(SeqCst);
            let running = self.recorder.running_submissions();
            control.is_paused.store(should_pause && running == 0, SeqCst);
            if self.are_settings_outdated() {
                if running == 0 {
                    break;
                }
            } else if !should_pause && running < RUNNING_SUBMISSIONS_MAX && Instant::now() >= next_order_at {
                // A kill during a submission would leave that submission without an outcome.
                if self.random.below(KILL_ODDS) == 0 && running == 0 {
                    break;
                }
                let (order, ack) = self.orders.choose(marker::next_order(), &mut self.random);
                process.send(self.recorder.begin_submission(order, ack))?;
                next_order_at = Instant::now() + Duration::from_millis(self.random.below(PAUSE_MS_MAX));
            }
            if let Some(report) = process.receive(CONTROL_INTERVAL)? {
                self.recorder.record_report(report)?;
            }
        }
        self.recorder.record_note("its process is killed");
        process.kill()?.into_iter().try_for_each(|report| self.recorder.record_report(report))
    }

    /// Whether the typo was corrected after the process had started.
    fn are_settings_outdated(&self) -> bool {
        self.mistyped.as_ref().is_some_and(|MistypedCursor { name, register, typo }| {
            self.settings.cursors.get(name) != Some(&typo.list_registers(*register))
        })
    }

    /// Waits until the process is ready, so that its start does not count towards the time of a submission.
    fn start_process(&mut self) -> Result<Process> {
        self.settings.reported_rows = self.recorder.reported_rows();
        if let Some(MistypedCursor { name, register, typo }) = &self.mistyped {
            self.settings.cursors.insert(name.clone(), typo.list_registers(*register));
        }
        let mut process = Process::start(&mut self.command, &self.settings)?;
        loop {
            let report = process.receive(START_TIMEOUT)?.context("the program does not become ready")?;
            let is_ready = matches!(report, Report::Ready);
            self.recorder.record_report(report)?;
            if is_ready {
                return Ok(process);
            }
        }
    }

    fn describe_failure(&self) -> String {
        let log = std::fs::read_to_string(&self.log_file).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        let end = &lines[lines.len().saturating_sub(LOG_LINES_MAX)..];
        format!("an application has failed, and {} ends with {end:#?}", self.log_file.display())
    }
}

fn make_command(world: &World, programs: &Programs, profile: Profile) -> Command {
    let program = match profile.library {
        Library::Python => &programs.python,
        Library::TypeScript => &programs.typescript,
    };
    let mut command = match profile.access {
        Access::Failover(firm) => {
            let mut command = world.command(program.interpreter());
            command.envs(world.application_environment(firm));
            command
        }
        Access::Local(peer) => world.machine(peer).command(program.interpreter()),
    };
    program.complete_command(&mut command);
    command
}

fn make_settings(profile: Profile, database: PathBuf) -> Settings {
    let own_cursor =
        |register: Register| (format!("{}-{register}", profile.name), vec![register.full_name()]);
    Settings {
        database,
        reported_rows: 0,
        cursors: match profile.cursors {
            Cursors::OneForEach => profile.registers().map(own_cursor).collect(),
            Cursors::OneForAll => [(profile.name.to_owned(), Vec::new())].into(),
        },
        lease_seconds: LEASE.as_secs(),
        park_after: PARK_AFTER,
        // With more time than it is promised, a slow submission can be told from a failed one.
        patience_seconds: SUBMISSION_DEADLINE.as_secs() * 3 / 2,
    }
}

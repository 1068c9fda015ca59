//! The firms' applications: programs that publish orders and consume each one once, with the real client
//! libraries.

mod driver;
mod orders;
mod process;
mod profile;
mod programs;
mod protocol;
mod recorder;
mod typo;

use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use sorcha_e2e::random::Random;
use sorcha_e2e::wait;

use self::driver::{Control, Driver};
use self::profile::Profile;
pub(crate) use self::programs::Programs;
pub(crate) use self::typo::Typo;
use crate::journal::Journal;
use crate::world::World;

/// How long the running submissions may take to end (guess: several times what the libraries allow a silent
/// peer).
const PAUSE_TIMEOUT: Duration = Duration::from_secs(180);

/// All applications of a run, each with a thread that writes the journal. Dropping this ends them.
#[derive(Default)]
pub(crate) struct Applications {
    controls: Vec<Arc<Control>>,
    threads: Vec<JoinHandle<()>>,
    /// The first error that has ended an application.
    failure: Arc<OnceLock<anyhow::Error>>,
}

impl Applications {
    /// Starts publishing and consuming. The registers must exist, and all peers must answer.
    pub(crate) fn start(
        world: &World,
        journal: &Journal,
        programs: &Programs,
        typo: Option<&Typo>,
        seed: u64,
    ) -> Result<Self> {
        let mut applications = Self::default();
        let mut seeds = Random(seed);
        for profile in Profile::ALL {
            let driver = Driver::new(world, journal, programs, profile, typo, seeds.below(u64::MAX))?;
            let control = Arc::new(Control::default());
            let failure = Arc::clone(&applications.failure);
            applications.controls.push(Arc::clone(&control));
            applications.threads.push(std::thread::spawn(move || {
                if let Err(error) = driver.run(&control) {
                    failure.get_or_init(|| error);
                }
            }));
        }
        Ok(applications)
    }

    /// Stops publishing, and waits until every submission has its outcome. The consumers go on.
    pub(crate) fn pause(&self) -> Result<()> {
        for control in &self.controls {
            control.is_paused.store(false, SeqCst);
            control.should_pause.store(true, SeqCst);
        }
        wait::until("the applications' submissions end", PAUSE_TIMEOUT, || {
            let are_paused = self.controls.iter().all(|control| control.is_paused.load(SeqCst));
            (are_paused || self.failure.get().is_some()).then_some(())
        })?;
        self.check_failure()
    }

    /// Publishes again after [`Self::pause`].
    pub(crate) fn resume(&self) {
        for control in &self.controls {
            control.should_pause.store(false, SeqCst);
        }
    }

    /// Ends the applications. Fails if one of them has ended by itself.
    pub(crate) fn stop(mut self) -> Result<()> {
        self.end_threads()?;
        self.check_failure()
    }

    fn end_threads(&mut self) -> Result<()> {
        for control in &self.controls {
            control.should_stop.store(true, SeqCst);
        }
        for thread in self.threads.drain(..) {
            ensure!(thread.join().is_ok(), "the thread of an application has panicked");
        }
        Ok(())
    }

    fn check_failure(&self) -> Result<()> {
        match self.failure.get() {
            Some(error) => bail!("{error:#}"),
            None => Ok(()),
        }
    }
}

impl Drop for Applications {
    fn drop(&mut self) {
        // `drop` cannot report an error.
        let _has_panicked = self.end_threads();
    }
}

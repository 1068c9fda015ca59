//! Runs a worker program with a client library.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{LazyLock, Mutex};

use anyhow::Context as _;
use serde_json::Value;
use sorcha_e2e::files::repository;
use sorcha_e2e::libraries::{CURRENT, Language, OrSkip, Sources};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::programs::{self, ProgramOutput};
use sorcha_e2e::wait;
use sorcha_e2e::worker::Worker;

use crate::consumers::STEP_MAX;

/// A worker program with a library.
#[derive(Debug, Clone)]
pub(crate) struct Client {
    pub(crate) language: Language,
    /// The program and its first arguments.
    program: Vec<PathBuf>,
    variables: Vec<(&'static str, String)>,
    /// Runs the peers of [`Self::prepare_peer`] instead of today's program.
    peer_program: Option<PathBuf>,
}

fn build_directory(language: Language) -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("clients/{language:?}"))
}

impl Client {
    /// Today's worker with today's library.
    pub(crate) fn current(language: Language) -> OrSkip<Self> {
        Self::build(language, CURRENT, &repository(""), &repository(""))
    }

    /// The worker of the source tree `worker` with the library of the tree `library`. Each `variant` is built
    /// once.
    pub(crate) fn build(
        language: Language,
        variant: &'static str,
        worker: &Path,
        library: &Path,
    ) -> OrSkip<Self> {
        type Variants = BTreeMap<&'static str, Result<Client, String>>;
        static BUILT: [Mutex<Variants>; 4] = [const { Mutex::new(BTreeMap::new()) }; 4];
        let mut built = BUILT[language as usize].lock().expect("no holder panics");
        if !built.contains_key(variant) {
            let directory = build_directory(language);
            let sources = Sources {
                worker: worker.join("e2e/tests/clients"),
                library: library.join("clients"),
                is_library_current: library == repository("").as_path(),
            };
            let variables = vec![
                ("PYTHONPATH", format!("{0}/{variant}/src:{0}/packages", directory.display())),
                // The runtime's sockets for debuggers would stay behind when a worker is killed.
                ("DOTNET_EnableDiagnostics", "0".to_owned()),
                // Each start would otherwise compile the library and the packages again.
                ("PYTHONDONTWRITEBYTECODE", String::new()),
                // Node.js would parse this machine's root certificates at each start. The tests bring their
                // own.
                ("NODE_EXTRA_CA_CERTS", String::new()),
            ];
            let program = sources.build(language, &directory, variant)?;
            built.insert(
                variant,
                program.map(|program| Self { language, program, variables, peer_program: None }),
            );
        }
        Ok(built[variant].clone())
    }

    /// Turns Python's client into the driver of `sorcha-peer consume`, which has only the job `handle`.
    pub(crate) fn for_command(&self) -> Self {
        let mut client =
            self.with("SORCHA_PEER", &programs::directory().join("sorcha-peer").display().to_string());
        client.program.pop();
        client.program.push(repository("e2e/tests/clients/worker_command.py"));
        client
    }

    /// The same client, started by a command that takes the worker's command as its last arguments.
    pub(crate) fn behind(&self, wrapper: &[&str]) -> Self {
        let program = wrapper.iter().map(PathBuf::from).chain(self.program.clone()).collect();
        Self { program, ..self.clone() }
    }

    /// The same client with the token of an application.
    pub(crate) fn with_token(&self, token: &str) -> Self {
        self.with("TOKEN", token)
    }

    /// The same client with an environment variable.
    pub(crate) fn with(&self, name: &'static str, value: &str) -> Self {
        let mut client = self.clone();
        client.variables.push((name, value.to_owned()));
        client
    }

    /// The same client, for cases that run their peer with another program.
    pub(crate) fn against(&self, peer_program: &Path) -> Self {
        Self { peer_program: Some(peer_program.to_owned()), ..self.clone() }
    }

    /// Prepares the peer of a case that also runs against the latest release.
    pub(crate) fn prepare_peer(&self, name: &str) -> anyhow::Result<Solo> {
        let peer = Solo::prepare(name)?;
        Ok(match &self.peer_program {
            Some(program) => peer.by(program),
            None => peer,
        })
    }

    /// Starts the job `work` on the cursor `main`.
    pub(crate) fn work(&self, address: &str, options: &Value) -> anyhow::Result<Worker> {
        self.start(["work", address, "main", &options.to_string()])
    }

    /// Starts the job `handle`, which calls `consume`, on the cursor `main`.
    pub(crate) fn handle(&self, address: &str, options: &Value) -> anyhow::Result<Worker> {
        self.start(["handle", address, "main", &options.to_string()])
    }

    /// Runs a shell script with the worker's variables. `$PROGRAM` is what runs the worker, and `$BUILT` has
    /// today's build.
    pub(crate) fn run_script(&self, script: &str, directory: &Path) -> anyhow::Result<ProgramOutput> {
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]).current_dir(directory).envs(self.variables.clone());
        shell.env("PROGRAM", &self.program[0]).env("BUILT", build_directory(self.language).join(CURRENT));
        shell.env("PATH", format!("{}:{}", programs::directory().display(), std::env::var("PATH")?));
        // The script may run a compiler.
        Worker::start(&shell)?.finish(3 * STEP_MAX)
    }

    /// Starts a job of the worker; `e2e/tests/clients/worker.py` lists them.
    pub(crate) fn start(&self, arguments: [&str; 4]) -> anyhow::Result<Worker> {
        let mut command = Command::new(&self.program[0]);
        Worker::start(command.args(&self.program[1..]).args(arguments).envs(self.variables.clone()))
    }

    pub(crate) fn run(&self, arguments: [&str; 4]) -> anyhow::Result<ProgramOutput> {
        self.start(arguments)?.finish(STEP_MAX).with_context(|| format!("{arguments:?}"))
    }
}

/// Waits for a condition while these workers run, and fails with their standard error.
pub(crate) fn await_while(
    workers: &mut [Worker],
    description: &str,
    mut is_reached: impl FnMut(&[Worker]) -> bool,
) -> anyhow::Result<()> {
    let waited = wait::until(description, STEP_MAX, || {
        let has_ended = workers.iter_mut().any(|worker| !matches!(worker.status(), Ok(None)));
        let is_reached = is_reached(workers);
        (is_reached || has_ended).then_some(is_reached)
    });
    let errors: String = workers.iter().map(Worker::errors).collect();
    anyhow::ensure!(waited.with_context(|| errors.clone())?, "a worker ended before {description}: {errors}");
    Ok(())
}

/// Waits until a worker has printed a line that begins with `prefix`.
pub(crate) fn await_line(worker: &mut Worker, prefix: &str) -> anyhow::Result<()> {
    let description = format!("it prints '{prefix}'");
    let waited = await_while(std::slice::from_mut(worker), &description, |workers| {
        !printed(workers, prefix).is_empty()
    });
    waited.with_context(|| format!("the worker has printed: {:.2000}", worker.output()))
}

/// The complete lines of these workers' output that begin with `prefix`. A worker may write a line in several
/// parts.
pub(crate) fn printed(workers: &[Worker], prefix: &str) -> Vec<String> {
    let outputs: Vec<String> = workers.iter().map(Worker::output).collect();
    let complete = outputs.iter().filter_map(|output| Some(output.rsplit_once('\n')?.0));
    complete.flat_map(str::lines).filter(|line| line.starts_with(prefix)).map(str::to_owned).collect()
}

/// Runs a statement on an SQLite database. Returns the columns of the first row, separated by spaces.
pub(crate) fn query_sqlite(database: &Path, statement: &str) -> anyhow::Result<String> {
    const SCRIPT: &str = "import sqlite3, sys
database = sqlite3.connect(sys.argv[1], isolation_level=None)
print(*database.execute(sys.argv[2]).fetchone() or ())
database.close()";
    // The interpreter itself, because a version manager's wrapper is slow to start.
    static PYTHON: LazyLock<String> = LazyLock::new(|| {
        let asked = programs::run(Command::new("python3").args(["-c", "import sys; print(sys.executable)"]));
        asked.map_or_else(|_| "python3".to_owned(), |output| output.text())
    });
    let mut command = Command::new(PYTHON.trim());
    let output = programs::run(command.args(["-S", "-c", SCRIPT]).arg(database).arg(statement))?;
    Ok(output.ok().with_context(|| statement.to_owned())?.text())
}

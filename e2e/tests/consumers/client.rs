//! Builds a worker program with a client library, and runs it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

use anyhow::Context as _;
use sorcha_e2e::programs::{self, ProgramOutput};
use sorcha_e2e::worker::Worker;

use crate::STEP_MAX;

/// The language of a client library.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Language {
    Python,
    TypeScript,
    Go,
}

/// The inner error says what this machine lacks, for `skip!`. A library that does not compile is an outer error.
type OrSkip<T> = anyhow::Result<Result<T, String>>;

/// A worker program with a library.
#[derive(Debug, Clone)]
pub(crate) struct Client {
    pub(crate) language: Language,
    /// The name of the test that uses it.
    pub(crate) test: &'static str,
    /// The program and its first arguments.
    program: Vec<PathBuf>,
    variables: Vec<(&'static str, String)>,
}

/// The top of this clone.
pub(crate) fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

impl Client {
    /// Today's worker with today's library.
    pub(crate) fn current(language: Language, test: &'static str) -> OrSkip<Self> {
        Self::build(language, test, "current", &repository(), &repository())
    }

    /// The worker of the source tree `worker` with the library of the tree `library`. Each `variant` is built once.
    pub(crate) fn build(
        language: Language,
        test: &'static str,
        variant: &'static str,
        worker: &Path,
        library: &Path,
    ) -> OrSkip<Self> {
        type Variants = BTreeMap<&'static str, Result<Client, String>>;
        static BUILT: [Mutex<Variants>; 3] = [const { Mutex::new(BTreeMap::new()) }; 3];
        let mut built = BUILT[language as usize].lock().expect("no holder panics");
        if !built.contains_key(variant) {
            let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("clients/{language:?}"));
            let sources =
                Sources { worker: worker.join("e2e/tests/clients"), library: library.join("clients") };
            let variables = vec![
                ("PYTHONPATH", directory.join(variant).join("src").display().to_string()),
                ("PYTHONDONTWRITEBYTECODE", "1".to_owned()),
            ];
            let program = sources.build(language, &directory, variant, built.is_empty())?;
            built.insert(variant, program.map(|program| Self { language, test, program, variables }));
        }
        Ok(built[variant].clone().map(|client| Self { test, ..client }))
    }

    /// The same client with the token of an application.
    pub(crate) fn with_token(&self, token: &str) -> Self {
        let mut client = self.clone();
        client.variables.push(("TOKEN", token.to_owned()));
        client
    }

    /// Starts a job of the worker; `e2e/tests/clients/worker.py` lists them.
    pub(crate) fn start(&self, arguments: [&str; 4]) -> anyhow::Result<Worker> {
        let mut command = Command::new(&self.program[0]);
        Worker::start(command.args(&self.program[1..]).args(arguments).envs(self.variables.clone()))
    }

    /// Runs a job to its end.
    pub(crate) fn run(&self, arguments: [&str; 4]) -> anyhow::Result<ProgramOutput> {
        self.start(arguments)?.finish(STEP_MAX).with_context(|| format!("{arguments:?}"))
    }

    /// The worker in Python, which also reads and changes the databases of the others.
    pub(crate) fn python(&self) -> anyhow::Result<Self> {
        Self::current(Language::Python, self.test)?.map_err(anyhow::Error::msg)
    }
}

/// The folders of the workers and of the libraries.
struct Sources {
    worker: PathBuf,
    library: PathBuf,
}

impl Sources {
    /// Builds in `directory/variant`, and returns the command line. The first variant fetches the packages that all of them use.
    fn build(
        &self,
        language: Language,
        directory: &Path,
        variant: &str,
        is_first: bool,
    ) -> OrSkip<Vec<PathBuf>> {
        let here = directory.join(variant);
        drop(std::fs::remove_dir_all(if is_first { directory } else { &here }));
        std::fs::create_dir_all(&here)?;
        let shell = |script: &str| {
            let mut shell = Command::new("sh");
            shell.args(["-ec", script]).current_dir(&here);
            programs::run(shell.env("WORKER", &self.worker).env("LIBRARY", &self.library))
        };
        let (tool, fetch, compile, program) = match language {
            Language::Python => (
                "python3",
                "",
                // The interpreter itself, because a version manager's wrapper takes longer to start than the worker.
                r#"cp -R "$LIBRARY/python/src" "$WORKER/worker.py" .
                   ln -s "$(python3 -c 'import sys; print(sys.executable)')" python3"#,
                vec![here.join("python3"), here.join("worker.py")],
            ),
            Language::TypeScript => (
                "npm",
                r#"cd ..; cp "$LIBRARY"/typescript/package*.json .
                   npm install --silent --no-audit --no-fund node-sqlite3-wasm@0.8.60"#,
                r#"mkdir library; cp -R "$LIBRARY/typescript/src" "$LIBRARY"/typescript/*.json library
                   (cd library; npm run --silent build -- --skipLibCheck)
                   cp "$WORKER/worker.mjs" .; echo {} >package.json
                   npm install --loglevel=error --offline --install-links --no-audit --no-fund ./library"#,
                vec!["node".into(), here.join("worker.mjs")],
            ),
            Language::Go => (
                "go",
                r#"cd "$WORKER/go"; go list -buildvcs=false -deps . >/dev/null"#,
                r#"cp -R "$LIBRARY/go" library; cp "$WORKER"/go/* .
                   go mod edit -replace sorcha.org/peer=./library; go build -buildvcs=false -o worker ."#,
                vec![here.join("worker")],
            ),
        };
        for tool in ["python3", tool] {
            if shell(&format!("command -v {tool}"))?.code != Some(0) {
                return Ok(Err(format!("{tool} is missing")));
            }
        }
        if is_first {
            let fetched = shell(fetch)?;
            if fetched.code != Some(0) {
                let error = fetched.err.lines().last().unwrap_or_default();
                return Ok(Err(format!("{tool} cannot fetch the packages of the worker: {error}")));
            }
        }
        shell(compile)?.ok().with_context(|| format!("the worker in {language:?} does not build"))?;
        Ok(Ok(program))
    }
}

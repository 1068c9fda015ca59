//! Builds a worker program with a client library. A build is kept between runs until its sources, scripts or
//! tools change.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;
use sha2::{Digest as _, Sha256};

use crate::{apiserver, programs};

/// The variant that has today's worker and today's library. It is built first, and fetches the packages that
/// all variants use.
pub const CURRENT: &str = "current";

/// What checkers and editors leave among the sources.
const NOT_SOURCES: [&str; 7] =
    ["node_modules", "dist", "bin", "obj", "__pycache__", ".mypy_cache", ".ruff_cache"];

/// The language of a client library.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Language {
    Python,
    TypeScript,
    Go,
    DotNet,
}

/// The inner error says what this machine lacks, for `skip!`. A library that does not compile is an outer
/// error.
pub type OrSkip<T> = anyhow::Result<Result<T, String>>;

/// How the worker of a language is built. The scripts run in the directory of the variant.
struct Recipe {
    /// The program that this machine needs.
    tool: &'static str,
    /// How the names of the worker's files or of its folder in `$WORKER` end.
    worker: &'static str,
    /// The library's folder in `$LIBRARY`.
    library: &'static str,
    /// Prints the versions and settings of the tools.
    describe_tools: &'static str,
    fetch: &'static str,
    /// `$BUILT`, unless it is empty, is the directory of a variant that has built the same library.
    compile: &'static str,
}

const PYTHON: Recipe = Recipe {
    tool: "python3",
    worker: ".py",
    library: "python",
    describe_tools: "python3 -c 'import sys; print(sys.executable, sys.version)'",
    // Debian's Python has pip only in a virtual environment, which takes seconds to make.
    fetch: r#"cd ..; python=python3
        python3 -c 'import pip' || { python3 -m venv venv; python=venv/bin/python; }
        "$python" -m pip install --quiet --no-compile --target packages psycopg==3.3.11 \
            asyncpg==0.32.0 django==6.1.4 gevent==26.9.0 'gunicorn[gevent]==27.0.1' sqlalchemy==2.1.11"#,
    // The interpreter itself, because a version manager's wrapper takes longer to start than the worker.
    compile: r#"cp -R "$LIBRARY/python/src" "$WORKER"/*.py .
        ln -s "$(python3 -c 'import sys; print(sys.executable)')" python3"#,
};

const TYPESCRIPT: Recipe = Recipe {
    tool: "npm",
    worker: ".mjs",
    library: "typescript",
    describe_tools: "node --version",
    fetch: r#"cd ..; cp "$LIBRARY"/typescript/package*.json .
        npm install --silent --no-audit --no-fund pg@8.23.1"#,
    // Today's library builds itself when it is packed. The released ones do not, and were written for an
    // older compiler.
    compile: r#"cp "$WORKER"/*.mjs .; echo {} >package.json
        if [ -n "$BUILT" ]; then cp -R "$BUILT/node_modules" .; exit; fi
        mkdir library; cp -R "$LIBRARY/typescript/src" "$LIBRARY"/typescript/*.json library
        [ "$(basename "$PWD")" = current ] || (cd library
            sed -i 's/"compilerOptions": {/& "types": ["node"], "noCheck": true,/' tsconfig.json; npm run --silent build)
        (cd library; npm pack --loglevel=error)
        npm install --loglevel=error --offline --no-audit --no-fund ./library/*.tgz"#,
};

const GO: Recipe = Recipe {
    tool: "go",
    worker: "go",
    library: "go",
    describe_tools: "go env GOVERSION GOFLAGS CGO_ENABLED",
    fetch: r#"cd "$WORKER/go"; go list -buildvcs=false -deps . >/dev/null"#,
    compile: r#"cp -R "$LIBRARY/go" library; cp "$WORKER"/go/* .
        go mod edit -replace sorcha.org/peer=./library; go build -mod=mod -buildvcs=false -o worker ."#,
};

const DOTNET: Recipe = Recipe {
    tool: "sh",
    worker: "dotnet",
    library: "dotnet",
    describe_tools: r#""$DOTNET" --list-sdks"#,
    fetch: "",
    // The SDK ends before optimising its own code pays off. `clients/check` runs the analyzers.
    compile: r#"export DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=1 NUGET_PACKAGES="$PWD/packages"
        export DOTNET_TieredPGO=0 DOTNET_TC_CallCountingDelayMs=FFFFF
        options='--disable-build-servers -p:RunAnalyzers=false'
        [ -n "$BUILT" ] || "$DOTNET" pack "$LIBRARY/dotnet" $options --artifacts-path library --output feed >&2
        cp -R "$WORKER/dotnet" worker
        "$DOTNET" build worker $options --source "${BUILT:-$PWD}/feed" --output out >&2"#,
};

/// The SDK that `cargo xtask test --install` has installed, otherwise that of this machine.
fn find_dotnet() -> Option<PathBuf> {
    let has_sdk = |program: &PathBuf| {
        let listed = Command::new(program).arg("--list-sdks").output();
        listed.is_ok_and(|listed| {
            String::from_utf8_lossy(&listed.stdout).lines().any(|sdk| sdk.starts_with("10."))
        })
    };
    apiserver::built("dotnet/lib/dotnet/dotnet").into_iter().chain(["dotnet".into()]).find(has_sdk)
}

/// Adds a file to a hash, or the names and contents of the sources in a folder.
fn hash_sources(hash: &mut Sha256, path: &Path) -> anyhow::Result<()> {
    if !path.is_dir() {
        hash.update(Sha256::digest(std::fs::read(path).with_context(|| path.display().to_string())?));
        return Ok(());
    }
    let mut entries = std::fs::read_dir(path)?.collect::<Result<Vec<_>, _>>()?;
    entries.sort_by_key(std::fs::DirEntry::file_name);
    for entry in entries {
        let name = entry.file_name().to_string_lossy().into_owned();
        if !NOT_SOURCES.contains(&name.as_str()) {
            hash.update(name);
            hash_sources(hash, &entry.path())?;
        }
    }
    hash.update("/");
    Ok(())
}

/// The folders of the workers and of the libraries.
pub struct Sources {
    pub worker: PathBuf,
    pub library: PathBuf,
    pub is_library_current: bool,
}

impl Sources {
    /// Builds in `directory/variant` unless that is up to date, and returns the command line.
    pub fn build(&self, language: Language, directory: &Path, variant: &str) -> OrSkip<Vec<PathBuf>> {
        let here = directory.join(variant);
        let is_current = variant == CURRENT;
        let dotnet = (language == Language::DotNet).then(find_dotnet).flatten().unwrap_or_default();
        let (recipe, program) = match language {
            // -S hides the packages that are installed on this machine.
            Language::Python => (PYTHON, vec![here.join("python3"), "-S".into(), here.join("worker.py")]),
            Language::TypeScript => (TYPESCRIPT, vec!["node".into(), here.join("worker.mjs")]),
            Language::Go => (GO, vec![here.join("worker")]),
            Language::DotNet if dotnet.as_os_str().is_empty() => {
                return Ok(Err("the .NET SDK 10 is missing: run `cargo xtask test --install`".to_owned()));
            }
            Language::DotNet => (DOTNET, vec![dotnet.clone(), here.join("out/Worker.dll")]),
        };
        let built =
            if self.is_library_current && !is_current { directory.join(CURRENT) } else { PathBuf::new() };
        let shell = |script: &str| -> anyhow::Result<programs::ProgramOutput> {
            std::fs::create_dir_all(&here)?;
            let mut shell = Command::new("sh");
            shell.args(["-ec", script]).current_dir(&here).env("DOTNET", &dotnet).env("BUILT", &built);
            programs::run(shell.env("WORKER", &self.worker).env("LIBRARY", &self.library))
        };
        for tool in ["python3", recipe.tool] {
            if shell(&format!("command -v {tool}"))?.code != Some(0) {
                return Ok(Err(format!("{tool} is missing")));
            }
        }
        let inputs = self.hash_inputs(&recipe, &shell(recipe.describe_tools)?.ok()?.text())?;
        let stamp = here.join("inputs.sha256");
        let has_program = program.iter().all(|word| word.is_relative() || word.exists());
        if has_program && std::fs::read_to_string(&stamp).is_ok_and(|kept| kept == inputs) {
            return Ok(Ok(program));
        }

        // The stamp is removed first and written last, so that an interrupted build is repeated.
        drop(std::fs::remove_file(&stamp));
        std::fs::remove_dir_all(if is_current { directory } else { &here })?;
        if is_current {
            let fetched = shell(recipe.fetch)?;
            if fetched.code != Some(0) {
                let error = fetched.err.lines().last().unwrap_or_default();
                return Ok(Err(format!("{} cannot fetch the packages of the worker: {error}", recipe.tool)));
            }
        }
        shell(recipe.compile)?.ok().with_context(|| format!("the worker in {language:?} does not build"))?;
        std::fs::write(stamp, inputs)?;
        Ok(Ok(program))
    }

    fn hash_inputs(&self, recipe: &Recipe, tools: &str) -> anyhow::Result<String> {
        let mut hash = Sha256::new();
        hash.update([tools, recipe.fetch, recipe.compile].join("\0"));
        let mut entries = std::fs::read_dir(&self.worker)?.collect::<Result<Vec<_>, _>>()?;
        entries.retain(|entry| entry.file_name().to_string_lossy().ends_with(recipe.worker));
        entries.sort_by_key(std::fs::DirEntry::file_name);
        for entry in entries {
            hash_sources(&mut hash, &entry.path())?;
        }
        hash_sources(&mut hash, &self.library.join(recipe.library))?;
        Ok(hex::encode(hash.finalize()))
    }
}

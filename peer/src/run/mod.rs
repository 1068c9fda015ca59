//! `sorcha-peer run`: sets up the process (log, runtime, signals) and runs one peer in it. `serve.rs` has the
//! order in which the parts of the peer start and stop.

mod addresses_file;
mod admin_token;
mod apis;
mod backup;
mod config_edits;
mod config_file;
mod error;
mod file_warnings;
mod serve;
mod signals;
mod tasks;

use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use sorcha_cli::console::Failure;
use sorcha_config::{Config, DENIED_FILE, LoadedConfig, PARTNERS_FILE};
use sorcha_peer_node::assembly::count_processors;
use sorcha_peer_node::certificates::sources::CertificateSources;
use sorcha_peer_node::handle::{ConfigWarning, NodeHandle};
use tokio::runtime::{Builder, Runtime};

pub(crate) use self::config_edits::ConfigSource;
pub(crate) use self::config_file::ConfigFile;
use self::config_file::spiffe_id;
pub use self::error::RunError;
use self::serve::CLOSE_TIME;
pub(crate) use self::serve::serve;
use self::signals::SignalHandler;
pub(crate) use self::signals::StopSignals;
use crate::{log, systemd};

/// Threads for reads of the store and other blocking work.
const BLOCKING_THREADS_MAX: usize = 16;
/// How long the start waits for the first certificate of a peer that enrols (guess: an operator answers
/// within a second, and applications should not wait longer for a network that is down).
const FIRST_CERTIFICATE_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a peer with the configuration from `source` until a stop is requested.
pub(crate) fn run(source: &ConfigSource, is_default_file: bool) -> Result<(), Failure> {
    let file = &source.path;
    let (loaded, sha256) = (source.load)(file, source.name.as_deref())?;
    sorcha_cli::limits::raise_open_files();
    let LoadedConfig { config, warnings, settings, .. } = loaded;
    log::init(&config.log.level, config.log.format)
        .map_err(|problem| Failure::Usage(format!("{}: {problem}", file.display())))?;
    for warning in &warnings {
        tracing::warn!(file = %file.display(), "{warning}");
    }
    let warnings = warnings.iter().map(ToString::to_string).map(ConfigWarning::public).collect();
    let addresses = (!config.advertise.is_empty())
        .then(|| file.with_file_name(sorcha_config::addresses_file(&config.name)));
    let [denied, partners] = [DENIED_FILE, PARTNERS_FILE].map(|name| Some(file.with_file_name(name)));
    // A command cannot read a pipe again.
    let custom_path = std::path::absolute(file).ok().filter(|path| !is_default_file && path.is_file());
    let file = ConfigFile {
        custom_path,
        watched: source.is_edited_by_hand().then(|| source.clone()),
        sha256,
        settings,
        warnings,
        partners,
        denied,
        addresses,
        is_api_open: false,
    };
    let result = run_on_new_runtime(config, file);
    log::flush();
    Ok(result?)
}

fn run_on_new_runtime(config: Config, file: ConfigFile) -> Result<(), RunError> {
    let runtime = build_runtime()?;
    let deadline = config.shutdown.deadline;
    let (mut handler, mut signals) = SignalHandler::new(deadline);
    if runtime.block_on(wait_for_first_certificate(&config, &mut handler, &mut signals))?.is_break() {
        return Ok(());
    }
    let started = |_: &NodeHandle, _: &str| {
        handler.install()?;
        systemd::notify_ready();
        Ok(())
    };
    let result = block_on_peer(&runtime, serve(config, file, signals, started));
    // All acknowledged transactions are durable, so the remaining tasks may be aborted.
    let until = result.as_ref().ok().copied().unwrap_or_else(|| Instant::now() + CLOSE_TIME.min(deadline));
    runtime.shutdown_timeout(until.saturating_duration_since(Instant::now()));
    result.map(drop)
}

/// Runs the future of [`serve`] as the only peer of this process. If an essential task panics, the peer ends
/// as in a crash, because an orderly stop may need that task.
pub(crate) fn block_on_peer(
    runtime: &Runtime,
    peer: impl Future<Output = Result<Instant, RunError>>,
) -> Result<Instant, RunError> {
    runtime.block_on(sorcha_tasks::supervise(peer))?
}

/// Gives a source that requests certificates some time to get the first one. Breaks if a stop is requested
/// meanwhile.
async fn wait_for_first_certificate(
    config: &Config,
    handler: &mut SignalHandler,
    signals: &mut StopSignals,
) -> Result<ControlFlow<()>, RunError> {
    let sources = CertificateSources::open(config, &spiffe_id(config)?)?;
    let Some(request) = sources.request_first_certificate(config) else {
        return Ok(ControlFlow::Continue(()));
    };
    // The first process of a container ignores signals that it does not handle, so it must handle them before
    // this wait.
    handler.install()?;
    tokio::select! {
        _late = tokio::time::timeout(FIRST_CERTIFICATE_TIMEOUT, request) => Ok(ControlFlow::Continue(())),
        _ = &mut signals.stop => Ok(ControlFlow::Break(())),
    }
}

/// With up to two processors, driver, links and APIs share one thread and wake each other without system
/// calls; the store and the verification of signatures use the other processor. With more, links and APIs get
/// threads of their own.
pub(crate) fn build_runtime() -> std::io::Result<Runtime> {
    let mut builder = match count_processors() {
        ..=2 => Builder::new_current_thread(),
        _ => Builder::new_multi_thread(),
    };
    builder.enable_all().max_blocking_threads(BLOCKING_THREADS_MAX).build()
}

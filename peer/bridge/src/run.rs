//! `sorcha-bridge run`: starts the tasks, and serves HTTP and gRPC until a signal.

use std::sync::Arc;

use sorcha_cli::Failure;
use sorcha_cli::runtime::stop_signal;
use sorcha_config::LogFormat;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::bridge::Bridge;
use crate::config::{Config, LoadedConfig};
use crate::serve::serve;
use crate::tasks::{self, supervisor::Supervisor};

/// Runs a bridge until it is told to stop, or one of its tasks panics.
pub(crate) async fn run(loaded: LoadedConfig) -> Result<(), Failure> {
    let LoadedConfig { config, redis, warnings } = loaded;
    start_log(&config)?;
    for warning in &warnings {
        tracing::warn!("{warning}");
    }
    let signalled = stop_signal()?;
    let supervisor = Arc::new(Supervisor::new(Arc::new(Bridge::new(config, redis))));
    let config = &supervisor.bridge.config;
    let serving = sorcha_tasks::supervise(serve(&supervisor));
    tasks::start(&supervisor);
    tracing::info!(http = %config.listen.http, grpc = %config.listen.grpc, "serving");
    // No graceful shutdown is needed: the next start repairs an interrupted write.
    tokio::select! {
        () = signalled => Ok(()),
        served = serving => {
            let served = served.map_err(Failure::failed)?;
            served.map_err(|error| Failure::Failed(format!("cannot serve at {} and {}: {error}", config.listen.http, config.listen.grpc)))
        }
    }
}

fn start_log(config: &Config) -> Result<(), Failure> {
    let filter = EnvFilter::try_new(&config.log.level)
        .map_err(|error| Failure::Usage(format!("log.level: {error}")))?;
    let registry = tracing_subscriber::registry().with(filter);
    let layer = tracing_subscriber::fmt::layer().with_writer(std::io::stderr);
    let started = if config.log.format == LogFormat::Json {
        registry.with(layer.json().flatten_event(true)).try_init()
    } else {
        registry.with(layer.with_ansi(false)).try_init()
    };
    started.map_err(|error| Failure::Failed(format!("logging could not be started: {error}")))
}

//! Runs a peer within another process, for programs that run one or many peers without a process for each.

use sorcha_config::{Mode, Surroundings};
use sorcha_peer_node::driver::Stop;
use sorcha_peer_node::handle::NodeHandle;
use tokio::sync::oneshot;

pub use crate::run::RunError;
use crate::run::{ConfigFile, StopSignals, serve};

/// A running peer. It stops when this is dropped.
#[derive(Debug)]
pub struct Embedded {
    /// The handle for requests.
    pub node: NodeHandle,
    _stop: oneshot::Sender<Stop>,
}

/// Starts a peer on the current runtime with the text of a configuration file
/// (docs/reference/configuration.md). Returns once all ports listen. Later errors are logged.
pub async fn embed(config: &str) -> Result<Embedded, RunError> {
    let loaded = sorcha_config::load(config, &Surroundings::default(), Mode::Strict)
        .map_err(|problems| RunError::Configuration(problems.to_string()))?;
    let (stop_sender, signals) = StopSignals::new();
    let (node_sender, node) = oneshot::channel();

    // Boxed because the future of a peer is large.
    let mut peer = Box::pin(serve(loaded.config, ConfigFile::default(), signals, |node, _| {
        drop(node_sender.send(node.clone()));
        Ok(())
    }));
    let node = tokio::select! {
        biased;
        Ok(node) = node => node,
        ended = &mut peer => {
            ended?;
            return Err(RunError::Machine("the peer ended as soon as it had started".to_owned()));
        }
    };
    tokio::spawn(async move {
        if let Err(error) = peer.await {
            tracing::error!("a peer has stopped: {error}");
        }
    });
    Ok(Embedded { node, _stop: stop_sender })
}

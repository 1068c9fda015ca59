//! Runs the temporary peer of `backup drill` within the command's process, so that the peer cannot outlive
//! the command.

use std::path::Path;

use serde_json::json;
use sorcha_backup::{BackedUpNetwork, DrillHost, DrillTrust};
use sorcha_cli::Failure;
use sorcha_client::Client;
use sorcha_client::client::TIMEOUT_DEFAULT;
use sorcha_config::Config;
use sorcha_peer_node::driver::Stop;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_node::members::MemberFiles;
use sorcha_pki::{SpiffeId, files};
use sorcha_roster::NetworkKey;
use sorcha_text::api_address::ApiAddress;
use tokio::sync::oneshot;

use super::membership::{plan_rehearsal, rehearse_recovery};
use super::temporary_peer::{complete_config, create_directory, delete_directory, prepare_peer};
use crate::run::{ConfigFile, StopSignals, serve};

/// Runs each peer in a temporary directory.
pub(super) struct InProcessHost;

impl DrillHost for InProcessHost {
    fn plan_recovery(
        &self,
        series: &[BackedUpNetwork],
        key: &NetworkKey,
    ) -> Result<(SpiffeId, Vec<String>), Failure> {
        plan_rehearsal(series, key)
    }

    async fn with_peer<T>(
        &self,
        uri: &SpiffeId,
        trust: &DrillTrust,
        work: impl AsyncFnOnce(Client) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        sorcha_cli::limits::raise_open_files();
        let directory = create_directory("sorcha-drill-")?;
        let config = configure(uri, trust, directory.path())?;
        let token_file = config.listen.token_file.clone();
        let (stop_sender, signals) = StopSignals::new();
        let (address_sender, address) = oneshot::channel();
        let started = move |_: &NodeHandle, address: &str| {
            let _gone = address_sender.send(ApiAddress::Tcp(address.to_owned()));
            Ok(())
        };

        let serving = Box::pin(serve(config, ConfigFile::default(), signals, started));
        let working = Box::pin(async {
            let address = address.await.map_err(Failure::failed)?;
            work(Client::connect(&address, token_file.as_deref(), TIMEOUT_DEFAULT).await?).await
        });
        let (served, result) = tokio::join!(serving, async move {
            let result = working.await;
            // The peer may have failed to start.
            let _gone = stop_sender.send(Stop { leaving: false });
            result
        });
        served.map_err(|error| Failure::Failed(format!("the temporary peer cannot start: {error}")))?;
        delete_directory(directory)?;
        result
    }
}

fn configure(uri: &SpiffeId, trust: &DrillTrust, directory: &Path) -> Result<Config, Failure> {
    let file = json!({
        "networkId": uri.network(),
        "trustDomain": uri.trust_domain(),
        "name": uri.peer(),
        "discovery": {"lan": false},
        "listen": {"api": "127.0.0.1:0"},
    });
    match trust {
        DrillTrust::RetiredRoots(roots) => {
            let config = prepare_peer(file, directory)?.config;
            files::write(&config.tls.directory.join(files::RETIRED_FILE), roots.as_bytes(), 0o600)
                .map_err(Failure::failed)?;
            Ok(config)
        }
        DrillTrust::Recovery { series, key } => {
            let config = complete_config(file, directory)?.config;
            let member = MemberFiles::new(&config.state.directory, &config.tls.directory, uri.clone());
            rehearse_recovery(series, key, &member)?;
            Ok(config)
        }
    }
}

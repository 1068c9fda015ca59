//! `dev`: runs one real peer in a temporary directory, for the development and the tests of applications.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use clap::Args;
use serde_json::json;
use sorcha_cli::runtime::stop_signal;
use sorcha_cli::{Console, Failure};
use sorcha_config::{ApiAddress, LoadedConfig};
use sorcha_peer_node::driver::Stop;
use sorcha_peer_node::handle::NodeHandle;
use tokio::runtime::Runtime;

use super::temporary_peer::{create_directory, delete_directory, prepare_peer};
use crate::log;
use crate::run::{ConfigFile, RunError, StopSignals, block_on_peer, build_runtime, serve};

/// How long the peer's last tasks may run before its directory is deleted (guess).
const TASKS_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub(super) struct DevArgs {
    /// Port of the peer's API on 127.0.0.1. Commands and client libraries use 7451 unless you give them an
    /// address [default: a free port]
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// IP address and port of the peer's API, such as 0.0.0.0:7451 in a container. Every machine that reaches
    /// this address can use the peer without a token
    #[arg(long, value_name = "ADDRESS:PORT", conflicts_with = "port", value_parser = parse_listen)]
    listen: Option<SocketAddr>,
    /// Trust domain of the peer. The full names of its private registers begin with it
    #[arg(long, value_name = "DOMAIN", default_value = "sorcha.local")]
    trust_domain: String,
}

fn parse_listen(text: &str) -> Result<SocketAddr, &'static str> {
    text.parse().map_err(|_| "write an IP address and a port, such as 127.0.0.1:7451 or 0.0.0.0:7451")
}

/// Runs the peer until SIGTERM or SIGINT. Its address is the only line on standard output.
pub(super) fn run_dev_peer(args: &DevArgs, console: &mut Console<'_>) -> Result<(), Failure> {
    sorcha_cli::limits::raise_open_files();
    let runtime = build_runtime().map_err(RunError::from)?;
    // Before the directory exists, so that an early signal does not leave it behind.
    let signals = handle_signals(&runtime)?;
    let directory = create_directory("sorcha-dev-")?;
    let file = json!({
        "networkId": "dev",
        "trustDomain": args.trust_domain,
        "name": "dev",
        "listen": {"api": format!("127.0.0.1:{}", args.port.unwrap_or(0)), "tokenFile": "none"},
        "log": {"level": "warn"},
        "shutdown": {"deadline": "2s"},
    });
    let LoadedConfig { mut config, settings, .. } = prepare_peer(file, directory.path())?;
    // Set after loading, because a configuration may not open the API without a token.
    if let Some(address) = args.listen {
        config.listen.api = ApiAddress::Tcp(address);
    }
    let open_address = args.listen.filter(|address| !address.ip().is_loopback());
    if let Some(address) = open_address {
        console.warn(&format!(
            "the API at {address} needs no token, so every machine that reaches it has all rights: use only test data"
        ));
    }
    log::init(&config.log.level, config.log.format).map_err(Failure::Failed)?;

    let print_address = |_: &NodeHandle, address: &str| {
        let address =
            address.parse().map_or_else(|_| address.to_owned(), |bound| replace_wildcard(bound).to_string());
        let printed = writeln!(console.out, "http://{address}").and_then(|()| console.out.flush());
        printed.map_err(|error| RunError::Machine(format!("cannot print the peer's address: {error}")))
    };
    let file = ConfigFile { settings, is_api_open: open_address.is_some(), ..ConfigFile::default() };
    let result = block_on_peer(&runtime, serve(config, file, signals, print_address));
    runtime.shutdown_timeout(TASKS_TIMEOUT);
    log::flush();
    // The user knows this setting only as the option.
    let option = if args.listen.is_some() { "--listen" } else { "--port" };
    result.map_err(|error| Failure::Failed(error.to_string().replace("listen.api", option)))?;
    delete_directory(directory)
}

/// Replaces 0.0.0.0 and `::`, which not every client can connect to, with loopback.
fn replace_wildcard(bound: SocketAddr) -> SocketAddr {
    match bound {
        _ if !bound.ip().is_unspecified() => bound,
        SocketAddr::V4(_) => (Ipv4Addr::LOCALHOST, bound.port()).into(),
        SocketAddr::V6(_) => (Ipv6Addr::LOCALHOST, bound.port()).into(),
    }
}

fn handle_signals(runtime: &Runtime) -> Result<StopSignals, RunError> {
    let _entered = runtime.enter();
    let signal = stop_signal()?;
    let (sender, signals) = StopSignals::new();
    runtime.spawn(async move {
        signal.await;
        // The peer may have ended by itself.
        let _gone = sender.send(Stop { leaving: false });
    });
    Ok(signals)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_name_in_listen_is_refused_with_an_example() {
        let command = DevArgs::augment_args(clap::Command::new("dev"));
        let error = command.try_get_matches_from(["dev", "--listen", "localhost:7451"]).unwrap_err();
        assert!(error.to_string().contains("an IP address and a port, such as"), "{error}");
    }

    #[test]
    fn a_running_peer_fails_when_an_essential_task_panics() {
        let directory = tempfile::tempdir().unwrap();
        let file = json!({"networkId": "dev", "trustDomain": "sorcha.local", "name": "dev", "listen": {"api": "127.0.0.1:0"}});
        let config = prepare_peer(file, directory.path()).unwrap().config;
        let (_sender, signals) = StopSignals::new();
        let peer = Box::pin(serve(config, ConfigFile::default(), signals, |_, _| {
            sorcha_tasks::spawn_essential("renewal", async { panic!("a bug") });
            Ok(())
        }));
        let limited =
            async { tokio::time::timeout(Duration::from_secs(120), peer).await.expect("the peer ends") };
        let runtime = build_runtime().unwrap();
        let error = block_on_peer(&runtime, limited).unwrap_err();
        runtime.shutdown_timeout(TASKS_TIMEOUT);
        assert!(error.to_string().contains("'renewal' has panicked"), "{error}");
        assert_eq!(Failure::from(error).code(), 1);
    }
}

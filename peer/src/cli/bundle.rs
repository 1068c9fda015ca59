//! The command `bundle`: writes an archive for troubleshooting. This module selects the peers' admin ports,
//! and `sorcha_client::bundle` collects from them.

use clap::Args;
use sorcha_cli::{Console, Failure};
use sorcha_client::bundle::{self, Archive, BundleArgs};
use sorcha_client::client::TIMEOUT_DEFAULT;

use super::admin;
use super::options::GlobalOptions;

#[derive(Debug, Clone, Args)]
pub(super) struct LocalBundleArgs {
    #[command(flatten)]
    pub(super) bundle: BundleArgs,
    /// Address of the peer's admin port, as HOST:PORT. Not needed with --peer [default: 127.0.0.1:7452]
    #[arg(long, value_name = "ADDR")]
    pub(super) admin: Option<String>,
    /// Collect data from every peer of a local-mode network
    #[arg(long, conflicts_with = "admin")]
    pub(super) all: bool,
}

pub(super) async fn bundle(
    options: &GlobalOptions,
    args: &LocalBundleArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let peers: Vec<(String, String)> = if args.all {
        options.local_network()?.peers.into_iter().map(|peer| (peer.name, peer.admin)).collect()
    } else {
        vec![admin::select(options, args.admin.as_deref())?]
    };
    let within = options.timeout.unwrap_or(TIMEOUT_DEFAULT);
    // Created first, so that an invalid name is reported at once. Removed if it stays empty.
    let mut archive = Archive::create(&args.bundle)?;
    archive.add("about.txt", &bundle::about("sorcha-peer", env!("CARGO_PKG_VERSION")))?;
    let mut has_content = false;
    for (name, address) in &peers {
        let token = admin::read_token(options, address)?;
        let connect = || admin::connect(address);
        has_content |= bundle::collect(&mut archive, name, token.as_deref(), within, connect).await?;
    }
    if has_content {
        return archive.end(console);
    }
    archive.discard();
    let addresses: Vec<&str> = peers.iter().map(|(_, address)| address.as_str()).collect();
    Err(Failure::Unreachable(format!(
        "no peer answers at {}: name the address of its admin port with --admin, or a peer of a local network with --peer",
        addresses.join(", ")
    )))
}

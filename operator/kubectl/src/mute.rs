//! `status mute` and `status unmute`. They call every peer of the network, so that the mute also applies to
//! each peer's own metric, and stays in force while one peer is down.

use futures::stream::{self, StreamExt as _};
use sorcha_cli::{Console, Failure};
use sorcha_client::problems::{MuteVerb, change_mute};

use super::PROGRAM;
use super::cluster::{CALLS_MAX, Cluster};

/// Succeeds if at least one peer has made the change, because the muted problem is often a peer that is down.
pub(super) async fn change_at_all_peers(
    cluster: &Cluster,
    network: &str,
    verb: &MuteVerb,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let out_width = console.out_width;
    let calls = stream::iter(cluster.peers(network).await?).map(|peer| async move {
        // Most peers warn that they do not have the problem themselves, which is usual in a network.
        let mut output = Vec::new();
        let mut warnings = std::io::sink();
        let connection = cluster.peer_connection(&peer.name);
        let mut captured = Console { out_width, ..Console::plain(PROGRAM, &mut output, &mut warnings) };
        let result = change_mute(&connection, verb, &mut captured).await;
        (peer.name, result.map(|()| output))
    });
    let results: Vec<(String, Result<Vec<u8>, Failure>)> = calls.buffered(CALLS_MAX).collect().await;
    let Some(output) = results.iter().find_map(|(_, result)| result.as_ref().ok()) else {
        let failure = results.into_iter().find_map(|(_, result)| result.err());
        return Err(failure.unwrap_or_else(|| {
            Failure::Unreachable(format!("{network} has no pods, and only peers store mutes"))
        }));
    };
    for (peer, result) in &results {
        if let Err(failure) = result {
            console.warn(&format!("nothing has changed at {peer}: {failure}"));
        }
    }
    Ok(console.out.write_all(output)?)
}

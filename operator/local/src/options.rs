//! The arguments of `sorcha-operator local`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use sorcha_cli::text::duration;

use super::report::Format;

/// Run a network as processes on this machine, in the foreground.
#[derive(Debug, Clone, Args)]
#[command(after_long_help = EVENTS)]
pub struct Options {
    /// The SorchaPeerNetwork manifest. Saved changes are followed while the network runs.
    #[arg(short = 'f', long = "file", value_name = "FILE")]
    pub manifest: PathBuf,

    /// Where networks keep their state, each in a directory of its name; default: $XDG_STATE_HOME/sorcha, else
    /// ~/.local/state/sorcha.
    #[arg(long = "state-dir", value_name = "DIR")]
    pub state_directory: Option<PathBuf>,

    /// The peer's program; default: sorcha-peer beside this program, then on PATH.
    #[arg(long, value_name = "PATH")]
    pub peer_binary: Option<PathBuf>,

    /// How long peers may take to link with one another after the last has started, before they are named, such as 90s or 5m.
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = join_deadline)]
    pub join_deadline: Duration,

    /// End with exit code 5 when the first start passes the join deadline; without it the network stays.
    #[arg(long)]
    pub exit_unless_linked: bool,

    /// Write events for people (table), as a line of JSON each, or as a YAML document each.
    #[arg(short = 'o', long = "output", value_name = "FORMAT", default_value = "table")]
    pub format: Format,
}

const EVENTS: &str = "\
Events of --output json, one object per line on stdout; `event` names the kind:
  planned            network, peers, directory, binary
  notice             field, message: a field of the manifest without effect here
  leftover-stopped   peer, pid: of an earlier run that was killed
  started            peer, pid
  progress           running, linked, of
  ready              network, seconds, endpoints, binary, manifest, dashboard, peers[name, pid, peer, api, admin, directory]
  exited             peer, how, restartInMs
  crash-loop         peer, failures, log, lines[]
  moved              peer, port: another program has taken its ports; the first of its new ones
  returned           peer, pid, ms: linked again after it had ended
  manifest-rejected  message: the network stays as it is
  manifest-accepted  peers: it is right again, and the network is as it says
  changing           from, to, added[], removed[], restarted[]
  handing-over       peer, remaining, reason: it is scaled away and runs until peers that stay hold what it holds
  removed            peer, directory, killed, alone: always 0, for a peer that holds something alone does not leave
  settled            peers, seconds: all linked after a change
  not-linked         seconds, peers[peer, how, log, lines[]]: the join deadline has passed
  renewed            peer: it has a new certificate
  declared           message: what a new declaration of a private register changes
  registers          reason, message, registers[name, number, members, writers]: their state has changed
  partners           reason, message, partners[trustDomain, linked, state, lastContact, behind]: their state has changed
  warning            message
  stopping           reason
  stopped            seconds, killed

Signals: SIGINT (Ctrl-C), SIGTERM and SIGHUP (but under nohup) stop all peers and end with exit code 0; a second one kills the
peers at once and ends with 130.";

/// Longest join deadline.
const JOIN_DEADLINE_MAX: Duration = Duration::from_secs(24 * 3600);

fn join_deadline(text: &str) -> Result<Duration, String> {
    let deadline = duration(text)?;
    if deadline > JOIN_DEADLINE_MAX { Err("write at most 24h".to_owned()) } else { Ok(deadline) }
}

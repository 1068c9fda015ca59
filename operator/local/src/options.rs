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
    /// The SorchaPeerNetwork manifest. When you save changes to this file, they are applied to the running
    /// network.
    #[arg(short = 'f', long = "file", value_name = "FILE")]
    pub manifest: PathBuf,

    /// Directory for the state of networks, with one subdirectory per network [default:
    /// $XDG_STATE_HOME/sorcha, or ~/.local/state/sorcha].
    #[arg(long = "state-dir", value_name = "DIR")]
    pub state_directory: Option<PathBuf>,

    /// Path to the sorcha-peer program [default: searched for in this program's directory, then on PATH].
    #[arg(long, value_name = "PATH")]
    pub peer_binary: Option<PathBuf>,

    /// How long to wait for all peers to connect (link) to each other, such as 90s or 5m. The time counts
    /// from the start of the last peer. When the time is up, the command reports any peers that are not
    /// connected.
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = join_deadline)]
    pub join_deadline: Duration,

    /// Exit with code 5 if the peers do not link within --join-deadline at startup. Without this flag, the
    /// network keeps running.
    #[arg(long)]
    pub exit_unless_linked: bool,

    /// Format in which to print events (`json` prints one event per line, and `yaml` one per document).
    #[arg(short = 'o', long = "output", value_name = "FORMAT", default_value = "table")]
    pub format: Format,
}

const EVENTS: &str = "\
Events of --output json, one object per line on stdout; `event` names the kind:
  planned            network, peers, directory, binary
  notice             field, message: a field of the manifest without effect here
  leftover-stopped   peer, pid: a peer left over from an earlier run was stopped
  started            peer, pid
  progress           running, linked, of
  ready              network, seconds, endpoints, binary, manifest, dashboard, peers[name, pid, peer, api, admin, directory]
  exited             peer, how, restartInMs
  crash-loop         peer, failures, log, lines[]
  moved              peer, port: another program has taken the peer's ports; `port` is its first new port
  returned           peer, pid, ms: the peer has restarted and is linked again
  manifest-rejected  message: the network stays as it is
  manifest-accepted  peers: the manifest is valid again and matches the running network
  changing           from, to, added[], removed[], restarted[]
  handing-over       peer, remaining, reason: a peer that is being removed is copying its transactions to other peers
  removed            peer, directory, killed, alone: `alone` is always 0, because a peer hands over everything first
  settled            peers, seconds: all linked after a change
  not-linked         seconds, peers[peer, how, log, lines[]]: the join deadline has passed
  renewed            peer: it has a new certificate
  declared           message: the members or settings of a private register have changed
  registers          reason, message, registers[name, number, members, writers]: their state has changed
  partners           reason, message, partners[trustDomain, linked, state, lastContact, behind]: their state has changed
  problems           network, health, problems[code, severity, subject, message, nextStep, command]: the list has changed
  authority          step: the CA is being replaced; the steps are announced, switched and retired
  warning            message
  stopping           reason
  stopped            seconds, killed

Signals: SIGINT (Ctrl-C), SIGTERM and SIGHUP (except under nohup) stop all peers, with exit code 0. A second signal kills the \
peers immediately, with exit code 130.";

const JOIN_DEADLINE_MAX: Duration = Duration::from_secs(24 * 3600);

fn join_deadline(text: &str) -> Result<Duration, String> {
    let deadline = duration(text)?;
    if deadline > JOIN_DEADLINE_MAX { Err("write at most 24h".to_owned()) } else { Ok(deadline) }
}

//! Events for people: a progress line while peers start, a block when the network is ready, and a line for
//! each later event.

use std::io::{self, IsTerminal as _, Write};
use std::path::Path;

use indicatif::ProgressBar;
use sorcha_cli::console::is_dumb_terminal;
use sorcha_cli::escape::shell_word;
use sorcha_cli::progress::spinner;
use sorcha_cli::terminal;
use sorcha_problems::{Problem, summary};

use crate::event::{AuthorityStep, Event, UnlinkedPeer};

/// Writes the block to stdout, and everything else to stderr.
pub(super) struct HumanOutput {
    terminal: bool,
    moving: Option<ProgressBar>,
}

impl HumanOutput {
    pub(super) fn new() -> Self {
        let terminal = io::stderr().is_terminal() && !is_dumb_terminal();
        Self { terminal, moving: None }
    }

    pub(super) fn report(&mut self, event: &Event) -> io::Result<()> {
        if let Event::Progress { running, linked, of } = event {
            return self.progress(&format!("{running} of {of} running, {linked} of {of} linked"));
        }
        if matches!(
            event,
            Event::Ready { .. } | Event::Settled { .. } | Event::Stopping { .. } | Event::NotLinked { .. }
        ) && let Some(bar) = self.moving.take()
        {
            bar.finish_and_clear();
        }
        match &self.moving {
            Some(bar) => bar.suspend(|| print(event)),
            None => print(event),
        }
    }

    fn progress(&mut self, text: &str) -> io::Result<()> {
        if !self.terminal {
            return writeln!(io::stderr().lock(), "{text}");
        }
        let bar = self.moving.get_or_insert_with(|| spinner(text));
        bar.set_message(text.to_owned());
        Ok(())
    }
}

/// Writes an event to its stream.
pub(super) fn print(event: &Event) -> io::Result<()> {
    if matches!(event, Event::Ready { .. }) {
        let mut out = terminal::stdout();
        let text = describe(event, out.width());
        write!(out, "{text}")?;
        return out.flush();
    }
    let mut err = terminal::stderr();
    let text = describe(event, err.width());
    // A list of problems has been wrapped already.
    if matches!(event, Event::Problems { .. }) {
        err.write_all(text.as_bytes())
    } else {
        write!(err, "{text}")
    }
}

/// An event as text; empty for events that are not shown to people. `width` is that of the terminal, if there
/// is one.
fn describe(event: &Event, width: Option<usize>) -> String {
    match event {
        Event::Planned { network, peers, directory, .. } => {
            format!("network {network}: {} in {}\n", count(*peers), directory.display())
        }
        Event::Notice { field, message } => format!("note: {field}: {message}\n"),
        Event::LeftoverStopped { peer, pid } => {
            format!("{peer}: process {pid} was left over from an earlier run and was stopped\n")
        }
        Event::Exited { peer, how, restart_in_ms } => {
            format!("{peer} {how}; it starts again in {}\n", pause(*restart_in_ms))
        }
        Event::Returned { peer, pid, ms } => {
            format!("{peer} is linked again after {ms} ms (process {pid})\n")
        }
        Event::Moved { peer, port } => {
            format!(
                "{peer}: another program has taken one of its ports; it moves to {port} and the next two\n"
            )
        }
        Event::CrashLoop { peer, failures, log, lines } => {
            format!("{peer} keeps ending: {failures} times in a row. {}", tail(log, lines))
        }
        Event::ManifestRejected { message } => format!("{message}\nThe network stays as it is.\n"),
        Event::ManifestAccepted { peers } => {
            format!("the manifest is valid again and matches the running network: {}\n", count(*peers))
        }
        Event::Changing { from, to, added, removed, restarted } => {
            let parts = [("starting", added), ("leaving", removed), ("restarting in turn", restarted)];
            let parts = parts.into_iter().filter(|(_, names)| !names.is_empty());
            let parts = parts.map(|(word, names)| format!("{word}: {}", some(names)));
            let heading = format!("the manifest changed: {} -> {to}", count(*from));
            std::iter::once(heading).chain(parts).collect::<Vec<_>>().join("; ") + "\n"
        }
        Event::HandingOver { peer, remaining, reason } => {
            let reason = if reason.is_empty() { "the transfer is in progress" } else { reason };
            let ending = if *remaining == 1 { "" } else { "s" };
            format!(
                "{peer} runs until the remaining peers have all its transactions; {remaining} transaction{ending} \
                 left: {reason}. To keep it, raise spec.replicas again\n"
            )
        }
        Event::Removed { peer, directory, killed, .. } => format!(
            "{peer} has left{}; identity and data stay in {} for its return\n",
            if *killed { " (it did not end in time and was killed)" } else { "" },
            directory.display(),
        ),
        Event::Settled { peers, seconds } => format!("{} linked after {seconds:.2} s\n", count(*peers)),
        Event::NotLinked { seconds, peers } => unlinked(*seconds, peers),
        Event::Renewed { peer } => format!("{peer} has a new certificate\n"),
        Event::Declared { message } => format!("{message}\n"),
        Event::Registers { reason, message, .. } if reason == "AllDeclared" => format!("{message}\n"),
        Event::Partners { reason, message, .. } if reason == "AllPartnersLinked" => format!("{message}\n"),
        Event::Warning { message } | Event::Registers { message, .. } | Event::Partners { message, .. } => {
            format!("warning: {message}\n")
        }
        Event::Problems { network, health, problems } => {
            let problems: Vec<Problem> = problems.iter().cloned().map(Problem::from).collect();
            let headline = if *health == "unknown" {
                "unknown, not all peers report their problems".to_owned()
            } else {
                summary(&problems)
            };
            let mut lines = vec![format!("{network}: {headline}")];
            lines.extend(sorcha_cli::problems::lines(&problems, false, width));
            lines.join("\n") + "\n"
        }
        Event::Authority { step } => String::from(match step {
            AuthorityStep::Announced => {
                "replacing the certificate authority: the peers learn to trust the new root\n"
            }
            AuthorityStep::Switched => {
                "replacing the certificate authority: the peers get certificates from the new root\n"
            }
            AuthorityStep::Retired => "the certificate authority is replaced, and the old root is retired\n",
        }),
        Event::Stopping { reason } => format!("{reason}: stopping all peers (again: kill them at once)\n"),
        Event::Stopped { seconds, killed } => match killed {
            0 => format!("stopped after {seconds:.2} s; no process is left\n"),
            _ => format!(
                "stopped after {seconds:.2} s; {} had to be killed; no process is left\n",
                count(*killed)
            ),
        },
        Event::Ready { .. } => ready(event, width.is_some()),
        Event::Started { .. } | Event::Progress { .. } => String::new(),
    }
}

fn ready(event: &Event, is_terminal: bool) -> String {
    let Event::Ready { network, seconds, endpoints, binary, manifest, dashboard, peers } = event else {
        return String::new();
    };
    let width = peers.iter().map(|peer| peer.name.len()).max().unwrap_or(0).max("PEER".len());
    let address_width = if is_terminal { "127.0.0.1:65535".len() } else { "255.255.255.255:65535".len() };
    let row = |name: &str, tls: &str, api: &str, admin: &str| {
        format!("  {name:width$}  {tls:address_width$}  {api:address_width$}  {admin}")
    };
    let mut lines = vec![
        String::new(),
        match peers.len() {
            0 => format!("Network {network} has no peers: spec.replicas is 0."),
            some => format!("Network {network} is ready: {} linked after {seconds:.2} s.", count(some)),
        },
    ];
    if !peers.is_empty() {
        lines.extend([String::new(), row("PEER", "TLS", "API", "ADMIN")]);
    }
    lines.extend(peers.iter().take(ROWS_MAX).map(|it| row(&it.name, &it.peer, &it.api, &it.admin)));
    if peers.len() > ROWS_MAX {
        lines.push(format!("  and {} more in {}", peers.len() - ROWS_MAX, endpoints.display()));
    }
    if let (Some(first), Some(last)) = (peers.first(), peers.last()) {
        lines.extend([
            String::new(),
            "In a second terminal:".to_owned(),
            format!("  export SORCHA_ENDPOINTS={}", quoted(endpoints)),
        ]);
        let binary = quoted(binary);
        lines.extend(
            [(first, "submit --text hello"), (last, "tail"), (first, "status"), (first, "peers")]
                .map(|(peer, words)| format!("  {binary} --peer {} {words}", peer.name)),
        );
        let page = dashboard.as_deref().unwrap_or(&first.admin);
        lines
            .extend([String::new(), format!("In a browser: http://{page} (each peer at its ADMIN address)")]);
    }
    lines.extend([
        String::new(),
        format!("To scale, change spec.replicas in {}; saved changes are followed.", manifest.display()),
        "To stop, press Ctrl-C.".to_owned(),
        String::new(),
    ]);
    lines.join("\n") + "\n"
}

/// Maximum number of peers in the table, so that the whole block fits on one screen.
const ROWS_MAX: usize = 24;

fn unlinked(seconds: f64, peers: &[UnlinkedPeer]) -> String {
    let each = |it: &UnlinkedPeer| format!("{} {}. {}", it.peer, it.how, tail(&it.log, &it.lines));
    let each: String = peers.iter().map(each).collect();
    format!("{} not linked after {seconds:.0} s:\n{each}", count(peers.len()))
}

fn tail(log: &Path, lines: &[String]) -> String {
    if lines.is_empty() {
        return format!("Its log {} is empty.\n", log.display());
    }
    format!("Last lines of {}:\n    {}\n", log.display(), lines.join("\n    "))
}

/// `84 ms`, `3.8 s`.
fn pause(ms: u64) -> String {
    if ms < 1000 { format!("{ms} ms") } else { format!("{:.1} s", ms as f64 / 1e3) }
}

fn count(peers: usize) -> String {
    if peers == 1 { "1 peer".to_owned() } else { format!("{peers} peers") }
}

/// At most five names, then a number.
fn some(names: &[String]) -> String {
    let shown = names.iter().take(5).map(String::as_str).collect::<Vec<_>>().join(", ");
    if names.len() > 5 { format!("{shown} and {} more", names.len() - 5) } else { shown }
}

fn quoted(path: &Path) -> String {
    shell_word(&path.display().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::endpoints::Endpoint;

    #[test]
    fn the_ready_block_lists_peers_and_commands() {
        let peer = |ordinal: u16| Endpoint {
            name: format!("quickstart-peers-{ordinal}"),
            pid: Some(7),
            peer: format!("127.0.0.1:{}", 7450 + 20 * ordinal),
            api: format!("127.0.0.1:{}", 7451 + 20 * ordinal),
            admin: format!("127.0.0.1:{}", 7452 + 20 * ordinal),
            directory: "/s".into(),
            leaving: false,
        };
        let ready = Event::Ready {
            network: "quickstart".into(),
            seconds: 1.234,
            endpoints: "/my state/quickstart/endpoints.json".into(),
            binary: "target/release/sorcha-peer".into(),
            manifest: "crds/examples/quickstart.yaml".into(),
            dashboard: Some("127.0.0.1:7462".into()),
            peers: vec![peer(0), peer(1)],
        };
        insta::assert_snapshot!(describe(&ready, None));
    }

    #[test]
    fn a_network_without_peers_shows_how_to_add_some() {
        let ready = Event::Ready {
            network: "quickstart".into(),
            seconds: 0.0,
            endpoints: "/s/quickstart/endpoints.json".into(),
            binary: "sorcha-peer".into(),
            manifest: "quickstart.yaml".into(),
            dashboard: None,
            peers: vec![],
        };
        assert_eq!(
            describe(&ready, None),
            "\nNetwork quickstart has no peers: spec.replicas is 0.\n\n\
             To scale, change spec.replicas in quickstart.yaml; saved changes are followed.\n\
             To stop, press Ctrl-C.\n\n"
        );
    }

    #[test]
    fn pauses_are_written_for_people() {
        assert_eq!(pause(84), "84 ms");
        assert_eq!(pause(3796), "3.8 s");
    }

    #[test]
    fn a_change_names_at_most_five_peers_of_a_kind() {
        let names = |range: std::ops::Range<u32>| range.map(|i| format!("n-{i}")).collect::<Vec<_>>();
        let changing =
            Event::Changing { from: 1, to: 8, added: names(1..8), removed: vec![], restarted: names(0..1) };
        assert_eq!(
            describe(&changing, None),
            "the manifest changed: 1 peer -> 8; starting: n-1, n-2, n-3, n-4, n-5 and 2 more; \
             restarting in turn: n-0\n"
        );
    }
}

//! The lines that `status` prints below the problems. Scripts read them. A line with an empty value is left
//! out, so most helpers here return an empty text when there is nothing to report.

use std::net::SocketAddr;

use sorcha_cli::confirm::{ConfirmArgs, Effect};
use sorcha_cli::{Console, Failure, Format, Tone, escape, text};
use sorcha_proto::v1::status::State;
use sorcha_proto::v1::{
    AcceptLossRequest, BackupFinding, BackupReport, BootstrapAddress, ListMembersRequest, MemberInfo, Reach,
    Status,
};

use crate::client::{Client, PeerConnector};
use crate::count_transactions;
use crate::wait::describe_deliveries;

/// The column at which the values begin.
const NAME_WIDTH: usize = 14;
/// Failing bootstrap addresses that are shown.
const BOOTSTRAP_LINES_MAX: usize = 5;
/// A certificate that expires within this time is shown as a warning. Renewal starts 10 days before expiry,
/// or earlier.
const CERTIFICATE_WARNS_MS: u64 = 7 * 24 * 3600 * 1000;
/// The room on the disk is shown once it is less than this.
const ROOM_SHOWN_BYTES: u64 = 1 << 30;

/// Prints the status that the peer has sent to `client`, without its problems.
pub async fn print_details(
    connector: &impl PeerConnector,
    client: &Client,
    mut status: Status,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    hide_spare_addresses(client, &mut status).await;
    let word = toned(console, tone(&status), &state_word(&status));
    let state = match (status.state(), escape::text(&status.state_reason)) {
        (_, reason) if reason.is_empty() => word,
        (State::Degraded, reason) if !status.removed => {
            format!("{word}: {reason}; {} says why", console.verb(&connector.options(), "peers"))
        }
        (_, reason) => format!("{word}: {reason}"),
    };
    let store = match status.store_fault.as_str() {
        "" if status.room.as_ref().is_some_and(|room| room.measured && room.free_bytes == 0) => {
            toned(console, Tone::Bad, "its disk is full")
        }
        "" => toned(console, Tone::Good, "accepts"),
        fault => toned(console, Tone::Bad, fault),
    };
    let warning_if = |count: u64, text: &str| match count {
        0 => String::new(),
        _ => toned(console, Tone::Warning, text),
    };
    let some =
        |count: u64, which: &str| warning_if(count, &format!("{}, {which}", count_transactions(count)));
    let untrusted = format!("{} of signers that are not trusted here", status.quarantined);
    let banned = format!("{}: {} lists them", status.bans, console.verb(&connector.options(), "bans"));
    let counted = |text: String| if status.restricted { String::new() } else { text };
    let lines = [
        ("name", escape::text(&status.name)),
        ("identity", escape::text(&status.uri)),
        ("duplicate", toned(console, Tone::Bad, &status.duplicate)),
        ("network", escape::text(&status.network)),
        ("site", escape::text(&status.site)),
        ("zone", escape::text(&status.zone)),
        ("state", state),
        ("clock", toned(console, Tone::Bad, &status.clock_fault)),
        ("held back", some(status.held_back, "dated more than 5 minutes ahead of this clock")),
        ("peers linked", format!("{} of {} known", status.peers_linked, status.peers_known)),
        ("away", away(console, &status.away)),
        ("issuers", toned(console, Tone::Warning, &status.issuer_warning)),
        ("grid", grid(&status)),
        ("addresses", escape::text(&status.addresses.join(", "))),
        ("reach", reach(console, &status)),
        ("bootstrap", bootstrap(console, &status)),
        (
            "transactions",
            counted(format!("{}, {} on disk", status.transactions, text::bytes(status.store_bytes))),
        ),
        ("registers", registers(console, &status, &connector.options())),
        ("refused", refused_registers(console, &status)),
        ("kept since", kept_since(&status)),
        ("missed", some(status.removed_while_away, "which retention removed before this peer returned")),
        ("outbox", counted(outbox(console, &status))),
        ("undelivered", toned(console, Tone::Warning, &describe_deliveries(&status))),
        ("quarantine", warning_if(status.quarantined, &untrusted)),
        ("banned", warning_if(status.bans.into(), &banned)),
        ("store", store),
        ("room", room(console, &status)),
        ("compaction", compaction(console, &status)),
        ("disk", disk(console, &status)),
        ("files", toned(console, Tone::Warning, &status.disk_warning)),
        ("backup", backups(console, &status)),
        ("certificate", certificate(console, status.certificate_not_after_unix_ms)),
        ("renewal", toned(console, Tone::Warning, &status.certificate_fault)),
        ("applications", toned(console, Tone::Warning, &status.application_warnings.join("; "))),
        ("configuration", toned(console, Tone::Warning, &status.config_warnings.join("; "))),
        ("up", text::span(status.uptime_ms)),
        ("version", escape::text(&status.version)),
        (
            "not shown",
            if status.restricted { "counts, which need the token of listen.tokenFile" } else { "" }
                .to_owned(),
        ),
    ];
    console.fields(NAME_WIDTH, &lines)
}

/// Drops the failures of bootstrap IP addresses that have never worked, if another address has and the peer
/// is a member of a network without an operator. Its invitation has listed every address of the inviting
/// machine, of which most never work from here.
async fn hide_spare_addresses(client: &Client, status: &mut Status) {
    let is_spare = |at: &BootstrapAddress| {
        at.failures > 0 && at.peer_id.is_empty() && at.address.parse::<SocketAddr>().is_ok()
    };
    let has_better = status.peers_linked > 0 || status.bootstrap.iter().any(has_stopped_working);
    if !has_better || !status.bootstrap.iter().any(is_spare) {
        return;
    }
    // Only such networks have issuers.
    let members = client.answer(client.node().list_members(ListMembersRequest {})).await;
    if members.is_ok_and(|answer| answer.members.iter().any(|member| member.issuer)) {
        status.bootstrap.retain(|at| !is_spare(at));
    }
}

/// Whether a peer was found at this address, and the last dial has failed.
fn has_stopped_working(at: &BootstrapAddress) -> bool {
    !at.peer_id.is_empty() && at.failures > 0 && !at.last_error.is_empty()
}

/// The room for further transactions, if it is short.
fn room(console: &Console<'_>, status: &Status) -> String {
    let Some(room) = status.room.as_ref().filter(|room| room.measured && room.free_bytes < ROOM_SHOWN_BYTES)
    else {
        return String::new();
    };
    let free = text::bytes(room.free_bytes);
    let reserve = text::bytes(room.reserve_bytes);
    let mut parts = vec![format!("{free} for transactions, {reserve} in reserve")];
    if room.key_bytes > 0 {
        parts.push(format!("idempotency keys take {}", text::bytes(room.key_bytes)));
    }
    if room.unfetched_body_bytes > 0 {
        let size = text::bytes(room.unfetched_body_bytes);
        parts.push(toned(
            console,
            Tone::Bad,
            &format!("a transaction of {size} is not fetched: make room for it"),
        ));
    }
    parts.join("; ")
}

/// The bytes that wait for a compaction, and why they wait.
fn compaction(console: &Console<'_>, status: &Status) -> String {
    let Some(room) = &status.room else { return String::new() };
    let bytes = text::bytes(room.reclaimable_bytes);
    match room.compaction_fault.as_str() {
        "" if room.reclaimable_bytes == 0 => String::new(),
        "" => format!("{bytes} wait for their turn: they are freed within the hour, sooner on a full disk"),
        fault => toned(console, Tone::Bad, &format!("{bytes} cannot be freed: {fault}")),
    }
}

/// The backup locations, each with its verdict on further lines.
fn backups(console: &Console<'_>, status: &Status) -> String {
    let mut lines = Vec::new();
    for report in &status.backups {
        lines.push(backup(console, report));
        lines.extend(findings("not whole", &report.problems).map(|line| toned(console, Tone::Bad, &line)));
        lines.extend(findings("warning", &report.warnings).map(|line| toned(console, Tone::Warning, &line)));
    }
    lines.join(&format!("\n{:NAME_WIDTH$}", ""))
}

/// The first finding with its advice, and the number of the others.
fn findings(label: &str, all: &[BackupFinding]) -> Option<String> {
    let (BackupFinding { path, message, advice, .. }, others) = all.split_first()?;
    let count = if others.is_empty() { String::new() } else { format!(" (1 of {})", all.len()) };
    Some(format!("  {label}{count}: {path} {}. {advice}", message.trim_end_matches('.')))
}

/// The age of the last backup, and what needs attention.
fn backup(console: &Console<'_>, report: &BackupReport) -> String {
    let age = match report.completed_unix_ms {
        0 => "none yet".to_owned(),
        completed => format!("{} ago", text::span(text::now_unix_ms().saturating_sub(completed))),
    };
    let mut parts = vec![format!("{age}, to {}", escape::text(&report.location))];
    if !report.fault.is_empty() {
        parts.push(toned(console, Tone::Bad, &report.fault));
    }
    if !report.lacking_registers.is_empty() {
        parts.push(toned(console, Tone::Warning, &format!("lacks {}", report.lacking_registers.join(", "))));
    }
    if let Some(first) = report.locked_objects.first() {
        let locked =
            format!("erased bodies stay in {} locked objects, such as {first}", report.locked_objects.len());
        parts.push(toned(console, Tone::Warning, &locked));
    }
    parts.join("; ")
}

/// The private registers, and those that need attention. Empty if there are none.
fn registers(console: &Console<'_>, status: &Status, options: &str) -> String {
    let counts = status.registers.unwrap_or_default();
    let conditions = [
        (counts.single_holder, "with this peer as the single holder"),
        (counts.unlinked, "with no member linked"),
        (counts.removed, "from which this peer was removed"),
        (counts.conflicts, "with a name conflict"),
        (counts.incomplete, "incomplete"),
        (counts.not_shared, "not shared with a member"),
        (counts.to_recover, "without an owner or claimed (see `sorcha-peer register show`)"),
    ];
    let conditions: Vec<String> = conditions
        .iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, what)| format!("{count} {what}"))
        .collect();
    match (counts.held, conditions.is_empty()) {
        (0, true) => String::new(),
        (held, true) => format!("{held} private"),
        (held, false) => {
            let conditions = toned(console, Tone::Warning, &conditions.join(", "));
            format!("{held} private; {conditions}: {} says which", console.verb(options, "register list"))
        }
    }
}

/// The private registers whose declarations the peer refuses, one per line.
fn refused_registers(console: &Console<'_>, status: &Status) -> String {
    let line = |refusal: &String| toned(console, Tone::Bad, &format!("private register {refusal}"));
    status.refused_registers.iter().map(line).collect::<Vec<_>>().join(&format!("\n{:NAME_WIDTH$}", ""))
}

/// The members that are away, each with the time since when. Only networks without an operator report them.
fn away(console: &Console<'_>, away: &[MemberInfo]) -> String {
    let line = |member: &MemberInfo| format!("{} since {}", member.name, text::second(member.since_unix_ms));
    toned(console, Tone::Warning, &away.iter().map(line).collect::<Vec<_>>().join(", "))
}

/// The text in its colour, escaped. An empty text stays empty.
fn toned(console: &Console<'_>, tone: Tone, text: &str) -> String {
    if text.is_empty() { String::new() } else { console.tone(tone, &escape::text(text)) }
}

/// The peer's place in the grid.
fn grid(status: &Status) -> String {
    let is_unreachable = status.reach.as_ref().is_some_and(|reach| reach.state == "unreachable");
    let detour = if is_unreachable { " or via other peers" } else { "" };
    match (status.sites, status.rows) {
        (0 | 1, 0 | 1) => format!("one row: all peers get each transaction directly{detour}"),
        (0 | 1, rows) => format!("row {} of {rows}", status.row),
        (sites, 0 | 1) => format!("one row in this site, one of {sites} sites"),
        (sites, rows) => format!("row {} of {rows} in this site, one of {sites} sites", status.row),
    }
}

/// How to make an unreachable peer reachable.
fn reach_advice(reach: &Reach) -> String {
    let has_asked_router = !reach.mapped.is_empty() || !reach.mapping_fault.is_empty();
    let mapping = if has_asked_router { "" } else { ", or turn on nat.portMapping and restart the peer" };
    format!(
        "To let others in, forward the peer port (TCP){mapping}. Reading the status has the port tested again, so look once more \
         after a few seconds"
    )
}

/// Whether other peers can dial this one, and what to do if not. Empty if the address is configured.
fn reach(console: &Console<'_>, status: &Status) -> String {
    let Some(reach) = &status.reach else { return String::new() };
    let nat: Vec<&str> = reach.outside.iter().map(|outside| outside.nat.as_str()).collect();
    let nat = if nat.is_empty() { String::new() } else { format!("; NAT: {}", nat.join(", ")) };
    match reach.state.as_str() {
        "reachable" => {
            let peers = reach.addresses.iter().filter(|it| it.told).map(|it| it.came_through.len()).max();
            let peers = match peers {
                Some(1) | None => "a peer has".to_owned(),
                Some(more) => format!("{more} peers have"),
            };
            toned(console, Tone::Good, &format!("{peers} dialled this one{nat}"))
        }
        "unreachable" => {
            let error = reach.addresses.iter().map(|it| it.last_error.as_str()).find(|it| !it.is_empty());
            let error = error.unwrap_or("no peer can dial this one");
            let message = format!("only by the links that it dials: {error}{nat}. {}", reach_advice(reach));
            toned(console, Tone::Warning, &message)
        }
        "unknown" if status.peers_linked == 0 && !status.bootstrap.is_empty() => {
            let message = "no other peer was found: a network needs at least one peer that others can dial";
            toned(console, Tone::Warning, message)
        }
        "unknown" => format!("not tested yet{}", escape::text(&nat)),
        _ => String::new(),
    }
}

/// The errors of bootstrap addresses where no peer was found, one per line. A peer without links first shows
/// those of the addresses that have worked before.
fn bootstrap(console: &Console<'_>, status: &Status) -> String {
    let unmet = status.bootstrap.iter().filter(|at| at.peer_id.is_empty() && at.failures > 0);
    let lost = status.bootstrap.iter().filter(|at| status.peers_linked == 0 && has_stopped_working(at));
    let failing = lost.chain(unmet);
    let tone = if status.peers_linked == 0 { Tone::Bad } else { Tone::Warning };
    let line = |at: &BootstrapAddress| {
        let times =
            if at.failures == 1 { "once".to_owned() } else { format!("{} times in a row", at.failures) };
        toned(console, tone, &format!("{} ({times})", at.last_error))
    };
    let mut lines: Vec<String> = failing.clone().take(BOOTSTRAP_LINES_MAX).map(line).collect();
    if let Some(more) = failing.count().checked_sub(BOOTSTRAP_LINES_MAX).filter(|more| *more > 0) {
        lines.push(format!("{more} more: -o json shows all"));
    }
    lines.join(&format!("\n{:NAME_WIDTH$}", ""))
}

/// Transactions that were damaged on disk, and whether other peers have replaced them.
fn disk(console: &Console<'_>, status: &Status) -> String {
    // What is missing may have been damaged before this start.
    let damaged = status.damaged.max(status.damaged_missing).max(status.damage_uncounted.into());
    let found = count_transactions(damaged);
    let (tone, state) = match (damaged, status.damaged_missing) {
        (0, _) => return String::new(),
        _ if status.damage_uncounted => (
            Tone::Bad,
            ", and an unknown number may be lost: other peers send what they hold; check the disk".to_owned(),
        ),
        (_, 0) => (Tone::Warning, ", none is known to be missing: check the disk".to_owned()),
        (_, missing) => (Tone::Bad, format!(", {missing} not yet restored from other peers")),
    };
    let is_open = status.damage_uncounted || status.damaged_missing > 0;
    let advice = if is_open { "; `sorcha-peer store accept-loss` gives up what does not return" } else { "" };
    toned(console, tone, &format!("{found} damaged{state}{advice}"))
}

/// `store accept-loss`.
pub async fn accept_loss(
    connector: &impl PeerConnector,
    confirm: ConfirmArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let client = connector.connect().await?;
    let effect = client.full_status().await.map(|status| {
        let unknown = if status.damage_uncounted { ", and a loss of unknown size" } else { "" };
        Effect::new(format!(
            "stop reporting {} as missing{unknown}",
            count_transactions(status.damaged_missing)
        ))
    });
    if confirm.confirm_if_known(console, effect)?.is_dry_run() {
        return Ok(());
    }
    let accepted = client.answer(client.node().accept_loss(AcceptLossRequest {})).await?;
    if connector.output() != Format::Table {
        return console.value(connector.output(), &accepted);
    }
    let lost = match (accepted.transactions, accepted.uncounted) {
        (0, false) => return Ok(writeln!(console.out, "no transaction is missing")?),
        (0, true) => "an unknown number of transactions".to_owned(),
        (count, true) => format!("at least {}", count_transactions(count)),
        (count, false) => count_transactions(count),
    };
    Ok(writeln!(console.out, "accepted the loss of {lost}")?)
}

/// The publication time of the oldest transaction, if retention has removed older ones.
fn kept_since(status: &Status) -> String {
    let text = text::second;
    match (status.oldest_unix_ms, status.floor_unix_ms) {
        (_, 0) => String::new(),
        (0, floor) => format!("{}; retention removed all transactions", text(floor)),
        (oldest, _) => format!("{}; retention removed what was older", text(oldest)),
    }
}

fn outbox(console: &Console<'_>, status: &Status) -> String {
    let behind = if status.caught_up { "" } else { ", not caught up yet" };
    match status.outbox {
        0 => format!("empty{behind}"),
        waiting => console.tone(Tone::Warning, &format!("{waiting} held by no other peer{behind}")),
    }
}

/// The state for people. To programs, a peer that was removed from its network is `offline`.
pub(crate) fn state_word(status: &Status) -> String {
    if status.removed { "removed".to_owned() } else { status.state().word() }
}

/// The colour of a state.
pub(crate) fn tone(status: &Status) -> Tone {
    match (status.state(), status.removed) {
        (State::Online, false) => Tone::Good,
        (State::Offline, _) | (_, true) => Tone::Bad,
        _ => Tone::Warning,
    }
}

fn certificate(console: &Console<'_>, not_after_ms: u64) -> String {
    if not_after_ms == 0 {
        return console.tone(Tone::Bad, "none");
    }
    let text = format!("until {}", text::second(not_after_ms));
    match not_after_ms.checked_sub(text::now_unix_ms()) {
        None => console.tone(Tone::Bad, &format!("{text}: expired")),
        Some(left) if left < CERTIFICATE_WARNS_MS => console.tone(Tone::Warning, &text),
        Some(_) => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_mapping_is_advised_only_if_the_router_was_not_asked() {
        assert!(reach_advice(&Reach::default()).contains("nat.portMapping and restart the peer"));
        for reach in [
            Reach { mapped: "10.0.0.2:7450".to_owned(), ..Reach::default() },
            Reach { mapping_fault: "no answer".to_owned(), ..Reach::default() },
        ] {
            assert!(!reach_advice(&reach).contains("restart"));
        }
    }

    #[test]
    fn a_peer_without_links_first_shows_the_address_that_has_worked() {
        let failed = |peer_id: &'static [u8], error: &str| BootstrapAddress {
            peer_id: peer_id.into(),
            failures: 1,
            last_error: error.to_owned(),
            ..BootstrapAddress::default()
        };
        let addresses = vec![failed(b"", "timed out"), failed(b"office", "refused")];
        let mut out = Vec::new();
        let mut err = Vec::new();
        let console = Console::plain("test", &mut out, &mut err);
        let offline = Status { bootstrap: addresses, ..Status::default() };
        assert!(bootstrap(&console, &offline).starts_with("refused (once)\n"));
        assert_eq!(bootstrap(&console, &Status { peers_linked: 1, ..offline }), "timed out (once)");
    }

    #[test]
    fn an_unreachable_peer_does_not_promise_direct_delivery() {
        for (state, end) in [("reachable", "directly"), ("unreachable", "directly or via other peers")] {
            let reach = Some(Reach { state: state.to_owned(), ..Reach::default() });
            assert!(grid(&Status { reach, ..Status::default() }).ends_with(end), "{state}");
        }
    }
}

//! The command `members`: lists the peers that belong to the network, which of them are away, which are
//! issuers, and what each reports of itself.

use sorcha_cli::{Cell, Console, Failure, Format, Tone, escape, text};
use sorcha_proto::v1::{ListMembersRequest, MemberInfo};
use sorcha_text::peer_name;

use crate::client::PeerConnector;
use crate::print_list;

/// `members`.
pub async fn members(connector: &impl PeerConnector, console: &mut Console<'_>) -> Result<(), Failure> {
    let client = connector.connect().await?;
    let answer = client.answer(client.node().list_members(ListMembersRequest {})).await?;
    let own = client.own_uri().await?;
    // This peer's own lag is measured against the reports of the others.
    let is_compared = answer.members.iter().any(|member| member.reported && member.uri != own)
        || answer.members.iter().all(|member| member.uri == own || member.state == "removed");
    let row = |member: &MemberInfo| {
        let time = |unix_ms| Cell::new(if unix_ms == 0 { String::new() } else { text::second(unix_ms) });
        let behind = if member.partial && member.behind == 0 {
            "partial".to_owned()
        } else if (member.reported && is_compared) || member.behind > 0 {
            member.behind.to_string()
        } else {
            String::new()
        };
        vec![
            Cell::new(if member.uri.is_empty() {
                member.name.as_str()
            } else {
                peer_name(&member.uri, &own)
            }),
            state_cell(member),
            time(member.since_unix_ms),
            Cell::new(&member.version),
            Cell::new(behind),
            Cell::new(
                member.undelivered.filter(|_| member.reported).map_or_default(|count| count.to_string()),
            ),
            Cell::new(if member.disk_size_bytes == 0 {
                String::new()
            } else {
                text::bytes(member.disk_free_bytes)
            }),
            Cell::new(if member.issuer { "yes" } else { "" }),
            time(member.certificate_not_after_unix_ms),
            problem_cell(member),
        ]
    };
    let head = [
        "NAME",
        "STATE",
        "SINCE",
        "VERSION",
        "BEHIND",
        "UNDELIVERED",
        "DISK FREE",
        "ISSUER",
        "CERTIFICATE UNTIL",
        "PROBLEM",
    ];
    print_list(console, connector.output(), &answer, &answer.members, "there is no member", &head, row)?;
    if connector.output() == Format::Table && !answer.warning.is_empty() {
        writeln!(console.err, "{}", console.tone(Tone::Warning, &escape::text(&answer.warning)))?;
    }
    if connector.output() == Format::Table && answer.members.iter().any(|member| !member.problem.is_empty()) {
        writeln!(
            console.err,
            "For the details of a problem and its next step, run `status` on that member."
        )?;
    }
    Ok(())
}

fn state_cell(member: &MemberInfo) -> Cell {
    match member.state.as_str() {
        state if member.draining => Cell::toned(format!("{state}, draining"), Tone::Warning),
        state @ "connected" => Cell::toned(state, Tone::Good),
        state @ "away" => Cell::toned(state, Tone::Warning),
        state => Cell::toned(state, Tone::Dim),
    }
}

/// What the member has reported. An empty cell would claim that a silent member has no problem.
fn problem_cell(member: &MemberInfo) -> Cell {
    let mut unmuted = member.problems.iter().filter(|problem| !problem.muted);
    if member.problem.is_empty() && !member.reported && member.state != "removed" {
        return match unmuted.next() {
            Some(last) => Cell::toned(format!("unknown, was {}", last.code), Tone::Warning),
            None => Cell::toned("unknown", Tone::Dim),
        };
    }
    match unmuted.skip(1).count() {
        0 => Cell::toned(&member.problem, Tone::Bad),
        more => Cell::toned(format!("{} (and {more} more)", member.problem), Tone::Bad),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_draining_member_and_a_silent_one_do_not_look_healthy() {
        let silent = MemberInfo { state: "connected".to_owned(), ..MemberInfo::default() };
        let draining = MemberInfo { reported: true, draining: true, ..silent.clone() };
        let mut out = Vec::new();
        let mut err = Vec::new();
        let rows =
            [silent, draining].into_iter().map(|member| vec![state_cell(&member), problem_cell(&member)]);
        Console::plain("test", &mut out, &mut err).table(&["STATE", "PROBLEM"], rows).expect("written");
        let text = String::from_utf8_lossy(&out);
        assert_eq!(
            text.split_whitespace().skip(2).collect::<Vec<_>>(),
            ["connected", "unknown", "connected,", "draining"]
        );
    }
}

//! The command `members`: lists the peers that belong to the network, which of them are away, how far each is behind, and which are issuers
//! (peers that issue certificates in a network without an operator).

use sorcha_cli::text;
use sorcha_cli::{Cell, Console, Failure, Format, Tone};
use sorcha_proto::v1::{ListMembersRequest, MemberInfo};

use crate::client::Ask;
use crate::print_list;

/// `members`.
pub async fn members(ask: &impl Ask, console: &mut Console<'_>) -> Result<(), Failure> {
    let client = ask.connect().await?;
    let answer = client.answer(client.node().list_members(ListMembersRequest {})).await?;
    let row = |member: &MemberInfo| {
        let tone = match member.state.as_str() {
            "connected" => Tone::Good,
            "away" => Tone::Warning,
            _ => Tone::Dim,
        };
        let time = |unix_ms| Cell::new(if unix_ms == 0 { String::new() } else { text::second(unix_ms) });
        let behind = if member.partial {
            "partial".to_owned()
        } else if member.reported || member.behind > 0 {
            member.behind.to_string()
        } else {
            String::new()
        };
        vec![
            Cell::new(&member.name),
            Cell::toned(&member.state, tone),
            time(member.since_unix_ms),
            Cell::new(behind),
            Cell::new(if member.issuer { "yes" } else { "" }),
            time(member.certificate_not_after_unix_ms),
            Cell::toned(&member.problem, Tone::Bad),
        ]
    };
    let head = ["NAME", "STATE", "SINCE", "BEHIND", "ISSUER", "CERTIFICATE UNTIL", "PROBLEM"];
    print_list(console, ask.output(), &answer, &answer.members, "there is no member", &head, row)?;
    if ask.output() == Format::Table && !answer.warning.is_empty() {
        writeln!(console.err, "{}", console.tone(Tone::Warning, &answer.warning))?;
    }
    Ok(())
}

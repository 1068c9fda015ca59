//! The first step of a restore in a network that `init` created: gives the peer the backed-up roster.
//!
//! The peer may run on an old copy of its files. The roster brings the roots that verify later transactions,
//! and shuts out the machines that were removed since, before they can read anything that is restored.

use bytes::Bytes;
use sorcha_cli::{Failure, escape};
use sorcha_client::Client;
use sorcha_proto::v1::{BackupRecords, DescribeSourceRequest};
use sorcha_roster::Roster;

use crate::calls::answer;

const PEER_WITHOUT_ROSTER: &str = "The members in the backup are not restored, because the peer is not in a \
    network that `init` created. The peer may accept machines that were removed.";
const BACKUP_WITHOUT_ROSTER: &str = "The backup has no list of this network's members, so it cannot tell which machines were added or \
    removed. Check `sorcha-peer members`, and remove every machine that must stay out.";

/// The result of [`restore_members`].
#[derive(Debug, Default)]
pub(crate) struct MembersOutcome {
    /// Whether the peer is in a network that `init` created.
    pub(crate) has_roster: bool,
    /// What the administrator should know, as sentences.
    pub(crate) notes: Vec<String>,
}

/// Merges the encoded rosters of the peer's network into the peer's own. Returns once the peer applies their
/// roots and removals.
pub(crate) async fn restore_members(client: &Client, rosters: &[Bytes]) -> Result<MembersOutcome, Failure> {
    let Some(before) = read_roster(client).await? else {
        let notes = if rosters.is_empty() { Vec::new() } else { vec![PEER_WITHOUT_ROSTER.to_owned()] };
        return Ok(MembersOutcome { has_roster: false, notes });
    };
    let mut after = before.clone();
    let mut notes = Vec::new();
    let mut has_merged = false;
    for result in after.merge_backups(rosters) {
        match result {
            Ok(()) => has_merged = true,
            Err(error) => notes.push(format!("A list of members in the backup is ignored, because {error}.")),
        }
    }
    if has_merged {
        let records = BackupRecords { roster: after.to_bytes().into(), ..BackupRecords::default() };
        answer(client, client.backup().restore_records(records)).await?;
        notes.extend(describe_changes(&before, &after));
    } else {
        notes.push(BACKUP_WITHOUT_ROSTER.to_owned());
    }
    Ok(MembersOutcome { has_roster: true, notes })
}

async fn read_roster(client: &Client) -> Result<Option<Roster>, Failure> {
    let request = DescribeSourceRequest { with_roster: true, ..DescribeSourceRequest::default() };
    let encoded = answer(client, client.backup().describe(request)).await?.roster;
    (!encoded.is_empty()).then(|| Roster::from_bytes(&encoded)).transpose().map_err(Failure::failed)
}

/// A sentence for each member that the backup adds, replaces or removes.
fn describe_changes(before: &Roster, after: &Roster) -> Vec<String> {
    let changed = after.members().filter(|member| member.key.as_ref() != before.key_of(&member.name));
    let sentences = changed.map(|member| {
        let event = if member.key.is_some() { "joined" } else { "was removed" };
        format!("The backup shows that {} {event} at {:.0}.", escape::text(&member.name), member.since)
    });
    sentences.collect()
}

//! Tells a backup writer about the peers that are away. Their latest transactions are in no backup of this
//! peer, although it has links.
//!
//! A peer cannot tell a partition from machines that are off. It takes itself for cut off unless it reaches
//! the majority of its network.

use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_node::partners::Partners;
use sorcha_peer_node::registers::summarize_names;
use sorcha_peer_system::clock::wall_now;
use sorcha_problems::Code;
use sorcha_proto::v1::BackupSource;
use sorcha_text::peer_name;

use crate::error::ApiError;
use crate::mutes::Mute;
use crate::problems::{Attendance, take_attendance};

/// Adds the absent peers to what `source` says about being behind. An absence that an administrator has muted
/// is expected, and ignored.
pub(crate) async fn note_absences(
    node: &NodeHandle,
    partners: &Partners,
    source: &mut BackupSource,
) -> Result<(), ApiError> {
    let mut attendance = take_attendance(node, partners).await?;
    let mutes: Vec<Mute> = node.problems().shared_mutes().into_iter().map(Mute::from).collect();
    attendance.away.retain(|uri, _| {
        !mutes.iter().any(|mute| mute.covers(Code::PeerAway.as_str(), peer_name(uri, &source.uri)))
    });
    apply_attendance(&attendance, wall_now().as_unix_ms(), source);
    Ok(())
}

fn apply_attendance(attendance: &Attendance, now_unix_ms: u64, source: &mut BackupSource) {
    let Some(names) = summarize_names(attendance.away.keys().map(|uri| peer_name(uri, &source.uri))) else {
        return;
    };
    if source.behind_reason.is_empty() {
        source.behind_reason = format!("the peer cannot reach {names}");
    }
    // Half of the network was away once the peer at this index had gone. An unknown time sorts first.
    let tipping_index = (attendance.present + attendance.away.len()).div_ceil(2) - 1;
    let mut departures: Vec<u64> = attendance.away.values().copied().collect();
    departures.sort_unstable();
    if let Some(&since_unix_ms) = departures.get(tipping_index) {
        let cut_off_ms =
            if since_unix_ms == 0 { u64::MAX } else { now_unix_ms.saturating_sub(since_unix_ms).max(1) };
        source.behind_for_ms = source.behind_for_ms.max(Some(cut_off_ms));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn describe(present: usize, away_since: &[u64]) -> BackupSource {
        let away =
            away_since.iter().map(|since| (format!("spiffe://a.test/net/gone-{since}"), *since)).collect();
        let uri = "spiffe://a.test/net/own".to_owned();
        let mut source = BackupSource { uri, behind_for_ms: Some(0), ..BackupSource::default() };
        apply_attendance(&Attendance { present, away }, 1_000, &mut source);
        source
    }

    #[test]
    fn a_group_is_behind_since_it_lost_the_majority() {
        assert_eq!(describe(2, &[]).behind_reason, "");
        let majority = describe(2, &[100]);
        assert_eq!(
            (majority.behind_for_ms, majority.behind_reason.as_str()),
            (Some(0), "the peer cannot reach gone-100")
        );
        assert_eq!(describe(2, &[900, 100]).behind_for_ms, Some(100));
        assert_eq!(describe(2, &[900, 100, 800, 700]).behind_for_ms, Some(200));
        assert_eq!(describe(1, &[0]).behind_for_ms, Some(u64::MAX));
    }
}

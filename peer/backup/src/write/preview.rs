//! The question before `backup write` deletes with a doubtful retention, and its `--dry-run`.

use std::time::Duration;

use sorcha_cli::confirm::{ConfirmArgs, Decision, Effect, can_ask};
use sorcha_cli::{Console, Failure, text};
use sorcha_client::Client;
use sorcha_proto::v1::{BackupExpiry, DescribeSourceRequest};
use sorcha_text::retention_warning;

use super::expire::HeldPositions;
use crate::calls::Peer as _;
use crate::location::Address;
use crate::options::LocationArgs;
use crate::verdict::Evidence;

/// Shows what a writer with this retention deletes, and asks if the retention is doubtful. It reads the
/// backup only for a user who sees the result.
pub(crate) async fn confirm_writing(
    confirm: ConfirmArgs,
    location: &LocationArgs,
    retention: Option<Duration>,
    connect: impl Future<Output = Result<Client, Failure>>,
    console: &mut Console<'_>,
) -> Result<Decision, Failure> {
    let address = &location.address;
    if let Some(machine) = address.remote_machine().filter(|machine| !machine.contains('@')) {
        console.warn(&format!(
            "{address} is a directory on this machine, not on {machine}: write ./{address} if you mean that"
        ));
    }
    let is_doubtful =
        retention.is_some_and(|period| retention_warning(&format!("{}s", period.as_secs())).is_some());
    let is_shown = confirm.dry_run || is_doubtful && can_ask(console);
    if !is_shown {
        return Ok(Decision::Proceed);
    }
    let Some(period) = retention.map(|period| text::span(period.as_millis() as u64)) else {
        return confirm
            .confirm(console, &Effect::new(format!("back up to {address}, and delete no transaction")));
    };
    let count = match Box::pin(count_expiring(location, connect)).await {
        Ok(count) => count,
        Err(failure) if confirm.dry_run => return Err(failure),
        // The writer reports the cause, and with `--follow` it waits for the peer or the location.
        Err(_) => return Ok(Decision::Unconfirmed),
    };
    let effect = Effect::new(format!(
        "back up to {address}, and delete up to {count} transactions there after {period}"
    ));
    let doubt = (is_doubtful && count > 0)
        .then(|| "the backup may have the last copy of these transactions".to_owned());
    confirm.confirm(console, &effect.with_doubts(doubt))
}

/// The backed-up transactions that the peer has removed, and all those in the series of other stores.
async fn count_expiring(
    location: &LocationArgs,
    connect: impl Future<Output = Result<Client, Failure>>,
) -> Result<u64, Failure> {
    if matches!(&location.address, Address::Directory(path) if !path.exists()) {
        return Ok(0);
    }
    let peer = connect.await?;
    let mut count = 0;
    for loaded in Evidence::read(&location.open_read_only()?).await?.series {
        let series = &loaded.series;
        let position = series.last_position();
        let request = DescribeSourceRequest { position, with_held: true, ..DescribeSourceRequest::default() };
        let source = peer.describe_source(request).await?;
        if source.knows_position {
            let held = HeldPositions::decode(&BackupExpiry {
                written_unix_ms: 0,
                head: source.head,
                held: source.held,
            })?;
            let removed: u64 = series.packs.iter().map(|pack| held.count_removed(pack)).sum();
            count += removed.min(series.count_transactions());
        } else {
            count += series.count_transactions();
        }
    }
    Ok(count)
}

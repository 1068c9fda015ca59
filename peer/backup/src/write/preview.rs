//! `backup write --dry-run`.

use std::time::Duration;

use sorcha_cli::confirm::{ConfirmArgs, Effect};
use sorcha_cli::{Console, Failure, text};
use sorcha_client::Client;
use sorcha_proto::v1::DescribeSourceRequest;

use super::expire::HeldPositions;
use crate::calls::Peer as _;
use crate::location::Address;
use crate::options::LocationArgs;
use crate::verdict::Evidence;

/// Shows what a writer with this retention would delete.
pub(crate) async fn preview_writing(
    confirm: ConfirmArgs,
    location: &LocationArgs,
    retention: Option<Duration>,
    connect: impl Future<Output = Result<Client, Failure>>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let deletion = match retention.map(|period| text::span(period.as_millis() as u64)) {
        Some(period) => {
            let count = Box::pin(count_expiring(location, connect)).await?;
            format!("up to {count} transactions there after {period}")
        }
        None => "no transaction".to_owned(),
    };
    let effect = Effect::new(format!("back up to {}, and delete {deletion}", location.address));
    confirm.confirm(console, &effect).map(drop)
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
            let removed = HeldPositions::decode(source.head, &source.held)?.count_removed_from(series);
            count += removed.min(series.count_transactions());
        } else {
            count += series.count_transactions();
        }
    }
    Ok(count)
}

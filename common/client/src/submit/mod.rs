//! The command `submit`: publishes one body, or one transaction for each line of a file.

mod args;
mod call;
mod input;
mod many;
mod precheck;
mod readers;
mod records;
mod second_copy;
mod single;
mod upload;

use sorcha_cli::{Console, Failure};

pub use self::args::{AckLevel, SubmitArgs};
use crate::client::PeerConnector;

/// `submit`.
pub async fn submit(
    connector: &impl PeerConnector,
    args: &SubmitArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if args.each_line || args.import {
        Box::pin(many::submit_lines(connector, args, console)).await
    } else {
        Box::pin(single::submit_one(connector, args, console)).await
    }
}

//! `status --all`: the status of all peers of a local network.

use sorcha_cli::{Console, Failure, Format};
use sorcha_client::several;

use super::options::GlobalOptions;

pub(super) async fn of_all(options: &GlobalOptions, console: &mut Console<'_>) -> Result<(), Failure> {
    let peers = options.for_each_peer()?.into_iter().map(|(name, options)| (name, None, options)).collect();
    let answers = several::ask_all(peers).await;
    match options.output {
        Format::Table => several::table(console, &answers),
        format => console.value(format, &answers),
    }
}

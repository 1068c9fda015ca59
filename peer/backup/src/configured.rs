//! The backup that the settings `backup.*` ask for. The peer runs the writer of `backup write --follow` in
//! its own process.

use std::path::PathBuf;

use sorcha_cli::{Console, Failure};
use sorcha_client::client::TIMEOUT_DEFAULT;
use sorcha_client::{Client, PeerConnector};
use sorcha_proto::v1::BackupReport;
use sorcha_settings::{BackupSection, NONE};
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::transport::Endpoint;

use crate::calls::open_channel;
use crate::encryption::Keys;
use crate::follow::{REPORT_INTERVAL, follow_configured};
use crate::location::{Address, Location};
use crate::options::{DeletionArgs, LocationArgs};
use crate::progress;

/// The settings of a backup, with a valid location.
#[derive(Debug)]
pub struct ConfiguredBackup {
    location: LocationArgs,
}

impl ConfiguredBackup {
    /// Returns `None` if `backup.to` is not set, and fails if it is no location. Reads no file.
    pub fn parse(settings: &BackupSection) -> Result<Option<Self>, Failure> {
        let Some(to) = &settings.to else { return Ok(None) };
        let address: Address =
            to.parse().map_err(|advice| Failure::Usage(format!("backup.to is no location: {advice}")))?;
        address.check_not_remote().map_err(|refusal| Failure::Usage(format!("backup.to: {refusal}")))?;
        // The commands in the status must work from any directory.
        let address = address.to_absolute();
        let credentials = settings.credentials.clone();
        let key_file = settings.key_file.clone().or_else(|| settings.is_key_waived.then(|| NONE.into()));
        let location = LocationArgs { address, credentials, key_file };
        Ok(Some(Self { location }))
    }

    /// The absolute path of the location; `None` for a bucket.
    pub fn directory(&self) -> Option<PathBuf> {
        match &self.location.address {
            Address::Directory(path) => Some(path.clone()),
            Address::Bucket { .. } => None,
        }
    }

    /// Reads the key file as a run does.
    pub fn check_keys(&self) -> Result<(), Failure> {
        self.location.key_path().map(Keys::read).transpose().map(drop)
    }

    /// Reads the credentials as a run does. Sends no request.
    pub fn check_credentials(&self) -> Result<(), Failure> {
        Location::open(&self.location.address, self.location.credentials.as_deref()).map(drop)
    }
}

/// Writes the backup until the future is dropped, or the console is closed. Every other failure is reported
/// to the peer.
///
/// It needs a thread of its own, because it blocks while it reads keys and credentials.
pub async fn write_configured(
    peer: &impl PeerConnector,
    settings: &BackupSection,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    progress::hide_on_this_thread();
    let fault = match ConfiguredBackup::parse(settings) {
        Ok(None) => return Ok(()),
        Ok(Some(ConfiguredBackup { location })) => {
            let deletion =
                DeletionArgs { retention: settings.retention, erasure_delay: settings.erasure_delay };
            return Box::pin(follow_configured(peer, location, settings.every, deletion, console)).await;
        }
        Err(failure) => failure.to_string(),
    };
    writeln!(console.err, "{}: {fault}", console.program)?;
    // Other peers see the location in a report, and an invalid one may contain a password.
    let location = "backup.to".to_owned();
    let report = BackupReport {
        location,
        every_ms: settings.every.as_millis() as u64,
        fault,
        ..BackupReport::default()
    };
    loop {
        if let Ok(client) = peer.connect().await {
            let _lost = client.answer_within(client.timeout(), client.backup().report(report.clone())).await;
        }
        tokio::time::sleep(REPORT_INTERVAL).await;
    }
}

/// A client for the service `Backup` at the other end of a stream.
pub async fn connect_over(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> Result<Client, Failure> {
    let channel = open_channel(Endpoint::from_static("http://peer"), stream)
        .await
        .map_err(|error| Failure::Unreachable(format!("the peer does not answer its writer: {error}")))?;
    Ok(Client::over(channel, "this machine".to_owned(), TIMEOUT_DEFAULT))
}

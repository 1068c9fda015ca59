//! `preflight`: checks whether a peer will run on this machine. Starts nothing and leaves no files.

use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use rustix::process::{Resource, getrlimit};
use rustls::ClientConfig;
use sorcha_cli::checks::Checks;
use sorcha_cli::{Console, Failure, progress, text};
use sorcha_config::{ApiAddress, Config, LoadedConfig, Mode};
use sorcha_peer_api::{application_port, listen};
use sorcha_peer_core::types::bounds::CLOCK_OFFSET_MS_MAX;
use sorcha_peer_identity::tls::Credentials;
use sorcha_peer_net::transport::probe;
use sorcha_peer_store::{DiskSpace, estimate_import_bytes};
use sorcha_settings::TLS_DIRECTORY_DEFAULT;

use super::config_file::{self, FILE_DEFAULT};
use super::options::GlobalOptions;
use super::{cert, config_backup, referenced_files};

/// Warns if the certificate expires sooner; peers renew theirs 10 days before.
const CERTIFICATE_TIME_MIN: jiff::SignedDuration = jiff::SignedDuration::from_hours(10 * 24);
/// Warns if less space is free (guess: a day with 10 transactions of 1 KB a second).
const FREE_BYTES_MIN: u64 = 1 << 30;
/// Timed syncs, of which the median counts.
const SYNC_SAMPLES: usize = 9;
/// Warns if a sync takes longer (guess: ten times as long as on a common SSD).
const SYNC_MAX: Duration = Duration::from_millis(20);
/// The clock offset from other peers above which a running peer reports a fault, in seconds.
const CLOCK_OFFSET_S_MAX: i64 = (CLOCK_OFFSET_MS_MAX / 1000) as i64;
/// File descriptors for everything but links: connections to both APIs, store, certificates.
const OTHER_DESCRIPTORS: u64 = 2 * listen::CONNECTIONS_MAX as u64 + 64;

#[derive(Debug, Clone, Args)]
pub(super) struct PreflightArgs {
    /// Configuration file of the peer. For a peer in local mode, use --peer instead
    #[arg(default_value = FILE_DEFAULT)]
    pub(super) file: PathBuf,
    /// Name of the peer. Overrides `name` in the configuration file
    #[arg(long, value_name = "NAME")]
    pub(super) name: Option<String>,
}

impl PreflightArgs {
    /// Whether `--peer` selects the configuration, because no file is given.
    pub(super) fn reads_local_peer(&self, options: &GlobalOptions) -> bool {
        options.peer.is_some() && self.file == Path::new(FILE_DEFAULT)
    }
}

pub(super) async fn preflight(
    options: &GlobalOptions,
    args: &PreflightArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let file = if args.reads_local_peer(options) {
        options.local_peer()?.directory.join("peer.yaml")
    } else {
        args.file.clone()
    };
    let mut checks = Checks::default();
    match config_file::load(&file, args.name.as_deref(), Mode::Strict) {
        Err(failure) => {
            for line in failure.to_string().lines() {
                checks.fail("configuration", line);
            }
        }
        Ok(LoadedConfig { config, warnings, .. }) => {
            let shown = file.display();
            checks.ok("configuration", format!("{shown} is valid, for {}", config.uri()));
            for warning in &warnings {
                checks.warn("configuration", format!("{shown}: {warning}"));
            }
            let mut findings = referenced_files::check(&config, &file);
            // `config check` prints the drop-in.
            config_backup::check(&config, &mut findings);
            let referenced_files::Findings { faults, missing } = findings;
            for fault in faults {
                checks.fail("files", fault);
            }
            for file in missing {
                checks.warn("files", file);
            }
            let credentials = certificate(&config, &mut checks);
            ports(&config, &mut checks).await;
            state_directory(&config, &mut checks);
            descriptors(&config, &mut checks);
            if let Some(credentials) = credentials {
                let connecting = bootstrap_peers(&config, &credentials.client, &mut checks);
                Box::pin(progress::shown("connecting to other peers", connecting)).await;
            }
        }
    }
    checks.end(options.output, console)
}

/// The certificate with its key, if a peer could use them now.
fn certificate(config: &Config, checks: &mut Checks) -> Option<Credentials> {
    let found = match cert::check_certificate(config) {
        Ok(found) => found,
        Err(failure) => {
            checks.fail("certificate", failure.to_string());
            return None;
        }
    };
    let until = format!("{:.0}", found.not_after);
    if found.not_after.duration_since(jiff::Timestamp::now()) < CERTIFICATE_TIME_MIN {
        checks.warn(
            "certificate",
            format!("it expires at {until}: renew it; a running peer loads the new one"),
        );
    } else {
        checks.ok("certificate", format!("valid until {until}"));
    }
    if ["/run", "/var/run"].iter().any(|volatile| config.tls.directory.starts_with(volatile)) {
        let directory = config.tls.directory.display();
        checks.warn(
            "certificate",
            format!(
                "{directory} is emptied when this machine restarts: move the files to {TLS_DIRECTORY_DEFAULT}"
            ),
        );
    }
    Some(found)
}

async fn ports(config: &Config, checks: &mut Checks) {
    let wanted = [
        ("listen.peer", ApiAddress::Tcp(config.listen.peer)),
        ("listen.api", config.listen.api.clone()),
        ("listen.admin", ApiAddress::Tcp(config.listen.admin)),
    ];
    let applications =
        config.listen.applications.map(|address| ("listen.applications", ApiAddress::Tcp(address)));
    for (key, address) in wanted.into_iter().chain(applications) {
        match listen::Listener::bind(&address).await {
            Ok(_) => checks.ok("port", format!("{address} is free ({key})")),
            Err(error) => {
                checks.fail("port", format!("{key}: {error}; `ss -ltnp` lists the listening processes"));
            }
        }
    }
}

/// Writes to the state directory, and removes the files again.
fn state_directory(config: &Config, checks: &mut Checks) {
    let directory = &config.state.directory;
    // The directory may not exist yet: then its parent is checked.
    let there = directory.ancestors().find(|path| path.exists()).unwrap_or(Path::new("/"));
    let file = there.join(format!(".sorcha-preflight-{}", std::process::id()));
    let timed = median_sync_time(&file);
    // Fails only if it was not created.
    let _ = std::fs::remove_file(&file);
    match timed {
        Err(error) => {
            let shown = directory.display();
            let user = rustix::process::geteuid().as_raw();
            let advice = match error.kind() {
                ErrorKind::PermissionDenied => {
                    format!("make its owner the user that runs the peer (now: {user})")
                }
                ErrorKind::StorageFull => "free some space".to_owned(),
                _ => "set state.directory to a writable directory".to_owned(),
            };
            return checks.fail("state directory", format!("cannot write to {shown}: {error}; {advice}"));
        }
        Ok(median) if median > SYNC_MAX => {
            let time = text::span(median.as_millis() as u64);
            checks.warn(
                "disk",
                format!("a sync takes {time}, and each submission waits for one: use a local SSD (1 ms)"),
            );
        }
        Ok(median) => checks.ok("disk", format!("a sync takes {:.1} ms", median.as_secs_f64() * 1e3)),
    }
    let Some(DiskSpace { free_bytes: free, .. }) = DiskSpace::at(there) else { return };
    let shown = format!("{} has {} free", directory.display(), text::bytes(free));
    let import_bytes = estimate_import_bytes(directory).filter(|needed| *needed > free);
    let doubt = match (import_bytes, config.retention.bytes) {
        (Some(needed), _) => format!(
            "but importing its old store may need {}: add space, or run `sorcha-peer store import {} --via FOLDER`",
            text::bytes(needed),
            directory.display()
        ),
        (None, Some(wanted)) if wanted > free => {
            format!("but retention.bytes is {}: lower it, or add space", text::bytes(wanted))
        }
        _ if free >= FREE_BYTES_MIN => return checks.ok("state directory", shown),
        (None, Some(_)) => {
            "and retention.bytes does not limit private registers or the outbox: add space".to_owned()
        }
        (None, None) => "which may fill up within days: set retention.bytes, or add space".to_owned(),
    };
    checks.warn("state directory", format!("{shown}, {doubt}"));
}

fn median_sync_time(path: &Path) -> std::io::Result<Duration> {
    let mut file = std::fs::File::create_new(path)?;
    let mut took = Vec::with_capacity(SYNC_SAMPLES);
    for _ in 0..SYNC_SAMPLES {
        let began = Instant::now();
        file.write_all(&[0; 4096])?;
        file.sync_data()?;
        took.push(began.elapsed());
    }
    took.sort_unstable();
    Ok(took[SYNC_SAMPLES / 2])
}

fn descriptors(config: &Config, checks: &mut Checks) {
    // The peer raises its soft limit to the hard one at the start.
    let limit = getrlimit(Resource::Nofile).maximum;
    let of_applications = config.listen.applications.map_or(0, |_| application_port::CONNECTIONS_MAX);
    let reserve = config.listen.applications_file.as_ref().map_or(0, |_| 2 * listen::CONNECTIONS_MAX as u64);
    let wanted = config.limits.links_max as u64 + OTHER_DESCRIPTORS + of_applications + reserve;
    match limit {
        Some(limit) if limit < wanted => checks.warn(
            "descriptors",
            format!(
                "the process may open {limit} files, but {} links and the APIs need up to {wanted}: raise the hard limit (`ulimit -Hn`, or LimitNOFILE in systemd), or lower limits.linksMax",
                config.limits.links_max
            ),
        ),
        Some(limit) => checks.ok("descriptors", format!("the process may open {limit} files, and needs up to {wanted}")),
        None => checks.ok("descriptors", "the number of open files is not limited"),
    }
}

/// Checks that bootstrap peers answer, and compares the clocks.
async fn bootstrap_peers(config: &Config, client: &Arc<ClientConfig>, checks: &mut Checks) {
    if config.bootstrap.addresses.is_empty() {
        return checks.ok("other peers", "no bootstrap address is set: the peer waits for others to connect");
    }
    let mut clock_offsets = Vec::new();
    let mut errors = Vec::new();
    for address in &config.bootstrap.addresses {
        match probe(client, config.proxy.as_ref(), address).await {
            Ok(peer) => {
                checks.ok("other peers", format!("{} answers at {address}", peer.uri));
                clock_offsets.extend(peer.clock_ahead_s);
            }
            Err(error) => errors.push(error),
        }
    }
    let note = if errors.len() == config.bootstrap.addresses.len() {
        "; ignore this for the first peer of a network"
    } else {
        ""
    };
    for error in errors {
        checks.warn("other peers", format!("{error}{note}"));
    }
    clock_offsets.sort_unstable();
    match clock_offsets.get(clock_offsets.len() / 2) {
        Some(seconds) if seconds.abs() > CLOCK_OFFSET_S_MAX => {
            let side = if *seconds > 0 { "ahead of" } else { "behind" };
            let offset = format!("this machine's clock is {} s {side} that of other peers", seconds.abs());
            checks.fail(
                "clock",
                format!("{offset}: synchronise it, for example with `timedatectl set-ntp true`"),
            );
        }
        Some(_) => checks.ok("clock", "agrees with other peers"),
        None => {}
    }
}

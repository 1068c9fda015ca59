//! `bundle`: an archive for troubleshooting, with responses of the admin port. These contain no bodies of
//! transactions, keys, tokens or passwords.

use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use flate2::Compression;
use flate2::write::GzEncoder;
use sorcha_cli::{Console, Failure, progress, text};

use crate::admin;

/// Paths of the admin port, and the file names of their responses.
const PARTS: [(&str, &str); 10] = [
    ("/v1/status", "status.json"),
    ("/v1/peers", "peers.json"),
    ("/v1/bans", "bans.json"),
    ("/v1/outbox?limit=1000", "outbox.json"),
    ("/v1/quarantine", "quarantine.json"),
    ("/v1/cursors", "cursors.json"),
    ("/v1/events?recent=512&follow=false", "events.txt"),
    ("/dashboard/settings", "configuration.json"),
    ("/readyz", "readiness.json"),
    ("/metrics", "metrics.txt"),
];

/// `bundle`.
#[derive(Debug, Clone, Args)]
pub struct BundleArgs {
    /// File to create, or - for standard output. An existing file is not overwritten [default:
    /// sorcha-bundle-TIME.tar.gz in the current directory]
    #[arg(value_name = "FILE")]
    pub file: Option<PathBuf>,
}

/// An archive that is collected in memory and written when it is complete, so that no reader gets a part of
/// it.
pub struct Archive {
    /// For messages.
    name: String,
    /// `None` for standard output.
    file: Option<(PathBuf, std::fs::File)>,
    folder: String,
    files: usize,
    at_unix_ms: u64,
    tar: tar::Builder<GzEncoder<Vec<u8>>>,
}

impl Archive {
    /// Creates a file; fails if it exists.
    pub fn create(args: &BundleArgs) -> Result<Self, Failure> {
        let at_unix_ms = text::now_unix_ms();
        let stamp: String = text::second(at_unix_ms).chars().filter(char::is_ascii_alphanumeric).collect();
        let folder = format!("sorcha-bundle-{stamp}");
        let path = args.file.clone().unwrap_or_else(|| format!("{folder}.tar.gz").into());
        let (name, file) = if path.as_os_str() == "-" {
            ("the archive".to_owned(), None)
        } else {
            let shown = path.display().to_string();
            let file = std::fs::File::create_new(&path).map_err(|error| {
                Failure::Usage(match error.kind() {
                    ErrorKind::AlreadyExists => format!("{shown} already exists: choose another file name"),
                    _ => format!("cannot create {shown}: {error}; choose another file name"),
                })
            })?;
            (shown, Some((path, file)))
        };
        let tar = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
        Ok(Self { name, file, folder, files: 0, at_unix_ms, tar })
    }

    /// Adds a file; `name` may have folders.
    pub fn add(&mut self, name: &str, content: &[u8]) -> Result<(), Failure> {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        header.set_mtime(self.at_unix_ms / 1000);
        let name = Path::new(&self.folder).join(name);
        self.tar.append_data(&mut header, name, content).map_err(|error| failed(&self.name, &error))?;
        self.files += 1;
        Ok(())
    }

    /// Deletes the file.
    pub fn discard(self) {
        if let Some((path, _)) = self.file {
            // If this fails, an empty archive remains.
            let _ = std::fs::remove_file(path);
        }
    }

    /// Completes the archive and prints its path.
    pub fn end(self, console: &mut Console<'_>) -> Result<(), Failure> {
        let Self { name, file, files, tar, .. } = self;
        let failed = |error| failed(&name, &error);
        let archive = tar.into_inner().and_then(GzEncoder::finish).map_err(failed)?;
        let summary_out = if let Some((_, mut file)) = file {
            file.write_all(&archive).and_then(|()| file.sync_all()).map_err(failed)?;
            &mut console.out
        } else {
            sorcha_cli::body::print(console, &archive)?;
            &mut console.err
        };
        Ok(writeln!(
            summary_out,
            "{name} holds {files} files: status, configuration, figures, events; no keys, tokens or bodies. It names peers and addresses"
        )?)
    }
}

fn failed(name: &str, error: &std::io::Error) -> Failure {
    Failure::Failed(format!("{name} cannot be written: {error}"))
}

/// Adds a folder with the responses of one peer. Failed requests are listed in `missing.txt`. Returns whether
/// any succeeded.
pub async fn collect<F: Future<Output = Result<admin::Connected, Failure>>>(
    archive: &mut Archive,
    peer: &str,
    token: Option<&str>,
    within: Duration,
    connect: impl Fn() -> F,
) -> Result<bool, Failure> {
    let mut missing = String::new();
    let mut came = false;
    for (path, name) in PARTS {
        let asking = async { admin::get(connect().await?, path, token, within).await };
        match progress::shown(&format!("{peer}: {name}"), asking).await {
            Ok(answer) => {
                archive.add(&format!("{peer}/{name}"), &readable(&answer))?;
                came = true;
            }
            Err(failure) => {
                missing.extend([name, ": ", &failure.to_string(), "\n"]);
                // The next requests would fail the same way.
                if !came && matches!(failure, Failure::Unreachable(_) | Failure::TimedOut(_)) {
                    break;
                }
            }
        }
    }
    if !missing.is_empty() {
        archive.add(&format!("{peer}/missing.txt"), missing.as_bytes())?;
    }
    Ok(came)
}

/// Indents JSON, and leaves other text as it is.
fn readable(answer: &Bytes) -> Vec<u8> {
    let json: Option<serde_json::Value> = serde_json::from_slice(answer).ok();
    json.and_then(|value| serde_json::to_vec_pretty(&value).ok()).unwrap_or_else(|| answer.to_vec())
}

/// Describes this program and the machine.
pub fn about(program: &str, version: &str) -> Vec<u8> {
    let now = text::time(text::now_unix_ms());
    let architecture = std::env::consts::ARCH;
    let system = std::fs::read_to_string("/proc/version").unwrap_or_default();
    let system = system.trim();
    format!("made by {program} {version}\nat {now}\nsystem {system}\narchitecture {architecture}\n")
        .into_bytes()
}

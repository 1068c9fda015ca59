//! Certificates on disk: a peer's directory (`tls.crt`, `tls.key`, `ca.crt`, perhaps `retired.crt`) and a
//! CA's (`ca.crt`, `ca.key`).
//!
//! A directory may hold the certificates of several peers, each under its own name (`<peer>.crt`,
//! `<peer>.key`), as in the Kubernetes Secret of a pool. Every file is written under a temporary name and
//! then renamed; keys have mode 0600 from the start. Modes do not depend on the umask, and what root writes
//! for a peer belongs to that peer's user.

use std::fs;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use crate::authority::{Authority, IssuedCertificate};

/// A peer's certificate chain.
pub const CERTIFICATE_FILE: &str = "tls.crt";
/// A peer's key.
pub const KEY_FILE: &str = "tls.key";
/// The roots that a peer trusts; in a CA's directory its own root.
pub const TRUST_FILE: &str = "ca.crt";
/// Roots that a peer used to trust: valid for old signatures, but not for new links. May be missing.
pub const RETIRED_FILE: &str = "retired.crt";
/// The members of a network without an operator (`sorcha-roster`). May be missing.
pub const ROSTER_FILE: &str = "roster";
/// A CA's key.
pub const AUTHORITY_KEY_FILE: &str = "ca.key";
/// The link through which Kubernetes swaps all files of a mounted Secret or ConfigMap at once.
const SWAP_LINK: &str = "..data";
/// Maximum number of rereads if the files change during a read. Guess: the kubelet changes them about once a
/// minute.
const SWAPS_MAX: usize = 3;
/// Longest file that is read.
pub const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// Why a file was not read or written.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("{} cannot be {verb}: {source}", path.display())]
    Io {
        path: PathBuf,
        /// `read` or `written`.
        verb: &'static str,
        source: std::io::Error,
    },
    /// Files are missing, unusable or already exist. Holds the complete message.
    #[error("{0}")]
    Unsuitable(String),
}

impl FileError {
    /// `verb`: `read` or `written`.
    fn io(path: &Path, verb: &'static str) -> impl Fn(std::io::Error) -> Self {
        move |source| Self::Io { path: path.to_owned(), verb, source }
    }
}

/// The paths of a peer's certificate, key and roots.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct IdentityFiles {
    /// The peer's certificate chain.
    pub certificate: PathBuf,
    pub key: PathBuf,
    /// The roots that it trusts.
    pub trust: PathBuf,
    /// The roots that it used to trust.
    pub retired: PathBuf,
}

impl IdentityFiles {
    /// The files of this peer in a directory: `tls.crt` and `tls.key` if one of them exists, else
    /// `<name>.crt` and `<name>.key`. Does not check that both files of the pair exist.
    pub fn of(directory: &Path, name: &str) -> Result<Self, FileError> {
        // A dangling link counts: it is being replaced, or broken.
        let there = |path: &PathBuf| fs::symlink_metadata(path).is_ok();
        let plain = (CERTIFICATE_FILE.to_owned(), KEY_FILE.to_owned());
        let by_name = (format!("{name}.crt"), format!("{name}.key"));
        for (certificate, key) in [plain, by_name] {
            let certificate = directory.join(certificate);
            let key = directory.join(key);
            if there(&certificate) || there(&key) {
                let [trust, retired] = [TRUST_FILE, RETIRED_FILE].map(|file| directory.join(file));
                return Ok(Self { certificate, key, trust, retired });
            }
        }
        // If the directory is missing or cannot be read, that is the better message.
        fs::read_dir(directory).map_err(FileError::io(directory, "read"))?;
        let directory = directory.display();
        Err(FileError::Unsuitable(format!(
            "{directory} holds no certificate for this peer: neither {CERTIFICATE_FILE} with {KEY_FILE} nor {name}.crt with {name}.key is there; issue one with `sorcha-peer cert issue`, or correct name or tls.directory"
        )))
    }
}

/// A peer's certificate, key and roots as they are on disk.
#[derive(Debug, Clone)]
pub struct IdentityContent {
    /// The paths that were read.
    pub files: IdentityFiles,
    /// PEM.
    pub certificate: Vec<u8>,
    /// PEM; wiped from memory when dropped.
    pub key: Zeroizing<Vec<u8>>,
    /// PEM.
    pub trust: Vec<u8>,
    /// PEM; empty if the file is missing.
    pub retired: Vec<u8>,
    /// Empty if the file is missing.
    pub roster: Vec<u8>,
}

/// Reads a peer's files from a directory. If Kubernetes replaces them meanwhile (the link `..data` changes),
/// all are read again, so that the key belongs to the certificate.
pub fn read_identity(directory: &Path, name: &str) -> Result<IdentityContent, FileError> {
    for _ in 0..SWAPS_MAX {
        let target = swap_target(directory);
        let content = read_identity_once(directory, name);
        if target == swap_target(directory) {
            return content;
        }
    }
    read_identity_once(directory, name)
}

fn read_identity_once(directory: &Path, name: &str) -> Result<IdentityContent, FileError> {
    let files = IdentityFiles::of(directory, name)?;
    Ok(IdentityContent {
        certificate: read(&files.certificate)?,
        key: Zeroizing::new(read(&files.key)?),
        trust: read(&files.trust)?,
        retired: read_optional(&files.retired)?,
        roster: read_optional(&directory.join(ROSTER_FILE))?,
        files,
    })
}

/// The target of the link `..data`; `None` in directories without one.
fn swap_target(directory: &Path) -> Option<PathBuf> {
    fs::read_link(directory.join(SWAP_LINK)).ok()
}

/// Writes a peer's directory, and creates it (mode 0700) if it is missing.
pub fn write_identity(
    directory: &Path,
    issued: &IssuedCertificate,
    trust_pem: &str,
) -> Result<(), FileError> {
    make_directory(directory)?;
    write(&directory.join(TRUST_FILE), trust_pem.as_bytes(), 0o644)?;
    write(&directory.join(KEY_FILE), issued.key_pem.as_bytes(), 0o600)?;
    write(&directory.join(CERTIFICATE_FILE), issued.cert_pem.as_bytes(), 0o644)
}

/// Writes a CA's directory. An existing CA is not overwritten. The key belongs to the writer, also in another
/// user's directory.
pub fn write_authority(directory: &Path, authority: &Authority) -> Result<(), FileError> {
    make_directory(directory)?;
    let certificate = directory.join(TRUST_FILE);
    let key = directory.join(AUTHORITY_KEY_FILE);
    if certificate.exists() || key.exists() {
        let directory = directory.display();
        return Err(FileError::Unsuitable(format!(
            "{directory} holds a CA already: overwriting it would invalidate every certificate that it issued; choose another directory"
        )));
    }
    write_with(&key, authority.key_pem().as_bytes(), 0o600, |_, _| ())?;
    write(&certificate, authority.certificate_pem().as_bytes(), 0o644)
}

/// Reads a CA's directory.
pub fn read_authority(directory: &Path) -> Result<Authority, FileError> {
    let certificate = read(&directory.join(TRUST_FILE))?;
    let key = Zeroizing::new(read(&directory.join(AUTHORITY_KEY_FILE))?);
    Authority::from_pem(&certificate, &key).map_err(|error| {
        FileError::Unsuitable(format!("{} holds no usable CA: {error}", directory.display()))
    })
}

/// Reads a file of at most [`FILE_BYTES_MAX`].
pub fn read(path: &Path) -> Result<Vec<u8>, FileError> {
    let bytes = fs::metadata(path).map_err(FileError::io(path, "read"))?.len();
    if bytes > FILE_BYTES_MAX {
        let path = path.display();
        return Err(FileError::Unsuitable(format!(
            "{path} has {bytes} bytes; at most {FILE_BYTES_MAX} are read"
        )));
    }
    fs::read(path).map_err(FileError::io(path, "read"))
}

/// As [`read`]; empty if there is no such file.
pub fn read_optional(path: &Path) -> Result<Vec<u8>, FileError> {
    match read(path) {
        Err(FileError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        content => content,
    }
}

/// Writes a file under a temporary name, renames it, and syncs both it and its directory. If root writes it,
/// it keeps the owner of the file that it replaces, or else gets that of its directory.
pub fn write(path: &Path, content: &[u8], mode: u32) -> Result<(), FileError> {
    write_with(path, content, mode, |file, temporary| match fs::symlink_metadata(path) {
        Ok(replaced) if replaced.is_file() && replaced.uid() != 0 => change_owner(file, temporary, &replaced),
        _ => inherit_owner(file, temporary),
    })
}

/// `set_owner` gets the open file and its temporary path.
fn write_with(
    path: &Path,
    content: &[u8],
    mode: u32,
    set_owner: impl FnOnce(&fs::File, &Path),
) -> Result<(), FileError> {
    let written = replace(path, |temporary| {
        let mut file = fs::OpenOptions::new().write(true).create_new(true).mode(mode).open(temporary)?;
        // Some file systems have no modes.
        let _ = file.set_permissions(fs::Permissions::from_mode(mode));
        set_owner(&file, temporary);
        file.write_all(content)?;
        file.sync_all()
    });
    written.and_then(|()| sync_parent(path)).map_err(FileError::io(path, "written"))
}

/// Gives an open file or directory of root to the owner of the directory that holds it, so that a command
/// under `sudo` leaves nothing that the peer cannot open. Does nothing if another user calls it, or if the
/// directory is shared, as /tmp is.
pub fn inherit_owner(file: &fs::File, path: &Path) {
    const WRITABLE_BY_ALL: u32 = 0o002;
    if let Ok(directory) = fs::metadata(parent(path))
        && directory.uid() != 0
        && directory.mode() & WRITABLE_BY_ALL == 0
    {
        change_owner(file, path, &directory);
    }
}

/// Gives a file of root to the owner of `model`. That user may have put a link at `path`, whose target must
/// stay root's.
fn change_owner(file: &fs::File, path: &Path, model: &fs::Metadata) {
    let (Ok(opened), Ok(named)) = (file.metadata(), fs::symlink_metadata(path)) else { return };
    let is_named = (opened.dev(), opened.ino()) == (named.dev(), named.ino());
    if opened.uid() == 0 && is_named && (opened.is_dir() || opened.nlink() == 1) {
        // Root may lack this right, as in a container; the file then stays its own.
        let _ = std::os::unix::fs::fchown(file, Some(model.uid()), Some(model.gid()));
    }
}

/// Creates a file or a link under a temporary name, and renames it to `path`.
fn replace(path: &Path, create: impl FnOnce(&Path) -> std::io::Result<()>) -> std::io::Result<()> {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(format!(".{}.new", std::process::id()));
    let temporary = path.with_file_name(name);
    let _ = fs::remove_file(&temporary);
    let replaced = create(&temporary).and_then(|()| fs::rename(&temporary, path));
    replaced.inspect_err(|_| drop(fs::remove_file(&temporary)))
}

/// Replaces all files of a peer atomically, as Kubernetes does: writes them to a new directory, then points
/// the link `..data` there. So neither [`read_identity`] nor a crash mixes old and new files. Each entry is
/// (name, content, mode). Other files are removed.
pub fn swap_identity(directory: &Path, files: &[(&str, &[u8], u32)]) -> Result<(), FileError> {
    make_directory(directory)?;
    let before = swap_target(directory);
    let number =
        before.as_deref().and_then(|target| target.to_str()?.strip_prefix("..")?.parse::<u64>().ok());
    let version = format!("..{}", number.unwrap_or(0) + 1);
    let into = directory.join(&version);
    let refused = FileError::io(&into, "written");
    // A crash may have left an incomplete directory of this name.
    match fs::remove_dir_all(&into) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(refused(error)),
        _ => {}
    }
    make_directory(&into)?;
    for (name, content, mode) in files {
        write(&into.join(name), content, *mode)?;
    }
    sync(&into).map_err(&refused)?;
    link(Path::new(&version), &directory.join(SWAP_LINK)).map_err(&refused)?;
    // Plain files are removed before the first link is made, so that the two are never mixed.
    for (name, ..) in files {
        let at = directory.join(name);
        if fs::read_link(&at).ok() != Some(Path::new(SWAP_LINK).join(name)) {
            let _ = fs::remove_file(&at);
        }
    }
    link_files(directory)?;
    if let Some(before) = before.filter(|before| before.to_string_lossy().starts_with("..")) {
        // The old directory is no longer used. If removing it fails, the leftover files do no harm.
        let _ = fs::remove_dir_all(directory.join(before));
    }
    sync(directory).map_err(refused)
}

/// Completes a [`swap_identity`] that a crash has interrupted: links every file behind `..data`, unless there
/// is another file of its name.
pub fn link_files(directory: &Path) -> Result<(), FileError> {
    let Some(target) = swap_target(directory) else { return Ok(()) };
    let refused = FileError::io(directory, "written");
    for entry in fs::read_dir(directory.join(target)).map_err(&refused)? {
        let name = entry.map_err(&refused)?.file_name();
        let at = directory.join(&name);
        let to = Path::new(SWAP_LINK).join(&name);
        if fs::symlink_metadata(&at).is_err() {
            link(&to, &at).map_err(&refused)?;
        }
    }
    Ok(())
}

/// Creates a symbolic link, replacing any file of that name.
fn link(to: &Path, at: &Path) -> std::io::Result<()> {
    replace(at, |temporary| std::os::unix::fs::symlink(to, temporary))
}

/// Syncs a directory, so that new entries survive a power loss.
fn sync(directory: &Path) -> std::io::Result<()> {
    fs::File::open(directory)?.sync_all()
}

/// Makes the name of a new file or directory durable, where the directory can be read and its file system
/// syncs directories.
fn sync_parent(path: &Path) -> std::io::Result<()> {
    sync(parent(path)).or_else(|error| match error.kind() {
        ErrorKind::PermissionDenied | ErrorKind::InvalidInput | ErrorKind::Unsupported => Ok(()),
        _ => Err(error),
    })
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Creates a directory and its parents with mode 0700.
pub fn make_directory(directory: &Path) -> Result<(), FileError> {
    make_directory_with_mode(directory, 0o700)
}

/// Creates a directory and its parents durably. Each new one gets this mode, and its owner as
/// [`inherit_owner`] says.
pub fn make_directory_with_mode(directory: &Path, mode: u32) -> Result<(), FileError> {
    /// Passes the group of a directory on to new entries; the umask does not affect it.
    const SET_GROUP_ID: u32 = 0o2000;
    let create = |path: &Path| {
        match fs::DirBuilder::new().mode(mode).create(path) {
            // Another process has created it meanwhile.
            Err(_) if path.is_dir() => return Ok(()),
            created => created?,
        }
        let created = fs::File::open(path)?;
        let inherited = created.metadata()?.mode() & SET_GROUP_ID;
        // Some file systems have no modes.
        let _ = created.set_permissions(fs::Permissions::from_mode(mode | inherited));
        inherit_owner(&created, path);
        sync_parent(path)
    };
    let is_missing = |path: &&Path| !path.as_os_str().is_empty() && !path.is_dir();
    let missing: Vec<&Path> = directory.ancestors().take_while(is_missing).collect();
    missing.into_iter().rev().try_for_each(create).map_err(FileError::io(directory, "written"))
}

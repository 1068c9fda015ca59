//! Keeps a new backup from beginning beneath the mount point of an unmounted volume. The volume would later
//! hide that backup from erasures.
//!
//! An unmounted volume looks like an emptied directory. Two files tell them apart: `/etc/fstab`, and a record
//! of the mount points that this user's writers have used. The record does not identify the volume, so disks
//! can take turns at one mount point.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// Mount points in the record. The oldest are forgotten.
const RECORDED_MAX: usize = 100;
/// An entry of `/etc/fstab` with one of these options does not promise a separate volume.
const IGNORED_OPTIONS: [&str; 3] = ["noauto", "bind", "rbind"];

/// Fails if a directory has no backup and its volume is not mounted. Otherwise records its mount points.
pub(super) fn require_mounted(directory: &Path) -> io::Result<()> {
    let directory = resolve_links(directory)?;
    // This comes first, because reading the directory triggers an automount.
    let is_new = !has_folders(&directory);
    let Ok(mounted) = list_mounted(&directory) else { return Ok(()) };

    let known = KnownMountPoints { fstab: "/etc/fstab".into(), record: locate_record() };
    if is_new {
        known.check(&directory, &mounted)?;
    }
    // A writer without a writable home directory, as in a pod, must still back up.
    let _unrecorded = known.remember(&directory, &mounted);
    Ok(())
}

/// The mount points of the separate volumes at and above a canonical path.
pub(super) fn list_mounted(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut mounted = parse_mount_points(&read_text(Path::new("/proc/self/mounts"))?);
    mounted.retain(|point| directory.starts_with(point) && is_separate_volume(point));
    Ok(mounted)
}

/// The files that say where volumes belong.
struct KnownMountPoints {
    fstab: PathBuf,
    /// Has one mount point on each line.
    record: Option<PathBuf>,
}

impl KnownMountPoints {
    /// Fails if the directory is at or below a known mount point, and no volume is mounted there or further
    /// down.
    fn check(&self, directory: &Path, mounted: &[PathBuf]) -> io::Result<()> {
        let is_missing = |point: &&PathBuf| {
            directory.starts_with(point) && !mounted.iter().any(|other| other.starts_with(point))
        };
        let configured = (&self.fstab, parse_mount_points(&read_text(&self.fstab).unwrap_or_default()));
        let recorded = self.record.as_ref().map(|file| (file, read_record(file)));
        for (file, points) in std::iter::once(configured).chain(recorded) {
            if let Some(point) = points.iter().find(is_missing) {
                return Err(io::Error::other(format!(
                    "no volume is mounted at {}; mount it, or delete its line from {} to begin a new backup without it",
                    point.display(),
                    file.display()
                )));
            }
        }
        Ok(())
    }

    /// Replaces the recorded mount points of a directory with its present ones.
    fn remember(&self, directory: &Path, mounted: &[PathBuf]) -> io::Result<()> {
        let Some(file) = &self.record else { return Ok(()) };
        let before = read_record(file);
        let mut points = before.clone();
        points.retain(|point| !directory.starts_with(point) || mounted.contains(point));
        points.extend(mounted.iter().filter(|point| !before.contains(point)).cloned());
        points.dedup();
        if points == before {
            return Ok(());
        }
        let newest = &points[points.len().saturating_sub(RECORDED_MAX)..];
        let lines: String =
            newest.iter().filter_map(|point| point.to_str()).flat_map(|line| [line, "\n"]).collect();
        file.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::write(file, lines)?;
        fs::File::open(file)?.sync_all()
    }
}

fn locate_record() -> Option<PathBuf> {
    let state = env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    let state = state.or_else(|| env::home_dir().map(|home| home.join(".local/state")))?;
    Some(state.join("sorcha-backup/mount-points"))
}

fn read_record(file: &Path) -> Vec<PathBuf> {
    read_text(file)
        .unwrap_or_default()
        .lines()
        .map(PathBuf::from)
        .filter(|point| point.is_absolute())
        .collect()
}

fn read_text(file: &Path) -> io::Result<String> {
    Ok(String::from_utf8_lossy(&fs::read(file)?).into_owned())
}

/// The mount points other than `/` in a table in the format of fstab(5).
fn parse_mount_points(table: &str) -> Vec<PathBuf> {
    let parse_line = |line: &str| {
        let mut fields = line.split_whitespace();
        let source = fields.next()?;
        let point = fields.next()?;
        let options = fields.nth(1).unwrap_or_default();
        let is_ignored =
            source.starts_with('#') || options.split(',').any(|option| IGNORED_OPTIONS.contains(&option));
        (!is_ignored && point != "/").then(|| PathBuf::from(point.replace(r"\040", " ")))
    };
    table.lines().filter_map(parse_line).collect()
}

/// False for a directory that is bound to itself, as with systemd's `ReadWritePaths`.
fn is_separate_volume(point: &Path) -> bool {
    let read_device = |path: &Path| fs::metadata(path).ok().map(|metadata| metadata.dev());
    read_device(point) != point.parent().and_then(read_device)
}

/// Every backup has folders. A bare mount point may have a file, such as a note.
fn has_folders(directory: &Path) -> bool {
    fs::read_dir(directory).is_ok_and(|entries| entries.flatten().any(|entry| entry.path().is_dir()))
}

/// The canonical form of a path whose last part need not exist.
fn resolve_links(path: &Path) -> io::Result<PathBuf> {
    let path = std::path::absolute(path)?;
    path.canonicalize().or_else(|error| {
        let (parent, name) = path.parent().zip(path.file_name()).ok_or(error)?;
        Ok(parent.canonicalize()?.join(name))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create_files(folder: &Path, fstab: &str) -> KnownMountPoints {
        fs::write(folder.join("fstab"), fstab).unwrap();
        KnownMountPoints { fstab: folder.join("fstab"), record: Some(folder.join("state/mount-points")) }
    }

    #[test]
    fn a_mount_point_is_required_until_the_backup_has_moved_off_its_volume() {
        let folder = tempfile::tempdir().unwrap();
        let known = create_files(folder.path(), "");
        let directory = Path::new("/mnt/backup/ledger");
        let mounted = [PathBuf::from("/mnt/backup")];
        known.check(directory, &[]).unwrap();
        known.remember(directory, &mounted).unwrap();
        known.remember(Path::new("/srv/ledger"), &[]).unwrap();

        known.check(directory, &mounted).unwrap();
        known.check(Path::new("/mnt/backup2"), &[]).unwrap();
        let refusal = known.check(directory, &[]).unwrap_err().to_string();
        assert!(refusal.contains("at /mnt/backup;") && refusal.contains("state/mount-points"), "{refusal}");

        known.remember(directory, &[]).unwrap();
        known.check(directory, &[]).unwrap();
    }

    #[test]
    fn a_volume_that_fstab_mounts_at_boot_is_required_from_the_first_run() {
        let folder = tempfile::tempdir().unwrap();
        let fstab = "a / ext4\n#b /old ext4\nc /usb ext4 ro,noauto\n/d /bound none bind\ne /my\\040disk/ xfs nofail 0 0";
        let known = create_files(folder.path(), fstab);
        for directory in ["/srv", "/old", "/usb", "/bound"] {
            known.check(Path::new(directory), &[]).unwrap();
        }
        known.check(Path::new("/my disk"), &[]).unwrap_err();
        known.check(Path::new("/my disk"), &["/my disk".into()]).unwrap();
    }
}

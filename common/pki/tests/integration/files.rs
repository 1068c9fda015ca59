//! Files and directories of certificates: their names, sizes, modes and owners.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::Path;

use sorcha_pki::authority::ROOT_VALIDITY;
use sorcha_pki::{Authority, files};

use crate::checking::now;

fn owner(path: &Path) -> u32 {
    fs::metadata(path).unwrap().uid()
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().mode() & 0o7777
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

/// Returns the owner afterwards. Only root can give a file away, so for any other user all owners in a test
/// are the same.
fn give_away(path: &Path, user: u32) -> u32 {
    let _ = chown(path, Some(user), None);
    owner(path)
}

#[test]
fn only_a_missing_optional_file_is_read_as_empty() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("roster");
    assert!(files::read_optional(&path).unwrap().is_empty());
    assert!(files::read_optional(directory.path()).is_err());
    fs::write(&path, "members").unwrap();
    assert_eq!(files::read_optional(&path).unwrap(), b"members");
}

#[test]
fn a_file_is_read_up_to_one_mebibyte() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (bytes, is_read) in [(1_048_576, true), (1_048_577, false)] {
        file.as_file().set_len(bytes).unwrap();
        assert_eq!(files::read(file.path()).is_ok(), is_read);
    }
}

#[test]
fn one_file_of_a_pair_selects_it_and_the_plain_names_come_first() {
    let directory = tempfile::tempdir().unwrap();
    let find = || files::IdentityFiles::of(directory.path(), "alice");
    assert!(find().unwrap_err().to_string().contains("holds no certificate for this peer"));
    for (present, key) in [("alice.key", "alice.key"), ("tls.crt", "tls.key")] {
        fs::write(directory.path().join(present), "").unwrap();
        assert_eq!(find().unwrap().key, directory.path().join(key));
    }
}

#[test]
fn half_an_authority_is_not_overwritten() {
    let authority = Authority::generate("example.org", now(), ROOT_VALIDITY).unwrap();
    for present in ["ca.crt", "ca.key"] {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join(present), "").unwrap();
        assert!(files::write_authority(directory.path(), &authority).is_err(), "{present}");
    }
}

#[test]
fn new_directories_get_their_mode_and_keep_an_inherited_group() {
    let directory = tempfile::tempdir().unwrap();
    set_mode(directory.path(), 0o2700);
    let [plain, nested, file] = ["plain", "a/b", "file"].map(|name| directory.path().join(name));
    fs::create_dir(&plain).unwrap();
    files::make_directory_with_mode(&nested, 0o770).unwrap();
    assert_eq!(mode(&nested), 0o770 | (mode(&plain) & 0o2000));
    fs::write(&file, "").unwrap();
    assert!(files::make_directory(&file).is_err());
}

#[test]
fn a_written_file_belongs_to_its_former_owner_or_that_of_its_private_directory() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let path = directory.join("tls.key");
    set_mode(directory, 0o700);
    let writer = owner(directory);
    let peer = give_away(directory, 4001);
    let write = |path: &Path| {
        files::write(path, b"key", 0o600).unwrap();
        owner(path)
    };
    fs::write(&path, "").unwrap();
    assert_eq!(write(&path), peer);
    let former = give_away(&path, 4002);
    assert_eq!(write(&path), former);
    set_mode(directory, 0o777);
    assert_eq!(write(&directory.join("shared")), writer);
}

#[test]
fn the_target_of_a_link_and_the_file_of_another_user_keep_their_owners() {
    let directory = tempfile::tempdir().unwrap();
    set_mode(directory.path(), 0o700);
    let writer = owner(directory.path());
    let peer = give_away(directory.path(), 4001);
    let [target, soft, hard, inner] =
        ["target", "soft", "hard", "inner"].map(|name| directory.path().join(name));
    let inherit = |path: &Path| {
        files::inherit_owner(&fs::File::open(path).unwrap(), path);
        owner(path)
    };
    fs::write(&target, "").unwrap();
    symlink(&target, &soft).unwrap();
    assert_eq!(inherit(&soft), writer);
    fs::hard_link(&target, &hard).unwrap();
    assert_eq!(inherit(&hard), writer);
    fs::create_dir(&inner).unwrap();
    assert_eq!(inherit(&inner), peer);
    let other = give_away(&inner, 4002);
    assert_eq!(inherit(&inner), other);
}

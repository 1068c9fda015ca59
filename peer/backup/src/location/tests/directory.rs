//! A location in a directory.

use std::fs;
use std::path::Path;

use crate::location::{Address, Deletion, Location};

async fn create_with_one_object(root: &Path) -> Location {
    let location = Location::open(&Address::Directory(root.to_owned()), None).unwrap();
    location.prepare_for_writing().await.unwrap();
    location.write("series/a".into(), "good".into()).await.unwrap();
    location
}

#[tokio::test]
async fn nothing_is_written_beneath_an_unmounted_volume() {
    for root in ["mount", "mount/ledger"] {
        let machine = tempfile::tempdir().unwrap();
        let mount = machine.path().join("mount");
        fs::create_dir(&mount).unwrap();
        let location = create_with_one_object(&machine.path().join(root)).await;
        fs::rename(&mount, machine.path().join("volume")).unwrap();
        fs::create_dir(&mount).unwrap();

        location.remove_unfinished().await.unwrap();
        let failure = location.write("series/b".into(), "good".into()).await.unwrap_err();
        assert!(failure.to_string().contains("its volume is mounted"), "{failure}");
        assert_eq!(fs::read_dir(&mount).unwrap().count(), 0);
    }
}

#[tokio::test]
async fn what_other_programs_have_left_is_neither_entered_nor_deleted() {
    let root = tempfile::tempdir().unwrap();
    let location = create_with_one_object(root.path()).await;
    let own = format!("unfinished/1798000000000-4-{}.77", "0".repeat(32));
    let foreign = [
        "unfinished/@eaDir/index",
        "unfinished/Thumbs.db",
        "unfinished/notes.1",
        &own.replace('/', "/._"),
        "series/#recycle/old",
    ];
    for path in foreign.iter().chain([&own.as_str()]).map(|path| root.path().join(path)) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "").unwrap();
    }

    location.remove_unfinished().await.unwrap();
    assert!(!root.path().join(&own).exists());
    assert!(foreign.iter().all(|path| root.path().join(path).exists()));
    assert_eq!(location.list("series").await.unwrap().objects.len(), 1);
}

#[tokio::test]
async fn a_read_only_location_changes_nothing() {
    let root = tempfile::tempdir().unwrap();
    let location = create_with_one_object(root.path()).await;
    let reader = location.clone().read_only();
    assert!(reader.prepare_for_writing().await.is_err());
    assert!(reader.write("series/b".into(), "good".into()).await.is_err());
    assert!(reader.delete("series/a".into()).await.is_err());
    assert!(reader.extend_locks("series", 0, |_| true).await.is_err());
    assert_eq!(reader.list("").await.unwrap().objects.len(), 1);

    assert_eq!(location.delete("series/a".into()).await.unwrap(), Deletion::Deleted);
    assert!(reader.list("series").await.unwrap().objects.is_empty());
}

#[tokio::test]
async fn no_local_directory_is_created_for_an_address_of_scp() {
    for address in ["anna@nas:backups/ledger", "nas:/backups"] {
        let location = Location::open(&address.parse().unwrap(), None).unwrap();
        let failure = location.prepare_for_writing().await.unwrap_err();
        assert!(failure.code() == 2 && failure.to_string().contains("SSH"), "{failure}");
    }
}

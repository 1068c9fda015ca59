//! Lists a location, and sorts its objects into series.
//!
//! Anyone with access to the location can add unencrypted objects to an encrypted backup. Such an object
//! therefore counts only if an encrypted *admission* lists it. The writer admits the objects that it finds
//! when it is first given a key.

use std::collections::{BTreeMap, BTreeSet};

use sorcha_cli::Failure;
use sorcha_proto::v1::BackupAdmission;

use crate::catalog::Series;
use crate::location::ListedObject;
use crate::names::{Checksum, FOLDERS, ObjectName, RecordKind, SeriesName, parse_path};
use crate::objects::Repository;

/// What a listing has found besides the objects of the series.
#[derive(Debug, Default)]
pub(super) struct ListingRemarks {
    /// Objects whose key is not in the key file.
    pub(super) unreadable: BTreeMap<SeriesName, Vec<ObjectName>>,
    /// Paths of the unencrypted objects that have appeared in an encrypted backup.
    pub(super) unadmitted: Vec<String>,
    /// Why earlier versions of the objects could not be listed.
    pub(super) warning: Option<String>,
}

fn hash_path(path: &str) -> [u8; 16] {
    Checksum::of(path.as_bytes()).hash
}

/// The number by which journals and the state of a restore name the object at this path.
pub(crate) fn mark_path(path: &str) -> u64 {
    Checksum::of(path.as_bytes()).short_hash()
}

/// The record that admits the unencrypted objects at these paths.
pub(super) fn build_admission(paths: &[String]) -> BackupAdmission {
    BackupAdmission { path_hashes: paths.iter().map(String::as_str).flat_map(hash_path).collect() }
}

fn add_object(
    all: &mut BTreeMap<SeriesName, Series>,
    series: SeriesName,
    object: ObjectName,
    listed: &ListedObject,
) {
    all.entry(series).or_insert_with_key(|name| Series::new(name.clone())).add_listed(object, listed);
}

/// Returns all series of a location, the oldest first.
pub(super) async fn list_series(repository: &Repository) -> Result<(Vec<Series>, ListingRemarks), Failure> {
    let mut all = BTreeMap::new();
    let mut remarks = ListingRemarks::default();
    let mut plain = Vec::new();
    for folder in FOLDERS {
        let listing = repository.location.list(folder).await?;
        remarks.warning = remarks.warning.or(listing.warning);
        for listed in listing.objects {
            let Some((series, object)) = parse_path(&listed.path) else { continue };
            match object.key() {
                None => plain.push((series, object, listed)),
                Some(id) if repository.keys.find(id).is_none() => {
                    remarks.unreadable.entry(series).or_default().push(object);
                }
                Some(_) => add_object(&mut all, series, object, &listed),
            }
        }
    }
    let is_encrypted = !all.is_empty();
    let admitted =
        if plain.is_empty() { BTreeSet::new() } else { read_admissions(repository, &mut all).await? };
    for (series, object, listed) in plain {
        if !is_encrypted || admitted.contains(&hash_path(&listed.path)) {
            add_object(&mut all, series, object, &listed);
        } else {
            remarks.unadmitted.push(listed.path);
        }
    }
    Ok((all.into_values().collect(), remarks))
}

async fn read_admissions(
    repository: &Repository,
    encrypted: &mut BTreeMap<SeriesName, Series>,
) -> Result<BTreeSet<[u8; 16]>, Failure> {
    let mut admitted = BTreeSet::new();
    for series in encrypted.values_mut() {
        for name in series.records(RecordKind::Admission) {
            let admission: BackupAdmission = series.read_record(repository, name).await?.unwrap_or_default();
            admitted.extend(admission.path_hashes.as_chunks::<16>().0.iter().copied());
        }
    }
    Ok(admitted)
}

//! Writes container images as tar archives for `cargo xtask image`. The same content always gives the same
//! bytes.
//!
//! An archive follows the OCI image layout 1.0, which containerd, Podman and registries' tools take, and has
//! the index of `docker save` besides, which Docker before 25 needs.

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::static_programs::Platform;

/// User and group id of all files that the image's program does not write to.
pub(crate) const ROOT: u32 = 0;

/// An entry of a tar archive: name (ending with `/` for a directory), mode, id of both user and group,
/// content.
pub(crate) type Entry<'a> = (&'a str, u32, u32, &'a [u8]);

/// Archives these entries, without times and names of users.
pub(crate) fn write_tar(entries: &[Entry<'_>]) -> Result<Vec<u8>> {
    write_tar_at(entries, 0)
}

/// As [`write_tar`], with this time of the last change for all entries.
pub(crate) fn write_tar_at(entries: &[Entry<'_>], unix_seconds: u64) -> Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, mode, owner, content) in entries {
        let mut header = tar::Header::new_ustar();
        header.set_path(name).with_context(|| format!("`{name}` cannot be archived"))?;
        if name.ends_with('/') {
            header.set_entry_type(tar::EntryType::Directory);
        }
        header.set_mode(*mode);
        header.set_uid((*owner).into());
        header.set_gid((*owner).into());
        header.set_mtime(unix_seconds);
        header.set_size(content.len() as u64);
        header.set_cksum();
        archive.append(&header, *content)?;
    }
    Ok(archive.into_inner()?)
}

pub(crate) fn digest(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

/// Refers to a blob (OCI image-spec 1.0, descriptor.md). `kind` ends its media type.
fn descriptor(kind: &str, blob: &[u8]) -> Value {
    let media_type = format!("application/vnd.oci.image.{kind}");
    json!({"mediaType": media_type, "digest": format!("sha256:{}", digest(blob)), "size": blob.len()})
}

/// Returns an image's id (the digest that `docker images` and `crictl images` show) and its archive.
///
/// `config` is the `config` object of the image's configuration: user, entrypoint, labels (OCI image-spec
/// 1.0, config.md).
pub(super) fn image(
    (name, tag): (&str, &str),
    platform: Platform,
    config: &Value,
    files: &[Entry<'_>],
) -> Result<(String, Vec<u8>)> {
    let layer = write_tar(files)?;
    let layer_digest = digest(&layer);
    let config = json!({
        "architecture": platform.architecture(),
        "os": "linux",
        // Fixed, so that the same content is the same image.
        "created": "1970-01-01T00:00:00Z",
        "config": config,
        "rootfs": {"type": "layers", "diff_ids": [format!("sha256:{layer_digest}")]},
        "history": [{"created": "1970-01-01T00:00:00Z", "created_by": "cargo xtask image"}],
    })
    .to_string();
    let id = digest(config.as_bytes());
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": descriptor("config.v1+json", config.as_bytes()),
        "layers": [descriptor("layer.v1.tar", &layer)],
    })
    .to_string();
    let manifest_digest = digest(manifest.as_bytes());
    // containerd accepts only fully qualified names.
    let registry = if name.contains('/') { "" } else { "docker.io/library/" };
    let mut listed = descriptor("manifest.v1+json", manifest.as_bytes());
    listed["platform"] = json!({"architecture": platform.architecture(), "os": "linux"});
    listed["annotations"] = json!({
        "org.opencontainers.image.ref.name": tag,
        "io.containerd.image.name": format!("{registry}{name}:{tag}"),
    });
    let index = json!({"schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": [listed]});
    let [manifest_blob, config_blob, layer_blob] =
        [&manifest_digest, &id, &layer_digest].map(|digest| format!("blobs/sha256/{digest}"));
    let docker_index =
        json!([{"Config": config_blob, "RepoTags": [format!("{name}:{tag}")], "Layers": [layer_blob]}]);
    let archive = write_tar(&[
        ("oci-layout", 0o644, ROOT, br#"{"imageLayoutVersion":"1.0.0"}"#),
        ("index.json", 0o644, ROOT, index.to_string().as_bytes()),
        ("manifest.json", 0o644, ROOT, docker_index.to_string().as_bytes()),
        ("blobs/", 0o755, ROOT, &[]),
        ("blobs/sha256/", 0o755, ROOT, &[]),
        (&manifest_blob, 0o644, ROOT, manifest.as_bytes()),
        (&config_blob, 0o644, ROOT, config.as_bytes()),
        (&layer_blob, 0o644, ROOT, &layer),
    ])?;
    Ok((id, archive))
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::process::Command;

    use super::*;

    fn example() -> (String, Vec<u8>) {
        let config = json!({"User": "65532:65532"});
        image(("sorcha-peer", "0.1.0"), Platform::default(), &config, &[("program", 0o755, ROOT, b"content")])
            .expect("it fits")
    }

    /// Unpacks it with the machine's tar.
    fn unpack(archive: &[u8]) -> tempfile::TempDir {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("archive.tar");
        std::fs::write(&path, archive).expect("it can be written");
        let tar = Command::new("tar").arg("-xf").arg(&path).arg("-C").arg(directory.path()).status();
        assert!(tar.expect("tar is there").success());
        directory
    }

    fn read(path: &Path) -> Value {
        serde_json::from_slice(&std::fs::read(path).expect("it is there")).expect("it is JSON")
    }

    #[test]
    fn every_digest_of_the_oci_index_is_that_of_its_blob() {
        let (id, archive) = example();
        let at = unpack(&archive);
        let blob = |descriptor: &Value| {
            let named = descriptor["digest"].as_str().and_then(|digest| digest.strip_prefix("sha256:"));
            let named = named.expect("a descriptor has a digest");
            let path = at.path().join("blobs/sha256").join(named);
            let content = std::fs::read(&path).expect("the blob is there");
            assert_eq!(digest(&content), named);
            assert_eq!(descriptor["size"], content.len());
            path
        };
        let index = read(&at.path().join("index.json"));
        let manifest = read(&blob(&index["manifests"][0]));
        let config = read(&blob(&manifest["config"]));
        let layer = blob(&manifest["layers"][0]);
        assert_eq!(config["rootfs"]["diff_ids"][0], manifest["layers"][0]["digest"]);
        let files = unpack(&std::fs::read(layer).expect("it is there"));
        assert_eq!(std::fs::read(files.path().join("program")).expect("it is there"), b"content");
        assert_eq!(manifest["config"]["digest"], format!("sha256:{id}"));
        assert_eq!(config["config"]["User"], "65532:65532");
    }

    #[test]
    fn the_docker_index_names_the_files_of_the_archive() {
        let (id, archive) = example();
        let at = unpack(&archive);
        let manifest = read(&at.path().join("manifest.json"));
        assert_eq!(manifest[0]["RepoTags"][0], "sorcha-peer:0.1.0");
        let path = |value: &Value| at.path().join(value.as_str().expect("it is a path"));
        let config = std::fs::read(path(&manifest[0]["Config"])).expect("it is there");
        assert_eq!(digest(&config), id);
        let layer = std::fs::read(path(&manifest[0]["Layers"][0])).expect("it is there");
        let config: Value = serde_json::from_slice(&config).expect("it is JSON");
        assert_eq!(config["rootfs"]["diff_ids"][0], format!("sha256:{}", digest(&layer)));
    }

    #[test]
    fn the_same_content_gives_the_same_bytes() {
        assert_eq!(example(), example());
    }

    #[test]
    fn owners_modes_and_times_are_those_that_were_given() {
        let entries: [Entry<'_>; 3] =
            [("etc/", 0o755, ROOT, &[]), ("var/", 0o750, 65_532, &[]), ("etc/name", 0o644, ROOT, b"content")];
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("a.tar");
        std::fs::write(&path, write_tar(&entries).expect("it fits")).expect("it can be written");
        let listing =
            Command::new("tar").arg("-tvf").arg(&path).env("TZ", "UTC").output().expect("tar is there");
        let listing = String::from_utf8_lossy(&listing.stdout).into_owned();
        let lines: Vec<Vec<&str>> = listing.lines().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(lines[0][..4], ["drwxr-xr-x", "0/0", "0", "1970-01-01"], "{listing}");
        assert_eq!(lines[1][..3], ["drwxr-x---", "65532/65532", "0"], "{listing}");
        assert_eq!(lines[2][..3], ["-rw-r--r--", "0/0", "7"], "{listing}");
        assert!(lines[2].ends_with(&["etc/name"]), "{listing}");
    }

    #[test]
    fn a_name_that_does_not_fit_is_refused() {
        assert!(write_tar(&[(&"a".repeat(101), 0o644, ROOT, b"")]).is_err());
    }
}

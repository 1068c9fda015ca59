//! Finds and unpacks the images that `cargo xtask image` writes.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;

use crate::programs;

/// The reason given to [`crate::skip!`] if there is no image.
pub const MISSING: &str = "no image here: run `cargo xtask image`";

/// The archive of a program's image, of kind `oci` or `docker`, if it has been built.
pub fn archive(program: &str, kind: &str) -> Option<PathBuf> {
    let name = format!("images/{program}.{kind}.tar");
    let directory = programs::directory();
    directory.ancestors().map(|at| at.join(&name)).find(|path| path.is_file())
}

/// Unpacks an archive. Preserves modes, and also owners if the caller is root.
pub fn untar(archive: &Path, into: &Path) -> anyhow::Result<()> {
    let mut tar = Command::new("tar");
    programs::run(tar.arg("-xpf").arg(archive).arg("-C").arg(into))?.ok()?;
    Ok(())
}

/// Unpacks an OCI archive into `archive` and its layers into `root`. Returns the image's configuration.
pub fn unpack(oci: &Path, archive: &Path, root: &Path) -> anyhow::Result<Value> {
    untar(oci, archive)?;
    let blob = |descriptor: &Value| {
        let digest = descriptor["digest"].as_str().and_then(|digest| digest.strip_prefix("sha256:"));
        Ok::<_, anyhow::Error>(
            archive.join("blobs/sha256").join(digest.context("a descriptor has a digest")?),
        )
    };
    let read = |path: PathBuf| Ok::<Value, anyhow::Error>(serde_json::from_slice(&std::fs::read(path)?)?);
    let index = read(archive.join("index.json"))?;
    let manifest = read(blob(&index["manifests"][0])?)?;
    let layers = manifest["layers"].as_array().context("an image has layers")?;
    ensure!(!layers.is_empty(), "the image has no layer");
    for layer in layers {
        untar(&blob(layer)?, root)?;
    }
    read(blob(&manifest["config"])?)
}

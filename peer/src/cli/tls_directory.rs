//! Chooses the directory with the peer's certificate and key if `tls.directory` is not set: the default, or
//! that of earlier versions.

use std::path::{Path, PathBuf};

use sorcha_config::LoadedConfig;
use sorcha_config::problem::Origin;

/// Survives a reboot.
pub(super) const DEFAULT: &str = "/var/lib/sorcha/tls";
/// The default of earlier versions. Most systems empty /run at each start (file-hierarchy(7)).
const FORMER_DEFAULT: &str = "/run/sorcha/tls";
/// Emptied by most systems at each start.
const VOLATILE_DIRECTORIES: [&str; 2] = ["/run", "/var/run"];

/// The default directory, or that of earlier versions if only that one has files.
pub(super) fn default() -> PathBuf {
    choose_directory(Path::new(DEFAULT), Path::new(FORMER_DEFAULT)).to_owned()
}

fn choose_directory<'a>(default: &'a Path, former: &'a Path) -> &'a Path {
    let has_files = |path: &Path| std::fs::read_dir(path).is_ok_and(|mut files| files.next().is_some());
    if !has_files(default) && has_files(former) { former } else { default }
}

/// Sets `tls.directory` if the configuration does not.
pub(super) fn resolve(loaded: &mut LoadedConfig) {
    let setting = loaded.settings.iter_mut().find(|setting| setting.key == "tls.directory");
    let Some(setting) = setting.filter(|setting| setting.origin == Origin::Nowhere) else { return };
    loaded.config.tls.directory = default();
    setting.value = loaded.config.tls.directory.display().to_string();
}

/// Whether most systems empty this directory at each start.
pub(super) fn is_volatile(directory: &Path) -> bool {
    VOLATILE_DIRECTORIES.iter().any(|volatile| directory.starts_with(volatile))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_at_the_former_place_are_used_until_there_are_some_at_the_new_one() {
        let base = tempfile::tempdir().expect("a temporary directory");
        let default = base.path().join("new");
        let former = base.path().join("old");
        assert_eq!(choose_directory(&default, &former), default, "neither is there");
        std::fs::create_dir(&former).expect("made");
        assert_eq!(choose_directory(&default, &former), default, "an empty one holds nothing");
        std::fs::write(former.join("alice.crt"), "").expect("written");
        assert_eq!(choose_directory(&default, &former), former);
        std::fs::create_dir(&default).expect("made");
        assert_eq!(choose_directory(&default, &former), former);
        std::fs::write(default.join("tls.crt"), "").expect("written");
        assert_eq!(choose_directory(&default, &former), default);
        assert!(is_volatile(Path::new(FORMER_DEFAULT)) && !is_volatile(Path::new(DEFAULT)));
    }
}

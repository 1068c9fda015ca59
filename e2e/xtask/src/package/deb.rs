//! Debian packages (deb(5)): an `ar` archive of a version, the control files, and the files to install.

use std::process::Command;

use anyhow::Result;

use super::files::{File, archive, gzip};
use crate::image::archive::{Entry, ROOT, write_tar_at};
use crate::shell::output;

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The first paragraph of every long description.
const ABOUT: &str = " The peers of a Sorcha network store signed transactions and pass them to each
 other over mutually authenticated links, without a central server.";
/// In the format of Debian Policy § 12.5.1. Debian ships the text of the licence itself.
const COPYRIGHT: &str = "Format: https://www.debian.org/doc/packaging-manuals/copyright-format/1.0/
Upstream-Name: Sorcha Peer Network

Files: *
Copyright: 2026 The authors of the Sorcha Peer Network
License: Apache-2.0
 On Debian systems the text of the Apache License, Version 2.0, is in
 /usr/share/common-licenses/Apache-2.0.
";

/// What differs between the packages.
pub(super) struct Package<'a> {
    pub(super) name: &'a str,
    /// Under 80 characters.
    pub(super) synopsis: &'a str,
    /// One line under 80 characters.
    pub(super) contents: &'a str,
    /// The field `Depends`; may be empty.
    pub(super) depends: &'a str,
    /// Maintainer scripts: name and content.
    pub(super) scripts: &'a [(&'a str, &'a str)],
    /// The file that `preinst` runs to check an upgrade. dpkg unpacks only the control files before that, so
    /// they get a copy, as `NAME.new`. dpkg does not keep a control file with a dot in its name.
    pub(super) checks_upgrade: Option<&'a File>,
    /// Below `/usr`.
    pub(super) files: &'a [File],
}

/// What all packages of one build share.
pub(super) struct Build<'a> {
    pub(super) architecture: &'a str,
    /// `Name <address>`.
    pub(super) maintainer: &'a str,
    /// The time of all files.
    pub(super) unix_seconds: u64,
}

impl Package<'_> {
    pub(super) fn to_bytes(&self, build: &Build<'_>) -> Result<Vec<u8>> {
        let documents = self.documents(build)?;
        let files: Vec<&File> = self.files.iter().chain(&documents).collect();
        let control = self.control(build, files.iter().map(|file| file.content.len()).sum());
        let mut control_files: Vec<Entry<'_>> = vec![("control", 0o644, ROOT, control.as_bytes())];
        control_files
            .extend(self.scripts.iter().map(|(name, content)| (*name, 0o755, ROOT, content.as_bytes())));
        let checker_name = format!("{}.new", self.name);
        control_files.extend(
            self.checks_upgrade.map(|file| (checker_name.as_str(), 0o755, ROOT, file.content.as_slice())),
        );
        let mut package = b"!<arch>\n".to_vec();
        add_member(&mut package, "debian-binary", b"2.0\n");
        add_member(
            &mut package,
            "control.tar.gz",
            &gzip(&write_tar_at(&control_files, build.unix_seconds)?)?,
        );
        add_member(&mut package, "data.tar.gz", &archive(&files, "usr/", build.unix_seconds)?);
        Ok(package)
    }

    fn control(&self, build: &Build<'_>, installed_bytes: usize) -> String {
        let Self { name, synopsis, contents, depends, .. } = self;
        let Build { architecture, maintainer, .. } = build;
        let depends = if depends.is_empty() { String::new() } else { format!("Depends: {depends}\n") };
        let kibibytes = installed_bytes.div_ceil(1024);
        format!(
            "Package: {name}\nVersion: {VERSION}\nArchitecture: {architecture}\nMaintainer: {maintainer}\n\
             Installed-Size: {kibibytes}\n{depends}Section: net\nPriority: optional\n\
             Description: {synopsis}\n{ABOUT}\n .\n {contents}\n"
        )
    }

    /// The files that Debian Policy § 12.5 and § 12.7 require, and the reason for linking statically, which §
    /// 10.1 asks for.
    fn documents(&self, build: &Build<'_>) -> Result<Vec<File>> {
        let name = self.name;
        let maintainer = build.maintainer;
        let date =
            output(Command::new("date").args(["-u", "-R", "-d", &format!("@{}", build.unix_seconds)]))?;
        let changelog = format!(
            "{name} ({VERSION}) unstable; urgency=medium\n\n  * Version {VERSION}. CHANGELOG.md in the sources lists the changes.\n\n -- {maintainer}  {}\n",
            date.trim()
        );
        let overrides = format!(
            "# The programs are linked statically, so that one package serves every release of Debian and Ubuntu.\n\
             {name}: statically-linked-binary *\n{name}: shared-library-lacks-prerequisites *\n"
        );
        Ok(vec![
            File::plain(format!("share/doc/{name}/copyright"), COPYRIGHT),
            File::plain(format!("share/doc/{name}/changelog.gz"), gzip(changelog.as_bytes())?),
            File::plain(format!("share/lintian/overrides/{name}"), overrides),
        ])
    }
}

/// A member of an `ar` archive (deb(5) takes the common format without long names).
fn add_member(archive: &mut Vec<u8>, name: &str, content: &[u8]) {
    let time = 0;
    let owner = 0;
    let mode = "100644";
    let length = content.len();
    archive.extend(format!("{name:<16}{time:<12}{owner:<6}{owner:<6}{mode:<8}{length:<10}`\n").bytes());
    archive.extend(content);
    if length % 2 == 1 {
        archive.push(b'\n');
    }
}

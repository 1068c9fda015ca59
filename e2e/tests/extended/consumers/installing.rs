//! The commands with which a README installs its library.

use std::process::Command;

use sorcha_e2e::programs;

use crate::consumers::client::{Client, repository};

pub(crate) fn the_go_library_installs_without_a_module_proxy(_: &Client) -> anyhow::Result<()> {
    let (directory, readme) = (tempfile::tempdir()?, repository().join("clients/go/README.md"));
    let readme = std::fs::read_to_string(readme)?;
    let commands: Vec<&str> = readme.lines().filter(|line| line.starts_with("    go ")).collect();
    std::os::unix::fs::symlink(repository(), directory.path().join("sorcha"))?;
    let program = "package main\nimport peer \"sorcha.org/peer\"\nfunc main() { peer.FromEnv() }\n";
    std::fs::write(directory.path().join("main.go"), program)?;
    let script = format!("go mod init shop\n{}\ngo list -buildvcs=false -deps .", commands.join("\n"));
    let mut shell = Command::new("sh");
    let listed =
        programs::run(shell.args(["-ec", &script]).current_dir(&directory).env("GOPROXY", "off"))?.ok()?;
    assert!(listed.text().contains("sorcha.org/peer"), "{}", listed.text());
    Ok(())
}

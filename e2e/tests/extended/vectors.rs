//! An independent implementation of the protocol's computations agrees with every value of the test vectors.

use std::process::Command;

use sorcha_e2e::files::repository;
use sorcha_e2e::{programs, skip};

#[test]
fn another_implementation_agrees_with_the_vectors() -> anyhow::Result<()> {
    let script = repository("proto/vectors/check.py");
    // The script needs modular inverses, which came with Python 3.8.
    let mut version = Command::new("python3");
    version.args(["-c", "import sys; sys.exit(sys.version_info < (3, 8))"]);
    if !programs::run(&mut version).is_ok_and(|output| output.code == Some(0)) {
        skip!("python3 (3.8 or later) is missing");
    }
    let output = programs::run(Command::new("python3").arg(script))?.ok()?;
    assert!(output.text().lines().all(|line| line.ends_with("values agree")), "{}", output.text());
    assert!(output.text().lines().count() > 9, "{}", output.text());
    Ok(())
}

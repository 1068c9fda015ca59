//! Decides whether a test may use more than Rust, gcc and make. Each function returns the reason for
//! [`crate::skip!`] if it may not.

/// Fails in the basic run, so that it has the same tests on every machine.
pub fn full_run() -> Result<(), &'static str> {
    if sorcha_test_size::is_basic() {
        return Err("it is a part of `cargo xtask test --all`");
    }
    Ok(())
}

/// Fails in the basic run, and for any user but root.
pub fn root() -> Result<(), &'static str> {
    full_run()?;
    rustix::process::geteuid().is_root().then_some(()).ok_or("it needs root")
}

/// Fails in the basic run, and if the program is not on the PATH.
pub fn program(name: &str) -> Result<(), String> {
    full_run()?;
    let path = std::env::var_os("PATH").unwrap_or_default();
    if std::env::split_paths(&path).any(|folder| folder.join(name).is_file()) {
        return Ok(());
    }
    Err(format!("{name} is missing: run `cargo xtask test --install=tools`"))
}

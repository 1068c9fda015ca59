//! Waits until an API server serves its custom resource definitions.

use std::time::Duration;

use crate::programs::ProgramOutput;
use crate::wait;

/// Waits until every definition is established. `kubectl` runs the program with the given arguments.
///
/// One `kubectl wait` is not enough: it fails at once if a new definition still has `conditions: null`.
pub fn await_established(kubectl: impl Fn(&[&str]) -> anyhow::Result<ProgramOutput>) -> anyhow::Result<()> {
    let args = ["wait", "--for=condition=Established", "--timeout=5s", "crd", "--all"];
    let ask = || Ok(kubectl(&args)?.ok()?.text());
    wait::for_answer("the state of the definitions", Duration::from_secs(60), ask, |_| true).map(drop)
}

//! Runs a part of a test in another network namespace than that of the calling thread.

use std::os::fd::AsFd as _;
use std::path::Path;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

/// Runs `work` in the namespace in which this program has started, also if the calling thread has entered a
/// host of a lab.
pub(crate) fn run_outside_hosts<T: Send>(work: impl FnOnce() -> T + Send) -> anyhow::Result<T> {
    let of_program = Path::new("/proc/self/ns/net");
    // Changing the namespace needs root, which only the tests with hosts have.
    if std::fs::read_link(of_program).ok() == std::fs::read_link("/proc/thread-self/ns/net").ok() {
        return Ok(work());
    }
    run_in_namespace(of_program, work)
}

/// Runs `work` on a new thread in the namespace that this file stands for.
pub(crate) fn run_in_namespace<T: Send>(
    namespace: &Path,
    work: impl FnOnce() -> T + Send,
) -> anyhow::Result<T> {
    let file = std::fs::File::open(namespace)?;
    let there = || {
        move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network))?;
        anyhow::Ok(work())
    };
    std::thread::scope(|scope| scope.spawn(there).join()).expect("the work does not panic")
}

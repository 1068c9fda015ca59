//! Limits of this process, set at its start.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the soft limit of open files and connections to the hard limit. Shells, systemd and container
/// engines set the soft limit to 1,024 for the sake of select(2), and expect programs that need more to raise
/// it (systemd.exec(5), `LimitNOFILE=`).
pub fn raise_open_files() {
    let limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        // If this fails, the process keeps its soft limit; `preflight` and the metric `process_max_fds` show
        // that limit.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum });
    }
}

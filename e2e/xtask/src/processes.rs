//! Finds, signals and waits for processes of this machine, so that xtask leaves none behind. It reads /proc:
//! on other systems than Linux it finds none.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

use crate::shell::retry;

/// Every running process with its parent.
fn parents() -> BTreeMap<i32, i32> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let running = pids.filter_map(|pid| {
        let (parent, state) = parse_stat(&std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)?;
        // Skip zombies: a process that has ended is listed until its parent reaps it.
        (!matches!(state, 'Z' | 'X')).then_some((pid, parent))
    });
    running.collect()
}

/// (parent, state) of a line of /proc/PID/stat (proc(5)); the name in parentheses may hold anything.
fn parse_stat(stat: &str) -> Option<(i32, char)> {
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    let state = fields.next()?.chars().next()?;
    Some((fields.next()?.parse().ok()?, state))
}

pub(crate) fn descendants(root: u32) -> BTreeSet<i32> {
    let parents = parents();
    let mut found = BTreeSet::new();
    let mut open = vec![root.cast_signed()];
    while let Some(parent) = open.pop() {
        let children = parents.iter().filter(|(_, of)| **of == parent).map(|(pid, _)| *pid);
        open.extend(children.filter(|pid| found.insert(*pid)));
    }
    found
}

/// Waits until none of these processes runs; an error names those that still do after `limit`.
pub(crate) fn wait_until_ended(pids: &BTreeSet<i32>, limit: Duration) -> Result<()> {
    retry(limit, Duration::from_millis(50), || {
        let parents = parents();
        let left: Vec<&i32> = pids.iter().filter(|pid| parents.contains_key(pid)).collect();
        ensure!(left.is_empty(), "these processes still run: {left:?}");
        Ok(())
    })
}

/// Sends a signal; a process that has ended is no error.
pub(crate) fn signal(pid: i32, signal: Signal) {
    if let Some(pid) = Pid::from_raw(pid) {
        let _ended = kill_process(pid, signal);
    }
}

/// Kills a child and all its descendants.
pub(crate) fn kill_tree(child: &mut std::process::Child) {
    let descendants = descendants(child.id());
    let _ended = child.kill();
    for pid in descendants {
        signal(pid, Signal::KILL);
    }
    let _reaped = child.wait();
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn a_name_with_parentheses_and_spaces_is_no_obstacle() {
        assert_eq!(parse_stat("12 (a) b) c) S 7 12 12 0"), Some((7, 'S')));
        assert_eq!(parse_stat("nonsense"), None);
    }

    #[test]
    fn a_killed_tree_leaves_no_process() {
        let mut shell = std::process::Command::new("sh").args(["-c", "sleep 60 & sleep 60"]).spawn().unwrap();
        let started = Instant::now();
        while descendants(shell.id()).len() < 2 && started.elapsed() < Duration::from_secs(60) {
            std::thread::sleep(Duration::from_millis(5));
        }
        let below = descendants(shell.id());
        assert_eq!(below.len(), 2);
        assert!(wait_until_ended(&below, Duration::ZERO).is_err());
        kill_tree(&mut shell);
        wait_until_ended(&below, Duration::from_secs(60)).unwrap();
    }
}

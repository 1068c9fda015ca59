//! Ends a command together with the programs that it has started.
//!
//! The command leads a process group. Programs such as `timeout` move their children into another group, so
//! the groups of all descendants are signalled too.

use std::cell::RefCell;
use std::collections::HashSet;
use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitOptions, getpgrp, getpid, kill_process_group,
    test_kill_process_group, waitid, waitpid,
};
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};

/// The time between SIGTERM and SIGKILL. Guess: enough for a script to release a lock or roll back.
const GRACE: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How often a running command is checked for a wait at the terminal. Guess: at once, for a person.
const TERMINAL_CHECK_INTERVAL: Duration = Duration::from_millis(500);

thread_local! {
    /// The running commands, whose exit codes [`reap_orphans`] must leave to their [`ProcessTree`].
    static LEADERS: RefCell<HashSet<Pid>> = RefCell::default();
}

/// How the wait for a command has ended.
pub(super) enum Ending {
    Exited(ExitStatus),
    /// The kernel has stopped the command, because only the foreground may ask for input at the terminal.
    WantsTerminal,
}

/// A running command. If it is dropped before the command has ended, it kills all its processes.
pub(super) struct ProcessTree {
    leader: Child,
    leader_id: Pid,
    /// The process groups that may still have to be killed.
    groups: HashSet<Pid>,
}

impl ProcessTree {
    pub(super) fn spawn(command: &mut Command) -> io::Result<Self> {
        // Ctrl-C in a terminal then reaches only the worker, which lets the command finish.
        let leader = command.process_group(0).spawn()?;
        let leader_id =
            leader.id().and_then(|id| Pid::from_raw(id.cast_signed())).expect("it is not reaped yet");
        LEADERS.with_borrow_mut(|leaders| leaders.insert(leader_id));
        Ok(Self { leader, leader_id, groups: HashSet::from([leader_id]) })
    }

    /// Waits for the command itself. Programs that it leaves running in the background continue.
    pub(super) async fn wait(&mut self) -> io::Result<Ending> {
        loop {
            if let Ok(status) = tokio::time::timeout(TERMINAL_CHECK_INTERVAL, self.leader.wait()).await {
                self.groups.clear();
                return status.map(Ending::Exited);
            }
            let stop = waitid(WaitId::Pid(self.leader_id), WaitIdOptions::STOPPED | WaitIdOptions::NOHANG);
            let signal = stop.ok().flatten().and_then(|stop| stop.stopping_signal());
            if signal.is_some_and(|signal| [Signal::TTIN, Signal::TTOU].map(Signal::as_raw).contains(&signal))
            {
                return Ok(Ending::WantsTerminal);
            }
        }
    }

    /// Asks all processes to end, and kills those that are left after [`GRACE`].
    pub(super) async fn terminate(mut self) {
        self.signal(Signal::TERM);
        let ending = async {
            while !self.groups.is_empty() {
                tokio::time::sleep(POLL_INTERVAL).await;
                // The leader's group exists until the leader is reaped.
                let _running = self.leader.try_wait();
                self.groups.retain(|group| test_kill_process_group(*group).is_ok());
            }
        };
        let _timed_out = tokio::time::timeout(GRACE, ending).await;
    }

    fn signal(&mut self, signal: Signal) {
        add_descendant_groups(&mut self.groups);
        for group in &self.groups {
            let _ended = kill_process_group(*group, signal);
        }
    }
}

impl Drop for ProcessTree {
    fn drop(&mut self) {
        if !self.groups.is_empty() {
            self.signal(Signal::KILL);
        }
        LEADERS.with_borrow_mut(|leaders| leaders.remove(&self.leader_id));
    }
}

/// As process 1 of a container, the worker inherits every process whose parent ends. This reaps them when
/// they end, so that they do not fill the process table. In any other process it returns at once.
pub(crate) async fn reap_orphans() -> io::Result<()> {
    if getpid() != Pid::INIT {
        return Ok(());
    }
    let mut endings = signal(SignalKind::child())?;
    while endings.recv().await.is_some() {
        for child in list_processes().into_iter().filter(|process| process.parent == Pid::INIT) {
            if !LEADERS.with_borrow(|leaders| leaders.contains(&child.id)) {
                let _running = waitpid(Some(child.id), WaitOptions::NOHANG);
            }
        }
    }
    Ok(())
}

struct ProcessEntry {
    id: Pid,
    parent: Pid,
    group: Pid,
}

/// Adds the group of each process whose parent is in one of the groups, except the worker's own group.
fn add_descendant_groups(groups: &mut HashSet<Pid>) {
    let processes = list_processes();
    let own_group = getpgrp();
    loop {
        let members = processes.iter().filter(|process| groups.contains(&process.group));
        let parents: HashSet<Pid> = members.map(|process| process.id).collect();
        let children = processes.iter().filter(|process| parents.contains(&process.parent));
        let count = groups.len();
        groups.extend(children.map(|child| child.group).filter(|group| *group != own_group));
        if groups.len() == count {
            return;
        }
    }
}

/// Empty on a system without `/proc`.
fn list_processes() -> Vec<ProcessEntry> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| read_process(entry.file_name().to_str()?)).collect()
}

/// Reads `ID (NAME) STATE PARENT GROUP …` (proc_pid_stat(5)). The name may contain any bytes.
fn read_process(id: &str) -> Option<ProcessEntry> {
    let parse = |text: &str| Pid::from_raw(text.parse().ok()?);
    let id = parse(id)?;
    let stat = std::fs::read(format!("/proc/{}/stat", id.as_raw_nonzero())).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(1);
    let parent = parse(fields.next()?)?;
    let group = parse(fields.next()?)?;
    Some(ProcessEntry { id, parent, group })
}

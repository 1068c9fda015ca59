//! Records how a file of rights changes. A snapshot in the state directory also reveals changes that were
//! made while the peer was stopped.

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::entry::{Actor, Entry, Source};
use super::log::AdminLog;
use super::snapshot::{FileItem, open_snapshot};

/// The content of a file as it was last recorded.
#[derive(Debug)]
pub struct TrackedFile {
    log: AdminLog,
    name: &'static str,
    kind: &'static str,
    snapshot: Option<PathBuf>,
    items: BTreeSet<FileItem>,
}

impl TrackedFile {
    /// Reads the snapshot of the file that people know as `name`. Without a snapshot, all content is recorded
    /// as added.
    pub fn open(log: &AdminLog, name: &'static str, kind: &'static str) -> Self {
        let snapshot = log.path_of(&format!("admin-log.{name}.json"));
        let items = snapshot.clone().and_then(|path| open_snapshot(path).load()).unwrap_or_default();
        Self { log: log.clone(), name, kind, snapshot, items }
    }

    /// Records the differences from the last content.
    pub fn update(&mut self, items: BTreeSet<FileItem>) {
        if items == self.items {
            return;
        }
        let removed = self.items.difference(&items).map(|item| format!("removed: {}", item.text));
        let added = items.difference(&self.items).map(|item| format!("added: {}", item.text));
        for message in removed.chain(added) {
            let actor = Actor::new(Source::Peer, format!("file {}", self.name));
            self.log.add(Entry::new(actor, self.kind, message));
        }
        if let Some(path) = &self.snapshot {
            self.log.set_snapshot(path.clone(), items.clone());
        }
        self.items = items;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_records_only_what_has_changed_meanwhile() {
        let state = tempfile::tempdir().unwrap();
        for line in ["ban paris", "ban paris", "ban rome"] {
            let log = AdminLog::new(state.path());
            TrackedFile::open(&log, "denied", "ban.configured")
                .update(BTreeSet::from([line.to_owned().into()]));
            log.save().unwrap();
        }
        let (entries, _) = AdminLog::new(state.path()).read();
        let messages: Vec<&str> = entries.iter().map(|entry| entry.message.as_str()).collect();
        assert_eq!(messages, ["added: ban paris", "removed: ban paris", "added: ban rome"]);
    }
}

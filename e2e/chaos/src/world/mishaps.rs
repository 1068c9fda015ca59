//! Begins and ends each kind of mishap, and journals how it impairs the peers.

use std::fs::File;

use anyhow::{Context as _, Result};
use rustix::process::Signal;
use sorcha_e2e::lab::Host;
use tempfile::TempDir;

use super::backup::Backup;
use super::disk::IDENTITY;
use super::line::Cut;
use super::machine::Machines;
use crate::cast::Peer;
use crate::history::step::Mishap;
use crate::journal::{Event, Impairment, Journal};

/// What ends a mishap.
pub(super) enum Ending {
    Start(Peer),
    Thaw(Peer),
    Heal(Cut),
    DeleteFiller(File),
    RestoreDisk { peer: Peer, copy: TempDir, copied_ms: u64 },
    EndReadErrors(Peer),
    CorrectClock { peer: Peer, offset_seconds: i64 },
    StartWriter,
    RevealVolume,
    Nothing,
}

/// All that a mishap can strike.
pub(super) struct Targets<'a> {
    pub(super) machines: &'a Machines,
    pub(super) shop_router: Option<&'a Host>,
    pub(super) backup: &'a Backup,
    pub(super) journal: &'a Journal,
}

impl Targets<'_> {
    /// Returns `None` if the mishap does not apply now.
    pub(super) fn begin(&self, mishap: Mishap) -> Result<Option<Ending>> {
        if !self.is_possible(mishap) {
            return Ok(None);
        }
        let machine = |peer| self.machines.get(peer);
        for (peer, impairment) in list_impairments(mishap) {
            machine(peer).record_impaired(impairment);
        }
        Ok(Some(match mishap {
            Mishap::Kill { peer } => {
                machine(peer).stop(Signal::KILL)?;
                Ending::Start(peer)
            }
            Mishap::Stop { peer } => {
                machine(peer).stop(Signal::TERM)?;
                Ending::Start(peer)
            }
            Mishap::Freeze { peer } => {
                machine(peer).process.freeze()?;
                Ending::Thaw(peer)
            }
            Mishap::Cut { peer } => Ending::Heal(machine(peer).line.cut()?),
            Mishap::Partition => {
                let [office, depot] = Peer::ISSUERS.map(machine);
                Ending::Heal(office.line.cut_from(&depot.line)?)
            }
            Mishap::LineDown => {
                Ending::Heal(Cut::of_router(self.shop_router.context("the tills share no router")?)?)
            }
            Mishap::FullDisk { peer } => {
                let filler = machine(peer).disk.fill()?;
                self.journal.record(Event::DiskFilled { peer: peer.to_string() });
                Ending::DeleteFiller(filler)
            }
            Mishap::LostDisk { peer } => {
                machine(peer).stop(Signal::KILL)?;
                machine(peer).record_disk_replaced(None);
                machine(peer).disk.delete_all_but(&IDENTITY)?;
                Ending::Start(peer)
            }
            Mishap::RestoredDisk { peer } => self.copy_disk(peer)?,
            Mishap::ReadErrors { peer } => {
                machine(peer).begin_read_errors()?;
                Ending::EndReadErrors(peer)
            }
            Mishap::WrongClock { peer, offset_seconds } => {
                machine(peer).clock.shift(offset_seconds)?;
                Ending::CorrectClock { peer, offset_seconds }
            }
            Mishap::KillBackup => {
                self.backup.kill_writer();
                Ending::StartWriter
            }
            Mishap::UnmountBackup => {
                self.backup.hide_volume()?;
                Ending::RevealVolume
            }
            Mishap::LostBackupFile { pick } => {
                let Some(file) = self.backup.delete_file(pick)? else { return Ok(None) };
                self.journal.record(Event::Note(format!("The backup has lost {file}.")));
                Ending::Nothing
            }
        }))
    }

    pub(super) fn end(&self, mishap: Mishap, ending: Ending) -> Result<()> {
        let machine = |peer| self.machines.get(peer);
        match ending {
            Ending::Start(peer) => machine(peer).start()?,
            Ending::Thaw(peer) => machine(peer).process.thaw(),
            Ending::Heal(cut) => cut.heal()?,
            Ending::DeleteFiller(filler) => drop(filler),
            Ending::RestoreDisk { peer, copy, copied_ms } => {
                machine(peer).stop(Signal::KILL)?;
                machine(peer).record_disk_replaced(Some(copied_ms));
                machine(peer).disk.restore(copy.path())?;
                machine(peer).start()?;
            }
            Ending::EndReadErrors(peer) => machine(peer).end_read_errors()?,
            Ending::CorrectClock { peer, offset_seconds } => machine(peer).clock.shift(-offset_seconds)?,
            Ending::StartWriter => self.backup.start_writer()?,
            Ending::RevealVolume => self.backup.reveal_volume()?,
            Ending::Nothing => {}
        }
        for (peer, impairment) in list_impairments(mishap) {
            machine(peer).record_recovered(impairment);
        }
        Ok(())
    }

    fn is_possible(&self, mishap: Mishap) -> bool {
        let process = |peer| &self.machines.get(peer).process;
        match mishap {
            Mishap::Freeze { peer } | Mishap::RestoredDisk { peer } => process(peer).is_running(),
            Mishap::ReadErrors { peer } | Mishap::WrongClock { peer, .. } => process(peer).has_library(),
            Mishap::LineDown => self.shop_router.is_some(),
            _ => true,
        }
    }

    /// Freezes the peer meanwhile, so that the copy is as consistent as the snapshot of a volume.
    fn copy_disk(&self, peer: Peer) -> Result<Ending> {
        let machine = self.machines.get(peer);
        let copied_ms = self.journal.now_ms();
        machine.process.freeze()?;
        let copy = machine.disk.copy()?;
        machine.process.thaw();
        Ok(Ending::RestoreDisk { peer, copy, copied_ms })
    }
}

/// The impairments that last as long as a mishap. A machine journals by itself that its peer is down.
fn list_impairments(mishap: Mishap) -> Vec<(Peer, Impairment)> {
    match mishap {
        Mishap::Freeze { peer } => vec![(peer, Impairment::Frozen)],
        Mishap::Cut { peer } => vec![(peer, Impairment::Isolated)],
        Mishap::Partition => Peer::ISSUERS.map(|peer| (peer, Impairment::Partitioned)).into(),
        Mishap::LineDown => Peer::TILLS.map(|peer| (peer, Impairment::LineDown)).into(),
        Mishap::FullDisk { peer } => vec![(peer, Impairment::DiskFull)],
        Mishap::ReadErrors { peer } => vec![(peer, Impairment::ReadErrors)],
        Mishap::WrongClock { peer, offset_seconds } => {
            vec![(peer, Impairment::Clock { ahead_ms: offset_seconds.saturating_mul(1000) })]
        }
        _ => Vec::new(),
    }
}

//! A subscriber's program in the failover simulation: what it asks for, and what it does with an event.
//! `batches` and `stream` bring it the events.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use sorcha_peer_cursors::{Event, Members, Start, Subscription};

use super::cluster::Cluster;
use super::disk::Tenure;
use super::filters::RegisterSet;
use super::mix::{CursorMix, Style};
use super::origins::PRIVATE_NAME;
use super::process::Process;

/// The subscription from which a worker has got events.
pub(super) struct Source {
    pub(super) process: Rc<Process>,
    pub(super) tenure: Tenure,
    pub(super) registers: RegisterSet,
}

pub(super) struct Worker {
    pub(super) cluster: Rc<Cluster>,
    pub(super) cursor: CursorMix,
    /// What it reads at each keeper. They differ while only some keepers have loaded new rights.
    pub(super) registers: RefCell<Vec<RegisterSet>>,
    /// The keeper that has served its last request.
    pub(super) server: Cell<Option<usize>>,
}

impl Worker {
    pub(super) fn new(cluster: Rc<Cluster>, cursor: CursorMix) -> Self {
        let registers = RefCell::new(vec![cursor.registers; cluster.environment.mix.keepers]);
        Self { cluster, cursor, registers, server: Cell::new(None) }
    }

    pub(super) fn registers_at(&self, keeper: usize) -> RegisterSet {
        self.registers.borrow()[keeper]
    }

    pub(super) fn subscription(&self, keeper: usize, takes_over: bool) -> Subscription {
        let environment = &self.cluster.environment;
        let registers = self.registers_at(keeper);
        let mix = &environment.mix;
        let names_registers = self.cursor.names_registers;
        let members = if !names_registers || !registers.contains(PRIVATE_NAME) {
            Members::All
        } else if mix.is_member(keeper) {
            Members::These(
                (0..mix.keepers).filter(|it| mix.is_member(*it)).map(|it| environment.ids[it]).collect(),
            )
        } else {
            Members::Unknown
        };
        let filter = Arc::new(registers.to_filter(names_registers, mix.is_member(keeper)));
        let start = if self.cursor.from_latest { Start::Latest } else { Start::Earliest };
        Subscription { filter, start, takes_over, members, wants_erasures: true }
    }

    /// Returns whether the handler has succeeded. Only workers that can park a transaction keep failing at
    /// one.
    pub(super) fn handle(&self, source: &Source, event: &Event) -> bool {
        let mut checker = self.cluster.environment.checker();
        let is_poison = matches!(event, Event::Transaction { stored, .. } if checker.find(&stored.envelope.id()).is_poison.get());
        if is_poison && self.cursor.style == Style::Shared {
            return false;
        }
        checker.note_handled(
            &source.process.disk.borrow(),
            self.cursor.name,
            source.tenure.0,
            source.registers,
            event,
        );
        true
    }

    /// A keeper has confirmed the acknowledgement of this event.
    pub(super) fn note_acknowledged(&self, source: &Source, event: &Event) {
        if let Event::Transaction { stored, .. } = event {
            let environment = &self.cluster.environment;
            environment.checker().note_acknowledged(
                source.process.disk.borrow().id,
                self.cursor.name,
                source.tenure,
                &stored.envelope.id(),
                environment.now(),
            );
        }
    }
}

//! Drives a peer's real `SequenceLedger` as `peer/node/src/absences/` does. The ledger finds the transactions
//! that retention has removed everywhere before this peer got them. For that it reads the store, and asks
//! linked peers for *reports* of what they have removed.

use sorcha_peer_core::event::{SendPriority, StoreFault};
use sorcha_peer_core::types::LinkId;
use sorcha_peer_cursors::ledger::{
    ExpiredRange, LedgerData, LedgerInput, LedgerOutput, Observation, keep_shared, select_latest,
};

use super::events::LifeEvent;
use super::state::State;
use super::transport;
use crate::check::absences::find_leak;
use crate::disk::read_numbers;
use crate::injected_fault::InjectedFault;
use crate::network::Item;
use crate::network::egress::Urgency;

/// The bytes of a range in a report, and of a request.
const RANGE_BYTES: u32 = 100;

/// Begins a check of the ledger if that is due now.
pub(super) fn wake(state: &mut State, peer: usize) {
    let machine = &mut state.machines[peer];
    let now = machine.now(state.now);
    let (Some(core), Some(host)) = (&machine.core, &mut machine.absences) else { return };
    if host.wake.take_if(|planned| *planned == state.now).is_none() {
        return;
    }
    let observation = Observation::read(core.view(), now);
    host.head_at_check = machine.disk.store.log.head();
    handle(state, peer, LedgerInput::Observation(observation));
}

/// Hands an input to the ledger, carries out its outputs, and schedules its next check.
pub(super) fn handle(state: &mut State, peer: usize, input: LedgerInput) {
    let machine = &mut state.machines[peer];
    let now = machine.now(state.now);
    let Some(host) = &mut machine.absences else { return };
    host.ledger.handle(now, &machine.disk.store, input);
    while let Some(output) = state.machines[peer].absences.as_mut().and_then(|host| host.ledger.poll_output())
    {
        carry_out(state, peer, output);
    }
    schedule_wake(state, peer);
}

/// Schedules the next check, unless the ledger waits for a read.
pub(super) fn schedule_wake(state: &mut State, peer: usize) {
    let machine = &mut state.machines[peer];
    let deadline = machine.absences.as_ref().and_then(|host| host.ledger.poll_deadline());
    let at = deadline.map(|deadline| machine.at(deadline).max(state.now));
    let Some(host) = machine.absences.as_mut().filter(|host| host.wake != at) else { return };
    host.wake = at;
    if let Some(at) = at {
        state.schedule(at, peer, LifeEvent::AbsenceCheck);
    }
}

fn carry_out(state: &mut State, peer: usize, output: LedgerOutput) {
    let machine = &mut state.machines[peer];
    let trouble = machine.disk.trouble;
    let injected = state.settings.injected;
    match output {
        LedgerOutput::Read(read) => {
            let result = if trouble.reads_fail {
                Err(StoreFault::Failed("the simulated disk does not read".into()))
            } else {
                let mut data = read_numbers(&machine.disk.store, &read);
                if let (Some(InjectedFault::ArrivalsHidden), LedgerData::Arrivals(arrivals)) =
                    (injected, &mut data)
                {
                    arrivals.retain(|(number, _)| !number.position.is_multiple_of(3));
                }
                Ok(data)
            };
            let at = state.now + state.settings.latency.read * trouble.slowness;
            state.schedule(at, peer, LifeEvent::AbsenceInput(Box::new(LedgerInput::Read(result))));
        }
        LedgerOutput::Ask { link, .. } => {
            if state.network.is_open(link) {
                send(state, peer, link, Item::ExpiredRequest, RANGE_BYTES);
            }
        }
        LedgerOutput::Save(times) if trouble.write_fault().is_none() => {
            machine.disk.store.expected_times = Some(times);
        }
        LedgerOutput::Save(_) => {
            state.schedule(state.now, peer, LifeEvent::AbsenceInput(Box::new(LedgerInput::SaveFailed)));
        }
        LedgerOutput::Missed(_) if injected == Some(InjectedFault::MissedDropped) => {}
        LedgerOutput::Missed(missed) => {
            state.trace.note(state.now, peer, format_args!("has missed {missed:?}"));
            if let Some(checker) = &mut state.checker {
                // A peer that keeps everything can still miss what the other peers delete.
                let mut retentions = machine.retention.into_iter().chain([state.settings.config.retention]);
                let has_retention =
                    retentions.any(|limits| limits.age.is_some() || limits.private_age.is_some());
                checker.on_missed(state.now, machine, &missed, has_retention);
            }
            if let Some(host) = &mut machine.absences {
                state.ledger.missed_warnings += u64::from(missed.count() > host.missed.count());
                host.missed = missed;
            }
        }
    }
}

/// Answers the request that a peer has got at this link end.
pub(super) fn answer_request(state: &mut State, peer: usize, link: LinkId) {
    let machine = &state.machines[peer];
    let asker = &state.machines[state.network.other(link)];
    if machine.absences.is_none() {
        return;
    }
    let all = ExpiredRange::list_for(asker.holds.is_partial(), &machine.disk.store);
    let report = select_latest(&keep_shared(machine.peer().view(), &asker.id, all));
    if let Some(checker) = &mut state.checker {
        checker.record(state.now, find_leak(machine, asker, &report));
    }
    let bytes = RANGE_BYTES * report.len() as u32;
    send(state, peer, link, Item::ExpiredReport(report.into()), bytes);
}

/// Hands the ledger the report that another peer has sent.
pub(super) fn receive_report(state: &mut State, peer: usize, sender: usize, report: Vec<ExpiredRange>) {
    let report = keep_shared(state.machines[peer].peer().view(), &state.machines[sender].id, report);
    handle(state, peer, LedgerInput::Report(report));
}

fn send(state: &mut State, peer: usize, link: LinkId, item: Item, bytes: u32) {
    transport::write(state, peer, link, Urgency::Frame(SendPriority::Bulk), item, bytes);
}

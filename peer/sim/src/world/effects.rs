//! Executes effects on the simulated disk, network and application. An effect is an `Output` by which a
//! peer's core (the protocol state machine) asks for I/O, such as a send, a dial or a write. `execute`
//! performs it and schedules the answer as a later `Input`.

use sorcha_peer_core::envelope::Envelope;
use sorcha_peer_core::event::{Input, Output, StoreFault, Verdict, Verifiable};
use sorcha_peer_core::register::StoredAs;
use sorcha_peer_core::types::TxId;

use super::state::State;
use super::{frames, observations, power, shortcuts, storage, transport};
use crate::check::ErasureChecker;
use crate::disk::Write;
use crate::peers::{Machine, Moment};
use crate::queue::Micros;
use crate::seal;

pub(super) fn execute(state: &mut State, peer: usize, output: Output) {
    if state.probe.is_recording {
        state.machines[peer].journal.record(&output);
    }
    let disk = &state.machines[peer].disk;
    let trouble = disk.trouble;
    let store = &disk.store;
    let read = state.settings.latency.read * trouble.slowness;
    match output {
        Output::Send { link, class, frame } => frames::send(state, peer, link, class, frame),
        Output::Dial { op, address, expect } => transport::dial(state, peer, op, address, expect),
        Output::DialThrough { op, relay, peer: target } => {
            transport::dial_through(state, peer, op, relay, target);
        }
        Output::DialLocal { op, address, peer: expect } => {
            shortcuts::dial_local(state, peer, op, address, expect);
        }
        Output::Punch(request) => shortcuts::punch(state, peer, request),
        Output::SavePunchedPaths(all) => state.machines[peer].disk.store.punched_paths = all,
        Output::SendBeacon => shortcuts::send_beacon(state, peer),
        Output::SaveHolders(all) => state.machines[peer].disk.store.holders = all,
        Output::SaveCountedTime(time) => state.machines[peer].disk.store.counted_time = Some(time),
        Output::SaveNeighbours(all) => state.machines[peer].disk.store.neighbours = all,
        Output::Close { link, reason } => transport::close(state, peer, link, reason),
        Output::Sign { op, header } => {
            let envelope = seal::envelope(header, &state.machines[peer].certificate);
            state.ledger.on_sealed(peer, envelope.id(), envelope.header());
            if let Some(checker) = &mut state.checker {
                checker.on_signed(state.now, peer, &envelope);
            }
            let now = state.now;
            state.observe_cursors(|checker, _| checker.on_signed(now, &envelope));
            if !power::crash_if_trapped(state, peer, Moment::Sealed) {
                after_signature(state, peer, Input::Signed { op, result: Ok(envelope) });
            }
        }
        Output::SignRecord { op, record } => {
            let record = seal::record(record, &state.machines[peer].certificate);
            after_signature(state, peer, Input::RecordSigned { op, result: Ok(record) });
        }
        Output::Verify { op, item } => {
            let verdict = state
                .probe
                .verdict
                .map_or_else(|| verify(&state.machines[peer], &item), |verdict| verdict(&item));
            after_signature(state, peer, Input::Verified { op, verdict });
        }
        Output::SignAgain { op, envelope, at } => {
            let envelope = seal::again(&envelope, at, &state.machines[peer].certificate);
            after_signature(state, peer, Input::Signed { op, result: Ok(envelope) });
        }
        Output::Persist { op, envelope, body, submitted } => {
            check_written(state, peer, &envelope, true);
            let body = state.bodies.share(body);
            storage::persist(state, peer, op, Write::Transaction { op, envelope, body, submitted });
        }
        Output::PersistHeader { op, envelope } => {
            check_written(state, peer, &envelope, false);
            storage::persist(state, peer, op, Write::Header { op, envelope });
        }
        Output::SaveErasure { op, erasure } => {
            state.check_erasures(peer, |checker, machine| checker.on_admitted(machine, &erasure));
            state.observe_cursors(|checker, _| checker.on_erasure(&erasure));
            storage::persist(state, peer, op, Write::Erasure { op, erasure });
        }
        Output::ProbeStore { op } => storage::persist(state, peer, op, Write::Probe { op }),
        Output::Purge { op } => storage::begin_purge(state, peer, op),
        Output::SaveConfirmations(all) => {
            state.check_erasures(peer, |checker, machine| checker.check_confirmations(machine, &all));
            storage::write_record(state, peer, Write::Confirmations(all));
        }
        Output::Replace { op, envelope } => {
            storage::persist(state, peer, op, Write::Replace { op, envelope });
        }
        Output::SaveRegister { op, update } => {
            storage::persist(state, peer, op, Write::Register { op, update });
        }
        Output::ReadLastNumbers { op, register } => {
            let numbers = (!trouble.reads_fail).then(|| store.last_numbers(register));
            state.answer(peer, read, Input::LastNumbersRead { op, numbers });
        }
        Output::RemoveFromOutbox(keys) => storage::write_record(state, peer, Write::Delivered(keys)),
        Output::ListOutbox { op, limit } => {
            let list = (!trouble.reads_fail).then(|| disk.outbox(limit));
            state.answer(peer, read, Input::OutboxListed { op, list });
        }
        Output::LookupIdempotencyKey { op, idempotency_key } => {
            let result = if trouble.reads_fail {
                Err(StoreFault::Failed("the simulated disk does not read".into()))
            } else {
                Ok(store.accepted.get(&idempotency_key).copied())
            };
            state.answer(peer, read, Input::IdempotencyKeyLookedUp { op, result });
        }
        Output::Load { op, id, what } => {
            let found = if trouble.reads_fail { None } else { store.load(&id, &what) };
            state.answer(peer, read, Input::Loaded { op, found });
        }
        Output::Lookup { op, ids } => {
            let presence = |id| if trouble.reads_fail { StoredAs::Absent } else { store.presence(id) };
            let held = ids.iter().map(presence).collect();
            state.answer(peer, read, Input::LookedUp { op, held });
            let at = state.now;
            if let Some(checker) = state.checker_of(peer) {
                checker.on_lookup(at, peer, &ids, read);
            }
        }
        Output::SummarizeRanges { op, queries, selection } => {
            let views =
                if trouble.reads_fail { Vec::new() } else { store.inspect(&queries, selection.as_ref()) };
            if let Some(checker) = &mut state.checker {
                checker.secrecy.on_summarized(peer, op, selection);
            }
            state.answer(peer, read, Input::RangesSummarized { op, views });
            power::crash_if_trapped(state, peer, Moment::Inspected);
        }
        Output::Expire { op, limits, private } => {
            let (expired, removed) = state.machines[peer].disk.expire(&limits, &private);
            report_removal(state, peer, &removed, Input::Expired { op, result: Some(expired) });
        }
        Output::Trim { op, register, before, ids } => {
            let (expired, removed) = state.machines[peer].disk.trim(register, before, &ids);
            report_removal(state, peer, &removed, Input::Expired { op, result: Some(expired) });
        }
        Output::SaveRecord { record } => storage::write_record(state, peer, Write::Remember(record)),
        Output::DeleteRecord { peer: forgotten } => {
            storage::write_record(state, peer, Write::Forget(forgotten));
        }
        Output::PingReply { rtt, .. } => {
            state.ledger.pings.extend(rtt.map(|rtt| rtt.as_micros() as Micros));
        }
        Output::DeclareReply { token, result: Ok(()) } => {
            state.check_erasures(peer, |checker, machine| checker.on_acknowledged(machine, token));
        }
        // Not simulated: no caller waits for holders or declarations, no peer gets a new certificate, nothing
        // is restored from a backup, frames are not packed, and bans do not survive a restart. The network
        // has only IPv4, so a probe of the other address family fails.
        Output::HoldersReply { .. }
        | Output::ObserveOtherFamily(_)
        | Output::DeclareReply { .. }
        | Output::AcceptExpired { .. }
        | Output::RestoreReply { .. }
        | Output::SaveBans(_)
        | Output::SetPacking { .. }
        | Output::RenewLink { .. } => {}
        Output::SubmitReply { token, result } => {
            let reply = result.map(|accepted| accepted.id).map_err(|refused| refused.to_string());
            let accepted = reply.is_ok();
            observations::record_reply(state, peer, token, reply);
            if accepted {
                power::crash_if_trapped(state, peer, Moment::Answered);
            }
        }
        Output::Event(event) => observations::record_event(state, peer, &event),
    }
}

/// Shows the checkers the transactions that retention has removed, and gives the peer the store's `answer`.
fn report_removal(state: &mut State, peer: usize, removed: &[TxId], answer: Input) {
    let now = state.now;
    if let Some(checker) = state.checker_of(peer) {
        checker.excuse_overtaken_frames(now, peer, removed);
        checker.on_expired(peer, removed);
    }
    state.observe_cursors(|checker, machines| checker.on_expired(now, &machines[peer], removed));
    state.answer(peer, state.settings.latency.sync, answer);
}

fn verify(machine: &Machine, item: &Verifiable) -> Verdict {
    match item {
        Verifiable::Envelope(envelope) if machine.distrusted.contains(&envelope.header().origin) => {
            Verdict::untrusted("the certificate is revoked")
        }
        _ => seal::verdict(item),
    }
}

/// Shows the checker a transaction that a peer hands to its disk.
fn check_written(state: &mut State, peer: usize, envelope: &Envelope, has_body: bool) {
    let Some(checker) = &mut state.checker else { return };
    checker.on_written(state.now, &state.machines[peer], envelope);
    let check = if has_body { ErasureChecker::on_body_written } else { ErasureChecker::check_header_alone };
    checker.record(state.now, check(&checker.erasures, peer, envelope));
}

/// Answers after the time of one signature operation. A single thread per peer signs and verifies, so
/// operations queue up.
fn after_signature(state: &mut State, peer: usize, input: Input) {
    let machine = &mut state.machines[peer];
    machine.verifying_until = machine.verifying_until.max(state.now) + state.settings.verify;
    let after = machine.verifying_until - state.now;
    state.answer(peer, after, input);
}

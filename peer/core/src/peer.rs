//! `Peer`, the state machine of one peer. This file dispatches each input and timer to its subsystem. The
//! driver calls `handle`, drains `poll_output`, and waits for `poll_deadline`.
//!
//! Each subsystem owns its state and may call lower ones. A procedure that spans several has its own file:
//!
//! | file | procedure |
//! |---|---|
//! | `messages.rs` | a frame arrives |
//! | `link_events.rs` | a link opens, becomes active or ends |
//! | `writes.rs` | a transaction is submitted, or a write to the store completes |
//! | `reads.rs` | a read from the store completes |
//! | `verdicts.rs` | a signature has been verified |
//! | `rounds.rs` | a round of reconciliation starts or ends |
//! | `participation.rs` | the peer leaves, suspends or rejoins a private register |
//! | `holders.rs` | the peer learns where another peer is, or how long it keeps transactions |
//! | `bans.rs` | a ban is added or lifted |
//! | `signals.rs` | a subsystem signals to higher-level ones |
//! | `shutdown.rs` | the peer drains, resumes or stops |

mod bans;
#[cfg(test)]
mod dial_tests;
mod holders;
mod link_events;
mod messages;
mod participation;
mod reads;
mod register_views;
#[cfg(test)]
mod regressions;
mod rounds;
mod shutdown;
mod signals;
mod start;
mod sync_state;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod traversal_tests;
mod verdicts;
mod views;
mod writes;

use self::bans::BanEnforcer;
use self::holders::HolderTracker;
use self::rounds::Rounds;
pub use self::start::Start;
pub use self::views::Views;
use crate::config::{Identity, ProtocolConfig};
use crate::context::erasure_table::ErasureTable;
use crate::context::timers::Timer;
use crate::context::{Context, Signal, StoreStatus};
use crate::dissemination::Dissemination;
use crate::durability::{Durability, WantedHolders};
use crate::erasures::{ErasureSource, Erasures};
use crate::event::{Input, Output, Privacy, Wake};
use crate::links::{ClockWatch, Heartbeats, Links, PendingPings};
use crate::membership::Membership;
use crate::registers::{self, DeclarationSource, Registers};
use crate::restore::Restores;
use crate::submission::Submissions;
use crate::sync::{self, Reconciliation};
use crate::traversal::{self, HintSource, Topology, Traversal};
use crate::trust::{self, Trust};
use crate::types::{Now, Time};

/// One peer as a state machine; see the crate's documentation for the contract.
#[derive(Debug)]
pub struct Peer {
    context: Context,
    links: Links,
    heartbeats: Heartbeats,
    clock: ClockWatch,
    pings: PendingPings,
    membership: Membership,
    traversal: Traversal,
    dissemination: Dissemination,
    sync: Reconciliation,
    durability: Durability,
    registers: Registers,
    erasures: Erasures,
    restores: Restores,
    submissions: Submissions,
    trust: Trust,
}

impl Peer {
    /// A peer that has just started; its first outputs wait in `poll_output`.
    pub fn new(config: ProtocolConfig, identity: Identity, start: Start, now: Now) -> Self {
        let Start { incarnation, seed, known, outbox, bans, registers, erasures, .. } = start;
        let store = StoreStatus::new(start.held, start.floor);
        let mut peer = Self {
            links: Links::default(),
            heartbeats: Heartbeats::default(),
            clock: ClockWatch::default(),
            pings: PendingPings::default(),
            membership: Membership::new(identity.peer(), now.wall),
            traversal: Traversal::default(),
            dissemination: Dissemination::new(config.fetch_bytes_max, now),
            sync: Reconciliation::new(start.held == 0, now.time),
            durability: Durability::new(outbox),
            registers: Registers::default(),
            erasures: Erasures::default(),
            restores: Restores::default(),
            submissions: Submissions::default(),
            trust: Trust::default(),
            context: Context::new(config, identity, incarnation, seed, store, now),
        };
        let ctx = &mut peer.context;
        ctx.clock.resume_count(start.counted_time.unwrap_or(now.wall));
        peer.registers.start(registers, ctx);
        ctx.registers.accept_expired(start.accepts_expired_before);
        ctx.erasures = ErasureTable::load(erasures);
        peer.erasures.start(ctx);
        peer.trust.start(bans, ctx);
        peer.membership.start(&known, peer.trust.bans.peers(), ctx);
        peer.traversal.start(&start.neighbours, &start.punched_paths, ctx);
        // `1`: one periodic round of reconciliation per sync interval.
        sync::plan_round(1, ctx);
        peer.durability.start(ctx);
        // `false`: a peer that has just started has not caught up with the network.
        peer.membership.connector.dial(false, &mut peer.membership.directory, &mut peer.links, ctx);
        participation::start(&mut peer);
        HolderTracker::of(&mut peer).start(&start.holders);
        peer
    }

    /// Changes the state once; drain `poll_output` afterwards.
    pub fn handle(&mut self, now: Now, input: Input) {
        let has_jumped = self.context.set_time(now);
        if has_jumped {
            link_events::handle_clock_jump(self);
        }
        self.dispatch_input(input);
        signals::deliver(self);
        // Subsystems queue evidence of other peers' misbehaviour. Enough evidence against a peer bans it.
        for evidence in std::mem::take(&mut self.context.evidence) {
            if let Some(ban) = trust::score_evidence(evidence, &mut self.context) {
                BanEnforcer::of(self).ban(ban);
            }
        }
    }

    /// The next output for the driver, in order; `None` when all are drained.
    pub fn poll_output(&mut self) -> Option<Output> {
        let outputs = &mut self.context.outputs;
        if outputs.is_empty() {
            // Clearing the empty queue moves it back to the start of its buffer, which the CPU has cached.
            outputs.clear();
        }
        outputs.pop_front()
    }

    /// When `handle` wants to be called with [`Input::Tick`] at the latest, and why.
    pub fn poll_deadline(&self) -> Option<(Time, Wake)> {
        self.context.timers.next()
    }

    /// Read-only views of the state.
    pub fn view(&self) -> Views<'_> {
        Views { peer: self }
    }

    fn dispatch_input(&mut self, input: Input) {
        let Self {
            context: ctx,
            links,
            membership,
            dissemination,
            sync,
            durability,
            registers,
            submissions,
            traversal,
            trust,
            ..
        } = self;
        match input {
            Input::Tick => self.tick(),
            Input::Submit(submit) => writes::submit(self, submit, Privacy::Optional),
            Input::SubmitPrivate(submit) => writes::submit(self, submit, Privacy::Required),
            Input::AwaitHolders { token, id, wanted, wait } => {
                durability.await_holders(token, id, WantedHolders::Count(wanted), wait, links, ctx);
            }
            Input::AwaitHolderOutside { token, id, domain, wait } => {
                membership.connector.want_links_outside(domain, ctx);
                durability.await_holders(token, id, WantedHolders::Outside(domain), wait, links, ctx);
            }
            Input::Declare { token, declaration } => {
                registers.receive_declaration(declaration, DeclarationSource::Caller(token), links, ctx);
            }
            Input::RestoreDeclaration { token, declaration, is_witnessed } => {
                registers.receive_declaration(
                    declaration,
                    DeclarationSource::Backup { token, is_witnessed },
                    links,
                    ctx,
                );
            }
            Input::Erase { token, erasure, is_restored } => {
                let source =
                    if is_restored { ErasureSource::Backup(token) } else { ErasureSource::Caller(token) };
                self.erasures.verify(erasure, source, ctx);
            }
            Input::Restore { token, transactions } => self.restores.begin(token, transactions, ctx),
            Input::AcceptExpired { token } => durability.retention.accept_expired(token, ctx),
            Input::ChangeParticipation { token, register, change } => {
                participation::change(self, token, register, change);
            }
            Input::Leaving { register, is_leaving } => ctx.copy_checks.set_leaving(register, is_leaving),
            Input::CheckCopies { register, is_new } => participation::check_copies(self, register, is_new),
            Input::TrustDomains { domains, sharing } => {
                ctx.config.trust_domains = domains;
                link_events::change_sharing(self, sharing);
            }
            Input::Removals { removed_at } => {
                for id in ctx.registers.set_removals(removed_at, &ctx.uri) {
                    ctx.signal(Signal::RegisterChanged { id, removed: Vec::new() });
                }
            }
            Input::Ping { token, peer } => {
                self.pings.send(token, &peer, membership.directory.checksum(), links, ctx);
            }
            Input::RetryOutbox { ids } => durability.retry_outbox(&ids, ctx),
            Input::DiscardOutbox { ids } => durability.discard_outbox(&ids, ctx),
            Input::Damaged { ids } => Rounds::of(self).replace_damaged(&ids),
            Input::TrustChanged => {
                // What was refused because of its signer may be acceptable now. Ask for it again, and forget
                // the results of reconciliation that count it as refused.
                registers::request_untrusted(links, ctx);
                dissemination.trust_changed();
                sync.sweeps.forget_all();
                verdicts::recheck_after_trust_change(self);
            }
            Input::CertificateChanged => membership.certificate_changed(links, ctx),
            Input::CertificateStart(not_before) => ctx.clock.set_certificate_start(not_before),
            Input::Addresses { addresses } => {
                membership.set_addresses(addresses, ctx);
                traversal::start_timers(ctx);
            }
            Input::LocalAddresses(addresses) => {
                if traversal.set_local_addresses(addresses, &mut Topology { membership, trust, links, ctx }) {
                    membership.connector.local_addresses_changed(&membership.directory, ctx);
                }
                HolderTracker::of(self).local_addresses_changed();
            }
            Input::BeaconHeard { peer, address } => {
                let net = &mut Topology { membership, trust, links, ctx };
                traversal.neighbours.add_hint(peer, address, HintSource::Beacon, net);
            }
            Input::OtherFamilyObserved(source) => traversal.other_family_observed(source, ctx),
            Input::Bootstrap { addresses } => {
                membership.connector.set_bootstrap(addresses, &membership.directory, ctx);
            }
            Input::Excluded(peers) => {
                membership.set_excluded(peers, links, ctx);
                ctx.signal(Signal::ShutOut);
            }
            Input::Roster(members) => membership.connector.dial_scheduler.roster = members,
            Input::CursorKeepers(keepers) => membership.connector.set_cursor_keepers(keepers, ctx),
            Input::Ban(ban) => BanEnforcer::of(self).ban(ban),
            Input::Unban(subject) => BanEnforcer::of(self).unban(subject),
            Input::Bans { configured } => BanEnforcer::of(self).configure(configured),
            Input::Drain { leaving, leave } => shutdown::begin_drain(self, leaving, leave),
            Input::CompareRegister(id) => Rounds::of(self).compare_register(id),
            Input::Resume => shutdown::resume(self),
            Input::Shutdown { leaving } => shutdown::shut_down(self, leaving),

            Input::LinkUp(up) => link_events::open_link(self, up),
            Input::LinkDown { link, reason } => link_events::end_link(self, link, reason),
            Input::DialFailed { op, error } => {
                traversal.dial_failed(op, &error, links, ctx);
                let Membership { connector, directory, gossip, .. } = membership;
                connector.dial_failed(op, error, directory, gossip, links, ctx);
            }
            Input::Frame { link, frame, .. } => messages::receive_frame(self, link, frame),
            Input::BadFrame { link, error } => links.fault(link, error, ctx),

            // Several subsystems request the same kinds of I/O. Here and below, a result goes to the
            // subsystem that has begun the operation `op`.
            Input::Signed { op, result } if durability.operations.contains(op) => {
                durability.signed_again(op, result, ctx);
            }
            Input::Signed { op, result } => {
                if let Some(key) = submissions.signed(op, result, ctx) {
                    // Mark the id as arriving while the transaction is being written.
                    dissemination.seen.pending(key.id, key.published);
                }
            }
            Input::RecordSigned { op, result } => shutdown::record_signed(self, op, result.ok()),
            Input::IdempotencyKeyLookedUp { op, result } => submissions.key_looked_up(op, result, ctx),
            Input::Verified { op, verdict } => verdicts::deliver_verdict(self, op, verdict),
            Input::Persisted { op, result } => writes::write_completed(self, op, result),
            Input::StoreRoom { body_bytes } => ctx.note_room(body_bytes),
            Input::Loaded { op, found } => reads::loaded(self, op, found),
            Input::LookedUp { op, held } => reads::looked_up(self, op, &held),
            Input::RangesSummarized { op, views } => reads::ranges_summarized(self, op, views),
            Input::Expired { op, result } if durability.trimming.operations.contains(op) => {
                durability.trimming.trimmed(op, result, ctx);
            }
            Input::Expired { op, result } => durability.retention.expired(op, result, ctx),
            Input::LastNumbersRead { op, numbers } => registers.report_last_numbers(op, numbers, links, ctx),
            Input::OutboxListed { op, list } => durability.outbox_listed(op, list, ctx),
        }
    }

    fn tick(&mut self) {
        for (timer, due) in self.context.timers.due(self.context.now.time) {
            self.context.timers.clear(timer);
            self.dispatch_timer(timer, due);
            signals::deliver(self);
        }
    }

    fn dispatch_timer(&mut self, timer: Timer, due: Time) {
        let Self {
            context: ctx,
            links,
            membership,
            dissemination,
            sync,
            durability,
            registers,
            submissions,
            traversal,
            trust,
            ..
        } = self;
        match timer {
            Timer::Dial => {
                membership.connector.dial(sync.catch_up.is_caught_up, &mut membership.directory, links, ctx);
            }
            Timer::Liveness => link_events::check_liveness(self, due),
            Timer::MembershipGossip => membership.gossip.send_batch(&membership.directory, links, ctx),
            Timer::Exchange => membership.exchange_records(sync.catch_up.is_caught_up, links, ctx),
            Timer::Acks => links.send_acks(ctx.now.time, ctx),
            Timer::Unacknowledged => dissemination.handle_overdue(&mut membership.network(links, ctx)),
            Timer::Announce => dissemination.send_announcements(links, ctx),
            Timer::Fetch => dissemination.fetch(links, ctx),
            Timer::Bodies => dissemination.request_chunks(links, ctx),
            Timer::Offers => dissemination.exchange_offers(&mut membership.network(links, ctx)),
            Timer::HeldBack => dissemination.release_held_back(links, ctx),
            Timer::SyncPeriodic => Rounds::of(self).start_periodic(),
            Timer::SyncRound => Rounds::of(self).advance(),
            Timer::Outbox => durability.ask_about_outbox(membership.directory.checksum(), links, ctx),
            Timer::OutboxWrite => durability.notify_delivered(ctx),
            Timer::Drain => shutdown::continue_drain(self),
            Timer::Holders => durability.ask_for_holders(links, ctx),
            Timer::ConfirmStored => dissemination.confirm_stored(links, ctx),
            Timer::FlowControl => submissions.start_delayed(links.count_backlog(ctx), ctx),
            Timer::Quarantine => verdicts::recheck_periodically(self),
            Timer::Forget => membership.forget_unreachable(links, ctx),
            Timer::Retention => {
                durability.retention.expire(links, ctx);
                trust.quarantine.drop_expired(|header, published| ctx.accepts(header, published));
            }
            Timer::Trim => {
                if let Some((link, ids)) = durability.trim(links, ctx) {
                    dissemination.serve_sync(link, ids, &mut membership.network(links, ctx));
                }
            }
            Timer::Registers => {
                for peer in registers.follow_up(links, ctx) {
                    sync.enqueue_private(peer, ctx);
                }
            }
            Timer::Erasures => self.erasures.follow_up(links, ctx),
            Timer::Purge => self.erasures.purge(ctx),
            Timer::Observe => {
                traversal::request_observations(&mut Topology { membership, trust, links, ctx });
            }
            Timer::Neighbours => {
                traversal.neighbours.check(&mut Topology { membership, trust, links, ctx });
            }
            Timer::Punches => traversal.check_punches(&mut Topology { membership, trust, links, ctx }),
            Timer::Bans => BanEnforcer::of(self).expire(),
        }
    }
}

//! The journal, indexed for the questions that several promises ask.

mod consumer;
mod order;
mod peer;
mod period;

use std::collections::{BTreeMap, BTreeSet};

pub(super) use consumer::{ConsumerFacts, Gap};
pub(super) use order::Order;
pub(super) use peer::PeerFacts;
pub(super) use period::Period;
use period::Timeline;

use crate::journal::{Entry, Event, Role};

/// "A peer that has to reconnect can take a minute" (docs/operating/status.md).
pub(super) const RECONNECT_MS: u64 = 60_000;
/// The time that a peer gets to start, or to notice a change. The docs say "within seconds".
pub(super) const NOTICE_MS: u64 = 10_000;
/// Peers hold back a transaction that is dated further ahead (docs/operating/status.md).
pub(super) const CLOCK_TOLERANCE_MS: u64 = 300_000;
/// The date of a removal may be rounded down to a second.
const REMOVAL_PRECISION_MS: u64 = 1_000;

/// A survey of a network that has had the time to converge.
pub(super) struct CalmCheck<'a> {
    /// From the beginning of the wait for convergence to the end of the survey.
    pub(super) period: Period,
    pub(super) survey: Period,
    /// By peer and register.
    pub(super) holdings: BTreeMap<&'a str, BTreeMap<&'a str, Listings<'a>>>,
}

/// How a peer lists a transaction.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Listed {
    WithBody,
    Erased,
    Void,
}

type Listings<'a> = [(Listed, &'a BTreeSet<String>); 3];

impl CalmCheck<'_> {
    /// How the peer listed the order.
    pub(super) fn listed(&self, peer: &str, order: &Order) -> Option<Listed> {
        self.listed_id(peer, order.register, order.id()?)
    }

    /// How the peer listed one transaction.
    pub(super) fn listed_id(&self, peer: &str, register: &str, id: &str) -> Option<Listed> {
        let listings = self.holdings.get(peer)?.get(register)?;
        listings.iter().find(|(_, ids)| ids.contains(id)).map(|(listed, _)| *listed)
    }

    /// Whether the peer listed the order with its body.
    pub(super) fn found(&self, peer: &str, order: &Order) -> bool {
        self.listed(peer, order) == Some(Listed::WithBody)
    }
}

struct ForcedRemoval<'a> {
    at_ms: u64,
    register: &'a str,
    writer: &'a str,
    reported: &'a BTreeSet<String>,
}

/// Everything that the model knows of a run.
#[derive(Default)]
pub(super) struct Facts<'a> {
    /// The transactions that consumers have processed for each order. A retry at another peer can create a
    /// second one.
    pub(super) processed_ids: BTreeMap<u64, BTreeSet<&'a str>>,
    pub(super) entries: &'a [Entry],
    pub(super) peers: BTreeMap<&'a str, PeerFacts<'a>>,
    pub(super) orders: BTreeMap<u64, Order<'a>>,
    /// The private register for which each order with a wrong register name was meant.
    pub(super) misaddressed: BTreeMap<u64, &'a str>,
    pub(super) consumers: BTreeMap<&'a str, ConsumerFacts<'a>>,
    pub(super) calm_checks: Vec<CalmCheck<'a>>,
    /// The applications that lack a right.
    pub(super) restricted: Timeline<&'a str>,
    unfinished_check: Option<CalmCheck<'a>>,
    private_registers: BTreeSet<&'a str>,
    /// Registers with the age at which their transactions expire.
    retentions: Timeline<(&'a str, u64)>,
    /// When the erasure of each transaction was first requested.
    erasures_ms: BTreeMap<&'a str, u64>,
    forced_removals: Vec<ForcedRemoval<'a>>,
    stalls: Vec<Period>,
    /// When all clocks jumped forward by a week.
    weeks_ms: Vec<u64>,
}

impl<'a> Facts<'a> {
    pub(super) fn new(entries: &'a [Entry]) -> Self {
        let mut facts = Self { entries, ..Self::default() };
        for entry in entries {
            facts.index(entry.at_ms, &entry.event);
        }
        facts
    }

    fn index(&mut self, at_ms: u64, event: &'a Event) {
        match event {
            Event::Stalled { began_ms } => self.stalls.push(Period::new(*began_ms, at_ms)),
            Event::WeekPassed => self.weeks_ms.push(at_ms),
            Event::CalmBegan { orders_before_ms } => {
                let period = Period::at(*orders_before_ms);
                let survey = Period::at(at_ms);
                self.unfinished_check = Some(CalmCheck { period, survey, holdings: BTreeMap::new() });
            }
            Event::Holdings { peer, register, ids, erased, void } => {
                if let Some(check) = &mut self.unfinished_check {
                    let listings = [(Listed::WithBody, ids), (Listed::Erased, erased), (Listed::Void, void)];
                    check.holdings.entry(peer.as_str()).or_default().insert(register.as_str(), listings);
                }
            }
            Event::CalmEnded => {
                if let Some(mut check) = self.unfinished_check.take() {
                    check.period.to_ms = at_ms;
                    check.survey.to_ms = at_ms;
                    self.calm_checks.push(check);
                }
            }
            Event::PeerStarted { peer, firm, released } => self.peer_mut(peer).start(at_ms, firm, *released),
            Event::Impaired { peer, impairment } => self.peer_mut(peer).impair(at_ms, *impairment),
            Event::Recovered { peer, impairment } => self.peer_mut(peer).recover(at_ms, *impairment),
            Event::DiskFilled { peer } => self.peer_mut(peer).fills_ms.push(at_ms),
            Event::DiskReplaced { peer, copied_ms } => {
                self.replace_disk(peer, Period::new(copied_ms.unwrap_or(0), at_ms));
            }
            Event::Members { register, peers } => {
                for peer in self.peers.values_mut() {
                    peer.note_listing(at_ms, register, peers.contains(peer.name));
                }
            }
            Event::Command { machine, command, .. } if command.contains("backup restore") => {
                if let Some(peer) = self.peers.get_mut(machine.as_str()) {
                    peer.restores_ms.push(at_ms);
                }
            }
            Event::Problems { peer, problems, .. } => {
                let codes = problems.iter().map(|problem| (at_ms, problem.code.as_str()));
                self.peer_mut(peer).problems.extend(codes);
            }
            Event::AdviceFollowed { peer, problem, .. } => {
                self.peer_mut(peer).problems.push((at_ms, &problem.code));
            }
            Event::Role { register, peer, role, change } => {
                self.private_registers.insert(register.as_str());
                self.peer_mut(peer).change_role(at_ms, register, *role, *change);
            }
            Event::RemovalForced { register, writer, reported } => {
                self.forced_removals.push(ForcedRemoval { at_ms, register, writer, reported });
            }
            Event::Retention { register, age_ms } => {
                self.retentions.end(at_ms, |(name, _)| name == register.as_str());
                if let Some(age_ms) = age_ms {
                    self.retentions.begin(at_ms, (register.as_str(), *age_ms));
                }
            }
            Event::Archive { peer } => self.peer_mut(peer).is_archive = true,
            Event::ErasureRequested { ids } => {
                for id in ids {
                    self.erasures_ms.entry(id.as_str()).or_insert(at_ms);
                }
            }
            Event::Rights { application, complete: false } => {
                self.restricted.begin(at_ms, application.as_str());
            }
            Event::Rights { application, complete: true } => {
                self.restricted.end(at_ms, |name| name == application.as_str());
            }
            Event::Submitted(submission) => {
                let peer = submission.peers.iter().find_map(|name| self.peers.get(name.as_str()));
                let firm = peer.map_or("", |peer| peer.firm);
                let call = Period::new(submission.began_ms, at_ms);
                self.orders.insert(
                    submission.order,
                    Order { submission, register: &submission.register, firm, call },
                );
            }
            Event::Misaddressed { order, register } => _ = self.misaddressed.insert(*order, register),
            Event::ConsumerStarted { consumer, registers, peers } => {
                let consumer = self.consumer_mut(consumer);
                consumer.registers.extend(registers.iter().map(String::as_str));
                consumer.peers.extend(peers.iter().map(String::as_str));
            }
            Event::Processed { consumer, order, id, .. } => {
                self.processed_ids.entry(*order).or_default().insert(id);
                self.consumer_mut(consumer).processed_ms.entry(*order).or_insert(at_ms);
            }
            Event::Gap { consumer, length } => {
                self.consumer_mut(consumer).gaps.push(Gap { at_ms, length: *length });
            }
            Event::Parked { consumer, ids } => {
                self.consumer_mut(consumer).parked_ms.extend(ids.iter().map(|id| (id.as_str(), at_ms)));
            }
            _ => {}
        }
    }

    /// A peer with an older disk may take former members for members again.
    fn replace_disk(&mut self, name: &'a str, lost: Period) {
        self.peer_mut(name).lost_writes.push(lost);
        let firm = self.peer_mut(name).firm;
        for peer in self.peers.values_mut().filter(|peer| peer.firm == firm) {
            peer.exclusions.end(lost.to_ms, |_| true);
        }
    }

    fn peer_mut(&mut self, name: &'a str) -> &mut PeerFacts<'a> {
        self.peers.entry(name).or_insert_with(|| PeerFacts::new(name))
    }

    fn consumer_mut(&mut self, name: &'a str) -> &mut ConsumerFacts<'a> {
        self.consumers.entry(name).or_default()
    }

    pub(super) fn network(&self, firm: &str) -> impl Iterator<Item = &PeerFacts<'a>> {
        self.peers.values().filter(move |peer| peer.firm == firm)
    }

    /// The peers that may have accepted the order. A receipt does not name the one that did.
    pub(super) fn origins(&self, order: &Order<'a>) -> impl Iterator<Item = &PeerFacts<'a>> {
        order.submission.peers.iter().filter_map(move |name| self.peers.get(name.as_str()))
    }

    /// The peers that may serve a consumer.
    pub(super) fn serving(&self, consumer: &ConsumerFacts<'a>) -> impl Iterator<Item = &PeerFacts<'a>> {
        consumer.peers.iter().filter_map(move |name| self.peers.get(*name))
    }

    /// The orders that were reported as stored before this time.
    pub(super) fn stored_before(&self, at_ms: u64) -> impl Iterator<Item = &Order<'a>> {
        self.orders.values().filter(move |order| order.id().is_some() && order.call.to_ms < at_ms)
    }

    /// Whether only members may hold the order.
    pub(super) fn is_private(&self, order: &Order) -> bool {
        self.private_registers.contains(order.register)
    }

    /// Whether the peer certainly had a role in the order's register for the whole period. In an open
    /// register, all peers have all roles.
    pub(super) fn had_role(&self, peer: &PeerFacts, order: &Order, role: Role, period: Period) -> bool {
        peer.was_in_network(period)
            && if self.is_private(order) {
                peer.was_granted(order.register, role, period)
            } else {
                peer.firm == order.firm
            }
    }

    /// Whether the peer may have been allowed to receive the order by this time.
    pub(super) fn may_hold(&self, peer: &PeerFacts, order: &Order, by_ms: u64) -> bool {
        if self.is_private(order) {
            peer.was_admitted(order.register, by_ms)
        } else {
            peer.firm == order.firm
        }
    }

    /// Whether the peer keeps the order for ever, although the other peers have a retention.
    pub(super) fn is_archived_by(&self, peer: &PeerFacts, order: &Order) -> bool {
        peer.is_archive && peer.firm == order.firm && !self.is_private(order)
    }

    /// The shortest retention that has applied to the order by this time.
    pub(super) fn retention_ms(&self, order: &Order, by_ms: u64) -> Option<u64> {
        let retentions = self.retentions.during(order.life_until(by_ms));
        retentions.filter(|(register, _)| *register == order.register).map(|(_, age_ms)| age_ms).min()
    }

    /// Whether a peer may have found the order too old by this time. An order looks older if its origin's
    /// clock was behind, or if the clock of a peer that holds it was ahead.
    pub(super) fn may_have_expired(&self, order: &Order<'a>, by_ms: u64) -> bool {
        self.may_look_expired(order, by_ms, |life| {
            self.network(order.firm).map(|peer| peer.clock_ahead_ms(life)).max().unwrap_or(0)
        })
    }

    /// Whether a retention may have deleted the order by this time. A peer deletes by a clock that is ahead
    /// only if a second clock of its network confirms it.
    pub(super) fn may_be_deleted(&self, order: &Order<'a>, by_ms: u64) -> bool {
        self.may_look_expired(order, by_ms, |life| {
            let mut ahead_ms = Vec::from_iter(self.network(order.firm).map(|peer| peer.clock_ahead_ms(life)));
            ahead_ms.sort_unstable();
            let largest_ms = ahead_ms.pop().unwrap_or(0);
            let tolerated_ms = if largest_ms <= CLOCK_TOLERANCE_MS { largest_ms } else { 0 };
            tolerated_ms.max(ahead_ms.pop().unwrap_or(0))
        })
    }

    /// `ahead_ms` says how far the time that judges the order was ahead during the order's life.
    fn may_look_expired(&self, order: &Order<'a>, by_ms: u64, ahead_ms: impl Fn(Period) -> u64) -> bool {
        let life = order.life_until(by_ms).with_lead(NOTICE_MS);
        let clock_error_ms = || {
            let behind =
                self.origins(order).map(|peer| peer.clock_behind_ms(order.call.with_lead(NOTICE_MS)));
            behind.max().unwrap_or(0) + ahead_ms(life)
        };
        let age_ms = order.life_until(by_ms).length_ms();
        self.retention_ms(order, by_ms).is_some_and(|limit_ms| {
            age_ms >= limit_ms
                || self.week_passed(order.life_until(by_ms))
                || age_ms + clock_error_ms() >= limit_ms
        })
    }

    /// Whether the administrator has asked to erase the order by this time.
    pub(super) fn may_be_erased(&self, order: &Order, by_ms: u64) -> bool {
        order.id().and_then(|id| self.erasures_ms.get(id)).is_some_and(|at_ms| *at_ms <= by_ms)
    }

    /// Whether the removal of the order's origin was forced by this time, before the member had reported.
    pub(super) fn was_passed_over(&self, member: &PeerFacts, order: &Order, by_ms: u64) -> bool {
        self.forced_removals.iter().any(|removal| {
            removal.at_ms <= by_ms
                && removal.register == order.register
                && order.submission.peers.contains(removal.writer)
                && !removal.reported.contains(member.name)
        })
    }

    /// Whether the origin was removed from its network by the order's date.
    pub(super) fn is_dated_after_removal(order: &Order, origin: &PeerFacts) -> bool {
        !origin.was_in_network(order.life_until(latest_date_ms(order, origin)))
    }

    /// Whether a removal of this origin during `life` may have an earlier date than the order. An issuer
    /// cannot always tell that its clock is behind (docs/internals/clocks.md).
    pub(super) fn may_be_backdated(&self, order: &Order, origin: &PeerFacts, life: Period) -> bool {
        origin.removals_ms.iter().filter(|at_ms| life.contains(**at_ms)).any(|&at_ms| {
            let command = Period::new(at_ms, at_ms + NOTICE_MS);
            let mut issuers = self.network(order.firm).filter(|peer| peer.name != origin.name);
            issuers.any(|peer| at_ms <= latest_date_ms(order, origin) + peer.clock_behind_ms(command))
        })
    }

    /// Whether all clocks jumped forward in the period. The jump follows its event within a second.
    pub(super) fn week_passed(&self, period: Period) -> bool {
        self.weeks_ms.iter().any(|at_ms| period.with_lead(1_000).contains(*at_ms))
    }

    /// Whether the machine stalled in the period.
    pub(super) fn stalled(&self, period: Period) -> bool {
        self.stalls.iter().any(|stall| stall.overlaps(period))
    }

    /// Whether all peers of a firm were healthy in the period, and had had the time to reconnect.
    pub(super) fn was_undisturbed(&self, firm: &str, period: Period) -> bool {
        let with_recovery = period.with_lead(RECONNECT_MS);
        !self.stalled(period) && self.network(firm).all(|peer| peer.was_healthy(with_recovery))
    }
}

/// The latest time that the order's date can stand for, when it is compared with the date of a removal.
fn latest_date_ms(order: &Order, origin: &PeerFacts) -> u64 {
    order.call.to_ms + origin.clock_ahead_ms(order.call) + REMOVAL_PRECISION_MS
}

//! Machines with real rosters and issuers, and what people, thieves and accidents do to them. Each step is
//! also told to the model.

use std::collections::BTreeSet;

use jiff::{SignedDuration, Timestamp};
use sorcha_pki::PublicKey;
use sorcha_roster::{Invitation, IssueError, IssuedInvitation, Issuer, NetworkKey, Roster};

use super::model::{Admission, Event, Knowledge, Model, RootId};
use crate::support::{DAY, NETWORK, day, keys, keys_in_format_1, uri};

const NAMES: [&str; 5] = ["office", "paris", "shop", "laptop", "oslo"];
const STEPS: usize = 40;
/// How wrong a clock may be, in hours. The first is 1970.
const CLOCK_ERRORS: [i64; 6] = [-498_000, -40 * 24, -1, 1, 3 * 24, 400 * 24];

/// What is on a disk, and in its backup.
#[derive(Clone)]
struct Disk {
    name: &'static str,
    key: PublicKey,
    roster: Roster,
    root: Option<RootId>,
    /// Each with what its creator knew.
    invitations: Vec<(Invitation, IssuedInvitation, Knowledge)>,
    known: Knowledge,
}

struct Machine {
    disk: Disk,
    backups: Vec<Disk>,
    clock_error: SignedDuration,
    is_away: bool,
    stolen_since: Option<Timestamp>,
}

pub(super) struct World<'a> {
    random: u64,
    network_key: &'a NetworkKey,
    issuers: &'a [Issuer],
    roots_used: usize,
    machines: Vec<Machine>,
    now: Timestamp,
    model: Model,
    /// The steps so far, for the report of a failure.
    pub(super) log: Vec<String>,
}

impl<'a> World<'a> {
    pub(super) fn new(seed: u64, network_key: &'a NetworkKey, issuers: &'a [Issuer]) -> Self {
        let (machines, model, log) = Default::default();
        Self { random: seed, network_key, issuers, roots_used: 0, machines, now: day(50), model, log }
    }

    /// SplitMix64 (Steele, Lea and Flood, OOPSLA 2014).
    fn below(&mut self, bound: usize) -> usize {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) as usize % bound
    }

    /// Members sign nothing here, so any bytes serve.
    fn new_key(&mut self) -> PublicKey {
        let point: Vec<u8> =
            (0..65).map(|index| if index == 0 { 4 } else { self.below(256) as u8 }).collect();
        PublicKey::from_point(&point).unwrap()
    }

    fn pick(&mut self, is_fit: impl Fn(&Self, usize) -> bool) -> Option<usize> {
        let fit: Vec<usize> = (0..self.machines.len()).filter(|index| is_fit(self, *index)).collect();
        (!fit.is_empty()).then(|| fit[self.below(fit.len())])
    }

    fn clock(&self, machine: usize) -> Timestamp {
        self.now + self.machines[machine].clock_error
    }

    fn issuer(&self, machine: usize) -> Option<(RootId, &'a Issuer)> {
        let Disk { root, roster, .. } = &self.machines[machine].disk;
        root.map(|root| (root, &self.issuers[root])).filter(|(_, issuer)| issuer.is_active(roster))
    }

    fn is_member(&self, machine: usize) -> bool {
        let Machine { disk, stolen_since, .. } = &self.machines[machine];
        stolen_since.is_none() && disk.roster.key_of(disk.name) == Some(&disk.key)
    }

    fn add_machine(&mut self, disk: Disk) {
        let (backups, clock_error) = Default::default();
        self.machines.push(Machine { disk, backups, clock_error, is_away: false, stolen_since: None });
    }

    pub(super) fn run(&mut self) -> Result<(), String> {
        self.found()?;
        for _ in 0..STEPS {
            let seconds = [1, 600, 86_400, 6 * 86_400][self.below(4)];
            self.now += SignedDuration::from_secs(seconds);
            self.step()?;
        }
        self.heal()
    }

    fn found(&mut self) -> Result<(), String> {
        let key = self.new_key();
        let mut roster = Roster::new(self.network_key.public_key());
        roster.set_issuer(self.network_key, ("office", self.issuers[0].root()), false, self.now).unwrap();
        self.issuers[0].admit(&mut roster, &uri("office"), &key, self.now).unwrap();
        self.roots_used = 1;
        let mut known = Knowledge::default();
        let knew = Knowledge::default();
        let admission = Admission { name: "office", key: key.clone(), root: 0, at: self.now, knew };
        self.model.record(Event::Admission(admission), &mut known);
        self.add_machine(Disk { name: "office", key, roster, root: Some(0), invitations: Vec::new(), known });
        for name in &NAMES[1..4] {
            self.invite(0, name);
            self.join(0, self.machines[0].disk.invitations.len() - 1)?;
        }
        if self.below(3) > 0 { self.promote(1) } else { Ok(()) }
    }

    fn step(&mut self) -> Result<(), String> {
        let Some(any) = self.pick(|world, index| !world.machines[index].is_away) else { return Ok(()) };
        let issuer =
            self.pick(|world, index| !world.machines[index].is_away && world.issuer(index).is_some());
        let name = NAMES[self.below(NAMES.len())];
        match (self.below(30), issuer) {
            (0..=2, Some(issuer)) if name != self.machines[issuer].disk.name => {
                self.invite(issuer, name);
                if self.below(3) > 0 {
                    self.join(issuer, self.machines[issuer].disk.invitations.len() - 1)?;
                }
            }
            (3..=4, Some(issuer)) if !self.machines[issuer].disk.invitations.is_empty() => {
                let count = self.machines[issuer].disk.invitations.len();
                let invitation = count - 1 - self.below(count.min(2));
                if self.below(4) == 0 {
                    self.cancel(issuer, invitation);
                } else {
                    self.join(issuer, invitation)?;
                }
            }
            (5..=7, Some(issuer)) if name != self.machines[issuer].disk.name => self.remove(issuer, name)?,
            (8, Some(issuer)) => self.readmit(issuer, name),
            (9..=10, Some(issuer)) => self.renew(issuer)?,
            (11, Some(issuer)) => {
                self.log.push(format!("{issuer} is stolen"));
                self.machines[issuer].stolen_since.get_or_insert(self.now);
            }
            (12, _) if self.is_member(any) => self.promote(any)?,
            (13..=14, _) => {
                let machine = issuer.unwrap_or(any);
                self.log.push(format!("{machine} is backed up"));
                let Machine { disk, backups, .. } = &mut self.machines[machine];
                backups.push(disk.clone());
            }
            (15..=16, _) => self.restore()?,
            (17, _) if self.machines.len() > 2 => {
                self.log.push(format!("{any} loses its disk and its backups; later machines move up"));
                self.machines.remove(any);
            }
            (18, _) => {
                let machine = self.below(self.machines.len());
                self.machines[machine].is_away ^= true;
            }
            (19, _) => {
                let hours = CLOCK_ERRORS.get(self.below(2 * CLOCK_ERRORS.len())).copied().unwrap_or(0);
                self.log.push(format!("the clock of {} is off by {hours} h", issuer.unwrap_or(any)));
                self.machines[issuer.unwrap_or(any)].clock_error = SignedDuration::from_hours(hours);
            }
            _ => {
                let first = issuer.filter(|_| self.below(2) == 0).unwrap_or(any);
                if let Some(other) =
                    self.pick(|world, index| index != first && !world.machines[index].is_away)
                {
                    self.send(first, other)?;
                    if self.below(4) > 0 {
                        self.send(other, first)?;
                    }
                }
            }
        }
        issuer.filter(|issuer| *issuer < self.machines.len()).map_or(Ok(()), |issuer| self.check(issuer))
    }

    fn check(&self, machine: usize) -> Result<(), String> {
        let Disk { roster, known, .. } = &self.machines[machine].disk;
        let checked = NAMES.iter().try_for_each(|name| self.model.check(name, roster, known));
        checked.map_err(|fault| format!("at machine {machine}: {fault}"))
    }

    /// Returns whether the receiver has learnt anything.
    fn send(&mut self, from: usize, to: usize) -> Result<bool, String> {
        let Disk { key, roster, known, .. } = &self.machines[from].disk;
        let key = key.clone();
        let roster = roster.clone();
        let known = known.clone();
        let receiver = &mut self.machines[to].disk;
        let mut is_new = receiver.roster.merge(&roster, None).map_err(|error| error.to_string())?;
        let is_from_member = receiver.roster.member_with_key(&key).is_some();
        is_new |= receiver.roster.merge(&roster, Some(&key)).map_err(|error| error.to_string())?;
        self.model.pass_on(&known, &mut receiver.known, is_from_member);
        if is_new {
            self.log.push(format!("{from} sends to {to} (as a member: {is_from_member})"));
        }
        self.check(to).map(|()| is_new)
    }

    fn restore(&mut self) -> Result<(), String> {
        let Some(machine) = self.pick(|world, index| !world.machines[index].backups.is_empty()) else {
            return Ok(());
        };
        let backup = self.below(self.machines[machine].backups.len());
        self.log.push(format!("{machine} is restored from its backup {backup}"));
        self.machines[machine].disk = self.machines[machine].backups[backup].clone();
        // An issuer renews as soon as it starts.
        self.renew(machine)
    }

    fn renew(&mut self, machine: usize) -> Result<(), String> {
        let (Some((root, issuer)), now) = (self.issuer(machine), self.clock(machine)) else { return Ok(()) };
        self.log.push(format!("{machine} renews"));
        let disk = &mut self.machines[machine].disk;
        issuer.renew(&mut disk.roster, NETWORK, now).map_err(|error| error.to_string())?;
        self.model.note_signing(root, &disk.known);
        self.check(machine)
    }

    fn invite(&mut self, machine: usize, name: &str) {
        let expires = self.clock(machine) + DAY * 30;
        self.log.push(format!("{machine} invites {name}"));
        let disk = &mut self.machines[machine].disk;
        let (invitation, issued) = Invitation::create(uri(name), &disk.roster, Vec::new(), expires).unwrap();
        disk.invitations.push((invitation, issued, disk.known.clone()));
    }

    fn cancel(&mut self, machine: usize, invitation: usize) {
        let (root, issuer) = self.issuer(machine).unwrap();
        let now = self.clock(machine);
        self.log.push(format!("{machine} cancels its invitation {invitation}"));
        let disk = &mut self.machines[machine].disk;
        let issued = &disk.invitations[invitation].1;
        issuer.cancel(&mut disk.roster, issued, now).unwrap();
        self.model.record(Event::InvitationEnd { id: issued.id, root }, &mut disk.known);
    }

    fn join(&mut self, machine: usize, invitation: usize) -> Result<(), String> {
        let (root, issuer) = self.issuer(machine).unwrap();
        let at = self.clock(machine);
        let key = self.new_key();
        let count = self.machines.len();
        let disk = &mut self.machines[machine].disk;
        let (invitation, issued, knew) = &mut disk.invitations[invitation];
        let name = NAMES.into_iter().find(|name| *name == invitation.uri.peer()).unwrap();
        match issuer.redeem(&mut disk.roster, issued, &invitation.join_request(&key), at) {
            Ok(()) if self.model.has_ended(issued.id, &disk.known) => {
                return Err("an ended invitation admits".to_owned());
            }
            Ok(()) => {}
            Err(IssueError::Join(_) | IssueError::ClockBehind { .. }) => return Ok(()),
            Err(error) => return Err(error.to_string()),
        }
        self.log.push(format!("{count} joins as {name} at {machine}"));
        self.model.note_signing(root, &disk.known);
        let admission = Admission { name, key: key.clone(), root, at, knew: knew.clone() };
        self.model.record(Event::Admission(admission), &mut disk.known);
        self.model.record(Event::InvitationEnd { id: issued.id, root }, &mut disk.known);
        let new = Disk { name, key, root: None, invitations: Vec::new(), ..disk.clone() };
        self.add_machine(new);
        self.machines[count].stolen_since = self.machines[machine].stolen_since;
        self.check(count)
    }

    fn readmit(&mut self, machine: usize, name: &'static str) {
        let (root, issuer) = self.issuer(machine).unwrap();
        let at = self.clock(machine);
        let disk = &mut self.machines[machine].disk;
        if issuer.readmit(&mut disk.roster, &uri(name), at) == Ok(true) {
            self.log.push(format!("{machine} readmits {name}"));
            self.model.note_signing(root, &disk.known);
            let key = disk.roster.key_of(name).unwrap().clone();
            let knew = disk.known.clone();
            self.model.record(Event::Admission(Admission { name, key, root, at, knew }), &mut disk.known);
        }
    }

    /// A thief has no recovery code, and removes only the name of an issuer.
    fn remove(&mut self, machine: usize, name: &'static str) -> Result<(), String> {
        let (root, issuer) = self.issuer(machine).unwrap();
        let now = self.clock(machine);
        self.log.push(format!("{machine} removes {name}"));
        let disk = &mut self.machines[machine].disk;
        if issuer.remove(&mut disk.roster, name, now).map_err(|error| error.to_string())? {
            self.model.record(Event::Removal { name, root }, &mut disk.known);
        }
        if self.machines[machine].stolen_since.is_some() {
            return Ok(());
        }
        let stolen = self.machines.iter().filter(|it| it.disk.name == name).find_map(|it| it.stolen_since);
        let since = stolen.filter(|_| self.below(2) == 0);
        self.remove_roots(machine, name, since)
    }

    fn promote(&mut self, machine: usize) -> Result<(), String> {
        // The command refuses a clock of 1970.
        if self.issuer(machine).is_some()
            || self.roots_used == self.issuers.len()
            || self.clock(machine) < day(0)
        {
            return Ok(());
        }
        let root = self.roots_used;
        let now = self.clock(machine);
        self.roots_used += 1;
        self.log.push(format!("{machine} is promoted with root {root}"));
        let disk = &mut self.machines[machine].disk;
        disk.root = Some(root);
        disk.roster.set_issuer(self.network_key, (disk.name, self.issuers[root].root()), false, now).unwrap();
        // Typing the recovery code on a member confirms that member.
        let name = disk.name;
        let key = disk.key.clone();
        let knew = disk.known.clone();
        let at = disk.roster.member(name).unwrap().since;
        self.model.record(Event::Admission(Admission { name, key, root, at, knew }), &mut disk.known);
        self.renew(machine)?;
        self.remove_roots(machine, name, None)
    }

    /// Removes the roots of a name, except that of the machine itself.
    fn remove_roots(&mut self, machine: usize, peer: &str, since: Option<Timestamp>) -> Result<(), String> {
        let (root, issuer) = self.issuer(machine).unwrap();
        let now = self.clock(machine);
        let disk = &mut self.machines[machine].disk;
        let entries: Vec<_> = disk
            .roster
            .active_issuers()
            .filter(|it| it.peer == peer && it.root != issuer.root())
            .cloned()
            .collect();
        for entry in entries.iter().filter(|_| issuer.check_clock(now).is_ok()) {
            let removed = self.issuers.iter().position(|issuer| issuer.root() == entry.root).unwrap();
            self.log.push(format!("{machine} removes root {removed}, distrusted since {since:?}"));
            let before = disk.roster.clone();
            let knew = disk.known.clone();
            let replaced =
                issuer.replace_issuer(&mut disk.roster, self.network_key, (entry, NETWORK), since, now);
            replaced.map_err(|error| error.to_string())?;
            self.model.note_signing(root, &knew);
            self.model.record(Event::RootRemoval(removed), &mut disk.known);
            for name in NAMES {
                let admissions = self.model.admissions(name, &knew.possible, &knew);
                let is_distrusted =
                    |it: &Admission| it.root == removed && since.is_some_and(|since| it.at >= since);
                let of_key = |key: Option<&PublicKey>| {
                    let key = key.cloned();
                    admissions.iter().map(|(_, it)| *it).filter(move |it| Some(&it.key) == key.as_ref())
                };
                let old = before.key_of(name);
                let new = disk.roster.key_of(name);
                if old.is_some() && old != new && name != disk.name && !of_key(old).any(is_distrusted) {
                    return Err(format!("{name} went with an issuer that was trusted"));
                }
                if new.is_some() && of_key(new).all(is_distrusted) {
                    return Err(format!("{name} stays although only a thief has admitted it"));
                }
                if let Some(key) = new.cloned() {
                    let at = disk.roster.member(name).unwrap().since;
                    let admission = Admission { name, key, root, at, knew: knew.clone() };
                    self.model.record(Event::Admission(admission), &mut disk.known);
                } else if old.is_some() {
                    self.model.record_possible(Event::Removal { name, root }, &mut disk.known);
                }
            }
        }
        self.check(machine)
    }

    /// All machines meet until none has news for another.
    fn spread(&mut self) -> Result<(), String> {
        for _ in 0..10 {
            let count = self.machines.len();
            let mut is_new = false;
            for (from, to) in (0..count).flat_map(|from| (0..count).map(move |to| (from, to))) {
                if from != to && self.machines[from].disk.roster != self.machines[to].disk.roster {
                    is_new |= self.send(from, to)?;
                }
            }
            if !is_new {
                return Ok(());
            }
        }
        Err("the rosters do not come to rest".to_owned())
    }

    /// Everything is set right as the guide says. Then all members must agree, and need no person any more.
    fn heal(&mut self) -> Result<(), String> {
        self.log.push("all return with right clocks".to_owned());
        for machine in &mut self.machines {
            machine.clock_error = SignedDuration::ZERO;
        }
        self.spread()?;
        let Some(helper) = self.pick(Self::is_member) else { return Ok(()) };
        self.promote(helper)?;
        if self.issuer(helper).is_none() {
            return Ok(());
        }
        let stolen = self.machines.iter().filter(|it| it.stolen_since.is_some()).map(|it| it.disk.name);
        for name in stolen.collect::<BTreeSet<&str>>() {
            if name != self.machines[helper].disk.name {
                self.remove(helper, name)?;
            }
        }
        let mut rounds = 0;
        loop {
            self.spread()?;
            let before: Vec<Roster> =
                self.machines.iter().map(|machine| machine.disk.roster.clone()).collect();
            for machine in 0..before.len() {
                if self.is_member(machine) {
                    self.renew(machine)?;
                }
            }
            if self.machines.iter().map(|machine| &machine.disk.roster).eq(&before) {
                return self.check_agreement();
            }
            rounds += 1;
            if rounds > 5 {
                return Err("the issuers do not come to rest".to_owned());
            }
        }
    }

    fn check_agreement(&self) -> Result<(), String> {
        let members: Vec<usize> = (0..self.machines.len()).filter(|index| self.is_member(*index)).collect();
        let Some(issuer) = members.iter().find(|index| self.issuer(**index).is_some()) else { return Ok(()) };
        let roster = &self.machines[*issuer].disk.roster;
        let keys = keys(roster);
        let listed = keys_in_format_1(roster);
        if let Some(other) = members.iter().find(|index| self.machines[**index].disk.roster != *roster) {
            Err(format!("machines {issuer} and {other} disagree"))
        } else if let Some(name) = keys.keys().find(|name| roster.valid_certificate(name, self.now).is_none())
        {
            Err(format!("{name} has no valid certificate"))
        } else if let Some(name) = NAMES.iter().find(|name| keys.get(**name) != listed.get(**name)) {
            Err(format!("a peer of format 1 reads something else about {name}"))
        } else {
            Ok(())
        }
    }
}

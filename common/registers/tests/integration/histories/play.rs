//! Plays the history of one seed, and writes down its story.

use rand::seq::{IndexedRandom as _, IteratorRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use sorcha_registers::{Declaration, Declarations, Edit, Provenance, Role, Roles};

use crate::histories::model::Confirmation;
use crate::histories::network::{Disk, MACHINES, MAY_OWN, Network, decision_of, number, uri};
use crate::histories::{check, transactions};

struct Game {
    network: Network,
    rng: ChaCha8Rng,
    story: Vec<String>,
    has_transactions: bool,
}

/// The error is the story, which ends with the broken promise.
pub(crate) fn run(seed: u64, has_transactions: bool) -> Result<(), String> {
    let mut game = Game {
        network: Network::default(),
        rng: ChaCha8Rng::seed_from_u64(seed),
        story: Vec::new(),
        has_transactions,
    };
    game.play().map_err(|broken| {
        let views = (0..MACHINES).map(|machine| game.describe(machine));
        game.story.iter().cloned().chain(views).chain([broken]).collect::<Vec<_>>().join("\n")
    })
}

impl Game {
    fn play(&mut self) -> Result<(), String> {
        self.found();
        for _ in 0..self.rng.random_range(3..40) {
            self.step();
            if self.has_transactions {
                self.publish();
                let owner = self.rng.random_range(0..MAY_OWN);
                let draw = self.rng.random_range(0..30);
                self.sign_cutoffs(owner, draw == 0);
            }
        }
        self.story.push("all machines are back".to_owned());
        self.network.machines.iter_mut().for_each(|machine| machine.is_away = false);
        self.network.settle();
        check::promises(&self.network)?;
        if self.has_transactions {
            transactions::promises(&self.network)?;
            self.finish_removals()?;
        }
        self.recover()
    }

    /// A machine publishes, whatever its role. Another one confirms the transaction if it takes that machine
    /// for a writer.
    fn publish(&mut self) {
        let writer = self.rng.random_range(0..MACHINES);
        let member = self.rng.random_range(0..MACHINES);
        let network = &mut self.network;
        let sequence = self.story.len() as u64;
        network.machines[writer].disk.last_stored.insert(uri(writer), number(sequence));
        if writer != member && network.shares(member, writer) && network.has(member, writer, Role::Writer) {
            network.machines[member].disk.last_stored.insert(uri(writer), number(sequence));
            let knows_grant =
                |at: &usize| network.shares(*at, writer) && network.has(*at, writer, Role::Writer);
            let knew_grant = (0..MACHINES).filter(knows_grant).collect();
            network.model.confirmations.push(Confirmation { writer, sequence, member, knew_grant });
            self.story.push(format!("m{member} confirms transaction {sequence} of m{writer}"));
        }
    }

    /// An owner signs what the reports allow, or its administrator forces the pending removals. Returns
    /// whether it has signed.
    fn sign_cutoffs(&mut self, owner: usize, is_forced: bool) -> bool {
        if !self.network.has(owner, owner, Role::Owner) {
            return false;
        }
        let view = self.network.view(owner).unwrap().clone();
        let removals = &self.network.machines[owner].disk.removals;
        let mut edit = Edit { cutoffs: removals.cutoffs_to_sign(&view), ..Edit::of(&view) };
        for writer in
            (0..MACHINES).filter(|writer| is_forced && view.pending_removal(&uri(*writer)).is_some())
        {
            edit.cutoffs.insert(uri(writer), removals.forced_cutoff(&uri(writer)));
            self.network.model.forced.insert(writer);
        }
        let has_cutoffs = !edit.cutoffs.is_empty();
        if has_cutoffs {
            self.story.push(format!("m{owner} signs {:?}", edit.cutoffs));
            self.edit(owner, &view, edit);
        }
        has_cutoffs
    }

    /// The owners sign until no removal needs it, and the promises must still hold.
    fn finish_removals(&mut self) -> Result<(), String> {
        for _ in 0..10 {
            if (0..MAY_OWN).filter(|owner| self.sign_cutoffs(*owner, false)).count() == 0 {
                check::promises(&self.network)?;
                return transactions::promises(&self.network);
            }
            self.network.settle();
        }
        Err("the owners never stop signing".to_owned())
    }

    fn found(&mut self) {
        let mut edit = Edit::default();
        for machine in 0..MACHINES {
            // A clock may be wrong by a day.
            self.network.machines[machine].clock_ms = self.rng.random_range(0..86_400_000);
            if machine == 0 || self.rng.random_bool(0.8) {
                let is_owner = machine == 0 || machine < MAY_OWN && self.rng.random_bool(0.5);
                edit.members.insert(uri(machine), Roles { is_writer: self.rng.random(), is_owner });
            }
        }
        self.edit(0, &Declaration::founded("net", "own.example/orders", &uri(0), [1; 16]), edit);
        self.network.settle();
    }

    fn step(&mut self) {
        let one = self.rng.random_range(0..MACHINES);
        let other = self.rng.random_range(0..MACHINES);
        let machines = &mut self.network.machines;
        let description = match self.rng.random_range(0..100) {
            0..35 => return self.change(other, false),
            35..39 => return self.change(other, true),
            39..64 if one != other && !machines[one].is_away && !machines[other].is_away => {
                let limit = self.rng.random_range(1..6);
                self.network.send(one, other, limit);
                format!("m{one} sends at most {limit} to m{other}")
            }
            64..72 => {
                self.network.settle();
                "all that are there compare".to_owned()
            }
            72..82 => {
                machines[one].is_away ^= true;
                format!("m{one} {}", if machines[one].is_away { "goes away" } else { "returns" })
            }
            82..88 => {
                let copy = machines[one].disk.clone();
                machines[one].backups.push(copy);
                format!("m{one} is backed up")
            }
            88..93 => {
                let Some(at) = (0..machines[one].backups.len()).choose(&mut self.rng) else { return };
                machines[one].disk = machines[one].backups[at].clone();
                self.network.model.replaced_disks.insert(one);
                format!("m{one} is restored from its backup {at}")
            }
            93..97 => {
                machines[one].disk = Disk::default();
                self.network.model.replaced_disks.insert(one);
                machines[one].certificate += 1;
                format!("m{one} loses its disk and is installed again")
            }
            97 => {
                machines[..MAY_OWN].iter_mut().for_each(|machine| machine.certificate += 1);
                "the CA is replaced".to_owned()
            }
            98.. => {
                let restart = |stored: &Declarations| {
                    let (signed, bases) = stored.to_stored();
                    Declarations::restore(signed, &bases)
                };
                assert_eq!(
                    machines[one].disk.declarations.as_ref().and_then(restart),
                    machines[one].disk.declarations
                );
                return;
            }
            _ => return,
        };
        self.story.push(description);
    }

    /// A machine that takes itself for an owner changes a peer. A thief also removes the other owners, and
    /// voids all that it can.
    fn change(&mut self, peer: usize, is_thief: bool) {
        let owners = (0..MAY_OWN).filter(|machine| self.network.has(*machine, *machine, Role::Owner));
        let Some(signer) = owners.choose(&mut self.rng) else { return };
        let view = self.network.view(signer).unwrap().clone();
        let mut edit = Edit::of(&view);
        let is_owner = peer < MAY_OWN && self.rng.random_bool(0.4);
        if self.rng.random_bool(0.55) && edit.members.contains_key(&uri(peer)) {
            edit.members.remove(&uri(peer));
        } else {
            edit.members.insert(uri(peer), Roles { is_writer: self.rng.random(), is_owner });
        }
        if is_thief {
            edit.members.retain(|member, roles| !roles.is_owner || *member == uri(signer));
        }
        self.edit(signer, &view, edit);
    }

    fn edit(&mut self, signer: usize, view: &Declaration, mut edit: Edit) {
        let last = number(self.rng.random_range(1..4));
        edit.last_numbers = (0..MACHINES).map(|machine| (uri(machine), last)).collect();
        if self.has_transactions {
            edit.last_numbers.clone_from(&self.network.machines[signer].disk.last_stored);
            edit.last_numbers.remove(&uri(signer));
        }
        self.network.machines[signer].clock_ms += 1000;
        if let Ok(next) = view.edited(&edit, &uri(signer), self.network.machines[signer].clock_ms) {
            self.sign(signer, view, &next);
        }
    }

    fn sign(&mut self, signer: usize, view: &Declaration, next: &Declaration) {
        self.network.sign(signer, view, next);
        let (id, decision) = self.network.model.decisions.iter().enumerate().next_back().unwrap();
        self.story.push(format!(
            "#{id}: m{signer} grants {:?} and removes {:?}",
            decision.grants, decision.removals
        ));
    }

    /// The documented way out of any split: one machine claims the register, the others consent, and the new
    /// owner adds them.
    fn recover(&mut self) -> Result<(), String> {
        let holders: Vec<usize> =
            (0..MAY_OWN).filter(|machine| self.network.view(*machine).is_some()).collect();
        let Some(&owner) = holders.choose(&mut self.rng) else { return Ok(()) };
        let view = self.network.machines[owner].disk.declarations.as_ref().unwrap().for_claim();
        self.sign(owner, &view, &view.recovered(&uri(owner), self.network.machines[owner].clock_ms).unwrap());
        // A removal that reaches the new owner only afterwards takes another command.
        for _ in 0..MACHINES {
            let view = self.network.view(owner).unwrap().clone();
            let mut edit = Edit::of(&view);
            for machine in 0..MACHINES {
                edit.members.entry(uri(machine)).or_default();
            }
            if edit.changes(&view) {
                self.edit(owner, &view, edit);
            }
            let claim = self.network.signed.last().unwrap().clone();
            for machine in (0..MACHINES).filter(|machine| *machine != owner) {
                self.network.store(machine, claim.clone(), Provenance::Administrator);
            }
            self.network.settle();
        }
        check::promises(&self.network)?;
        check::is_whole(&self.network, owner)
    }

    fn describe(&self, machine: usize) -> String {
        let kept = self.network.machines[machine].disk.declarations.iter().flat_map(Declarations::kept);
        let kept: Vec<String> =
            kept.map(|one| format!("#{} {:?}", decision_of(&one.signed), one.basis)).collect();
        let with =
            |role| (0..MACHINES).filter(|peer| self.network.has(machine, *peer, role)).collect::<Vec<_>>();
        let [members, writers, owners] = Role::ALL.map(with);
        format!("m{machine} keeps {kept:?}: members {members:?}, writers {writers:?}, owners {owners:?}")
    }
}

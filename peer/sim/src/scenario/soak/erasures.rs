//! Adds erasures (orders to remove transaction bodies) to a `soak` run. Owners erase random transactions of
//! their private registers. Peers that are not owners try the same, and must be refused.

use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand_chacha::ChaCha8Rng;
use sorcha_peer_core::erasure::Erasure;
use sorcha_peer_core::register::{Declaration, Role};
use sorcha_peer_core::types::TxId;

use super::client::{Client, Draft};
use super::registers::Register;
use crate::check::erasures::may_erase;
use crate::peers::Machine;
use crate::random;
use crate::world::World;

/// The running peers that know the register, each with what it knows.
fn informed(world: &World, register: Register) -> impl Iterator<Item = (&Machine, &Declaration)> {
    world.state.machines.iter().filter_map(move |machine| Some((machine, register.known_to(machine)?)))
}

/// A random writer submits a small or large transaction, so that an erasure can overtake its body.
pub(super) fn submit(world: &mut World, client: &mut Client, register: Register, draw: u64) {
    let rng = &mut random::child(draw, "submit", 0);
    let writers =
        informed(world, register).filter(|(machine, known)| known.has(&machine.identity.uri, Role::Writer));
    let Some(peer) = writers.map(|(machine, _)| machine.number).choose(rng) else { return };
    let bytes = *[0, 500, 40_000, 300_000].choose(rng).expect("there are some");
    client.submit(world, Draft { peer, number: draw, bytes, keyed: false, register: register.name });
}

/// A random owner erases the latest transaction of the register, and some others. The operator acts through a
/// random member.
pub(super) fn erase(world: &mut World, register: Register, draw: u64) {
    let rng = &mut random::child(draw, "erase", 0);
    let owners = informed(world, register).filter(|(machine, known)| {
        known.has(&machine.identity.uri, Role::Member) && may_erase(known, &register.signer(machine, world))
    });
    let Some((at, known)) = owners.choose(rng) else { return };
    let peer = at.number;
    let erasure = draft(world, at, known, register.signer(at, world), rng);
    world.erase(peer, erasure);
}

/// A peer that knows that it is no owner asks its own core to erase, and sends the erasure to its linked
/// peers.
pub(super) fn erase_without_right(world: &mut World, register: Register, draw: u64) {
    let rng = &mut random::child(draw, "erase", 0);
    let others =
        informed(world, register).filter(|(machine, known)| !may_erase(known, &machine.identity.uri));
    let (former, never): (Vec<_>, Vec<_>) =
        others.partition(|(machine, known)| !known.changes(&machine.identity.uri, Role::Owner).is_empty());
    let others = if former.is_empty() || rng.random_bool(0.3) { never } else { former };
    let Some((at, known)) = others.choose(rng) else { return };
    let peer = at.number;
    let erasure = draft(world, at, known, at.identity.uri.clone(), rng);
    world.erase(peer, erasure.clone());
    world.offer_erasure(peer, erasure);
}

fn draft(world: &World, at: &Machine, known: &Declaration, signer: String, rng: &mut ChaCha8Rng) -> Erasure {
    let machines = &world.state.machines;
    let register = known.id();
    // No application knows the id of a transaction that no peer has stored.
    let is_stored = |id: &TxId| machines.iter().any(|machine| machine.disk.store.find(id).is_some());
    let private = world.state.checker.iter().flat_map(|checker| checker.secrecy.transactions());
    let own: Vec<TxId> =
        private.filter(|(id, of)| *of == register && is_stored(id)).map(|(id, _)| *id).collect();
    let mut ids = Vec::from_iter(own.last().copied());
    ids.extend((0..rng.random_range(0..3)).filter_map(|_| own.choose(rng)));
    if ids.is_empty() || rng.random_bool(0.4) {
        // Transactions of other registers and open ones must stay, and an unknown id does no harm.
        let held = at
            .disk
            .store
            .transactions
            .iter()
            .filter(|(_, (held, _))| held.header().private != Some(register));
        ids.extend((0..3).filter_map(|_| held.clone().choose(rng)).map(|(id, _)| *id));
        ids.push(TxId::from_bytes(rng.random()));
    }
    Erasure {
        network: world.state.settings.config.network.clone(),
        register,
        name: known.name.clone(),
        signer,
        issued_unix_ms: at.now(world.state.now).wall.as_unix_ms(),
        reason: "a request".to_owned(),
        ids: ids.iter().map(|id| *id.as_bytes()).collect(),
    }
}

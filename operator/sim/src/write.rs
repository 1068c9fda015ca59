//! Sends a write request of the operator to the simulated API server. The request can fail, and the operator
//! can crash, before or after the request has taken effect.

use crate::world::World;
use crate::world::controllers::run_controllers;

/// A request has failed, or its response was lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RequestFailed;

/// Sends a request about the object `what`. `act` is its effect.
pub(crate) fn send_write(
    world: &mut World,
    what: &str,
    act: impl FnOnce(&mut World),
) -> Result<(), RequestFailed> {
    interrupt(world, what)?;
    act(world);
    if world.random.happens(0.3) {
        run_controllers(world);
    }
    interrupt(world, what)
}

fn interrupt(world: &mut World, what: &str) -> Result<(), RequestFailed> {
    world.has_operator_crashed |= world.random.happens(world.faults.write_kills / 2.0);
    if world.has_operator_crashed {
        return Err(RequestFailed);
    }
    if world.random.happens(world.faults.write_fails / 2.0) {
        world.note(&format!("a request about {what} fails"));
        return Err(RequestFailed);
    }
    Ok(())
}

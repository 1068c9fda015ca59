//! A head office that can be dialled, and shops whose tills are behind NATs. Tests and
//! `cargo xtask bench shops` build on it.
//!
//! ```text
//! ShopNetwork::run(&Setup::default(), |network| {
//!     network.add_shop(Nat::Dropping, &["paris"])?;
//!     network.add_shop(Nat::Dropping, &["rome"])?;
//!     await_path(&network.tills[0], &network.tills[1], "nat", SOON)
//! })
//! ```

mod network;
mod probes;

pub use network::{Nat, Setup, ShopNetwork};
pub use probes::{
    OPEN_REGISTER, PRIVATE_REGISTER, await_connected, await_path, check_no_penalties, create_open_register,
    create_private_register, deliver_order, find_peer, list_peers,
};

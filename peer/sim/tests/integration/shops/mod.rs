//! A head office that can be dialled, and shops whose tills are in LANs behind NAT routers.

mod chain;
mod introducers;
mod nats;
mod neighbours;
mod outages;
mod sales;
mod thin_lines;
mod week;
mod whole_runs;

//! The command line of `bench line`.

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use clap::value_parser;

/// Measures real peers over a slow line, beside a NATS leaf node and plain TCP.
#[derive(Debug, clap::Parser)]
#[command(name = "bench_line", args_override_self = true)]
pub(crate) struct Options {
    /// The directory of sorcha-peer
    #[arg(long, value_name = "DIR", default_value = "target/release")]
    programs: PathBuf,
    /// The NATS server
    #[arg(long, value_name = "FILE", default_value = "nats-server")]
    pub(crate) nats_server: PathBuf,
    /// What to measure
    #[arg(long, value_name = "PART,...", value_delimiter = ',', default_value = "table")]
    pub(crate) parts: Vec<Part>,
    /// Only the cases whose name contains one of these texts
    #[arg(long, value_name = "TEXT,...", value_delimiter = ',')]
    pub(crate) cases: Vec<String>,
    /// Print the names of the cases, and measure nothing
    #[arg(long)]
    pub(crate) list: bool,
    /// Rates of the sweep and the variants in kbit/s, each as RATE or UP/DOWN [sweep:
    /// 32,128,256/8000,1000,10000; variants: 256]
    #[arg(long, value_name = "RATE,...", value_delimiter = ',', value_parser = parse_rates)]
    pub(crate) rates: Vec<(u32, u32)>,
    /// Round trips of the sweep and the variants [sweep: 40,600; variants: 40]
    #[arg(long, value_name = "MS,...", value_delimiter = ',')]
    pub(crate) round_trips: Vec<u32>,
    /// Depths of the router's buffer in the sweep and the variants [250]
    #[arg(long, value_name = "MS,...", value_delimiter = ',')]
    pub(crate) buffers: Vec<u32>,
    /// TCP's congestion control
    #[arg(long, value_name = "NAME", default_value = "cubic")]
    pub(crate) tcp: String,
    /// Orders in every backlog [table: 20000, and 2000 in `fresh`; otherwise as many as --seconds needs]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub(crate) orders: Option<u32>,
    /// Approximate size of an order in the sweep and the variants [289, or 1913 on fast lines]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=4_000_000))]
    pub(crate) order_bytes: Option<u32>,
    /// The least time that a backlog of the sweep and the variants is to take. Plain TCP is measured for as
    /// long
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = parse_seconds)]
    pub(crate) seconds: Duration,
    /// Orders that are sent at one a second
    #[arg(long, value_name = "N", default_value_t = 60, value_parser = value_parser!(u32).range(1..))]
    pub(crate) singles: u32,
    /// How long the bytes at rest are counted
    #[arg(long, value_name = "SECONDS", default_value = "360", value_parser = parse_seconds)]
    pub(crate) idle: Duration,
    /// The pause between a first order and the measurement
    #[arg(long, value_name = "SECONDS", default_value = "20", value_parser = parse_seconds)]
    pub(crate) settle: Duration,
    /// How long the line is cut before the backlog is submitted, and each time that it drops
    #[arg(long, value_name = "SECONDS", default_value = "30", value_parser = parse_seconds)]
    pub(crate) outage: Duration,
    /// How long a line that drops works between two outages
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = parse_seconds)]
    pub(crate) drop_every: Duration,
    /// Give up on a backlog this long after the line's return
    #[arg(long, value_name = "SECONDS", default_value = "1200", value_parser = parse_seconds)]
    pub(crate) patience: Duration,
    /// Submit new orders with ack=1 behind every backlog of the sweep and the variants
    #[arg(long)]
    pub(crate) fresh: bool,
    /// Seed of the orders
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub(crate) seed: u32,
    /// Cases that run at once
    #[arg(long, value_name = "N", default_value_t = 11, value_parser = value_parser!(u32).range(1..))]
    pub(crate) jobs: u32,
    /// A setting of all peers, such as SORCHA_LOG_LEVEL=debug; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_setting)]
    pub(crate) peer_env: Vec<(&'static str, String)>,
    /// Where the servers keep their state. In memory, a backlog is submitted quickly
    #[arg(long, value_name = "DIR", default_value = "/dev/shm")]
    pub(crate) directory: PathBuf,
    /// Keep each case's logs, status, metrics and progress in this directory
    #[arg(long, value_name = "DIR")]
    pub(crate) keep: Option<PathBuf>,
    /// Fail where a limit is missed
    #[arg(long)]
    pub(crate) check: bool,
    /// Print one JSON object instead of tables
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Part {
    /// Bytes and times beside NATS, on fixed lines
    Table,
    /// A backlog at each rate and round trip, beside plain TCP
    Sweep,
    /// Other directions, registers, bodies, transports and outages
    Variants,
}

impl Options {
    pub(crate) fn peer_program(&self) -> PathBuf {
        self.programs.join("sorcha-peer")
    }
}

fn parse_positive(text: &str) -> Result<u32, String> {
    text.parse().map(NonZeroU32::get).map_err(|_invalid| format!("'{text}' is no whole number above 0"))
}

fn parse_rates(text: &str) -> Result<(u32, u32), String> {
    let (up, down) = text.split_once('/').unwrap_or((text, text));
    Ok((parse_positive(up)?, parse_positive(down)?))
}

fn parse_seconds(text: &str) -> Result<Duration, String> {
    Ok(Duration::from_secs(parse_positive(text)?.into()))
}

fn parse_setting(text: &str) -> Result<(&'static str, String), String> {
    let (name, value) = text.split_once('=').ok_or("write it as NAME=VALUE")?;
    Ok((name.to_owned().leak(), value.to_owned()))
}

//! `cargo xtask bench`: the table of named benchmarks, and the code that starts one. Each prints its results
//! with the conditions they were taken under; with `--check` a missed limit fails the command.
//!
//! The measuring is done by other programs, see `Kind`. Limits are only ever tightened; those of the
//! simulator are in its scenario files.

mod instructions;
mod jetstream;
mod limits;
mod line;
mod load_generator;
mod python;
mod scenarios;
mod shops;
mod soak;

use std::ops::RangeInclusive;
use std::path::PathBuf;

use anyhow::{Result, bail};

use crate::shell::{Usage, Workspace, print_line, run as run_command};

const PEER: &str = "sorcha-peer";
/// The binary of the peer simulator.
const SIMULATOR: &str = "sorcha-peer-sim";

/// Run a named measurement, or compare it with its limits.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The measurement, or `list`.
    #[arg(default_value = "list")]
    name: String,
    /// Fail where a limit is missed.
    #[arg(long)]
    check: bool,
    /// `instructions` alone: replace the committed counts of this compiler and architecture
    #[arg(long, conflicts_with = "check")]
    update: bool,
    /// `soak` alone: how many seeds (300 by default)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    seeds: Option<u64>,
    /// `growth`: length of the load of 500 a second (90 by default). `jetstream`: length of a run (5 by
    /// default). `tenfold`: length of the load (600 by default). `shops`: length of the long scenarios (600
    /// by default)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_800))]
    seconds: Option<u32>,
    /// `growth` alone: transactions held, in ascending order (100000,1000000,10000000 by default); the limits
    /// apply to the last
    #[arg(long, value_name = "N,...", value_delimiter = ',', value_parser = clap::value_parser!(u64).range(1..))]
    sizes: Vec<u64>,
    /// `jetstream`, `python` and the measurements of real peers: run the sorcha-peer of this directory
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
    /// `jetstream`: also measure this second build of sorcha-peer. `shops`: the older sorcha-peer of `rest`
    /// and `released` (that of the latest release by default)
    #[arg(long, value_name = "FILE")]
    baseline: Option<PathBuf>,
    #[command(flatten)]
    jetstream: jetstream::Options,
    #[command(flatten)]
    shops: shops::ShopOptions,
    /// How to print.
    #[arg(short, long, default_value = "table")]
    output: Output,
    /// `line` and `interfaces`: their own options. `cargo xtask bench line -- --help` lists those of `line`
    #[arg(last = true, value_name = "OPTION")]
    program_options: Vec<String>,
}

impl Args {
    /// The peer that `--programs` names.
    fn given_peer(&self) -> Result<Option<PathBuf>> {
        let Some(directory) = &self.programs else { return Ok(None) };
        let peer = std::path::absolute(directory.join(PEER))?;
        if !peer.is_file() {
            bail!(Usage(format!("there is no {}: build it, or leave --programs out", peer.display())));
        }
        Ok(Some(peer))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Output {
    /// For people.
    Table,
    /// One object.
    Json,
}

struct Bench {
    name: &'static str,
    about: &'static str,
    kind: Kind,
}

enum Kind {
    /// A subcommand of the simulator, and the directory in peer/sim/scenarios whose files it runs.
    Scenarios(&'static str, &'static str),
    /// Real peers on this machine, measured by `e2e/bench/peers` with these arguments.
    Peers(&'static [&'static str], &'static [Limit]),
    /// As `Peers`, with the arguments that `--sizes` and `--seconds` give.
    Growth(&'static [Limit]),
    /// As `Peers`, in a lab of NATs. The first part of each limit's pointer names its scenario.
    Shops(&'static [Limit]),
    /// The operator at a real API server, measured by `e2e/bench/operator.rs`.
    Operator(&'static [Limit]),
    /// The Python library beside nats.py, measured by `e2e/bench/python/compare.py`.
    Python(&'static [Limit]),
    /// Three real peers under a long load, measured by `e2e/bench/jetstream`.
    Tenfold(&'static [Limit]),
    Line,
    JetStream,
    Instructions,
    Soak,
}

/// A JSON pointer to a value in the report, the value's description, and its allowed range.
type Limit = (&'static str, &'static str, RangeInclusive<f64>);

const ANY_MORE: f64 = f64::INFINITY;

const BENCHES: [Bench; 27] = [
    Bench {
        name: "reach",
        about: "how fast and at what cost transactions reach all peers: the whole matrix (simulated; an hour)",
        kind: Kind::Scenarios("reach", "reach"),
    },
    Bench {
        name: "reach-quick",
        about: "a few small cells of it (simulated; under a minute)",
        kind: Kind::Scenarios("reach", "quick"),
    },
    Bench {
        name: "large",
        about: "bodies of 4 MiB reach up to 1,000 peers over limited lines (simulated; minutes)",
        kind: Kind::Scenarios("reach", "large"),
    },
    Bench {
        name: "discovery-simulated",
        about: "1,000 peers find each other, come and go, and are lied to (simulated; seven minutes)",
        kind: Kind::Scenarios("discovery", "discovery"),
    },
    Bench {
        name: "bulk",
        about: "peers catch up over long lines, and large bodies delay no others on slow ones (simulated; a minute)",
        kind: Kind::Scenarios("bulk", "bulk"),
    },
    Bench {
        name: "lines-simulated",
        about: "backlogs drain over slow, unequal and failing lines (simulated; a minute)",
        kind: Kind::Scenarios("bulk", "lines"),
    },
    Bench {
        name: "submit",
        about: "durable acknowledgements a second of one peer, at 1, 16 and 256 clients and of a stream; the wait for a holder",
        kind: Kind::Peers(
            &["submit"],
            &[
                ("/rows/1/perSecond", "16 clients, a second", 10_000.0..=ANY_MORE),
                ("/rows/2/perSecond", "256 clients, a second", 20_000.0..=ANY_MORE),
                ("/streamPerSecond", "one stream, a second", 40_000.0..=ANY_MORE),
                ("/idle/beyondTwoSyncsMs", "ack=1 when idle, ms beyond two syncs", f64::NEG_INFINITY..=3.0),
            ],
        ),
    },
    Bench {
        name: "application-port",
        about: "an application's submissions and `take` through the TLS port, with a service account and failover, beside loopback",
        kind: Kind::Peers(
            &["application-port"],
            &[
                ("/submit/share", "submissions, share of loopback", 0.8..=ANY_MORE),
                ("/take/share", "take, share of loopback", 0.8..=ANY_MORE),
            ],
        ),
    },
    Bench {
        name: "outbox",
        about: "what was accepted during an outage reaches the other side, durable on both ends",
        kind: Kind::Peers(&["outbox"], &[("/perSecond", "transactions a second", 40_000.0..=ANY_MORE)]),
    },
    Bench {
        name: "growth",
        about: "what a transaction costs as the store grows to ten million: writes, disk, start, reads (30 GB of disk)",
        kind: Kind::Growth(&[
            ("/steadyWrittenRatio", "written at 500 a second, largest / smallest size", 0.0..=1.3),
            ("/largest/fullSpeed/writtenBytes", "written for each at full speed, bytes", 0.0..=2_000.0),
            ("/largest/diskBytes", "on disk for each, bytes", 0.0..=650.0),
            ("/largest/readRegisterMs", "reading a register of one transaction, ms", 0.0..=50.0),
            ("/largest/cursor/ms", "reading a cursor with a filter, ms", 0.0..=50.0),
            ("/largest/cursor/behindError", "error of its `behind`, transactions", 0.0..=0.0),
            ("/largest/startMs", "start after kill -9, ms", 0.0..=1_500.0),
            ("/largest/memoryMiB", "memory of the peer, MiB", 0.0..=135.0),
            ("/catchUp/perSecond", "an empty peer catches up, a second", 45_000.0..=ANY_MORE),
        ]),
    },
    Bench {
        name: "backup",
        about: "a backup and a restore of a million transactions, beside an empty peer that catches up (2 GB of disk)",
        kind: Kind::Peers(
            &["backup"],
            &[
                ("/write/share", "backup, share of catching up", 0.5..=ANY_MORE),
                ("/restore/share", "restore, share of catching up", 0.5..=ANY_MORE),
                ("/write/memoryRatio", "memory of the writer, all / a tenth", 0.0..=1.5),
                ("/restore/memoryRatio", "memory of the restorer, all / a tenth", 0.0..=1.5),
                ("/unchanged/writtenObjects", "objects that a second backup writes", 0.0..=0.0),
                ("/withKey/write/share", "backup, rate with a key / without", 0.8..=ANY_MORE),
                ("/withKey/restore/share", "restore, rate with a key / without", 0.8..=ANY_MORE),
                ("/manyRuns/objects", "objects after 10,000 runs", 0.0..=300.0),
                ("/manyRuns/restoreTimeRatio", "time of a restore, 10,000 runs / one", 0.0..=2.0),
            ],
        ),
    },
    Bench {
        name: "export",
        about: "a million transactions are exported, imported into another peer, compared and searched (3 GB of disk)",
        kind: Kind::Peers(
            &["export"],
            &[
                ("/all/differences", "transactions with another body or other headers", 0.0..=0.0),
                ("/exportMemoryRatio", "memory of export, all / a tenth", 0.0..=1.5),
                ("/importMemoryRatio", "memory of the import, all / a tenth", 0.0..=1.5),
                ("/all/search/perSecond", "searched a second", 100_000.0..=ANY_MORE),
            ],
        ),
    },
    Bench {
        name: "interfaces",
        about: "each feature through REST, gRPC, the commands and the libraries, ranked by the gap to the fastest (4 GB of disk)",
        kind: Kind::Peers(
            &["interfaces"],
            &[
                ("/failed", "cases that fail", 0.0..=0.0),
                ("/tailShareOfExport", "tail --raw, share of export", 0.5..=ANY_MORE),
            ],
        ),
    },
    Bench {
        name: "throughput",
        about: "1,000 transactions a second over 5 peers for 5 minutes, then the largest load that holds",
        kind: Kind::Peers(
            &["throughput"],
            &[
                ("/steady/p99Ms", "to all peers, p99 ms", 0.0..=250.0),
                ("/steady/missing", "not at all peers", 0.0..=0.0),
                ("/steady/refused", "refused", 0.0..=0.0),
            ],
        ),
    },
    Bench {
        name: "discovery",
        about: "100 real peers find each other, one finds its way in, half of them is killed and forgotten",
        kind: Kind::Peers(
            &["discovery"],
            &[
                ("/mutualAfterLastListensS", "all know all, s after the last listens", 0.0..=5.0),
                ("/bootstrapS", "one more is linked, s after its start", 0.0..=1.0),
                ("/bootstrapTwoOfThreeDeadS", "the same with two of three addresses dead, s", 0.0..=10.0),
                ("/forgottenAfterS", "the killed half is forgotten by all, s", 0.0..=60.0),
                ("/livingForgotten", "living peers that were forgotten", 0.0..=0.0),
            ],
        ),
    },
    Bench {
        name: "shops",
        about: "shops behind real NATs link to each other, and go on without their head office (root; 17 minutes)",
        kind: Kind::Shops(&[
            ("/tills/open/maxMs", "line cut: an order reaches the other till, ms", 0.0..=1_000.0),
            ("/tills/private/maxMs", "the same in a private register, ms", 0.0..=1_000.0),
            ("/tills/newAddressesS", "restart with new addresses: linked, s", 0.0..=30.0),
            ("/tills/withoutMulticastS", "restart without multicast: linked, s", 0.0..=30.0),
            ("/pairs/leastShare", "pairs linked within 30 s, share in the worst case", 0.9..=1.0),
            ("/outage/share", "office off: at all shops within 2 s, share", 0.99..=1.0),
            ("/fallback/slowestS", "difficult NATs: a link or a relay, s", 0.0..=10.0),
            ("/fallback/mostRetries", "further attempts within ten minutes", 0.0..=1.0),
            ("/timeouts/slowestMs", "an order after a rest behind forgetful NATs, ms", 0.0..=2_000.0),
            ("/rest/largestRatio", "bytes of a peer at rest / those of the baseline", 0.0..=1.5),
            ("/chain/private/copies", "thin lines: uploaded copies of a private sale", 0.0..=1.5),
            ("/chain/open/copies", "the same in an open register", 0.0..=1.5),
            ("/chain/rest/mostMbPerDay", "a shop's line at rest, MB a day", 0.0..=30.0),
            ("/released/slowestMs", "an order in a network with older peers, ms", 0.0..=ANY_MORE),
        ]),
    },
    Bench {
        name: "line",
        about: "a shop's orders over a slow line, beside a NATS leaf node and plain TCP (root, Go; seven minutes or more)",
        kind: Kind::Line,
    },
    Bench {
        name: "rungs",
        about: "what a link carries on unary calls and over HTTP/1.1, beside what it carries on a stream",
        kind: Kind::Peers(
            &["rungs"],
            &[
                ("/small/exchange/shareOfStream", "1 KiB by unary calls, of the stream", 0.5..=ANY_MORE),
                ("/small/rest/shareOfStream", "1 KiB over HTTP/1.1, of the stream", 0.25..=ANY_MORE),
                ("/large/exchange/shareOfStream", "3 MiB by unary calls, of the stream", 0.5..=ANY_MORE),
                ("/large/rest/shareOfStream", "3 MiB over HTTP/1.1, of the stream", 0.25..=ANY_MORE),
            ],
        ),
    },
    Bench {
        name: "attacks",
        about: "what a peer does for others while a peer with a valid certificate attacks it in 13 ways",
        kind: Kind::Peers(
            &["attacks"],
            &[
                ("/leastShare", "served, of what a plain sink leaves", 0.8..=ANY_MORE),
                ("/goOn", "attackers that are not stopped", 0.0..=0.0),
                ("/memoryPeakMiB", "memory of the peer, MiB", 0.0..=256.0),
            ],
        ),
    },
    Bench {
        name: "memory",
        about: "a peer in a network of 1,000 real peers, 10 transactions of 1 KB a second",
        kind: Kind::Peers(
            &["thousand", "--seconds", "60"],
            &[("/memoryMiB/peak", "memory of the peer, MiB", 0.0..=64.0)],
        ),
    },
    Bench {
        name: "thousand",
        about: "1,000 real peers in 10 processes, linked and reached",
        // A delivery takes 1.6 ms of processor time, overhead included (measured, 400 peers at rest), so two
        // processors sustain at most one transaction a second to a thousand peers.
        kind: Kind::Peers(
            &["thousand", "--seconds", "60", "--rate", "0.25"],
            &[("/missing", "deliveries that did not come", 0.0..=0.0)],
        ),
    },
    Bench {
        name: "operator",
        about: "500 networks at a real API server: memory, writes, times",
        kind: Kind::Operator(&[
            ("/rssMiB/atRest", "memory at rest, MiB", 0.0..=40.0),
            ("/rssMiB/afterChanges", "memory after 200 changes, MiB", 0.0..=40.0),
            ("/writesAtRest", "writes in a minute at rest", 0.0..=0.0),
            ("/changeMs/p99", "change to applied, p99 ms", 0.0..=250.0),
            ("/convergence/ratio", "convergence / bare loop, one at a time", 0.0..=1.5),
            ("/rssMiB/withForeignSecrets", "memory beside 300 MB of foreign Secrets, MiB", 0.0..=40.0),
            ("/foreign/changeMs/p99", "change to applied beside them, p99 ms", 0.0..=250.0),
        ]),
    },
    Bench {
        name: "jetstream",
        about: "NATS JetStream beside Sorcha, five servers each: rate, latency, cost of a message (Go; five minutes)",
        kind: Kind::JetStream,
    },
    Bench {
        name: "tenfold",
        about: "10,000 submissions a second at one peer of three: no loss, clear refusals, level memory (Go; ten minutes)",
        kind: Kind::Tenfold(&[
            ("/acknowledgedPerSecond", "acknowledged, a second", 1_000.0..=ANY_MORE),
            ("/lost", "accepted, but not delivered at every peer", 0.0..=0.0),
            ("/failed", "failed without a clear refusal", 0.0..=0.0),
            ("/unanswered", "without an answer", 0.0..=0.0),
            ("/refusedButDelivered", "refused, but delivered", 0.0..=0.0),
            ("/memoryRatio", "memory of a peer, last / second quarter", 0.0..=1.1),
            ("/diskRatio", "disk of a peer, last / second quarter", 0.0..=1.25),
        ]),
    },
    Bench {
        name: "instructions",
        about: "instructions of the core for submitting, relaying and delivering, beside the committed counts (valgrind)",
        kind: Kind::Instructions,
    },
    Bench {
        name: "python",
        about: "one Python process publishes durably and consumes, beside nats.py with JetStream (Python, Go; a minute)",
        kind: Kind::Python(&[
            ("/publishOne/ratio", "publishing one at a time, share of nats.py", 0.8..=ANY_MORE),
            ("/publishMany/ratio", "publishing many in flight, share of nats.py", 0.8..=ANY_MORE),
            ("/consume/ratio", "consuming, share of nats.py", 0.8..=ANY_MORE),
        ]),
    },
    Bench {
        name: "soak",
        about: "random faults, nothing lost; injected faults are caught (simulated)",
        kind: Kind::Soak,
    },
];

/// Builds `targets` (`--bin NAME`, `--example NAME`) in release mode and returns the output directory.
/// Selects them from the whole workspace, so that all benchmarks share the compiled dependencies.
fn build_release(workspace: &Workspace, targets: &[&str]) -> Result<PathBuf> {
    crate::build_tools::check()?;
    run_command(workspace.cargo(["build", "--release", "--workspace"]).args(targets))?;
    Ok(workspace.target_directory()?.join("release"))
}

/// Runs the named benchmark, or lists all.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    if args.name == "list" {
        for bench in BENCHES {
            print_line(&format!("{:<20} {}", bench.name, bench.about));
        }
        return Ok(());
    }
    let unknown =
        || Usage(format!("there is no measurement '{}': `cargo xtask bench list` names them", args.name));
    let bench = BENCHES.into_iter().find(|bench| bench.name == args.name).ok_or_else(unknown)?;
    if args.seeds.is_some() && !matches!(bench.kind, Kind::Soak) {
        bail!(Usage("--seeds belongs to `bench soak`".to_owned()));
    }
    if !args.sizes.is_empty() && !matches!(bench.kind, Kind::Growth(..)) {
        bail!(Usage("--sizes belongs to `bench growth`".to_owned()));
    }
    if args.seconds.is_some()
        && !matches!(bench.kind, Kind::Growth(..) | Kind::JetStream | Kind::Tenfold(..) | Kind::Shops(..))
    {
        bail!(Usage("--seconds belongs to `bench growth`, `jetstream`, `tenfold` and `shops`".to_owned()));
    }
    if args.jetstream != jetstream::Options::default() && !matches!(bench.kind, Kind::JetStream) {
        let options = "--rounds, --seed, --loads and --only";
        bail!(Usage(format!("{options} belong to `bench jetstream`")));
    }
    if args.shops != shops::ShopOptions::default() && !matches!(bench.kind, Kind::Shops(..)) {
        bail!(Usage("--scenarios and --pairs belong to `bench shops`".to_owned()));
    }
    if args.baseline.is_some() && !matches!(bench.kind, Kind::JetStream | Kind::Shops(..)) {
        bail!(Usage("--baseline belongs to `bench jetstream` and `bench shops`".to_owned()));
    }
    if !args.program_options.is_empty() && !matches!(bench.kind, Kind::Line | Kind::Peers(["interfaces"], _))
    {
        bail!(Usage("options after -- belong to `bench line` and `bench interfaces`".to_owned()));
    }
    if args.update && !matches!(bench.kind, Kind::Instructions) {
        bail!(Usage("--update belongs to `bench instructions`".to_owned()));
    }
    if args.programs.is_some()
        && !matches!(
            bench.kind,
            Kind::JetStream
                | Kind::Tenfold(..)
                | Kind::Python(..)
                | Kind::Peers(..)
                | Kind::Growth(..)
                | Kind::Shops(..)
                | Kind::Line
        )
    {
        bail!(Usage(format!("`bench {}` does not run sorcha-peer: leave --programs out", bench.name)));
    }
    if args.output == Output::Table && !matches!(bench.kind, Kind::Scenarios(..)) {
        print_line(&format!("{}: {}", bench.name, bench.about));
    }
    match bench.kind {
        Kind::Scenarios(verb, directory) => scenarios::run(workspace, verb, directory, args),
        Kind::Peers(options, limits) => {
            let mut command = limits::peers(workspace, args.given_peer()?, options)?;
            limits::run(command.args(&args.program_options), limits, args)
        }
        Kind::Growth(limits) => limits::run(&mut limits::growth(workspace, args)?, limits, args),
        Kind::Shops(limits) => shops::run(workspace, limits, args),
        Kind::Operator(limits) => limits::run(&mut limits::operator(workspace)?, limits, args),
        Kind::Python(limits) => limits::run(&mut python::prepare_command(workspace, args)?, limits, args),
        Kind::Tenfold(limits) => {
            limits::run(&mut load_generator::prepare_command(workspace, "tenfold", args)?, limits, args)
        }
        Kind::Instructions => instructions::run(workspace, args),
        Kind::Line => line::run(workspace, args),
        Kind::JetStream => jetstream::run(workspace, args),
        Kind::Soak => soak::run(workspace, args),
    }
}

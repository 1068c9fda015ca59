//! Seeded histories of a home and two copies, with real peers and bridges: kills, cuts, malformed
//! submissions, a validator that forgets or fails, an emptied Redis, restores and forks. `checker.rs` has the
//! rules. In a second kind of history, homes are replaced and copies seal by themselves; `writers.rs` has its
//! rules.
//!
//!     SORCHA_HISTORIES=200 SORCHA_FIRST_SEED=1 cargo test --workspace --test extended bridge::histories::seeded
//!
//! Each run takes new seeds otherwise. A seed fixes the steps, not the timing. Even seeds share in public,
//! odd ones in private.
//!
//! The histories leave out what no bridge can keep, and some faults:
//! - A docket that a restore removes before the home's bridge has published it, or, with the peer's disk,
//!   before a copy has it. Its transactions from copies must be sealed again; the home's own are lost.
//! - A submission that has not left a copy when that loses its peer's disk, and one at the home, which goes
//!   straight to a validator that may forget it. They must not be sealed twice.
//! - Lost disks at two sites, and a home that loses its disk while no other peer can be reached.
//! - Faults while an administrator resolves a fork; retention; wrong clocks; outages of the Register and
//!   Tenant Services.

mod checker;
mod machine;
mod observer;
mod player;
mod steps;
mod writer_steps;
mod writers;

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use sorcha_e2e::released::Release;
use sorcha_e2e::{figure, released_programs};

use self::checker::{Rule, Verdict};
use self::player::Player;
use self::steps::{Age, Defect, HOME, PeerDisk, SITES, Step};
use self::writers::WritersPlayer;
use crate::bridge::installation::docket::unique;
use crate::bridge::installation::redis::skip_without_redis;
use crate::bridge::installation::server::lock;
use crate::bridge::installation::submission;
use crate::bridge::site::{self, Sharing, Site};
use crate::bridge::{REGISTER, SOON};

const HISTORIES_DEFAULT: u64 = 6;
/// Networks that play at the same time, unless `SORCHA_HISTORIES_AT_ONCE` is set. A history mostly waits.
const AT_ONCE_DEFAULT: u64 = 3;
/// A network plays so many histories, each with a new register, because a test program has few ports.
const HISTORIES_PER_NETWORK: usize = 6;
/// 20 s by default.
const HEARTBEAT: Duration = Duration::from_millis(500);
/// 60 s by default.
const SEALED_WITHIN: Duration = Duration::from_secs(2);
/// How long a copy that differs may say `current`: three heartbeats, and one poll of the Register Service,
/// which is not scaled.
const STALE_MAX: Duration = HEARTBEAT.saturating_mul(3).saturating_add(Duration::from_secs(1));
/// After a lost disk, a peer waits so long for transactions that may be lost before it delivers later ones.
/// That is not scaled either.
const PREDECESSOR_WAIT: Duration = Duration::from_secs(10);

/// The verdicts of a run.
#[derive(Default)]
struct Totals {
    sealed: usize,
    refused_malformed: usize,
    refused_valid: Vec<String>,
    longest_stale: Duration,
}

fn variable(name: &str) -> anyhow::Result<Option<u64>> {
    std::env::var(name)
        .ok()
        .map(|text| text.parse().with_context(|| format!("{name} is no number")))
        .transpose()
}

fn sharing_of(seed: u64) -> Sharing {
    if seed.is_multiple_of(2) { Sharing::Public } else { Sharing::Private }
}

fn prepare_network() -> anyhow::Result<[Site; SITES]> {
    let mut sites = site::prepare(["home", "first", "second"])?;
    for site in &mut sites {
        site.bridge.set("HEARTBEAT", format!("{}ms", HEARTBEAT.as_millis()));
        site.set_sealed_within(SEALED_WITHIN);
    }
    Ok(sites)
}

/// Returns the verdict, and for how long a copy that differed has said `current`. `limit`: how long the end
/// may take to settle.
fn play_and_check(
    player: &mut Player,
    steps: &[Step],
    limit: Duration,
) -> anyhow::Result<(Verdict, Duration)> {
    let installations = player.installations();
    let id = player.id.clone();
    let is_over = AtomicBool::new(false);
    let (verdict, staleness) = std::thread::scope(|scope| {
        let observer = scope.spawn(|| observer::observe(installations, &id, &is_over));
        let play = || player.play(steps).map(|()| player.settle(limit, SEALED_WITHIN + HEARTBEAT));
        // The scope waits for the observer, also after a panic.
        let verdict = std::panic::catch_unwind(std::panic::AssertUnwindSafe(play));
        is_over.store(true, Ordering::Relaxed);
        (verdict, observer.join().expect("the observer does not panic"))
    });
    let mut verdict = verdict.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
    let loses_disk = |step: &Step| matches!(step, Step::Restore(.., PeerDisk::Restored | PeerDisk::Lost));
    if staleness.time > STALE_MAX + PREDECESSOR_WAIT * u32::from(steps.iter().any(loses_disk)) {
        verdict.add(Rule::CurrentIsTrue, format!("for {:.1?} at {}", staleness.time, staleness.description));
    }
    Ok((verdict, staleness.time))
}

/// Plays a seed and adds its verdict. A failure, or a valid submission that is refused, leaves a report.
fn play_seed(sites: &mut [Site; SITES], seed: u64, totals: &Mutex<Totals>) -> anyhow::Result<()> {
    let mut player = Player::new(sites, &unique());
    let played = player
        .share(sharing_of(seed))
        .and_then(|()| play_and_check(&mut player, &steps::generate(seed), SOON));
    let Player { id, journal, .. } = player;
    let report = |summary: &str| {
        write_report(&*sites, &id, &format!("history-{seed}"), &format!("{summary}\n\n{journal}"))
    };
    let failure = match played {
        Ok((verdict, stale)) => {
            let mut totals = lock(totals);
            totals.sealed += verdict.sealed;
            totals.refused_malformed += verdict.refused_malformed;
            totals.refused_valid.extend(verdict.refused_valid.iter().map(|it| format!("seed {seed}: {it}")));
            totals.longest_stale = totals.longest_stale.max(stale);
            if verdict.violations.is_empty() {
                if !verdict.refused_valid.is_empty() {
                    report(&verdict.refused_valid.join("\n"))?;
                }
                return Ok(());
            }
            verdict.violations.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
        }
        Err(error) => format!("{error:#}"),
    };
    anyhow::bail!("{failure}\nsee {}", report(&failure)?.display())
}

/// Writes a file with the summary, the last status and the logs.
fn write_report(sites: &[Site; SITES], id: &str, title: &str, summary: &str) -> anyhow::Result<PathBuf> {
    let mut report = format!("register {id}\n{summary}");
    for Site { name, bridge, peer, .. } in sites {
        let status = bridge.register(id);
        let bridge = bridge.process.log();
        let peer = peer.process.log();
        write!(report, "\n--- {name}: {status}\n--- its bridge\n{bridge}--- its peer\n{peer}")?;
    }
    let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("bridge-{title}.log"));
    std::fs::write(&file, report)?;
    Ok(file)
}

/// Plays the seeds of a run, and returns their number and the failures. A network in which a history has
/// failed is not used again.
fn play_seeds(
    play: impl Fn(&mut [Site; SITES], u64) -> anyhow::Result<()> + Sync,
) -> anyhow::Result<(u64, Vec<String>)> {
    let first = variable("SORCHA_FIRST_SEED")?.unwrap_or(u64::from_str_radix(&unique()[..8], 16)?);
    let count = variable("SORCHA_HISTORIES")?.unwrap_or(HISTORIES_DEFAULT);
    let at_once = variable("SORCHA_HISTORIES_AT_ONCE")?.unwrap_or(AT_ONCE_DEFAULT).max(1);
    figure(&format!("SORCHA_FIRST_SEED={first} SORCHA_HISTORIES={count}"))?;
    let seeds = Mutex::new(first..first + count);
    let failures = Mutex::new(Vec::<String>::new());
    let work = || -> anyhow::Result<()> {
        let mut seeds = std::iter::from_fn(|| lock(&seeds).next());
        while let Some(first) = seeds.next() {
            let mut sites = prepare_network()?;
            site::launch(&mut sites)?;
            for seed in std::iter::once(first).chain(&mut seeds).take(HISTORIES_PER_NETWORK) {
                if let Err(error) = play(&mut sites, seed) {
                    lock(&failures).push(format!("seed {seed}: {error:#}"));
                    break;
                }
            }
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..at_once).map(|_| scope.spawn(work)).collect();
        workers.into_iter().try_for_each(|worker| worker.join().expect("no history panics"))
    })?;
    Ok((count, lock(&failures).clone()))
}

#[test]
fn seeded_second_writers_are_shown_and_the_advice_loses_no_submission() -> anyhow::Result<()> {
    skip_without_redis!();
    let began = Instant::now();
    let (count, failures) = play_seeds(|sites, seed| {
        let mut player = WritersPlayer::new(sites, sharing_of(seed));
        let Err(error) = player.play(&writer_steps::generate(seed)) else { return Ok(()) };
        let WritersPlayer { id, administrator, .. } = player;
        let summary = format!("{error:#}\n\n{}", administrator.journal.join("\n"));
        anyhow::bail!(
            "{error:#}\nsee {}",
            write_report(sites, &id, &format!("writers-{seed}"), &summary)?.display()
        )
    })?;
    figure(&format!("{count} histories in {:.0?}", began.elapsed()))?;
    ensure!(failures.is_empty(), "{} of {count} histories fail:\n{}", failures.len(), failures.join("\n"));
    Ok(())
}

#[test]
fn seeded_histories_lose_nothing_double_nothing_and_say_what_is_true() -> anyhow::Result<()> {
    skip_without_redis!();
    let began = Instant::now();
    let totals = Mutex::<Totals>::default();
    let (count, failures) = play_seeds(|sites, seed| play_seed(sites, seed, &totals))?;
    let Totals { sealed, refused_malformed, refused_valid, longest_stale } = &*lock(&totals);
    let text = format!(
        "{count} histories in {:.0?}: {sealed} submissions sealed once, {refused_malformed} malformed and {} valid ones refused; a copy \
         that differed said `current` for {longest_stale:.1?} at most, with a heartbeat of {HEARTBEAT:?}",
        began.elapsed(),
        refused_valid.len()
    );
    [&text].into_iter().chain(refused_valid).try_for_each(|line| figure(line))?;
    ensure!(failures.is_empty(), "{} of {count} histories fail:\n{}", failures.len(), failures.join("\n"));
    Ok(())
}

#[test]
fn the_checker_finds_the_faults_of_the_released_bridge_and_a_doubled_transaction() -> anyhow::Result<()> {
    skip_without_redis!();
    let released = released_programs!(Release::Imported);
    let mut sites = site::prepare(["home", "first", "second"])?;
    for site in &mut sites {
        crate::bridge::released::use_released_bridge(site, released);
        site.bridge.set("REGISTERS", format!("{REGISTER}=home"));
    }
    site::launch(&mut sites)?;
    let mut player = Player::new(&mut sites, REGISTER);
    player.share(Sharing::Listed)?;
    let home = player.installations()[HOME];
    let doubled = submission::valid(REGISTER);
    for _ in 0..2 {
        home.blueprints.submit(&doubled)?;
        home.validator.seal_pool();
    }
    player.play(&[Step::BackUp(HOME), Step::Seal])?;
    player.await_copies()?;
    // The released bridge writes no docket back, goes on saying `current`, and lets a malformed submission
    // stop all later ones.
    player.machines[HOME].restore_installation(Age::Latest);
    let steps = [Step::SubmitMalformed(1, Defect::StandardBase64), Step::Submit(1)];
    let (verdict, _) = play_and_check(&mut player, &steps, STALE_MAX + SEALED_WITHIN)?;
    let violated: BTreeSet<Rule> = verdict.violations.iter().map(|violation| violation.rule).collect();
    let expected = [
        Rule::NoSealedTransactionIsLost,
        Rule::NoTransactionIsSealedTwice,
        Rule::EachSubmissionIsSealedOrRefused,
        Rule::CopiesEqualTheirHome,
        Rule::CurrentIsTrue,
    ];
    ensure!(violated == expected.into(), "{:#?}", verdict.violations);
    Ok(())
}

//! One network over three clusters, each with its own API server and operator, and with the delays of real
//! regions between them.
//!
//! | site | pods | reached by |
//! |---|---|---|
//! | us | on a simulated node | a load balancer in front of one of its three peers |
//! | uk | on the real node | Traefik, which follows the operator's routes |
//! | asia | on a simulated node | nothing: it only dials out |

mod gateway;
mod latency;
mod site;

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::json;
use sorcha_e2e::cluster::Cluster;
use sorcha_e2e::lab::{self, Lab, Lines};
use sorcha_e2e::{figure, require, space, wait};

use self::latency::Period;
use self::site::{ASIA, Site, UK, US};

/// A kubelet takes a minute to pass on a changed Secret.
const SOON: Duration = Duration::from_secs(240);
const SUBMIT_INTERVAL: Duration = Duration::from_millis(200);
/// Between a change and the period that is measured.
const SETTLE: Duration = Duration::from_secs(5);

/// One way, from the eastern USA, the south of England and Southeast Asia.
fn delay(from: usize, to: usize) -> Duration {
    Duration::from_millis(match (from.min(to), from.max(to)) {
        (US, UK) => 38,
        (UK, ASIA) => 80,
        (US, ASIA) => 118,
        _ => 0,
    })
}

#[test]
fn three_sites_lose_nothing_and_stay_fast_through_cuts_restarts_a_new_authority_and_a_new_peer()
-> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    require!(lab::check_needs(&[]));
    let assets = require!(space::assets());
    let controller = require!(gateway::Controller::find());
    let lab = Lab::new()?;
    let lines = Lines::start(delay)?;
    let sites = [
        Site::simulated(US, &assets[0], lab.public.host()?, &lines)?,
        Site::real(cluster, &controller, &lines)?,
        Site::simulated(ASIA, &assets[assets.len() - 1], lab.public.host()?, &lines)?,
    ];
    let outcome = join(&sites).and_then(|()| run_under_load(&sites, &lines));
    outcome.with_context(|| sites.iter().map(Site::story).collect::<String>())
}

/// Follows the guide: every site adds every other one.
fn join(sites: &[Site; 3]) -> anyhow::Result<()> {
    sites.iter().try_for_each(|site| site.await_condition("Ready"))?;
    sites[UK].await_condition("Exposed")?;
    let zone = &sites[UK].status(&sites[UK].first_pod())?["zone"];
    ensure!(zone == site::ZONE, "a pod has not got the zone of its node: {zone}");
    (0..3).try_for_each(|from| introduce(sites, from))?;
    sites.iter().try_for_each(|site| site.await_condition("PartnersLinked"))
}

fn introduce(sites: &[Site; 3], from: usize) -> anyhow::Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, sites[from].plugin(&["partner", "show"])?)?;
    let mut others = sites.iter().filter(|site| site.number != from);
    others.try_for_each(|site| {
        site.plugin(&["partner", "add", "--share-open-registers", "-f", &file.path().to_string_lossy()])
            .map(drop)
    })
}

fn run_under_load(sites: &[Site; 3], lines: &Lines) -> anyhow::Result<()> {
    let is_over = AtomicBool::new(false);
    let acknowledged = Mutex::new(Vec::new());
    let periods = std::thread::scope(|scope| {
        for site in sites {
            let is_over = &is_over;
            let acknowledged = &acknowledged;
            scope.spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    let id = site.submit(&["--timeout", "3s"]);
                    acknowledged.lock().expect("no holder panics").extend(id);
                    std::thread::sleep(SUBMIT_INTERVAL);
                }
            });
        }
        let periods = disturb(sites, lines);
        is_over.store(true, Ordering::Relaxed);
        periods
    })?;
    let ids = acknowledged.into_inner()?;
    let arrivals = latency::await_arrivals(sites, &ids, SOON)?;
    figure(&format!("{} acknowledged, and at all {} peers", ids.len(), arrivals.len()))?;
    let mut faults = Vec::new();
    for period in periods {
        let (figures, found) = period.judge(&arrivals, delay);
        figure(&figures)?;
        faults.extend(found);
    }
    ensure!(faults.is_empty(), "{}", faults.join("\n"));
    Ok(())
}

/// Returns the periods in which pushes must have worked.
fn disturb(sites: &[Site; 3], lines: &Lines) -> anyhow::Result<Vec<Period>> {
    let mut periods = vec![observe_all("at first", sites)?];
    for (cut, restarted, other) in [(US, UK, ASIA), (UK, ASIA, US), (ASIA, US, UK)] {
        let [cut, restarted, other] = [cut, restarted, other].map(|number| &sites[number]);
        lines.set_cut(cut.number, true);
        std::thread::sleep(SETTLE);
        periods.push(Period::observe(&format!("while {} is cut off", cut.name), &[restarted, other])?);
        for site in [restarted, other] {
            site.submit(&["--ack", "site"])
                .with_context(|| format!("{} while {} is cut off", site.name, cut.name))?;
        }
        let pending = cut.submit(&["--ack", "site", "--wait", "1s"]).map_err(|error| format!("{error:#}"));
        ensure!(
            pending.as_ref().is_err_and(|error| error.contains("no peers of another site")),
            "{pending:?}"
        );
        restarted.restart()?;
        lines.set_cut(cut.number, false);
        periods.push(observe_all(
            &format!("after {} was cut off and {} restarted", cut.name, restarted.name),
            sites,
        )?);
    }

    sites[US].plugin(&["rotate"])?;
    let status = || sites[US].kubectl(&["get", "spn", "-o", "json"]).unwrap_or_default();
    wait::until("the rotation waits", SOON, || status().contains("AuthorityAwaitsPartners").then_some(()))?;
    introduce(sites, US)?;
    wait::until("the old root is retired", SOON, || {
        let entry = serde_json::from_str::<serde_json::Value>(
            &sites[US].plugin(&["partner", "show", "-o", "json"]).ok()?,
        );
        entry.ok()?["partners"][0]["retiredRoots"].get(0).map(drop)
    })?;
    introduce(sites, US)?;
    periods.push(observe_all("under the new authority of us", sites)?);

    sites[ASIA].change(&json!({"replicas": 3}))?;
    sites[ASIA].await_pods(3, &[])?;
    periods.push(observe_all("with a new peer in asia", sites)?);
    Ok(periods)
}

/// Waits until every site reaches every peer again, by whatever means, and then observes them.
fn observe_all(name: &str, sites: &[Site; 3]) -> anyhow::Result<Period> {
    let submit = |site: &Site| wait::until("a peer accepts", SOON, || site.submit(&[]).ok());
    let probes = sites.iter().map(submit).collect::<anyhow::Result<Vec<_>>>()?;
    latency::await_arrivals(sites, &probes, SOON).context(name.to_owned())?;
    std::thread::sleep(SETTLE);
    Period::observe(name, &sites.each_ref())
}

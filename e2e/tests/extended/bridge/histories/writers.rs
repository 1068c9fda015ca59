//! Plays a history in which homes are replaced and return, copies seal by themselves, and administrators
//! follow `status`. It checks that:
//!
//! - Linked sites whose dockets differ never both look healthy.
//! - A submission that got 200 is sealed once in the history that goes on, or listed as refused, or saved.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::client::{items, text};
use sorcha_e2e::{peers, wait};
use sorcha_stopwatch::Stopwatch;

use super::checker::{find_listed, list_transactions};
use super::observer::read_head;
use super::steps::{HOME, SITES};
use super::writer_steps::WriterStep;
use crate::bridge::SOON;
use crate::bridge::advice::{Administrator, find_command, looks_healthy};
use crate::bridge::installation::docket::unique;
use crate::bridge::installation::submission::{self, valid};
use crate::bridge::site::{Sharing, Site};

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How long linked sites may need to notice that they differ. After a cut, peers may take ten seconds to
/// compare a private register.
const UNNOTICED_MAX: Duration = Duration::from_secs(15);

pub(super) struct WritersPlayer<'a> {
    sites: &'a mut [Site; SITES],
    /// The register.
    pub(super) id: String,
    sharing: Sharing,
    /// The submissions that got 200, each with its site.
    accepted: Vec<(usize, String)>,
    /// Its journal also has the steps.
    pub(super) administrator: Administrator,
}

impl<'a> WritersPlayer<'a> {
    pub(super) fn new(sites: &'a mut [Site; SITES], sharing: Sharing) -> Self {
        Self { sites, id: unique(), sharing, accepted: Vec::new(), administrator: Administrator::default() }
    }

    /// Shares a new register, and plays the steps. The error names the promise that is broken.
    pub(super) fn play(&mut self, steps: &[WriterStep]) -> anyhow::Result<()> {
        let [home, copies @ ..] = &*self.sites;
        home.create(&self.id, "Orders", 2);
        self.share(HOME, &copies.each_ref().map(|copy| copy.name).join(","))?;
        copies.iter().try_for_each(|copy| copy.subscribe(&self.id))?;
        copies.iter().try_for_each(|copy| copy.await_copy_of(home, &self.id))?;
        for step in steps {
            let heights = self.sites.each_ref().map(|site| site.height(&self.id));
            let time = jiff::Timestamp::now().strftime("%T%.3f");
            self.administrator.journal.push(format!("{time} heights {heights:?}: {step:?}"));
            self.play_step(*step).with_context(|| format!("{step:?}"))?;
        }
        Ok(())
    }

    fn share(&self, site: usize, members: &str) -> anyhow::Result<()> {
        let option = if self.sharing == Sharing::Private {
            format!("--with={members}")
        } else {
            "--public".to_owned()
        };
        self.sites[site].bridge.cli(&["share", &self.id, &option]).map(drop)
    }

    fn play_step(&mut self, step: WriterStep) -> anyhow::Result<()> {
        match step {
            WriterStep::Pause(time) => std::thread::sleep(time),
            WriterStep::Submit(site) => {
                let id = self.sites[site].submit(&valid(&self.id)).ok();
                self.accepted.extend(id.map(|id| (site, id)));
            }
            WriterStep::SubmitDirectly(site) => self.submit_directly(site)?,
            WriterStep::RestartBridge(site) => self.sites[site].bridge.start()?,
            WriterStep::Kill(site) => {
                self.sites[site].bridge.process.kill();
                self.sites[site].peer.process.kill();
            }
            WriterStep::Cut(site) => self.sites[site].peer.set_cut(true),
            WriterStep::TakeOver { site, member } => {
                self.sites[site].bridge.cli(&["unsubscribe", &self.id])?;
                self.share(site, self.sites[member].name)?;
            }
            WriterStep::Follow { site, home } => self.follow(&self.sites[site], &self.sites[home])?,
            WriterStep::Return(site) => {
                let site = &mut self.sites[site];
                site.peer.set_cut(false);
                if site.peer.process.id().is_none() {
                    site.peer.start()?;
                    site.bridge.start()?;
                }
            }
            WriterStep::Repair(home) => self.repair(home)?,
        }
        Ok(())
    }

    fn follow(&self, site: &Site, home: &Site) -> anyhow::Result<()> {
        let subscribe = || {
            site.installation.validator.seal_pool();
            site.bridge.cli(&["subscribe", &self.id, "--from", home.name])
        };
        wait::until("the other home is known", SOON, || subscribe().ok()).or_else(|_| subscribe())?;
        site.installation.validator.seal_pool();
        // Until the home knows that its rival has given way, it may advise giving way too.
        let is_rival = |offer: &Value| offer["id"] == self.id && offer["home"] == site.uri();
        home.bridge.await_answer("/bridge/available", |offers| !items(offers).iter().any(is_rival)).map(drop)
    }

    fn submit_directly(&mut self, site: usize) -> anyhow::Result<()> {
        let installation = &self.sites[site].installation;
        let request = valid(&self.id);
        // If the bridge wrote a docket of the same number meanwhile, the Register Service would drop the
        // validator's without a trace.
        installation.registers.server.stop();
        ensure!(installation.validator.submit_directly(&request)?.code == 200);
        installation.validator.seal_pool();
        self.accepted.push((site, submission::id(&request).to_owned()));
        installation.registers.server.start()
    }

    fn repair(&mut self, home: usize) -> anyhow::Result<()> {
        peers::await_linked(self.sites.iter().map(|site| &site.peer.solo))?;
        let began = Stopwatch::start();
        loop {
            let statuses = self.await_differences_shown()?;
            let Err(unfinished) = self.check_repaired(home, &statuses) else { return Ok(()) };
            if began.elapsed_without_load() > SOON {
                return Err(unfinished);
            }
            // The home comes last, because its advice rests on reports of the copies, which may be out of
            // date.
            let mut order = (1..=SITES).map(|offset| (home + offset) % SITES);
            if let Some((site, command)) = order.find_map(|site| Some((site, find_command(&statuses[site])?)))
            {
                self.administrator.run(&self.sites[site], &self.id, command)?;
            }
            std::thread::sleep(CHECK_INTERVAL);
        }
    }

    /// Waits until all sites that look healthy have the same dockets. No advice is followed meanwhile, since
    /// a repair would hide the fault.
    fn await_differences_shown(&self) -> anyhow::Result<[Value; SITES]> {
        let began = Stopwatch::start();
        loop {
            let statuses = self.sites.each_ref().map(|site| site.bridge.register(&self.id));
            let healthy = self.sites.iter().zip(&statuses).filter(|(_, status)| looks_healthy(status));
            let heads: Vec<_> =
                healthy.map(|(site, _)| (site.name, read_head(&site.installation, &self.id))).collect();
            if heads.iter().all(|(_, head)| *head == heads[0].1) {
                return Ok(statuses);
            }
            ensure!(
                began.elapsed_without_load() < UNNOTICED_MAX,
                "sites that differ both look healthy: {heads:?}"
            );
            std::thread::sleep(CHECK_INTERVAL);
        }
    }

    fn check_repaired(&self, home: usize, statuses: &[Value; SITES]) -> anyhow::Result<()> {
        let home = &self.sites[home];
        let content = home.installation.registers.content(&self.id);
        for (site, status) in self.sites.iter().zip(statuses) {
            ensure!(
                looks_healthy(status)
                    && status["home"] == home.uri()
                    && site.installation.registers.content(&self.id) == content,
                "the advice has not made {} equal to the one home {}: {status}",
                site.name,
                home.name
            );
        }
        let mut sealed = BTreeSet::new();
        for transaction in list_transactions(&home.installation, &self.id, u64::MAX) {
            ensure!(sealed.insert(transaction.clone()), "{transaction} is sealed twice");
        }
        for (site, transaction) in &self.accepted {
            let listed = find_listed(&statuses[*site], transaction);
            if sealed.contains(transaction) {
                ensure!(listed.is_none(), "{transaction} is sealed, but site {site} shows {listed:?}");
                continue;
            }
            let is_refused =
                listed.is_some_and(|it| it["state"] == "refused" && !text(&it["reason"]).is_empty());
            ensure!(
                is_refused || self.administrator.saved.contains(transaction),
                "{transaction} got 200 at site {site}, and is neither sealed, nor listed as refused, nor saved: {listed:?}"
            );
        }
        Ok(())
    }
}

//! Plays the steps of a history on running sites, as their users and administrators would, and notes what
//! they are promised.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};
use sorcha_e2e::client::{items, text};
use sorcha_e2e::wait;
use sorcha_stopwatch::Stopwatch;

use super::checker::{Promises, Submission, Verdict, find_listed, list_transactions};
use super::machine::Machine;
use super::steps::{Age, Defect, Fault, HOME, PeerDisk, SITES, Side, Step};
use crate::bridge::SOON;
use crate::bridge::installation::blueprint::{blueprint, publication};
use crate::bridge::installation::docket::unique;
use crate::bridge::installation::submission::{self, BLUEPRINT, changed, valid};
use crate::bridge::installation::{Installation, validator::Validator};
use crate::bridge::site::{Sharing, Site};

const CHECK_INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct Player<'a> {
    pub(super) machines: [Machine<'a>; SITES],
    /// The register.
    pub(super) id: String,
    promises: Promises,
    /// Of each site: the blueprint and the last transaction of its workflow.
    workflows: [Option<(Value, String)>; SITES],
    last_valid: [Option<Value>; SITES],
    is_validator_stopped: bool,
    /// The site whose peer's disk is backed up.
    snapshot_site: Option<usize>,
    began: Instant,
    /// What was done when.
    pub(super) journal: String,
}

impl<'a> Player<'a> {
    /// `id`: a register that no site has yet.
    pub(super) fn new(sites: &'a mut [Site; SITES], id: &str) -> Self {
        Self {
            machines: sites.each_mut().map(Machine::new),
            id: id.to_owned(),
            promises: Promises::default(),
            workflows: Default::default(),
            last_valid: Default::default(),
            is_validator_stopped: false,
            snapshot_site: None,
            began: Instant::now(),
            journal: String::new(),
        }
    }

    pub(super) fn installations(&self) -> [&'a Installation; SITES] {
        self.machines.each_ref().map(|machine| machine.installation)
    }

    pub(super) fn statuses(&self) -> [Value; SITES] {
        self.machines.each_ref().map(|machine| machine.bridge.register(&self.id))
    }

    fn validator(&self) -> &'a Validator {
        &self.machines[HOME].installation.validator
    }

    fn note(&mut self, event: &str) {
        let time = jiff::Timestamp::now().strftime("%T%.3f");
        let elapsed = self.began.elapsed().as_secs_f32();
        let heights = self.installations().map(|installation| installation.registers.height(&self.id));
        writeln!(self.journal, "{time} {elapsed:5.1} s, heights {heights:?}: {event}").expect("it is memory");
    }

    /// Creates and shares the register, and waits for its copies.
    pub(super) fn share(&mut self, sharing: Sharing) -> anyhow::Result<()> {
        let [home, copies @ ..] = &self.machines;
        let id = &*self.id;
        home.installation.registers.create(id, "Orders");
        home.installation.validator.seal(id, 2, 2);
        let names = copies.each_ref().map(|copy| copy.name).join(",");
        match sharing {
            Sharing::Listed => {}
            Sharing::Public => drop(home.bridge.cli(&["share", id, "--public"])?),
            Sharing::Private => drop(home.bridge.cli(&["share", id, "--with", &names])?),
        }
        for copy in copies.iter().filter(|_| sharing != Sharing::Listed) {
            copy.bridge
                .await_answer("/bridge/available", |all| items(all).iter().any(|it| it["id"] == id))?;
            copy.bridge.cli(&["subscribe", id])?;
        }
        self.await_copies()?;
        self.machines.iter_mut().for_each(Machine::back_up_installation);
        Ok(())
    }

    /// Waits until each copy has what the home has now.
    pub(super) fn await_copies(&self) -> anyhow::Result<()> {
        let height = self.machines[HOME].installation.registers.height(&self.id);
        self.machines[1..].iter().try_for_each(|copy| {
            let is_complete = |status: &Value| {
                status["state"] == "current" && copy.installation.registers.height(&self.id) >= height
            };
            copy.bridge.await_register(&self.id, &format!("{} is current", copy.name), is_complete).map(drop)
        })
    }

    pub(super) fn play(&mut self, steps: &[Step]) -> anyhow::Result<()> {
        self.snapshot_site = steps.iter().find_map(|step| match step {
            Step::Restore(site, _, PeerDisk::Restored) => Some(*site),
            _ => None,
        });
        self.snapshot_site.map(|site| self.machines[site].back_up_peer()).transpose()?;
        for step in steps {
            if !matches!(step, Step::Pause(_)) {
                self.note(&format!("{step:?}"));
            }
            self.play_step(*step).with_context(|| format!("{step:?}"))?;
        }
        self.note("all faults end");
        self.end_faults()
    }

    fn play_step(&mut self, step: Step) -> anyhow::Result<()> {
        match step {
            Step::Pause(time) => std::thread::sleep(time),
            Step::Submit(site) => drop(self.submit(site, valid(&self.id), None)),
            Step::Act(site) => self.act(site)?,
            Step::Repeat(site) => drop(self.last_valid[site].clone().map(|it| self.submit(site, it, None))),
            Step::SubmitMalformed(site, defect) => drop(self.submit(site, self.spoil(defect), Some(defect))),
            Step::Seal if self.is_validator_stopped => {}
            Step::Seal => self.validator().seal(&self.id, 1, 2),
            Step::Begin(fault) => self.begin(fault),
            Step::End(fault) => self.end(fault)?,
            Step::Forget(submissions) => self.validator().forget_next(submissions),
            Step::EmptyRedis => {
                let home = self.machines[HOME].installation;
                home.redis.client().run(&["FLUSHALL"])?;
                // The home's own Blueprint Service brings this one back.
                home.blueprints.publish(&json!({ "id": BLUEPRINT }))?;
            }
            Step::BackUp(site) => {
                self.machines[site].back_up_installation();
                if self.snapshot_site == Some(site) {
                    self.machines[site].back_up_peer()?;
                }
            }
            Step::Restore(HOME, age, disk) => self.restore_home(age, disk)?,
            Step::Restore(site, age, disk) => self.restore(site, age, disk)?,
            Step::Fork(kept) => self.fork(kept)?,
        }
        Ok(())
    }

    /// Returns whether the answer was 200.
    fn submit(&mut self, site: usize, request: Value, defect: Option<Defect>) -> bool {
        let answer = self.machines[site].installation.blueprints.try_submit(&request);
        let code = answer.ok().map(|answer| answer.code);
        let id = submission::id(&request).to_owned();
        self.note(&format!("  {id} at site {site}: {code:?}"));
        if defect.is_none() {
            self.last_valid[site] = Some(request.clone());
        }
        let new = Submission { site, request, defect, is_promised: false };
        self.promises.submissions.entry(id).or_insert(new).is_promised |= code == Some(200) && site != HOME;
        code == Some(200)
    }

    fn act(&mut self, site: usize) -> anyhow::Result<()> {
        if self.workflows[site].is_none() {
            let blueprint = blueprint("Orders");
            self.machines[site].installation.blueprints.publish(&blueprint)?;
            let request = publication(&self.id, &blueprint);
            let started = (blueprint["id"].clone(), submission::id(&request).to_owned());
            self.workflows[site] = self.submit(site, request, None).then_some(started);
        }
        if let Some((blueprint, previous)) = self.workflows[site].clone() {
            let action =
                changed(&self.id, &json!({ "blueprintId": blueprint, "previousTransactionId": previous }));
            let next = (blueprint, submission::id(&action).to_owned());
            if self.submit(site, action, None) {
                self.workflows[site] = Some(next);
            }
        }
        Ok(())
    }

    fn spoil(&self, defect: Defect) -> Value {
        let mut request = valid(&self.id);
        match defect {
            Defect::StandardBase64 => request["signatures"][0]["signatureValue"] = "ab+/AA==".into(),
            Defect::NullSignatures => request["signatures"] = Value::Null,
            Defect::NoSignature => request["signatures"] = json!([]),
            Defect::WrongHash => request["payloadHash"] = unique().repeat(2).into(),
            Defect::MissingField => drop(request.as_object_mut().and_then(|fields| fields.remove("payload"))),
            Defect::Inexplicable => self.validator().fail_at(submission::id(&request)),
            Defect::Expired => {
                let created = jiff::Timestamp::now() - jiff::SignedDuration::from_hours(2);
                request["createdAt"] = created.to_string().into();
            }
        }
        request
    }

    fn begin(&mut self, fault: Fault) {
        match fault {
            Fault::BridgeKilled(site) => self.machines[site].bridge.process.kill(),
            Fault::PeerKilled(site) => self.machines[site].peer.process.kill(),
            Fault::Cut(site) => self.machines[site].peer.set_cut(true),
            Fault::ValidatorStopped => {
                self.validator().stop();
                self.is_validator_stopped = true;
            }
            Fault::ValidatorFailing(status) => self.validator().server.fail_with(Some(status)),
        }
    }

    fn end(&mut self, fault: Fault) -> anyhow::Result<()> {
        match fault {
            Fault::BridgeKilled(site) if self.machines[site].bridge.process.id().is_none() => {
                self.machines[site].bridge.start()?;
            }
            Fault::PeerKilled(site) if self.machines[site].peer.process.id().is_none() => {
                self.machines[site].peer.start()?;
            }
            Fault::BridgeKilled(_) | Fault::PeerKilled(_) => {}
            Fault::Cut(site) => self.machines[site].peer.set_cut(false),
            Fault::ValidatorStopped => {
                self.validator().server.start()?;
                self.is_validator_stopped = false;
            }
            Fault::ValidatorFailing(_) => self.validator().server.fail_with(None),
        }
        Ok(())
    }

    fn end_faults(&mut self) -> anyhow::Result<()> {
        self.validator().forget_next(0);
        self.end(Fault::ValidatorFailing(0))?;
        self.end(Fault::ValidatorStopped)?;
        self.machines.iter().for_each(|machine| machine.peer.set_cut(false));
        self.machines.iter_mut().try_for_each(Machine::start)
    }

    /// Notes the transactions that have reached a copy, and those in the home's first dockets.
    fn note_sealed(&mut self, height_at_home: u64) {
        for (site, installation) in self.installations().into_iter().enumerate() {
            let height = if site == HOME { height_at_home } else { u64::MAX };
            self.promises.sealed.extend(list_transactions(installation, &self.id, height));
        }
    }

    /// Without the peer's disk, the bridge runs throughout, if it did.
    fn restore(&mut self, site: usize, age: Age, disk: PeerDisk) -> anyhow::Result<()> {
        let status = self.machines[site].bridge.register(&self.id);
        let is_published_kept = site == HOME && disk == PeerDisk::Kept;
        self.note_sealed(status["dockets"].as_u64().filter(|_| is_published_kept).unwrap_or_default());
        if disk == PeerDisk::Kept {
            self.machines[site].restore_installation(age);
            return Ok(());
        }
        for (id, submission) in self.promises.submissions.iter_mut().filter(|(_, it)| it.site == site) {
            let has_left = find_listed(&status, id).is_some_and(|listed| listed["state"] != "sent");
            submission.is_promised &= has_left || self.promises.sealed.contains(id);
        }
        self.workflows[site] = None;
        let machine = &mut self.machines[site];
        machine.bridge.process.kill();
        machine.restore_peer(disk)?;
        machine.restore_installation(age);
        machine.start()
    }

    fn restore_home(&mut self, age: Age, disk: PeerDisk) -> anyhow::Result<()> {
        if disk != PeerDisk::Kept {
            // The home can learn of its later dockets only from peers that it reaches.
            self.end_faults()?;
        }
        self.begin(Fault::ValidatorStopped);
        self.restore(HOME, age, disk)?;
        self.submit(1, valid(&self.id), None);
        self.machines[HOME].start()?;
        self.await_recovered(disk == PeerDisk::Kept)?;
        self.note("  the validator starts");
        self.end(Fault::ValidatorStopped)
    }

    /// Follows the advice of the home's `status` until that says `current`, or misses only the validator or
    /// other peers.
    fn await_recovered(&mut self, may_be_cut: bool) -> anyhow::Result<()> {
        let mut followed = String::new();
        loop {
            let home = &self.machines[HOME];
            let id = &*self.id;
            let advice = |status: &Value| {
                let command = text(&status["error"]).split('`').nth(1)?.strip_prefix("sorcha-bridge ")?;
                (command.starts_with("recover") && command != followed).then(|| command.to_owned())
            };
            let status = home.bridge.await_register(id, "the home has recovered", |status| {
                let misses_validator =
                    text(&status["error"]).contains(&home.installation.validator.server.address);
                let is_complete = status["holdsSubmissions"] == false
                    && status["dockets"] == home.installation.registers.height(id);
                // A home that has started during a cut publishes nothing until that ends.
                let is_offline = may_be_cut
                    && status["holdsSubmissions"] == false
                    && status["warnings"].to_string().contains("until the peer has caught up");
                let is_settled = is_complete && (status["state"] == "current" || misses_validator);
                is_settled || is_offline || advice(status).is_some()
            })?;
            let Some(command) = advice(&status) else { return Ok(()) };
            let output = home
                .bridge
                .try_cli(&command.replace("COPY", self.machines[1].name).split(' ').collect::<Vec<_>>())?;
            self.note(&format!("  {}: {command}: {:?} {}", status["error"], output.code, output.err.trim()));
            followed = command;
        }
    }

    fn fork(&mut self, kept: Side) -> anyhow::Result<()> {
        self.end_faults()?;
        self.validator().seal(&self.id, 1, 1);
        self.await_copies()?;
        self.begin(Fault::ValidatorStopped);
        self.note_sealed(0);
        let home = self.machines[HOME].installation;
        home.registers.server.stop();
        self.machines[HOME].restore_installation(Age::Latest);
        if home.registers.height(&self.id) == 0 {
            home.registers.create(&self.id, "Orders");
        }
        home.validator.seal(&self.id, 2, 1);
        home.registers.server.start()?;
        self.note_sealed(u64::MAX);
        self.end(Fault::ValidatorStopped)?;

        let mut saved = String::new();
        for machine in &self.machines {
            let wanted = format!("{} shows the fork", machine.name);
            machine.bridge.await_register(&self.id, &wanted, |status| !status["forkedAt"].is_null())?;
            saved += &machine.bridge.cli(&["save", &self.id])?;
        }
        self.note("  all have saved");
        if kept == Side::Home {
            self.machines[HOME].bridge.cli(&["recover", &self.id, "--keep"])?;
            for copy in &self.machines[1..] {
                // It is refused until the copy has heard that the home has recovered.
                let recopy = || copy.bridge.cli(&["recopy", &self.id]);
                wait::until("`recopy` is accepted", SOON, || recopy().ok()).or_else(|_| recopy())?;
            }
        } else {
            self.restore_home(Age::Latest, PeerDisk::Kept)?;
        }
        self.await_recovered(false)?;
        self.await_copies()?;
        self.machines.iter_mut().for_each(Machine::back_up_installation);
        saved.lines().try_for_each(|docket| self.submit_saved(&serde_json::from_str(docket)?))?;
        // These transactions stay promised, and the next step may be a restore, which removes any docket that
        // the bridge has not published yet.
        self.await_copies()
    }

    /// Submits the transactions of a saved docket that the home lacks, each where it came from, and waits for
    /// them.
    fn submit_saved(&mut self, docket: &Value) -> anyhow::Result<()> {
        let registers = &self.machines[HOME].installation.registers;
        let mut ids = Vec::new();
        for transaction in items(&docket["transactions"]) {
            let id = text(&transaction["txId"]);
            let payload = URL_SAFE_NO_PAD.decode(text(&transaction["payloads"][0]["data"]))?;
            let (site, request) = match self.promises.submissions.get(id) {
                Some(known) => (known.site, known.request.clone()),
                None => (HOME, submission::with_payload(&self.id, &serde_json::from_slice(&payload)?)),
            };
            if registers.times_sealed(&self.id, id) == 0 {
                ensure!(self.submit(site, request, None), "the saved transaction {id} is not accepted");
                ids.push(id);
            }
        }
        wait::until(&format!("the saved transactions {ids:?} are sealed"), SOON, || {
            ids.iter().all(|id| registers.times_sealed(&self.id, id) > 0).then_some(())
        })
    }

    /// Waits until no rule is violated, and checks again after `quiet`, in which a repeated submission would
    /// be sealed. It gives up after `limit`, and on a busy machine not before an idle one would have had
    /// twice `quiet`.
    pub(super) fn settle(&mut self, limit: Duration, quiet: Duration) -> Verdict {
        self.note_sealed(0);
        let mut nudged_at = Instant::now();
        let mut check = || {
            let statuses = self.statuses();
            let is_open = |(id, it): &(&String, &Submission)| {
                find_listed(&statuses[it.site], id).is_some_and(|listed| listed["state"] != "refused")
            };
            let open = self.promises.submissions.iter().filter(is_open);
            let are_inexplicable: BTreeSet<bool> =
                open.map(|(_, it)| it.defect == Some(Defect::Inexplicable)).collect();
            // Only a validator that accepts another transaction shows that it does not fail for all.
            if nudged_at.elapsed() > quiet / 2 && are_inexplicable == [true].into() {
                nudged_at = Instant::now();
                self.submit(1, valid(&self.id), None);
            }
            self.promises.check(self.installations(), &statuses, &self.id)
        };
        let mut await_clean = || {
            let began = Stopwatch::start();
            loop {
                let verdict = check();
                if verdict.violations.is_empty() && verdict.backing_off == 0
                    || began.elapsed() > limit && began.elapsed_without_load() > 2 * quiet
                {
                    return verdict;
                }
                std::thread::sleep(CHECK_INTERVAL);
            }
        };
        let verdict = await_clean();
        if !verdict.violations.is_empty() {
            return verdict;
        }
        std::thread::sleep(quiet);
        await_clean()
    }
}

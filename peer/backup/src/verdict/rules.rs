//! The judge: a pure function from the evidence to the verdict. No advice here may lead to the deletion of
//! data.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use sorcha_cli::text;
use sorcha_peer_core::types::bounds::PUBLISHED_AHEAD_MS_MAX;
use sorcha_proto::declaration;
use sorcha_proto::v1::{BackedUpRegister, BackupFinding};

use super::evidence::Evidence;
use super::findings::{ERASURE_OVERDUE, Loss, LostPart, SeriesSummary, Verdict, finding};
use super::listing::mark_path;
use super::signatures::{CheckedPack, SignatureFault};
use crate::catalog::Stretch;
use crate::encryption::KeyId;
use crate::loaded::LoadedSeries;
use crate::names::{ObjectName, PackName, RecordKind};
use crate::pack::{IdPrefix, mark_transaction, prefix_of};

const COPY_AGAIN: &str = "`backup write` copies again what the peer still holds. If the problem remains after that, put the objects \
    back from another copy, or run `backup accept-loss`.";
const REPLACE_PACK: &str = "Put it back from another copy. Or move it to a safe place outside the backup, and run `backup write` to \
    copy again what the peer still holds. If the problem remains after that, run `backup accept-loss`.";
const KEEP_UNCHECKED: &str = "Delete nothing: a peer that trusts the missing root can restore this data. Run `backup write` at such a \
    peer to add the root, or run `backup accept-loss`.";
const COPY_NEW_SIGNATURES: &str = "A restore refuses them. Their peer signs them again once its certificate is valid. If its clock was \
    ahead, that can take until their dates. When its outbox is empty, write a backup to a new location, and keep this one for what the \
    peer no longer holds. To do without them, run `backup accept-loss`.";
const AWAIT_SIGNATURES: &str = "A restore refuses them. Their peer signs them again once it is connected with a valid certificate, and \
    `backup write` then copies the new signatures. If its clock was ahead, that can take until their dates: see `sorcha-peer outbox \
    list`. If you cannot wait, or they have left the outbox, save their bodies with `sorcha-peer get`, and run `backup accept-loss`.";
const KEEP_INVALID: &str = "Delete nothing: a restore skips only what is invalid. Check who can write to the location, and then run \
    `backup accept-loss`.";
const AWAIT_DATE: &str = "Check this machine's clock. If it is right, the signer's clock was ahead. Delete nothing: restore the rest \
    when you need it, and restore again after that date.";

fn report_loss(verdict: &mut Verdict, finding: BackupFinding, series: usize, part: LostPart) {
    verdict.problems.push(finding.clone());
    verdict.losses.push(Loss { finding, series, part });
}

/// Says what can be restored, what is missing, what cannot be checked, and which erased bodies are overdue.
pub(crate) fn judge(evidence: &Evidence) -> Verdict {
    let mut verdict = Verdict { has_key: !evidence.keys.is_empty(), ..Verdict::default() };
    if !evidence.series.iter().any(LoadedSeries::has_checkpoint) {
        let message = "has no run that has ended, so any part of the peer's transactions may be missing";
        let advice = "Let `backup write` finish.";
        verdict.problems.push(finding("unfinished", &evidence.location, message, advice));
    }
    let mut missing = evidence.expected_series();
    for (index, loaded) in evidence.series.iter().enumerate() {
        if loaded.series.all_objects().next().is_none() {
            continue;
        }
        let name = loaded.series.name.to_string();
        let had_checkpoint = missing.remove(&name);
        let mut rules = SeriesRules { evidence, loaded, index, name, verdict: &mut verdict };
        if evidence.is_expired(&loaded.series.name) {
            rules.describe_expired();
            continue;
        }
        rules.judge_checkpoint(had_checkpoint);
        rules.judge_journal();
        rules.judge_damage();
        rules.judge_gaps();
        rules.judge_signatures();
        rules.judge_validity();
        rules.judge_missing_erasures();
        rules.judge_dates();
        rules.judge_hidden_objects();
        rules.summarize();
    }
    let newest = evidence.series.len().saturating_sub(1);
    for name in missing {
        let message = "is missing: this folder held the whole backup of one disk";
        let found =
            finding("gap", &name, message, "Put it back from another copy, or run `backup accept-loss`.");
        report_loss(&mut verdict, found, newest, LostPart::Series(name));
    }
    judge_erasures(evidence, &mut verdict);
    judge_keys(evidence, &mut verdict);
    judge_unadmitted_objects(evidence, newest, &mut verdict);
    judge_unreadable_objects(evidence, newest, &mut verdict);
    if let Some(warning) = &evidence.remarks.warning {
        let message = format!("has incomplete access settings: {warning}");
        verdict.warnings.push(finding("versions", &evidence.location, message, ""));
    }
    verdict
}

/// Adds the findings about one series to a verdict.
struct SeriesRules<'a> {
    evidence: &'a Evidence,
    loaded: &'a LoadedSeries,
    index: usize,
    name: String,
    verdict: &'a mut Verdict,
}

impl<'a> SeriesRules<'a> {
    fn report(&mut self, finding: BackupFinding, part: LostPart) {
        if !matches!(&part, LostPart::Described(words) if self.loaded.journal.accepted_losses.contains(words))
        {
            report_loss(self.verdict, finding, self.index, part);
        }
    }

    fn path_of(&self, pack: PackName) -> String {
        self.loaded.series.name.path_of(&ObjectName::Pack(pack))
    }

    fn find_checked(&self, pack: PackName) -> Option<&'a CheckedPack> {
        self.evidence.checked_packs.get(&self.path_of(pack))
    }

    /// An expired series has no losses, because a kill or a lock can stop its deletion at any object.
    fn describe_expired(self) {
        self.verdict.notes.push(finding("expired", &self.name, "has expired, and is being deleted", ""));
        if !self.evidence.is_half_deleted(self.loaded) {
            self.summarize();
        }
    }

    /// `had_checkpoint`: the series has a checkpoint, or another series has recorded that it once had one.
    fn judge_checkpoint(&mut self, had_checkpoint: bool) {
        let loaded = self.loaded;
        let lost = loaded
            .describe_lost_checkpoint()
            .or_else(|| (had_checkpoint && !loaded.has_checkpoint()).then(|| "all checkpoints".to_owned()));
        if let Some(words) = lost {
            let message = "lacks its latest checkpoint, with the progress of cursors and the revocations";
            self.report(finding("gap", &self.name, message, COPY_AGAIN), LostPart::Described(words));
        } else if !loaded.has_checkpoint() || loaded.series.last_position() > loaded.acknowledged_position() {
            let message = "has objects of a run that has not ended; a restore uses them too";
            self.verdict.notes.push(finding("unfinished", &self.name, message, ""));
        }
    }

    fn judge_journal(&mut self) {
        let lost: Vec<u64> = self.loaded.lost_entries().into_iter().collect();
        if !lost.is_empty() {
            let message =
                "lacks objects in journal/: roots, members, register definitions or erasures may be missing";
            self.report(finding("gap", &self.name, message, COPY_AGAIN), LostPart::JournalEntries(lost));
        }
        for words in &self.loaded.journal.accepted_losses {
            let message = format!("has an accepted loss: {words}");
            self.verdict.notes.push(finding("accepted", &self.name, message, ""));
        }
    }

    fn judge_damage(&mut self) {
        let loaded = self.loaded;
        for (object, how) in &loaded.series.damaged {
            let path = loaded.series.name.path_of(object);
            let describe = |end: &str, advice: &str| finding("damaged", &path, format!("{how}{end}"), advice);
            match object {
                ObjectName::Pack(pack) if loaded.series.has_replaced(pack) => {
                    self.verdict.notes.push(describe("; other packs have its transactions", ""));
                }
                ObjectName::Pack(pack) if !loaded.can_spare(object) => {
                    let found =
                        describe(&format!("; it had {} transactions", pack.transactions), REPLACE_PACK);
                    self.report(found, LostPart::DamagedPack(*pack));
                }
                // If a restore needs this record, the rules for the checkpoint and the journal report the
                // loss.
                _ => self
                    .verdict
                    .warnings
                    .push(describe("", "Check the storage for further damage with `backup verify`.")),
            }
        }
    }

    fn judge_gaps(&mut self) {
        for (after, until) in self.loaded.lost_positions() {
            let partial = self.loaded.series.partial_packs((after, until));
            if partial.iter().all(PackName::awaits_signatures)
                && self.loaded.series.gaps((after, until)).is_empty()
            {
                let message = format!(
                    "awaits new signatures for {} transactions that were signed without a valid certificate",
                    until - after
                );
                let found = finding("unchecked", &self.name, message, AWAIT_SIGNATURES);
                self.report(found, LostPart::Positions((after, until)));
                continue;
            }
            let state = if partial.is_empty() {
                "are missing".to_owned()
            } else {
                let copied: u64 = partial.iter().map(|pack| u64::from(pack.transactions)).sum();
                format!("are missing, except for {copied} that the peer still held")
            };
            let lost = self.describe_transactions((after, until));
            let message = format!("has no pack for positions {} to {until}: {lost} {state}", after + 1);
            self.report(finding("gap", &self.name, message, COPY_AGAIN), LostPart::Positions((after, until)));
        }
    }

    /// Names the transactions of a gap by the publication times in the neighbouring packs, if those packs
    /// were read.
    fn describe_transactions(&self, (after, until): Stretch) -> String {
        if !self.evidence.is_thorough {
            return "transactions".to_owned();
        }
        let packs = &self.loaded.series.packs;
        let times = |pack: &PackName| self.find_checked(*pack)?.times;
        let earlier = packs.iter().rev().filter(|pack| pack.until <= after).find_map(times);
        let later = packs.iter().filter(|pack| pack.after >= until).find_map(times);
        let from = earlier.map_or("the beginning".to_owned(), |(_, last)| text::second(last));
        let to = later.map_or("the last run".to_owned(), |(first, _)| text::second(first));
        format!("transactions from {from} to {to}")
    }

    fn judge_signatures(&mut self) {
        let evidence = self.evidence;
        let loaded = self.loaded;
        let Some(journal_faults) = evidence.journal_faults.get(&loaded.series.name) else { return };
        let is_open = |mark: &u64| !evidence.is_accepted(*mark);
        let mut unchecked = Vec::new();
        for (mark, item, fault) in journal_faults.iter().filter(|(mark, ..)| is_open(mark)) {
            match fault {
                SignatureFault::Unchecked | SignatureFault::OutsideValidity => unchecked.push(*mark),
                SignatureFault::Invalid(why) => {
                    let message = format!("has the invalid {item}: {why}");
                    let found = finding("invalid", &self.name, message, KEEP_INVALID);
                    self.report(found, LostPart::Items(format!("the {item}"), vec![*mark]));
                }
            }
        }
        for &pack in &loaded.series.packs {
            let Some(checked) = self.find_checked(pack) else { continue };
            let path = self.path_of(pack);
            unchecked.extend(checked.unchecked.iter().copied().filter(is_open));
            if let missed @ 1.. = checked.missed
                && !pack.is_partial
            {
                let message = format!(
                    "lacks up to {missed} transactions that the peer had removed before they were copied"
                );
                self.verdict.notes.push(finding("missed", &path, message, ""));
            }
            if let Some((first, marks)) = &checked.invalid
                && marks.iter().any(is_open)
            {
                let words = format!("{} invalid transactions, such as {first}", marks.len());
                let found = finding("invalid", &path, format!("has {words}"), KEEP_INVALID);
                self.report(found, LostPart::Items(words, marks.clone()));
            }
        }
        if !unchecked.is_empty() {
            let words = format!("{} signatures that cannot be checked", unchecked.len());
            let message = format!("has {words}, because no root in the backup confirms their certificates");
            self.report(
                finding("unchecked", &self.name, message, KEEP_UNCHECKED),
                LostPart::Items(words, unchecked),
            );
        }
    }

    /// In older backups, ordinary packs may hold transactions that were signed without a valid certificate.
    /// Those packs are never copied again.
    fn judge_validity(&mut self) {
        let ordinary = self.loaded.series.packs.iter().filter(|pack| !pack.awaits_signatures());
        let checked = ordinary.filter_map(|pack| self.find_checked(*pack));
        let items: BTreeSet<u64> = checked
            .flat_map(|pack| pack.outside_validity.iter().copied())
            .filter(|item| !self.evidence.is_accepted(*item))
            .collect();
        if !items.is_empty() {
            let words =
                format!("{} transactions whose certificates had expired or were not valid yet", items.len());
            let found = finding("unchecked", &self.name, format!("has {words}"), COPY_NEW_SIGNATURES);
            self.report(found, LostPart::Items(words, items.into_iter().collect()));
        }
    }

    /// A peer refuses a transaction that has neither its body nor an erasure.
    fn judge_missing_erasures(&mut self) {
        if !self.evidence.is_thorough {
            return;
        }
        let erased = self.evidence.erased_ids();
        let checked = self.loaded.series.packs.iter().filter_map(|pack| self.find_checked(*pack));
        let items: BTreeSet<u64> = checked
            .flat_map(|pack| &pack.bodiless)
            .filter(|(register, id)| !erased.contains(*register, id))
            .map(|(_, id)| mark_transaction(id))
            .filter(|item| !self.evidence.is_accepted(*item))
            .collect();
        if !items.is_empty() {
            let words = format!("the erasures of {} transactions", items.len());
            let message = format!("lacks {words} that have no body, so a peer refuses those transactions");
            let found = finding("missing-erasure", &self.name, message, COPY_AGAIN);
            self.report(found, LostPart::Items(words, items.into_iter().collect()));
        }
    }

    /// Both findings end by themselves, so there is no loss to accept.
    fn judge_dates(&mut self) {
        let Some(now_unix_ms) = self.evidence.now_unix_ms else { return };
        let is_future = |unix_ms: &u64| unix_ms.saturating_sub(now_unix_ms) > PUBLISHED_AHEAD_MS_MAX;
        let checked = self.loaded.series.packs.iter().filter_map(|pack| self.find_checked(*pack));
        let published = checked.map(|pack| pack.latest_unix_ms).max();
        if let Some(date) = published.filter(is_future).map(text::second) {
            let message = format!("has transactions dated in the future, up to {date}");
            let advice = "A restore brings them back, but the other peers accept them only at their date.";
            self.verdict.warnings.push(finding("future", &self.name, message, advice));
        }
        let declared = self.loaded.journal.registers.values().filter_map(find_awaited_date).max();
        if let Some(date) = declared.filter(is_future).map(text::second) {
            let message =
                format!("has register definitions dated in the future, up to {date}, which a peer refuses");
            self.verdict.problems.push(finding("future", &self.name, message, AWAIT_DATE));
        }
    }

    fn judge_hidden_objects(&mut self) {
        let needless = self.loaded.needless();
        if let count @ 1.. = self.loaded.series.hidden.difference(&needless).count() {
            let message = format!(
                "has {count} objects that were deleted or overwritten, and are read from earlier versions"
            );
            let advice = "Check who can write to the bucket. Run `backup write` before a lifecycle rule removes those versions.";
            self.verdict.warnings.push(finding("hidden", &self.name, message, advice));
        }
    }

    fn summarize(self) {
        let LoadedSeries { series, journal, checkpoint, .. } = self.loaded;
        self.verdict.series.push(SeriesSummary {
            name: self.name,
            peer: if checkpoint.uri.is_empty() { series.name.peer.clone() } else { checkpoint.uri.clone() },
            transactions: series.count_transactions(),
            bytes: series.packs.iter().map(|pack| pack.checksum.bytes).sum(),
            registers: journal.registers.len(),
            erasures: journal.erasures.len(),
            cursors: checkpoint.cursors.len(),
            changed_unix_ms: checkpoint.written_unix_ms,
        });
    }
}

/// The date of a register's latest declaration, if a restore must wait for it: a clock that was ahead may
/// have decided which transactions count as expired. A restore does not fail over the earlier declarations.
fn find_awaited_date(register: &BackedUpRegister) -> Option<u64> {
    let all = register.declarations.iter().filter_map(|signed| declaration::from_proto(signed).ok());
    let latest = all.min_by_key(|it| Reverse((it.declaration.recoveries, it.declaration.number)))?;
    (latest.declaration.expired_before_unix_ms > 0).then_some(latest.declaration.issued_unix_ms)
}

fn judge_erasures(evidence: &Evidence, verdict: &mut Verdict) {
    let mut overdue: BTreeSet<IdPrefix> = BTreeSet::new();
    for LoadedSeries { series, .. } in &evidence.series {
        for (object, ids) in evidence.overdue.list_found(series) {
            overdue.extend(ids);
            let path = series.name.path_of(&object);
            if evidence.lock_ends_unix_ms.contains_key(&path) {
                verdict.locked_objects.push(path);
                continue;
            }
            let message = "has erased bodies whose delay has passed";
            let advice = "`backup write` drops them, unless the object is locked or damaged. A restore does not bring them back.";
            verdict.problems.push(finding(ERASURE_OVERDUE, &path, message, advice));
        }
        for object in series.damaged.keys() {
            let is_checkpoint = matches!(object, ObjectName::Record(it) if it.kind == RecordKind::Checkpoint);
            if is_checkpoint && !evidence.overdue.wanted.is_empty() {
                let message = "is damaged, and may quote erased bodies whose delay has passed";
                let advice =
                    "`backup write` deletes it once it is not locked, and is replaced or accepted as lost.";
                let path = series.name.path_of(object);
                verdict.problems.push(finding(ERASURE_OVERDUE, &path, message, advice));
            }
        }
    }
    // A lock ends by itself, and a restore lacks nothing meanwhile.
    if let Some((first, others)) = verdict.locked_objects.split_first() {
        let end = text::second(evidence.lock_ends_unix_ms.values().copied().max().unwrap_or(0));
        let message = match others.len() {
            0 => format!("keeps erased bodies until its lock ends at {end}"),
            count => format!("and {count} other objects keep erased bodies until their locks end, by {end}"),
        };
        let advice = "`backup write` drops them then. A restore does not bring them back.";
        verdict.warnings.push(finding("erasure-locked", first, message, advice));
    }
    let is_dropped = |register, id: &[u8; 32]| {
        evidence.overdue.wanted.contains(register, id) && !overdue.contains(&prefix_of(id))
    };
    let erasures = evidence.due_erasures(u64::MAX).into_values().map(|known| &known.signed.erasure);
    verdict.pending_erasures = erasures
        .filter(|erasure| !erasure.ids.iter().all(|id| is_dropped(erasure.register, id)))
        .count() as u64;
}

fn judge_keys(evidence: &Evidence, verdict: &mut Verdict) {
    let mut warn = |kind: &str, message: &str, advice: &str| {
        verdict.warnings.push(finding(kind, &evidence.location, message, advice));
    };
    let Some((_, old_keys)) = evidence.keys.split_first() else {
        if evidence.journals().any(|journal| !journal.registers.is_empty()) {
            let advice = "Create a key with `backup key`, and give it with --key-file, or with keySecret in a manifest.";
            warn("not-encrypted", "holds private registers and is not encrypted", advice);
        }
        return;
    };
    let mut counts: BTreeMap<Option<KeyId>, usize> = BTreeMap::new();
    for object in evidence.objects() {
        *counts.entry(object.key()).or_default() += 1;
    }
    if let Some(count) = counts.get(&None) {
        let advice = "`backup write --key-file` encrypts them, and deletes them once they are not locked.";
        warn("not-encrypted", &format!("still has {count} unencrypted objects"), advice);
    }
    for id in old_keys {
        if let Some(count) = counts.get(&Some(*id)) {
            let advice = "Keep that key in the key file until `backup write` has replaced these objects.";
            warn("old-key", &format!("still needs the key {id} for {count} objects"), advice);
        } else {
            let advice = "You can take that key out of the key file. Keep it elsewhere while older copies of the backup exist.";
            warn("unused-key", &format!("no longer needs the key {id}"), advice);
        }
    }
}

fn judge_unreadable_objects(evidence: &Evidence, newest: usize, verdict: &mut Verdict) {
    let missing = evidence.list_missing_keys();
    let unknown: BTreeSet<KeyId> =
        evidence.remarks.unreadable.values().flatten().filter_map(ObjectName::key).collect();
    for id in unknown.iter().filter(|id| !missing.contains_key(*id)) {
        let message = format!("has objects of the unknown key {id}, which may hold erased bodies");
        let advice = "A restore does not need them. If you have that key, add it to the key file, so that `backup write` can remove them.";
        verdict.warnings.push(finding("old-key", &evidence.location, message, advice));
    }
    if !missing.is_empty() {
        // These objects may hold what seems to be lost, so no other loss can be accepted yet.
        verdict.losses.clear();
    }
    for (id, paths) in missing {
        let words = format!("{} objects of the unknown key {id}", paths.len());
        let message = format!("has {words}, such as {}, which a restore leaves out", paths[0]);
        let advice = "If that key is yours, give it with --key-file or keySecret, and repeat any restore. Otherwise check who can write \
            to the location, and then run `backup accept-loss`.";
        let found = finding("unknown-key", &evidence.location, message, advice);
        let items = paths.iter().map(String::as_str).map(mark_path).collect();
        report_loss(verdict, found, newest, LostPart::Items(words, items));
    }
}

fn judge_unadmitted_objects(evidence: &Evidence, newest: usize, verdict: &mut Verdict) {
    let paths = &evidence.remarks.unadmitted;
    let Some(first) = paths.first() else { return };
    let message =
        format!("is encrypted, but has received {} unencrypted objects, such as {first}", paths.len());
    let advice = "A restore ignores them. If a writer of yours added them, stop it and run \
        `backup accept-loss`. They then count, and `backup write` encrypts them.";
    // These objects may hold what seems to be lost, so no other loss can be accepted yet.
    verdict.losses.clear();
    let found = finding("unencrypted", &evidence.location, message, advice);
    report_loss(verdict, found, newest, LostPart::Encryption(paths.clone()));
}

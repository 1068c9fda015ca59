//! The steps of a history, and how a seed chooses them.

use std::time::Duration;

/// The index of the home among the sites; the others are copies.
pub(super) const HOME: usize = 0;
pub(super) const SITES: usize = 3;
/// Steps that a seed chooses, without the pauses and the ends of faults.
const STEPS: usize = 36;

/// A number names a site.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Pause(Duration),
    Submit(usize),
    /// The next action of a copy's workflow. The first comes with its blueprint, which only that copy's Redis
    /// has.
    Act(usize),
    /// A copy's last valid submission again, as .NET's clients repeat requests.
    Repeat(usize),
    SubmitMalformed(usize, Defect),
    /// The home's validator seals a docket of its own.
    Seal,
    Begin(Fault),
    End(Fault),
    /// The home's validator accepts so many submissions and loses them.
    Forget(usize),
    EmptyRedis,
    BackUp(usize),
    /// A home's validator is started last, as the guide says.
    Restore(usize, Age, PeerDisk),
    /// The home is restored and its validator seals at once. The guide's commands then keep one side.
    Fork(Side),
}

/// What lasts until it is ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    BridgeKilled(usize),
    PeerKilled(usize),
    Cut(usize),
    /// It forgets what it has not sealed.
    ValidatorStopped,
    /// It answers every request with this status.
    ValidatorFailing(u16),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Defect {
    StandardBase64,
    NullSignatures,
    NoSignature,
    WrongHash,
    MissingField,
    /// The validator answers 500 for a reason that the submission does not show.
    Inexplicable,
    /// The validator accepts it and drops it.
    Expired,
}

/// Which backup of an installation is restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Age {
    Latest,
    BeforeRegister,
}

/// What a restore does to the site's peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PeerDisk {
    Kept,
    /// From the snapshot of the latest backup.
    Restored,
    Lost,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Home,
    Copies,
}

/// SplitMix64 (Steele, Lea and Flood, 2014).
pub(super) struct Random(pub(super) u64);

impl Random {
    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }

    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    fn pause(&mut self, least_ms: usize, most_ms: usize) -> Step {
        Step::Pause(Duration::from_millis((least_ms + self.below(most_ms - least_ms)) as u64))
    }
}

/// The steps of a seed. Faults overlap, and some last to the end.
pub(super) fn generate(seed: u64) -> Vec<Step> {
    let mut random = Random(seed);
    // One site at most loses its peer's disk, so that another peer still has what had left it.
    let disk_site = random.below(SITES);
    let disk = random.pick(&[PeerDisk::Restored, PeerDisk::Lost]);
    let mut steps = Vec::new();
    let mut ends = Vec::new();
    let mut has_forked = false;
    let mut has_waited = false;
    for index in 0..STEPS {
        let site = random.pick(&[HOME, HOME, 1, 2]);
        let copy = random.pick(&[1, 2]);
        let step = match random.below(100) {
            0..20 => Step::Submit(copy),
            20..24 => Step::Submit(HOME),
            24..35 => Step::Act(copy),
            35..38 => Step::Repeat(copy),
            38..47 => Step::SubmitMalformed(copy, pick_defect(&mut random)),
            47..53 => Step::Seal,
            53..61 => Step::Begin(Fault::BridgeKilled(site)),
            61..66 => Step::Begin(Fault::PeerKilled(site)),
            66..72 => Step::Begin(Fault::Cut(site)),
            72..75 => Step::Begin(Fault::ValidatorStopped),
            75..79 => Step::Begin(Fault::ValidatorFailing(random.pick(&[500, 500, 503]))),
            79..83 => Step::Forget(1 + random.below(2)),
            83..86 => Step::EmptyRedis,
            86..91 => Step::BackUp(site),
            91 if !std::mem::replace(&mut has_forked, true) => {
                Step::Fork(random.pick(&[Side::Home, Side::Copies]))
            }
            _ => {
                let age = if random.below(6) == 0 { Age::BeforeRegister } else { Age::Latest };
                Step::Restore(site, age, if site == disk_site { disk } else { PeerDisk::Kept })
            }
        };
        steps.push(step);
        if let Step::Begin(fault) = step {
            ends.push((index + random.below(8), fault));
            let is_silencing = !matches!(fault, Fault::ValidatorStopped | Fault::ValidatorFailing(_));
            // Long enough for a copy to say `current` for too long.
            if is_silencing && random.below(5) == 0 && !std::mem::replace(&mut has_waited, true) {
                steps.extend([Step::Seal, random.pause(3_000, 4_000)]);
            }
        }
        if random.below(3) > 0 {
            steps.push(random.pause(0, 400));
        }
        steps.extend(ends.extract_if(.., |(at, _)| *at <= index).map(|(_, fault)| Step::End(fault)));
    }
    steps
}

fn pick_defect(random: &mut Random) -> Defect {
    use Defect::{
        Expired, Inexplicable, MissingField, NoSignature, NullSignatures, StandardBase64, WrongHash,
    };
    random.pick(&[
        StandardBase64,
        NullSignatures,
        NoSignature,
        WrongHash,
        MissingField,
        Inexplicable,
        Expired,
    ])
}

//! The steps of a history in which a second validator seals, and how a seed chooses them.

use std::time::Duration;

use super::steps::{HOME, Random, SITES};

/// A number names a site.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WriterStep {
    Pause(Duration),
    /// Through the site's bridge.
    Submit(usize),
    /// Straight to the site's validator, which seals it, also in a copy.
    SubmitDirectly(usize),
    RestartBridge(usize),
    /// The home's bridge and peer are killed.
    Kill(usize),
    /// The home's line is cut, and its own users go on.
    Cut(usize),
    /// A copy becomes the home, and shares with the remaining site.
    TakeOver {
        site: usize,
        member: usize,
    },
    /// The site subscribes to another home. A home gives way by that.
    Follow {
        site: usize,
        home: usize,
    },
    Return(usize),
    /// The administrators follow `status`, which must leave this site as the only home.
    Repair(usize),
}

/// The steps of a seed: one or two mishaps, each with its repair.
pub(super) fn generate(seed: u64) -> Vec<WriterStep> {
    let mut random = Random(seed);
    let mut home = HOME;
    let mut steps = Vec::new();
    for _ in 0..random.pick(&[1, 1, 2]) {
        let [copy, third] = random.pick(&[[1, 2], [2, 1]]).map(|offset| (home + offset) % SITES);
        let mut mishap = Vec::new();
        let is_replaced = random.below(3) > 0;
        if is_replaced {
            mishap.push(random.pick(&[WriterStep::Kill(home), WriterStep::Cut(home)]));
            mishap.extend([WriterStep::Submit(copy), WriterStep::TakeOver { site: copy, member: third }]);
            if random.below(3) > 0 {
                mishap.push(WriterStep::Follow { site: third, home: copy });
            }
            mishap.extend(
                [home, copy].into_iter().filter(|_| random.below(4) > 0).map(WriterStep::SubmitDirectly),
            );
            mishap.push(WriterStep::Return(home));
            if random.below(4) > 0 {
                home = copy;
            } else {
                // The administrators decide against the advice, and keep the old home.
                mishap.push(WriterStep::Follow { site: copy, home });
            }
        }
        if !is_replaced || random.below(4) == 0 {
            mishap.insert(random.below(mishap.len() + 1), WriterStep::SubmitDirectly(third));
        }
        for step in mishap.into_iter().chain([WriterStep::Repair(home)]) {
            for _ in 0..random.below(4) {
                steps.push(pick_traffic(&mut random));
            }
            steps.push(step);
        }
    }
    steps
}

fn pick_traffic(random: &mut Random) -> WriterStep {
    let site = random.below(SITES);
    match random.below(10) {
        0..6 => WriterStep::Submit(site),
        6 => WriterStep::RestartBridge(site),
        _ => WriterStep::Pause(Duration::from_millis(random.below(300) as u64)),
    }
}

//! The limits of `bench line`, and whether the figures meet them. A figure that a case has failed to give
//! meets no limit.

use serde_json::Value;

use crate::cases::{Case, Load, Product};
use crate::options::Part;

/// The least share of plain TCP's rate for a backlog of the sweep and the variants.
pub(crate) const SHARE_MIN: f64 = 0.8;
/// A quicker backlog has no limit on its share, because reconnecting takes much of its time.
pub(crate) const LONG_BACKLOG_SECONDS: f64 = 60.0;
/// The duplicates of every backlog stay below this share of its orders.
pub(crate) const DUPLICATE_SHARE_LIMIT: f64 = 0.02;

/// The rows of the table.
pub(crate) const TARGETS: [Target; 8] = [
    Target::absolute("bytes per order in a backlog, 289 B", "backlog-289", "bytesPerOrder", 300.0, 180.0),
    Target::absolute("bytes per order in a backlog, 1,913 B", "backlog-1913", "bytesPerOrder", 800.0, 620.0),
    Target::ratio("line's return to last order, s, 289 B", "backlog-289", "lastS", None, 0.8),
    Target::ratio("line's return to last order, s, 1,913 B", "backlog-1913", "lastS", None, 0.8),
    Target::ratio("bytes per order at one a second, 289 B", "singles-289", "bytesPerOrder", Some(1.2), 0.8),
    Target::ratio(
        "bytes per order at one a second, 1,913 B",
        "singles-1913",
        "bytesPerOrder",
        Some(1.2),
        0.8,
    ),
    Target::ratio("MB a day at rest", "idle", "mbPerDay", Some(0.8), 0.5),
    Target::absolute("slowest ack=1 behind a backlog, s", "fresh", "freshMaxS", 2.0, 0.5),
];

/// Upper limits on a figure of Sorcha, or on its ratio to that of NATS.
pub(crate) struct Target {
    pub(crate) what: &'static str,
    /// The name of its cases, without the product.
    case: &'static str,
    field: &'static str,
    pub(crate) is_ratio: bool,
    pub(crate) must: Option<f64>,
    pub(crate) aim: f64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    NotRun,
    MustMissed,
    /// The target has only an aim.
    AimMissed,
    MustMet,
    AimMet,
}

impl Target {
    const fn absolute(
        what: &'static str,
        case: &'static str,
        field: &'static str,
        must: f64,
        aim: f64,
    ) -> Self {
        Self { what, case, field, is_ratio: false, must: Some(must), aim }
    }

    const fn ratio(
        what: &'static str,
        case: &'static str,
        field: &'static str,
        must: Option<f64>,
        aim: f64,
    ) -> Self {
        Self { what, case, field, is_ratio: true, must, aim }
    }

    fn find_case<'a>(&self, product: Product, results: &'a Value) -> Option<&'a Value> {
        results.get(product.name_case(self.case))
    }

    pub(crate) fn find_figure(&self, product: Product, results: &Value) -> Option<f64> {
        self.find_case(product, results)?[self.field].as_f64()
    }

    pub(crate) fn find_ratio(&self, results: &Value) -> Option<f64> {
        Some(self.find_figure(Product::Sorcha, results)? / self.find_figure(Product::Nats, results)?)
    }

    pub(crate) fn judge(&self, results: &Value) -> Verdict {
        let lacks = |product| self.find_case(product, results).is_none();
        if lacks(Product::Sorcha) || (self.is_ratio && lacks(Product::Nats)) {
            return Verdict::NotRun;
        }
        let value =
            if self.is_ratio { self.find_ratio(results) } else { self.find_figure(Product::Sorcha, results) };
        match (value, self.must) {
            (Some(value), _) if value <= self.aim => Verdict::AimMet,
            (Some(value), Some(must)) if value <= must => Verdict::MustMet,
            (_, None) => Verdict::AimMissed,
            _ => Verdict::MustMissed,
        }
    }
}

/// Whether the backlog has arrived too soon for [`SHARE_MIN`] to apply.
pub(crate) fn is_short(figures: &Value) -> bool {
    figures["lastS"].as_f64().is_some_and(|seconds| seconds < LONG_BACKLOG_SECONDS)
}

/// The limits that a backlog of Sorcha misses.
pub(crate) fn list_faults(case: &Case, figures: &Value) -> Vec<&'static str> {
    if figures["error"].is_string() {
        return vec!["error"];
    }
    if case.product != Product::Sorcha || !matches!(case.load, Load::Backlog(_)) {
        return Vec::new();
    }
    let number = |field: &str| figures[field].as_f64().unwrap_or(f64::NAN);
    let checks = [
        ("missing", figures["missing"] == 0),
        ("share", case.part == Part::Table || is_short(figures) || number("share") >= SHARE_MIN),
        ("duplicates", number("duplicateShare") < DUPLICATE_SHARE_LIMIT),
        ("late", figures["late"] == 0),
        ("order", figures["outOfOrder"] == 0),
        ("unconfirmed", !case.has_fresh_orders || case.has_drops || figures["freshUnconfirmed"] == 0),
    ];
    checks.into_iter().filter(|(_, is_met)| !is_met).map(|(name, _)| name).collect()
}

pub(crate) fn list_missed(cases: &[Case], results: &Value) -> Vec<String> {
    let targets = TARGETS.iter().filter(|target| target.judge(results) == Verdict::MustMissed);
    let backlogs = cases.iter().filter_map(|case| {
        let faults = list_faults(case, &results[&case.name]);
        (!faults.is_empty()).then(|| format!("{}: {}", case.name, faults.join(", ")))
    });
    targets.map(|target| target.what.to_owned()).chain(backlogs).collect()
}

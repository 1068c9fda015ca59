//! Periods on the journal's clock, and states that last for a period.

/// The time between two moments, including both.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Period {
    pub(crate) from_ms: u64,
    pub(crate) to_ms: u64,
}

impl Period {
    pub(crate) fn new(from_ms: u64, to_ms: u64) -> Self {
        Self { from_ms, to_ms }
    }

    pub(crate) fn at(at_ms: u64) -> Self {
        Self::new(at_ms, at_ms)
    }

    /// This period, begun earlier.
    pub(crate) fn with_lead(self, lead_ms: u64) -> Self {
        Self::new(self.from_ms.saturating_sub(lead_ms), self.to_ms)
    }

    pub(crate) fn length_ms(self) -> u64 {
        self.to_ms.saturating_sub(self.from_ms)
    }

    /// Whether the moment lies in the period.
    pub(crate) fn contains(self, at_ms: u64) -> bool {
        (self.from_ms..=self.to_ms).contains(&at_ms)
    }

    /// Whether the periods have a moment in common.
    pub(crate) fn overlaps(self, other: Self) -> bool {
        self.from_ms <= other.to_ms && other.from_ms <= self.to_ms
    }
}

/// The end of a state that still lasts.
const NEVER: u64 = u64::MAX;

/// When states began and ended. Several states can hold at once.
pub(crate) struct Timeline<S>(Vec<(S, Period)>);

impl<S> Default for Timeline<S> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<S: Copy + PartialEq> Timeline<S> {
    /// Begins a state, unless it holds already.
    pub(super) fn begin(&mut self, at_ms: u64, state: S) {
        if !self.during(Period::at(NEVER)).any(|lasting| lasting == state) {
            self.0.push((state, Period::new(at_ms, NEVER)));
        }
    }

    /// Ends the selected states.
    pub(super) fn end(&mut self, at_ms: u64, select: impl Fn(S) -> bool) {
        for (state, period) in &mut self.0 {
            if period.to_ms == NEVER && select(*state) {
                period.to_ms = at_ms;
            }
        }
    }

    /// The states that held at some moment of the period.
    pub(crate) fn during(&self, period: Period) -> impl Iterator<Item = S> {
        self.0.iter().filter(move |(_, held)| held.overlaps(period)).map(|(state, _)| *state)
    }

    /// When a state ended that held for the whole period; `u64::MAX` if it still lasts.
    pub(crate) fn find_end(&self, wanted: S, period: Period) -> Option<u64> {
        let mut spans = self.0.iter().filter(|(state, _)| *state == wanted).map(|(_, held)| *held);
        spans.find(|held| held.contains(period.from_ms) && held.contains(period.to_ms)).map(|held| held.to_ms)
    }

    /// The states that held for the whole period.
    pub(crate) fn throughout(&self, period: Period) -> impl Iterator<Item = S> {
        self.0
            .iter()
            .filter(move |(_, held)| held.contains(period.from_ms) && held.contains(period.to_ms))
            .map(|(state, _)| *state)
    }
}

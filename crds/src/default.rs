//! Default values of manifest fields. Those of the peers' settings come from `sorcha-settings`.

use sorcha_settings::setting;

use crate::duration::DurationText;
use crate::quantity::Size;

/// Replicas of a pool.
pub(crate) fn replicas() -> i32 {
    3
}

/// `spec.traces.oneIn`.
pub(crate) fn one_in() -> i32 {
    number("traces.oneIn")
}

pub(crate) fn text(key: &str) -> String {
    setting(key).default.to_owned()
}

pub(crate) fn duration(key: &str) -> DurationText {
    DurationText::new(setting(key).default)
}

pub(crate) fn size(key: &str) -> Size {
    Size::new(setting(key).default)
}

pub(crate) fn number(key: &str) -> i32 {
    setting(key).default_number() as i32
}

//! CEL rules that several fields of the schema share.
//!
//! An API server evaluates rules even if the pattern of a field does not match. A CEL function then fails
//! with an obscure message about types, so each rule first checks whether the function can parse the value.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::ValidationRule;
use kube::core::Rule;
use sorcha_settings::Range;
use sorcha_text::parse_duration;

use crate::duration::PATTERN;

/// Durations that CEL can parse and store: 64 bits of nanoseconds are 292 years.
const READABLE: &str = "^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$";

/// A duration within a range. CEL supports neither days nor numbers without a unit, so the rule converts
/// these. The operator checks the range of other spellings, such as `1d12h` and `10 minutes`.
pub(crate) fn duration(field: &str, range: Range) -> ValidationRule {
    let seconds = |text: &str| parse_duration(text).expect("bounds are durations").as_secs_f64();
    let Range { min, max } = range;
    let from = seconds(min).ceil();
    let to = seconds(max).floor();
    let number = "int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1)";
    let rule = format!(
        "self.matches('^[0-9]{{1,9}}d?$') ? {number} >= {from} && {number} <= {to} : \
         self != '' && self.matches('{READABLE}') ? duration(self) >= duration('{min}') && duration(self) <= duration('{max}') : \
         self.matches('{PATTERN}') && !self.matches('^[0-9]+(d|h|m|s|ms)$')"
    );
    within(field, range, rule)
}

/// A quantity within a range.
pub(crate) fn size(field: &str, range: Range) -> ValidationRule {
    let Range { min, max } = range;
    let rule = format!(
        "isQuantity(string(self)) && quantity(string(self)).compareTo(quantity('{min}')) >= 0 \
         && quantity(string(self)).compareTo(quantity('{max}')) <= 0"
    );
    within(field, range, rule)
}

fn within(field: &str, Range { min, max }: Range, rule: String) -> ValidationRule {
    let message = Some(format!("{field} must be between {min} and {max}."));
    ValidationRule { rule, message, ..ValidationRule::default() }
}

/// Like `size`, for `storage.size`. Converts the value to a quantity only once: Kubernetes 1.33 allows no
/// more in a rule for pools.
pub(crate) fn volume_size(Range { min, max }: Range) -> Rule {
    let rule = format!(
        "isQuantity(string(self)) && [quantity(string(self))].all(size, size.compareTo(quantity('{min}')) >= 0 && size.compareTo(quantity('{max}')) <= 0)"
    );
    Rule::new(rule)
        .message(format!("storage.size must be between {min} and {max}. Write it like 1Gi.").as_str())
}

/// Requires the duration `field` to be at least twice its sibling `other`. Passes if CEL cannot parse one of
/// them; the fields' own rules refuse what is not a duration.
pub(crate) fn at_least_twice(field: &str, other: &str, message: &str) -> Rule {
    let rule = format!(
        "self.{field} == '' || !self.{field}.matches('{READABLE}') || self.{other} == '' || !self.{other}.matches('{READABLE}') \
         || duration(self.{field}) >= duration(self.{other}) + duration(self.{other})"
    );
    Rule::new(rule).message(message)
}

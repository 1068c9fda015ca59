//! The operator's rights, read from the chart. The simulated API server checks every request of the operator
//! against them.

use std::collections::BTreeSet;
use std::sync::LazyLock;

const RULES: &str = include_str!("../../../charts/sorcha-operator/templates/_rules.tpl");

/// Resource and verb of each right. A rule of the chart has a line with its resources, then one with its
/// verbs.
static RIGHTS: LazyLock<BTreeSet<(&str, &str)>> = LazyLock::new(|| {
    let lists = |key: &'static str| {
        let lines = RULES.lines().filter_map(move |line| line.trim().strip_prefix(key)?.strip_suffix(']'));
        lines.map(|list| list.split(", "))
    };
    let rules = lists("resources: [").zip(lists("verbs: ["));
    rules
        .flat_map(|(resources, verbs)| {
            resources.flat_map(move |it| verbs.clone().map(move |verb| (it, verb)))
        })
        .collect()
});

/// Whether the chart allows a verb on a kind, such as `Pod`, or on a subresource, such as
/// `SorchaPeerNetwork/status`.
pub(crate) fn allows(verb: &str, kind: &str) -> bool {
    let (kind, subresource) = kind.split_at(kind.find('/').unwrap_or(kind.len()));
    let kind = kind.to_ascii_lowercase();
    let plural = kind.strip_suffix('y').map_or_else(|| format!("{kind}s"), |stem| format!("{stem}ies"));
    let resource = plural + subresource;
    RIGHTS.iter().any(|right| *right == (resource.as_str(), verb))
}

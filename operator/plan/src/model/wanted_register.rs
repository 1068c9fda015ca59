//! Parses and validates `spec.registers`, the private registers of a manifest. A register's members and
//! writers are given as patterns of peer names.

use std::collections::BTreeSet;

use sorcha_crds::{Problem, Register};
use sorcha_registers::{PeerPattern, RETENTION_AGE_MS_MIN, full_name, trust_domain_of};

use crate::model::network::{Validated, pool_path};

/// Longest retention of a register: 36,500 days, as the field's description says.
const RETENTION_AGE_MS_MAX: u64 = 36_500 * 24 * 60 * 60 * 1000;

#[derive(Debug, Clone, Default)]
pub(crate) struct WantedRegister {
    /// `<trust domain>/<name>`.
    pub(crate) name: String,
    pub(crate) members: Vec<PeerPattern>,
    /// `None`: all members.
    pub(crate) writers: Option<Vec<PeerPattern>>,
    pub(crate) retention_age_ms: Option<u64>,
}

impl WantedRegister {
    pub(crate) fn has_member(&self, uri: &str) -> bool {
        self.members.iter().any(|pattern| pattern.matches(uri))
    }

    pub(crate) fn has_writer(&self, uri: &str) -> bool {
        self.writers.as_ref().is_none_or(|writers| writers.iter().any(|pattern| pattern.matches(uri)))
    }
}

/// The registers of a valid manifest, in its order.
pub(crate) fn wanted(network: &Validated) -> Vec<WantedRegister> {
    network.spec.registers.iter().map(|given| read(network, given, &mut |_, _| ())).collect()
}

/// Parses one entry. Calls `wrong` with the field and a message for each invalid value, and leaves that value
/// out.
fn read(network: &Validated, given: &Register, wrong: &mut impl FnMut(&str, String)) -> WantedRegister {
    let domain = &network.spec.tls.trust_domain;
    let name = full_name(&given.name, domain).map_err(|error| wrong("name", format!("{error}.")));
    let mut patterns = |field: &str, texts: &[String]| {
        let mut patterns = Vec::new();
        for (index, text) in texts.iter().enumerate() {
            match PeerPattern::parse(text, domain, &network.network_id) {
                Ok(pattern) if patterns.contains(&pattern) => {
                    wrong(&format!("{field}[{index}]"), format!("'{text}' is given twice: remove one."));
                }
                Ok(pattern) => patterns.push(pattern),
                Err(error) => wrong(&format!("{field}[{index}]"), format!("{error}.")),
            }
        }
        patterns
    };
    let members = patterns("members", &given.members);
    let writers = given.writers.as_ref().map(|writers| patterns("writers", writers));
    let age = given.retention.as_ref().and_then(|retention| retention.age.as_ref());
    let range = RETENTION_AGE_MS_MIN..=RETENTION_AGE_MS_MAX;
    let retention_age_ms = age.and_then(|age| age.milliseconds().filter(|age_ms| range.contains(age_ms)));
    if let (Some(age), None) = (age, retention_age_ms) {
        wrong("retention.age", format!("{age} is out of range: give a duration from 1m to 36500d."));
    }
    WantedRegister { name: name.unwrap_or_default(), members, writers, retention_age_ms }
}

/// A refusal for each member or writer that no peer can be, or that is only the end of a planned peer's name.
/// `--peer` accepts such an end, and a register does not.
pub(crate) fn find_mistaken_names(network: &Validated) -> Vec<Problem> {
    let planned: Vec<String> = network.wanted_names().collect();
    let describe_mistake = |entry: &str| {
        let given = entry.trim().to_ascii_lowercase();
        let name = given.rsplit('/').next()?;
        if name.trim_matches(['-', '.']) != name {
            return Some(format!(
                "no peer can have the name '{name}': begin and end it with a letter or digit."
            ));
        }
        let end = format!("-{given}");
        let whole = planned.iter().find(|name| name.ends_with(&end)).filter(|_| !planned.contains(&given))?;
        Some(format!(
            "no peer of this manifest is named '{given}': write the whole name, such as {whole}, or {} for a peer that has joined.",
            network.peer_uri(&given)
        ))
    };
    let mut refusals = Vec::new();
    for (index, register) in network.spec.registers.iter().enumerate() {
        let writers = register.writers.as_deref().unwrap_or_default();
        for (field, entries) in [("members", register.members.as_slice()), ("writers", writers)] {
            for (at, entry) in entries.iter().enumerate() {
                let path = format!("spec.registers[{index}].{field}[{at}]");
                refusals.extend(describe_mistake(entry).map(|message| Problem::new(path, message)));
            }
        }
    }
    refusals
}

pub(crate) fn problems(network: &Validated) -> Vec<Problem> {
    let mut problems = Vec::new();
    if network.spec.registers.is_empty() {
        return problems;
    }
    let domain = &network.spec.tls.trust_domain;
    let own_name = &network.name;
    let planned: Vec<String> = network.wanted_names().map(|peer| network.peer_uri(&peer)).collect();
    let mut seen = BTreeSet::new();
    for (index, given) in network.spec.registers.iter().enumerate() {
        let mut wrong = |field: &str, message: String| {
            problems.push(Problem::new(format!("spec.registers[{index}].{field}"), message));
        };
        let register = read(network, given, &mut wrong);
        let name = &register.name;
        if !name.is_empty() && trust_domain_of(name) != domain {
            let advice = format!("this operator declares only registers of {domain}");
            wrong(
                "name",
                format!(
                    "'{name}' belongs to another trust domain, and {advice}: let its owner list your peers."
                ),
            );
        } else if !name.is_empty() && !seen.insert(name.clone()) {
            wrong("name", format!("'{name}' is given twice: remove one."));
        }
        if register.members.len() < given.members.len() {
            continue;
        }
        // A network that is scaled to zero keeps its registers.
        if given.members.is_empty()
            || !(planned.is_empty() || planned.iter().any(|uri| register.has_member(uri)))
        {
            let why = "the operator needs such a peer to store the member list";
            wrong(
                "members",
                format!(
                    "does not include a peer from this manifest's pools, and {why}: add one, such as {own_name}-*."
                ),
            );
            continue;
        }
        for writer in register.writers.iter().flatten() {
            let matched: Vec<&String> = planned.iter().filter(|uri| writer.matches(uri)).collect();
            let are_members = !matched.is_empty() && matched.iter().all(|uri| register.has_member(uri));
            if !planned.is_empty() && !are_members && !register.has_member(&writer.to_string()) {
                wrong("writers", format!("'{writer}' names peers that are not members: add it to members."));
            }
        }
    }
    for (index, pool) in network.pools.iter().enumerate() {
        for label in pool.hold.iter().flatten().filter(|label| seen.contains(*label)) {
            let message =
                format!("'{label}' is a private register, which its members hold anyway: remove it here.");
            problems.push(Problem::new(format!("{}.hold", pool_path(index)), message));
        }
    }
    problems
}

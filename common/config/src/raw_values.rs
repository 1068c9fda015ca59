//! The first step of loading a configuration: reads the values of the YAML file by key, and lets environment
//! variables override them. Reports unknown keys and mistyped variables. The values themselves are checked
//! later, by the parsers of `sorcha-settings`.

use std::collections::BTreeMap;

use sorcha_settings::{Config, HOST_NAME, OWN_TOKEN, PEER, Program, SettingDefinition, ValueKind};
use sorcha_text::environment::{clean_value, without_comment};
use sorcha_text::{YamlKey, YamlNode, YamlValue, excerpt, nearest, read_yaml};

use crate::Setting;
use crate::problem::{Origin, Problem};

/// The letters of a variable's name after its prefix, up to which two typing errors make another word.
const SHORT_NAME_MAX: usize = 5;

/// Variables that resemble settings, but belong to `consume --exec`, the operator, or a script that starts
/// the peer.
const OTHER_VARIABLES: [&str; 3] = ["SORCHA_REGISTER", "SORCHA_LOG", "SORCHA_CONFIG"];

/// A value with its origin.
#[derive(Debug, Clone)]
pub(crate) struct RawValue {
    pub(crate) value: YamlValue,
    pub(crate) origin: Origin,
}

/// Values by key; only known keys.
pub(crate) type RawValues = BTreeMap<&'static str, RawValue>;

/// Reads a file. The error concerns the whole file.
pub(crate) fn read_file(
    program: &Program,
    yaml: &str,
    problems: &mut Vec<Problem>,
    unknown: &mut Vec<Problem>,
) -> Result<RawValues, Problem> {
    let of_file = |line: Option<u64>, message: String| {
        Problem::new("", line.map_or(Origin::Nowhere, Origin::Line), message)
    };
    if yaml.len() > crate::FILE_BYTES_MAX {
        let message =
            format!("the file has {} bytes, and at most {} are read", yaml.len(), crate::FILE_BYTES_MAX);
        return Err(of_file(None, message));
    }
    let documents = read_yaml(yaml).map_err(|error| of_file(error.line, error.message))?;
    let fields = match documents.as_slice() {
        [] => return Ok(RawValues::new()),
        [YamlNode { value: YamlValue::Map(fields), .. }] => fields,
        [other] => {
            let message = other.value.mismatch("a group of fields such as 'networkId: quickstart'");
            return Err(of_file(Some(other.line), message));
        }
        [_, second, ..] => {
            let message =
                "a second document begins after '---': a configuration is one document, so remove the other";
            return Err(of_file(Some(second.line), message.to_owned()));
        }
    };
    let mut raw_values = RawValues::new();
    read_section(program, "", fields, &mut raw_values, problems, unknown);
    Ok(raw_values)
}

fn read_section(
    program: &Program,
    section: &str,
    fields: &[(YamlKey, YamlNode)],
    raw_values: &mut RawValues,
    problems: &mut Vec<Problem>,
    unknown: &mut Vec<Problem>,
) {
    for (key, YamlNode { value, .. }) in fields {
        let path = if section.is_empty() { key.name.clone() } else { format!("{section}.{}", key.name) };
        let origin = Origin::Line(key.line);
        let names = names_in(program, &path);
        if let Some(setting) = program.settings.iter().find(|setting| setting.key == path) {
            if *value != YamlValue::Null {
                raw_values.insert(setting.key, RawValue { value: setting.kind.clean(value), origin });
            }
        } else if names.is_empty() {
            unknown.push(Problem::new(&excerpt(&path), origin, unknown_key(program, section, &key.name)));
        } else {
            match value {
                YamlValue::Map(fields) => read_section(program, &path, fields, raw_values, problems, unknown),
                YamlValue::Null => {}
                other => {
                    let wanted = format!("a group of the fields {}", names.join(", "));
                    problems.push(Problem::new(&path, origin, other.mismatch(&wanted)));
                }
            }
        }
    }
}

fn names_in(program: &Program, section: &str) -> Vec<&'static str> {
    let name = |key: &'static str| key.strip_prefix(section)?.strip_prefix('.');
    program.settings.iter().filter_map(|setting| name(setting.key)).collect()
}

fn unknown_key(program: &Program, section: &str, name: &str) -> String {
    let keys = || program.settings.iter().map(|setting| setting.key);
    let keys = keys().chain(keys().filter_map(|key| Some(key.split_once('.')?.0)));
    let mut candidates: Vec<_> = keys.map(|key| (key.rsplit_once('.').unwrap_or(("", key)), key)).collect();
    candidates.sort_by_key(|((of, _), _)| *of != section);
    match nearest(name, candidates.into_iter().map(|((_, name), key)| (name, key))) {
        Some(meant) => format!("this key is not known; did you mean {meant}?"),
        None => format!("this key is not known; `{} config reference` lists all keys", program.name),
    }
}

/// Lets the environment override the file. An empty variable counts as not set, except where an empty value
/// has a meaning. Variables that look mistyped become `slips`; others are ignored.
pub(crate) fn override_from(
    program: &Program,
    environment: &BTreeMap<String, String>,
    raw_values: &mut RawValues,
    slips: &mut Vec<Problem>,
    warnings: &mut Vec<Problem>,
) {
    for (variable, raw) in environment {
        let origin = Origin::Environment(variable.clone());
        if let Some(setting) = program.settings.iter().find(|known| program.variable(known) == *variable) {
            // A text may hold a number sign: rack #7.
            let text = if setting.kind == ValueKind::Text { raw } else { without_comment(raw) };
            // The default `*` is that of `registers.hold`: an empty variable must not make a peer store no
            // register.
            let may_be_empty =
                setting.kind.is_list() && setting.default != "*" || setting.kind == ValueKind::Text;
            if clean_value(text).is_empty() && !may_be_empty {
                continue;
            }
            if setting.kind == ValueKind::Path && text.len() < raw.trim_end().len() {
                let message = format!(
                    "the part after '{}' that begins with # is ignored as a comment",
                    clean_value(text)
                );
                warnings.push(Problem::new(setting.key, origin.clone(), message));
            }
            let value = setting.kind.clean(&YamlValue::Text(text.to_owned()));
            raw_values.insert(setting.key, RawValue { value, origin });
        } else if let Some(meant) = meant_variable(program, variable, raw) {
            let message = format!("{variable} is not a variable of {}; did you mean {meant}?", program.name);
            slips.push(Problem::new("", Origin::Nowhere, message));
        }
    }
}

/// Adds the defaults that differ in a pod. The operator does not write them into the file: a changed file
/// would restart every peer, and an earlier image would warn of the unknown key.
pub(crate) fn add_pod_defaults(raw_values: &mut RawValues) {
    for setting in PEER.settings {
        if let Some(default) = setting.pod_default {
            let value = setting.kind.clean(&YamlValue::Text(default.to_owned()));
            raw_values.entry(setting.key).or_insert(RawValue { value, origin: Origin::Nowhere });
        }
    }
}

/// Whether the first bootstrap address is the one that the operators of all releases write:
/// `NETWORK-peers-0.NETWORK-peers.NAMESPACE.svc:PORT`. Their files have no other mark, and adding one would
/// restart every peer.
pub(crate) fn has_seeds_of_operator(raw_values: &RawValues) -> bool {
    let Some(addresses) = raw_values.get("bootstrap.addresses") else { return false };
    let addresses = plain(&addresses.value);
    let host = addresses.split(':').next().unwrap_or_default();
    matches!(host.split('.').collect::<Vec<_>>()[..], [pod, service, _, "svc"]
        if service.ends_with("-peers") && pod.strip_suffix("-0") == Some(service))
}

/// The variable that a similar name was probably meant for: mistyped, in small letters, shortened
/// (`SORCHA_STATE_DIR`), lengthened, or without its section (`SORCHA_LINKS_MAX`).
fn meant_variable(program: &Program, variable: &str, value: &str) -> Option<String> {
    let written = variable.to_ascii_uppercase().replace('-', "_");
    let name = written.strip_prefix(program.variable_prefix)?;
    // Kubernetes makes such variables for a Service whose name begins with sorcha.
    let has_port_number = name.split("PORT_").skip(1).any(|rest| rest.starts_with(char::is_numeric));
    let is_of_service =
        name.contains("SERVICE_") || has_port_number || value.contains("://") && name.contains("PORT");
    if is_of_service || OTHER_VARIABLES.contains(&variable) {
        return None;
    }
    // SORCHA_HOME is no misspelt SORCHA_NAME.
    let distance_max = if name.len() <= SHORT_NAME_MAX { 1 } else { 2 };
    let distance = |known: &String| strsim::damerau_levenshtein(known, &written);
    let is_near = |known: &String| {
        let is_lengthened = written.strip_prefix(known.as_str()).is_some_and(|rest| rest.starts_with('_'));
        let is_without_section = name.contains('_') && known.ends_with(&format!("_{name}"));
        distance(known) <= distance_max || known.starts_with(&written) || is_lengthened || is_without_section
    };
    program.settings.iter().map(|setting| program.variable(setting)).filter(is_near).min_by_key(distance)
}

/// Every setting of a peer with its effective value.
pub(crate) fn effective_settings(raw_values: &RawValues, config: &Config) -> Vec<Setting> {
    let setting = |definition: &SettingDefinition| {
        let default = match definition.default {
            HOST_NAME => config.name.clone(),
            OWN_TOKEN => config.default_token_file().display().to_string(),
            written => written.to_owned(),
        };
        let (value, origin) = raw_values
            .get(definition.key)
            .map_or_else(|| (default, Origin::Nowhere), |raw| (plain(&raw.value), raw.origin.clone()));
        Setting { key: definition.key, value, origin }
    };
    PEER.settings.iter().map(setting).collect()
}

/// The value as it would be written in an environment variable.
fn plain(value: &YamlValue) -> String {
    match value {
        YamlValue::Text(text) => text.clone(),
        YamlValue::List(items) => items.iter().map(|item| plain(&item.value)).collect::<Vec<_>>().join(", "),
        value => value.to_string(),
    }
}

//! Loads the configuration of a bridge from its file and the environment, and checks the rules that the
//! declarations in `common/settings/src/bridge.rs` cannot express.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use sorcha_cli::Failure;
use sorcha_config::{BRIDGE_REGISTERS_MAX, Mode, Problem, RegisterHome, Surroundings, load_bridge};
pub(crate) use sorcha_settings::bridge::{Config, Services, Sharing};

use crate::redis_address::RedisAddress;

/// The client secret in Sorcha's development settings, which its repository publishes.
const PUBLISHED_SECRET: &str = "peer-service-secret";

pub(crate) struct LoadedConfig {
    pub(crate) config: Config,
    /// The parsed form of `services.redis`. Its parser needs the Redis client, which `sorcha-settings` must
    /// not depend on.
    pub(crate) redis: Option<RedisAddress>,
    /// Ignored values and tolerated slips, for the log.
    pub(crate) warnings: Vec<Problem>,
}

/// Reads the file, if there is one, and the environment. The error lists everything that is wrong.
pub(crate) fn load(file: Option<&Path>, mode: Mode) -> Result<LoadedConfig, Failure> {
    let yaml = file.map_or(Ok(String::new()), sorcha_text::read_text_file);
    let yaml = yaml.map_err(Failure::usage)?;
    let environment: BTreeMap<String, String> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.to_string_lossy().into_owned())))
        .collect();
    let surroundings = Surroundings { environment, host_name: None };
    let place = file.map_or_else(|| "the environment".to_owned(), |file| file.display().to_string());
    let refusal = |problem: String| Failure::Usage(format!("{place}: {problem}"));
    let (mut config, warnings) =
        load_bridge(&yaml, &surroundings, mode).map_err(|problems| refusal(problems.to_string()))?;
    if let Some(organisation) = &mut config.sharing.organisation {
        *organisation = parse_organisation(organisation)
            .map_err(|problem| refusal(format!("organisation: {problem}")))?;
    }
    let redis = config.services.redis.as_deref().map(RedisAddress::parse).transpose();
    let redis = redis.map_err(|problem| refusal(format!("services.redis: {problem}")))?;
    check_sharing(&config.sharing).map_err(refusal)?;
    Ok(LoadedConfig { config, redis, warnings })
}

/// As [`load`], for a bridge that is to run. The client secret makes a caller its administrator, so the
/// bridge refuses the published one.
pub(crate) fn load_for_start(file: Option<&Path>, mode: Mode) -> Result<LoadedConfig, Failure> {
    let loaded = load(file, mode)?;
    let Services { tenant, client_id, client_secret, .. } = &loaded.config.services;
    if client_secret == PUBLISHED_SECRET {
        return Err(Failure::Usage(format!(
            "services.clientSecret: '{PUBLISHED_SECRET}' is publicly known: use the newClientSecret that this command prints \
             (with Compose, the Tenant Service is at localhost:5450): \
             curl --json '{{\"currentSecret\":\"{PUBLISHED_SECRET}\"}}' '{tenant}/api/service-auth/rotate-secret?clientId={client_id}'"
        )));
    }
    Ok(loaded)
}

/// Checks the rules between the lists of registers.
fn check_sharing(sharing: &Sharing) -> Result<(), String> {
    let shared: BTreeSet<&String> = sharing.members().map(|member| &member.id).collect();
    if shared.len() > BRIDGE_REGISTERS_MAX {
        return Err(format!(
            "share: {} registers are listed, but a bridge can share at most {BRIDGE_REGISTERS_MAX}",
            shared.len()
        ));
    }
    if let Some(RegisterHome { id, peer }) =
        sharing.writers.iter().find(|writer| sharing.readers.contains(writer))
    {
        return Err(format!("share: {id}={peer} is in `with` and in `readers`: give it one role"));
    }
    match sharing.subscriptions.iter().find(|copy| shared.contains(&copy.id)) {
        Some(RegisterHome { id, .. }) => Err(format!(
            "{id} is in `share` and in `subscribe`: share it at its home, and subscribe at the other installations"
        )),
        None => Ok(()),
    }
}

/// A tenant id as Sorcha writes it: a GUID in lower case.
pub(crate) fn parse_organisation(text: &str) -> Result<String, String> {
    let digits = text.trim().trim_matches(['{', '}']).replace('-', "").to_ascii_lowercase();
    if digits.len() != 32 || !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        let shown = sorcha_text::excerpt(text);
        return Err(format!(
            "'{shown}' is not a tenant id: write a GUID, such as 00000000-0000-0000-0000-000000000001"
        ));
    }
    Ok([&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]].join("-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_contradict_each_other_are_refused() {
        let at = |peer: &str| vec![RegisterHome { id: "0f6d".repeat(8), peer: peer.to_owned() }];
        let shared = Sharing { writers: at("berlin"), readers: at("auditor"), ..Sharing::default() };
        assert_eq!(check_sharing(&shared), Ok(()));
        assert!(
            check_sharing(&Sharing { readers: at("berlin"), ..shared.clone() })
                .unwrap_err()
                .contains("one role")
        );
        assert!(
            check_sharing(&Sharing { subscriptions: at("paris"), ..shared })
                .unwrap_err()
                .contains("`subscribe`")
        );
    }
}

//! The configuration of a bridge, from its file and the environment.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use sorcha_cli::Failure;
use sorcha_config::{Mode, Problem, RegisterHome, Surroundings, load_values};
use sorcha_settings::BRIDGE;
use sorcha_text::api_address::ApiAddress;

/// A validated configuration; docs/reference/bridge.md explains each setting.
#[derive(Debug, Clone)]
pub(crate) struct Config {
    pub(crate) registers: Vec<RegisterHome>,
    pub(crate) peer_api: ApiAddress,
    pub(crate) peer_token_file: Option<PathBuf>,
    pub(crate) listen_http: SocketAddr,
    pub(crate) listen_grpc: SocketAddr,
    pub(crate) services: Services,
    pub(crate) log_level: String,
    pub(crate) logs_json: bool,
}

/// The Sorcha installation, each service as `http://host:port`.
#[derive(Debug, Clone)]
pub(crate) struct Services {
    pub(crate) register: String,
    pub(crate) tenant: String,
    pub(crate) validator: String,
    pub(crate) client_id: String,
    pub(crate) client_secret: String,
}

/// Reads the file, if there is one, and the environment. The error lists everything that is wrong.
pub(crate) fn load(file: Option<&Path>, mode: Mode) -> Result<(Config, Vec<Problem>), Failure> {
    let yaml = file.map_or(Ok(String::new()), sorcha_text::read_text_file);
    let yaml = yaml.map_err(Failure::usage)?;
    let environment: BTreeMap<String, String> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.to_string_lossy().into_owned())))
        .collect();
    let surroundings = Surroundings { environment, host_name: None };
    let (mut values, warnings) = load_values(&BRIDGE, &yaml, &surroundings, mode).map_err(|problems| {
        let place = file.map_or_else(|| "the environment".to_owned(), |file| file.display().to_string());
        Failure::Usage(format!("{place}: {problems}"))
    })?;
    let config = Config {
        registers: values.take("registers"),
        peer_api: values.take("peer.api"),
        peer_token_file: values.take_optional("peer.tokenFile"),
        listen_http: values.take("listen.http"),
        listen_grpc: values.take("listen.grpc"),
        services: Services {
            register: values.take("services.register"),
            tenant: values.take("services.tenant"),
            validator: values.take("services.validator"),
            client_id: values.take("services.clientId"),
            client_secret: values.take("services.clientSecret"),
        },
        log_level: values.take("log.level"),
        logs_json: values.take::<String>("log.format") == "json",
    };
    Ok((config, warnings))
}

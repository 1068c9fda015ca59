//! Reads the configuration file of a peer.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};
use sorcha_cli::Failure;
use sorcha_config::problem::{Origin, Problem};
use sorcha_config::proxy::Proxy;
use sorcha_config::{Config, FILE_BYTES_MAX, LoadedConfig, Mode, Surroundings};
use sorcha_peer_api::dashboard::settings::{absolute_path, is_path};
use sorcha_peer_store::has_store;
use sorcha_pki::SpiffeId;
use sorcha_text::decode_text;
use sorcha_text::file::read_input;

use super::referenced_files;

pub(super) const FILE_DEFAULT: &str = "/etc/sorcha/peer.yaml";
/// Environment variables that set options of the command line, not of the peer.
const OPTION_VARIABLES: [&str; 3] = ["SORCHA_API", "SORCHA_ENDPOINTS", "SORCHA_TOKEN_FILE"];

/// Overrides `state.directory`.
const STATE_DIRECTORY: &str = "SORCHA_STATE_DIRECTORY";

/// Reads a file; the environment takes precedence over it, and `name` over both. Reports all problems at
/// once, one per line.
pub(super) fn load(file: &Path, name: Option<&str>, mode: Mode) -> Result<LoadedConfig, Failure> {
    load_with_digest(file, name, mode).map(|(loaded, _)| loaded)
}

/// The configuration in a regular file, if it is valid. A pipe is left alone, because the command may still
/// have to read it.
pub(super) fn peek(file: &Path) -> Option<Config> {
    file.is_file().then(|| load(file, None, Mode::Lenient))?.ok().map(|loaded| loaded.config)
}

/// The defaults and what the environment sets, with a placeholder for the peer's identity.
pub(super) fn without_file() -> Option<Config> {
    let identity = "networkId: unknown\ntrustDomain: unknown\nname: unknown\n";
    sorcha_config::load(identity, &surroundings(None), Mode::Lenient).ok().map(|loaded| loaded.config)
}

/// The file with the admin token of the peer with this configuration, if this user may read it. Without a
/// token, the peer itself says what to do.
pub(super) fn readable_token_file(config: &Config) -> Option<PathBuf> {
    config.listen.token_file.clone().filter(|file| std::fs::File::open(file).is_ok())
}

/// As [`load`], with the SHA-256 of the file as it was read.
pub(super) fn load_with_digest(
    file: &Path,
    name: Option<&str>,
    mode: Mode,
) -> Result<(LoadedConfig, [u8; 32]), Failure> {
    let shown = file.display();
    let bytes = read_input(file).map_err(|error| {
        Failure::Usage(format!(
            "{error}; name the configuration file with `--config FILE`, or after `config check`"
        ))
    })?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(Failure::Usage(format!(
            "{shown} is too large: a configuration file has at most {FILE_BYTES_MAX} bytes"
        )));
    }
    let yaml = decode_text(&bytes).map_err(|error| Failure::Usage(format!("{shown}: {error}")))?;
    let mut loaded = sorcha_config::load(&yaml, &surroundings(name), mode)
        .map_err(|problems| refuse(file, problems.iter()))?;
    if let Some(raw) = std::env::var_os(STATE_DIRECTORY) {
        find_store(&mut loaded, Path::new(&raw));
    }
    let mut slips = [find_foreign_paths(&loaded), find_undialable_addresses(&loaded)].concat();
    slips.extend(unreadable_variables());
    if let Some(message) = referenced_files::misnamed_denied_file(file) {
        slips.push(Problem { key: String::new(), message, origin: Origin::Nowhere });
    }
    if loaded.mode == Mode::Strict && !slips.is_empty() {
        return Err(refuse(file, slips.iter()));
    }
    loaded.warnings.extend(slips);
    Ok((loaded, Sha256::digest(&bytes).into()))
}

fn refuse<'a>(file: &Path, problems: impl Iterator<Item = &'a Problem>) -> Failure {
    let lines: Vec<_> = problems.map(|problem| format!("{}: {problem}", file.display())).collect();
    Failure::Usage(lines.join("\n"))
}

/// Whether `host:port` names no machine, as `0.0.0.0`, which is an address for listening.
pub(super) fn is_undialable(address: &str) -> bool {
    let is_no_machine = |ip: IpAddr| {
        ip.is_unspecified() || ip.is_multicast() || matches!(ip, IpAddr::V4(ip) if ip.is_broadcast())
    };
    address.parse::<SocketAddr>().is_ok_and(|address| is_no_machine(address.ip().to_canonical()))
}

fn find_undialable_addresses(loaded: &LoadedConfig) -> Vec<Problem> {
    let Some(setting) = loaded.settings.iter().find(|setting| setting.key == "advertise") else {
        return Vec::new();
    };
    let describe = |address: &String| Problem {
        key: setting.key.to_owned(),
        message: format!(
            "no other machine can dial {address}: write this machine's name or its address in the network, or remove the entry"
        ),
        origin: setting.origin.clone(),
    };
    loaded.config.advertise.iter().filter(|address| is_undialable(address)).map(describe).collect()
}

/// The paths that only a shell or Windows understands, which are relative paths here.
fn find_foreign_paths(loaded: &LoadedConfig) -> Vec<Problem> {
    let mut problems = Vec::new();
    for setting in loaded.settings.iter().filter(|setting| is_path(setting.key)) {
        let path = setting.value.as_str();
        let has_drive = matches!(path.as_bytes(), [drive, b':', b'\\', ..] if drive.is_ascii_alphabetic());
        let why = if path == "~" || path.starts_with("~/") {
            "~ is only expanded by shells"
        } else if path.starts_with(['$', '%']) {
            "variables are not expanded here"
        } else if path.starts_with("\\\\") || has_drive {
            "it is a Windows path"
        } else {
            continue;
        };
        let message = format!(
            "{why}, so '{path}' is a relative path: write an absolute path, or ./{path} to keep the files that are there"
        );
        problems.push(Problem { key: setting.key.to_owned(), message, origin: setting.origin.clone() });
    }
    problems
}

/// A problem for each of the peer's variables whose value is not UTF-8.
fn unreadable_variables() -> impl Iterator<Item = Problem> {
    std::env::vars_os().filter_map(|(key, value)| {
        let key = key.into_string().ok().filter(|key| is_read(key) && value.to_str().is_none())?;
        let message = format!("the value of {key} is not UTF-8: save it as UTF-8");
        Some(Problem { key: String::new(), message, origin: Origin::Nowhere })
    })
}

/// Whether the loader gets this variable. One with the prefix in lower case is passed on too, to be reported
/// as a typing error.
fn is_read(variable: &str) -> bool {
    let begins = variable.get(..7).is_some_and(|begin| begin.eq_ignore_ascii_case("SORCHA_"));
    begins && !OPTION_VARIABLES.contains(&variable)
        || sorcha_config::VARIABLES.as_flattened().contains(&variable)
        || variable == sorcha_config::POD_VARIABLE
}

/// An older store may be in a directory whose name includes the quotes, comment or line end of `raw`, the
/// uncleaned value of `SORCHA_STATE_DIRECTORY`. The peer uses such a store until the user moves it.
fn find_store(loaded: &mut LoadedConfig, raw: &Path) {
    let wanted = absolute_path(&loaded.config.state.directory);
    let old = absolute_path(raw);
    if old == wanted || !has_store(&old) {
        return;
    }
    let old_shown = old.display();
    let shown = wanted.display();
    let message = if has_store(&wanted) {
        format!(
            "the store in {shown} is used, and an older one in '{old_shown}' is ignored: earlier versions took quotes, comments and line ends for a part of the name"
        )
    } else {
        loaded.config.state.directory.clone_from(&old);
        for setting in loaded.settings.iter_mut().filter(|setting| setting.key == "state.directory") {
            setting.value = old.display().to_string();
        }
        format!(
            "the store in '{old_shown}' is used, where an earlier version created it by mistake: stop the peer and move that directory to {shown}"
        )
    };
    let origin = Origin::Environment(STATE_DIRECTORY.to_owned());
    loaded.warnings.push(Problem { key: "state.directory".to_owned(), message, origin });
}

fn surroundings(name: Option<&str>) -> Surroundings {
    let mut environment: std::collections::BTreeMap<String, String> = std::env::vars_os()
        .filter_map(|(key, value)| Some((key.into_string().ok()?, value.into_string().ok()?)))
        .filter(|(key, _)| is_read(key))
        .collect();
    if let Some(name) = name {
        environment.insert("SORCHA_NAME".to_owned(), name.to_owned());
    }
    Surroundings { environment, host_name: host_name() }
}

/// The proxy that the environment variables set, for a peer that has no configuration file yet.
pub(super) fn proxy_of_environment(uri: &SpiffeId) -> Result<Option<Proxy>, Failure> {
    let network = uri.network();
    let domain = uri.trust_domain();
    let name = uri.peer();
    let mut surroundings = surroundings(None);
    surroundings.environment.retain(|variable, _| variable.to_ascii_uppercase().contains("PROXY"));
    let yaml = format!("networkId: '{network}'\ntrustDomain: '{domain}'\nname: '{name}'\n");
    let loaded = sorcha_config::load(&yaml, &surroundings, Mode::Lenient);
    loaded.map(|loaded| loaded.config.proxy).map_err(|problems| Failure::Usage(problems.to_string()))
}

/// The name of this machine or pod: the default of `name`.
pub(super) fn host_name() -> Option<String> {
    rustix::system::uname().nodename().to_str().ok().map(str::to_owned)
}

//! Carries the environment of `init` and `join` over to the new peer. A service inherits no variables, so the
//! proxy goes into the configuration, and other variables get a warning.

use std::path::Path;

use sorcha_cli::{Console, Failure};
use sorcha_config::ConfigFile;
use sorcha_config::problem::Origin;
use sorcha_config::proxy::{Credentials, Except, Proxy};
use sorcha_pki::files;
use sorcha_settings::PEER;
use sorcha_text::environment::{read_variable, split_list};

/// In the state directory: the proxy's user name and password, which the configuration must not show.
const CREDENTIALS_DIRECTORY: &str = "proxy";
/// The longest list that a configuration file may have.
const EXCEPTIONS_MAX: usize = 256;

/// Adds the proxy's settings to the file, and stores its credentials in the state directory.
pub(super) fn save_proxy(proxy: &Proxy, file: ConfigFile, state: &Path) -> Result<ConfigFile, Failure> {
    let mut file = file.with("proxy.url", format!("http://{}", proxy.address));
    let exceptions = read_exceptions(proxy);
    if !exceptions.is_empty() {
        file = file.with("proxy.except", exceptions);
    }
    let directory = match &proxy.credentials {
        Credentials::None => return Ok(file),
        Credentials::Directory(directory) => std::path::absolute(directory)?,
        Credentials::Given { user, password } => {
            let directory = state.join(CREDENTIALS_DIRECTORY);
            files::make_directory(&directory).map_err(Failure::failed)?;
            for (name, content) in [("username", user), ("password", password)] {
                files::write(&directory.join(name), content.as_bytes(), 0o600).map_err(Failure::failed)?;
            }
            directory
        }
    };
    Ok(file.with("proxy.credentialsDirectory", directory.display().to_string()))
}

/// The entries of the variables from which the proxy has its exceptions, as they were written.
fn read_exceptions(proxy: &Proxy) -> Vec<String> {
    let [_, no_proxy] = sorcha_config::VARIABLES;
    let lists = no_proxy.into_iter().chain(["SORCHA_PROXY_EXCEPT"]).filter_map(read_variable);
    let lists = lists.collect::<Vec<String>>().join(",");
    let mut unwritten: Vec<&Except> = proxy.except.iter().collect();
    let is_new = |text: &&str| {
        let before = unwritten.len();
        if let Ok(except) = Except::parse(text) {
            unwritten.retain(|other| **other != except);
        }
        unwritten.len() < before
    };
    lists.split('|').flat_map(split_list).filter(is_new).take(EXCEPTIONS_MAX).map(str::to_owned).collect()
}

/// Says that the proxy was saved.
pub(super) fn report_proxy(proxy: &Proxy, config: &Path, console: &mut Console<'_>) -> Result<(), Failure> {
    let source = match &proxy.origin {
        Origin::Environment(variable) => variable.as_str(),
        _ => "the environment",
    };
    Ok(writeln!(
        console.err,
        "The peer dials through the proxy {} of {source}; `proxy` in {} changes that.",
        proxy.address,
        config.display()
    )?)
}

/// Warns of each variable that sets something for this command, but not for the service.
pub(super) fn warn_of_variables(config: &Path, console: &mut Console<'_>) -> Result<(), Failure> {
    for setting in PEER.settings.iter().filter(|setting| !setting.key.starts_with("proxy.")) {
        let variable = PEER.variable(setting);
        if read_variable(&variable).is_some() {
            let key = setting.key;
            let config = config.display();
            writeln!(console.err, "The service does not get {variable}: set {key} in {config}.")?;
        }
    }
    Ok(())
}

//! Finds the peers of networks that `sorcha-operator local` runs on this machine, in the `endpoints.json` of
//! each network.

use std::path::{Path, PathBuf};

use serde::Deserialize;
use sorcha_cli::Failure;
use sorcha_cli::text::is_end_of;
use sorcha_peer_api::dashboard::OperatorProblem;

/// `endpoints.json`.
#[derive(Debug, Deserialize)]
pub(super) struct LocalNetwork {
    /// Name of the network's manifest.
    pub(super) network: String,
    pub(super) peers: Vec<LocalPeer>,
    #[serde(default)]
    pub(super) problems: Vec<OperatorProblem>,
}

#[derive(Debug, Clone, Deserialize)]
pub(super) struct LocalPeer {
    /// `<network>-<pool>-<ordinal>`.
    pub(super) name: String,
    /// Address of the local API.
    pub(super) api: String,
    /// Address of the admin port.
    #[serde(default)]
    pub(super) admin: String,
    /// Where its configuration is.
    #[serde(default)]
    pub(super) directory: PathBuf,
}

/// The peer with this name. `endpoints`: where to look instead of the default directories.
pub(super) fn find_peer(name: &str, endpoints: Option<&Path>) -> Result<LocalPeer, Failure> {
    find_in_groups(name, &groups(endpoints))
}

/// The network that has this peer, or the only one.
pub(super) fn find_network(peer: Option<&str>, endpoints: Option<&Path>) -> Result<LocalNetwork, Failure> {
    let files = groups(endpoints).into_iter().find(|group| !group.is_empty()).unwrap_or_default();
    let mut networks = Vec::new();
    for file in &files {
        let network = read(file)?;
        if peer.map_or(Ok(true), |name| select(name, &network.peers).map(|peer| peer.is_some()))? {
            networks.push(network);
        }
    }
    if networks.len() > 1 {
        let names: Vec<&str> = networks.iter().map(|network| network.network.as_str()).collect();
        return Err(Failure::Usage(format!(
            "there are several local networks ({}): select one by naming one of its peers with --peer",
            names.join(", ")
        )));
    }
    networks.pop().ok_or_else(|| {
        Failure::Usage(
            "no local network was found, and --all calls every peer of one: name its endpoints.json with --endpoints, or use `kubectl sorcha` for peers in a cluster"
                .to_owned(),
        )
    })
}

/// Whether `endpoints` is given, or a network is running in one of the default directories.
pub(super) fn has_network(endpoints: Option<&Path>) -> bool {
    groups(endpoints).iter().any(|group| !group.is_empty())
}

/// Whether a network has an `endpoints.json`, which local mode removes when it stops.
pub(super) fn is_running(endpoints: Option<&Path>) -> bool {
    groups(endpoints).iter().flatten().any(|file| file.is_file())
}

/// Whether `endpoints` is given, or local mode has left a network's lock file in one of the default
/// directories.
pub(super) fn was_started(endpoints: Option<&Path>) -> bool {
    let mut networks = default_roots().filter_map(|root| std::fs::read_dir(root).ok()).flatten().flatten();
    endpoints.is_some() || networks.any(|network| network.path().join("supervisor.lock").is_file())
}

/// Groups of `endpoints.json` files in order of preference: those of `endpoints`, or of networks started from
/// this directory, then of this user.
fn groups(endpoints: Option<&Path>) -> Vec<Vec<PathBuf>> {
    if let Some(path) = endpoints {
        return vec![endpoints_files(path)];
    }
    default_roots().map(|root| files_under(&root)).collect()
}

fn default_roots() -> impl Iterator<Item = PathBuf> {
    let state = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    let home = || std::env::var_os("HOME").map(|home| Path::new(&home).join(".local/state"));
    let state = state.or_else(home).map(|state| state.join("sorcha"));
    std::iter::once(PathBuf::from("target/sorcha")).chain(state)
}

/// `path`: an `endpoints.json`, the directory of a network, or a directory of several networks.
fn endpoints_files(path: &Path) -> Vec<PathBuf> {
    let of_network = path.join("endpoints.json");
    if of_network.is_file() {
        return vec![of_network];
    }
    let under = files_under(path);
    if under.is_empty() { vec![path.to_owned()] } else { under }
}

/// `ROOT/*/endpoints.json`, in order of name.
fn files_under(root: &Path) -> Vec<PathBuf> {
    let Ok(networks) = std::fs::read_dir(root) else { return Vec::new() };
    let mut files: Vec<PathBuf> = networks
        .filter_map(|network| Some(network.ok()?.path().join("endpoints.json")))
        .filter(|file| file.is_file())
        .collect();
    files.sort();
    files
}

/// The peer with this name in the first group that has one.
fn find_in_groups(name: &str, groups: &[Vec<PathBuf>]) -> Result<LocalPeer, Failure> {
    let mut known = Vec::new();
    for group in groups {
        let mut peers = Vec::new();
        for file in group {
            peers.extend(read(file)?.peers);
        }
        if let Some(peer) = select(name, &peers)? {
            return Ok(peer.clone());
        }
        known.extend(peers.into_iter().map(|peer| peer.name));
    }
    Err(Failure::Usage(if known.is_empty() {
        format!(
            "peer '{name}' was not found, because there is no local network: start one with `sorcha-operator local`, or give its endpoints.json with --endpoints, or the address of the peer with --api"
        )
    } else {
        format!("there is no peer '{name}'; there are {}", known.join(", "))
    }))
}

fn read(file: &Path) -> Result<LocalNetwork, Failure> {
    let text = sorcha_text::read_text_file(file).map_err(|error| {
        Failure::Usage(format!(
            "{error}; it exists only while its network runs: start the network, or name another file with --endpoints"
        ))
    })?;
    serde_json::from_str(&text)
        .map_err(|error| Failure::Usage(format!("{} is not an endpoints.json: {error}", file.display())))
}

/// The peer with this full name, or else the only one whose name ends with a dash and `name`.
fn select<'a>(name: &str, peers: &'a [LocalPeer]) -> Result<Option<&'a LocalPeer>, Failure> {
    if let Some(peer) = peers.iter().find(|peer| peer.name == name) {
        return Ok(Some(peer));
    }
    let matching: Vec<&LocalPeer> = peers.iter().filter(|peer| is_end_of(name, &peer.name)).collect();
    if matching.len() > 1 {
        let names: Vec<&str> = matching.iter().map(|peer| peer.name.as_str()).collect();
        let names = names.join(", ");
        return Err(Failure::Usage(format!(
            "'{name}' matches several peers ({names}): write more of the name"
        )));
    }
    Ok(matching.first().copied())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn network(root: &Path, name: &str, peers: &[(&str, &str)]) -> PathBuf {
        let directory = root.join(name);
        std::fs::create_dir_all(&directory).expect("a temporary directory");
        let peers: Vec<_> = peers
            .iter()
            .map(|(name, api)| serde_json::json!({ "name": name, "pid": 1, "peer": "127.0.0.1:1", "api": api, "admin": "127.0.0.1:3", "directory": "/x" }))
            .collect();
        let file = directory.join("endpoints.json");
        let text = serde_json::json!({ "network": name, "peers": peers }).to_string();
        std::fs::write(&file, text).expect("a temporary directory");
        file
    }

    #[test]
    fn a_peer_is_found_by_its_name_or_the_end_of_it() {
        let root = tempfile::tempdir().expect("a temporary directory");
        network(
            root.path(),
            "quickstart",
            &[
                ("quickstart-peers-1", "127.0.0.1:1"),
                ("quickstart-peers-11", "127.0.0.1:11"),
                ("quickstart-edge-1", "127.0.0.1:21"),
            ],
        );
        network(root.path(), "other", &[("other-peers-7", "unix:/run/7")]);
        let groups = [files_under(root.path())];
        let check = |name: &str, expected: &str| {
            let found = find_in_groups(name, &groups).map_or_else(|failure| failure.to_string(), |it| it.api);
            assert!(found.contains(expected), "{name}: {found}");
        };
        check("quickstart-peers-1", "127.0.0.1:1");
        check("peers-1", "127.0.0.1:1");
        check("peers-11", "127.0.0.1:11");
        check("11", "127.0.0.1:11");
        check("7", "unix:/run/7");
        check("1", "matches several peers (quickstart-peers-1, quickstart-edge-1)");
        check(
            "9",
            "there is no peer '9'; there are other-peers-7, quickstart-peers-1, quickstart-peers-11, quickstart-edge-1",
        );
        check("", "there is no peer ''");
    }

    #[test]
    fn the_nearest_network_is_searched_first() {
        let root = tempfile::tempdir().expect("a temporary directory");
        let near = network(root.path(), "a", &[("a-peers-0", "127.0.0.1:1")]);
        let far = network(root.path(), "b", &[("b-peers-0", "127.0.0.1:2"), ("b-peers-1", "127.0.0.1:3")]);
        assert_eq!(endpoints_files(&root.path().join("a")), std::slice::from_ref(&near));
        assert_eq!(endpoints_files(root.path()), [near.clone(), far.clone()], "a directory of several");
        let groups = [vec![near], vec![far]];
        assert_eq!(find_in_groups("0", &groups).expect("near").api, "127.0.0.1:1");
        assert_eq!(find_in_groups("1", &groups).expect("far").api, "127.0.0.1:3");
    }

    #[test]
    fn a_broken_file_and_a_missing_network_are_reported() {
        let root = tempfile::tempdir().expect("a temporary directory");
        let file = root.path().join("endpoints.json");
        std::fs::write(&file, "[]").expect("a temporary directory");
        let broken = find_in_groups("0", &[vec![file]]).expect_err("no object");
        assert!(broken.to_string().contains("is not an endpoints.json"), "{broken}");
        let none =
            find_in_groups("0", &[files_under(&root.path().join("missing"))]).expect_err("nothing there");
        assert!(none.to_string().contains("there is no local network") && none.code() == 2, "{none}");
    }
}

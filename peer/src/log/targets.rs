//! The targets that users see in log lines and write in `log.level`, such as `sorcha_peer::store`. They are
//! public names, and stay the same when code moves to another crate or folder.

use std::borrow::Cow;

/// Modules, and their targets below `sorcha_peer`. The first row that contains a module applies. `*` stands
/// for the rest of the module's path; without it, all submodules share one target.
const TARGETS: &[(&str, &str)] = &[
    ("sorcha_peer::log", "::log"),
    ("sorcha_peer::run", "::run"),
    ("sorcha_peer_api::cursor_service::keepers", "::api::failover::task"),
    ("sorcha_peer_api", "::api*"),
    ("sorcha_peer_identity", "*"),
    ("sorcha_peer_net", "*"),
    ("sorcha_peer_node::absences::storage", "::absences::expired::expected"),
    ("sorcha_peer_node::address_book::fallback", "::members::upkeep"),
    ("sorcha_peer_node::address_book::neighbours", "::neighbours"),
    ("sorcha_peer_node::assembly", "::run"),
    ("sorcha_peer_node::bans", "::bans"),
    ("sorcha_peer_node::certificates::sources::enrolment", "::enrolment*"),
    ("sorcha_peer_node::certificates::sources::roster", "::members::upkeep"),
    ("sorcha_peer_node::driver::effects", "::effects"),
    ("sorcha_peer_node::handle", "*"),
    ("sorcha_peer_node::presence::last_seen", "::members::upkeep"),
    ("sorcha_peer_node::telemetry::event_log", "::log"),
    ("sorcha_peer_node::telemetry", "*"),
    ("sorcha_peer_node", "*"),
    ("sorcha_peer_store::write::publish", "::store::write::group"),
    ("sorcha_peer_store", "::store*"),
    ("sorcha_peer_system", "*"),
];

/// The target of a module. Modules that [`TARGETS`] does not list, such as those of libraries, keep their
/// path.
pub(super) fn public_target(module: &str) -> Cow<'_, str> {
    let target = TARGETS.iter().find_map(|(parent, target)| {
        let rest = module.strip_prefix(parent).filter(|rest| rest.is_empty() || rest.starts_with("::"))?;
        Some(format!("sorcha_peer{}", target.replace('*', rest)))
    });
    target.map_or(Cow::Borrowed(module), Cow::Owned)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn modules_have_their_released_targets() {
        for (module, target) in [
            ("sorcha_peer::embedded", "sorcha_peer::embedded"),
            ("sorcha_peer::removed_while_away", "sorcha_peer::removed_while_away"),
            ("sorcha_peer::run::signals", "sorcha_peer::run"),
            ("sorcha_peer_api::auth", "sorcha_peer::api::auth"),
            ("sorcha_peer_identity::tls::reload", "sorcha_peer::tls::reload"),
            ("sorcha_peer_net::reach::detection", "sorcha_peer::reach::detection"),
            ("sorcha_peer_node::address_book::neighbours", "sorcha_peer::neighbours"),
            ("sorcha_peer_node::bans::file", "sorcha_peer::bans"),
            ("sorcha_peer_node::certificates", "sorcha_peer::certificates"),
            ("sorcha_peer_node::certificates::sources::enrolment", "sorcha_peer::enrolment"),
            ("sorcha_peer_node::driver::effects", "sorcha_peer::effects"),
            ("sorcha_peer_node::handle::serving", "sorcha_peer::serving"),
            ("sorcha_peer_node::members::exchange", "sorcha_peer::members::exchange"),
            ("sorcha_peer_node::telemetry::event_log", "sorcha_peer::log"),
            ("sorcha_peer_node::telemetry::traces", "sorcha_peer::traces"),
            ("sorcha_peer_store", "sorcha_peer::store"),
        ] {
            assert_eq!(public_target(module), target);
        }
    }

    #[test]
    fn other_crates_keep_their_paths() {
        for module in ["h2::proto", "sorcha_peer_network"] {
            assert_eq!(public_target(module), module);
        }
    }

    #[test]
    fn every_listed_module_exists() {
        for (module, _) in TARGETS {
            let (name, path) = module.split_once("::").unwrap_or((module, "lib"));
            let folder = name.strip_prefix("sorcha_peer_").unwrap_or(".");
            let path =
                Path::new(env!("CARGO_MANIFEST_DIR")).join(folder).join("src").join(path.replace("::", "/"));
            assert!(
                path.is_dir() || path.with_extension("rs").is_file(),
                "{module} has moved: update TARGETS"
            );
        }
    }
}

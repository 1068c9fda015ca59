//! The log of `sorcha-operator run`, on standard error.

use sorcha_text::parse_log_filter;
use tracing_subscriber::EnvFilter;

use super::Failure;

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(in crate::cli) enum LogFormat {
    /// For people.
    Text,
    /// For programs: one object per line.
    Json,
}

/// Module names that filters may use (`sorcha_operator::apply=debug`), and their actual paths.
const MODULES: [(&str, &str); 10] = [
    ("apply", "sorcha_operator_controller::apply"),
    ("controller", "sorcha_operator_controller::term"),
    ("dashboard", "sorcha_operator_services::dashboard"),
    ("enrolment", "sorcha_operator_services::enrolment"),
    ("health", "sorcha_operator_controller::health"),
    ("lease", "sorcha_operator_controller::lease"),
    ("observe", "sorcha_operator_controller::observe"),
    ("operator", "sorcha_operator_controller::operator"),
    ("pass", "sorcha_operator_controller::reconcile"),
    ("report", "sorcha_operator_controller::report"),
];

/// Fails if the text is no filter of `tracing-subscriber`.
pub(super) fn init(level: &str, format: LogFormat) -> Result<(), Failure> {
    let log = tracing_subscriber::fmt().with_env_filter(filter(level)?).with_writer(std::io::stderr);
    match format {
        LogFormat::Text => log.with_ansi(false).init(),
        LogFormat::Json => log.json().init(),
    }
    Ok(())
}

fn filter(level: &str) -> Result<EnvFilter, Failure> {
    // Helm passes an empty value on.
    let level = if level.is_empty() { "info" } else { level };
    let directives =
        parse_log_filter(level).map_err(|error| Failure::Usage(format!("--log-level: {error}")))?;
    let directives: Vec<String> = directives.split(',').map(with_module_path).collect();
    // The operator logs failed requests itself. A filter can enable the logs of kube's crates.
    EnvFilter::try_new(format!("kube_client=off,kube_runtime=off,{}", directives.join(",")))
        .map_err(|error| Failure::Usage(format!("--log-level {level:?} cannot be read: {error}. Try info.")))
}

/// Replaces a module name with its actual path. `sorcha_operator` alone already matches all crates of the
/// operator, because a filter matches by prefix.
fn with_module_path(directive: &str) -> String {
    let moved = directive.strip_prefix("sorcha_operator::").and_then(|path| {
        MODULES.iter().find_map(|(module, target)| {
            let rest =
                path.strip_prefix(module).filter(|rest| rest.is_empty() || rest.starts_with([':', '=']))?;
            Some(format!("{target}{rest}"))
        })
    });
    moved.unwrap_or_else(|| directive.to_owned())
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;

    #[test]
    fn an_unknown_level_is_refused() {
        for refused in ["verbose", "3", "sorcha_operator=verbose"] {
            let failure = filter(refused).expect_err(refused).to_string();
            assert!(failure.starts_with("--log-level"), "{failure}");
        }
    }

    /// Logs one line from each of several targets, and returns those that pass the filter.
    fn logged(level: &str) -> String {
        struct Lines(Arc<Mutex<Vec<u8>>>);
        impl std::io::Write for Lines {
            fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
                self.0.lock().expect("no thread panics").write(bytes)
            }

            fn flush(&mut self) -> std::io::Result<()> {
                Ok(())
            }
        }
        let lines = Arc::new(Mutex::new(Vec::new()));
        let written = Arc::clone(&lines);
        let log = tracing_subscriber::fmt().with_env_filter(filter(level).expect("a filter"));
        let log = log.with_ansi(false).without_time().with_writer(move || Lines(Arc::clone(&lines))).finish();
        tracing::subscriber::with_default(log, || {
            tracing::debug!(target: "sorcha_operator_controller::apply", "applied");
            tracing::debug!(target: "sorcha_operator_controller::reconcile::execute", "executed");
            tracing::debug!(target: "sorcha_operator_services::enrolment::issuer", "issued");
            tracing::debug!(target: "sorcha_operator::cli", "parsed");
            tracing::info!(target: "kube_client::client", "requested");
        });
        let text = written.lock().expect("no thread panics").clone();
        let text = String::from_utf8(text).expect("text");
        text.lines().filter_map(|line| line.rsplit(' ').next()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_filter_selects_the_operator_and_its_modules_in_whichever_crate_they_are() {
        assert_eq!(logged("info"), "");
        assert_eq!(logged("sorcha_operator=debug"), "applied executed issued parsed");
        assert_eq!(logged("info,sorcha_operator::apply=debug"), "applied");
        assert_eq!(logged("info,sorcha_operator::pass::execute=debug"), "executed");
        assert_eq!(logged("sorcha_operator::enrolment=debug,kube_client=info"), "issued requested");
    }
}

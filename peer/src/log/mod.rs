//! Logs on standard error, as text or JSON.
//!
//! Levels: `error`: the peer cannot do its work. `warn`: a person has to act. `info`: links, peers, start and
//! stop. `debug`: single transactions, and dials with their addresses. `trace`: frames.

mod queue;

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use sorcha_cli::escape;
use sorcha_config::LogFormat;
use tracing::level_filters::LevelFilter;
use tracing::{Event, Metadata, Subscriber};
use tracing_subscriber::filter::{FilterFn, ParseError, Targets};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, MakeWriter};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt as _;

use self::queue::LineQueue;

/// Silences the warnings of `h2`, which other peers can cause at any rate: the end of their links is logged
/// anyway. `lsm_tree` would report each table that it writes.
const DEFAULT_FILTER: &str = "h2=error,lsm_tree=warn";
/// How long the process waits for the last lines before it ends.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

static OUTPUT: OnceLock<Arc<LineQueue>> = OnceLock::new();

/// Starts logging. Returns an error for an invalid filter.
pub(crate) fn init(filter: &str, format: LogFormat) -> Result<(), String> {
    let targets = parse_filter(filter).map_err(|error| {
        format!(
            "log.level: '{filter}' is not a log filter ({error}): write error, warn, info, debug or trace"
        )
    })?;
    let failed = |error: &dyn std::fmt::Display| format!("logging could not be started: {error}");
    let lines = Arc::new(LineQueue::start(std::io::stderr()).map_err(|error| failed(&error))?);
    build_subscriber(targets, format, Arc::clone(&lines)).try_init().map_err(|error| failed(&error))?;
    // It is set only once, because a second start has failed above.
    let _set = OUTPUT.set(lines);
    Ok(())
}

/// Waits up to a second until all lines are written, before the process ends.
pub(crate) fn flush() {
    if let Some(lines) = OUTPUT.get() {
        lines.flush_within(FLUSH_TIMEOUT);
    }
}

fn parse_filter(filter: &str) -> Result<Targets, ParseError> {
    if filter == "off" { filter.parse() } else { format!("{DEFAULT_FILTER},{filter}").parse() }
}

/// The target that log lines show and that `log.level` selects. It is the module's path, except for the
/// store, which the manual calls `sorcha_peer::store`.
fn public_target(module: &str) -> Cow<'_, str> {
    match module.strip_prefix("sorcha_peer_store") {
        Some(rest) => Cow::Owned(format!("sorcha_peer::store{rest}")),
        None => Cow::Borrowed(module),
    }
}

/// A subscriber that both filters by public targets and shows them.
fn build_subscriber(
    targets: Targets,
    format: LogFormat,
    output: impl for<'a> MakeWriter<'a> + Send + Sync + 'static,
) -> Box<dyn Subscriber + Send + Sync> {
    let levels = targets.iter().map(|(_, level)| level).chain(targets.default_level());
    let max_level = levels.max().unwrap_or(LevelFilter::OFF);
    // Evaluated once for each place that logs.
    let is_enabled = move |metadata: &Metadata<'_>| {
        targets.would_enable(&public_target(metadata.target()), metadata.level())
    };
    let registry =
        tracing_subscriber::registry().with(FilterFn::new(is_enabled).with_max_level_hint(max_level));
    let layer = tracing_subscriber::fmt::layer().with_writer(output).with_ansi(false);
    match format {
        LogFormat::Text => {
            Box::new(registry.with(layer.map_event_format(|inner| PublicTargetFormat { inner, format })))
        }
        LogFormat::Json => {
            let layer = layer.json().flatten_event(true);
            Box::new(registry.with(layer.map_event_format(|inner| PublicTargetFormat { inner, format })))
        }
    }
}

/// Replaces the module path in a formatted line with its public target. The target of an event itself is
/// fixed at compile time. Also escapes what a terminal would obey, because messages quote names from outside.
struct PublicTargetFormat<F> {
    inner: F,
    format: LogFormat,
}

impl<S, N, F> FormatEvent<S, N> for PublicTargetFormat<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> std::fmt::Result {
        let mut line = String::new();
        self.inner.format_event(context, Writer::new(&mut line), event)?;
        // A message cannot match first: in text it follows the target, and in JSON its quotes are escaped.
        let in_line = |target: &str| match self.format {
            LogFormat::Text => format!(" {target}: "),
            LogFormat::Json => format!(r#""target":"{target}""#),
        };
        let module = event.metadata().target();
        let line = line.replacen(&in_line(module), &in_line(&public_target(module)), 1);
        writer.write_str(&match self.format {
            LogFormat::Text => escape::lines(&line),
            LogFormat::Json => escape::json(&line),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Seek as _};
    use std::sync::Mutex;

    use serde_json::Value;

    use super::*;

    /// Logs one line from each of several modules, and returns those that pass the filter.
    fn log_samples(filter: &str, format: LogFormat) -> String {
        // `tracing` caches for all threads which of these lines are enabled.
        static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
        let _turn = ONE_AT_A_TIME.lock();
        let mut file = tempfile::tempfile().expect("a temporary file");
        let output = Arc::new(file.try_clone().expect("a second handle"));
        let subscriber = build_subscriber(parse_filter(filter).expect("a filter"), format, output);
        tracing::subscriber::with_default(subscriber, || {
            tracing::debug!(target: "sorcha_peer_store::writer", "committed");
            tracing::debug!(target: "sorcha_peer_net::transport::listener", "accepted");
            tracing::debug!(target: "sorcha_peer_node::driver", "stopping");
            tracing::debug!(target: "sorcha_peer_node::driver::effects", "read");
            tracing::info!(target: "sorcha_peer_node::telemetry::event_log", "linked");
            tracing::warn!(target: "h2::proto", "reset");
            tracing::trace!(target: "quoting", "a\u{200f}b");
            tracing::info!(target: "lsm_tree::tree::ingest", "ingested");
        });
        let mut text = String::new();
        file.rewind().and_then(|()| file.read_to_string(&mut text)).expect("text");
        text
    }

    #[test]
    fn a_filter_selects_the_parts_of_a_peer_in_whichever_crate_they_are() {
        for (filter, expected) in [
            ("off", ""),
            ("info", "linked"),
            ("info,sorcha_peer::store=debug", "committed linked"),
            ("sorcha_peer=debug", "committed accepted stopping read linked"),
            ("sorcha_peer_node::driver=debug", "stopping read"),
            ("sorcha_peer_net::transport::listener=debug,h2=warn", "accepted reset"),
            ("debug,sorcha_peer=warn,sorcha_peer_node::telemetry=info", "linked"),
            ("debug,sorcha_peer::store=off,sorcha_peer_node::telemetry=off", "accepted stopping read"),
        ] {
            let text = log_samples(filter, LogFormat::Text);
            let messages: Vec<&str> = text.lines().filter_map(|line| line.rsplit(' ').next()).collect();
            assert_eq!(messages.join(" "), expected, "{filter}");
        }
    }

    #[test]
    fn a_direction_mark_is_escaped() {
        assert!(log_samples("quoting=trace", LogFormat::Text).ends_with("a\\u{200f}b\n"));
        assert!(log_samples("quoting=trace", LogFormat::Json).contains("a\\u200fb"));
    }

    #[test]
    fn text_and_json_show_the_public_target() {
        let filter = "sorcha_peer::store=debug";
        let text = log_samples(filter, LogFormat::Text);
        assert!(text.ends_with(" DEBUG sorcha_peer::store::writer: committed\n"), "{text}");
        let line: Value = serde_json::from_str(&log_samples(filter, LogFormat::Json)).expect("one object");
        assert_eq!(
            (&line["target"], &line["message"]),
            (&"sorcha_peer::store::writer".into(), &"committed".into())
        );
    }
}

//! Writes events for people, or as a line of JSON or a YAML document each.

mod human;

use std::io::{self, Write};

use super::event::Event;

/// How events are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub enum Format {
    /// For people: tables and sentences.
    #[default]
    Table,
    /// One JSON object per line.
    Json,
    /// One YAML document per event.
    Yaml,
}

pub(super) struct Reporter {
    format: Format,
    human: human::HumanOutput,
}

impl Reporter {
    pub(super) fn new(format: Format) -> Self {
        Self { format, human: human::HumanOutput::new() }
    }

    /// Writes an event. Errors are ignored: the network continues when nothing reads its output.
    pub(super) fn report(&mut self, event: &Event) {
        let _ = match self.format {
            Format::Table => self.human.report(event),
            Format::Json => json(event, &mut io::stdout().lock()).and(repeat_problem(event)),
            Format::Yaml => yaml(event, &mut io::stdout().lock()).and(repeat_problem(event)),
        };
    }
}

/// Repeats problems on stderr as text, for the formats whose stdout is machine-readable.
fn repeat_problem(event: &Event) -> io::Result<()> {
    match event {
        Event::ManifestRejected { .. }
        | Event::CrashLoop { .. }
        | Event::NotLinked { .. }
        | Event::Warning { .. } => human::print(event),
        _ => Ok(()),
    }
}

fn json(event: &Event, out: &mut impl Write) -> io::Result<()> {
    let line = serde_json::to_string(event).map_err(io::Error::other)?;
    writeln!(out, "{line}")?;
    out.flush()
}

fn yaml(event: &Event, out: &mut impl Write) -> io::Result<()> {
    let text = serde_saphyr::to_string(event).map_err(io::Error::other)?;
    write!(out, "---\n{}\n", text.trim_end())?;
    out.flush()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn progress() -> Event {
        Event::Exited {
            peer: "quickstart-peers-2".into(),
            how: "was killed by signal 9".into(),
            restart_in_ms: 84,
        }
    }

    #[test]
    fn an_event_is_one_line_of_json() {
        let mut out = Vec::new();
        json(&progress(), &mut out).expect("written");
        assert_eq!(
            String::from_utf8(out).expect("text"),
            "{\"event\":\"exited\",\"peer\":\"quickstart-peers-2\",\"how\":\"was killed by signal 9\",\"restartInMs\":84}\n"
        );
    }

    #[test]
    fn an_event_is_one_document_of_yaml() {
        let mut out = Vec::new();
        yaml(&progress(), &mut out).expect("written");
        assert_eq!(
            String::from_utf8(out).expect("text"),
            "---\nevent: exited\npeer: quickstart-peers-2\nhow: was killed by signal 9\nrestartInMs: 84\n"
        );
    }
}

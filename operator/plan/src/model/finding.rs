//! A finding is something that the operator tells the user, such as why a rollout has stopped. It keeps the
//! cause, the facts and the next step apart. Code decides by the cause, and only this file joins the parts:
//! into a condition's message, or into a problem.

use sorcha_problems::wording::sentence;
use sorcha_problems::{Command, Problem, Severity};

use crate::model::reason::Reason;

/// A cause with its facts, and what to do about it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub kind: FindingKind,
    pub reason: Reason,
    /// The peer or trust domain that the finding is about; of several, the first.
    pub subject: Option<String>,
    /// The peer whose own finding, if it has one, explains this finding.
    pub(crate) caused_by: Option<String>,
    facts: String,
    /// A finding without a next step never becomes a problem.
    step: Option<NextStep>,
    /// A way out that gives up data or links. Conditions show it, and the next step of a problem never does.
    last_resort: Option<String>,
}

/// The condition that a finding belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FindingKind {
    /// `Progressing`: something is under way.
    Progressing,
    /// `Degraded`: a person has to act.
    Degraded,
    /// `CertificatesReady` is false.
    CertificatesReady,
    /// `Warnings`: the network works, but not as its manifest suggests.
    Warning,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NextStep {
    words: String,
    command: Option<Command>,
}

impl NextStep {
    /// `words` lead up to the command, and end without punctuation.
    pub(crate) fn run(words: impl Into<String>, command: Command) -> Self {
        Self { words: words.into(), command: Some(command) }
    }
}

impl<T: Into<String>> From<T> for NextStep {
    fn from(sentences: T) -> Self {
        Self { words: sentences.into(), command: None }
    }
}

impl Finding {
    pub(crate) fn new(kind: FindingKind, reason: Reason, facts: impl AsRef<str>) -> Self {
        let facts = sentence(facts.as_ref());
        Self { kind, reason, subject: None, caused_by: None, facts, step: None, last_resort: None }
    }

    pub(crate) fn progressing(reason: Reason, facts: impl AsRef<str>) -> Self {
        Self::new(FindingKind::Progressing, reason, facts)
    }

    pub(crate) fn degraded(reason: Reason, facts: impl AsRef<str>, step: impl Into<NextStep>) -> Self {
        Self::new(FindingKind::Degraded, reason, facts).with_step(step)
    }

    pub(crate) fn of_certificates(reason: Reason, facts: impl AsRef<str>, step: impl Into<NextStep>) -> Self {
        Self::new(FindingKind::CertificatesReady, reason, facts).with_step(step)
    }

    pub(crate) fn with_step(self, step: impl Into<NextStep>) -> Self {
        Self { step: Some(step.into()), ..self }
    }

    pub(crate) fn with_subject(self, subject: &str) -> Self {
        Self { subject: Some(subject.to_owned()), ..self }
    }

    pub(crate) fn with_cause_at(self, peer: &str) -> Self {
        Self { caused_by: Some(peer.to_owned()), ..self }
    }

    pub(crate) fn with_last_resort(self, sentences: impl Into<String>) -> Self {
        Self { last_resort: Some(sentences.into()), ..self }
    }

    /// The message of a condition.
    pub fn message(&self) -> String {
        let step = self.step.as_ref().map(|NextStep { words, command }| match command {
            Some(command) => format!("{words}: `{command}`."),
            None => words.clone(),
        });
        let parts = [Some(self.facts.as_str()), step.as_deref(), self.last_resort.as_deref()];
        parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
    }

    /// The problem; `None` if no person has anything to do. Without a subject, the reason is the subject.
    pub fn to_problem(&self) -> Option<Problem> {
        let NextStep { words, command } = self.step.clone()?;
        let subject = self.subject.as_deref().unwrap_or(self.reason.as_str());
        let mut problem = Problem::new(self.reason.code(), subject, &self.facts);
        if self.reason.is_warning() {
            problem = problem.with_severity(Severity::Warning);
        }
        Some(match command {
            Some(command) => problem.with_command(format!("{words}:"), command),
            None => problem.with_step(words),
        })
    }
}

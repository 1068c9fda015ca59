//! Turns an error of a library, with its causes, into a line for people.

use std::error::Error;

/// Labels with which tonic, hyper, h2 and kube wrap an error. They name a layer of the library, and not what
/// has happened.
const LAYER_LABELS: [&str; 12] = [
    "transport error",
    "connection error",
    "http2 error",
    "h2 protocol error",
    "tcp connect error",
    "client error (Connect)",
    "client error (SendRequest)",
    "error reading a body from connection",
    "operation was canceled",
    "ServiceError",
    "HyperError",
    "ApiError",
];
/// How h2 and rustls say that the other side has gone.
const CLOSED_PHRASES: [&str; 3] =
    ["broken pipe", "without sending TLS close_notify", "not a result of an error"];
const CLOSED: &str = "the connection was closed";

/// An error and its causes on one line, each after a colon. Leaves out repetitions and the libraries' own
/// labels.
pub fn error_chain(error: &dyn Error) -> String {
    let causes = std::iter::successors(error.source(), |&cause| cause.source());
    let mut line = String::new();
    for text in std::iter::once(error.to_string()).chain(causes.map(ToString::to_string)) {
        let text = simplify(&text);
        if line.is_empty() {
            line = text;
        } else if !line.contains(&text) {
            line = format!("{line}: {text}");
        }
    }
    if line.is_empty() { CLOSED.to_owned() } else { line }
}

fn simplify(text: &str) -> String {
    // kube repeats an answer of the API server in Rust's debug format.
    let text = text.split_once(" (Status {").map_or(text, |(message, _)| message);
    let mut parts = Vec::new();
    for part in text.split(": ").filter(|part| !LAYER_LABELS.contains(part)) {
        if CLOSED_PHRASES.iter().any(|phrase| part.contains(phrase)) {
            parts.push(CLOSED);
            break;
        }
        parts.push(part);
    }
    parts.join(": ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("{text}")]
    struct Layer {
        text: &'static str,
        source: Option<Box<Layer>>,
    }

    fn chain(texts: &[&'static str]) -> String {
        let error = texts.iter().rev().fold(None, |source, &text| Some(Box::new(Layer { text, source })));
        error_chain(&error.unwrap())
    }

    #[test]
    fn a_chain_names_the_cause_once_and_no_layers() {
        assert_eq!(chain(&["transport error", "transport error"]), CLOSED);
        assert_eq!(chain(&["transport error", "connection error", "connection reset"]), "connection reset");
        assert_eq!(
            chain(&["ServiceError: client error (Connect)", "tcp connect error", "refused"]),
            "refused"
        );
        assert_eq!(chain(&["cannot read a: denied", "denied"]), "cannot read a: denied");
        assert_eq!(
            chain(&["cannot list", "ApiError: gone (Status { code: 410 })", "gone"]),
            "cannot list: gone"
        );
        assert_eq!(
            chain(&["peer closed connection without sending TLS close_notify: see the manual"]),
            CLOSED
        );
    }
}

//! One parser for each kind of value in manifest, peer configuration, command line, environment and API.
//!
//! Every parser ignores white space around the value, and accepts characters that a web page or a word
//! processor has changed ([`letters`]). Its error names the value and an accepted form. The parsers read what
//! the functions `format_*` write, in all released versions.
//!
//! Only [`mod@file`] reads files and standard input.

pub mod address;
pub mod api_address;
pub mod boolean;
pub mod doubts;
pub mod duration;
pub mod environment;
mod error_chain;
pub mod file;
pub mod fingerprint;
pub mod ip_network;
pub mod letters;
pub mod log_filter;
mod peer_name;
pub mod size;
pub mod suggest;
pub mod time;
pub mod token;
pub mod yaml;

/// The PEM label of a partner's root in `ca.crt` whose peers share only private registers. The restriction
/// travels with the root, and a program that does not know the label does not trust the root at all.
pub const RESTRICTED_ROOT_LABEL: &str = "RESTRICTED CERTIFICATE";

pub use address::{HostPort, looks_like_address, parse_host_port, parse_listen_address};
pub use boolean::parse_boolean;
pub use doubts::{
    banned_name_refusal, bare_number_refusal, held_labels_refusal, is_doubtful_shortening, origin_refusal,
    permitted_register_warning, private_name_warning, retention_refusal, revoked_name_refusal,
};
pub use duration::{format_duration, parse_duration};
pub use error_chain::error_chain;
pub use file::{TextError, decode_text, read_text_file, read_text_input};
pub use fingerprint::parse_fingerprint;
pub use ip_network::{IpNetwork, parse_network};
pub use letters::plain_letters;
pub use log_filter::parse_log_filter;
pub use peer_name::peer_name;
pub use size::{format_size, parse_size};
pub use suggest::nearest;
pub use time::{format_time, parse_time, parse_zoned_time};
pub use token::clean_token;
pub use yaml::{YamlError, YamlKey, YamlNode, YamlValue, read_yaml};

/// Characters of a value that are shown in a message.
const SHOWN_CHARACTERS_MAX: usize = 80;

/// An invalid value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{value}' is not {wanted}: {advice}")]
pub struct ValueError {
    value: String,
    wanted: &'static str,
    advice: String,
}

impl ValueError {
    fn new(value: &str, wanted: &'static str, advice: impl Into<String>) -> Self {
        Self { value: excerpt(value), wanted, advice: advice.into() }
    }

    /// The fault and an accepted form, for messages that already contain the value.
    pub fn advice(&self) -> &str {
        &self.advice
    }
}

impl From<ValueError> for String {
    fn from(error: ValueError) -> Self {
        error.to_string()
    }
}

/// Shortens a value for a message, and replaces control characters, which terminals would interpret.
pub fn excerpt(value: &str) -> String {
    let mut shown: String = value
        .chars()
        .take(SHOWN_CHARACTERS_MAX)
        .map(|letter| if letter.is_control() { char::REPLACEMENT_CHARACTER } else { letter })
        .collect();
    if value.chars().nth(SHOWN_CHARACTERS_MAX).is_some() {
        shown.push_str("...");
    }
    shown
}

//! Maps a Sorcha register to the registers of the peer network that carry its messages. The name of such a
//! register is a *label*, and the labels for one Sorcha register form its *channel*.
//!
//! A publicly shared Sorcha register uses open registers, which any peer can read. A privately shared one
//! uses private registers, which only their members receive.

pub(crate) use sorcha_text::peer_name;

use crate::installation::docket::sha256;

/// The open label of the notes about all public registers.
pub(crate) const OPEN_NOTES: &str = "sorcha/notes";
/// The open label of all heartbeats.
pub(crate) const HEARTBEATS: &str = "sorcha/heartbeats";

/// A kind of message about one Sorcha register.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Topic {
    /// From the home: dockets.
    Dockets,
    /// From the home: outcomes of submissions, and recalls.
    Outcomes,
    /// From a replica: a transaction for the home's validator, as Sorcha submits it.
    Submissions,
    /// From a replica: requests for dockets, and dockets that the home has recalled.
    Requests,
    /// From both: notes.
    Notes,
}

/// The labels of one Sorcha register.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Channel {
    pub(crate) register: String,
    /// SPIFFE URI of the home's peer, which owns the private registers. `None`: the labels are open.
    pub(crate) private_home: Option<String>,
}

impl Channel {
    pub(crate) fn open(register: &str) -> Self {
        Self { register: register.to_owned(), private_home: None }
    }

    pub(crate) fn private(register: &str, home: &str) -> Self {
        Self { register: register.to_owned(), private_home: Some(home.to_owned()) }
    }

    pub(crate) fn is_private(&self) -> bool {
        self.private_home.is_some()
    }

    /// Topics with the same writers share a private register.
    pub(crate) fn label(&self, topic: Topic) -> String {
        let Some(home) = &self.private_home else {
            let topic = match topic {
                Topic::Dockets => "dockets",
                Topic::Outcomes => "outcomes",
                Topic::Submissions => "submissions",
                Topic::Requests => "requests",
                Topic::Notes => return OPEN_NOTES.to_owned(),
            };
            return format!("sorcha/{}/{topic}", self.register);
        };
        let topic = match topic {
            Topic::Dockets | Topic::Outcomes => "dockets",
            Topic::Submissions => "submissions",
            Topic::Requests | Topic::Notes => "notes",
        };
        let trust_domain = home.split('/').nth(2).unwrap_or_default();
        format!("{trust_domain}/sorcha.{}.{topic}", self.stem())
    }

    /// The different labels of these topics.
    pub(crate) fn labels(&self, topics: &[Topic]) -> Vec<String> {
        let mut labels: Vec<String> = topics.iter().map(|topic| self.label(*topic)).collect();
        labels.dedup();
        labels
    }

    /// The name under which the peer stores how far a task of the bridge has read.
    pub(crate) fn cursor(&self, task: &str) -> String {
        format!("bridge.{}.{task}", self.stem())
    }

    /// The home is part of a private name, so that a replica can become the home later.
    fn stem(&self) -> String {
        match &self.private_home {
            Some(home) => format!("{}.{}", self.register, &sha256(home)[..8]),
            None => self.register.clone(),
        }
    }
}

/// The id of a Sorcha register in the name of a private register.
pub(super) fn register_in(private_name: &str) -> Option<&str> {
    private_name.split_once("/sorcha.")?.1.split('.').next().filter(|id| is_register_id(id))
}

pub(crate) fn is_register_id(text: &str) -> bool {
    text.len() == 32 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// The SPIFFE URI of a peer. A bare name is one of the same network as `own_uri`.
pub(crate) fn peer_uri(name_or_uri: &str, own_uri: &str) -> String {
    match own_uri.rsplit_once('/') {
        Some((network, _)) if !name_or_uri.starts_with("spiffe://") => {
            format!("{network}/{}", name_or_uri.to_ascii_lowercase())
        }
        _ => name_or_uri.to_owned(),
    }
}

/// The names of these peers for a reader at `own_uri`, separated by commas.
pub(crate) fn join_peer_names<'a>(uris: impl IntoIterator<Item = &'a String>, own_uri: &str) -> String {
    uris.into_iter().map(|uri| peer_name(uri, own_uri)).collect::<Vec<_>>().join(", ")
}

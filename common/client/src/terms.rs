//! The texts and headers (terms) by which `search` and `export` select transactions.

use std::path::Path;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use sorcha_cli::Failure;
use sorcha_content::header_matcher::has_header;
use sorcha_content::text_matcher::TextMatcher;
use sorcha_proto::v1::{SearchRequest, Transaction};
use tonic::Code;

use crate::client::Client;
use crate::patterns::refuse_stray_words;

/// The texts and `--header`.
#[derive(Debug, Clone, Args)]
#[command(about = None, long_about = None)]
pub struct TermArgs {
    /// Texts that must all occur in the body or in the value of a header, in any letter case
    #[arg(value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    pub texts: Vec<String>,
    /// Select only transactions that have this header, with exactly this value if one is given. Can be
    /// repeated
    #[arg(long = "header", value_name = "NAME[:VALUE]")]
    pub headers: Vec<String>,
}

impl TermArgs {
    /// Whether no term is given, so that every transaction matches.
    pub(crate) fn is_empty(&self) -> bool {
        self.texts.is_empty() && self.headers.is_empty()
    }

    /// Fails if a shell has replaced a pattern by the names of several files, of which all but the first
    /// would count as texts.
    pub(crate) fn refuse_expanded_pattern(&self, patterns: &[String]) -> Result<(), Failure> {
        let is_file = |word: &String| Path::new(word).exists();
        if !patterns.iter().any(is_file) {
            return Ok(());
        }
        let files: Vec<String> = self.texts.iter().filter(|text| is_file(text)).cloned().collect();
        refuse_stray_words(&files)
    }

    /// Fails if the peer would refuse a search for these terms.
    pub(crate) async fn check_at_peer(&self, client: &Client) -> Result<(), Failure> {
        if self.is_empty() {
            return Ok(());
        }
        // This step begins behind the last transaction, so it scans nothing.
        let request = SearchRequest {
            texts: self.texts.clone(),
            headers: self.headers.clone(),
            oldest_first: true,
            start: u64::MAX,
            ..SearchRequest::default()
        };
        let mut node = client.node();
        match tokio::time::timeout(client.timeout(), node.search_transactions(request)).await {
            Ok(Err(status)) if status.code() == Code::InvalidArgument => Err(client.failure(&status)),
            _ => Ok(()),
        }
    }
}

/// Selects the same transactions as a peer's search for the terms.
#[derive(Debug)]
pub(crate) struct TermFilter {
    headers: Vec<String>,
    texts: TextMatcher,
    has_terms: bool,
}

impl TermFilter {
    pub(crate) fn new(terms: &TermArgs) -> Self {
        Self {
            headers: terms.headers.clone(),
            texts: TextMatcher::new(&terms.texts),
            has_terms: !terms.is_empty(),
        }
    }

    /// The transaction must have its whole body, unless it is erased. No term matches an erased one.
    pub(crate) fn matches(&mut self, transaction: &Transaction) -> bool {
        if transaction.erased {
            return !self.has_terms;
        }
        let pairs = || transaction.headers.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        self.headers.iter().all(|wanted| has_header(pairs(), wanted))
            && self.texts.finds_all(pairs().map(|(_, value)| value), &transaction.body)
    }
}

//! Searches stored transactions by text, header and time of publication, for REST and gRPC.
//!
//! A search is a scan of the log in *steps*. Each request runs one short step, and returns the position at
//! which the next one starts. The peer keeps nothing between steps. A caller therefore cancels a search by
//! not asking again, and each step checks the caller's rights anew.

use std::sync::Arc;
use std::time::{Duration, Instant};

use sorcha_content::header_matcher::{has_header, split_header};
use sorcha_content::text_matcher::{BODY_PART_BYTES, TextMatcher};
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::headers::Headers;
use sorcha_peer_cursors::RegisterRule as _;
use sorcha_peer_node::registers::summarize_names;
use sorcha_peer_store::{Direction, Run, ScannedTransaction, Store};
use sorcha_proto::{EARLY_ARRIVAL_MS, v1};
use sorcha_text::excerpt;

use crate::context::RequestContext;
use crate::error::ApiError;
use crate::registers::label_warnings;
use crate::store_reads::{is_erased, position_before_time, read_store};
use crate::transactions::register_filter::{FILTER_MAX, RegisterFilter};
use crate::view;

/// Texts in one search, and also headers (guess: more than a person types).
pub(crate) const TERMS_MAX: usize = 16;
/// Characters of one text or header.
pub(crate) const TERM_CHARS_MAX: usize = Headers::BYTES_MAX;
/// Matches in one response. With the largest headers they stay below the 4 MiB that gRPC clients accept.
pub(crate) const MATCHES_MAX: u32 = 1_000;
/// Default number of matches in one response.
pub(crate) const MATCHES_DEFAULT: u32 = 100;
/// A step ends after this time (guess: long against a round trip, and short for a person who watches).
const STEP_TIME: Duration = Duration::from_millis(200);
/// Transactions that are read at a time. Their records take a few MiB at most.
const BATCH_MAX: usize = 512;
/// Bytes of an excerpt, and how many of them lie before the text that was found.
const EXCERPT_BYTES: usize = 160;
const EXCERPT_LEAD_BYTES: u64 = 32;

/// Runs one step of a search.
pub(crate) async fn search(
    context: &RequestContext,
    request: v1::SearchRequest,
) -> Result<v1::SearchResponse, ApiError> {
    check_request(&request)?;
    let registers = RegisterFilter::new(
        &context.node,
        &context.access,
        request.registers.clone(),
        &request.register_patterns,
    )?;
    registers.check_any_right()?;
    let _queued = context.searches.take(context.access.share_owner())?;
    let running = Arc::clone(&context.search_turn).lock_owned().await;
    let store = context.node.store();
    let context = context.clone();
    read_store(store, move |store| {
        let mut response = Step::new(store, &request, &registers).run()?;
        if request.start == 0 {
            response.warnings = list_warnings(&context, &request, &registers);
        }
        // This thread holds the lock, because it continues when its caller disconnects.
        drop(running);
        Ok(response)
    })
    .await
}

fn check_request(request: &v1::SearchRequest) -> Result<(), ApiError> {
    for (field, given, max) in [
        ("text", &request.texts, TERMS_MAX),
        ("header", &request.headers, TERMS_MAX),
        ("register", &request.registers, FILTER_MAX),
        ("registerPattern", &request.register_patterns, FILTER_MAX),
    ] {
        if given.len() > max {
            let message = format!("{field} is given {} times: a search takes at most {max}", given.len());
            return Err(ApiError::invalid(field, message));
        }
        if let Some(long) = given.iter().find(|term| term.chars().count() > TERM_CHARS_MAX) {
            let message =
                format!("{field} '{}' is too long: use at most {TERM_CHARS_MAX} characters", excerpt(long));
            return Err(ApiError::invalid(field, message));
        }
    }
    if request.texts.iter().any(String::is_empty) {
        return Err(ApiError::invalid("text", "a text to search for is empty: leave it out"));
    }
    for header in &request.headers {
        let (name, _) = split_header(header);
        if Headers::new([(name, "")]).is_err() {
            let message =
                format!("'{}' is not the name of a header: write NAME or NAME:VALUE", excerpt(name));
            return Err(ApiError::invalid("header", message));
        }
    }
    if request.until_unix_ms.is_some_and(|until| until <= request.from_unix_ms) {
        let message = "the range of time is empty: `until` must be later than `from`";
        return Err(ApiError::invalid("until", message));
    }
    if request.limit > MATCHES_MAX {
        let message = format!("limit {} is too high: use at most {MATCHES_MAX}", request.limit);
        return Err(ApiError::invalid("limit", message));
    }
    Ok(())
}

/// Names the registers that may be mistyped, or that other peers hold instead of this one.
fn list_warnings(
    context: &RequestContext,
    request: &v1::SearchRequest,
    registers: &RegisterFilter,
) -> Vec<String> {
    let of_names = request.registers.iter().filter_map(|name| label_warnings::for_reader(context, name));
    let of_patterns =
        request.register_patterns.iter().filter_map(|pattern| label_warnings::for_pattern(context, pattern));
    let not_held = registers
        .find_not_held()
        .map(|name| format!("this peer does not hold register '{}': search at another peer", excerpt(name)));
    let is_by_name = !request.registers.is_empty() && request.register_patterns.is_empty();
    let partial = (!is_by_name && context.node.registers().is_partial()).then(|| describe_hold(context));
    of_names.chain(of_patterns).chain(not_held).chain(partial).collect()
}

/// Says that a peer with `registers.hold` lacks the other open registers.
fn describe_hold(context: &RequestContext) -> String {
    let hold = &context.node.registers().settings().configured.hold;
    let names = summarize_names(hold.iter().map(String::as_str)).filter(|_| context.access.is_full());
    let names = names.map_or_default(|names| format!(" ({names})"));
    format!("this peer holds only some open registers{names}: search for the others at another peer")
}

/// One step of a search. Its methods block the thread.
struct Step<'a> {
    store: &'a Store,
    request: &'a v1::SearchRequest,
    registers: &'a RegisterFilter,
    matcher: TextMatcher,
    /// For each text, where it occurs in a header of the current transaction.
    in_headers: Vec<Option<u64>>,
    /// For each text, where it occurs in the body.
    in_body: Vec<Option<u64>>,
}

impl<'a> Step<'a> {
    fn new(store: &'a Store, request: &'a v1::SearchRequest, registers: &'a RegisterFilter) -> Self {
        let none = vec![None; request.texts.len()];
        let matcher = TextMatcher::new(&request.texts);
        Self { store, request, registers, matcher, in_headers: none.clone(), in_body: none }
    }

    fn run(mut self) -> Result<v1::SearchResponse, StoreFault> {
        let deadline = Instant::now() + STEP_TIME;
        let limit = if self.request.limit == 0 { MATCHES_DEFAULT } else { self.request.limit };
        let direction = if self.request.oldest_first { Direction::Ascending } else { Direction::Descending };
        let filter = self.registers.for_store();
        let mut response = v1::SearchResponse::default();
        let Some(whole) = self.find_positions()? else { return Ok(response) };
        response.total = self.store.count_in(whole)?;
        let start = self.request.start;
        let mut rest = if start == 0 { Some(whole) } else { continue_at(whole, start, direction) };
        let mut has_advanced = false;
        while let Some(run) = rest {
            let batch = self.store.scan(run, direction, &filter, BATCH_MAX)?;
            for scanned in &batch {
                // Checked before a transaction and not after it, so that a full last page has no `next`.
                if response.matches.len() == limit as usize || (has_advanced && Instant::now() >= deadline) {
                    response.next = scanned.position();
                    let left = continue_at(run, response.next, direction);
                    response.remaining = left.map_or(Ok(0), |left| self.store.count_in(left))?;
                    return Ok(response);
                }
                has_advanced = true;
                if self.is_selected(scanned) {
                    response.searched += 1;
                    response.matches.extend(self.examine(scanned)?);
                }
            }
            rest = batch.last().and_then(|last| match direction {
                Direction::Ascending => continue_at(run, last.position() + 1, direction),
                Direction::Descending => continue_at(run, last.position() - 1, direction),
            });
        }
        Ok(response)
    }

    /// The positions that may have been published in the request's range of time, if there are any. They
    /// reach to the end of the log, because a transaction can arrive any time after its publication.
    fn find_positions(&self) -> Result<Option<Run>, StoreFault> {
        let head = *self.store.head().borrow();
        let earliest = self.request.from_unix_ms.saturating_sub(EARLY_ARRIVAL_MS);
        let first = if earliest == 0 { 1 } else { position_before_time(self.store, earliest, head)? + 1 };
        Ok((first <= head).then_some((first, head)))
    }

    /// Whether the caller has asked for the transaction's register and time, and may read it. Nothing else of
    /// a transaction is looked at before this is known.
    fn is_selected(&self, scanned: &ScannedTransaction) -> bool {
        let header = &scanned.header;
        let period = self.request.from_unix_ms..self.request.until_unix_ms.unwrap_or(u64::MAX);
        self.registers.matches(&header.register, header.private.is_some(), scanned.received())
            && period.contains(&header.published.as_unix_ms())
    }

    /// Describes the transaction if it matches.
    fn examine(&mut self, scanned: &ScannedTransaction) -> Result<Option<v1::SearchMatch>, StoreFault> {
        let headers = &scanned.header.headers;
        if !self.request.headers.iter().all(|wanted| has_header(headers.pairs(), wanted)) {
            return Ok(None);
        }
        self.find_texts(scanned)?;
        if !self.has_all_texts() {
            return Ok(None);
        }
        let found_at = self.in_body.iter().flatten().next_back().copied().unwrap_or(0);
        // Near the end of a body, the excerpt has more of what precedes the text.
        let start_max = scanned.header.body_bytes.saturating_sub(EXCERPT_BYTES as u64);
        let start = found_at.saturating_sub(EXCERPT_LEAD_BYTES).min(start_max);
        let part = self.store.scanned_body_part(scanned, start, EXCERPT_BYTES)?.unwrap_or_default();
        // The transaction may have been removed or erased since the scan has read it.
        let Some(stored) = self.store.transaction(&scanned.id())? else { return Ok(None) };
        let transaction = view::transaction(&stored);
        if is_erased(self.store, &stored) {
            let transaction = Some(v1::Transaction { erased: true, ..transaction });
            let is_match = self.in_headers.iter().all(Option::is_some);
            return Ok(is_match.then(|| v1::SearchMatch { transaction, ..v1::SearchMatch::default() }));
        }
        Ok(Some(describe_match(transaction, &part, start)))
    }

    fn find_texts(&mut self, scanned: &ScannedTransaction) -> Result<(), StoreFault> {
        if self.request.texts.is_empty() {
            return Ok(());
        }
        self.in_headers.fill(None);
        self.in_body.fill(None);
        for (_, value) in scanned.header.headers.pairs() {
            self.matcher.find_missing(value.as_bytes(), 0, &mut self.in_headers);
        }
        let length = BODY_PART_BYTES + self.matcher.overlap_bytes();
        for start in (0..scanned.header.body_bytes).step_by(BODY_PART_BYTES) {
            let Some(part) = self.store.scanned_body_part(scanned, start, length)? else { break };
            self.matcher.find_missing(&part, start, &mut self.in_body);
            if self.has_all_texts() {
                break;
            }
        }
        Ok(())
    }

    fn has_all_texts(&self) -> bool {
        self.in_headers.iter().zip(&self.in_body).all(|(header, body)| header.is_some() || body.is_some())
    }
}

/// What is left of a run for a scan that has reached `position`, including that position.
fn continue_at((first, last): Run, position: u64, direction: Direction) -> Option<Run> {
    let (first, last) = match direction {
        Direction::Ascending => (first.max(position), last),
        Direction::Descending => (first, last.min(position)),
    };
    (first <= last).then_some((first, last))
}

/// `part` lies at `start` in the body. Characters that its ends have cut are left out of the excerpt.
fn describe_match(transaction: v1::Transaction, part: &[u8], start: u64) -> v1::SearchMatch {
    let is_continuation = |byte: &&u8| **byte & 0xc0 == 0x80;
    let more = start + (part.len() as u64) < transaction.body_bytes;
    let cut_before = if start > 0 { part.iter().take(3).take_while(is_continuation).count() } else { 0 };
    let part = &part[cut_before..];
    let cut_after = part.utf8_chunks().last().filter(|_| more).map_or(0, |chunk| chunk.invalid().len());
    v1::SearchMatch {
        transaction: Some(transaction),
        excerpt: String::from_utf8_lossy(&part[..part.len() - cut_after]).into_owned(),
        excerpt_offset: start + cut_before as u64,
        more,
    }
}

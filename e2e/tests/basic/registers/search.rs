//! Searches a peer's files, memory and answers for the traces of one register.

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::FileExt as _;

use anyhow::Context as _;
use sorcha_e2e::client::SOON;
use sorcha_e2e::files::files_below;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::plain;
use sorcha_e2e::process::Process;
use sorcha_e2e::random::noise;

/// Bytes of an id that are searched for: few enough to find a shortened id, too many to occur by chance.
const ID_BYTES: usize = 8;
const PAGE_BYTES: usize = 4096;
/// Occurs in every kilobyte of a [`secret_body`].
const MARK: &[u8] = b"price-agreed-in-confidence";

/// A body that the search recognises by any of its chunks.
pub(crate) fn secret_body(seed: usize, bytes: usize) -> Vec<u8> {
    let mut body = noise(seed, bytes);
    for block in body.chunks_mut(1000).filter(|block| block.len() >= MARK.len()) {
        block[..MARK.len()].copy_from_slice(MARK);
    }
    body
}

/// What a search can find of a register.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Trace {
    Name,
    Body,
    RegisterId,
    TransactionId,
}

impl Trace {
    pub(crate) const ALL: [Self; 4] = [Self::Name, Self::Body, Self::RegisterId, Self::TransactionId];
}

/// The byte strings by which a register shows.
pub(crate) struct Search {
    patterns: Vec<(Trace, Vec<u8>)>,
    /// By the value of two bytes: whether a pattern begins with them.
    is_start: Vec<bool>,
}

impl Search {
    /// For a register whose bodies are made by [`secret_body`]. Ids are given in hex, and searched for raw
    /// too.
    pub(crate) fn new(full_name: &str, register_id: &str, transactions: &[String]) -> anyhow::Result<Self> {
        let (_, name) = full_name.split_once('/').context("a full name has a trust domain")?;
        let mut patterns = vec![(Trace::Name, name.as_bytes().to_vec()), (Trace::Body, MARK.to_vec())];
        let ids = transactions.iter().map(|id| (Trace::TransactionId, id.as_str()));
        for (trace, id) in ids.chain([(Trace::RegisterId, register_id)]) {
            let digits = &id[..2 * ID_BYTES];
            patterns.extend([(trace, hex::decode(digits)?), (trace, digits.as_bytes().to_vec())]);
        }
        let mut is_start = vec![false; 1 << 16];
        for (_, pattern) in &patterns {
            is_start[first_two(pattern)] = true;
        }
        Ok(Self { patterns, is_start })
    }

    /// The traces in these bytes, in the order of [`Trace::ALL`].
    pub(crate) fn find_in(&self, bytes: &[u8]) -> Vec<Trace> {
        let mut found = BTreeSet::new();
        for (at, pair) in bytes.windows(2).enumerate() {
            if self.is_start[first_two(pair)] {
                let matching = self.patterns.iter().filter(|(_, pattern)| bytes[at..].starts_with(pattern));
                found.extend(matching.map(|(trace, _)| *trace));
            }
        }
        found.into_iter().collect()
    }
}

fn first_two(bytes: &[u8]) -> usize {
    usize::from(bytes[0]) * 256 + usize::from(bytes[1])
}

/// Appends the pages that are not all zeros, which would only slow the search down.
fn append_used_pages(all: &mut Vec<u8>, bytes: &[u8]) {
    for page in bytes.chunks(PAGE_BYTES).filter(|page| **page != [0; PAGE_BYTES]) {
        all.extend_from_slice(page);
    }
}

/// The contents of a peer's state directory, and its log.
pub(crate) fn disk_of(peer: &Solo) -> anyhow::Result<Vec<u8>> {
    let mut all = peer.log().into_bytes();
    for (path, _) in files_below(&peer.state())? {
        append_used_pages(&mut all, &std::fs::read(path).unwrap_or_default());
    }
    Ok(all)
}

/// The writable memory of a peer that this test has started: heap, stacks and buffers, with what was freed
/// and not yet overwritten.
pub(crate) fn memory_of(peer: &Process) -> anyhow::Result<Vec<u8>> {
    let process = format!("/proc/{}", peer.pid());
    let memory = File::open(format!("{process}/mem")).context("a test may read the memory of its child")?;
    let mut all = Vec::new();
    let mut part = vec![0; 64 * PAGE_BYTES];
    for line in std::fs::read_to_string(format!("{process}/maps"))?.lines() {
        let Some((range, _)) = line.split_once(' ').filter(|(_, rest)| rest.starts_with("rw")) else {
            continue;
        };
        let (from, to) = range.split_once('-').context("a mapping has a range")?;
        let from = u64::from_str_radix(from, 16)?;
        let to = u64::from_str_radix(to, 16)?;
        for at in (from..to).step_by(part.len()) {
            let wanted = part.len().min((to - at) as usize);
            // The peer may have unmapped it.
            let read = memory.read_at(&mut part[..wanted], at).unwrap_or(0);
            append_used_pages(&mut all, &part[..read]);
        }
    }
    Ok(all)
}

/// What a peer answers to the requests that name nothing, its metrics, and the bodies of all its
/// transactions.
pub(crate) fn answers_of(peer: &Solo) -> anyhow::Result<Vec<u8>> {
    let paths = [
        "status",
        "peers",
        "members",
        "registers",
        "transactions",
        "outbox",
        "quarantine",
        "bans",
        "cursors",
        "events?recent=100000&follow=false",
    ];
    let requests = paths.map(|path| (peer.api(), format!("/v1/{path}")));
    let mut all = peer.cli(&["tail", "--no-follow", "--raw"])?.ok()?.out;
    for (address, path) in requests.into_iter().chain([(peer.admin(), "/metrics".to_owned())]) {
        let answer = plain::request(&address, "GET", &path, None, &[], SOON)?;
        anyhow::ensure!(answer.code == 200, "{path}: {answer:?}");
        all.extend(answer.body.into_bytes());
    }
    Ok(all)
}

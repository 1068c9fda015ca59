//! Stores the bytes of a segment's table, either in memory or in a file of 4 KiB pages. Each page begins with
//! its checksum. Callers see only the *content*, which is the pages without their checksums.
//!
//! The content begins with the table's *id*, a hash of the remaining content. The id is part of every page's
//! checksum, so pages of another table never verify, not even those of an earlier table of the same segment.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use twox_hash::XxHash3_64;

use crate::error::{StoreError, Suspect};
use crate::folder::{FileReader, Folder};
use crate::log::name::{FileName, TABLE};
use crate::room::Purpose;

const PAGE_BYTES: usize = 4096;
const CHECKSUM_BYTES: usize = 8;
const PAGE_CONTENT_BYTES: usize = PAGE_BYTES - CHECKSUM_BYTES;
pub(super) const ID_BYTES: usize = 8;

pub(super) enum Pages {
    Memory(Bytes),
    File(PageFile),
}

pub(super) struct PageFile {
    file: FileReader,
    name: FileName,
    id: u64,
}

impl Pages {
    /// Creates pages in memory. Overwrites the first [`ID_BYTES`] of `content` with the id.
    pub(super) fn new(mut content: Vec<u8>) -> Self {
        let id = XxHash3_64::oneshot(&content[ID_BYTES..]);
        content[..ID_BYTES].copy_from_slice(&id.to_le_bytes());
        Self::Memory(content.into())
    }

    /// Opens the table of a segment. The id is read unverified: if it is damaged, the first read of a page
    /// fails.
    pub(super) fn open(folder: &Arc<Folder>, name: FileName) -> Result<Self, StoreError> {
        let file = folder.reader(name.with_extension(TABLE));
        let id = file
            .read(CHECKSUM_BYTES as u64, ID_BYTES)
            .map_err(|error| error.blame(Suspect::Segment(name.number)))?;
        Ok(Self::File(PageFile { file, name, id: read_id(&id) }))
    }

    /// Equal for tables with the same content.
    pub(super) fn id(&self) -> u64 {
        match self {
            Self::Memory(content) => read_id(content),
            Self::File(file) => file.id,
        }
    }

    /// Writes the first `length` bytes as the table file of a segment, and returns pages that read that file.
    pub(super) fn write(
        &self,
        folder: &Arc<Folder>,
        name: FileName,
        length: usize,
    ) -> Result<Self, StoreError> {
        folder.room.check(Purpose::Index, length as u64)?;
        let written = PageFile { file: folder.reader(name.with_extension(TABLE)), name, id: self.id() };
        let mut bytes = Vec::with_capacity(length.div_ceil(PAGE_CONTENT_BYTES) * PAGE_BYTES);
        for (number, content) in self.read(0..length)?.chunks(PAGE_CONTENT_BYTES).enumerate() {
            let start = bytes.len();
            bytes.extend([0; CHECKSUM_BYTES]);
            bytes.extend_from_slice(content);
            bytes.resize(start + PAGE_BYTES, 0);
            let (checksum, content) = bytes[start..].split_at_mut(CHECKSUM_BYTES);
            checksum.copy_from_slice(&written.checksum(number, content));
        }
        folder.write_file(&name.with_extension(TABLE), &bytes)?;
        Ok(Self::File(written))
    }

    /// Reads a range of the content. A range of more than two pages bypasses the cache, so that a scan does
    /// not evict everything else.
    pub(super) fn read(&self, range: Range<usize>) -> Result<Bytes, StoreError> {
        let file = match self {
            _ if range.is_empty() => return Ok(Bytes::new()),
            Self::Memory(content) => return Ok(content.slice(range)),
            Self::File(file) => file,
        };
        let first = range.start / PAGE_CONTENT_BYTES;
        let last = (range.end - 1) / PAGE_CONTENT_BYTES;
        let skipped = range.start % PAGE_CONTENT_BYTES;
        Ok(match last - first {
            0 => file.page(first)?.slice(skipped..skipped + range.len()),
            1 => {
                let first_page = file.page(first)?;
                let last_page = file.page(last)?;
                let bytes_in_last = range.end - last * PAGE_CONTENT_BYTES;
                [&first_page[skipped..], &last_page[..bytes_in_last]].concat().into()
            }
            _ => file.read_pages(first..last + 1)?.slice(skipped..skipped + range.len()),
        })
    }
}

fn read_id(content: &[u8]) -> u64 {
    u64::from_le_bytes(*content.first_chunk().expect("a table begins with its id"))
}

impl PageFile {
    fn page(&self, number: usize) -> Result<Bytes, StoreError> {
        self.file.cached(number as u64, || self.read_pages(number..number + 1))
    }

    /// The verified content of consecutive pages.
    fn read_pages(&self, numbers: Range<usize>) -> Result<Bytes, StoreError> {
        let suspect = Suspect::Segment(self.name.number);
        let read = self.file.read((numbers.start * PAGE_BYTES) as u64, numbers.len() * PAGE_BYTES);
        let mut bytes = read.map_err(|error| error.blame(suspect))?;
        for (index, number) in numbers.clone().enumerate() {
            let page_start = index * PAGE_BYTES;
            let content = page_start + CHECKSUM_BYTES..page_start + PAGE_BYTES;
            let stored_checksum = &bytes[page_start..content.start];
            if *stored_checksum != self.checksum(number, &bytes[content.clone()]) {
                let detail = format!("page {number} is corrupt");
                return Err(StoreError::damaged(suspect, &self.file.path(), detail));
            }
            // Move the content over the checksums, so that the pages join without a gap.
            bytes.copy_within(content, index * PAGE_CONTENT_BYTES);
        }
        bytes.truncate(numbers.len() * PAGE_CONTENT_BYTES);
        Ok(bytes.into())
    }

    fn checksum(&self, number: usize, content: &[u8]) -> [u8; CHECKSUM_BYTES] {
        let numbers =
            [self.id, self.name.store, self.name.number, number as u64, XxHash3_64::oneshot(content)];
        XxHash3_64::oneshot(numbers.map(u64::to_le_bytes).as_flattened()).to_le_bytes()
    }
}

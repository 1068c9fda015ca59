//! A storage backend for redb that reads a file and keeps all writes in memory. With it an import can open a
//! database that redb has to recover first, and leave the file unchanged.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use redb::StorageBackend;

/// Unit of the written data in memory.
const BLOCK_BYTES: u64 = 4096;
/// The most written data that is kept in memory; further writes fail (guess: redb's repair on opening a
/// database writes far less).
const WRITTEN_BYTES_MAX: u64 = 256 * 1024 * 1024;

#[derive(Debug)]
struct State {
    /// The length of the file as redb sees it.
    length: u64,
    /// Where the data of the real file ends. Unwritten bytes after this offset read as zeros.
    file_end: u64,
    blocks: BTreeMap<u64, Vec<u8>>,
}

#[derive(Debug)]
pub(super) struct OverlayFile {
    file: File,
    state: Mutex<State>,
    /// Once this is set, a block that the disk cannot read is returned as zeros. After one error, redb would
    /// refuse to read any other page too.
    pub(super) hides_errors: Arc<AtomicBool>,
}

impl OverlayFile {
    pub(super) fn new(file: File) -> io::Result<Self> {
        let length = file.metadata()?.len();
        let state = State { length, file_end: length, blocks: BTreeMap::new() };
        Ok(Self { file, state: Mutex::new(state), hides_errors: Arc::default() })
    }

    /// Returns a block from memory if it has been written, and otherwise from the file. Bytes after the end
    /// of the file are zeros.
    fn read_block(&self, state: &State, index: u64) -> io::Result<Vec<u8>> {
        if let Some(block) = state.blocks.get(&index) {
            return Ok(block.clone());
        }
        let mut block = vec![0; BLOCK_BYTES as usize];
        let offset = index * BLOCK_BYTES;
        let bytes_in_file = state.file_end.saturating_sub(offset).min(BLOCK_BYTES) as usize;
        match self.file.read_exact_at(&mut block[..bytes_in_file], offset) {
            Err(_) if self.hides_errors.load(Ordering::Relaxed) => Ok(vec![0; BLOCK_BYTES as usize]),
            read => read.map(|()| block),
        }
    }
}

/// Splits a byte range into blocks. Yields each block's index, and the start and length of the range in it.
fn blocks(offset: u64, length: usize) -> impl Iterator<Item = (u64, usize, usize)> {
    let end = offset + length as u64;
    (offset / BLOCK_BYTES..end.div_ceil(BLOCK_BYTES)).map(move |index| {
        let begin = offset.max(index * BLOCK_BYTES);
        let until = end.min((index + 1) * BLOCK_BYTES);
        (index, (begin - index * BLOCK_BYTES) as usize, (until - begin) as usize)
    })
}

impl StorageBackend for OverlayFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.state.lock().length)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let state = self.state.lock();
        if offset + out.len() as u64 > state.length {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        let mut rest = out;
        for (index, start, length) in blocks(offset, rest.len()) {
            let (part, after) = rest.split_at_mut(length);
            part.copy_from_slice(&self.read_block(&state, index)?[start..start + length]);
            rest = after;
        }
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let mut state = self.state.lock();
        if length < state.length {
            let whole = length.div_ceil(BLOCK_BYTES);
            state.blocks.split_off(&whole);
            let rest = (length % BLOCK_BYTES) as usize;
            if let Some(block) = state.blocks.get_mut(&(length / BLOCK_BYTES)) {
                block[rest..].fill(0);
            }
            state.file_end = state.file_end.min(length);
        }
        state.length = length;
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut state = self.state.lock();
        let mut rest = data;
        for (index, start, length) in blocks(offset, data.len()) {
            let (part, after) = rest.split_at(length);
            let mut block = self.read_block(&state, index)?;
            block[start..start + length].copy_from_slice(part);
            state.blocks.insert(index, block);
            if state.blocks.len() as u64 > WRITTEN_BYTES_MAX / BLOCK_BYTES {
                return Err(io::Error::other("the repair writes more than fits into memory"));
            }
            rest = after;
        }
        state.length = state.length.max(offset + data.len() as u64);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_are_read_back_and_the_file_keeps_its_bytes() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), vec![7; 10_000]).expect("written");
        let overlay = OverlayFile::new(file.reopen().expect("readable")).expect("an overlay");
        overlay.write(4000, &[1; 200]).expect("kept");
        overlay.write(8900, &[2; 200]).expect("kept");
        overlay.set_len(9000).expect("shorter");
        overlay.set_len(12_000).expect("longer");
        let mut all = vec![9; 12_000];
        overlay.read(0, &mut all).expect("readable");
        let mut expected = vec![7; 10_000];
        expected[4000..4200].fill(1);
        expected[8900..9100].fill(2);
        expected.truncate(9000);
        expected.resize(12_000, 0);
        assert!(all == expected);
        assert!(overlay.read(11_999, &mut [0; 2]).is_err());
        assert_eq!(std::fs::read(file.path()).expect("readable"), vec![7; 10_000]);
    }

    #[test]
    fn an_unreadable_block_is_an_error_until_errors_are_hidden() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), vec![7; 8192]).expect("written");
        let overlay = OverlayFile::new(file.reopen().expect("readable")).expect("an overlay");
        file.as_file().set_len(5000).expect("cut");
        let mut read = [9; 2];
        assert!(overlay.read(4095, &mut read).is_err());
        overlay.hides_errors.store(true, Ordering::Relaxed);
        overlay.read(4095, &mut read).expect("readable");
        assert_eq!(read, [7, 0]);
    }

    #[test]
    fn a_write_beyond_the_end_makes_the_overlay_longer() {
        let overlay = OverlayFile::new(tempfile::tempfile().expect("a file")).expect("an overlay");
        overlay.write(5000, &vec![1; 2_000_000]).expect("kept");
        assert_eq!(overlay.len().expect("known"), 2_005_000);
    }
}

//! Creates keys and reads key files. A key file has one key on each line. The first key encrypts, and all
//! keys decrypt.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use ring::rand::{SecureRandom as _, SystemRandom};
use sorcha_cli::Failure;
use sorcha_text::file::{decode_text_leniently, read_bytes};
use sorcha_text::plain_letters;

use super::cipher::{Key, KeyId};

/// A key is written as this prefix, its id, a hyphen and its secret. The id also reveals a typing error.
const PREFIX: &str = "sorcha-backup-key-";

/// The keys of a key file. The default has no key, and leaves objects unencrypted.
#[derive(Debug, Clone, Default)]
pub(crate) struct Keys(Arc<[Key]>);

/// Returns a new key as a line for a key file, without the line end.
pub(crate) fn generate_key() -> Result<String, Failure> {
    let mut secret = [0; 32];
    SystemRandom::new()
        .fill(&mut secret)
        .map_err(|_| Failure::failed("the system provides no random numbers"))?;
    Ok(format!("{PREFIX}{}-{}", Key::new(&secret).id, hex::encode(secret)))
}

/// Parses what follows the prefix. The secret alone is accepted too, because a double click selects only that
/// part.
fn parse_key(word: &str) -> Option<Key> {
    let (id, digits) = word.split_once('-').unwrap_or(("", word));
    let secret: [u8; 32] = hex::FromHex::from_hex(digits).ok()?;
    let key = Key::new(&secret);
    (id.is_empty() || id == key.id.to_string()).then_some(key)
}

/// A pipe has its content only once, but a writer reads its key file before each run. The command line names
/// two key files at most.
static PIPED_FILES: Mutex<BTreeMap<PathBuf, Vec<u8>>> = Mutex::new(BTreeMap::new());

fn read_key_file(path: &Path) -> Result<Vec<u8>, Failure> {
    let lock_piped = || PIPED_FILES.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(content) = lock_piped().get(path) {
        return Ok(content.clone());
    }
    let is_piped = path.metadata().is_ok_and(|metadata| !metadata.is_file());
    let content = read_bytes(path).map_err(|error| Failure::Usage(format!("the key file {error}")))?;
    if is_piped {
        lock_piped().insert(path.to_owned(), content.clone());
    }
    Ok(content)
}

impl Keys {
    /// Reads a key file. No error quotes a key.
    pub(crate) fn read(path: &Path) -> Result<Self, Failure> {
        if !path.exists() && Self::parse(&path.to_string_lossy()).is_ok() {
            return Err(Failure::usage(
                "a key was given in place of a key file: save the key in a file, and give its path",
            ));
        }
        let mut bytes = read_key_file(path)?;
        let parsed = Self::parse(&decode_text_leniently(&bytes)).or_else(|_| {
            // `cat` may have joined files of different encodings. Keys are ASCII, to which UTF-16 adds only
            // zeros and a byte-order mark.
            bytes.retain(|byte| !matches!(byte, 0 | 0xfe | 0xff));
            Self::parse(&decode_text_leniently(&bytes))
        });
        parsed.map_err(|fault| Failure::Usage(format!("the key file {} {fault}", path.display())))
    }

    /// Parses a key file, and ignores comments, quotes and case. The error is the rest of a sentence about
    /// the file.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut keys: Vec<Key> = Vec::new();
        for (index, line) in text.lines().enumerate() {
            let line = plain_letters(line.split('#').next().unwrap_or_default()).to_ascii_lowercase();
            // Keys share a line if `cat` has joined files without a final line end, or if YAML has folded the
            // lines.
            for word in line.replace(PREFIX, " ").replace(['"', '\''], " ").split_whitespace() {
                let key = parse_key(word).ok_or_else(|| {
                    format!(
                        "has no valid key in line {}: copy the whole line that `backup key` printed, which begins with {PREFIX}",
                        index + 1
                    )
                })?;
                if keys.iter().all(|known| known.id != key.id) {
                    keys.push(key);
                }
            }
        }
        if keys.is_empty() {
            return Err(
                "has no key: put the backup's key into it, or for a new backup the output of `backup key`"
                    .to_owned(),
            );
        }
        Ok(Self(keys.into()))
    }

    /// The id of the key that encrypts.
    pub(crate) fn current(&self) -> Option<KeyId> {
        self.0.first().map(|key| key.id)
    }

    /// The ids of all keys, in the order of the file.
    pub(crate) fn ids(&self) -> Vec<KeyId> {
        self.0.iter().map(|key| key.id).collect()
    }

    pub(crate) fn find(&self, id: KeyId) -> Option<&Key> {
        self.0.iter().find(|key| key.id == id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_saved(content: &[u8]) -> Result<Vec<KeyId>, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), content).unwrap();
        Keys::read(file.path()).map(|keys| keys.ids()).map_err(|error| error.to_string())
    }

    #[test]
    fn a_key_file_is_read_however_it_was_saved() {
        let new = generate_key().unwrap();
        let old = generate_key().unwrap();
        let ids = [&new, &old].map(|key| Keys::parse(key).unwrap().current().unwrap()).to_vec();
        for text in [
            format!("{new}\n{old}\n"),
            format!("\u{feff}# Ledger\r\n\r\n  {new} # since May\r\n\u{feff}{old}"),
            format!("{new}{old}"),
            format!("\"{new}\" '{old}' {new}"),
            format!("{}\u{a0}\n{}", new.to_uppercase().replace('-', "\u{2011}"), &old[old.len() - 64..]),
        ] {
            assert_eq!(read_saved(text.as_bytes()), Ok(ids.clone()), "{text}");
        }
        let from_powershell: Vec<u8> =
            format!("\u{feff}{new}\r\n{old}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(read_saved(&from_powershell), Ok(ids));
    }

    #[test]
    fn a_key_from_a_pipe_serves_every_run() {
        use std::io::Write as _;
        use std::os::fd::AsRawFd as _;

        let (reader, mut writer) = std::io::pipe().unwrap();
        writeln!(writer, "{}", generate_key().unwrap()).unwrap();
        drop(writer);
        let path = PathBuf::from(format!("/dev/fd/{}", reader.as_raw_fd()));
        let first = Keys::read(&path).unwrap().ids();
        assert_eq!(Keys::read(&path).unwrap().ids(), first);
    }

    #[test]
    fn joined_key_files_may_have_different_encodings() {
        let new = generate_key().unwrap();
        let old = generate_key().unwrap();
        let ids = Keys::parse(&format!("{new}\n{old}")).unwrap().ids();
        let encode = |key: &str| -> [Vec<u8>; 4] {
            let marked = format!("\u{feff}{key} # Büro\r\n");
            [
                format!("{key}\n").into_bytes(),
                marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
                marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
                marked.into_bytes(),
            ]
        };
        for first in encode(&new) {
            for second in encode(&old) {
                assert_eq!(read_saved(&[first.clone(), second].concat()), Ok(ids.clone()));
            }
        }
    }

    #[test]
    fn a_mistyped_key_is_refused_and_never_quoted() {
        let key = generate_key().unwrap();
        let cut = &key[..key.len() - 1];
        let secret = &key[key.len() - 40..key.len() - 1];
        let mistyped = format!("{cut}{}", if key.ends_with('0') { '1' } else { '0' });
        for line in [cut, mistyped.as_str(), "correct horse"] {
            let error = read_saved(format!("\n{line}\n").as_bytes()).unwrap_err();
            assert!(error.contains("line 2") && !error.contains(secret), "{error}");
        }
        assert!(read_saved(b"# empty\n").unwrap_err().contains("has no key"));
        assert!(!Keys::read(Path::new(&key)).unwrap_err().to_string().contains(secret));
    }
}

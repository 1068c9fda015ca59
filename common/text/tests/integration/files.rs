//! Text files as editors, shells and older systems leave them.

use sorcha_text::file::{FileError, decode_text_leniently};
use sorcha_text::{TextError, decode_text, read_text_file};

fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(unit).collect()
}

#[test]
fn one_text_is_read_however_it_was_saved() {
    let text = "kind: Network\nname: Ümläut\n";
    let with_crlf = text.replace('\n', "\r\n");
    let marked = format!("\u{feff}{with_crlf}");
    for bytes in [
        text.as_bytes().to_vec(),
        marked.as_bytes().to_vec(),
        text.replace('\n', "\r").into_bytes(),
        utf16(&marked, u16::to_le_bytes),
        utf16(&marked, u16::to_be_bytes),
    ] {
        assert_eq!(decode_text(&bytes).as_deref(), Ok(text), "{bytes:?}");
    }
    assert_eq!(decode_text(b"").as_deref(), Ok(""));
    assert_eq!(decode_text(b"no last newline").as_deref(), Ok("no last newline"));
}

#[test]
fn a_binary_file_is_refused_with_its_format() {
    let joined = [utf16("\u{feff}ban p0\r\n", u16::to_le_bytes), b"ban p1\n\n".to_vec(), vec![b'x']].concat();
    for (bytes, error) in [
        (b"a: 1\nb: M\xfcller\n".to_vec(), TextError::OtherEncoding { line: 2, byte: 0xfc }),
        (joined, TextError::BrokenUtf16),
        (vec![0xff, 0xfe, 0, 0, b'a', 0, 0, 0], TextError::Binary),
        (utf16("a: 1", u16::to_le_bytes), TextError::Binary),
        (b"\x7fELF\x02\x01\0\0".to_vec(), TextError::Binary),
    ] {
        assert_eq!(decode_text(&bytes), Err(error));
    }
    let message = TextError::OtherEncoding { line: 2, byte: 0xfc }.to_string();
    assert!(message.contains("Windows-1252") && message.ends_with("save it as UTF-8"), "{message}");
    assert_eq!(decode_text_leniently(b"\xef\xbb\xbfban p0 # M\xfcller\r\n"), "ban p0 # M\u{fffd}ller\n");
}

#[test]
fn a_file_that_cannot_be_read_is_named() -> std::io::Result<()> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("peer.yaml");
    let error = read_text_file(&file).expect_err("it is missing").to_string();
    assert!(error.contains("peer.yaml cannot be read"), "{error}");
    std::fs::write(&file, b"\xef\xbb\xbfa: 1\r\n")?;
    assert_eq!(read_text_file(&file).expect("text"), "a: 1\n");
    std::fs::write(&file, b"\xfc")?;
    let error = read_text_file(&file).expect_err("an older encoding");
    assert!(
        matches!(error, FileError::Text { .. }) && error.to_string().contains("peer.yaml: line 1"),
        "{error}"
    );
    std::fs::write(&file, vec![b'a'; sorcha_text::file::FILE_BYTES_MAX + 1])?;
    assert!(matches!(read_text_file(&file), Err(FileError::TooLong { .. })));
    Ok(())
}

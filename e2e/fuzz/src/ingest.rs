//! Fuzzes what standard senders post: CloudEvents, JSON Lines, gzip and Basic authentication.

use sorcha_peer_api::fuzzing::count_ingested;

/// Two JSON lines, compressed with gzip.
const COMPRESSED_LINES: &str = "1f8b0800000000000203ab56ca2f4a492d52b232ace5aa86b18d6ab90042251be118000000";
const EVENT: &str =
    r#""specversion":"1.0","id":"1","source":"/shop","type":"order","time":"2027-01-01T08:00:00Z""#;

/// Runs the input as one request.
pub(crate) fn ingest(input: &[u8]) {
    let _messages = count_ingested(input);
}

/// A valid request in each format.
pub(crate) fn list_seeds() -> Vec<Vec<u8>> {
    let join = |head: &str, body: &[u8]| [head.as_bytes(), b"\n\n".as_slice(), body].concat();
    let binary = "ce-specversion: 1.0\nce-id: \"a\\\"b\"\nce-source: /caf%C3%A9\nce-type: order\ncontent-type: text/plain";
    let structured = format!(r#"{{{EVENT},"urgent":true,"subject":null,"data":{{"order":1}}}}"#);
    let batch = format!(
        r#"[{{{EVENT},"data_base64":"AAE="}},{{{EVENT},"datacontenttype":"text/plain","data":"x"}}]"#
    );
    let lines = "content-type: application/x-ndjson";
    let utf16: Vec<u8> = "\u{feff}1\r\n\r\n[2]".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let compressed = hex::decode(COMPRESSED_LINES).expect("hexadecimal digits");
    vec![
        join(binary, b"order 1"),
        join("content-type: application/cloudevents+json; charset=utf-8", structured.as_bytes()),
        join("content-type: application/cloudevents-batch+json", batch.as_bytes()),
        join(lines, b"{\"order\":1}\n\n\"two\"\n3"),
        join(lines, &utf16),
        join(&format!("{lines}\ncontent-encoding: gzip"), &compressed),
        join("authorization: Basic dXNlcjp0b2tlbg==\ntraceparent: 00-1-2-01", b"a webhook"),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_seed_is_accepted_with_all_its_messages() {
        let counts: Vec<_> = list_seeds().iter().map(Vec::as_slice).map(count_ingested).collect();
        assert_eq!(counts, [1, 1, 2, 3, 2, 2, 1].map(Some));
    }
}

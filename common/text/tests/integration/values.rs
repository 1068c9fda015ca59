//! Values as people write them, and what they are told about one that cannot be read.

use std::time::Duration;

use sorcha_text::address::{is_host_name, without_http};
use sorcha_text::environment::{clean_value, split_list, without_comment};
use sorcha_text::size::parse_thousandths;
use sorcha_text::{
    clean_token, format_duration, format_size, format_time, looks_like_address, parse_boolean,
    parse_duration, parse_host_port, parse_network, parse_size, parse_time, plain_letters, read_yaml,
};

#[test]
fn durations_are_read_in_every_usual_notation() {
    for (text, ms) in [
        ("250ms", 250),
        ("15m", 900_000),
        ("1h30m", 5_400_000),
        ("720h0m0s", 2_592_000_000),
        ("90d", 7_776_000_000),
        ("1d1h1m1s1ms", 90_061_001),
        ("10sec", 10_000),
        ("10 s", 10_000),
        (" 5s\n", 5000),
        ("1H", 3_600_000),
        ("10 Minutes", 600_000),
        ("1 hour, 30 minutes", 5_400_000),
        ("1.5h", 5_400_000),
        ("2 weeks", 1_209_600_000),
        ("1y", 31_536_000_000),
        ("12mo", 31_536_000_000),
        ("6 Months 1d", 15_854_400_000),
        ("0:00:30", 30_000),
        ("P30D", 2_592_000_000),
        ("PT1H30M", 5_400_000),
        ("600", 600_000),
        ("0", 0),
        ("0s", 0),
        ("9999999999h", 35_999_999_996_400_000),
        ("1,5h", 5_400_000),
        ("0,250s", 250),
        ("1 h, 30 m", 5_400_000),
        ("10\u{a0}s", 10_000),
        ("\u{200b}15m", 900_000),
        ("\u{ff11}\u{ff15}\u{ff4d}", 900_000),
    ] {
        assert_eq!(parse_duration(text).map(|read| read.as_millis()), Ok(ms), "{text}");
    }
}

#[test]
fn a_text_that_is_no_duration_is_refused_with_one_that_is() {
    for (text, advice) in [
        ("", "'' is not a duration: write numbers with units, largest first, such as 30s, 15m, 1h30m or 90d"),
        ("soon", "such as 30s"),
        ("15x", "such as 30s"),
        ("1m1h", "largest first"),
        ("1.5", "such as 30s"),
        ("-5s", "not below zero"),
        ("5 s ago", "not below zero"),
        ("1M", "M may be a month or a minute; write 6mo or 6m"),
        ("-1y", "not below zero"),
        ("99999999999999999999", "it is too long"),
        ("é", "such as 30s"),
        ("1,800s", "write 1800s or 1.8s"),
        ("10,000 h", "could be a thousands separator"),
    ] {
        let error = parse_duration(text).expect_err(text).to_string();
        assert!(error.contains(advice), "{error}");
    }
}

#[test]
fn a_written_duration_is_read_back() {
    for (seconds, text) in [(0, "0s"), (90, "1m30s"), (5400, "1h30m"), (30 * 86_400, "30d")] {
        let duration = Duration::from_secs(seconds);
        assert_eq!(format_duration(duration), text);
        assert_eq!(parse_duration(text), Ok(duration));
    }
    assert_eq!(format_duration(Duration::from_micros(250_900)), "250ms");
}

#[test]
fn times_are_read_with_any_offset() {
    let moment = 1_797_501_600_000;
    for text in [
        "2026-12-17T10:00:00Z",
        "2026-12-17T11:00:00+01:00",
        "2026-12-17 04:30:00-05:30",
        "2026-12-17T10:00:00.000Z",
        " 2026-12-17T10:00:00Z\r\n",
        "2026-12-17T10:00:00",
        "2026-12-17 10:00",
        "Thu, 17 Dec 2026 10:00:00 GMT",
        "Thu, 17 Dec 2026 11:00:00 +0100",
        "Dec 17 10:00:00 2026 GMT",
        "Thu Dec 17 10:00:00 UTC 2026",
        "Thu Dec 17 10:00:00 AM UTC 2026",
        "2026-12-17 10:00:00 UTC",
        "2026-12-17T10:00Z",
        "2026-12-17T10:00:00+0000",
        "2026-12-17t10:00:00z",
        "2026\u{2011}12\u{2011}17\u{a0}10:00",
    ] {
        assert_eq!(parse_time(text), Ok(moment), "{text}");
    }
    assert_eq!(parse_time("2026-12-17"), Ok(moment - 36_000_000));
    assert_eq!(format_time(moment), "2026-12-17T10:00:00Z");
    assert_eq!(parse_time(&format_time(moment + 7)), Ok(moment + 7));
    for text in
        ["", "yesterday", "2026-13-01", "10:00", "1797501600", "17.12.2026", "12/01/2026", "01/02/2026 UTC"]
    {
        let error = parse_time(text).expect_err(text).to_string();
        assert!(error.ends_with("is not a time: write it as 2026-12-17T10:00:00Z"), "{error}");
    }
}

#[test]
fn sizes_accept_kubernetes_quantities_and_common_spellings() {
    for (text, bytes) in [
        ("0", 0),
        ("1024", 1024),
        ("64Mi", 64 << 20),
        ("64MiB", 64 << 20),
        ("64 mib", 64 << 20),
        ("64MB", 64_000_000),
        ("64 MB", 64_000_000),
        ("1K", 1000),
        ("1kB", 1000),
        ("1.5Gi", 3 << 29),
        ("0.5", 1),
        ("1e9", 1_000_000_000),
        ("1.5E3", 1500),
        ("25e-1", 3),
        ("15Ei", 15 << 60),
        ("1E", 1_000_000_000_000_000_000),
        ("500m", 1),
        ("1153433600m", 1_153_434),
        ("10 bytes", 10),
        (" 1G\n", 1_000_000_000),
        ("64\u{202f}MiB", 64 << 20),
    ] {
        assert_eq!(parse_size(text), Ok(bytes), "{text}");
    }
    assert_eq!(parse_thousandths("250m"), Ok(250));
    assert_eq!(parse_thousandths("0.5"), Ok(500));
    assert_eq!(
        (format_size(64 << 20), format_size(1_000_000), format_size(0)),
        ("64Mi".into(), "1000000".into(), "0".into())
    );
    for (text, advice) in [
        ("", "such as 64Mi or 1G"),
        ("lots", "such as 64Mi or 1G"),
        ("Mi", "such as 64Mi or 1G"),
        ("-1", "such as 64Mi or 1G"),
        ("1..5Mi", "such as 64Mi or 1G"),
        ("1.Mi", "such as 64Mi or 1G"),
        ("2g", "write 2Gi (units of 1024) or 2G (units of 1000)"),
        ("16Ei", "above 2^64 bytes"),
        ("1,000", "such as 64Mi or 1G"),
        ("1e99", "such as 64Mi or 1G"),
        ("999999999999999999999999Ei", "it is too large"),
    ] {
        let error = parse_size(text).expect_err(text).to_string();
        assert!(error.contains(advice), "{error}");
    }
}

#[test]
fn yes_and_no_are_read_in_any_letter_case() {
    for (text, value) in
        [("true", true), ("True", true), ("1", true), ("ON", true), (" yes\n", true), ("y", true)]
    {
        assert_eq!(parse_boolean(text), Ok(value), "{text}");
    }
    for text in ["false", "FALSE", "0", "Off", "no", "n"] {
        assert_eq!(parse_boolean(text), Ok(false), "{text}");
    }
    assert_eq!(
        parse_boolean("maybe").expect_err("neither").to_string(),
        "'maybe' is not true or false: write true or false"
    );
}

#[test]
fn an_address_is_a_host_with_a_port_also_as_a_url() {
    for (text, written) in [
        ("127.0.0.1:7451", "127.0.0.1:7451"),
        ("http://127.0.0.1:7451", "127.0.0.1:7451"),
        ("HTTP://peer.example:7451/", "peer.example:7451"),
        ("[::1]:7451", "[::1]:7451"),
        (" localhost:1\n", "localhost:1"),
        ("peer\u{2011}1.example:7450\u{200b}", "peer-1.example:7450"),
    ] {
        assert_eq!(
            parse_host_port(text, None).map(|read| read.to_string()),
            Ok(written.to_owned()),
            "{text}"
        );
    }
    for (text, written) in [
        ("proxy", "proxy:80"),
        ("http://[2001:db8::1]", "[2001:db8::1]:80"),
        ("2001:db8::1", "[2001:db8::1]:80"),
    ] {
        assert_eq!(
            parse_host_port(text, Some(80)).map(|read| read.to_string()),
            Ok(written.to_owned()),
            "{text}"
        );
    }
    for (text, advice) in [
        ("peer", "the port is missing; write host:port"),
        ("peer:0", "the port must be 1-65535"),
        ("peer:+80", "the port must be 1-65535"),
        ("a..b:1", "the host must be a DNS name"),
        (":1", "the host must be a DNS name"),
        ("2001:db8::1", "must be in brackets"),
        ("1:2:3:4:5:6:7:8:7450", "must be in brackets"),
        ("[peer]:1", "brackets hold an IPv6 address"),
        ("https://peer:1", "without https://"),
        ("http://peer:1/path", "nothing after it"),
    ] {
        let error = parse_host_port(text, None).expect_err(text).to_string();
        assert!(error.contains(advice), "{error}");
    }
    assert_eq!(without_http("ftp://a"), "ftp://a");
    assert!(is_host_name("a_b.example.") && !is_host_name("a b"));
}

#[test]
fn networks_are_addresses_with_a_length() {
    for (text, address, length) in [
        ("192.0.2.7", "192.0.2.7", 32),
        ("10.0.0.0/8", "10.0.0.0", 8),
        ("[2001:db8::1]", "2001:db8::1", 128),
        ("2001:db8::/32", "2001:db8::", 32),
        ("::ffff:192.0.2.7", "192.0.2.7", 32),
        ("::ffff:10.0.0.0/104", "10.0.0.0", 8),
    ] {
        assert_eq!(parse_network(text), format!("{address}/{length}").parse(), "{text}");
    }
    for text in [
        "",
        "10.0.0.0/33",
        "::/129",
        "10.0.0.0/",
        "10.0.0.0/+8",
        "10/8",
        "[::1]:80",
        "192.0.2.300",
        "example.org",
    ] {
        let error = parse_network(text).expect_err(text).to_string();
        assert!(error.ends_with("write it as 192.0.2.7, 10.0.0.0/8 or 2001:db8::/32"), "{error}");
    }
}

#[test]
fn a_mistyped_address_is_no_name_of_a_peer() {
    for text in [
        "192.0.2.7",
        "192.0.2.300",
        "10.0.0",
        "192.0.2.7.",
        "10.0.0.0/40",
        "10.0.0.*",
        "10.0.0.x",
        "192.168.1.l7",
        "10.0.0.1-9",
        "2001:db8:::1",
        "192.0.2.7:7450",
        "http://192.0.2.7",
    ] {
        assert!(looks_like_address(text), "{text}");
    }
    for text in [
        "peer-3",
        "3",
        "quickstart-peers-0",
        "ip-10-0-0-1",
        "host-7.example",
        "10.0.0.5.example",
        "db1.10.0.1",
        "spiffe://example.org/net/10.0.0.1",
        "SPIFFE://example.org/net/p",
        "a1b2",
        "",
    ] {
        assert!(!looks_like_address(text), "{text}");
    }
}

#[test]
fn a_variable_means_the_same_however_it_was_handed_over() {
    for raw in [
        "/var/lib/sorcha",
        "\"/var/lib/sorcha\"",
        "'/var/lib/sorcha'",
        "/var/lib/sorcha\n",
        " \"/var/lib/sorcha\"\r\n",
        "\u{201c}/var/lib/sorcha\u{201d}",
        "\u{201e}/var/lib/sorcha\u{201c}",
        "\u{feff}/var/lib/sorcha\u{a0}",
    ] {
        assert_eq!(clean_value(raw), "/var/lib/sorcha", "{raw:?}");
    }
    for (raw, value) in [
        ("\"", "\""),
        ("\"a'", "\"a'"),
        ("\"'a'\"", "'a'"),
        ("\" a \"", " a "),
        ("\"\"", ""),
        ("a\"b\"", "a\"b\""),
        ("\"a\",\"b\"", "\"a\",\"b\""),
    ] {
        assert_eq!(clean_value(raw), value, "{raw:?}");
    }
}

#[test]
fn a_remark_behind_a_value_is_no_part_of_it() {
    for (raw, value) in [
        ("/var/lib/sorcha # on the volume", "/var/lib/sorcha"),
        ("\"/var/lib/sorcha\"\t# on the volume\n", "\"/var/lib/sorcha\""),
        ("debug #more", "debug"),
        ("/var/lib/sorcha", "/var/lib/sorcha"),
        ("\"/srv/disk #1\"", "\"/srv/disk #1\""),
        ("'/srv/disk #1' # the first", "'/srv/disk #1'"),
        ("/srv/disk#1", "/srv/disk#1"),
        ("# nothing", "# nothing"),
        ("", ""),
    ] {
        assert_eq!(without_comment(raw), value, "{raw:?}");
    }
}

#[test]
fn a_list_is_read_however_its_items_are_divided() {
    for text in [
        "a:1,b:2",
        "a:1, b:2,",
        "a:1;b:2",
        "a:1 b:2",
        "a:1\r\nb:2\n",
        "[a:1, b:2]",
        "[\"a:1\",\"b:2\"]",
        "\"a:1\",\"b:2\"",
        "\"a:1,b:2\"",
        "'a:1, b:2'\n",
        "'[\"a:1\", \"b:2\"]'",
        "\u{201c}a:1\u{201d}, \u{201c}b:2\u{201d}",
    ] {
        assert_eq!(split_list(text).collect::<Vec<_>>(), ["a:1", "b:2"], "{text:?}");
    }
    for (text, items) in [
        ("", &[][..]),
        ("[]", &[]),
        ("[::1]", &["[::1]"]),
        ("[::1]:7450,[::2]", &["[::1]:7450", "[::2]"]),
        ("[\"[::1]:7450\"]", &["[::1]:7450"]),
    ] {
        assert_eq!(split_list(text).collect::<Vec<_>>(), items, "{text:?}");
    }
}

#[test]
fn a_token_is_the_same_however_it_was_copied() {
    for text in [
        "s3cret",
        " s3cret\r\n",
        "\u{feff}s3cret",
        "\"s3cret\"\n",
        "Bearer s3cret",
        "bearer  s3cret\n",
        "'Bearer s3cret'",
    ] {
        assert_eq!(clean_token(text), "s3cret", "{text:?}");
    }
    assert_eq!(clean_token("open sesame\n"), "open sesame");
    assert_eq!((clean_token("bearer"), clean_token("\"\"")), ("bearer", ""));
}

#[test]
fn letters_of_word_processors_are_those_of_a_keyboard() {
    for (written, meant) in [
        ("peer\u{2011}3", "peer-3"),
        ("\u{201c}a\u{201d}", "\"a\""),
        ("pe\u{ad}er\u{200b}", "peer"),
        ("\u{ff50}\u{ff13}", "p3"),
        ("M\u{fc}ller", "M\u{fc}ller"),
    ] {
        assert_eq!(plain_letters(written), meant);
    }
}

#[test]
fn yaml_that_was_pasted_from_a_web_page_is_refused_with_its_character() {
    for (text, line) in [("a:\n\u{a0}\u{a0}b: c", 2), ("a:\u{a0}b", 1), ("a:\n  -\u{a0}b", 2)] {
        let error = read_yaml(text).expect_err(text);
        assert!(error.line == Some(line) && error.message.contains("\\u{a0}"), "{error:?}");
    }
    assert!(read_yaml("```yaml\na: b\n```\n").expect_err("a fence").message.starts_with("this is not YAML"));
    assert!(read_yaml("site: 5\u{a0}km north\n").is_ok());
}

#[test]
fn a_message_repeats_no_control_characters_and_no_endless_value() {
    let error =
        parse_boolean(&format!("\u{1b}[2J{}", "x".repeat(10_000))).expect_err("no boolean").to_string();
    assert!(!error.contains('\u{1b}') && error.len() < 200, "{error}");
}

proptest::proptest! {
    #[test]
    fn no_input_panics_a_parser(text in "\\PC{0,40}|[0-9a-zA-Z .:/+-]{0,30}") {
        let _ = (parse_duration(&text), parse_time(&text), parse_size(&text), parse_network(&text));
        let _ = (parse_boolean(&text), parse_host_port(&text, Some(1)), looks_like_address(&text), clean_value(&text));
        let _ = (without_comment(&text), split_list(&text).count(), plain_letters(&text), read_yaml(&text));
    }

    #[test]
    fn formatted_values_parse_to_the_same_value(ms in 0_u64..(1 << 49), bytes: u64) {
        let duration = Duration::from_millis(ms);
        proptest::prop_assert_eq!(parse_duration(&format_duration(duration)), Ok(duration));
        proptest::prop_assert_eq!(parse_size(&format_size(bytes)), Ok(bytes));
    }
}

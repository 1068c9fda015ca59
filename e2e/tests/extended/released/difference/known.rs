//! Every known difference between a release and today's programs, with its reason.
//! `docs/reference/compatibility.md` lists the same.

use std::path::Path;

use sorcha_e2e::released::Release;

/// The inputs of one test.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Area {
    Rest,
    Grpc,
    Commands,
    Configuration,
    Denied,
    Operator,
}

/// A difference that is allowed: the releases differ already, or the old result was wrong.
pub(super) struct KnownDifference {
    /// The first cell of its row in the documentation.
    pub(super) subject: &'static str,
    /// [`RELEASES_DIFFER`], or what was wrong with the old result: the last cell of that row.
    pub(super) reason: &'static str,
    /// The releases that differ from today's programs.
    pub(super) releases: &'static [Release],
    /// Regular expressions for lines of the form `INPUT => DIFFERENCE`.
    pub(super) patterns: &'static [(Area, &'static str)],
}

/// Where the releases differ, today's programs accept the input of each, and answer as the latest one does.
const RELEASES_DIFFER: &str = "the releases differ";

const PRIVATE_PROBLEM: &str = r#"\.members\[\]\.problem: was "", is "stored has a problem that it shows only to its own administrator\."$"#;

pub(super) const KNOWN: &[KnownDifference] = &[
    KnownDifference {
        subject: "positions after a restart",
        reason: RELEASES_DIFFER,
        releases: &[Release::First],
        patterns: &[
            (
                Area::Rest,
                r#"=> \.content(\.(head|next|position)|\[\]\.(caught-up|open)\.position|\.cursors\[\]\.position): was \d+, is "\(new\)"$"#,
            ),
            (
                Area::Grpc,
                r#"(^GetStatus .*=> \[\]|=> \[\]\.caught_up|=> \[\]\.cursors\[\])\.position: was \d+, is "\(new\)"$"#,
            ),
            (Area::Commands, r#"^status .*=> \[\]\.position: was \d+, is "\(new\)"$"#),
        ],
    },
    KnownDifference {
        subject: "capitals in a peer's name or in `denied`",
        reason: RELEASES_DIFFER,
        releases: &[Release::First],
        patterns: &[
            (Area::Rest, r#""origin", "Other".* => \.content: had"#),
            (Area::Grpc, r#""open.origins", "Other".* => : had"#),
            (Area::Commands, r#""--origin", "Other".* => : had"#),
            (Area::Denied, r"^Ban Other => : had 1 items, has 2$"),
        ],
    },
    KnownDifference {
        subject: "quotes, spaces and comments around a value",
        reason: RELEASES_DIFFER,
        releases: &[Release::First],
        patterns: &[(Area::Configuration, r##"^\S+(: |=).*['"#].* => \S+\.value: was"##)],
    },
    KnownDifference {
        subject: "`config show`",
        reason: RELEASES_DIFFER,
        releases: &[Release::First],
        patterns: &[(
            Area::Configuration,
            r#"=> \S+\.value: was ("1", is "[+0]1"|"true", is "(?i:y|yes|on|true)"|"false", is "(?i:n|no|off)"|"1m", is "60s")$"#,
        )],
    },
    KnownDifference {
        subject: "default of `listen.peer`",
        reason: RELEASES_DIFFER,
        releases: &[Release::First],
        patterns: &[(Area::Configuration, r"^defaults => \.listen\.peer\.value")],
    },
    KnownDifference {
        subject: "default of `tls.directory`",
        reason: RELEASES_DIFFER,
        releases: &[Release::First],
        patterns: &[(Area::Configuration, r"^defaults => \.tls\.directory\.value")],
    },
    KnownDifference {
        subject: "`GET /v1/transactions` after a position beyond the end",
        reason: "a poller got old transactions as new ones",
        releases: &[Release::Second],
        patterns: &[(
            Area::Rest,
            r#"^GET /v1/transactions .*"after", "18446744073709551615".* => \.content\.(transactions: had \d+ items, has 0|next|head)"#,
        )],
    },
    KnownDifference {
        subject: "a submission to `<trusted domain>/<name>` that is not declared",
        reason: "it published what was meant to be private",
        releases: &[Release::First],
        patterns: &[(Area::Rest, r#"^POST /v1/transactions .*"solo.test/undeclared".* => refused: 409"#)],
    },
    KnownDifference {
        subject: "a subscription with a cursor from a web page of another site",
        reason: "the page stopped the application that read the cursor",
        releases: &[Release::First],
        patterns: &[(
            Area::Rest,
            r#""cursor", "billing".*("Sec-Fetch-Site", "cross-site"|"Accept-Language", "en-US).* => refused: 403"#,
        )],
    },
    KnownDifference {
        subject: "`submit` with a key that another register has used",
        reason: "it printed the other transaction's id, and stored nothing",
        releases: &[Release::First, Release::Second, Release::Third, Release::Fourth],
        patterns: &[(
            Area::Commands,
            r#"^submit .*"--idempotency-key".* => refused: .*nothing was submitted: the key"#,
        )],
    },
    KnownDifference {
        subject: "the `problem` of a member that holds the only copy of a private transaction",
        reason: "it said that nothing needed attention",
        releases: &[Release::Third],
        patterns: &[
            (Area::Rest, PRIVATE_PROBLEM),
            (Area::Grpc, PRIVATE_PROBLEM),
            (Area::Commands, PRIVATE_PROBLEM),
        ],
    },
];

#[test]
fn the_documentation_lists_every_known_difference_with_its_reason() -> anyhow::Result<()> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/compatibility.md");
    let page = std::fs::read_to_string(page)?;
    for KnownDifference { subject, reason, .. } in KNOWN {
        let (heading, end) = match *reason {
            RELEASES_DIFFER => ("### Where the releases differ", String::new()),
            reason => ("### Corrected wrong results", format!("| {reason} |")),
        };
        let section =
            page.split(heading).nth(1).and_then(|rest| rest.split("\n#").next()).unwrap_or_default();
        let is_row = |line: &str| line.starts_with(&format!("| {subject} |")) && line.ends_with(&end);
        assert!(
            section.lines().any(is_row),
            "'{heading}' has no row for '{subject}' with the reason '{reason}'"
        );
    }
    Ok(())
}

//! The groups, examples and notes of `sorcha-peer --help`.

use sorcha_cli::help::Help;

pub(super) const HELP: Help = Help {
    program: "sorcha-peer",
    groups: &[
        (
            "Common commands",
            &[
                "init",
                "invite",
                "join",
                "dev",
                "status",
                "dashboard",
                "submit",
                "tail",
                "consume",
                "search",
                "register",
                "backup",
            ],
        ),
        ("Further transaction commands", &["get", "export", "verify", "cursors", "wait"]),
        (
            "Administration commands",
            &[
                "members",
                "events",
                "run",
                "config",
                "application",
                "remove",
                "readmit",
                "promote",
                "connect",
                "drain",
                "resume",
                "ban",
                "unban",
                "bans",
            ],
        ),
        (
            "Troubleshooting commands",
            &[
                "peers",
                "links",
                "ping",
                "nat",
                "trace",
                "holders",
                "outbox",
                "quarantine",
                "preflight",
                "bundle",
            ],
        ),
        ("Rarely needed commands", &["recover", "audit", "store", "cert", "enrol", "metrics", "completions"]),
    ],
    first_steps: &[
        ("Create a network; this and the next command need sudo", "init acme --name office"),
        ("Print an invitation for `join` on another machine", "invite berlin"),
        ("See whether everything is all right, and what to do if not", "status"),
        ("Submit a transaction", "submit --register orders --text hello"),
        ("Read a register, and wait for more", "tail --register orders"),
    ],
    examples: &[
        ("See the problems of the whole network", "status --all"),
        ("Fail if there is a problem, for cron and monitoring", "status --check"),
        ("Expect paris to be off for the night", "status mute PeerAway paris --for 12h"),
        ("End that mute early", "status unmute PeerAway paris"),
        (
            "Submit a file, and wait until two other peers have stored it",
            "submit order.json --register orders --ack 2",
        ),
        ("Print the last 20 transactions, and wait for more", "tail -n 20 -f"),
        ("Print the last hour, and exit", "tail --from 1h --no-follow"),
        ("Continue where the last run has stopped", "tail --cursor my-report"),
        ("See what waits for an application, without taking it", "tail --cursor billing --peek"),
        ("Find order 1001 among those of the last day", "search 1001 --register orders --from 24h"),
        ("Submit each line of a file", "submit --register prices --each-line prices.jsonl"),
        ("Write a register's transactions as JSON Lines", "export --register orders --from 2027-01-01"),
        ("Check a file from `export --signed`", "verify sales.jsonl --root ca.crt"),
        ("Run a script for each order", "consume billing --register orders --exec ./bill.sh"),
        ("Post each order to a service", "consume billing --register orders --post http://localhost:8080/"),
        ("Save a body; the beginning of the id is enough", "get 3fa81c07 order.json"),
        ("See how a transaction has arrived", "trace 3fa81c07"),
        ("Wait until two other peers have a transaction", "holders 3fa81c07 --wanted 2"),
        (
            "Wait until the peer has caught up and delivered its own transactions",
            "wait --synced --timeout 10m",
        ),
        ("Find the largest open registers", "register list --open --sort bytes"),
        ("See how far each subscriber is behind", "cursors list"),
        ("See what a subscriber has failed to process", "cursors parked billing"),
        ("Deliver the parked transactions again", "cursors retry billing"),
        ("See what no other peer has yet", "outbox list"),
        ("Print the latest events, and exit", "events --recent 50 --no-follow"),
        ("See who has removed, banned or erased what", "events --admin"),
        ("Test the link to another peer", "ping paris"),
        ("Ban an address for an hour", "ban 192.0.2.7 --for 1h --reason flooding"),
        ("Lift a ban", "unban 192.0.2.7"),
        ("Open the dashboard in a browser", "dashboard --open"),
        ("Collect diagnostics for a bug report", "bundle report.tar.gz"),
        ("Create a network that other machines dial by name", "init acme --advertise office.example.org"),
        ("List the unused invitations", "invite --list"),
        ("Join with the line that `invite` has printed", "join sorcha-invite-1.CgZzcGlm..."),
        ("Join again, and keep this machine's transactions", "join --replace sorcha-invite-1.CgZzcGlm..."),
        ("Run a peer in the foreground", "run --config peer.yaml"),
        ("Run a temporary peer that commands find without --api", "dev --port 7451"),
        ("Share a private register with two peers", "register create payroll --members berlin,paris"),
        ("Copy the peer to a disk, encrypted", "backup write /mnt/backup --key-file backup.key"),
        ("Rehearse a restore", "backup drill /mnt/backup --key-file backup.key"),
        (
            "Serve applications on other machines",
            "application init apps --serving-peer office=10.0.0.2 --read orders",
        ),
        ("Add an application with its token", "application add apps --application till --write orders"),
        ("Check a file before you restart the peer", "config check peer.yaml"),
        ("Preview a removal", "remove laptop --dry-run"),
        ("Undo a removal", "readmit laptop"),
        ("Dial the office at its new address", "connect office.example.org:7450"),
        ("Hand over all transactions, and leave the network", "drain --leave"),
        ("Test whether the router forwards a port", "nat --map 7450"),
        (
            "List the members in a backup, without changing anything",
            "recover /mnt/backup --key-file backup.key",
        ),
        ("List what a stolen machine has signed", "audit --since 2030-01-31T12:00:00Z"),
        ("Verify the store of a stopped peer", "store check /var/lib/sorcha"),
        ("See when this peer's certificate expires", "cert show"),
        ("Get a certificate from an operator", "enrol --server operator.example.org:7460 --token-file token"),
    ],
};

pub(super) const EXIT_CODES: &str =
    "Exit codes: 0 ok, 1 failed, 2 usage or bad input, 3 unreachable, 4 refused, 5 timed out.";

/// The commands that act only on what their own arguments name.
pub(super) const COMMANDS_WITHOUT_PEER: &[&[&str]] = &[
    &["init"],
    &["join"],
    &["recover"],
    &["run"],
    &["dev"],
    &["nat"],
    &["verify"],
    &["metrics"],
    &["application"],
    &["completions"],
    &["config", "reference"],
    &["cert", "create-ca"],
    &["cert", "issue"],
    &["cert", "network"],
    &["backup", "key"],
    &["backup", "verify"],
    &["backup", "accept-loss"],
    &["backup", "drill"],
    &["backup", "roots"],
    &["backup", "extract-erased"],
];

pub(super) const CONSUME: &str = "\
A command gets the variables SORCHA_ID, SORCHA_REGISTER, SORCHA_ORIGIN, SORCHA_PUBLISHED, SORCHA_SEQUENCE, SORCHA_LATE and \
SORCHA_ATTEMPT, each header as in SORCHA_HEADER_CONTENT_TYPE, and all headers as JSON in SORCHA_HEADERS. A post to an https:// URL \
obeys HTTPS_PROXY and NO_PROXY. --timeout limits one run of the command or one post, and is an hour by default.

To fail over between peers, give --api or SORCHA_API the https:// addresses of their ports for applications, with commas between them. \
The command then reads SORCHA_CA or SORCHA_CA_FILE, and SORCHA_TOKEN or SORCHA_TOKEN_FILE, as the client libraries do.";

pub(super) const SECOND_PEER: &str = "\
For a second peer on this machine, give both a new --config and a new --state. The command refuses a state directory that a running peer \
uses, or that holds the certificate of a peer with another name. An invitation stays valid after such a refusal.";

pub(super) const STATUS: &str = "\
Which command answers what:
  status --all  Does anything in the network need me?
  members       Which machines belong to the network, and are they up to date?
  peers         Why is this peer not connected to another one?
  links         How much traffic does each connection carry?

If a peer does not use /etc/sorcha/peer.yaml, `status` adds --config to the commands that it advises for the peer's own machine. A peer \
does not know the files of other peers, so add --config yourself when you run the advice on another machine.";

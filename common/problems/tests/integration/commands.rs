//! How commands are worded, parsed and directed to a peer.

use sorcha_problems::{Code, Command, Problem, Program};

#[test]
fn a_name_in_a_command_stays_one_argument() {
    let show = |name: &str| Command::new(Program::Other, ["show"]).with_name(name).to_string();
    assert_eq!(show("shop/billing"), "show shop/billing");
    assert_eq!(show("it's $HOME"), r"show 'it'\''s $HOME'");
    assert_eq!(show("--all"), "show -- --all");
    assert_eq!(show(""), "show ''");
}

#[test]
fn a_shell_reads_the_arguments_that_were_given() {
    let arguments = ["pods,jobs", "app=a", "it's $HOME", "", "a=b c", ">", r#"{"a":1}"#, "\\"];
    let command = Command::kubectl(arguments);
    assert!(command.to_string().starts_with("kubectl pods,jobs app=a '"), "{command}");
    assert_eq!(Command::parse(&command.to_string()).as_ref(), Some(&command));
    let line = command.run_by(Command::new(Program::Other, ["printf", "%s\\n"])).to_string();
    let output = std::process::Command::new("sh").args(["-c", &line]).output().unwrap();
    assert_eq!(String::from_utf8(output.stdout).unwrap().lines().collect::<Vec<_>>(), arguments);
}

#[test]
fn a_parsed_command_keeps_its_text() {
    assert_eq!(Command::parse(""), None);
    for (line, program) in [
        ("sorcha-peer cursors show 'a,b'", Program::Peer),
        ("sorcha-bridge save 1 >> a", Program::Bridge),
        ("kubectl sorcha", Program::Plugin),
        ("kubectl  logs 'cut off ", Program::Kubectl),
        ("A='b c' sorcha-peer status", Program::Other),
        (" ä\\", Program::Other),
    ] {
        let command = Command::parse(line).unwrap();
        assert_eq!((command.to_string().as_str(), command.program()), (line, program));
    }
}

#[test]
fn a_name_is_not_taken_for_an_option() {
    assert!(Command::kubectl(["get", "--namespace=a"]).has_option("--namespace"));
    for line in ["kubectl exec a -- tail -n 1", "kubectl get 'a -n b'"] {
        assert!(!Command::parse(line).unwrap().has_option("-n"), "{line}");
    }
}

#[test]
fn only_the_commands_for_the_peer_with_the_problem_select_it() {
    let mut problem = Problem::new(Code::PeerBanned, "a", "")
        .with_command("`sorcha-peer members`, `sorcha-peer unban a`, `members`:", Command::peer(["bans"]));
    problem.select_peer(&[("--peer", "a")]);
    assert_eq!(
        problem.advice(),
        "`sorcha-peer --peer a members`, `sorcha-peer unban a`, `members`: sorcha-peer --peer a bans"
    );
}

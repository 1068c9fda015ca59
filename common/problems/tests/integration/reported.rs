//! The commands that another machine may propose.

use sorcha_problems::{Code, Command, Problem, accept_reported};

fn accept(step: &str, command: &str) -> String {
    let problem = Problem::new(Code::CursorParked, "billing", "").with_step(step);
    accept_reported(Problem { command: Command::parse(command), ..problem }, "paris").advice()
}

#[test]
fn harmless_steps_stay() {
    assert_eq!(accept("Enlarge the disk.", ""), "Enlarge the disk.");
    let step = "Run `sorcha-peer cursors retry billing`. See why:";
    let command = "sorcha-peer cursors parked billing";
    assert_eq!(accept(step, command), format!("{step} {command}"));
}

#[test]
fn any_other_command_is_replaced() {
    for command in [
        "echo hello",
        "sudo sorcha-peer remove office",
        "sudo sorcha-peer promote",
        "sorcha-peer store accept-loss",
        "sorcha-peer status mute NoLinks",
        "sorcha-peer cursors show a;date",
        "sorcha-peer cursors show $(date)",
        "sorcha-peer cursors show --help",
        "sorcha-peer cursors show a --api other.invalid",
    ] {
        for advice in [accept("Run:", command), accept(&format!("Run `{command}`."), "")] {
            assert_eq!(advice, "See the next step on paris: sorcha-peer status", "{command}");
        }
    }
}

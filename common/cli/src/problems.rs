//! Prints a list of problems. `sorcha-peer`, `kubectl sorcha` and local mode all use this layout.

use sorcha_problems::wording::count;
use sorcha_problems::{Problem, Severity, summary};

use crate::console::{Console, Failure, Tone};
use crate::{escape, text, wrap};

/// The length of "warning", the longest label.
const LABEL_WIDTH: usize = 7;

/// Prints the headline of a peer or a network, and its problems after a blank line.
pub fn print(console: &mut Console<'_>, name: &str, problems: &[Problem]) -> Result<(), Failure> {
    let worst = problems.iter().filter(|problem| !problem.is_muted()).map(|problem| problem.severity).max();
    let headline = console.tone(worst.map_or(Tone::Good, tone_of), &summary(problems));
    writeln!(console.out, "{}: {headline}", escape::text(name))?;
    print_list(console, problems)
}

/// Prints the problems after a blank line, if there are any.
pub fn print_list(console: &mut Console<'_>, problems: &[Problem]) -> Result<(), Failure> {
    if problems.is_empty() {
        return Ok(());
    }
    let list = lines(problems, console.colour, console.out_width).join("\n");
    console.print(&format!("\n{list}\n"))
}

/// Prints the headline of a peer or a network whose problems cannot be known.
pub fn print_unknown(console: &mut Console<'_>, name: &str, why: &str) -> Result<(), Failure> {
    let unknown = console.tone(Tone::Warning, "unknown");
    Ok(writeln!(console.out, "{}: {unknown}, {}", escape::text(name), escape::text(why))?)
}

/// Each problem, with its next step below it. On a terminal of `width` columns, the sentences go below the
/// code, and the command gets a line of its own, so that it can be copied whole.
pub fn lines(problems: &[Problem], colour: bool, width: Option<usize>) -> Vec<String> {
    let code_width =
        problems.iter().map(|problem| escape::text(&problem.code).chars().count()).max().unwrap_or(0);
    let indent = " ".repeat(2 + LABEL_WIDTH + 2 + code_width + 2);
    let mut lines = Vec::new();
    for problem in problems {
        let (label, tone) = if problem.is_muted() {
            ("muted", Tone::Dim)
        } else {
            (problem.severity.as_str(), tone_of(problem.severity))
        };
        let code = escape::text(&problem.code);
        let padding = " ".repeat(code_width - code.chars().count());
        let head = format!("{label:<LABEL_WIDTH$}  {code}{padding}");
        let head = if colour { tone.paint(&head) } else { head };
        let message = escape::text(&problem.message);
        let muted =
            problem.is_muted().then(|| format!("Muted until {}.", text::second(problem.muted_until_unix_ms)));
        if let Some(width) = width {
            lines.push(format!("  {head}"));
            let sentences =
                [message, escape::text(&problem.next_step)].into_iter().filter(|text| !text.is_empty());
            lines.extend(sentences.map(|text| wrap::hang(wrap::INDENT, &text, width)));
            if let Some(command) = &problem.command {
                lines.push(wrap::indent_command(&escape::text(&command.to_string()), width));
            }
            lines.extend(muted.map(|text| wrap::hang(wrap::INDENT, &text, width)));
        } else {
            lines.push(format!("  {head}  {message}"));
            let advice = Some(escape::text(&problem.advice())).filter(|advice| !advice.is_empty());
            lines.extend(advice.into_iter().chain(muted).map(|text| format!("{indent}{text}")));
        }
    }
    lines
}

/// `--check`: fails if one of the problems is not muted.
pub fn check(problems: &[Problem]) -> Result<(), Failure> {
    match problems.iter().filter(|problem| !problem.is_muted()).count() {
        0 => Ok(()),
        found => Err(Failure::Failed(format!("the check found {}", count(found as u64, "problem")))),
    }
}

fn tone_of(severity: Severity) -> Tone {
    match severity {
        Severity::Warning => Tone::Warning,
        Severity::Error => Tone::Bad,
    }
}

#[cfg(test)]
mod tests {
    use sorcha_problems::{Code, Command};

    use super::*;

    #[test]
    fn problems_are_aligned_and_escaped_and_a_muted_one_passes_the_check() {
        let away = Problem::new(Code::PeerAway, "paris", "paris is away.")
            .with_command("Run there:", Command::peer(["status"]));
        let parked = Problem::new(Code::CursorParked, "billing", "billing\x1b[2J has parked.");
        let problems = [away, Problem { muted_until_unix_ms: 1000, ..parked }];
        let mut out = Vec::new();
        let mut err = Vec::new();
        print(&mut Console::plain("sorcha-peer", &mut out, &mut err), "berlin", &problems).unwrap();
        let expected = r"berlin: working, 1 problem, 1 muted

  warning  PeerAway      paris is away.
                         Run there: sorcha-peer status
  muted    CursorParked  billing\u{1b}[2J has parked.
                         Muted until 1970-01-01T00:00:01Z.
";
        assert_eq!(String::from_utf8(out).unwrap(), expected);
        assert_eq!(check(&problems).unwrap_err().code(), 1);
        check(&problems[1..]).unwrap();
    }
}

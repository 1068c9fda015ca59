//! Finds mistakes in the definition of a command line, for the tests of each program. clap's own
//! `debug_assert` checks nothing here, because the workspace builds without debug assertions.

use std::collections::BTreeSet;
use std::fmt::Debug;

use clap::{Arg, Command};

/// The fields in which clap's `Arg` and `ArgGroup` name other arguments.
const REFERENCE_FIELDS: [&str; 5] = ["args", "conflicts", "overrides", "requires", "r_unless"];

/// The mistakes in a command and all its subcommands, each as a line that names its command.
pub fn find_mistakes(mut program: Command) -> Vec<String> {
    // This adds `--help`, and copies global options to the subcommands.
    program.build();
    let mut mistakes = Vec::new();
    let mut pending = vec![(program.get_name().to_owned(), &program)];
    while let Some((path, command)) = pending.pop() {
        let found = [find_duplicates(command), find_bad_references(command), find_misplaced(command)];
        mistakes.extend(found.iter().flatten().map(|mistake| format!("{path}: {mistake}")));
        pending
            .extend(command.get_subcommands().map(|child| (format!("{path} {}", child.get_name()), child)));
    }
    mistakes
}

fn find_duplicates(command: &Command) -> Vec<String> {
    let mut names: Vec<String> =
        command.get_groups().map(|group| format!("the id {}", group.get_id())).collect();
    for arg in command.get_arguments() {
        names.push(format!("the id {}", arg.get_id()));
        let long = arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default());
        names.extend(long.map(|name| format!("--{name}")));
        let short = arg.get_short().into_iter().chain(arg.get_all_short_aliases().unwrap_or_default());
        names.extend(short.map(|letter| format!("-{letter}")));
    }
    for child in command.get_subcommands() {
        names.extend(
            child.get_all_aliases().chain([child.get_name()]).map(|name| format!("the command {name}")),
        );
    }
    let mut seen = BTreeSet::new();
    names.iter().filter(|name| !seen.insert(*name)).map(|name| format!("{name} is defined twice")).collect()
}

fn find_bad_references(command: &Command) -> Vec<String> {
    let arguments = command.get_arguments().map(|arg| (arg.get_id().as_str(), list_references(arg)));
    let groups = command.get_groups().map(|group| (group.get_id().as_str(), list_references(group)));
    let definitions: Vec<_> = arguments.chain(groups).collect();
    let mut mistakes = Vec::new();
    for (id, references) in &definitions {
        for reference in references {
            if !definitions.iter().any(|(other, _)| other == reference && other != id) {
                mistakes.push(format!("{id} refers to {reference}, which is no other argument or group"));
            }
        }
    }
    mistakes
}

/// Reads the debug output, because clap has no getters for most references.
fn list_references(definition: &dyn Debug) -> Vec<String> {
    let text = format!("{definition:#?}");
    let lists = REFERENCE_FIELDS.iter().filter_map(|field| {
        let (_, rest) = text.split_once(&format!("\n    {field}: [\n"))?;
        rest.split("\n    ]").next()
    });
    // Deeper lines hold the values of conditions, such as that of `requires_if`.
    let lines = lists.flat_map(str::lines).filter(|line| !line.starts_with(&" ".repeat(16)));
    lines.filter_map(|line| line.split('"').nth(1)).map(str::to_owned).collect()
}

fn find_misplaced(command: &Command) -> Vec<String> {
    let mut mistakes = Vec::new();
    for arg in command.get_arguments() {
        if arg.is_global_set() && arg.is_required_set() {
            mistakes.push(format!("{} is both global and required", arg.get_id()));
        }
        if arg.is_positional() && !arg.get_action().takes_values() {
            mistakes.push(format!("{} is a flag without a name", arg.get_id()));
        }
    }
    let positionals: Vec<&Arg> = command.get_positionals().filter(|arg| !arg.is_last_set()).collect();
    for (earlier, later) in positionals.iter().zip(positionals.iter().skip(1)) {
        let is_ambiguous = if later.is_required_set() {
            !earlier.is_required_set() && !command.is_allow_missing_positional_set()
        } else {
            earlier.get_num_args().is_some_and(|count| count.max_values() > 1)
        };
        if is_ambiguous {
            mistakes.push(format!("{} takes the value of {}", earlier.get_id(), later.get_id()));
        }
    }
    mistakes
}

#[cfg(test)]
mod tests {
    use clap::{ArgAction, ArgGroup};

    use super::*;

    #[test]
    fn each_kind_of_mistake_is_found_in_a_subcommand() {
        let check = |child: Command| {
            let output = Arg::new("output").long("output").short('o').global(true);
            find_mistakes(Command::new("shop").arg(output).subcommand(child))
        };
        let sell = || Command::new("sell");
        let price = || Arg::new("price").long("price");
        assert_eq!(check(sell().arg(price().requires_if("0", "output"))), [""; 0]);
        for (child, expected) in [
            (sell().arg(price().short('o')), "-o is defined twice"),
            (sell().arg(price().alias("help")), "--help is defined twice"),
            (sell().arg(price()).group(ArgGroup::new("price")), "the id price is"),
            (sell().subcommands([sell(), Command::new("buy").alias("sell")]), "the command sell is"),
            (sell().arg(price().requires("tax")), "price refers to tax"),
            (sell().arg(price().requires("price")), "price refers to price"),
            (sell().arg(price().conflicts_with("tax")), "price refers to tax"),
            (sell().arg(price().overrides_with("tax")), "price refers to tax"),
            (sell().arg(price().required_unless_present("tax")), "price refers to tax"),
            (sell().group(ArgGroup::new("cost").arg("tax")), "cost refers to tax"),
            (sell().arg(price().global(true).required(true)), "price is both"),
            (sell().arg(Arg::new("now").action(ArgAction::SetTrue)), "now is a flag"),
            (sell().args([Arg::new("item"), Arg::new("buyer").required(true)]), "item takes"),
            (sell().args([Arg::new("item").num_args(1..), Arg::new("buyer")]), "item takes"),
        ] {
            let found = check(child);
            assert!(
                found.len() == 1 && found[0].starts_with(&format!("shop sell: {expected}")),
                "{expected}: {found:?}"
            );
        }
    }
}

//! The output of `status` and `available`.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::Value;
use sorcha_cli::text::second;
use sorcha_cli::{Cell, Console, Failure, Format, Tone, escape};

use super::remote::BridgeAddress;
use crate::registers::offers::Offer;
use crate::registers::plan::Role;
use crate::registers::status::{RegisterStatus, State, Visibility};
use crate::serve::{AVAILABLE_PATH, INSTALLATION_PATH, InstallationStatus, REGISTERS_PATH};

fn short(uri: &str) -> &str {
    uri.rsplit('/').next().unwrap_or_default()
}

/// The name of a peer, or its URI if another peer in the same output has that name.
fn unique_name<'a>(uri: &'a str, shown: &BTreeSet<&String>) -> &'a str {
    let is_doubtful = shown.iter().any(|other| other.as_str() != uri && short(other) == short(uri));
    if is_doubtful { uri } else { short(uri) }
}

/// A state as JSON has it, in its colour.
fn state_cell(state: impl Serialize) -> Cell {
    let state = serde_json::to_value(state).unwrap_or_default();
    match state.as_str().unwrap_or_default() {
        state @ "current" => Cell::toned(state, Tone::Good),
        state @ ("failed" | "refused" | "forked" | "ahead") => Cell::toned(state, Tone::Bad),
        state => Cell::toned(state, Tone::Warning),
    }
}

/// Prints a further table after an empty line, unless it has no rows.
fn print_section(
    console: &mut Console<'_>,
    head: &[&str],
    rows: impl Iterator<Item = Vec<Cell>>,
) -> Result<(), Failure> {
    let mut rows = rows.peekable();
    if rows.peek().is_none() {
        return Ok(());
    }
    writeln!(console.out)?;
    console.table(head, rows)
}

pub(super) async fn show_status(
    bridge: &BridgeAddress,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if format == Format::Table {
        show_registers(bridge, console).await?;
    } else {
        console.value(format, &bridge.get::<Vec<Value>>(REGISTERS_PATH).await?)?;
    }
    let installation: InstallationStatus = bridge.get(INSTALLATION_PATH).await?;
    for warning in &installation.warnings {
        if format == Format::Table {
            writeln!(console.out, "\nwarning: {}", escape::text(warning))?;
        } else {
            writeln!(console.err, "warning: {}", escape::text(warning))?;
        }
    }
    Ok(())
}

async fn show_registers(bridge: &BridgeAddress, console: &mut Console<'_>) -> Result<(), Failure> {
    let registers: Vec<RegisterStatus> = bridge.get(REGISTERS_PATH).await?;
    if registers.is_empty() {
        // The choices are in the peer, which only this route asks.
        let message = match bridge.get::<Value>(AVAILABLE_PATH).await {
            Err(Failure::Unreachable(reason)) => format!("what is shared is not known: {reason}"),
            _ => {
                "no register is shared: run `sorcha-bridge share`, or `available` and `subscribe`".to_owned()
            }
        };
        return Ok(writeln!(console.out, "{}", escape::text(&bridge.adapt_text(&message)))?);
    }
    let mut peers = BTreeSet::new();
    for RegisterStatus { home, writers, readers, copies, .. } in &registers {
        peers.extend(
            [home].into_iter().chain(writers).chain(readers).chain(copies.iter().map(|copy| &copy.peer)),
        );
    }
    let row = |it: &RegisterStatus| {
        let numbers = [it.dockets, it.behind].map(|number| Cell::new(number.to_string()));
        let names = [&it.id, &it.name, unique_name(&it.home, &peers)].map(Cell::new);
        names
            .into_iter()
            .chain([state_cell(it.state)])
            .chain(numbers)
            .chain([Cell::new(bridge.adapt_text(&problem(it)))])
            .collect()
    };
    console.table(
        &["REGISTER", "NAME", "HOME", "STATE", "DOCKETS", "BEHIND", "PROBLEM"],
        registers.iter().map(row),
    )?;
    let submissions = registers.iter().flat_map(|register| &register.submissions);
    let rows = submissions
        .map(|it| vec![Cell::new(&it.transaction_id), state_cell(it.state), Cell::new(&it.reason)]);
    print_section(console, &["SUBMITTED TRANSACTION", "STATE", "REASON"], rows)?;
    print_section(
        console,
        &["ACCESS TO", "MAY READ", "MAY SUBMIT"],
        registers.iter().filter_map(|register| access_row(register, &peers)),
    )?;
    let rows = registers.iter().flat_map(|register| register.copies.iter().map(move |copy| (register, copy)));
    let rows = rows.map(|(register, copy)| {
        let numbers =
            [copy.dockets.to_string(), copy.behind.to_string(), second(copy.reported_unix_ms)].map(Cell::new);
        [Cell::new(unique_name(&copy.peer, &peers)), Cell::new(&register.id), state_cell(copy.state)]
            .into_iter()
            .chain(numbers)
            .collect()
    });
    print_section(console, &["COPY AT", "REGISTER", "STATE", "DOCKETS", "BEHIND", "REPORTED"], rows)?;
    print_warnings(console, &registers)?;
    print_problems(bridge, console, &registers)
}

/// They come after the tables, which scripts read from the first line on.
fn print_problems(
    bridge: &BridgeAddress,
    console: &mut Console<'_>,
    registers: &[RegisterStatus],
) -> Result<(), Failure> {
    let mut problems = sorcha_problems::merge(registers.iter().map(|register| register.problems.clone()));
    if problems.is_empty() {
        if registers.iter().all(|it| matches!(it.state, State::Current) && problem(it).is_empty()) {
            // Scripts would take a further line of the standard output for a row.
            writeln!(console.err, "\nbridge: working")?;
        }
        return Ok(());
    }
    for found in &mut problems {
        found.command = found.command.take().map(|command| bridge.adapt_command(command));
    }
    writeln!(console.out)?;
    sorcha_cli::problems::print(console, "bridge", &problems)
}

fn problem(register: &RegisterStatus) -> String {
    match (register.state, register.warnings.first()) {
        _ if !register.error.is_empty() => register.error.clone(),
        (State::Unheard | State::Waiting, Some(reason)) => reason.clone(),
        _ if !register.refused.is_empty() => format!("refused {}", register.refused),
        _ => String::new(),
    }
}

/// A replica that may only read does not know the writers.
fn access_row(register: &RegisterStatus, peers: &BTreeSet<&String>) -> Option<Vec<Cell>> {
    let names = |uris: &mut dyn Iterator<Item = &String>| {
        uris.map(|uri| unique_name(uri, peers)).collect::<Vec<_>>().join(", ")
    };
    let (readers, writers) = match register.sharing {
        Visibility::None => return None,
        Visibility::Public => ("every peer".to_owned(), "every peer".to_owned()),
        Visibility::Private => {
            let members =
                names(&mut [&register.home].into_iter().chain(&register.writers).chain(&register.readers));
            let is_known = register.role == Role::Home || !register.writers.is_empty();
            let writers = names(&mut [&register.home].into_iter().chain(&register.writers));
            (members, if is_known { writers } else { "not this installation".to_owned() })
        }
    };
    Some(vec![Cell::new(&register.id), Cell::new(readers), Cell::new(writers)])
}

/// Each warning once, however many registers have it.
fn print_warnings(console: &mut Console<'_>, registers: &[RegisterStatus]) -> Result<(), Failure> {
    let mut warnings: BTreeMap<&String, Vec<&str>> = BTreeMap::new();
    for register in registers {
        let is_shown = |warning: &str| {
            warning == problem(register) || register.problems.iter().any(|it| it.message.contains(warning))
        };
        for warning in register.warnings.iter().filter(|warning| !is_shown(warning)) {
            warnings.entry(warning).or_default().push(&register.id);
        }
    }
    if !warnings.is_empty() {
        writeln!(console.out)?;
    }
    for (warning, ids) in warnings {
        let which =
            if let [id] = ids.as_slice() { (*id).to_owned() } else { format!("{} registers", ids.len()) };
        writeln!(console.out, "{}", escape::text(&format!("warning for {which}: {warning}")))?;
    }
    Ok(())
}

pub(super) async fn show_available(
    bridge: &BridgeAddress,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let offers: Vec<Offer> = bridge.get(AVAILABLE_PATH).await?;
    if format != Format::Table {
        return console.value(format, &offers);
    }
    if offers.is_empty() {
        return Ok(writeln!(
            console.out,
            "no register is offered to this installation: run `sorcha-bridge share` at its home"
        )?);
    }
    let homes: BTreeSet<&String> = offers.iter().map(|offer| &offer.home).collect();
    let row = |offer: &Offer| {
        let home = unique_name(&offer.home, &homes);
        let access = match (offer.sharing, offer.may_submit) {
            (Visibility::Public, _) => "public",
            (_, true) => "read and submit",
            (_, false) => "read",
        };
        let subscribed = if offer.subscribed { "yes" } else { "no" };
        [&offer.id, &offer.name, home, &offer.dockets.to_string(), access, subscribed].map(Cell::new).into()
    };
    console.table(&["REGISTER", "NAME", "HOME", "DOCKETS", "ACCESS", "SUBSCRIBED"], offers.iter().map(row))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_problem_is_the_error_then_the_reason_for_waiting_then_a_refusal() {
        for (state, error, refused, shown) in [
            (State::Waiting, "an error", "docket 3", "an error"),
            (State::Waiting, "", "docket 3", "a warning"),
            (State::Unheard, "", "", "a warning"),
            (State::Current, "", "docket 3", "refused docket 3"),
            (State::Current, "", "", ""),
        ] {
            let register = RegisterStatus {
                state,
                error: error.to_owned(),
                refused: refused.to_owned(),
                warnings: vec!["a warning".to_owned()],
                ..RegisterStatus::default()
            };
            assert_eq!(problem(&register), shown);
        }
    }
}

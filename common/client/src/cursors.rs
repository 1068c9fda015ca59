//! The command `cursors`: lists, shows and deletes the cursors of a peer. A cursor is a subscriber's place in the peer's transactions,
//! which the peer stores under a name.

use clap::Subcommand;
use serde::Serialize;
use sorcha_cli::escape;
use sorcha_cli::{Cell, Console, Failure, Format, Tone};
use sorcha_proto::v1::{Cursor, DeleteCursorRequest, ListCursorsRequest};

use crate::client::Ask;
use crate::print_list;

/// The subcommands of `cursors`.
#[derive(Debug, Subcommand)]
pub enum CursorsVerb {
    /// List all cursors
    List,
    /// Show one cursor
    Show {
        /// Its name
        name: String,
    },
    /// Delete a cursor, and end its subscription
    Delete {
        /// Its name
        name: String,
    },
}

/// `cursors`.
pub async fn cursors(ask: &impl Ask, verb: &CursorsVerb, console: &mut Console<'_>) -> Result<(), Failure> {
    let client = ask.connect().await?;
    if let CursorsVerb::Delete { name } = verb {
        let request = DeleteCursorRequest { name: name.clone() };
        client.answer(client.node().delete_cursor(request)).await?;
        return Ok(());
    }
    let found = client.answer(client.node().list_cursors(ListCursorsRequest {})).await?;
    let CursorsVerb::Show { name } = verb else {
        return print(console, ask.output(), &found, &found.cursors);
    };
    let cursor = found.cursors.iter().find(|cursor| cursor.name == *name).ok_or_else(|| {
        let list = console.verb(&ask.options(), "cursors list");
        Failure::Refused(format!("there is no cursor '{}' here: {list} names them", escape::text(name)))
    })?;
    print(console, ask.output(), cursor, std::slice::from_ref(cursor))
}

fn print(
    console: &mut Console<'_>,
    format: Format,
    value: &impl Serialize,
    cursors: &[Cursor],
) -> Result<(), Failure> {
    let row = |cursor: &Cursor| {
        let subscribed =
            if cursor.subscribed { Cell::toned("yes", Tone::Good) } else { Cell::toned("no", Tone::Dim) };
        vec![
            Cell::new(&cursor.name),
            Cell::new(cursor.position.to_string()),
            Cell::new(cursor.ahead.to_string()),
            Cell::new(cursor.behind.to_string()),
            subscribed,
            if cursor.gap { Cell::toned("yes", Tone::Bad) } else { Cell::toned("no", Tone::Dim) },
        ]
    };
    let head = ["NAME", "POSITION", "AHEAD", "BEHIND", "SUBSCRIBED", "GAP"];
    print_list(console, format, value, cursors, "there is no cursor", &head, row)
}

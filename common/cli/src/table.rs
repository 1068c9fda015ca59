//! Lays out a table for a terminal, without cutting a value.
//!
//! A table that is too wide first loses its empty columns. Then its last columns move below each row, as
//! `HEADING: value`. A moved value that all rows share is printed once, below the table.

use console::measure_text_width as measure;

use crate::wrap::{GAP, INDENT, hang};

/// The narrowest column in which sentences are wrapped (guess: five words).
const WRAPPED_WIDTH_MIN: usize = 30;

/// A column's heading, followed by its values. They may be coloured.
pub(crate) struct Column(pub(crate) Vec<String>);

impl Column {
    fn values(&self) -> &[String] {
        &self.0[1..]
    }

    fn width(&self) -> usize {
        self.0.iter().map(|text| measure(text)).max().unwrap_or(0)
    }

    fn is_blank(&self) -> bool {
        !self.values().is_empty() && self.values().iter().all(|value| measure(value) == 0)
    }

    fn is_uniform(&self) -> bool {
        self.values().len() > 1 && self.values().windows(2).all(|pair| pair[0] == pair[1])
    }

    fn can_wrap_in(&self, room: usize) -> bool {
        room >= WRAPPED_WIDTH_MIN && self.values().iter().any(|value| value.contains(' '))
    }
}

/// The lines of a table on a terminal of this width. All columns have the same length.
pub(crate) fn fit(mut columns: Vec<Column>, width: usize) -> Vec<String> {
    if width_with_gaps(&columns) > width + GAP.len() {
        columns.retain(|column| !column.is_blank());
    }
    let (kept, moved) = columns.split_at(count_fitting(&columns, width));
    let Some((last, leading)) = kept.split_last() else { return Vec::new() };
    let (shared, moved): (Vec<&Column>, Vec<&Column>) = moved.iter().partition(|column| column.is_uniform());
    let widths: Vec<usize> = leading.iter().map(Column::width).collect();
    let mut lines = Vec::new();
    for (row, last_text) in last.0.iter().enumerate() {
        let mut prefix = String::new();
        for (column, column_width) in leading.iter().zip(&widths) {
            let text = &column.0[row];
            prefix.push_str(text);
            prefix.push_str(&" ".repeat(column_width - measure(text) + GAP.len()));
        }
        lines.push(hang(&prefix, last_text, width));
        if row > 0 {
            lines.extend(list_values(&moved, row, width));
        }
    }
    for column in shared {
        lines.push(hang("", &format!("{} (all rows): {}", column.0[0], column.0[1]), width));
    }
    lines
}

fn width_with_gaps(columns: &[Column]) -> usize {
    columns.iter().map(|column| column.width() + GAP.len()).sum()
}

/// How many columns stay side by side. The first always stays.
fn count_fitting(columns: &[Column], width: usize) -> usize {
    let fits = |(index, column): &(usize, &Column)| {
        let room = width.saturating_sub(width_with_gaps(&columns[..*index]));
        *index == 0 || column.width() <= room || column.can_wrap_in(room)
    };
    columns.iter().enumerate().take_while(fits).count()
}

/// The values of one row with their headings, as many in a line as fit.
fn list_values(columns: &[&Column], row: usize, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for column in columns.iter().filter(|column| measure(&column.0[row]) > 0) {
        let item = format!("{}: {}", column.0[0], column.0[row]);
        match lines.last_mut() {
            Some(line) if INDENT.len() + measure(line) + GAP.len() + measure(&item) <= width => {
                line.extend([GAP, &item]);
            }
            _ => lines.push(item),
        }
    }
    lines.iter().map(|line| hang(INDENT, line, width)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wide_table_keeps_every_value() {
        let columns = [
            ["NAME", "東京都", "b"],
            ["SITE", "", ""],
            ["UP", "1", "2"],
            ["ERROR", "", "refused"],
            ["V", "4", "4"],
        ];
        let columns = columns.map(|texts| Column(texts.map(str::to_owned).into()));
        let expected = ["NAME    UP", "東京都  1", "b       2", "    ERROR: refused", "V (all rows): 4"];
        assert_eq!(fit(columns.into(), 18), expected);
    }
}

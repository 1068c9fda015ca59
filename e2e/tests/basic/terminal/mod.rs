//! What the programs show on a terminal of 80 columns.

mod effects;
mod export;
mod layout;
mod mistakes;
mod registers;
mod screen;

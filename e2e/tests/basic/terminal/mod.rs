//! What the programs show on a terminal of 80 columns.

mod layout;
mod mistakes;
mod screen;

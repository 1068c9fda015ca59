//! Runs the commands of the README, the tutorials and the recipes, reading them from the pages.

mod coverage;
mod local;
mod offices;
mod page;
mod recipes;
mod terminal;

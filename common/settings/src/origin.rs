//! `Origin`: where the value of a setting comes from, for messages and for `config show`.

use std::fmt;

/// Where a value comes from.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Origin {
    /// A line of the file, from 1.
    Line(u64),
    /// A variable of the environment.
    Environment(String),
    /// Left out, or built in memory.
    #[default]
    Nowhere,
}

impl fmt::Display for Origin {
    /// For a column "from".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line(line) => write!(f, "line {line}"),
            Self::Environment(variable) => f.write_str(variable),
            Self::Nowhere => f.write_str("default"),
        }
    }
}

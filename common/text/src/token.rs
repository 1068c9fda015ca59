//! Cleans an access token that was read from a file or an HTTP header.

use crate::environment::clean_value;
use crate::letters::is_blank;

/// Removes white space, quotes and the word `Bearer` around a token.
pub fn clean_token(text: &str) -> &str {
    let token = clean_value(text);
    let scheme = token.get(..7).filter(|scheme| scheme.eq_ignore_ascii_case("bearer "));
    scheme.map_or(token, |scheme| token[scheme.len()..].trim_matches(is_blank))
}

//! Compares the headers of a transaction with a header of a search, which is `NAME` or `NAME:VALUE`.

/// Splits `NAME` or `NAME:VALUE`. Spaces around the value are ignored.
pub fn split_header(header: &str) -> (&str, Option<&str>) {
    header.split_once(':').map_or((header, None), |(name, value)| (name, Some(value.trim())))
}

/// Whether one of the names and values is the wanted header.
pub fn has_header<'a>(mut headers: impl Iterator<Item = (&'a str, &'a str)>, wanted: &str) -> bool {
    let (wanted_name, wanted_value) = split_header(wanted);
    headers.any(|(name, value)| {
        name.eq_ignore_ascii_case(wanted_name) && wanted_value.is_none_or(|wanted| wanted == value.trim())
    })
}

//! What a peer and its commands must recognise alike in bodies and headers: the terms of a search, and the
//! lines of an export.

pub mod export_line;
pub mod header_matcher;
mod json_style;
pub mod signed_line;
pub mod text_matcher;

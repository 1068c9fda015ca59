//! The manual's page of all REST routes, which `cargo xtask generate` writes.

use std::fmt::Write as _;

use crate::auth::access::Permission;
use crate::rest::parameters::{Location, Parameter, ValueType};
use crate::rest::route::Route;
use crate::rest::routes;

const INTRODUCTION: &str = "\
<!-- Generated from peer/api/src/rest/routes by `cargo xtask generate`; do not edit. -->
# REST routes

This page lists every route of a peer. [Local API](api.md) explains tokens, formats and errors. A running peer also serves the fields of \
each response, at `/openapi.json`.
";

/// Describes every REST route with its parameters, as Markdown.
pub fn routes_markdown() -> String {
    let mut page = INTRODUCTION.to_owned();
    for route in routes::all() {
        describe_route(&mut page, &route);
    }
    page
}

fn describe_route(page: &mut String, route: &Route) {
    let callers = match route.permission {
        Permission::Public | Permission::Application => "",
        Permission::Admin => "Only the administrator may call this route.",
    };
    let summary = format!("{}.", route.docs.summary);
    let sentences = [summary.as_str(), route.docs.description, callers];
    let text: Vec<&str> = sentences.into_iter().filter(|text| !text.is_empty()).collect();
    // Writing to a string does not fail, here and below.
    let _ = write!(page, "\n## `{} {}`\n\n{}\n", route.method.to_uppercase(), route.path, text.join(" "));
    if !route.parameters.is_empty() {
        page.push_str("\n| Parameter | Description | Values |\n|---|---|---|\n");
    }
    for parameter in route.parameters {
        let location = match parameter.location {
            Location::Query => "",
            Location::Path => " (path)",
            Location::Header => " (header)",
        };
        let Parameter { name, description, .. } = parameter;
        let _ = writeln!(page, "| `{name}`{location} | {description} | {} |", describe_values(parameter));
    }
}

fn describe_values(parameter: &Parameter) -> String {
    let mut facts = Vec::new();
    match parameter.value_type {
        ValueType::Text { default: Some(default), .. } if !default.is_empty() => {
            facts.push(format!("default `{default}`"));
        }
        ValueType::Text { .. } | ValueType::Pattern(_) => {}
        ValueType::Number { min, max, default } => {
            facts.extend((max < u64::MAX).then(|| format!("{min} to {max}")));
            facts.extend(default.map(|default| format!("default {default}")));
        }
        ValueType::Millis { max, default } => facts.push(format!("up to {max} ms, default {default} ms")),
        ValueType::Boolean { default } => facts.push(format!("default `{default}`")),
        ValueType::OneOf(words) => facts.push(format!("`{}`; the first is the default", words.join("`, `"))),
    }
    facts.extend(parameter.times_max.map(|times| format!("up to {times} times")));
    facts.extend(parameter.is_required.then(|| "required".to_owned()));
    facts.join(", ")
}

//! The page at `/`, which describes the REST API: rendered from the OpenAPI document, without scripts or
//! files of other origins.

use std::fmt::Write as _;

use crate::rest::openapi::document;
use crate::rest::route::Route;

const STYLE: &str = "body{font:16px/1.5 system-ui,sans-serif;max-width:56rem;margin:2rem auto;padding:0 1rem;color-scheme:light dark}
code,pre{font-family:ui-monospace,monospace;font-size:.9em}pre{padding:.6rem .8rem;border:1px solid #8885;border-radius:.3rem;overflow-x:auto}
h2{margin-top:2.2rem;font-size:1.1rem}h2 code{font-size:1em}.m{text-transform:uppercase;font-weight:700}
table{border-collapse:collapse}td{padding:.15rem 1rem .15rem 0;vertical-align:top}";

pub(super) fn render(routes: &[Route]) -> String {
    let document = document(routes);
    let mut page = String::with_capacity(16 * 1024);
    let title = text(&document["info"]["title"]);
    let about = text(&document["info"]["description"]);
    // Writing to a string cannot fail.
    let _ = write!(
        page,
        "<!doctype html><html lang=en><meta charset=utf-8><meta name=viewport content='width=device-width'><title>{title}</title><style>{STYLE}</style>\n<h1>{title}</h1><p>{about}</p><p><a href=/openapi.json>openapi.json</a></p>\n"
    );
    for route in routes {
        let described = &document["paths"][route.path][route.method];
        let _ = write!(
            page,
            "<section id={}><h2><code><span class=m>{}</span> {}</code></h2><p>{}. {}</p>\n<table>",
            route.id,
            route.method,
            route.path,
            text(&described["summary"]),
            text(&described["description"]),
        );
        for parameter in described["parameters"].as_array().into_iter().flatten() {
            let _ = write!(
                page,
                "<tr><td><code>{}</code><td>{}<td>{}",
                text(&parameter["name"]),
                text(&parameter["in"]),
                text(&parameter["description"]),
            );
        }
        for (code, response) in described["responses"].as_object().into_iter().flatten() {
            let _ =
                write!(page, "<tr><td><code>{code}</code><td>response<td>{}", text(&response["description"]));
        }
        let example = escape(&route.docs.example.replace("HOST", "127.0.0.1:7451"));
        let _ = writeln!(page, "</table><pre>{example}</pre></section>");
    }
    page
}

/// The texts of the document are Markdown with nothing but `code`.
fn text(value: &serde_json::Value) -> String {
    let mut html = String::new();
    for (at, part) in escape(value.as_str().unwrap_or_default()).split('`').enumerate() {
        html.push_str(match at {
            0 => "",
            _ if at % 2 == 1 => "<code>",
            _ => "</code>",
        });
        html.push_str(part);
    }
    html
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rest::routes;

    #[test]
    fn the_page_shows_every_route_and_loads_nothing() {
        let routes = routes::all();
        let html = render(&routes);
        for route in &routes {
            assert!(html.contains(&format!("<section id={}>", route.id)), "{}", route.id);
        }
        // Markdown other than code would appear unformatted.
        for foreign in ["<script", "src=", "@import", "url(", "`"] {
            assert!(!html.contains(foreign), "{foreign}");
        }
        assert_eq!(
            html.matches("<code").count(),
            html.matches("</code>").count(),
            "an odd number of backticks"
        );
        assert!(html.contains("with <code>after</code> set to the page's <code>next</code>"));
    }
}

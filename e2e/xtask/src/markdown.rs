//! Finds the links and the anchors of a Markdown page, for `cargo xtask tidy` and `cargo xtask docs`.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Component, Path, PathBuf};

/// An inline link to a file of the repository: `[text](file#anchor)`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Link<'a> {
    pub(crate) text: &'a str,
    /// Relative to the root of the repository.
    pub(crate) file: PathBuf,
    pub(crate) anchor: Option<&'a str>,
    /// The bytes of the whole link in the searched text.
    pub(crate) span: Range<usize>,
}

/// The links in `text`, which is a part of `page`. Links to web and mail addresses are left out.
pub(crate) fn find_links<'a>(page: &Path, text: &'a str) -> Vec<Link<'a>> {
    let parse = |(middle, _)| {
        let start = find_opening_bracket(&text[..middle]);
        let end = middle + text[middle..].find(')')?;
        let target = text[middle + 2..end].split(' ').next()?;
        let (file, anchor) =
            target.split_once('#').map_or((target, None), |(file, anchor)| (file, Some(anchor)));
        let is_address = target.contains("://") || target.starts_with("mailto:");
        (!is_address).then(|| Link {
            text: &text[start.map_or(0, |start| start + 1)..middle],
            file: resolve(page, file),
            anchor,
            span: start.unwrap_or(0)..end + 1,
        })
    };
    text.match_indices("](").filter_map(parse).collect()
}

/// The last `[` that is still open. The text of a link may contain pairs of brackets.
fn find_opening_bracket(text: &str) -> Option<usize> {
    let mut depth = 1;
    text.rfind(|character| {
        depth += i32::from(character == ']') - i32::from(character == '[');
        depth == 0
    })
}

fn resolve(page: &Path, relative: &str) -> PathBuf {
    if relative.is_empty() {
        return page.to_owned();
    }
    let mut path = page.with_file_name("");
    for part in Path::new(relative).components().filter(|part| *part != Component::CurDir) {
        if part != Component::ParentDir || !path.pop() {
            path.push(part);
        }
    }
    path
}

/// The anchors that GitHub and mdBook give to the headings of a page. A repeated heading gets `-1`, `-2` and
/// so on. Explicit anchors, written as `<a id="name">`, are included.
pub(crate) fn find_anchors(page: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    let mut is_code = false;
    for line in page.lines() {
        is_code ^= line.starts_with("```");
        if is_code {
            continue;
        }
        let tags = line.split("<a id=\"").skip(1).filter_map(|rest| rest.split_once('"'));
        anchors.extend(tags.map(|(id, _)| id.to_owned()));
        if !line.starts_with('#') {
            continue;
        }
        let mut name = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        name.retain(|character| character.is_alphanumeric() || "-_".contains(character));
        let mut anchor = name.clone();
        let mut repeats = 0;
        while !anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{name}-{repeats}");
        }
    }
    anchors
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_are_resolved_from_their_page() {
        let text = "[`pools[]`](../api.md#pools), [web](https://example.org) and [below](#end)";
        let expected = [
            Link { text: "`pools[]`", file: "docs/api.md".into(), anchor: Some("pools"), span: 0..28 },
            Link { text: "below", file: "docs/start/a.md".into(), anchor: Some("end"), span: 61..74 },
        ];
        assert_eq!(find_links(Path::new("docs/start/a.md"), text), expected);
    }

    #[test]
    fn anchors_come_from_headings_outside_code() {
        let page = "# A peer's `store_bytes`?\n```sh\n# comment\n```\n## Limits\n### Limits\n";
        assert_eq!(Vec::from_iter(find_anchors(page)), ["a-peers-store_bytes", "limits", "limits-1"]);
    }

    #[test]
    fn explicit_anchors_count_outside_code() {
        let page = "<a id=\"one\"></a>One, <a id=\"two\"></a>two\n```\n<a id=\"code\"></a>\n```\n";
        assert_eq!(Vec::from_iter(find_anchors(page)), ["one", "two"]);
    }
}

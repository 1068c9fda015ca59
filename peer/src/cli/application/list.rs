//! Edits the text of `applications.yaml`, and keeps the user's comments and layout.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::Range;

use sorcha_peer_api::auth::applications::parse_yaml;
use sorcha_text::{YamlKey, YamlNode, YamlValue, excerpt, read_yaml};

pub(super) const FAILOVER_KEY_FILE: &str = "failover.key";

/// The address of each serving peer, by its name.
pub(super) type Peers = BTreeMap<String, String>;

/// The list with these serving peers in its section `failover`, and all its serving peers. The rest of the
/// text stays as it is.
pub(super) fn add_peers(list: &str, added: &[(String, String)]) -> Result<(String, Peers), String> {
    let documents = parse_yaml(list)?;
    let sections = documents.first().map_or(&[][..], fields_of);
    let position = sections.iter().position(|(key, _)| key.name == "failover");
    let failover = position.map_or(&[][..], |position| fields_of(&sections[position].1));
    let field = |name: &str| failover.iter().find(|(key, _)| key.name == name).map(|(_, node)| node);
    let listed = field("peers").map_or(&[][..], fields_of).iter();
    let listed: Peers =
        listed.filter_map(|(key, node)| Some((key.name.clone(), text_of(node)?.to_owned()))).collect();
    let peers: Peers = listed.clone().into_iter().chain(added.iter().cloned()).collect();
    if peers == listed {
        return Ok((list.to_owned(), peers));
    }
    let key_file = field("keyFile").and_then(text_of).unwrap_or(FAILOVER_KEY_FILE);
    let mut section = format!("failover:\n  keyFile: {}\n  peers:", serde_json::Value::from(key_file));
    for (name, address) in &peers {
        let _ = write!(section, "\n    \"{name}\": \"{address}\"");
    }
    let mut lines: Vec<&str> = list.lines().collect();
    let line_index =
        |position: usize| sections.get(position).map(|(key, _)| key.line.saturating_sub(1) as usize);
    let start = position.and_then(line_index).unwrap_or(lines.len());
    let end = position.and_then(|position| line_index(position + 1)).unwrap_or(lines.len());
    lines.splice(start..end.max(start), [section.as_str()]);
    let changed = lines.join("\n") + "\n";
    // A file in JSON or on one line cannot be changed by lines.
    let count = read_yaml(&changed).ok().and_then(|documents| Some(fields_of(documents.first()?).len()));
    if count != Some(sections.len() + usize::from(position.is_none())) {
        let name = added.first().map_or("", |(name, _)| name);
        return Err(format!("add '{}' to failover.peers with an editor, and run this again", excerpt(name)));
    }
    Ok((changed, peers))
}

/// The list with a further application as its last entry. Each of `fields` is a line of YAML.
pub(super) fn add_entry(list: &str, application: &str, fields: &[String]) -> Result<String, String> {
    let documents = parse_yaml(list)?;
    let mut names = list_names(&documents);
    if names.contains(&application) {
        return Err(format!(
            "it already lists application '{application}': choose another name, or replace its token with `application add-token`"
        ));
    }
    let sections = documents.first().map_or(&[][..], fields_of);
    let position = sections.iter().position(|(key, _)| key.name == "applications");
    let mut lines: Vec<String> = list.lines().map(str::to_owned).collect();
    let count = lines.len();
    let line_index = |position: usize| {
        sections.get(position).map(|(key, _)| count.min(key.line.saturating_sub(1) as usize))
    };
    let start = position.and_then(line_index).unwrap_or(count);
    let next = position.and_then(|position| line_index(position + 1)).unwrap_or(count).max(start);
    // Comments at the end of the section introduce the next one.
    let is_content = |line: &String| line.trim_start().chars().next().is_some_and(|first| first != '#');
    let end = lines[start..next].iter().rposition(is_content).map_or(start, |last| start + last + 1);
    let first_item = lines[start..end].iter().find(|line| line.trim_start().starts_with('-'));
    let indent = " ".repeat(first_item.map_or(0, |line| line.len() - line.trim_start().len()));
    let mut entry = format!("{indent}- name: \"{application}\"");
    for field in fields {
        let _ = write!(entry, "\n{indent}  {field}");
    }
    if names.is_empty() {
        lines.splice(start..end, ["applications:".to_owned(), entry]);
    } else {
        lines.insert(end, entry);
    }
    let changed = lines.join("\n") + "\n";
    names.push(application);
    // A file in JSON or on one line cannot be changed by lines.
    let is_as_wanted = read_yaml(&changed).is_ok_and(|after| {
        let count = after.first().map_or(0, |file| fields_of(file).len());
        list_names(&after) == names && count == sections.len() + usize::from(position.is_none())
    });
    if is_as_wanted {
        Ok(changed)
    } else {
        Err("this command extends only a list whose entries begin with '- ' on their own lines: change the layout".to_owned())
    }
}

/// The name of each entry; empty for an entry without one.
fn list_names(documents: &[YamlNode]) -> Vec<&str> {
    let section = documents.first().and_then(|file| find_field(file, "applications"));
    let entries = section
        .into_iter()
        .flat_map(|(_, node)| items_of(node))
        .filter(|entry| entry.value != YamlValue::Null);
    entries
        .map(|entry| find_field(entry, "name").and_then(|(_, name)| text_of(name)).unwrap_or_default())
        .collect()
}

/// The line of an application's key `tokenSha256`, and its hashes in the order of the file.
pub(super) fn read_token_hashes(list: &str, application: &str) -> Result<(u64, Vec<String>), String> {
    let documents = parse_yaml(list)?;
    let section = documents.first().and_then(|file| find_field(file, "applications"));
    let mut entries = section.into_iter().flat_map(|(_, node)| items_of(node));
    let entry = entries
        .find(|entry| find_field(entry, "name").and_then(|(_, name)| text_of(name)) == Some(application))
        .ok_or_else(|| format!("it lists no application '{application}': check the name"))?;
    let (key, node) = find_field(entry, "tokenSha256").ok_or_else(|| advise_editor(application))?;
    let hashes: Option<Vec<String>> =
        items_of(node).iter().map(|item| text_of(item).map(str::to_owned)).collect();
    Ok((key.line, hashes.ok_or_else(|| advise_editor(application))?))
}

/// The list with these hashes as the application's `tokenSha256`. A single hash has no brackets.
pub(super) fn set_token_hashes(list: &str, application: &str, hashes: &[String]) -> Result<String, String> {
    let (line, _) = read_token_hashes(list, application)?;
    let quoted = hashes.iter().map(|hash| format!("\"{hash}\"")).collect::<Vec<_>>().join(", ");
    let value = if hashes.len() == 1 { quoted } else { format!("[{quoted}]") };
    let mut changed = list.to_owned();
    changed.replace_range(locate_hashes(list, line).ok_or_else(|| advise_editor(application))?, &value);
    // In an unusual layout, the replaced text may have been something else.
    let is_as_wanted = read_token_hashes(&changed, application).is_ok_and(|(_, written)| written == hashes);
    if is_as_wanted { Ok(changed) } else { Err(advise_editor(application)) }
}

/// The bytes of the value of the first `tokenSha256` from this line on: a list in brackets, or one word.
fn locate_hashes(list: &str, line: u64) -> Option<Range<usize>> {
    let skipped: usize = list.split_inclusive('\n').take(line.saturating_sub(1) as usize).map(str::len).sum();
    let value = list[skipped..].split_once("tokenSha256")?.1.split_once(':')?.1.trim_start();
    let length = if value.starts_with('[') {
        value.find(']')? + 1
    } else {
        value.find(|c: char| c.is_whitespace() || ",}".contains(c)).unwrap_or(value.len())
    };
    let start = list.len() - value.len();
    Some(start..start + length)
}

fn advise_editor(application: &str) -> String {
    format!(
        "this command changes only `tokenSha256: HASH` and `tokenSha256: [OLD, NEW]`: change the tokens of '{application}' with an editor"
    )
}

fn find_field<'a>(node: &'a YamlNode, name: &str) -> Option<&'a (YamlKey, YamlNode)> {
    fields_of(node).iter().find(|(key, _)| key.name == name)
}

/// Any other value counts as a list of one item.
fn items_of(node: &YamlNode) -> &[YamlNode] {
    if let YamlValue::List(items) = &node.value { items } else { std::slice::from_ref(node) }
}

fn fields_of(node: &YamlNode) -> &[(YamlKey, YamlNode)] {
    if let YamlValue::Map(fields) = &node.value { fields } else { &[] }
}

fn text_of(node: &YamlNode) -> Option<&str> {
    if let YamlValue::Text(text) = &node.value { Some(text) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_hashes_of_the_named_application_change() {
        let hashes = ["bb", "cc"].map(str::to_owned);
        let list =
            "applications:\n- {name: a, tokenSha256: aa}\n- {name: b, tokenSha256: 'bb', read: [x]} # mine\n";
        let both = set_token_hashes(list, "b", &hashes).expect("added");
        assert_eq!(both, list.replace("'bb'", r#"["bb", "cc"]"#));
        assert_eq!(set_token_hashes(&both, "b", &hashes[1..]), Ok(list.replace("'bb'", r#""cc""#)));
        for (list, expected) in [
            ("applications: [{name: a, tokenSha256: aa}, {name: b, tokenSha256: bb}]", "with an editor"),
            ("applications: [{name: b, tokenFile: b.token}]", "with an editor"),
            ("applications: []", "no application 'b'"),
        ] {
            let error = set_token_hashes(list, "b", &hashes).expect_err(list);
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn an_entry_is_added_in_the_layout_of_the_list() {
        let fields = ["token: t".to_owned()];
        for (list, expected) in [
            ("# none\n", "# none\napplications:\n- name: \"b\"\n  token: t\n"),
            ("applications: []\nfailover: {}", "applications:\n- name: \"b\"\n  token: t\nfailover: {}\n"),
            (
                "applications:\n  - name: a # mine\n\n# peers\nfailover: {}\n",
                "applications:\n  - name: a # mine\n  - name: \"b\"\n    token: t\n\n# peers\nfailover: {}\n",
            ),
        ] {
            assert_eq!(add_entry(list, "b", &fields).as_deref(), Ok(expected));
        }
        for (list, expected) in [
            ("applications: [{name: a}]", "change the layout"),
            ("{applications: [], failover: {}}", "change the layout"),
            ("applications: [{name: b}]", "already lists"),
        ] {
            let error = add_entry(list, "b", &fields).expect_err(list);
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn peers_are_added_wherever_the_section_stands_but_not_to_one_line() {
        let added = [("b".to_owned(), "b:1".to_owned())];
        let (list, _) =
            add_peers("failover:\n  keyFile: k\n  peers: {a: 'a:1'}\napplications: []\n", &added).unwrap();
        assert_eq!(
            list,
            "failover:\n  keyFile: \"k\"\n  peers:\n    \"a\": \"a:1\"\n    \"b\": \"b:1\"\napplications: []\n"
        );
        let error =
            add_peers("{applications: [], failover: {peers: {a: 'a:1'}}}", &added).expect_err("one line");
        assert!(error.contains("with an editor"), "{error}");
    }
}

//! Reads a file of applications: `listen.applicationsFile`, or `applications.yaml` of the port for
//! applications.
//!
//! An application is a client of the API with its own token or service account, and the registers that it may
//! read and write.

mod entry;
mod fields;
mod sections;

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use sorcha_text::{YamlNode, YamlValue, read_text_file, read_yaml};

pub(crate) use self::entry::{Application, ApplicationEntry, Credential, ServiceAccount};
pub use self::entry::{TOKEN_BYTES_MAX, check_name};
use self::fields::{Fields, resolve_path, text_of};
use self::sections::{ACCOUNTS_KEYS, FAILOVER_KEYS};
pub(crate) use self::sections::{AccountSettings, FailoverSettings};

/// The keys of the file.
const SECTIONS: [&str; 3] = ["applications", "serviceAccounts", "failover"];
/// The keys whose values are paths.
const PATH_KEYS: [&str; 3] = ["tokenFile", "keysFile", "keyFile"];

/// The content of the file and of the files that it names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ApplicationList {
    pub(crate) entries: Vec<ApplicationEntry>,
    pub(crate) accounts: Option<AccountSettings>,
    pub(crate) failover: Option<FailoverSettings>,
    /// Why single applications or tokens are refused although the rest of the file counts.
    pub(crate) faults: Vec<String>,
    /// The file has a list under `applications`. An empty list is deliberate, and an empty file may not be.
    has_list: bool,
}

/// The text of a file of applications with its YAML. A list of hundreds is too long to parse at every poll.
#[derive(Debug, Default)]
pub(crate) struct ParsedFile {
    text: String,
    documents: Vec<YamlNode>,
}

impl ApplicationList {
    /// The error never shows a token. Blocks the thread.
    pub(crate) fn read(path: &Path) -> Result<Self, String> {
        let text = read_text_file(path).map_err(|error| error.to_string())?;
        Self::parse(&text, path.parent().unwrap_or(Path::new("")))
    }

    /// As [`Self::read`], but parses the file's YAML only if it differs from the last call's.
    pub(crate) fn read_again(path: &Path, last: &mut ParsedFile) -> Result<Self, String> {
        let text = read_text_file(path).map_err(|error| error.to_string())?;
        if text != last.text {
            *last = ParsedFile { documents: parse_yaml(&text)?, text };
        }
        Self::from_documents(&last.documents, path.parent().unwrap_or(Path::new("")))
    }

    /// Why service accounts are refused although the rest of the file counts.
    pub(crate) fn keys_error(&self) -> Option<&String> {
        self.accounts.as_ref()?.keys.as_ref().err()
    }

    /// Fails with the first mistake that refuses a part of the callers.
    pub(crate) fn check_complete(&self) -> Result<(), String> {
        self.faults.first().or(self.keys_error()).cloned().map_or(Ok(()), Err)
    }

    /// Relative paths begin at `directory`. A file with comments alone lists nothing.
    fn parse(text: &str, directory: &Path) -> Result<Self, String> {
        Self::from_documents(&parse_yaml(text)?, directory)
    }

    fn from_documents(documents: &[YamlNode], directory: &Path) -> Result<Self, String> {
        let no_list =
            |line: u64| format!("line {line}: the file must have the key 'applications', with a list");
        let fields = match documents {
            [] => return Ok(Self::default()),
            [file @ YamlNode { value: YamlValue::Map(_), .. }] => Fields::of(file, "the file", &SECTIONS)?,
            [other] | [_, other, ..] => return Err(no_list(other.line)),
        };
        let accounts = fields.get("serviceAccounts");
        let failover = fields.get("failover");
        let mut list = Self {
            entries: Vec::new(),
            accounts: accounts
                .map(|(key, node)| sections::parse_accounts(key, node, directory))
                .transpose()?,
            failover: failover
                .map(|(key, node)| sections::parse_failover(key, node, directory))
                .transpose()?,
            faults: Vec::new(),
            has_list: fields.get("applications").is_some(),
        };
        let entries = match fields.get("applications") {
            None => return Ok(list),
            Some((_, YamlNode { value: YamlValue::List(entries), .. })) => entries,
            Some((key, _)) => return Err(no_list(key.line)),
        };
        let mut names = HashSet::new();
        let mut credentials = HashSet::new();
        for node in entries {
            let new = match entry::parse_entry(node, directory, &mut list.faults) {
                Ok(new) => new,
                Err(error) => {
                    list.faults.push(format!("one application is refused: {error}"));
                    continue;
                }
            };
            let is_unique = names.insert(new.application.name.clone())
                && new.credentials.iter().all(|credential| credentials.insert(credential.clone()));
            list.check_addition(&new, is_unique).map_err(|error| format!("line {}: {error}", node.line))?;
            list.entries.push(new);
        }
        Ok(list)
    }

    fn check_addition(&self, entry: &ApplicationEntry, is_unique: bool) -> Result<(), String> {
        let new = &entry.application;
        let has_account = entry.credentials.iter().any(|it| matches!(it, Credential::ServiceAccount(_)));
        if has_account && self.accounts.is_none() {
            return Err(format!(
                "application '{}' has a serviceAccount: add the section serviceAccounts, with audience and keysFile",
                new.name
            ));
        }
        if is_unique {
            return Ok(());
        }
        let clashing = self
            .entries
            .iter()
            .find(|it| it.application.name == new.name || !it.credentials.is_disjoint(&entry.credentials));
        let Some(ApplicationEntry { application: other, .. }) = clashing else {
            return Ok(());
        };
        let credential = if has_account { "service account" } else { "token" };
        let same = if other.name == new.name { "name" } else { credential };
        Err(format!(
            "application '{}' has the same {same} as '{}' before it: give each its own",
            new.name, other.name
        ))
    }
}

/// Reads the file and the files that it names, and returns the first mistake. Blocks the thread.
pub fn check(path: &Path) -> Result<(), String> {
    ApplicationList::read(path)?.check_complete()
}

/// Fails if the file is not YAML, or has an unknown key. A file that cannot be read passes, because it may
/// come later. Blocks the thread.
pub fn check_keys(path: &Path) -> Result<(), String> {
    let Ok(text) = read_text_file(path) else { return Ok(()) };
    for file in &parse_yaml(&text)? {
        let fields = Fields::of(file, "the file", &SECTIONS)?;
        for (section, keys) in [("serviceAccounts", ACCOUNTS_KEYS), ("failover", FAILOVER_KEYS)] {
            fields.get(section).map(|(_, node)| Fields::of(node, section, &keys)).transpose()?;
        }
        if let Some((_, YamlNode { value: YamlValue::List(entries), .. })) = fields.get("applications") {
            for node in entries {
                Fields::of(node, "an application", &entry::KEYS)?;
            }
        }
    }
    Ok(())
}

/// What is probably a mistake in a valid file. `is_known` tells whether a private register exists. Blocks the
/// thread.
pub fn warnings(path: &Path, is_known: &dyn Fn(&str) -> bool) -> Result<Vec<String>, String> {
    let list = ApplicationList::read(path)?;
    if !list.has_list {
        let warning = "the file lists no applications, so all are refused: add one, or write `applications: []` if you want none";
        return Ok(vec![warning.to_owned()]);
    }
    let of_keys = list.keys_error().map(|error| format!("service accounts are refused: {error}"));
    // A team's slip is no problem of the network. The status of the team's own object names it.
    let own_entries = list.entries.iter().filter(|entry| !entry.is_declared_by_team());
    let of_permissions = own_entries.flat_map(|entry| entry.application.warnings(is_known));
    Ok(list.faults.iter().cloned().chain(of_permissions).chain(of_keys).collect())
}

/// Parses the YAML of such a file. The parser's own message may quote a token, and this error does not.
pub fn parse_yaml(text: &str) -> Result<Vec<YamlNode>, String> {
    read_yaml(text).map_err(|error| {
        let place = error.line.map_or_else(|| "the file".to_owned(), |line| format!("line {line}"));
        if error.is_duplicate_key {
            format!("{place} has a key that is given twice: remove one of them, or begin the next application with '- '")
        } else {
            format!("{place} is not valid YAML: check the indentation, and put patterns with * in quotes")
        }
    })
}

/// The files that the file names, as far as it can be read. Blocks the thread.
pub fn referenced_files(path: &Path) -> Vec<PathBuf> {
    let mut nodes = read_text_file(path).ok().and_then(|text| read_yaml(&text).ok()).unwrap_or_default();
    let directory = path.parent().unwrap_or(Path::new(""));
    let mut files = Vec::new();
    while let Some(node) = nodes.pop() {
        match node.value {
            YamlValue::List(items) => nodes.extend(items),
            YamlValue::Map(fields) => {
                for (key, node) in fields {
                    match &node.value {
                        YamlValue::Text(written) if PATH_KEYS.contains(&key.name.as_str()) => {
                            files.push(resolve_path(directory, written));
                        }
                        YamlValue::List(items) if key.name == "tokenFile" => {
                            let paths = items.iter().filter_map(|item| text_of(&key, item).ok());
                            files.extend(paths.map(|written| resolve_path(directory, written)));
                        }
                        _ => nodes.push(node),
                    }
                }
            }
            _ => {}
        }
    }
    files.sort();
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACCOUNTS: &str = "serviceAccounts: {audience: a, keysFile: none.json}";

    #[test]
    fn mistakes_are_named_without_the_token() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        std::fs::write(directory.path().join("short.key"), "secret").expect("written");
        std::fs::write(directory.path().join("good.key"), "secret".repeat(6)).expect("written");
        let empty = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
        for (entries, expected) in [
            ("[{name: a, token: secret}, {name: b, token: secret}]", "same token"),
            ("[{name: a, token: secret}, {name: a, token: other}]", "same name"),
            ("[{name: a, token: [one, secret]}, {name: b, token: [two, secret]}]", "same token"),
            ("[{name: a, token: []}]", "either tokenFile or token"),
            ("[{name: a, token: [secret, '']}]", "must be one line"),
            ("[{name: a}]", "either tokenFile or token"),
            ("[{name: a, token: secret, serviceAccount: a/b}]", "either tokenFile or token"),
            ("[{name: 'a:b', token: secret}]", "not the name"),
            ("[{name: a, token: secret, reed: []}]", "not known"),
            ("[{name: a, token: secret, read: {a: b}}]", "takes a list"),
            ("[{name: a, token: secret", "not valid YAML"),
            ("[{name: a, token: secret, read: [a], read: [b]}]", "given twice"),
            ("[{name: a, secret: 1, secret: 2}]", "given twice"),
            ("[{name: a, tokenSha256: secret}]", "64 hexadecimal digits"),
            (&format!("[{{name: a, tokenSha256: {empty}}}]"), "an empty text"),
            ("[{name: a, token: secret, submissionsPerSecond: 0}]", "whole number from 1"),
            ("[{name: a, serviceAccount: web}]", "NAMESPACE/NAME"),
            ("[{name: a, serviceAccount: {name: web}}]", "needs the field namespace"),
            ("[{name: a, serviceAccount: shop/web}]", "add the section serviceAccounts"),
            (
                &format!(
                    "[{{name: a, serviceAccount: s/w}}, {{name: b, serviceAccount: {{namespace: s, name: w}}}}]\n{ACCOUNTS}"
                ),
                "same service account",
            ),
            ("[]\nserviceAccounts: {keysFile: k}", "needs the field audience"),
            ("[]\nfailOver: {}", "did you mean failover?"),
            ("[]\nfailover: {keyFile: short.key}", "is too short"),
            ("[]\nfailover: {keyFile: good.key, peers: [a]}", "NAME: HOST:PORT"),
        ] {
            let text = format!("applications: {entries}");
            let parsed = ApplicationList::parse(&text, directory.path());
            let error = parsed.and_then(|list| list.check_complete()).expect_err(entries);
            assert!(error.contains(expected) && !error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn an_empty_file_and_permissions_that_match_nothing_get_a_warning() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("list");
        let find = |text: &str| {
            std::fs::write(&path, text).expect("written");
            warnings(&path, &|name| name == "a.test/orders").expect("valid").join("\n")
        };
        assert!(find("# none yet").contains("lists no applications"));
        assert_eq!(find("applications: []"), "");
        let with = |rights: &str| find(&format!("applications: [{{name: shop, token: secret, {rights}}}]"));
        assert_eq!(with("write: 'orders, news-*', writePrivate: [a.test/orders, 'b.test/*']"), "");
        for (rights, expected) in [
            ("write: [orders news-*]", "write of application 'shop': 'orders news-*' is the name of one"),
            ("read: all", "means the one register"),
            ("writePrivate: [orders]", "not the full name"),
            ("writePrivate: [a.test/odrers]", "knows no private register"),
        ] {
            assert!(with(rights).contains(expected), "{rights}");
        }
    }

    #[test]
    fn two_token_files_may_hold_the_same_token_while_one_is_copied_over_the_other() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let [path, new, old] = ["list", "new", "old"].map(|name| directory.path().join(name));
        std::fs::write(&path, "applications: [{name: a, tokenFile: [old, new]}]").expect("written");
        std::fs::write(&new, "second").expect("written");
        for (token, count) in [("first", 2), ("second", 1)] {
            std::fs::write(&old, token).expect("written");
            assert_eq!(ApplicationList::read(&path).expect("valid").entries[0].credentials.len(), count);
        }
        assert_eq!(referenced_files(&path), [new, old]);
    }

    #[test]
    fn missing_keys_of_the_cluster_leave_the_rest_of_the_file_in_force() {
        let text = format!("applications: [{{name: a, token: secret}}]\n{ACCOUNTS}");
        let list = ApplicationList::parse(&text, Path::new("")).expect("valid");
        assert_eq!(list.entries.len(), 1);
        assert!(list.keys_error().is_some_and(|error| error.contains("none.json")), "{list:?}");
    }
}

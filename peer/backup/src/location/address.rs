//! Parses and prints the address of a backup.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use sorcha_cli::Failure;

/// A location as the user has written it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Address {
    Bucket {
        name: String,
        /// Without a slash at either end; may be empty.
        prefix: String,
    },
    Directory(PathBuf),
}

impl Address {
    /// Refuses to begin a backup in a local directory whose name seems to mean another machine.
    pub(crate) fn check_not_remote(&self) -> Result<(), Failure> {
        let is_new = || matches!(self, Self::Directory(path) if !path.exists());
        let Some(machine) = self.remote_machine().filter(|_| is_new()) else {
            return Ok(());
        };
        Err(Failure::Usage(format!(
            "{self} would be a directory on this machine, because backups do not use SSH or NFS: mount the storage of {machine} and give \
             that path, or write ./{self} for a local directory"
        )))
    }

    /// The machine that `scp` would take from this address, with any user: `anna@nas` of `anna@nas:backups`.
    /// A name with a time of day, such as `monday-12:30`, has none.
    fn remote_machine(&self) -> Option<&str> {
        let Self::Directory(path) = self else { return None };
        let (machine, rest) = path.to_str()?.split_once(':')?;
        let is_digit = |letter: char| letter.is_ascii_digit();
        let is_time = machine.ends_with(is_digit) && rest.starts_with(is_digit);
        (!machine.is_empty() && !machine.contains('/') && !is_time).then_some(machine)
    }

    /// The address by which the peer knows the location, whatever the writer's working directory.
    pub(crate) fn to_absolute(&self) -> Self {
        match self {
            Self::Directory(path) => {
                Self::Directory(std::path::absolute(path).unwrap_or_else(|_| path.clone()))
            }
            Self::Bucket { .. } => self.clone(),
        }
    }
}

impl FromStr for Address {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let Some((scheme, rest)) = text.split_once("://") else {
            if text.is_empty() || text.to_ascii_lowercase().starts_with("s3:") {
                return Err("write s3://BUCKET/PREFIX, or a directory".to_owned());
            }
            return Ok(Self::Directory(text.into()));
        };
        match scheme.to_ascii_lowercase().as_str() {
            "file" if rest.starts_with('/') => Ok(Self::Directory(rest.into())),
            "s3" => {
                let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
                if name.is_empty() || !name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-._".contains(letter)) {
                    return Err("the name of the bucket comes after s3://; a server's address goes into AWS_ENDPOINT_URL, and keys into \
                                AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY".to_owned());
                }
                let parts: Vec<&str> = prefix.split('/').filter(|part| !part.is_empty()).collect();
                if parts.iter().any(|part| [".", ".."].contains(part) || part.chars().any(char::is_control)) {
                    return Err("the prefix must not contain '.' or '..' segments, or control characters".to_owned());
                }
                Ok(Self::Bucket { name: name.to_owned(), prefix: parts.join("/") })
            }
            _ => Err("write s3://BUCKET/PREFIX, or a directory; for a server other than Amazon S3, set AWS_ENDPOINT_URL".to_owned()),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bucket { name, prefix } if prefix.is_empty() => write!(out, "s3://{name}"),
            Self::Bucket { name, prefix } => write!(out, "s3://{name}/{prefix}"),
            Self::Directory(path) => write!(out, "{}", path.display()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_location_are_equal() {
        let parse = |text: &str| text.parse::<Address>().map(|address| address.to_string());
        for text in ["s3://bucket/a/b", " S3://bucket/a/b/ ", "s3://bucket//a//b"] {
            assert_eq!(parse(text).as_deref(), Ok("s3://bucket/a/b"));
        }
        assert_eq!(parse("file:///mnt/backup").as_deref(), Ok("/mnt/backup"));
    }

    #[test]
    fn only_the_form_of_scp_names_a_machine() {
        for (text, machine) in [
            ("anna@nas:backups/ledger", Some("anna@nas")),
            ("nas:backups", Some("nas")),
            ("./anna@nas:backups", None),
            ("ledger@2026-01-31T12:00", None),
            ("s3://bucket", None),
        ] {
            assert_eq!(text.parse::<Address>().unwrap().remote_machine(), machine, "{text}");
        }
    }

    #[test]
    fn a_mistyped_bucket_is_not_taken_for_a_directory() {
        for text in [
            "",
            "s3:/bucket",
            "s3:bucket",
            "s3://",
            "s3://host:9000/bucket",
            "s3://key@bucket",
            "s3://b/..",
            "gs://b",
            "https://host/b",
        ] {
            assert!(text.parse::<Address>().is_err(), "{text}");
        }
    }
}

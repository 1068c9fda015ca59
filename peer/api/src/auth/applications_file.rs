//! The cache of `listen.applicationsFile`, which is read again when it changes or the cache is a second old.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use sorcha_peer_node::admin_log::AdminLog;
use tokio::sync::Mutex;

use crate::auth::application_table::ApplicationTable;
use crate::auth::applications::ApplicationList;
use crate::auth::rights_log::RightsLog;

/// The files are read again after this time at the latest, for changes of the token files.
pub(super) const REREAD_AFTER: Duration = Duration::from_secs(1);

/// The file, and its content at the last read.
#[derive(Debug)]
pub(crate) struct ApplicationsFile {
    path: PathBuf,
    cached: Mutex<CachedApplications>,
    rights_log: parking_lot::Mutex<RightsLog>,
}

#[derive(Debug, Default)]
struct CachedApplications {
    read_at: Option<Instant>,
    /// Time of the last change, and length.
    version: Option<(SystemTime, u64)>,
    content: Option<Result<ApplicationList, String>>,
    table: Arc<ApplicationTable>,
}

impl ApplicationsFile {
    pub(super) fn new(path: PathBuf, log: &AdminLog) -> Self {
        let rights_log = RightsLog::open(log, "listen.applicationsFile").into();
        Self { path, cached: Mutex::default(), rights_log }
    }

    /// The applications that the file lists now.
    pub(super) async fn table(&self) -> Arc<ApplicationTable> {
        let metadata = tokio::fs::metadata(&self.path).await.ok();
        let version = metadata.and_then(|metadata| Some((metadata.modified().ok()?, metadata.len())));
        let mut cached = self.cached.lock().await;
        if cached.version != version || cached.read_at.is_none_or(|at| at.elapsed() >= REREAD_AFTER) {
            let path = self.path.clone();
            let Ok(content) = tokio::task::spawn_blocking(move || ApplicationList::read(&path)).await else {
                return Arc::default();
            };
            if cached.content.as_ref() != Some(&content) {
                cached.table = Arc::new(self.next_table(&cached.table, &content));
                self.rights_log.lock().update(content.as_ref().ok());
            }
            cached.read_at = Some(Instant::now());
            cached.version = version;
            cached.content = Some(content);
        }
        Arc::clone(&cached.table)
    }

    fn next_table(
        &self,
        last: &ApplicationTable,
        content: &Result<ApplicationList, String>,
    ) -> ApplicationTable {
        let file = self.path.display();
        match content {
            Ok(list) => {
                if let Some(error) = list.keys_error() {
                    tracing::warn!(%file, %error, "the keys of the cluster cannot be read: service accounts are refused");
                }
                for error in &list.faults {
                    tracing::warn!(%file, %error, "listen.applicationsFile has a mistake");
                }
                last.successor(list)
            }
            Err(error) => {
                tracing::warn!(%file, %error, "listen.applicationsFile is not valid: all applications are refused");
                ApplicationTable::default()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::applications;
    use crate::auth::refusal::TokenRefusal;

    #[tokio::test]
    async fn a_change_of_the_file_counts_at_once_and_a_broken_file_refuses_all() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("applications.yaml");
        std::fs::write(directory.path().join("shop.token"), "secret\n").expect("written");
        std::fs::write(&path, "applications: [{name: shop, tokenFile: shop.token}]").expect("written");
        let file = ApplicationsFile::new(path.clone(), &AdminLog::default());
        let find = async |token| file.table().await.authenticate(token, &Mutex::new(())).await.ok();
        assert!(
            find("secret").await.expect("listed").application.read.is_empty() && find("").await.is_none()
        );
        std::fs::write(&path, "applications: [{name: shop, token: secret, read: [orders]}]")
            .expect("written");
        assert_eq!(find("secret").await.expect("listed").application.read, ["orders"]);
        std::fs::write(&path, "applications: [").expect("written");
        assert!(find("secret").await.is_none());
    }

    #[test]
    fn a_doubtful_permission_of_a_team_is_no_warning_of_the_peer() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        for (name, count) in [("web", 1), ("shop.web", 0)] {
            let account = "serviceAccount: {namespace: shop, name: web}";
            let keys = "serviceAccounts: {audience: ledger, keysFile: keys.json}";
            let list = format!("{keys}\napplications: [{{name: {name}, {account}, writePrivate: [pay]}}]");
            std::fs::write(&file, list).expect("written");
            let warnings = applications::warnings(file.path(), &|_| true).expect("the file counts");
            assert_eq!(warnings.iter().filter(|text| text.contains("writePrivate")).count(), count, "{name}");
        }
    }

    #[tokio::test]
    async fn a_mistake_in_one_entry_refuses_only_that_application_or_token() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("applications.yaml");
        std::fs::write(directory.path().join("old.token"), "old").expect("written");
        let list = "applications:\n- {name: till, tokenFile: till.token}\n- {name: web, token: web, wirte: [a]}\n\
                    - {name: shop, tokenFile: [old.token, new.token]}";
        std::fs::write(&path, list).expect("written");
        let table = ApplicationsFile::new(path.clone(), &AdminLog::default()).table().await;
        let turn = Mutex::new(());
        assert_eq!(table.authenticate("old", &turn).await.expect("accepted").application.name, "shop");
        assert_eq!(table.authenticate("web", &turn).await.err(), Some(TokenRefusal::NotConfigured));

        let warnings = applications::warnings(&path, &|_| true).expect("the file counts");
        assert_eq!(warnings.len(), 3, "{warnings:?}");
        assert!(warnings[0].contains("is refused: line 2: tokenFile of application 'till'"), "{warnings:?}");
        assert_eq!(applications::check(&path).as_ref(), Err(&warnings[0]));
    }
}

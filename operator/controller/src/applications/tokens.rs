//! Follows the Secrets that `tokenSecret` names. They belong to users and have none of the operator's labels,
//! so each gets a watch of its own, by name and for metadata only. Of a token only the digest is kept.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::StreamExt as _;
use kube::api::PartialObjectMeta;
use kube::core::DynamicObject;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{Config, Event, watcher};
use kube::{Api, Client};
use sha2::{Digest as _, Sha256};
use sorcha_operator_kube::{ApiError, Kind};
use sorcha_operator_plan::applications::{FILE_NEXT_TOKEN, FILE_TOKEN};
use sorcha_pki::enrolment::NetworkRef;
use sorcha_text::clean_token;
use tokio::task::JoinSet;

use crate::ca::secret::{Secrets, StoredSecret};
use crate::observe::WATCH_SECONDS;
use crate::queue::Queue;

/// Accepted length of a token in bytes. The port may be open to the internet, so short ones are refused;
/// peers accept no longer ones.
const TOKEN_BYTES: std::ops::RangeInclusive<usize> = 16..=4096;

/// The digest of a token, or why the Secret has none.
type TokenDigest = Result<String, String>;
/// By the name of the Secret.
type TokenDigests = BTreeMap<String, TokenDigest>;

/// The token Secrets of one network, by name.
#[derive(Debug, Default)]
pub(super) struct Tokens(BTreeMap<String, WatchedToken>);

#[derive(Debug)]
struct WatchedToken {
    /// Dropping the set ends the watch.
    _watch: JoinSet<()>,
    may_have_changed: Arc<AtomicBool>,
    /// Of the keys `token` and `next-token`; `None` until the Secret has been read.
    digests: Option<(TokenDigest, Option<TokenDigest>)>,
}

impl Tokens {
    /// Watches exactly these Secrets. A change of one queues the network.
    pub(super) fn watch(
        &mut self,
        secrets: &BTreeSet<&str>,
        client: &Client,
        queue: &Arc<Queue<NetworkRef>>,
        network: &NetworkRef,
    ) {
        self.0.retain(|name, _| secrets.contains(name.as_str()));
        for name in secrets {
            self.0.entry((*name).to_owned()).or_insert_with(|| {
                let may_have_changed = Arc::new(AtomicBool::new(false));
                let flag = Arc::clone(&may_have_changed);
                let queue = Arc::clone(queue);
                let key = network.clone();
                let api: Api<PartialObjectMeta<DynamicObject>> =
                    Kind::Secret.api(client.clone(), Some(&network.namespace));
                let config =
                    Config::default().fields(&format!("metadata.name={name}")).timeout(WATCH_SECONDS);
                let mut watch = JoinSet::new();
                watch.spawn(watcher(api, config).default_backoff().for_each(move |event| {
                    // While the watch fails, the periodic reconciles read the Secret.
                    flag.store(true, Ordering::SeqCst);
                    if matches!(event, Ok(Event::Apply(_) | Event::Delete(_) | Event::InitDone)) {
                        queue.add(key.clone());
                    }
                    std::future::ready(())
                }));
                WatchedToken { _watch: watch, may_have_changed, digests: None }
            });
        }
    }

    /// The digests of the tokens, and those of the next tokens. A failed request ends the reconcile, so that
    /// it withdraws no token.
    pub(super) async fn read(
        &mut self,
        secrets: &Secrets,
        namespace: &str,
    ) -> Result<(TokenDigests, TokenDigests), ApiError> {
        let mut digests = BTreeMap::new();
        let mut next_digests = BTreeMap::new();
        for (name, token) in &mut self.0 {
            let may_have_changed = token.may_have_changed.swap(false, Ordering::SeqCst);
            let (digest, next) = match token.digests.take().filter(|_| !may_have_changed) {
                Some(known) => known,
                None => digest_secret(secrets.get(namespace, name).await?.as_ref()),
            };
            token.digests = Some((digest.clone(), next.clone()));
            digests.insert(name.clone(), digest);
            next_digests.extend(next.map(|next| (name.clone(), next)));
        }
        Ok((digests, next_digests))
    }
}

fn digest_secret(secret: Option<&StoredSecret>) -> (TokenDigest, Option<TokenDigest>) {
    let Some(secret) = secret else { return (Err("does not exist".to_owned()), None) };
    let digest = secret.value(FILE_TOKEN).map_or_else(|| Err("has no token".to_owned()), digest_token);
    (digest, secret.value(FILE_NEXT_TOKEN).map(digest_token))
}

fn digest_token(value: &[u8]) -> TokenDigest {
    let token = clean_token(str::from_utf8(value).unwrap_or_default());
    if !TOKEN_BYTES.contains(&token.len()) || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        let (least, most) = TOKEN_BYTES.into_inner();
        return Err(format!("has a token that is not one word of {least} to {most} ASCII characters"));
    }
    Ok(hex::encode(Sha256::digest(token)))
}

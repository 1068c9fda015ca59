//! The token of `listen.tokenFile`. A new token works at once, and the previous one for at most a second.

use std::path::PathBuf;

use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use sorcha_text::clean_token;
use sorcha_text::file::decode_text_leniently;
use tokio::time::Instant;

use crate::auth::applications::TOKEN_BYTES_MAX;
use crate::auth::applications_file::REREAD_AFTER;

/// Comparing digests takes the same time for every guess.
type TokenDigest = [u8; 32];

/// The file, and its token at the last read.
#[derive(Debug)]
pub(super) struct AdminToken {
    file: PathBuf,
    cached: Mutex<Option<(TokenDigest, Instant)>>,
}

impl AdminToken {
    pub(super) fn new(file: PathBuf) -> Self {
        Self { file, cached: Mutex::default() }
    }

    pub(super) async fn accepts(&self, presented: &str) -> bool {
        let presented: TokenDigest = Sha256::digest(presented).into();
        let cached = *self.cached.lock();
        if cached.is_some_and(|(digest, read_at)| digest == presented && read_at.elapsed() < REREAD_AFTER) {
            return true;
        }
        let read_at = Instant::now();
        let current = self.read().await;
        *self.cached.lock() = current.map(|digest| (digest, read_at));
        current == Some(presented)
    }

    async fn read(&self) -> Option<TokenDigest> {
        let file = self.file.display();
        let content = match tokio::fs::read(&self.file).await {
            Ok(content) if content.len() <= TOKEN_BYTES_MAX => content,
            Ok(_) => {
                tracing::warn!(%file, "listen.tokenFile is too long for a token, so its token is refused");
                return None;
            }
            Err(error) => {
                tracing::warn!(%file, %error, "listen.tokenFile cannot be read, so its token is refused");
                return None;
            }
        };
        let text = decode_text_leniently(&content);
        let token = clean_token(&text);
        (!token.is_empty()).then(|| Sha256::digest(token).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_new_token_works_at_once_and_the_previous_one_ends() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        let token = AdminToken::new(file.path().to_owned());
        assert!(!token.accepts("").await, "an empty file is no token");
        std::fs::write(file.path(), "first").expect("written");
        assert!(token.accepts("first").await);
        std::fs::write(file.path(), "second").expect("written");
        assert!(token.accepts("second").await && !token.accepts("first").await);

        let long = "x".repeat(TOKEN_BYTES_MAX + 1);
        std::fs::write(file.path(), &long).expect("written");
        tokio::time::advance(REREAD_AFTER).await;
        assert!(!token.accepts("second").await && !token.accepts(&long).await);
    }
}

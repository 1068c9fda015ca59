//! The hashes with which `object_store` signs requests, from the cryptography that the peer has anyway.

use object_store::client::{
    CryptoProvider, DigestAlgorithm, DigestContext, HmacContext, Signer, SigningAlgorithm,
};
use ring::{digest, hmac};

#[derive(Debug)]
pub(super) struct Sha256Provider;

/// A hash in progress, with room for its result.
struct Running<C> {
    context: C,
    result: Vec<u8>,
}

fn unsupported<T>() -> object_store::Result<T> {
    Err(object_store::Error::NotSupported { source: "requests to S3 need SHA-256 alone".into() })
}

impl CryptoProvider for Sha256Provider {
    fn digest(&self, algorithm: DigestAlgorithm) -> object_store::Result<Box<dyn DigestContext>> {
        let DigestAlgorithm::Sha256 = algorithm else { return unsupported() };
        Ok(Box::new(Running { context: digest::Context::new(&digest::SHA256), result: Vec::new() }))
    }

    fn hmac(&self, algorithm: DigestAlgorithm, secret: &[u8]) -> object_store::Result<Box<dyn HmacContext>> {
        let DigestAlgorithm::Sha256 = algorithm else { return unsupported() };
        let context = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, secret));
        Ok(Box::new(Running { context, result: Vec::new() }))
    }

    fn sign(&self, _: SigningAlgorithm, _: &[u8]) -> object_store::Result<Box<dyn Signer>> {
        unsupported()
    }
}

impl DigestContext for Running<digest::Context> {
    fn update(&mut self, data: &[u8]) {
        self.context.update(data);
    }

    fn finish(&mut self) -> object_store::Result<&[u8]> {
        self.result = self.context.clone().finish().as_ref().to_vec();
        Ok(&self.result)
    }
}

impl HmacContext for Running<hmac::Context> {
    fn update(&mut self, data: &[u8]) {
        self.context.update(data);
    }

    fn finish(&mut self) -> object_store::Result<&[u8]> {
        self.result = self.context.clone().sign().as_ref().to_vec();
        Ok(&self.result)
    }
}

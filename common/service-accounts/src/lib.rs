//! Verifies the tokens of Kubernetes service accounts (JWT, RFC 7519) with the keys that the API server
//! publishes at `/openid/v1/jwks`. The operator uses it when a peer asks for a certificate, and a peer when
//! an application calls it.
//!
//! The issuer is not checked: an API server may accept several (`--service-account-issuer`), publishes only
//! the first, and verifies the tokens of all of them with the published keys. Nor can keys tell whether the
//! pod or account of a token still exists.
//!
//! Existing libraries for these tokens bring a second set of cryptography. ring verifies the signatures,
//! except for P-521, which it does not support.

mod keys;
pub mod testing;
mod token;

pub use self::keys::KeySet;
pub use self::token::{Bound, Claims, Named, Token, TokenError};

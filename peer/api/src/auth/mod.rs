//! Decides who may use the APIs: tokens, the rights and limits of applications, and the protection from
//! foreign web pages.

pub(crate) mod access;
pub(crate) mod actor;
mod admin_token;
pub(crate) mod application_table;
pub mod applications;
mod applications_file;
pub(crate) mod browser_guard;
pub(crate) mod grant;
mod quota;
pub(crate) mod refusal;
pub(crate) mod rights_log;
mod service_accounts;
pub(crate) mod throttle;
pub(crate) mod token;

pub use self::token::ApiAuth;

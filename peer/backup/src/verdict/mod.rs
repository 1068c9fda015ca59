//! Decides whether a backup is whole. Every command gathers [`Evidence`] as thoroughly as it can afford, and
//! reports what [`judge()`] says.
//!
//! | module | job |
//! |---|---|
//! | `listing` | sorts the objects of a location into series |
//! | `erased`, `signatures` | search objects for erased bodies, and check signatures |
//! | `evidence` | gathers all of that |
//! | `verifier` | adds to the evidence of a following writer, a few packs at a time |
//! | `rules` | the judge, which does no I/O and reads no clock |
//! | `findings` | the verdict |

mod erased;
mod evidence;
mod findings;
mod listing;
mod rules;
mod signatures;
mod verifier;

pub(crate) use self::erased::BodySearch;
pub(crate) use self::evidence::Evidence;
pub(crate) use self::findings::{Loss, LostPart, SeriesSummary, Verdict, describe_finding, finding};
pub(crate) use self::listing::mark_path;
pub(crate) use self::rules::judge;
pub(crate) use self::signatures::{Roots, mark_register};
pub(crate) use self::verifier::{Verified, Verifier};

//! Makes signatures last: finds them by their time, and keeps them when their NodeRuns are deleted (06/E-6520).
//!
//! A signature begins in the NodeRun of its form. When that NodeRun is deleted, by retention, by a client or because the
//! run continues as new, the signature moves to a record of its own. That record is stored like a child of the root of
//! its tree, so flushes, backups and moves between shards need to know nothing about it.
//!
//! ```text
//!   order-1                  the root, which may have been deleted
//!     /signatures            the ledger: it numbers the records, keeps the tree's changes, and has the timer
//!     /signature-0           a kept signature
//! ```
//!
//! `kept` builds a record · `ledger` stores the records and lets them expire · `delete` removes them early · `index`
//! derives the index entries · `coverage` says which corrections a form with `shows=` permits · `deployments`
//! lists the versions that a signed tree gets without a migration · `watched` stores the changes of shown values that
//! workers report.

pub(crate) mod coverage;
mod delete;
pub(crate) mod deployments;
pub(crate) mod index;
pub(crate) mod kept;
pub(crate) mod ledger;
pub(crate) mod watched;

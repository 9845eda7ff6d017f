//! Encrypts what a server writes to files, with ring's AES-256-GCM (decision 226).
//!
//! ```text
//!   operator's keys ──► keyring.rs ──► entries of the log, files of backups, the data key of each store
//!   data key of a store ──► values.rs ──► its values
//!   both use cipher.rs
//! ```
//!
//! Every ciphertext is bound to its *place*, such as a key of a store, and cannot be read in another one.

mod cipher;
mod keyring;
#[cfg(test)]
mod tests;
mod values;

pub use cipher::KEY_BYTES;
pub use keyring::{KeyId, Keyring, is_envelope};
pub use values::ValueCipher;

/// Reason why bytes cannot be decrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecryptionError {
    /// The keyring lacks this key.
    #[error("it is encrypted with key {0}, which was not given")]
    MissingKey(KeyId),
    /// The bytes have changed, or belong to another place.
    #[error("an encrypted part has changed")]
    Changed,
}

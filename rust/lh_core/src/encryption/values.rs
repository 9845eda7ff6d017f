//! Encrypts the values of a store with its data key. The first byte of a stored value tells its form.

use std::{borrow::Cow, io};

use super::{
    DecryptionError,
    cipher::{Cipher, KEY_BYTES},
};

/// The formats of readable values count up from 1 (`lh_machine::key::FORMAT`).
const ENCRYPTED: u8 = 0xE0;
/// Like [`ENCRYPTED`], but the content was compressed first, since RocksDB cannot compress a ciphertext.
const COMPRESSED: u8 = 0xE1;

/// Shorter values, such as the entries of indexes, gain nothing from compression.
const COMPRESSED_BYTES_MIN: usize = 256;

/// The data key of one store. Each value is bound to the key under which it is stored.
pub struct ValueCipher(Cipher);

impl ValueCipher {
    /// Prepares a data key for use.
    ///
    /// # Errors
    /// The system has no random numbers.
    pub fn new(data_key: &[u8; KEY_BYTES]) -> io::Result<Self> {
        Cipher::new(data_key).map(Self)
    }

    /// Returns whether a stored value has content that is not encrypted. Most have none beside their format.
    pub fn is_readable(stored: &[u8]) -> bool {
        match stored {
            [ENCRYPTED | COMPRESSED, ..] | [] | [_] => false,
            [_, _, ..] => true,
        }
    }

    /// Returns the stored form of a value.
    ///
    /// # Errors
    /// The value has more than 64 GiB.
    pub fn encrypt<'a>(&self, key: &[u8], value: &'a [u8]) -> io::Result<Cow<'a, [u8]>> {
        if matches!(value, [] | [..ENCRYPTED]) {
            return Ok(value.into());
        }
        let compressed = (value.len() >= COMPRESSED_BYTES_MIN).then(|| lz4_flex::block::compress_prepend_size(value));
        let (form, content) = match &compressed {
            Some(compressed) if compressed.len() < value.len() => (COMPRESSED, compressed.as_slice()),
            _ => (ENCRYPTED, value),
        };
        self.0.encrypt(&[form], &place(form, key), content).map(Cow::Owned)
    }

    /// Returns the value of a stored form. One that was stored before encryption began is returned as it is.
    ///
    /// # Errors
    /// It has changed, or belongs to another key or store.
    pub fn decrypt<'a>(&self, key: &[u8], stored: &'a [u8]) -> Result<Cow<'a, [u8]>, DecryptionError> {
        let [form @ (ENCRYPTED | COMPRESSED), rest @ ..] = stored else { return Ok(stored.into()) };
        let content = self.0.decrypt(&place(*form, key), rest)?;
        if *form == ENCRYPTED {
            return Ok(content.into());
        }
        lz4_flex::block::decompress_size_prepended(&content).map(Cow::Owned).map_err(|_| DecryptionError::Changed)
    }
}

fn place(form: u8, key: &[u8]) -> Vec<u8> {
    [&[form], key].concat()
}

//! Encrypts with one key, and chooses the nonces.

use std::{
    io,
    sync::atomic::{AtomicU64, Ordering},
};

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

use super::DecryptionError;

/// Bytes of every key.
pub const KEY_BYTES: usize = 32;

const TAG_BYTES: usize = 16;

/// A key in use by this process.
///
/// Its nonces count up from a random number of 96 bits. Nothing stored takes part, so a restore, a copied disk or
/// another server with the same key continues somewhere else. A forked process must create its own.
pub struct Cipher {
    key: LessSafeKey,
    first_nonce: u128,
    used_nonces: AtomicU64,
}

impl Cipher {
    /// Fails if the system has no random numbers.
    pub fn new(key: &[u8; KEY_BYTES]) -> io::Result<Self> {
        let key = UnboundKey::new(&AES_256_GCM, key).map_err(|_| io::Error::other("the key has the wrong length"))?;
        let mut random = [0; 16];
        getrandom::fill(&mut random).map_err(|error| io::Error::other(error.to_string()))?;
        Ok(Self { key: LessSafeKey::new(key), first_nonce: u128::from_le_bytes(random), used_nonces: 0.into() })
    }

    /// Returns `header`, a nonce, the ciphertext and its tag. The caller must make the header part of `place`, or check
    /// it in another way.
    pub fn encrypt(&self, header: &[u8], place: &[u8], content: &[u8]) -> io::Result<Vec<u8>> {
        let number = self.first_nonce.wrapping_add(self.used_nonces.fetch_add(1, Ordering::Relaxed).into());
        let mut nonce = [0; NONCE_LEN];
        nonce.copy_from_slice(&number.to_le_bytes()[..NONCE_LEN]);
        let mut bytes = Vec::with_capacity(header.len() + NONCE_LEN + content.len() + TAG_BYTES);
        bytes.extend_from_slice(header);
        bytes.extend_from_slice(&nonce);
        bytes.extend_from_slice(content);
        let in_place = &mut bytes[header.len() + NONCE_LEN..];
        let tag = self.key.seal_in_place_separate_tag(Nonce::assume_unique_for_key(nonce), Aad::from(place), in_place);
        bytes.extend_from_slice(tag.map_err(|_| io::Error::other("a value is too large to encrypt"))?.as_ref());
        Ok(bytes)
    }

    /// Reverses [`Self::encrypt`], given the bytes after the header.
    pub fn decrypt(&self, place: &[u8], bytes: &[u8]) -> Result<Vec<u8>, DecryptionError> {
        let (nonce, ciphertext) = bytes.split_first_chunk().ok_or(DecryptionError::Changed)?;
        let mut content = ciphertext.to_vec();
        let opened = self.key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(place), &mut content);
        let length = opened.map_err(|_| DecryptionError::Changed)?.len();
        content.truncate(length);
        Ok(content)
    }
}

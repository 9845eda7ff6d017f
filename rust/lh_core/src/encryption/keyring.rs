//! Holds the operator's keys, and encrypts with them in *envelopes*, which name the key that opens them.
//!
//! ```text
//!   00 4C 48 01 · id of the key (8) · nonce (12) · ciphertext · tag (16)
//! ```

use std::{
    fmt, io,
    sync::{Arc, LazyLock, PoisonError, RwLock},
};

use ring::{hkdf, hmac};

use super::{
    DecryptionError,
    cipher::{Cipher, KEY_BYTES},
};

/// No protobuf message starts with a zero.
const MAGIC: [u8; 4] = *b"\0LH\x01";
const ID_BYTES: usize = 8;

/// Names a key without revealing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyId([u8; ID_BYTES]);

impl fmt::Display for KeyId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:016x}", u64::from_be_bytes(self.0))
    }
}

/// What is derived from one key of the operator. The key itself encrypts nothing.
struct OperatorKey {
    id: KeyId,
    cipher: Cipher,
    digests: hmac::Key,
}

impl OperatorKey {
    fn new(secret: &[u8; KEY_BYTES]) -> io::Result<Self> {
        let root = hkdf::Salt::new(hkdf::HKDF_SHA256, b"littlehorse encryption 1").extract(secret);
        let derive = |purpose: &[u8]| {
            let mut key = [0; KEY_BYTES];
            let filled = root.expand(&[purpose], hkdf::HKDF_SHA256).and_then(|material| material.fill(&mut key));
            filled.map(|()| key).map_err(|_| io::Error::other("a key cannot be derived"))
        };
        let mut id = [0; ID_BYTES];
        id.copy_from_slice(&derive(b"id")?[..ID_BYTES]);
        let digests = hmac::Key::new(hmac::HMAC_SHA256, &derive(b"digests")?);
        Ok(Self { id: KeyId(id), cipher: Cipher::new(&derive(b"envelopes")?)?, digests })
    }
}

/// Keys, of which the first one encrypts and all decrypt. Clones share them.
#[derive(Clone, Default)]
pub struct Keyring(Arc<RwLock<Vec<Arc<OperatorKey>>>>);

impl Keyring {
    /// Returns the keyring for the files of this process.
    pub fn of_process() -> &'static Self {
        static KEYRING: LazyLock<Keyring> = LazyLock::new(Keyring::default);
        &KEYRING
    }

    /// Returns the id of a key.
    ///
    /// # Errors
    /// The system has no random numbers.
    pub fn id_of(secret: &[u8; KEY_BYTES]) -> io::Result<KeyId> {
        Ok(OperatorKey::new(secret)?.id)
    }

    /// Replaces the keys.
    ///
    /// # Errors
    /// The system has no random numbers.
    pub fn set(&self, secrets: &[[u8; KEY_BYTES]]) -> io::Result<()> {
        let keys = secrets.iter().map(|secret| OperatorKey::new(secret).map(Arc::new)).collect::<io::Result<_>>()?;
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = keys;
        Ok(())
    }

    /// Returns whether there are no keys, so that nothing is encrypted.
    pub fn is_empty(&self) -> bool {
        self.find(|_| true).is_none()
    }

    fn find(&self, is_wanted: impl Fn(&OperatorKey) -> bool) -> Option<Arc<OperatorKey>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).iter().find(|key| is_wanted(key)).cloned()
    }

    fn first(&self) -> io::Result<Arc<OperatorKey>> {
        self.find(|_| true).ok_or_else(|| io::Error::other("there is no key for encryption"))
    }

    /// Puts content into an envelope.
    ///
    /// # Errors
    /// There is no key.
    pub fn encrypt(&self, place: &[u8], content: &[u8]) -> io::Result<Vec<u8>> {
        let key = self.first()?;
        key.cipher.encrypt(&[&MAGIC[..], &key.id.0].concat(), place, content)
    }

    /// Returns the content of an envelope.
    ///
    /// # Errors
    /// Its key is missing, or it has changed.
    pub fn decrypt(&self, place: &[u8], envelope: &[u8]) -> Result<Vec<u8>, DecryptionError> {
        let parts = envelope.strip_prefix(&MAGIC).and_then(<[u8]>::split_first_chunk);
        let (id, rest) = parts.map(|(id, rest)| (KeyId(*id), rest)).ok_or(DecryptionError::Changed)?;
        self.find(|key| key.id == id).ok_or(DecryptionError::MissingKey(id))?.cipher.decrypt(place, rest)
    }

    /// Returns a digest with which only a holder of the first key can confirm a guess of the content.
    ///
    /// # Errors
    /// There is no key.
    pub fn digest(&self, content: &[u8]) -> io::Result<Vec<u8>> {
        Ok(hmac::sign(&self.first()?.digests, content).as_ref().to_vec())
    }
}

/// Returns whether these bytes begin like an envelope.
pub fn is_envelope(bytes: &[u8]) -> bool {
    bytes.starts_with(&MAGIC)
}

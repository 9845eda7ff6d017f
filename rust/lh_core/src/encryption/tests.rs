//! Tests that ciphertexts open only with their key and in their place, and never repeat.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use super::{DecryptionError, Keyring, ValueCipher};

const OLD: [u8; 32] = [1; 32];
const NEW: [u8; 32] = [2; 32];

fn keyring(secrets: &[[u8; 32]]) -> Keyring {
    let keyring = Keyring::default();
    keyring.set(secrets).unwrap();
    keyring
}

#[test]
fn an_envelope_needs_its_key_and_its_place() {
    let envelope = keyring(&[OLD, NEW]).encrypt(b"here", b"content").unwrap();
    assert_eq!(keyring(&[NEW, OLD]).decrypt(b"here", &envelope).unwrap(), b"content");
    assert_eq!(keyring(&[OLD]).decrypt(b"there", &envelope), Err(DecryptionError::Changed));
    let missing = DecryptionError::MissingKey(Keyring::id_of(&OLD).unwrap());
    assert_eq!(keyring(&[NEW]).decrypt(b"here", &envelope), Err(missing));
}

#[test]
fn no_changed_or_shortened_envelope_opens() {
    let keyring = keyring(&[OLD]);
    let envelope = keyring.encrypt(b"", b"content").unwrap();
    for position in 0..envelope.len() {
        let mut changed = envelope.clone();
        changed[position] ^= 1;
        assert!(keyring.decrypt(b"", &changed).is_err());
        assert!(keyring.decrypt(b"", &envelope[..position]).is_err());
    }
}

/// A restored or copied store has the data key of its original.
#[test]
fn two_users_of_a_key_repeat_no_ciphertext() {
    let ciphers = [ValueCipher::new(&OLD).unwrap(), ValueCipher::new(&OLD).unwrap()];
    let encrypt = |number: usize| ciphers[number % 2].encrypt(b"key", b"value").unwrap();
    assert_eq!((0..1000).map(encrypt).collect::<BTreeSet<_>>().len(), 1000);
}

#[test]
fn values_of_every_length_and_first_byte_come_back() {
    let cipher = ValueCipher::new(&OLD).unwrap();
    for (first, length) in (0..=u8::MAX).flat_map(|first| [0, 1, 2, 255, 256, 5000].map(|length| (first, length))) {
        let value = vec![first; length];
        let stored = cipher.encrypt(b"key", &value).unwrap();
        assert!(!ValueCipher::is_readable(&stored));
        assert!(stored.len() < 300, "long values are compressed");
        assert_eq!(cipher.decrypt(b"key", &stored).unwrap(), value);
        assert!(length < 2 || cipher.decrypt(b"other key", &stored).is_err());
    }
}

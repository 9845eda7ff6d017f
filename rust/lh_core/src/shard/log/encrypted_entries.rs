//! Encrypts the commands in a log. Votes, members and the headers of records stay readable, and have no user's data.
//!
//! Each entry tells whether it is encrypted and with which key, so a log may mix them while a key comes into use.

use std::{borrow::Cow, io};

use super::{ClusterId, LogRecord, RecordKind};
use crate::encryption::{DecryptionError, Keyring, is_envelope};

/// Returns the records as they are written.
pub fn encrypt<'a>(
    keyring: &Keyring,
    cluster: &ClusterId,
    records: &'a [LogRecord],
) -> io::Result<Cow<'a, [LogRecord]>> {
    if keyring.is_empty() {
        return Ok(records.into());
    }
    let encrypt_one = |record: &LogRecord| {
        if record.kind != RecordKind::Entry || record.payload.is_empty() {
            return Ok(record.clone());
        }
        Ok(LogRecord { payload: keyring.encrypt(&place(cluster, record), &record.payload)?, ..*record })
    };
    records.iter().map(encrypt_one).collect()
}

/// Reverses [`encrypt`] for one record.
pub fn decrypt(keyring: &Keyring, cluster: &ClusterId, record: LogRecord) -> Result<LogRecord, DecryptionError> {
    if record.kind != RecordKind::Entry || !is_envelope(&record.payload) {
        return Ok(record);
    }
    Ok(LogRecord { payload: keyring.decrypt(&place(cluster, &record), &record.payload)?, ..record })
}

fn place(cluster: &ClusterId, record: &LogRecord) -> Vec<u8> {
    let LogRecord { shard, term, index, .. } = record;
    [b"log".as_slice(), cluster, &shard.to_le_bytes(), &term.to_le_bytes(), &index.to_le_bytes()].concat()
}

//! Records in the store which encryption keys the store was written with, so that a node without those keys does not
//! start.
//!
//! Each key that was ever used to encrypt has a marker, stored as a dead letter under a system name that no actor can
//! have. Dead letters are used because every store already gives them the two properties that a marker needs: they
//! never expire, and the first insert for an id wins.

use bytes::Bytes;
use callboard_types::{ActorId, Millis};

use super::{
    keys::{Keys, display_name},
    location::{Kind, Location},
    value::DecryptError,
};
use crate::{DeadLetterRow, Error, StateStore};

/// The system name of key markers. Real system names cannot contain parentheses.
pub(super) const SYSTEM: &str = "(encryption)";
/// The id prefix of key markers.
const ID: &str = "(encryption key) ";
/// The plaintext of a marker, which is stored encrypted with the marker's key.
const PROOF: &[u8] = b"this key wrote here";
/// The number of markers to read per page.
const PAGE: usize = 100;

/// Returns true for the id of a key marker, which users must not be able to read or delete.
pub(super) fn is_key_marker(id: &str) -> bool {
    id.starts_with(ID)
}

/// Checks that the node has every key that the store was written with.
pub(super) async fn check(store: &dyn StateStore, keys: &Keys) -> Result<(), Error> {
    let mut after = String::new();
    loop {
        let markers = store.dead_letters(SYSTEM, "", &after, PAGE).await?;
        let Some(last) = markers.last() else {
            return Ok(());
        };
        after.clone_from(&last.id);
        markers.into_iter().try_for_each(|marker| verify_marker(keys, marker))?;
    }
}

/// Stores a marker for the current encryption key.
pub(super) async fn record(store: &dyn StateStore, keys: &Keys) -> Result<(), Error> {
    let Some(key) = keys.encryption_key() else {
        return Ok(());
    };
    let name = display_name(&key.name);
    let source =
        ActorId { system: SYSTEM.into(), actor_type: "key".into(), key: name.as_str().into() };
    let id = format!("{ID}{name}");
    if store.dead_letter(&id).await?.is_none() {
        let mut marker = Bytes::from_static(PROOF);
        keys.seal(&aad(&source, &id), &mut marker)?;
        store
            .insert_dead_letters(vec![DeadLetterRow {
                id,
                source,
                payload: marker,
                died_at: Millis(0),
            }])
            .await?;
    }
    // Another node may have stored its marker first, for a different key with the same name.
    check(store, keys).await
}

fn aad(source: &ActorId, id: &str) -> Location {
    Location::of(Kind::DeadLetter, source).text(id)
}

pub(super) fn verify_marker(keys: &Keys, mut row: DeadLetterRow) -> Result<(), Error> {
    let opened = keys.open(&aad(&row.source, &row.id), &mut row.payload);
    let name = display_name(row.source.key.as_bytes());
    let reason = match opened {
        Ok(()) if row.payload == PROOF => return Ok(()),
        Err(DecryptError::NoKey(_)) => format!(
            "the database holds values that are encrypted with the key \"{name}\", which this node does not have. \
             Add that key to store.encryption_keys_file. The first key in the file encrypts new values, so if \
             \"{name}\" is an old key, add it below the first line"
        ),
        Ok(()) | Err(DecryptError::Damaged) => format!(
            "the stored values were encrypted with another key \"{name}\": this node's key has the same name but a \
             different secret. Put the original key into store.encryption_keys_file, and give any new key a new name"
        ),
    };
    Err(Error::Refused(reason))
}

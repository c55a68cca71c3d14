//! Records in the store which keys it was written with, so that a node without those keys does not start.
//!
//! Each key that was ever used to encrypt has a marker, stored as a dead letter under a system name that no actor can
//! have. This works with every store: dead letters are kept until they are deleted, and the first insert for an id
//! wins.

use bytes::Bytes;
use callboard_types::{ActorId, Millis};

use super::{
    keys::{Keys, shown},
    place::{Kind, Place},
    value::Unreadable,
};
use crate::{DeadLetterRow, Error, StateStore};

/// The system name of key markers. Real system names cannot contain parentheses.
const SYSTEM: &str = "(encryption)";
/// The id prefix of key markers.
const ID: &str = "(encryption key) ";
/// The plaintext of a marker, which is stored encrypted with the marker's key.
const PROOF: &[u8] = b"this key wrote here";
/// The number of markers to read per page.
const PAGE: usize = 100;

/// Returns true for the id of a key marker, which users must not be able to read or delete.
pub(super) fn is_key(id: &str) -> bool {
    id.starts_with(ID)
}

/// Checks that the node has every key that the store was written with.
pub(super) async fn check(store: &dyn StateStore, keys: &Keys) -> Result<(), Error> {
    let mut after = String::new();
    loop {
        let letters = store.dead_letters(SYSTEM, "", &after, PAGE).await?;
        let Some(last) = letters.last() else {
            return Ok(());
        };
        after.clone_from(&last.id);
        letters.into_iter().try_for_each(|letter| prove(keys, letter))?;
    }
}

/// Stores a marker for the current encryption key.
pub(super) async fn record(store: &dyn StateStore, keys: &Keys) -> Result<(), Error> {
    let Some(key) = keys.writer() else {
        return Ok(());
    };
    let name = shown(&key.name);
    let source =
        ActorId { system: SYSTEM.into(), actor_type: "key".into(), key: name.as_str().into() };
    let id = format!("{ID}{name}");
    if store.dead_letter(&id).await?.is_none() {
        let mut letter = Bytes::from_static(PROOF);
        keys.seal(&place(&source, &id), &mut letter)?;
        store.bury(vec![DeadLetterRow { id, source, letter, died_at: Millis(0) }]).await?;
    }
    // Another node may have stored its marker first, for a different key with the same name.
    check(store, keys).await
}

fn place(source: &ActorId, id: &str) -> Place {
    Place::of(Kind::Letter, source).text(id)
}

fn prove(keys: &Keys, mut row: DeadLetterRow) -> Result<(), Error> {
    let opened = keys.open(&place(&row.source, &row.id), &mut row.letter);
    let name = shown(row.source.key.as_bytes());
    let why = match opened {
        Ok(()) if row.letter == PROOF => return Ok(()),
        Err(Unreadable::NoKey(_)) => format!(
            "it holds values that are encrypted with the key \"{name}\", which this node does not have. Add \
                 that key to store.encryption_keys_file. The first key in the file encrypts new values, so if \
                 this is an old key, add it below the first line"
        ),
        Ok(()) | Err(Unreadable::Damaged) => format!(
            "it holds values that are encrypted with another key \"{name}\", which differs from this node's \
                 key of that name. Put the original key into store.encryption_keys_file, and give any new key a \
                 new name"
        ),
    };
    Err(Error::Refused(why))
}

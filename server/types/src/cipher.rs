//! The interface through which a node encrypts the data that it stores.

use std::{fmt, io, sync::Arc};

/// Encrypts values. Each value is bound to its storage location (`place`) and cannot be decrypted for another location.
pub trait Cipher: fmt::Debug + Send + Sync {
    /// Encrypts a value and returns the bytes to store.
    ///
    /// # Errors
    /// The operating system cannot provide random bytes.
    fn seal(&self, place: &str, plain: Vec<u8>) -> io::Result<Vec<u8>>;

    /// Decrypts a stored value. Values written before encryption was enabled are returned unchanged.
    ///
    /// # Errors
    /// The encryption key is missing or wrong, or the value is corrupt or was encrypted for another location.
    fn open(&self, place: &str, sealed: Vec<u8>) -> io::Result<Vec<u8>>;

    /// Returns true if a value is encrypted, which is detected by its prefix. A plaintext value that starts with a
    /// small encoded number, such as a version or an item count, never has that prefix.
    fn is_sealed(&self, value: &[u8]) -> bool;
}

/// A cipher that stores values unencrypted.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoCipher;

impl NoCipher {
    /// Returns this cipher as a shared trait object.
    #[must_use]
    pub fn shared() -> Arc<dyn Cipher> {
        Arc::new(Self)
    }
}

impl Cipher for NoCipher {
    fn seal(&self, _place: &str, plain: Vec<u8>) -> io::Result<Vec<u8>> {
        Ok(plain)
    }

    fn open(&self, _place: &str, sealed: Vec<u8>) -> io::Result<Vec<u8>> {
        Ok(sealed)
    }

    fn is_sealed(&self, _value: &[u8]) -> bool {
        false
    }
}

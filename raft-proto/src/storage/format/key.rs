//! The secret key of a data directory. With it, the directory recognizes the incarnations that it began itself.
//!
//! A peer remembers an incarnation and names it later. If the directory began it and its history lacks it, the directory is
//! a copy. No other server can make up such an incarnation: the key never leaves the directory.

use hmac::{Hmac, KeyInit, Mac};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::types::Incarnation;

/// The secret key of a data directory, made with it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryKey([u8; 32]);

/// 32 bytes that follow from `entropy`. They tell nothing about those that were drawn for another purpose.
pub(crate) fn draw(entropy: [u8; 32], purpose: &str) -> [u8; 32] {
    Sha256::new().chain_update(entropy).chain_update(purpose).finalize().into()
}

impl DirectoryKey {
    /// The key of a new directory.
    pub(in crate::storage) fn new(entropy: [u8; 32]) -> Self {
        Self(draw(entropy, "key"))
    }

    /// An incarnation of this directory.
    pub fn incarnation(&self, number: u64, nonce: u64) -> Incarnation {
        let full: [u8; 32] = self.mac(number, nonce).finalize().into_bytes().into();
        Incarnation { number, nonce, mac: std::array::from_fn(|at| full[at]) }
    }

    /// Whether this directory, or one that it was copied from or to, began an incarnation.
    pub fn has_begun(&self, incarnation: &Incarnation) -> bool {
        let Incarnation { number, nonce, mac } = incarnation;
        self.mac(*number, *nonce).verify_truncated_left(mac).is_ok()
    }

    fn mac(&self, number: u64, nonce: u64) -> Hmac<Sha256> {
        let mac = Hmac::<Sha256>::new_from_slice(&self.0).expect("HMAC takes a key of any length");
        mac.chain_update(number.to_le_bytes()).chain_update(nonce.to_le_bytes())
    }
}

impl std::fmt::Debug for DirectoryKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("DirectoryKey(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_recognizes_only_its_own_incarnations() {
        let key = DirectoryKey::new([1; 32]);
        let own = key.incarnation(6, 42);
        assert!(key.has_begun(&own));
        assert!(!key.has_begun(&DirectoryKey::new([2; 32]).incarnation(6, 42)));
        assert!(!key.has_begun(&Incarnation { number: 7, ..own }) && !key.has_begun(&Incarnation { nonce: 43, ..own }));
        for at in 0..16 {
            let mut forged = own;
            forged.mac[at] ^= 1;
            assert!(!key.has_begun(&forged), "byte {at} counts");
        }
    }
}

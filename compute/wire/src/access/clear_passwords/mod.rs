//! [`ClearPasswords`]: the check of passwords that arrive in clear text.
//!
//! Such a check repeats the thousands of rounds of SCRAM's key derivation, and an HTTP client logs in for each request. So a keyed hash
//! of each right password is remembered. The hash covers the stored verifier too. It therefore matches no longer once the password has
//! changed or expired, or the role has lost its right to log in, and nothing has to be invalidated.
//!
//! A remembered password is accepted at once, so silence tells a guesser that its password is wrong. The failure itself is counted only
//! after the derivation, and never if the connection is displaced while it waits. The [`LoginLimit`] therefore counts the misses
//! as they happen. Beyond that limit, a right password takes the same way as a wrong one.

#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::net::IpAddr;

use alluvium_base::scram::hmac;
use alluvium_protocol::random::random;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::LoginLimit;
use super::passwords::Challenge;

/// The maximum number of remembered passwords. Beyond it, all are forgotten.
const MAX_REMEMBERED: usize = 16_384;
/// The maximum number of threads that derive keys at a time. A client needs no valid password to cause that work.
const MAX_DERIVATIONS: usize = 4;

/// The right passwords that one listener has seen.
pub(crate) struct ClearPasswords {
    /// The key of the hashes, which never leaves the process.
    key: [u8; 32],
    remembered: Mutex<HashSet<[u8; 32]>>,
    derivations: Semaphore,
}

impl Default for ClearPasswords {
    fn default() -> Self {
        Self { key: random(), remembered: Mutex::default(), derivations: Semaphore::new(MAX_DERIVATIONS) }
    }
}

impl ClearPasswords {
    /// Whether the password of a client at `address` is right. The caller must still count a failure.
    pub(super) async fn check(
        &self,
        challenge: &Challenge<'_>,
        password: &[u8],
        address: IpAddr,
        limit: Option<&LoginLimit>,
    ) -> bool {
        let is_remembered = self.remembers(challenge, password);
        if limit.is_some_and(|limit| !limit.allows_lookup(address, challenge.user, !is_remembered)) {
            return self.verify(challenge, password).await;
        }
        if is_remembered {
            return true;
        }
        let is_right = self.verify(challenge, password).await;
        if is_right && let Some(limit) = limit {
            limit.refund_miss(address, challenge.user);
        }
        is_right
    }

    /// Whether [`ClearPasswords::verify`] has accepted this password for the same role and the same stored verifier.
    fn remembers(&self, challenge: &Challenge<'_>, password: &[u8]) -> bool {
        let hash = self.hash(challenge, password);
        self.remembered.lock().contains(&hash)
    }

    /// Checks a password against the role's stored SCRAM verifier or MD5 hash, and remembers it if it is right.
    async fn verify(&self, challenge: &Challenge<'_>, password: &[u8]) -> bool {
        let _turn = self.derivations.acquire().await.expect("the semaphore is never closed");
        metrics::counter!("alluvium_password_derivations_total").increment(1);
        // The key is derived for an MD5 hash too, so that the time taken is the same.
        let is_right =
            tokio::task::block_in_place(|| challenge.fits_verifier(password)) || challenge.fits_md5(password);
        if is_right {
            let mut remembered = self.remembered.lock();
            if remembered.len() >= MAX_REMEMBERED {
                remembered.clear();
            }
            remembered.insert(self.hash(challenge, password));
        }
        is_right
    }

    fn hash(&self, challenge: &Challenge<'_>, password: &[u8]) -> [u8; 32] {
        // None of the three parts can contain a zero byte.
        let stored = challenge.stored.unwrap_or_default();
        hmac(&self.key, &[challenge.user.as_bytes(), b"\0", stored.as_bytes(), b"\0", password])
    }
}

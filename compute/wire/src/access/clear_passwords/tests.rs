//! The bounds on remembered passwords, on derivations, and on guesses that do not wait for their derivation.

use std::net::IpAddr;
use std::num::NonZeroU32;

use alluvium_base::scram::verifier;
use futures::FutureExt;

use super::{Challenge, ClearPasswords, LoginLimit, MAX_DERIVATIONS, MAX_REMEMBERED, random};

#[test]
fn guesses_count_although_their_derivations_never_run() {
    let stored = verifier("right", b"salt", 1).unwrap();
    let challenge = Challenge { user: "app", stored: Some(&stored), secret: "" };
    let passwords = ClearPasswords::default();
    let limit = LoginLimit::new(NonZeroU32::MIN);
    // A check that has to wait is dropped, as that of a displaced connection is.
    let check = |host: u8, password: &str| {
        passwords.check(&challenge, password.as_bytes(), IpAddr::from([192, 0, 2, host]), Some(&limit)).now_or_never()
    };
    assert_eq!(check(1, "right"), Some(true));

    let running = passwords.derivations.try_acquire_many(MAX_DERIVATIONS as u32).unwrap();
    assert_eq!(check(1, "right"), Some(true), "the miss of a right password does not count");
    assert_eq!(check(1, "wrong"), None, "a further derivation waits");
    assert_eq!(check(1, "right"), None, "beyond the limit, a right guess waits too");
    assert_eq!(check(2, "right"), Some(true), "another address is not affected");
    drop(running);
    assert_eq!(check(1, "right"), Some(true));
    assert_eq!(check(1, "wrong"), Some(false));
}

#[test]
fn only_a_bounded_number_of_right_passwords_is_remembered() {
    let stored = verifier("right", b"salt", 1).unwrap();
    let passwords = ClearPasswords::default();
    passwords.remembered.lock().extend((1..MAX_REMEMBERED).map(|_| random::<32>()));
    for (user, password, count) in
        [("ann", "right", MAX_REMEMBERED), ("bob", "wrong", MAX_REMEMBERED), ("bob", "right", 1)]
    {
        let challenge = Challenge { user, stored: Some(&stored), secret: "" };
        let is_right = password == "right";
        assert_eq!(passwords.verify(&challenge, password.as_bytes()).now_or_never(), Some(is_right));
        assert_eq!(passwords.remembers(&challenge, password.as_bytes()), is_right);
        assert_eq!(passwords.remembered.lock().len(), count, "{user} {password}");
    }
}

//! The specification's random numbers and texts (clauses 2.1.6, 4.3.2 and 4.3.3).

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

/// Repeats itself from a seed.
#[derive(Clone)]
pub(super) struct Random(SmallRng);

/// The run-time constants of NURand. Any that keep the rules of clause 2.1.6.1 will do; these are 223 − 157 apart for last names.
const C_LAST_OF_LOAD: i32 = 157;
const C_LAST_OF_RUN: i32 = 223;
const C_CUSTOMER: i32 = 259;
const C_ITEM: i32 = 7911;

const SYLLABLES: [&str; 10] = ["BAR", "OUGHT", "ABLE", "PRI", "PRES", "ESE", "ANTI", "CALLY", "ATION", "EING"];
const LETTERS: &[u8] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789";

/// A last name by its number, 0 to 999.
pub(super) fn last_name(number: i32) -> String {
    [number / 100, number / 10 % 10, number % 10].map(|digit| SYLLABLES[digit as usize]).concat()
}

impl Random {
    pub(super) fn new(seed: u64) -> Random {
        Random(SmallRng::seed_from_u64(seed))
    }

    /// From `least` to `most`, both included.
    pub(super) fn between(&mut self, least: i32, most: i32) -> i32 {
        self.0.random_range(least..=most)
    }

    pub(super) fn percent(&mut self, chance: i32) -> bool {
        self.between(1, 100) <= chance
    }

    pub(super) fn share(&mut self) -> f64 {
        self.0.random()
    }

    /// NURand(A, x, y): some are far more frequent than others.
    fn uneven(&mut self, a: i32, c: i32, least: i32, most: i32) -> i32 {
        let one = self.between(0, a);
        let other = self.between(least, most);
        ((one | other) + c) % (most - least + 1) + least
    }

    /// A customer of a district with so many.
    pub(super) fn customer(&mut self, customers: i32) -> i32 {
        self.uneven(1023, C_CUSTOMER, 1, customers)
    }

    pub(super) fn item(&mut self, items: i32) -> i32 {
        self.uneven(8191, C_ITEM, 1, items)
    }

    /// A last name that customers are asked for by. With few customers, not all names are there.
    pub(super) fn last_name_of_run(&mut self, customers: i32) -> String {
        last_name(self.uneven(255, C_LAST_OF_RUN, 0, customers.min(1000) - 1))
    }

    pub(super) fn last_name_of_load(&mut self) -> String {
        last_name(self.uneven(255, C_LAST_OF_LOAD, 0, 999))
    }

    pub(super) fn text(&mut self, least: i32, most: i32) -> String {
        let length = self.between(least, most);
        (0..length).map(|_| char::from(LETTERS[self.0.random_range(0..LETTERS.len())])).collect()
    }

    pub(super) fn digits(&mut self, length: i32) -> String {
        (0..length).map(|_| char::from(b'0' + self.0.random_range(0..10u8))).collect()
    }

    /// Text of which a tenth has `ORIGINAL` somewhere.
    pub(super) fn data(&mut self) -> String {
        let mut text = self.text(26, 50);
        if self.percent(10) {
            let at = self.between(0, text.len() as i32 - 8) as usize;
            text.replace_range(at..at + 8, "ORIGINAL");
        }
        text
    }

    /// 1 to `count` in any order.
    pub(super) fn permutation(&mut self, count: i32) -> Vec<i32> {
        let mut numbers: Vec<i32> = (1..=count).collect();
        for at in (1..numbers.len()).rev() {
            numbers.swap(at, self.0.random_range(0..=at));
        }
        numbers
    }
}

//! The mixed workload of CH-benCHmark (Cole et al., DBTest 2011): TPC-H-like queries on the tables of a running TPC-C.

use std::fmt::Write;
use std::time::Instant;

use tokio_postgres::{Client, Error};

use crate::connection::connect;
use crate::driver::{Done, Workload};
use crate::tpcc;

const QUERIES: &str = include_str!("queries.sql");

/// A letter or digit begins each state of TPC-C, and stands for a nation: its code is the nation's key.
const CODES: &str = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
const REGIONS: [&str; 5] = ["Africa", "America", "Asia", "Europe", "Oceania"];
/// Of each region in turn.
const NATIONS: [&str; 20] = [
    "Kenya",
    "Canada",
    "Cambodia",
    "Germany",
    "Australia",
    "Ghana",
    "Brazil",
    "Japan",
    "France",
    "Fiji",
    "Egypt",
    "Peru",
    "India",
    "Spain",
    "Samoa",
    "Morocco",
    "Chile",
    "Nepal",
    "Norway",
    "Tonga",
];

/// The questions by their names, q01 to q22.
pub fn queries() -> Vec<(String, &'static str)> {
    let parts = QUERIES.split("-- ").filter_map(|part| part.split_once('\n'));
    parts.map(|(name, query)| (name.trim().to_owned(), query.trim())).collect()
}

/// Adds the tables that TPC-C lacks, if they are not there: regions, nations and suppliers.
pub async fn load(client: &Client) -> Result<(), Error> {
    let mut script = "CREATE TABLE region (r_regionkey int PRIMARY KEY, r_name text);
        CREATE TABLE nation (n_nationkey int PRIMARY KEY, n_name text, n_regionkey int);
        CREATE TABLE supplier (su_suppkey int PRIMARY KEY, su_name text, su_address text, su_nationkey int, su_phone text,
            su_comment text);"
        .to_owned();
    for (key, name) in REGIONS.iter().enumerate() {
        write!(script, "INSERT INTO region VALUES ({key}, '{name}');").expect("writing to a String cannot fail");
    }
    for (at, code) in CODES.bytes().enumerate() {
        let name = NATIONS[at % NATIONS.len()];
        let region = at % REGIONS.len();
        let name = if at < NATIONS.len() { name.to_owned() } else { format!("{name} {}", at / NATIONS.len() + 1) };
        write!(script, "INSERT INTO nation VALUES ({code}, '{name}', {region});").expect("as above");
    }
    write!(
        script,
        "INSERT INTO supplier SELECT s, 'Supplier ' || s, 'Street ' || s % 977, ascii(substr('{CODES}', s % 62 + 1, 1)),
            (s * 7919 % 1000000)::text, CASE s % 100 WHEN 7 THEN 'a bad one' ELSE 'a good one' END
        FROM generate_series(0, 9999) s; ANALYZE region; ANALYZE nation; ANALYZE supplier"
    )
    .expect("as above");
    client.batch_execute(&script).await
}

/// TPC-C's clients, and behind them analysts who ask one question after another.
pub struct Mixed {
    /// The transactions.
    pub orders: tpcc::TpcC,
    /// How many clients run them.
    pub clients: usize,
}

/// One of either.
pub enum Session {
    /// Runs transactions.
    Clerk(Box<tpcc::Session>),
    /// Asks questions; the number is that of the next one.
    Analyst(Client, usize),
}

impl Workload for Mixed {
    type Session = Session;

    fn kinds(&self) -> Vec<String> {
        let mut kinds = self.orders.kinds();
        kinds.extend(queries().into_iter().map(|(name, _)| name));
        kinds
    }

    async fn open(&self, number: usize) -> Result<Session, Error> {
        match number < self.clients {
            true => Ok(Session::Clerk(Box::new(self.orders.open(number).await?))),
            // Analysts begin at different questions.
            false => Ok(Session::Analyst(connect(&self.orders.url).await?, (number - self.clients) * 5)),
        }
    }

    async fn work(&self, session: &mut Session) -> Result<Done, Error> {
        match session {
            Session::Clerk(session) => self.orders.work(session).await,
            Session::Analyst(client, next) => {
                let queries = queries();
                let at = *next % queries.len();
                #[expect(clippy::disallowed_methods, reason = "measures a server")]
                let begun = Instant::now();
                client.simple_query(queries[at].1).await?;
                *next += 1;
                Ok(Done { kind: self.orders.kinds().len() + at, counts: false, took: begun.elapsed() })
            }
        }
    }

    async fn reopen(&self, session: &mut Session) -> Result<(), Error> {
        match session {
            Session::Clerk(session) => self.orders.reopen(session).await,
            Session::Analyst(client, _) if client.is_closed() => {
                *client = connect(&self.orders.url).await?;
                Ok(())
            }
            Session::Analyst(..) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn there_are_22_questions() {
        let names: Vec<String> = super::queries().into_iter().map(|(name, _)| name).collect();
        assert_eq!(names, (1..=22).map(|number| format!("q{number:02}")).collect::<Vec<_>>());
    }
}

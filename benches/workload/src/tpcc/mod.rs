//! TPC-C, by revision 5.11 of the specification: an order desk with several warehouses.
//! <https://www.tpc.org/tpc_documents_current_versions/pdf/tpc-c_v5.11.0.pdf>
//!
//! Not a result in the sense of the TPC: there are no terminals, and clients do not pause unless they are told to.

mod conditions;
mod population;
mod random;
mod transactions;

use tokio::time::{Instant, sleep};
use tokio_postgres::Error;

use crate::connection::connect;
use crate::driver::{Done, Workload};
pub use conditions::check;
pub use population::load;
use random::Random;
use transactions::{Ended, Kind, Terminal};

/// Districts of a warehouse.
const DISTRICTS: i32 = 10;

/// How much there is of what does not grow with the warehouses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size {
    pub warehouses: i32,
    /// Items that are sold: 100,000 in TPC-C.
    pub items: i32,
    /// Customers of a district, each with an order: 3,000 in TPC-C.
    pub customers: i32,
}

impl Size {
    /// That of the specification.
    pub fn of(warehouses: i32) -> Size {
        Size { warehouses, items: 100_000, customers: 3_000 }
    }
}

/// Runs against one server.
#[derive(Clone, Debug)]
pub struct TpcC {
    /// The server: `postgres://role@host:port/database`.
    pub url: String,
    pub size: Size,
    /// Clients key in and think for as long as the specification says.
    pub thinks: bool,
    /// Statements that do not need each other's answers are sent together.
    pub pipelines: bool,
    /// The same seed gives the same transactions.
    pub seed: u64,
}

/// A client that sits in one warehouse.
pub struct Session {
    terminal: Terminal,
    home: i32,
    random: Random,
    /// The transaction at hand, which an error leaves to be repeated with the same input: when it was begun first.
    begun: Option<(Kind, Instant)>,
}

impl Workload for TpcC {
    type Session = Session;

    fn kinds(&self) -> Vec<String> {
        Kind::ALL.iter().map(|kind| kind.name().to_owned()).collect()
    }

    async fn open(&self, number: usize) -> Result<Session, Error> {
        Ok(Session {
            terminal: Terminal::open(connect(&self.url).await?, self.size, self.pipelines).await?,
            home: number as i32 % self.size.warehouses + 1,
            random: Random::new(self.seed ^ (number as u64 + 1)),
            begun: None,
        })
    }

    async fn work(&self, session: &mut Session) -> Result<Done, Error> {
        let (kind, begun) = match session.begun {
            Some(again) => again,
            None => {
                let kind = Kind::draw(&mut session.random);
                if self.thinks {
                    sleep(kind.keying()).await;
                }
                (kind, Instant::now())
            }
        };
        session.begun = Some((kind, begun));
        let mut random = session.random.clone();
        let ended = session.terminal.run(kind, session.home, &mut random).await?;
        let done = Done {
            kind: kind as usize,
            counts: (kind, ended) == (Kind::NewOrder, Ended::Committed),
            took: begun.elapsed(),
        };
        session.random = random;
        session.begun = None;
        if self.thinks {
            sleep(kind.thinking(&mut session.random)).await;
        }
        Ok(done)
    }

    async fn reopen(&self, session: &mut Session) -> Result<(), Error> {
        if session.terminal.is_closed() {
            session.terminal = Terminal::open(connect(&self.url).await?, self.size, self.pipelines).await?;
        }
        Ok(())
    }
}

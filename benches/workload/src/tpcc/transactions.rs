//! The five transactions (clause 2). Amounts are sent in hundredths.

use std::time::Duration;

use futures::future::try_join_all;
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, Error, Row, Statement, Transaction};

use super::random::Random;
use super::{DISTRICTS, Size};

/// A transaction's profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    NewOrder,
    Payment,
    OrderStatus,
    Delivery,
    StockLevel,
}

/// How a transaction ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ended {
    Committed,
    /// As the specification wants it: an item that does not exist.
    RolledBack,
}

impl Kind {
    pub(super) const ALL: [Kind; 5] =
        [Kind::NewOrder, Kind::Payment, Kind::OrderStatus, Kind::Delivery, Kind::StockLevel];

    pub(super) fn name(self) -> &'static str {
        ["new order", "payment", "order status", "delivery", "stock level"][self as usize]
    }

    /// The mix of clause 5.2.3.
    pub(super) fn draw(random: &mut Random) -> Kind {
        match random.between(1, 100) {
            1..=45 => Kind::NewOrder,
            46..=88 => Kind::Payment,
            89..=92 => Kind::OrderStatus,
            93..=96 => Kind::Delivery,
            _ => Kind::StockLevel,
        }
    }

    /// Clause 5.2.5.7.
    pub(super) fn keying(self) -> Duration {
        Duration::from_secs([18, 3, 2, 2, 2][self as usize])
    }

    /// The same clause: exponentially distributed, ten times the mean at most.
    pub(super) fn thinking(self, random: &mut Random) -> Duration {
        let mean = [12.0, 12.0, 10.0, 5.0, 5.0][self as usize];
        Duration::from_secs_f64((-mean * (1.0 - random.share()).ln()).min(10.0 * mean))
    }
}

/// A client with its prepared statements.
pub(super) struct Terminal {
    client: Client,
    size: Size,
    pipelines: bool,
    statements: Statements,
}

/// A transaction that is under way.
struct Running<'t> {
    transaction: Transaction<'t>,
    statements: &'t Statements,
    size: Size,
    /// The client's warehouse.
    home: i32,
    pipelines: bool,
}

/// A prepared statement and its parameters. It answers one row at most.
type Call<'c> = (&'c Statement, Vec<&'c (dyn ToSql + Sync)>);

macro_rules! statements {
    ($($name:ident: $text:expr),+ $(,)?) => {
        struct Statements { $($name: Statement,)+ reserve: Vec<Statement> }

        impl Statements {
            async fn prepare(client: &Client) -> Result<Statements, Error> {
                let mut reserve = Vec::new();
                for district in 1..=DISTRICTS {
                    reserve.push(client.prepare(&RESERVE.replace("{}", &format!("{district:02}"))).await?);
                }
                Ok(Statements { $($name: client.prepare($text).await?,)+ reserve })
            }
        }
    };
}

/// One for each district, whose text goes to the order.
const RESERVE: &str =
    "UPDATE stock SET s_ytd = s_ytd + $3, s_order_cnt = s_order_cnt + 1, s_remote_cnt = s_remote_cnt + $4,
        s_quantity = CASE WHEN s_quantity >= $3 + 10 THEN s_quantity - $3 ELSE s_quantity - $3 + 91 END
    WHERE s_w_id = $1 AND s_i_id = $2 RETURNING s_dist_{}, s_quantity, s_data";

statements! {
    order_customer: "SELECT c_discount::float8, c_last, c_credit, w_tax::float8 FROM warehouse, customer
        WHERE w_id = $1 AND c_w_id = $1 AND c_d_id = $2 AND c_id = $3",
    next_order: "UPDATE district SET d_next_o_id = d_next_o_id + 1 WHERE d_w_id = $1 AND d_id = $2
        RETURNING d_next_o_id - 1, d_tax::float8",
    add_order: "INSERT INTO orders VALUES ($1, $2, $3, $4, now(), NULL, $5, $6)",
    add_new_order: "INSERT INTO new_order VALUES ($1, $2, $3)",
    item: "SELECT (i_price * 100)::int, i_name, i_data FROM item WHERE i_id = $1",
    add_line: "INSERT INTO order_line VALUES ($1, $2, $3, $4, $5, $6, NULL, $7, $8::int / 100.0, $9)",
    pay_warehouse: "UPDATE warehouse SET w_ytd = w_ytd + $2::int / 100.0 WHERE w_id = $1
        RETURNING w_name, w_street_1, w_street_2, w_city, w_state, w_zip",
    pay_district: "UPDATE district SET d_ytd = d_ytd + $3::int / 100.0 WHERE d_w_id = $1 AND d_id = $2
        RETURNING d_name, d_street_1, d_street_2, d_city, d_state, d_zip",
    customers_by_name: "SELECT c_id FROM customer WHERE c_w_id = $1 AND c_d_id = $2 AND c_last = $3 ORDER BY c_first",
    pay_customer: "UPDATE customer SET c_balance = c_balance - $4::int / 100.0, c_payment_cnt = c_payment_cnt + 1,
            c_ytd_payment = c_ytd_payment + $4::int / 100.0
        WHERE c_w_id = $1 AND c_d_id = $2 AND c_id = $3
        RETURNING c_credit, c_first, c_middle, c_last, c_phone, c_since, c_discount::float8, c_balance::float8",
    note_customer: "UPDATE customer SET c_data = left($4::text || ' ' || c_data, 500)
        WHERE c_w_id = $1 AND c_d_id = $2 AND c_id = $3",
    add_history: "INSERT INTO history VALUES ($1, $2, $3, $4, $5, now(), $6::int / 100.0, $7)",
    customer: "SELECT c_balance::float8, c_first, c_middle, c_last FROM customer
        WHERE c_w_id = $1 AND c_d_id = $2 AND c_id = $3",
    last_order: "SELECT o_id, o_entry_d, o_carrier_id FROM orders WHERE o_w_id = $1 AND o_d_id = $2 AND o_c_id = $3
        ORDER BY o_id DESC LIMIT 1",
    lines: "SELECT ol_i_id, ol_supply_w_id, ol_quantity, ol_amount::float8, ol_delivery_d FROM order_line
        WHERE ol_w_id = $1 AND ol_d_id = $2 AND ol_o_id = $3",
    oldest_new_order: "SELECT no_o_id FROM new_order WHERE no_w_id = $1 AND no_d_id = $2 ORDER BY no_o_id LIMIT 1
        FOR UPDATE",
    remove_new_order: "DELETE FROM new_order WHERE no_w_id = $1 AND no_d_id = $2 AND no_o_id = $3",
    deliver_order: "UPDATE orders SET o_carrier_id = $4 WHERE o_w_id = $1 AND o_d_id = $2 AND o_id = $3 RETURNING o_c_id",
    deliver_lines: "UPDATE order_line SET ol_delivery_d = now() WHERE ol_w_id = $1 AND ol_d_id = $2 AND ol_o_id = $3",
    bill: "UPDATE customer SET c_delivery_cnt = c_delivery_cnt + 1, c_balance = c_balance
            + (SELECT sum(ol_amount) FROM order_line WHERE ol_w_id = $1 AND ol_d_id = $2 AND ol_o_id = $4)
        WHERE c_w_id = $1 AND c_d_id = $2 AND c_id = $3",
    next_of_district: "SELECT d_next_o_id FROM district WHERE d_w_id = $1 AND d_id = $2",
    low_stock: "SELECT count(DISTINCT s_i_id) FROM order_line, stock
        WHERE ol_w_id = $1 AND ol_d_id = $2 AND ol_o_id >= $3 - 20 AND ol_o_id < $3
            AND s_w_id = $1 AND s_i_id = ol_i_id AND s_quantity < $4",
}

impl Terminal {
    pub(super) async fn open(client: Client, size: Size, pipelines: bool) -> Result<Terminal, Error> {
        let statements = Statements::prepare(&client).await?;
        Ok(Terminal { client, size, pipelines, statements })
    }

    pub(super) fn is_closed(&self) -> bool {
        self.client.is_closed()
    }

    /// One transaction of a client that sits in the warehouse `home`.
    pub(super) async fn run(&mut self, kind: Kind, home: i32, random: &mut Random) -> Result<Ended, Error> {
        let size = self.size;
        let pipelines = self.pipelines;
        let statements = &self.statements;
        let running = Running { transaction: self.client.transaction().await?, statements, size, home, pipelines };
        let ended = match kind {
            Kind::NewOrder => running.new_order(random).await?,
            Kind::Payment => running.payment(random).await?,
            Kind::OrderStatus => running.order_status(random).await?,
            Kind::Delivery => running.delivery(random).await?,
            Kind::StockLevel => running.stock_level(random).await?,
        };
        match ended {
            Ended::Committed => running.transaction.commit().await?,
            Ended::RolledBack => running.transaction.rollback().await?,
        }
        Ok(ended)
    }
}

/// A line of a new order.
struct Line {
    number: i32,
    supply: i32,
    item: i32,
    quantity: i32,
    remote: i32,
}

impl Running<'_> {
    /// Runs statements none of which needs another's answer.
    async fn all(&self, calls: Vec<Call<'_>>) -> Result<Vec<Option<Row>>, Error> {
        let call = async |(statement, parameters): Call<'_>| self.transaction.query_opt(statement, &parameters).await;
        if self.pipelines {
            return try_join_all(calls.into_iter().map(call)).await;
        }
        let mut answers = Vec::with_capacity(calls.len());
        for each in calls {
            answers.push(call(each).await?);
        }
        Ok(answers)
    }

    /// The same for statements that answer a row each.
    async fn rows(&self, calls: Vec<Call<'_>>) -> Result<Vec<Row>, Error> {
        Ok(self.all(calls).await?.into_iter().map(|row| row.expect("the row is there")).collect())
    }

    /// Another warehouse than the client's, if there is one.
    fn elsewhere(&self, random: &mut Random) -> i32 {
        match self.size.warehouses {
            1 => self.home,
            warehouses => (self.home + random.between(0, warehouses - 2)) % warehouses + 1,
        }
    }

    async fn new_order(&self, random: &mut Random) -> Result<Ended, Error> {
        let statements = self.statements;
        let home = &self.home;
        let district = random.between(1, DISTRICTS);
        let customer = random.customer(self.size.customers);
        let fails = random.percent(1);
        let mut lines: Vec<(i32, i32, i32)> = (0..random.between(5, 15))
            .map(|_| {
                let supply = if random.percent(1) { self.elsewhere(random) } else { *home };
                (supply, random.item(self.size.items), random.between(1, 10))
            })
            .collect();
        // Locking rows in one order prevents deadlocks.
        lines.sort_unstable();
        let all_local = i32::from(lines.iter().all(|line| line.0 == *home));
        let count = lines.len() as i32;
        let begun = self
            .rows(vec![
                (&statements.order_customer, vec![home, &district, &customer]),
                (&statements.next_order, vec![home, &district]),
            ])
            .await?;
        let discount: f64 = begun[0].get(0);
        let warehouse_tax: f64 = begun[0].get(3);
        let order: i32 = begun[1].get(0);
        let district_tax: f64 = begun[1].get(1);
        let line = |(number, (supply, item, quantity))| {
            // The last item of one order in a hundred has an unused number.
            let item = if fails && number == count { 0 } else { item };
            Line { number, supply, item, quantity, remote: i32::from(supply != *home) }
        };
        let lines: Vec<Line> = (1..).zip(lines).map(line).collect();
        let mut calls: Vec<Call<'_>> = vec![
            (&statements.add_order, vec![home, &district, &order, &customer, &count, &all_local]),
            (&statements.add_new_order, vec![home, &district, &order]),
        ];
        calls.extend(lines.iter().map(|line| -> Call<'_> { (&statements.item, vec![&line.item]) }));
        // The lines before the one that fails are worked off, too.
        let items: Vec<Row> = self.all(calls).await?.split_off(2).into_iter().map_while(|item| item).collect();
        let lines = &lines[..items.len()];
        let reserve = &statements.reserve[district as usize - 1];
        let reserved = lines
            .iter()
            .map(|line| -> Call<'_> { (reserve, vec![&line.supply, &line.item, &line.quantity, &line.remote]) });
        let reserved = self.rows(reserved.collect()).await?;
        let sold: Vec<(i32, &str)> = (lines.iter().zip(&items).zip(&reserved))
            .map(|((line, item), reserved)| (item.get::<_, i32>(0) * line.quantity, reserved.get(0)))
            .collect();
        let mut calls: Vec<Call<'_>> = Vec::with_capacity(lines.len());
        for (Line { number, supply, item, quantity, .. }, (amount, info)) in lines.iter().zip(&sold) {
            calls.push((
                &statements.add_line,
                vec![home, &district, &order, number, item, supply, quantity, amount, info],
            ));
        }
        self.all(calls).await?;
        // What the terminal would show.
        let total: f64 = sold.iter().map(|(amount, _)| f64::from(*amount) / 100.0).sum();
        std::hint::black_box(total * (1.0 - discount) * (1.0 + warehouse_tax + district_tax));
        Ok(if fails { Ended::RolledBack } else { Ended::Committed })
    }

    /// Six of ten customers are asked for by their last name: of several, the one in the middle.
    async fn find_customer(&self, warehouse: i32, district: i32, random: &mut Random) -> Result<i32, Error> {
        if !random.percent(60) {
            return Ok(random.customer(self.size.customers));
        }
        let name = random.last_name_of_run(self.size.customers);
        let named = &self.statements.customers_by_name;
        let found: Vec<Row> = self.transaction.query(named, &[&warehouse, &district, &name]).await?;
        Ok(found.get((found.len().max(1) - 1) / 2).map_or(1, |row| row.get(0)))
    }

    async fn payment(&self, random: &mut Random) -> Result<Ended, Error> {
        let statements = self.statements;
        let home = &self.home;
        let district = random.between(1, DISTRICTS);
        let amount = random.between(100, 500_000);
        let (customer_warehouse, customer_district) = match random.percent(85) {
            true => (*home, district),
            false => (self.elsewhere(random), random.between(1, DISTRICTS)),
        };
        let places = self
            .rows(vec![
                (&statements.pay_warehouse, vec![home, &amount]),
                (&statements.pay_district, vec![home, &district, &amount]),
            ])
            .await?;
        let customer = self.find_customer(customer_warehouse, customer_district, random).await?;
        let data = format!("{}    {}", places[0].get::<_, &str>(0), places[1].get::<_, &str>(0));
        let paid = self
            .all(vec![
                (&statements.pay_customer, vec![&customer_warehouse, &customer_district, &customer, &amount]),
                (
                    &statements.add_history,
                    vec![&customer, &customer_district, &customer_warehouse, &district, home, &amount, &data],
                ),
            ])
            .await?;
        if paid[0].as_ref().is_some_and(|paid| paid.get::<_, &str>(0) == "BC") {
            let note = format!("{customer} {customer_district} {customer_warehouse} {district} {home} {amount}");
            self.all(vec![(
                &statements.note_customer,
                vec![&customer_warehouse, &customer_district, &customer, &note],
            )])
            .await?;
        }
        Ok(Ended::Committed)
    }

    async fn order_status(&self, random: &mut Random) -> Result<Ended, Error> {
        let statements = self.statements;
        let home = &self.home;
        let district = random.between(1, DISTRICTS);
        let customer = self.find_customer(*home, district, random).await?;
        let found = self
            .all(vec![
                (&statements.customer, vec![home, &district, &customer]),
                (&statements.last_order, vec![home, &district, &customer]),
            ])
            .await?;
        if let Some(order) = &found[1] {
            self.transaction.query(&statements.lines, &[home, &district, &order.get::<_, i32>(0)]).await?;
        }
        Ok(Ended::Committed)
    }

    async fn delivery(&self, random: &mut Random) -> Result<Ended, Error> {
        let statements = self.statements;
        let home = &self.home;
        let carrier = random.between(1, 10);
        for district in 1..=DISTRICTS {
            let oldest = self.all(vec![(&statements.oldest_new_order, vec![home, &district])]).await?;
            let Some(oldest) = &oldest[0] else { continue };
            let order: i32 = oldest.get(0);
            let delivered = self
                .all(vec![
                    (&statements.remove_new_order, vec![home, &district, &order]),
                    (&statements.deliver_order, vec![home, &district, &order, &carrier]),
                    (&statements.deliver_lines, vec![home, &district, &order]),
                ])
                .await?;
            let customer: i32 = delivered[1].as_ref().expect("the order is there").get(0);
            self.all(vec![(&statements.bill, vec![home, &district, &customer, &order])]).await?;
        }
        Ok(Ended::Committed)
    }

    async fn stock_level(&self, random: &mut Random) -> Result<Ended, Error> {
        let statements = self.statements;
        let home = &self.home;
        let district = random.between(1, DISTRICTS);
        let threshold = random.between(10, 20);
        let next: i32 = self.transaction.query_one(&statements.next_of_district, &[home, &district]).await?.get(0);
        self.transaction.query_one(&statements.low_stock, &[home, &district, &next, &threshold]).await?;
        Ok(Ended::Committed)
    }
}

//! The initial population (clause 4.3.3).

use std::fmt::Write;
use std::pin::pin;

use bytes::Bytes;
use futures::SinkExt;
use tokio_postgres::{Client, Error};

use super::random::{Random, last_name};
use super::{DISTRICTS, Size};
use crate::connection::connect;

const SCHEMA: &str = include_str!("schema.sql");
const INDEXES: &str = "CREATE INDEX customer_name ON customer (c_w_id, c_d_id, c_last, c_first);
    CREATE INDEX orders_customer ON orders (o_w_id, o_d_id, o_c_id, o_id);
    ANALYZE";
/// Rows go out in pieces of about this size.
const PIECE_BYTES: usize = 1 << 20;

/// Copies what `rows` writes, a line for each row, into a table.
async fn copy(client: &Client, table: &str, count: i32, mut row: impl FnMut(i32, &mut String)) -> Result<(), Error> {
    let mut sink = pin!(client.copy_in::<_, Bytes>(&format!("COPY {table} FROM STDIN")).await?);
    let mut text = String::with_capacity(PIECE_BYTES + 4096);
    for number in 1..=count {
        row(number, &mut text);
        if text.len() > PIECE_BYTES {
            sink.send(Bytes::from(std::mem::take(&mut text))).await?;
        }
    }
    sink.send(Bytes::from(text)).await?;
    sink.as_mut().finish().await.map(drop)
}

macro_rules! line {
    ($out:expr, $($value:expr),+ $(,)?) => {{
        let mut separator = "";
        $( write!($out, "{separator}{}", $value).expect("writing to a String cannot fail"); separator = "\t"; )+
        let _ = separator;
        $out.push('\n');
    }};
}

fn address(random: &mut Random) -> String {
    let street = |random: &mut Random| random.text(10, 20);
    let one = street(random);
    let two = street(random);
    let city = street(random);
    format!("{one}\t{two}\t{city}\t{}\t{}11111", random.text(2, 2).to_uppercase(), random.digits(4))
}

/// Makes and fills the tables, which must not be there yet. `told` is given each warehouse that is done.
pub async fn load(url: &str, size: Size, seed: u64, mut told: impl FnMut(i32)) -> Result<(), Error> {
    let client = connect(url).await?;
    client.batch_execute(SCHEMA).await?;
    let mut random = Random::new(seed);
    copy(&client, "item", size.items, |item, out| {
        let price = random.between(100, 10_000);
        let image = random.between(1, 10_000);
        let name = random.text(14, 24);
        line!(out, item, image, name, format_args!("{}.{:02}", price / 100, price % 100), random.data());
    })
    .await?;
    for warehouse in 1..=size.warehouses {
        fill(&client, size, warehouse, &mut random).await?;
        told(warehouse);
    }
    client.batch_execute(INDEXES).await
}

async fn fill(client: &Client, size: Size, warehouse: i32, random: &mut Random) -> Result<(), Error> {
    let per_district = size.customers;
    let everybody = DISTRICTS * per_district;
    let place = |number: i32| ((number - 1) / per_district + 1, (number - 1) % per_district + 1);
    // Each customer has paid 10.00 once.
    let paid = everybody * 10;
    copy(client, "warehouse", 1, |_, out| {
        let name = random.text(6, 10);
        let at = address(random);
        let tax = random.between(0, 2000);
        line!(out, warehouse, name, at, format_args!("0.{tax:04}"), format_args!("{paid}.00"));
    })
    .await?;
    copy(client, "stock", size.items, |item, out| {
        let quantity = random.between(10, 100);
        write!(out, "{warehouse}\t{item}\t{quantity}").expect("writing to a String cannot fail");
        (0..DISTRICTS).for_each(|_| write!(out, "\t{}", random.text(24, 24)).expect("as above"));
        writeln!(out, "\t0\t0\t0\t{}", random.data()).expect("as above");
    })
    .await?;
    copy(client, "district", DISTRICTS, |district, out| {
        let name = random.text(6, 10);
        let at = address(random);
        let tax = random.between(0, 2000);
        let tax = format!("0.{tax:04}");
        let next = per_district + 1;
        line!(out, warehouse, district, name, at, tax, format_args!("{}.00", paid / DISTRICTS), next);
    })
    .await?;
    copy(client, "customer", everybody, |number, out| {
        let (district, customer) = place(number);
        let last = if customer <= 1000 { last_name(customer - 1) } else { random.last_name_of_load() };
        let first = random.text(8, 16);
        let at = address(random);
        let phone = random.digits(16);
        let credit = if random.percent(10) { "BC" } else { "GC" };
        let discount = random.between(0, 5000);
        let discount = format!("0.{discount:04}");
        let data = random.text(300, 500);
        line!(
            out, warehouse, district, customer, first, "OE", last, at, phone, "now", credit, "50000.00", discount,
            "-10.00", "10.00", 1, 0, data
        );
    })
    .await?;
    copy(client, "history", everybody, |number, out| {
        let (district, customer) = place(number);
        line!(out, customer, district, warehouse, district, warehouse, "now", "10.00", random.text(12, 24));
    })
    .await?;
    orders(client, size, warehouse, random).await
}

/// Each customer has one order. The last three tenths of them are not delivered yet.
async fn orders(client: &Client, size: Size, warehouse: i32, random: &mut Random) -> Result<(), Error> {
    let per_district = size.customers;
    let undelivered_from = per_district - per_district * 3 / 10 + 1;
    let lines: Vec<i32> = (0..DISTRICTS * per_district).map(|_| random.between(5, 15)).collect();
    let mut customers = Vec::new();
    for _ in 0..DISTRICTS {
        customers.extend(random.permutation(per_district));
    }
    let place = |number: i32| ((number - 1) / per_district + 1, (number - 1) % per_district + 1);
    copy(client, "orders", DISTRICTS * per_district, |number, out| {
        let (district, order) = place(number);
        let at = number as usize - 1;
        let carrier = match order < undelivered_from {
            true => random.between(1, 10).to_string(),
            false => "\\N".to_owned(),
        };
        line!(out, warehouse, district, order, customers[at], "now", carrier, lines[at], 1);
    })
    .await?;
    copy(client, "order_line", DISTRICTS * per_district, |number, out| {
        let (district, order) = place(number);
        let at = number as usize - 1;
        for line in 1..=lines[at] {
            let item = random.between(1, size.items);
            let info = random.text(24, 24);
            let (delivered, amount) = match order < undelivered_from {
                true => ("now", "0.00".to_owned()),
                false => ("\\N", format!("{}.{:02}", random.between(0, 9998), random.between(1, 99))),
            };
            line!(out, warehouse, district, order, line, item, warehouse, delivered, 5, amount, info);
        }
    })
    .await?;
    let waiting = per_district - undelivered_from + 1;
    copy(client, "new_order", DISTRICTS * waiting, |number, out| {
        let district = (number - 1) / waiting + 1;
        let order = (number - 1) % waiting + undelivered_from;
        line!(out, warehouse, district, order);
    })
    .await
}

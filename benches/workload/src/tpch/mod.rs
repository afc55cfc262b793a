//! TPC-H: 22 analytic queries. <https://www.tpc.org/tpch/>
//!
//! The tables have their keys and no other index. They lie in a schema of their own, as TPC-C has tables of the same names.

use std::fmt::{Display, Write};
use std::pin::pin;

use bytes::Bytes;
use futures::SinkExt;
use tokio_postgres::{Client, Error};
use tpchgen::generators::{
    CustomerGenerator, LineItemGenerator, NationGenerator, OrderGenerator, PartGenerator, PartSuppGenerator,
    RegionGenerator, SupplierGenerator,
};

/// The tables with their primary keys.
pub const SCHEMA: &str = include_str!("schema.sql");

macro_rules! queries {
    ($($number:literal)+) => {
        /// The questions with the parameters of their validation, each by its name: q01 to q22.
        pub const QUERIES: [(&str, &str); 22] =
            [$((concat!("q", $number), include_str!(concat!("queries/q", $number, ".sql")))),+];
    };
}

queries!("01" "02" "03" "04" "05" "06" "07" "08" "09" "10" "11" "12" "13" "14" "15" "16" "17" "18" "19" "20" "21" "22");

/// Rows go out in pieces of about this size.
const PIECE_BYTES: usize = 1 << 20;

/// Copies rows, each a line of fields parted and ended by `|`.
async fn copy(client: &Client, table: &str, rows: impl Iterator<Item = impl Display>) -> Result<(), Error> {
    let statement = format!("COPY {table} FROM STDIN WITH (DELIMITER '|')");
    let mut sink = pin!(client.copy_in::<_, Bytes>(&statement).await?);
    let mut text = String::with_capacity(PIECE_BYTES + 4096);
    for row in rows {
        write!(text, "{row}").expect("writing to a String cannot fail");
        // The last separator would stand for one column more.
        text.pop();
        text.push('\n');
        if text.len() > PIECE_BYTES {
            sink.send(Bytes::from(std::mem::take(&mut text))).await?;
        }
    }
    sink.send(Bytes::from(text)).await?;
    sink.as_mut().finish().await.map(drop)
}

/// Makes the schema `tpch` with data of `scale` gigabytes, and lets the connection look there. `told` is given each table that is done.
pub async fn load(client: &Client, scale: f64, mut told: impl FnMut(&str)) -> Result<(), Error> {
    client.batch_execute("CREATE SCHEMA tpch; SET search_path = tpch").await?;
    client.batch_execute(SCHEMA).await?;
    macro_rules! fill {
        ($($table:literal $generator:ident)+) => {$(
            copy(client, $table, $generator::new(scale, 1, 1).iter()).await?;
            told($table);
        )+};
    }
    fill!("region" RegionGenerator "nation" NationGenerator "part" PartGenerator "supplier" SupplierGenerator
        "partsupp" PartSuppGenerator "customer" CustomerGenerator "orders" OrderGenerator "lineitem" LineItemGenerator);
    client.batch_execute("ANALYZE").await
}

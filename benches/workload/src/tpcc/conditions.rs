//! The consistency conditions (clause 3.3.2), which must hold at any time.

use tokio_postgres::{Client, Error};

/// For each, a query of what breaks it. The eleventh of the specification holds only before the first delivery, and is not here.
const CONDITIONS: [(&str, &str); 11] = [
    ("1: w_ytd = sum(d_ytd)", "SELECT w_id FROM warehouse JOIN district ON d_w_id = w_id
        GROUP BY w_id, w_ytd HAVING w_ytd <> sum(d_ytd)"),
    ("2: d_next_o_id - 1 = max(o_id)", "SELECT d_w_id, d_id FROM district
        LEFT JOIN (SELECT o_w_id, o_d_id, max(o_id) AS last FROM orders GROUP BY 1, 2) o ON (o_w_id, o_d_id) = (d_w_id, d_id)
        LEFT JOIN (SELECT no_w_id, no_d_id, max(no_o_id) AS newest FROM new_order GROUP BY 1, 2) n
            ON (no_w_id, no_d_id) = (d_w_id, d_id)
        WHERE d_next_o_id - 1 <> last OR newest > last"),
    ("3: new orders have no gaps", "SELECT no_w_id, no_d_id FROM new_order GROUP BY no_w_id, no_d_id
        HAVING max(no_o_id) - min(no_o_id) + 1 <> count(*)"),
    ("4: sum(o_ol_cnt) = order lines of the district", "SELECT o_w_id, o_d_id FROM
        (SELECT o_w_id, o_d_id, sum(o_ol_cnt) AS told FROM orders GROUP BY 1, 2) o
        JOIN (SELECT ol_w_id, ol_d_id, count(*) AS found FROM order_line GROUP BY 1, 2) l
            ON (ol_w_id, ol_d_id) = (o_w_id, o_d_id) WHERE told <> found"),
    ("5: orders without a carrier are the new ones", "SELECT o_w_id, o_d_id, o_id FROM orders
        LEFT JOIN new_order ON (no_w_id, no_d_id, no_o_id) = (o_w_id, o_d_id, o_id)
        WHERE (o_carrier_id IS NULL) <> (no_o_id IS NOT NULL)"),
    ("6: o_ol_cnt = order lines of the order", "SELECT o_w_id, o_d_id, o_id FROM orders
        LEFT JOIN (SELECT ol_w_id, ol_d_id, ol_o_id, count(*) AS found FROM order_line GROUP BY 1, 2, 3) l
            ON (ol_w_id, ol_d_id, ol_o_id) = (o_w_id, o_d_id, o_id) WHERE o_ol_cnt <> coalesce(found, 0)"),
    ("7: lines are delivered with their order", "SELECT o_w_id, o_d_id, o_id FROM orders
        JOIN order_line ON (ol_w_id, ol_d_id, ol_o_id) = (o_w_id, o_d_id, o_id)
        WHERE (ol_delivery_d IS NULL) <> (o_carrier_id IS NULL)"),
    ("8: w_ytd = sum(h_amount)", "SELECT w_id FROM warehouse
        JOIN (SELECT h_w_id, sum(h_amount) AS paid FROM history GROUP BY 1) h ON h_w_id = w_id WHERE w_ytd <> paid"),
    ("9: d_ytd = sum(h_amount)", "SELECT d_w_id, d_id FROM district
        JOIN (SELECT h_w_id, h_d_id, sum(h_amount) AS paid FROM history GROUP BY 1, 2) h ON (h_w_id, h_d_id) = (d_w_id, d_id)
        WHERE d_ytd <> paid"),
    ("10: c_balance = delivered amount - payments", "SELECT c_w_id, c_d_id, c_id FROM customer
        LEFT JOIN (SELECT o_w_id, o_d_id, o_c_id, sum(ol_amount) AS delivered FROM orders
            JOIN order_line ON (ol_w_id, ol_d_id, ol_o_id) = (o_w_id, o_d_id, o_id)
            WHERE ol_delivery_d IS NOT NULL GROUP BY 1, 2, 3) o ON (o_w_id, o_d_id, o_c_id) = (c_w_id, c_d_id, c_id)
        LEFT JOIN (SELECT h_c_w_id, h_c_d_id, h_c_id, sum(h_amount) AS paid FROM history GROUP BY 1, 2, 3) h
            ON (h_c_w_id, h_c_d_id, h_c_id) = (c_w_id, c_d_id, c_id)
        WHERE c_balance <> coalesce(delivered, 0) - coalesce(paid, 0)"),
    ("12: c_balance + c_ytd_payment = delivered amount", "SELECT c_w_id, c_d_id, c_id FROM customer
        LEFT JOIN (SELECT o_w_id, o_d_id, o_c_id, sum(ol_amount) AS delivered FROM orders
            JOIN order_line ON (ol_w_id, ol_d_id, ol_o_id) = (o_w_id, o_d_id, o_id)
            WHERE ol_delivery_d IS NOT NULL GROUP BY 1, 2, 3) o ON (o_w_id, o_d_id, o_c_id) = (c_w_id, c_d_id, c_id)
        WHERE c_balance + c_ytd_payment <> coalesce(delivered, 0)"),
];

/// The conditions that do not hold, each with how many rows break it.
pub async fn check(client: &Client) -> Result<Vec<(&'static str, i64)>, Error> {
    let mut broken = Vec::new();
    for (condition, query) in CONDITIONS {
        let found: i64 = client.query_one(&format!("SELECT count(*) FROM ({query}) AS broken"), &[]).await?.get(0);
        if found > 0 {
            broken.push((condition, found));
        }
    }
    Ok(broken)
}

-- q01
SELECT ol_number, sum(ol_quantity) AS sum_quantity, sum(ol_amount) AS sum_amount, avg(ol_quantity) AS avg_quantity,
    avg(ol_amount) AS avg_amount, count(*) AS lines
FROM order_line WHERE ol_delivery_d > '2007-01-02' GROUP BY ol_number ORDER BY ol_number
-- q02
SELECT su_suppkey, su_name, n_name, i_id, i_name, su_address, su_phone
FROM item, supplier, stock, nation, region,
    (SELECT s_i_id AS least_item, min(s_quantity) AS least FROM stock, supplier, nation, region
     WHERE s_w_id * s_i_id % 10000 = su_suppkey AND su_nationkey = n_nationkey AND n_regionkey = r_regionkey
        AND r_name LIKE 'Europ%' GROUP BY s_i_id) AS lowest
WHERE i_id = s_i_id AND s_w_id * s_i_id % 10000 = su_suppkey AND su_nationkey = n_nationkey AND n_regionkey = r_regionkey
    AND i_data LIKE '%b' AND r_name LIKE 'Europ%' AND i_id = least_item AND s_quantity = least
ORDER BY n_name, su_name, i_id, su_suppkey
-- q03
SELECT ol_o_id, ol_w_id, ol_d_id, sum(ol_amount) AS revenue, o_entry_d
FROM customer, new_order, orders, order_line
WHERE c_state LIKE 'A%' AND c_id = o_c_id AND c_w_id = o_w_id AND c_d_id = o_d_id
    AND no_w_id = o_w_id AND no_d_id = o_d_id AND no_o_id = o_id
    AND ol_w_id = o_w_id AND ol_d_id = o_d_id AND ol_o_id = o_id AND o_entry_d > '2007-01-02'
GROUP BY ol_o_id, ol_w_id, ol_d_id, o_entry_d ORDER BY revenue DESC, o_entry_d, ol_w_id, ol_d_id, ol_o_id
-- q04
SELECT o_ol_cnt, count(*) AS order_count FROM orders
WHERE o_entry_d >= '2007-01-02' AND o_entry_d < '2092-01-02' AND EXISTS (SELECT * FROM order_line
    WHERE o_id = ol_o_id AND o_w_id = ol_w_id AND o_d_id = ol_d_id AND ol_delivery_d >= o_entry_d)
GROUP BY o_ol_cnt ORDER BY o_ol_cnt
-- q05
SELECT n_name, sum(ol_amount) AS revenue
FROM customer, orders, order_line, stock, supplier, nation, region
WHERE c_id = o_c_id AND c_w_id = o_w_id AND c_d_id = o_d_id AND ol_o_id = o_id AND ol_w_id = o_w_id AND ol_d_id = o_d_id
    AND ol_w_id = s_w_id AND ol_i_id = s_i_id AND s_w_id * s_i_id % 10000 = su_suppkey AND ascii(c_state) = su_nationkey
    AND su_nationkey = n_nationkey AND n_regionkey = r_regionkey AND r_name = 'Europe' AND o_entry_d >= '2007-01-02'
GROUP BY n_name ORDER BY revenue DESC
-- q06
SELECT sum(ol_amount) AS revenue FROM order_line
WHERE ol_delivery_d >= '1999-01-01' AND ol_delivery_d < '2090-01-01' AND ol_quantity BETWEEN 1 AND 100000
-- q07
SELECT su_nationkey, ascii(c_state) AS customer_nation, extract(year FROM o_entry_d) AS year, sum(ol_amount) AS revenue
FROM supplier, stock, order_line, orders, customer, nation n1, nation n2
WHERE ol_supply_w_id = s_w_id AND ol_i_id = s_i_id AND s_w_id * s_i_id % 10000 = su_suppkey
    AND ol_w_id = o_w_id AND ol_d_id = o_d_id AND ol_o_id = o_id AND c_id = o_c_id AND c_w_id = o_w_id AND c_d_id = o_d_id
    AND su_nationkey = n1.n_nationkey AND ascii(c_state) = n2.n_nationkey
    AND (n1.n_name = 'Germany' AND n2.n_name = 'Cambodia' OR n1.n_name = 'Cambodia' AND n2.n_name = 'Germany')
    AND ol_delivery_d BETWEEN '2007-01-02' AND '2092-01-02'
GROUP BY su_nationkey, ascii(c_state), extract(year FROM o_entry_d) ORDER BY su_nationkey, customer_nation, year
-- q08
SELECT extract(year FROM o_entry_d) AS year, sum(CASE WHEN n2.n_name = 'Germany' THEN ol_amount ELSE 0 END) / sum(ol_amount) AS share
FROM item, supplier, stock, order_line, orders, customer, nation n1, nation n2, region
WHERE i_id = s_i_id AND ol_i_id = s_i_id AND ol_supply_w_id = s_w_id AND s_w_id * s_i_id % 10000 = su_suppkey
    AND ol_w_id = o_w_id AND ol_d_id = o_d_id AND ol_o_id = o_id AND c_id = o_c_id AND c_w_id = o_w_id AND c_d_id = o_d_id
    AND n1.n_nationkey = ascii(c_state) AND n1.n_regionkey = r_regionkey AND ol_i_id < 1000 AND r_name = 'Europe'
    AND su_nationkey = n2.n_nationkey AND o_entry_d BETWEEN '2007-01-02' AND '2092-01-02' AND i_data LIKE '%b'
GROUP BY extract(year FROM o_entry_d) ORDER BY year
-- q09
SELECT n_name, extract(year FROM o_entry_d) AS year, sum(ol_amount) AS profit
FROM item, stock, supplier, order_line, orders, nation
WHERE ol_i_id = s_i_id AND ol_supply_w_id = s_w_id AND s_w_id * s_i_id % 10000 = su_suppkey
    AND ol_w_id = o_w_id AND ol_d_id = o_d_id AND ol_o_id = o_id AND ol_i_id = i_id AND su_nationkey = n_nationkey
    AND i_data LIKE '%BB'
GROUP BY n_name, extract(year FROM o_entry_d) ORDER BY n_name, year DESC
-- q10
SELECT c_id, c_w_id, c_d_id, c_last, sum(ol_amount) AS revenue, c_city, c_phone, n_name
FROM customer, orders, order_line, nation
WHERE c_id = o_c_id AND c_w_id = o_w_id AND c_d_id = o_d_id AND ol_w_id = o_w_id AND ol_d_id = o_d_id AND ol_o_id = o_id
    AND o_entry_d >= '2007-01-02' AND o_entry_d <= ol_delivery_d AND n_nationkey = ascii(c_state)
GROUP BY c_id, c_w_id, c_d_id, c_last, c_city, c_phone, n_name ORDER BY revenue DESC, c_w_id, c_d_id, c_id LIMIT 100
-- q11
SELECT s_i_id, sum(s_order_cnt) AS orders FROM stock, supplier, nation
WHERE s_w_id * s_i_id % 10000 = su_suppkey AND su_nationkey = n_nationkey AND n_name = 'Germany'
GROUP BY s_i_id HAVING sum(s_order_cnt) > (SELECT sum(s_order_cnt) * .005 FROM stock, supplier, nation
    WHERE s_w_id * s_i_id % 10000 = su_suppkey AND su_nationkey = n_nationkey AND n_name = 'Germany')
ORDER BY orders DESC, s_i_id
-- q12
SELECT o_ol_cnt, sum(CASE WHEN o_carrier_id = 1 OR o_carrier_id = 2 THEN 1 ELSE 0 END) AS high,
    sum(CASE WHEN o_carrier_id <> 1 AND o_carrier_id <> 2 THEN 1 ELSE 0 END) AS low
FROM orders, order_line
WHERE ol_w_id = o_w_id AND ol_d_id = o_d_id AND ol_o_id = o_id AND o_entry_d <= ol_delivery_d AND ol_delivery_d < '2090-01-01'
GROUP BY o_ol_cnt ORDER BY o_ol_cnt
-- q13
SELECT c_count, count(*) AS customers FROM (SELECT c_id, count(o_id) AS c_count FROM customer
    LEFT JOIN orders ON c_w_id = o_w_id AND c_d_id = o_d_id AND c_id = o_c_id AND o_carrier_id > 8 GROUP BY c_id) AS counted
GROUP BY c_count ORDER BY customers DESC, c_count DESC
-- q14
SELECT 100.00 * sum(CASE WHEN i_data LIKE 'PR%' THEN ol_amount ELSE 0 END) / (1 + sum(ol_amount)) AS promoted
FROM order_line, item WHERE ol_i_id = i_id AND ol_delivery_d >= '2007-01-02' AND ol_delivery_d < '2090-01-02'
-- q15
WITH revenue AS (SELECT s_w_id * s_i_id % 10000 AS supplier_no, sum(ol_amount) AS total FROM order_line, stock
    WHERE ol_i_id = s_i_id AND ol_supply_w_id = s_w_id AND ol_delivery_d >= '2007-01-02' GROUP BY s_w_id * s_i_id % 10000)
SELECT su_suppkey, su_name, su_address, su_phone, total FROM supplier, revenue
WHERE su_suppkey = supplier_no AND total = (SELECT max(total) FROM revenue) ORDER BY su_suppkey
-- q16
SELECT i_name, left(i_data, 3) AS brand, i_price, count(DISTINCT s_w_id * s_i_id % 10000) AS suppliers FROM stock, item
WHERE i_id = s_i_id AND i_data NOT LIKE 'zz%'
    AND s_w_id * s_i_id % 10000 NOT IN (SELECT su_suppkey FROM supplier WHERE su_comment LIKE '%bad%')
GROUP BY i_name, left(i_data, 3), i_price ORDER BY suppliers DESC, i_name, brand, i_price LIMIT 100
-- q17
SELECT sum(ol_amount) / 2.0 AS avg_yearly
FROM order_line, (SELECT i_id, avg(ol_quantity) AS usual FROM item, order_line
    WHERE i_data LIKE '%b' AND ol_i_id = i_id GROUP BY i_id) AS items
WHERE ol_i_id = i_id AND ol_quantity <= usual
-- q18
SELECT c_last, c_id, o_id, o_entry_d, o_ol_cnt, sum(ol_amount) AS total FROM customer, orders, order_line
WHERE c_id = o_c_id AND c_w_id = o_w_id AND c_d_id = o_d_id AND ol_w_id = o_w_id AND ol_d_id = o_d_id AND ol_o_id = o_id
GROUP BY o_id, o_w_id, o_d_id, c_id, c_last, o_entry_d, o_ol_cnt HAVING sum(ol_amount) > 200
ORDER BY total DESC, o_entry_d, o_w_id, o_d_id, o_id LIMIT 100
-- q19
SELECT sum(ol_amount) AS revenue FROM order_line, item
WHERE ol_i_id = i_id AND i_data LIKE '%a' AND ol_quantity BETWEEN 1 AND 10 AND i_price BETWEEN 1 AND 400 AND ol_w_id IN (1, 2, 3)
    OR ol_i_id = i_id AND i_data LIKE '%b' AND ol_quantity BETWEEN 1 AND 10 AND i_price BETWEEN 1 AND 400 AND ol_w_id IN (1, 2, 4)
    OR ol_i_id = i_id AND i_data LIKE '%c' AND ol_quantity BETWEEN 1 AND 10 AND i_price BETWEEN 1 AND 400 AND ol_w_id IN (1, 5, 3)
-- q20
SELECT su_name, su_address FROM supplier, nation
WHERE su_suppkey IN (SELECT s_i_id * s_w_id % 10000 FROM stock, order_line
    WHERE s_i_id IN (SELECT i_id FROM item WHERE i_data LIKE 'co%') AND ol_i_id = s_i_id AND ol_delivery_d > '2010-05-23 12:00:00'
    GROUP BY s_i_id, s_w_id, s_quantity HAVING 2 * s_quantity > sum(ol_quantity))
    AND su_nationkey = n_nationkey AND n_name = 'Germany' ORDER BY su_name
-- q21
SELECT su_name, count(*) AS waiting FROM supplier, order_line l1, orders, stock, nation
WHERE ol_o_id = o_id AND ol_w_id = o_w_id AND ol_d_id = o_d_id AND ol_w_id = s_w_id AND ol_i_id = s_i_id
    AND s_w_id * s_i_id % 10000 = su_suppkey AND l1.ol_delivery_d > o_entry_d AND su_nationkey = n_nationkey AND n_name = 'Germany'
    AND NOT EXISTS (SELECT * FROM order_line l2 WHERE l2.ol_o_id = l1.ol_o_id AND l2.ol_w_id = l1.ol_w_id
        AND l2.ol_d_id = l1.ol_d_id AND l2.ol_delivery_d > l1.ol_delivery_d)
GROUP BY su_name ORDER BY waiting DESC, su_name LIMIT 100
-- q22
SELECT left(c_state, 1) AS country, count(*) AS customers, sum(c_balance) AS balance FROM customer
WHERE left(c_phone, 1) IN ('1', '2', '3', '4', '5', '6', '7')
    AND c_balance > (SELECT avg(c_balance) FROM customer WHERE c_balance > 0.00 AND left(c_phone, 1) IN ('1', '2', '3', '4', '5', '6', '7'))
    AND NOT EXISTS (SELECT * FROM orders WHERE o_c_id = c_id AND o_w_id = c_w_id AND o_d_id = c_d_id)
GROUP BY left(c_state, 1) ORDER BY country

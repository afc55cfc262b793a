-- The five transactions of TPC-C as PL/pgSQL procedures, over the tables of `alluvium bench tpcc`. Each draws its own input, and all
-- supplies and payments are local to the warehouse. No new order is rolled back.

CREATE FUNCTION uniform(low int, high int) RETURNS int LANGUAGE sql RETURN low + floor(random() * (high - low + 1))::int;

-- NURand of clause 2.1.6.
CREATE FUNCTION nonuniform(a int, low int, high int) RETURNS int LANGUAGE plpgsql AS $$
BEGIN
    RETURN ((uniform(0, a) | uniform(low, high)) + 42) % (high - low + 1) + low;
END $$;

CREATE FUNCTION pick_customer(w int, d int) RETURNS int LANGUAGE plpgsql AS $$
DECLARE
    syllables CONSTANT text[] := '{BAR,OUGHT,ABLE,PRI,PRES,ESE,ANTI,CALLY,ATION,EING}';
    n int := nonuniform(255, 0, 999);
    name text := syllables[n / 100 + 1] || syllables[n / 10 % 10 + 1] || syllables[n % 10 + 1];
    ids int[];
BEGIN
    IF random() < 0.4 THEN
        RETURN nonuniform(1023, 1, 3000);
    END IF;
    SELECT array_agg(c_id ORDER BY c_first) INTO ids FROM customer WHERE c_w_id = w AND c_d_id = d AND c_last = name;
    RETURN ids[(cardinality(ids) + 1) / 2];
END $$;

CREATE PROCEDURE new_order(w int, d int) LANGUAGE plpgsql AS $$
DECLARE
    c int := nonuniform(1023, 1, 3000);
    lines int := uniform(5, 15);
    items int[];
    o int; discount numeric; warehouse_tax numeric; district_tax numeric; price numeric; quantity int; info text;
BEGIN
    -- Ascending items keep two orders from deadlocking.
    items := ARRAY(SELECT nonuniform(8191, 1, 100000) FROM generate_series(1, lines) ORDER BY 1);
    SELECT c_discount, w_tax INTO STRICT discount, warehouse_tax FROM warehouse, customer
        WHERE w_id = w AND c_w_id = w AND c_d_id = d AND c_id = c;
    UPDATE district SET d_next_o_id = d_next_o_id + 1 WHERE d_w_id = w AND d_id = d
        RETURNING d_next_o_id - 1, d_tax INTO o, district_tax;
    INSERT INTO orders VALUES (w, d, o, c, now(), NULL, lines, 1);
    INSERT INTO new_order VALUES (w, d, o);
    FOR line IN 1 .. lines LOOP
        quantity := uniform(1, 10);
        SELECT i_price INTO STRICT price FROM item WHERE i_id = items[line];
        UPDATE stock SET s_ytd = s_ytd + quantity, s_order_cnt = s_order_cnt + 1,
                s_quantity = s_quantity - quantity + CASE WHEN s_quantity >= quantity + 10 THEN 0 ELSE 91 END
            WHERE s_w_id = w AND s_i_id = items[line] RETURNING s_dist_01 INTO info;
        INSERT INTO order_line VALUES (w, d, o, line, items[line], w, NULL, quantity, quantity * price, info);
    END LOOP;
END $$;

CREATE PROCEDURE payment(w int, d int) LANGUAGE plpgsql AS $$
DECLARE
    c int := pick_customer(w, d);
    amount numeric := uniform(100, 500000) / 100.0;
    warehouse_name text; district_name text; credit text;
BEGIN
    UPDATE warehouse SET w_ytd = w_ytd + amount WHERE w_id = w RETURNING w_name INTO warehouse_name;
    UPDATE district SET d_ytd = d_ytd + amount WHERE d_w_id = w AND d_id = d RETURNING d_name INTO district_name;
    UPDATE customer SET c_balance = c_balance - amount, c_ytd_payment = c_ytd_payment + amount, c_payment_cnt = c_payment_cnt + 1
        WHERE c_w_id = w AND c_d_id = d AND c_id = c RETURNING c_credit INTO credit;
    IF credit = 'BC' THEN
        UPDATE customer SET c_data = left(concat_ws(' ', c, d, w, amount, c_data), 500) WHERE c_w_id = w AND c_d_id = d AND c_id = c;
    END IF;
    INSERT INTO history VALUES (c, d, w, d, w, now(), amount, warehouse_name || '    ' || district_name);
END $$;

CREATE PROCEDURE order_status(w int, d int) LANGUAGE plpgsql AS $$
DECLARE
    c int := pick_customer(w, d);
    o int; line record; total numeric;
BEGIN
    SELECT c_balance INTO total FROM customer WHERE c_w_id = w AND c_d_id = d AND c_id = c;
    SELECT o_id INTO o FROM orders WHERE o_w_id = w AND o_d_id = d AND o_c_id = c ORDER BY o_id DESC LIMIT 1;
    FOR line IN SELECT ol_i_id, ol_amount, ol_delivery_d FROM order_line WHERE ol_w_id = w AND ol_d_id = d AND ol_o_id = o LOOP
        total := total + line.ol_amount;
    END LOOP;
END $$;

CREATE PROCEDURE delivery(w int, carrier int) LANGUAGE plpgsql AS $$
DECLARE
    o int; c int;
BEGIN
    FOR d IN 1 .. 10 LOOP
        SELECT no_o_id INTO o FROM new_order WHERE no_w_id = w AND no_d_id = d ORDER BY no_o_id LIMIT 1 FOR UPDATE;
        CONTINUE WHEN NOT FOUND;
        DELETE FROM new_order WHERE no_w_id = w AND no_d_id = d AND no_o_id = o;
        UPDATE orders SET o_carrier_id = carrier WHERE o_w_id = w AND o_d_id = d AND o_id = o RETURNING o_c_id INTO c;
        UPDATE order_line SET ol_delivery_d = now() WHERE ol_w_id = w AND ol_d_id = d AND ol_o_id = o;
        UPDATE customer SET c_delivery_cnt = c_delivery_cnt + 1,
                c_balance = c_balance + (SELECT sum(ol_amount) FROM order_line WHERE ol_w_id = w AND ol_d_id = d AND ol_o_id = o)
            WHERE c_w_id = w AND c_d_id = d AND c_id = c;
    END LOOP;
END $$;

CREATE PROCEDURE stock_level(w int, d int) LANGUAGE plpgsql AS $$
DECLARE
    threshold int := uniform(10, 20);
    next_id int; low bigint;
BEGIN
    SELECT d_next_o_id INTO next_id FROM district WHERE d_w_id = w AND d_id = d;
    SELECT count(DISTINCT s_i_id) INTO low FROM order_line, stock
        WHERE ol_w_id = w AND ol_d_id = d AND ol_o_id >= next_id - 20 AND ol_o_id < next_id
            AND s_w_id = w AND s_i_id = ol_i_id AND s_quantity < threshold;
END $$;

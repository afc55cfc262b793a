-- The tables of exchange.py. Their stored form depends on hashes, collations or floating-point arithmetic.
-- The view gives the row of each number. It uses only exact arithmetic, so its rows are the same on every processor.
CREATE VIEW generated AS
SELECT n AS id, (ARRAY['Äpfel', 'apfel', 'Öl', 'zebra', 'Åsa', 'ßig', 'İz', '東京'])[n % 8 + 1] || n AS word,
       (n * 7919 % 10007 + 1)::float8 / 1000 AS x, (n * 104729 % 16001)::float8 / 100 - 80 AS latitude,
       (n * 611953 % 35801)::float8 / 100 - 179 AS longitude
FROM generate_series(1, 600) n;

CREATE TABLE by_number (id int PRIMARY KEY) PARTITION BY HASH (id);
CREATE TABLE by_word (word text, x float8, PRIMARY KEY (word, x)) PARTITION BY HASH (word, x);
SELECT format('CREATE TABLE %s_%s PARTITION OF %1$s FOR VALUES WITH (MODULUS 3, REMAINDER %2$s)', parent, remainder)
FROM unnest(ARRAY['by_number', 'by_word']) parent, generate_series(0, 2) remainder \gexec

CREATE COLLATION blind (provider = icu, locale = 'und-u-ks-level1', deterministic = false);
CREATE TABLE item (
    id int PRIMARY KEY, swedish text COLLATE "sv-x-icu" UNIQUE, caseless text COLLATE blind, x float8, embedding vector(4),
    latitude float8, longitude float8, spot point, shape geometry, place geography);

CREATE PROCEDURE add_rows(first int, last int) LANGUAGE sql AS $$
    INSERT INTO by_number SELECT id FROM generated WHERE id BETWEEN first AND last;
    INSERT INTO by_word SELECT word, x FROM generated WHERE id BETWEEN first AND last;
    INSERT INTO item
    SELECT id, word, word, x, ARRAY[x, latitude, longitude, 1]::vector, latitude, longitude, point(longitude, latitude),
           ST_MakeEnvelope(longitude, latitude, longitude + 0.5, latitude + 0.5), ST_Point(longitude, latitude)::geography
    FROM generated WHERE id BETWEEN first AND last;
$$;
CALL add_rows(1, 200);

CREATE INDEX ON item (caseless);
CREATE INDEX ON item (sin(x));
CREATE INDEX ON item (cos(x));
CREATE INDEX ON item (exp(x));
CREATE INDEX ON item (ln(x));
CREATE INDEX ON item (power(x, 1.7));
CREATE INDEX ON item USING hnsw (embedding vector_cosine_ops);
CREATE INDEX ON item USING gist (spot);
CREATE INDEX ON item USING gist (ll_to_earth(latitude, longitude));
CREATE INDEX ON item USING gist (shape);
CREATE INDEX ON item USING gist (place);

-- The last commits before the crash. They are in the log and in its archive, and in no layer.
UPDATE note SET body = 'in the log';
INSERT INTO item (id, name, word, code, price, tags, numbers, doc, words, during, place, area, address, path, pairs, corner, embedding)
    SELECT id + 100, name || ' again', word, code || 'b', price, tags, numbers, doc, words, during, place, area, address, path, pairs, corner, embedding
    FROM item WHERE id BETWEEN 40 AND 44;
DELETE FROM item WHERE id > 90 AND id <= 100;
UPDATE long SET body = body || 'end' WHERE key = 'short';
ALTER TABLE booking ADD guest text DEFAULT 'unknown';
INSERT INTO sale (item, quantity) VALUES (2, 3);
CREATE TABLE loaded AS SELECT n FROM generate_series(1, 1000) n;
ALTER TABLE loaded ADD PRIMARY KEY (n);
BEGIN;
UPDATE published SET body = 'in the log';
INSERT INTO published VALUES (2, NULL);
DELETE FROM published WHERE id = 1;
COMMIT;

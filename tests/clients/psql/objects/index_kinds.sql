CREATE TABLE people (id int PRIMARY KEY, email text, gone date, score int, note text);
CREATE UNIQUE INDEX people_email ON people (lower(email)) WHERE gone IS NULL;
CREATE INDEX people_score ON people (score DESC) INCLUDE (note, gone);
CREATE INDEX ON people USING hash (note);
CREATE INDEX ON people ((score + 1), note text_pattern_ops);
CREATE UNIQUE INDEX people_one_null ON people (gone, score) NULLS NOT DISTINCT;
SELECT indexdef FROM pg_indexes WHERE tablename = 'people' AND indexname IN
    ('people_score', 'people_note_idx', 'people_one_null', 'people_pkey') ORDER BY indexname;
SELECT indexrelid::regclass, indnatts, indnkeyatts, indkey, indisunique, indnullsnotdistinct, indexprs IS NULL AS plain,
    indpred IS NULL AS whole FROM pg_index WHERE indrelid = 'people'::regclass ORDER BY indexrelid::regclass::text;
INSERT INTO people VALUES (1, 'Ada@x', NULL, 1, 'a'), (2, 'ada@X', '2020-01-01', 2, 'b');
INSERT INTO people VALUES (3, 'ADA@x', NULL, 3, 'c');
INSERT INTO people VALUES (4, 'grace@x', NULL, 1, 'c');
UPDATE people SET gone = NULL WHERE id = 2;
INSERT INTO people VALUES (5, 'ADA@x', NULL, 5, 'e') ON CONFLICT (lower(email)) WHERE gone IS NULL
    DO UPDATE SET score = excluded.score RETURNING id, score;
INSERT INTO people VALUES (6, 'ADA@x', NULL, 6, 'f') ON CONFLICT DO NOTHING;
INSERT INTO people VALUES (6, 'ADA@x', NULL, 6, 'f') ON CONFLICT (email) DO NOTHING;
UPDATE people SET gone = '2021-01-01' WHERE id = 1;
INSERT INTO people VALUES (6, 'ADA@x', NULL, 6, 'f');
SELECT id FROM people WHERE lower(email) = 'ada@x' AND gone IS NULL;
SELECT id FROM people WHERE lower(email) = 'ada@x' ORDER BY id;
CREATE UNIQUE INDEX people_all ON people (lower(email));
CREATE INDEX ON people ((random() * score));
ALTER TABLE people RENAME email TO address;
SELECT id FROM people WHERE lower(address) = 'ada@x' AND gone IS NULL;
ALTER TABLE people DROP COLUMN address;
SELECT count(*) FROM pg_indexes WHERE indexname = 'people_email';
DROP TABLE people;

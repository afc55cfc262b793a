CREATE TABLE sizes (w int, h int, area int GENERATED ALWAYS AS (w * h) STORED, CHECK (area > 0));
INSERT INTO sizes VALUES (2, 3), (4, 5);
INSERT INTO sizes (w, h, area) VALUES (1, 1, DEFAULT) RETURNING *;
INSERT INTO sizes VALUES (1, 1, 1);
INSERT INTO sizes VALUES (0, 1);
UPDATE sizes SET w = 10 WHERE h = 3 RETURNING area;
UPDATE sizes SET area = 10;
ALTER TABLE sizes ADD COLUMN label text GENERATED ALWAYS AS ('w' || w) STORED;
SELECT * FROM sizes ORDER BY w;
ALTER TABLE sizes ALTER COLUMN w TYPE bigint;
ALTER TABLE sizes DROP COLUMN h;
ALTER TABLE sizes ALTER COLUMN area DROP EXPRESSION;
UPDATE sizes SET area = 7 WHERE w = 1 RETURNING *;
SELECT attname, attgenerated FROM pg_attribute WHERE attrelid = 'sizes'::regclass AND attnum > 0 ORDER BY attnum;
DELETE FROM sizes WHERE w <> 4;
COPY sizes TO STDOUT;
COPY sizes FROM STDIN;
5	6	30
\.
SELECT * FROM sizes WHERE w = 5;
CREATE TABLE wrong (a int, b int GENERATED ALWAYS AS (a + random()) STORED);
CREATE TABLE alike (first int, LIKE sizes INCLUDING ALL EXCLUDING CONSTRAINTS, last int);
SELECT attname, attgenerated FROM pg_attribute WHERE attrelid = 'alike'::regclass AND attnum > 0 ORDER BY attnum;
CREATE TABLE numbered (id int GENERATED ALWAYS AS IDENTITY (START 10 INCREMENT 5), a int UNIQUE, b int DEFAULT 3);
COPY numbered FROM STDIN;
1	1	1
\.
CREATE TABLE numbered_too (LIKE numbered INCLUDING IDENTITY INCLUDING DEFAULTS INCLUDING INDEXES);
\d numbered_too
INSERT INTO numbered_too (a) VALUES (1) RETURNING *;
ALTER TABLE numbered_too ADD CONSTRAINT positive CHECK (a > 1) NOT VALID;
INSERT INTO numbered_too (a) VALUES (0);
ALTER TABLE numbered_too VALIDATE CONSTRAINT positive;
DELETE FROM numbered_too;
ALTER TABLE numbered_too VALIDATE CONSTRAINT positive;
CREATE UNIQUE INDEX numbered_b ON numbered_too (b);
ALTER TABLE numbered_too ADD CONSTRAINT only_b UNIQUE USING INDEX numbered_b;
\d numbered_too
DROP TABLE sizes, alike, numbered, numbered_too;

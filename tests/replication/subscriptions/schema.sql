-- The tables of `rows.rs`, on both sides.
CREATE TYPE mood AS ENUM ('sad', 'glad');
CREATE TYPE pair AS (number int, word text);
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE TABLE typed (
    id int, a bool DEFAULT true, b int2 DEFAULT -1, c int8 DEFAULT 1e18, d numeric(9, 2) DEFAULT 1.5,
    e float4 DEFAULT 'NaN', f float8 DEFAULT 0.30000000000000004, g text DEFAULT E'a\t\\N\n"é', h varchar(5) DEFAULT 'v',
    i char(3) DEFAULT 'c', j bytea DEFAULT '\x00ff', k date DEFAULT '2001-02-03', l time DEFAULT '04:05:06.7',
    m timestamp DEFAULT 'infinity', n timestamptz DEFAULT now(), o interval DEFAULT '-1 day -2 hours',
    p uuid DEFAULT gen_random_uuid(), q json DEFAULT '{"a":  1}', r jsonb DEFAULT '[1.0, null]',
    s int[] DEFAULT '[0:1]={1,NULL}', t mood DEFAULT 'glad', u pair DEFAULT '(,)', v positive DEFAULT 1,
    w int4range DEFAULT '[1,5)', x inet DEFAULT '10.0.0.1/8', y bit(3) DEFAULT '101', z tsvector DEFAULT 'a:1 b',
    cash money DEFAULT 1.25, zoned timetz DEFAULT '01:02+03', card macaddr DEFAULT '01:02:03:04:05:06');
ALTER TABLE typed REPLICA IDENTITY FULL;
CREATE TABLE keyed (
    id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, gone int, n int, body text,
    twice int GENERATED ALWAYS AS (2 * n) STORED, UNIQUE (n) DEFERRABLE);
ALTER TABLE keyed DROP COLUMN gone;
CREATE TABLE alike (n int, amount numeric);
CREATE INDEX ON alike (amount);
ALTER TABLE alike REPLICA IDENTITY FULL;
CREATE TABLE "Odd ""name" ("select" text NOT NULL, n int);
CREATE UNIQUE INDEX odd_key ON "Odd ""name" ("select");
ALTER TABLE "Odd ""name" REPLICA IDENTITY USING INDEX odd_key;
CREATE TABLE parted (id int PRIMARY KEY) PARTITION BY RANGE (id);
CREATE TABLE low PARTITION OF parted FOR VALUES FROM (0) TO (10);
CREATE TABLE high PARTITION OF parted DEFAULT;
CREATE TABLE parent (id int PRIMARY KEY);
CREATE TABLE child (id int PRIMARY KEY REFERENCES parent ON DELETE CASCADE);
CREATE EXTENSION citext; CREATE EXTENSION hstore; CREATE EXTENSION ltree;
CREATE TABLE rare (
    id int, a "char" DEFAULT 'x', b name DEFAULT 'n', c int2vector DEFAULT '1 2', d oidvector DEFAULT '3 4',
    e oid DEFAULT 4000000000, f tid DEFAULT '(1,2)', g xid DEFAULT '5', h cid DEFAULT '6', i xid8 DEFAULT '7',
    j refcursor DEFAULT 'c', k cidr DEFAULT '::/0', l varbit DEFAULT '10', m macaddr8 DEFAULT '01:02:03:04:05:06',
    n pg_lsn DEFAULT '1/A', o jsonpath DEFAULT '$.a ? (@ > 1)', p tsquery DEFAULT 'a:* & !b',
    q pg_snapshot DEFAULT '3:9:4', r txid_snapshot DEFAULT '3:9:', s citext UNIQUE, t hstore DEFAULT 'a=>NULL',
    u ltree DEFAULT 'a.b', v lquery DEFAULT 'a.*', w ltxtquery DEFAULT 'a & b', x mood[] DEFAULT '{sad}',
    y pair[] DEFAULT '{"(1,a)",NULL}', z positive[] DEFAULT '{{1},{2}}',
    r1 int8range DEFAULT 'empty', r2 numrange DEFAULT '(1.50,)', r3 tsrange DEFAULT '[2001-02-03,infinity]',
    r4 tstzrange DEFAULT '(,2001-02-03)', r5 daterange DEFAULT '[0044-03-15 BC,)',
    m1 int4multirange DEFAULT '{[1,2),[4,5)}', m2 int8multirange DEFAULT '{}', m3 nummultirange DEFAULT '{(,)}',
    m4 tsmultirange DEFAULT '{[2001-02-03,)}', m5 tstzmultirange DEFAULT '{[2001-02-03,)}',
    m6 datemultirange DEFAULT '{[2001-02-03,)}',
    o1 regproc DEFAULT 'now', o2 regprocedure DEFAULT 'abs(int)', o3 regoper DEFAULT '||/',
    o4 regoperator DEFAULT '+(int,int)', o5 regclass DEFAULT 'typed', o6 regtype DEFAULT 'mood',
    o7 regnamespace DEFAULT 'public', o8 regrole DEFAULT 'postgres'::text::regrole, o9 regconfig DEFAULT 'english',
    o10 regdictionary DEFAULT 'simple', x1 xml DEFAULT '<a b="1">c</a>d',
    g1 point DEFAULT '(0.1,-2)', g2 lseg DEFAULT '0,0,1,2', g3 path DEFAULT '[(0,0),(1,2)]', g4 box DEFAULT '0,0,1,2',
    g5 polygon DEFAULT '0,0,4,1,2,5', g6 line DEFAULT '{1,2,3}', g7 circle DEFAULT '1,2,0.3');
ALTER TABLE rare REPLICA IDENTITY FULL;

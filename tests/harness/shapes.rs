//! A table of shapes with an index, for the tests that carry data to another place or through a restart.

/// The statements that create the table `spots`.
pub const CREATE: &str = "CREATE EXTENSION postgis;
    CREATE TABLE spots AS SELECT n, ST_Point(n, n % 7)::geography AS spot FROM generate_series(1, 80) n;
    CREATE INDEX ON spots USING gist (spot)";

/// A query that searches the index in two ways, and returns `true` if both find the right rows.
pub const SEARCH: &str =
    "SELECT ARRAY(SELECT n FROM spots WHERE ST_DWithin(spot, 'POINT(10 3)', 200000) ORDER BY n) = '{9,10,11}'
    AND (SELECT ST_AsText(spot) FROM spots ORDER BY spot <-> 'POINT(30.1 2)' LIMIT 1) = 'POINT(30 2)'";

-- The stored objects of earthdistance. A place is a cube: a point in space, in metres from the centre of the Earth.
-- The placeholders are the schemas of this extension and of cube. Other names are those of pg_catalog.

CREATE FUNCTION {own}.earth() RETURNS float8 IMMUTABLE PARALLEL SAFE RETURN 6378168::float8;

CREATE DOMAIN {own}.earth AS {cube}.cube
    CONSTRAINT not_point CHECK ({cube}.cube_is_point(VALUE))
    CONSTRAINT not_3d CHECK ({cube}.cube_dim(VALUE) <= 3)
    CONSTRAINT on_surface CHECK (abs({cube}.cube_distance(VALUE, '(0)'::{cube}.cube) / {own}.earth() - 1) < 1e-6::float8);

-- From the length of a chord to that of its arc, and back. Both are limited to half of the globe.
CREATE FUNCTION {own}.sec_to_gc(float8) RETURNS float8 IMMUTABLE STRICT PARALLEL SAFE
    RETURN 2 * {own}.earth() * asin(least(greatest($1 / (2 * {own}.earth()), 0), 1));

CREATE FUNCTION {own}.gc_to_sec(float8) RETURNS float8 IMMUTABLE STRICT PARALLEL SAFE
    RETURN 2 * {own}.earth() * sin(least(greatest($1 / (2 * {own}.earth()), 0), pi() / 2));

CREATE FUNCTION {own}.ll_to_earth(float8, float8) RETURNS {own}.earth IMMUTABLE STRICT PARALLEL SAFE
    RETURN {cube}.cube(ARRAY[
        {own}.earth() * cos(radians($1)) * cos(radians($2)),
        {own}.earth() * cos(radians($1)) * sin(radians($2)),
        {own}.earth() * sin(radians($1))])::{own}.earth;

CREATE FUNCTION {own}.latitude({own}.earth) RETURNS float8 IMMUTABLE STRICT PARALLEL SAFE
    RETURN degrees(asin(least(greatest({cube}.cube_ll_coord($1, 3) / {own}.earth(), -1), 1)));

CREATE FUNCTION {own}.longitude({own}.earth) RETURNS float8 IMMUTABLE STRICT PARALLEL SAFE
    RETURN degrees(atan2({cube}.cube_ll_coord($1, 2), {cube}.cube_ll_coord($1, 1)));

CREATE FUNCTION {own}.earth_distance({own}.earth, {own}.earth) RETURNS float8 IMMUTABLE STRICT PARALLEL SAFE
    RETURN {own}.sec_to_gc({cube}.cube_distance($1, $2));

CREATE FUNCTION {own}.earth_box({own}.earth, float8) RETURNS {cube}.cube IMMUTABLE STRICT PARALLEL SAFE
    RETURN {cube}.cube_enlarge($1, {own}.gc_to_sec($2), 3);

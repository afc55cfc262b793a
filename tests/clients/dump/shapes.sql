-- Tables with shapes, which are dumped and replicated between two Alluviums. The other tests' PostgreSQL has no PostGIS.
CREATE EXTENSION postgis;
CREATE TABLE place (
    id int,
    shape geometry CHECK (ST_IsValid(shape)),
    spot geometry(PointZ, 4326) DEFAULT 'SRID=4326;POINT(11.5 48.1 0.30000000000000004)',
    route geography(LineString) DEFAULT 'LINESTRING(179 -20,-179 -21)',
    stops geometry[] DEFAULT ARRAY['POINT(1 2)'::geometry, NULL, 'POINT EMPTY'],
    bounds geometry GENERATED ALWAYS AS (ST_Envelope(shape)) STORED);
ALTER TABLE place REPLICA IDENTITY FULL;
CREATE INDEX place_shape ON place USING gist (shape);
CREATE INDEX place_spot ON place USING gist ((spot::geography));
CREATE INDEX place_route ON place USING spgist (route);
CREATE VIEW near AS SELECT id FROM place WHERE ST_DWithin(shape, 'POINT(0 0)', 3);
INSERT INTO place (id, shape) VALUES
    (1, 'POINT(1 2)'),
    (2, 'POLYGON((0 0,9 0,9 9,0 0),(5 1,8 1,8 4,5 1))'),
    (3, 'GEOMETRYCOLLECTION M (POINT M (7 7 1),LINESTRING M (7 8 2,9 9 3))'),
    (4, 'MULTIPOINT EMPTY'),
    (5, NULL);

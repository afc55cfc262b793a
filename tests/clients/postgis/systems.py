"""Compares ST_Transform with PostGIS between every two datums whose areas overlap.

`tests/spatial/list-systems` compares only the conversions from and to 4326. Between two other datums PostGIS may take a direct way.
"""

from pathlib import Path

import psycopg

VERIFIED = Path(__file__).resolve().parents[3] / "sql/spatial/src/systems/verified.txt"
TOLERANCE_METRES = 0.01

# For each two datums, the systems whose areas agree best, and a point of the first system that lies in both areas.
PAIRS = """
    WITH area AS MATERIALIZED (
        SELECT srid, substring(known.srtext, 'DATUM\\["([^"]*)"') AS datum, ST_Envelope(ST_Collect(point_sw, point_ne)) AS box
        FROM spatial_ref_sys known, postgis_srs('EPSG', srid::text)
        WHERE srid = ANY (%s) AND ST_X(point_sw) < ST_X(point_ne)
    ), pair AS MATERIALIZED (
        SELECT DISTINCT ON (a.datum, b.datum) a.srid AS source, b.srid AS target, ST_SetSRID(ST_Centroid(common), 4326) AS point
        FROM area a JOIN area b ON a.datum <= b.datum AND a.srid <> b.srid AND a.box && b.box, ST_Intersection(a.box, b.box) common
        WHERE NOT ST_IsEmpty(common)
        ORDER BY a.datum, b.datum, ST_Area(common) / greatest(ST_Area(a.box), ST_Area(b.box)) DESC, a.srid, b.srid
    )
    SELECT source, target, given::text, ST_Transform(given, target)::text FROM pair, ST_Transform(point, source) given"""
# A distance in 4326 does not depend on the unit of a system.
DEVIATION = "SELECT ST_DistanceSphere(ST_Transform(ST_Transform(%s::geometry, %s::int), 4326), ST_Transform(%s::geometry, 4326))"


def compare(alluvium, postgres):
    """Returns whether each conversion agrees with PostGIS or is refused, and whether most are not refused."""
    systems = [int(word) for word in VERIFIED.read_text().split()]
    with psycopg.connect(alluvium.url, autocommit=True) as tested, psycopg.connect(postgres.url, autocommit=True) as oracle:
        for connection in (tested, oracle):
            connection.execute("CREATE EXTENSION IF NOT EXISTS postgis")
        pairs = oracle.execute(PAIRS, [systems]).fetchall()
        refusals = 0
        differences = 0
        for source, target, given, expected in pairs:
            try:
                [metres] = tested.execute(DEVIATION, [given, target, expected]).fetchone()
            except psycopg.errors.FeatureNotSupported:
                refusals += 1
                continue
            if metres > TOLERANCE_METRES:
                print(f"  ST_Transform from {source} to {target} is off by {metres:.3f} m for {given}")
                differences += 1
    has_passed = differences == 0 and refusals < len(pairs) / 2
    print(f"{'ok' if has_passed else 'FAILED'}: systems: {len(pairs)} pairs, {refusals} refused, {differences} differences")
    return has_passed

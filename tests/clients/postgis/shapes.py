"""Compares the answers of PostGIS for generated shapes with those of Alluvium, without an index and with one."""

import math
import random

import psycopg
import shapely

ROWS = 150
QUERIES = 200
NEAREST = 10
# The side of the grid of geometries. It is small, so that many shapes touch or have common parts.
GRID = 12
PLANE_PREDICATES = "Intersects Contains ContainsProperly Within Covers CoveredBy Touches Crosses Overlaps Equals".split()
# Geographies lie around these longitudes and latitudes, which include the antimeridian and both poles.
REGIONS = [(11, 48), (0, 0), (180, -20), (-70, 86), (100, -86)]


def draw_geometry(rng):
    """Returns a valid shape on the grid, as text. Collections of mixed members are left out, because the predicates refuse them."""

    def points(count):
        x = rng.randrange(GRID)
        y = rng.randrange(GRID)
        return [(x + rng.randrange(5), y + rng.randrange(5)) for _ in range(count)]

    def frame():
        [(x, y)] = points(1)
        return shapely.Polygon(shapely.box(x, y, x + 5, y + 5).exterior, [shapely.box(x + 1, y + 1, x + 3, y + 4).exterior])

    kinds = [
        lambda: shapely.Point(points(1)[0]),
        lambda: shapely.MultiPoint(points(3)),
        lambda: shapely.LineString(points(rng.randint(2, 4))),
        lambda: shapely.MultiLineString([points(2), points(2)]),
        lambda: shapely.Polygon(points(rng.randint(3, 5))),
        lambda: shapely.MultiPolygon([shapely.Polygon(points(3)), shapely.Polygon(points(3))]),
        frame,
    ]
    kind = rng.choice(kinds)
    while not (shape := kind()).is_valid:
        pass
    return shape.wkt


def draw_geography(rng):
    """Returns a point, a line or a triangle, as text. Its coordinates are not round, because rounding would decide whether shapes touch."""
    longitude, latitude = rng.choice(REGIONS)

    def point():
        return f"{(longitude + rng.uniform(-4, 4) + 180) % 360 - 180:.9f} {latitude + rng.uniform(-4, 4):.9f}"

    a, b, c = (point() for _ in range(3))
    return rng.choice([f"POINT({a})", f"LINESTRING({a},{b},{c})", f"POLYGON(({a},{b},{c},{a}))"])


def draw_query(rng, kind, other):
    """Returns a query of the table that has the name of a type. Its rows are identifiers or distances."""
    other = f"'{other}'::{kind}"
    arguments = ", ".join(rng.sample(["shape", other], 2))
    choice = rng.random()
    if choice < 0.2:
        # Rows at the same distance may come in any order, so only the distances are compared.
        return f"SELECT shape <-> {other} FROM of_{kind} ORDER BY shape <-> {other} LIMIT {NEAREST}"
    if kind == "geography":
        distance = f"ST_DWithin({arguments}, {rng.uniform(0, 400_000):.3f}, {rng.choice(['true', 'false'])})"
        condition = distance if choice < 0.7 else f"ST_Intersects({arguments})"
    elif choice < 0.35:
        condition = f"ST_DWithin({arguments}, {rng.uniform(0, 4):.6f})"
    elif choice < 0.45:
        condition = f"shape {rng.choice(['&&', '~', '@'])} {other}"
    else:
        condition = f"ST_{rng.choice(PLANE_PREDICATES)}({arguments})"
    return f"SELECT id FROM of_{kind} WHERE {condition}"


def load(connection, kind, shapes):
    connection.execute("CREATE EXTENSION IF NOT EXISTS postgis")
    connection.execute(f"CREATE TABLE of_{kind} (id int, shape {kind})")
    connection.execute(f"INSERT INTO of_{kind} VALUES " + ", ".join(f"({at}, '{shape}')" for at, shape in enumerate(shapes)))


def answer(connection, query):
    values = [value for (value,) in connection.execute(query)]
    return values if "ORDER BY" in query else sorted(values)


def count_differences(connection, expected, way):
    """Prints and counts the queries whose answers differ from the expected ones."""
    count = 0
    for query, wanted in expected.items():
        found = answer(connection, query)
        if len(found) != len(wanted) or not all(math.isclose(a, b, rel_tol=1e-9, abs_tol=1e-6) for a, b in zip(found, wanted)):
            print(f"  {way}: {query}\n    PostGIS:  {wanted}\n    Alluvium: {found}")
            count += 1
    return count


def compare_type(tested, oracle, rng, kind, draw):
    shapes = [draw(rng) for _ in range(ROWS)]
    load(tested, kind, shapes)
    load(oracle, kind, shapes)
    # Some geometries are compared with themselves, so that ST_Equals finds rows.
    others = [rng.choice(shapes) if kind == "geometry" and rng.random() < 0.3 else draw(rng) for _ in range(QUERIES)]
    queries = [draw_query(rng, kind, other) for other in others]
    expected = {query: answer(oracle, query) for query in queries}

    differences = count_differences(tested, expected, "without an index")
    tested.execute(f"CREATE INDEX {kind}_index ON of_{kind} USING gist (shape)")
    differences += count_differences(tested, expected, "with an index")
    unindexed = [query for query in expected if f"{kind}_index" not in str(tested.execute(f"EXPLAIN {query}").fetchall())]
    for query in unindexed:
        print(f"  the index is not used: {query}")

    with_rows = sum(map(bool, expected.values()))
    has_passed = differences == 0 and not unindexed and with_rows > len(expected) / 2
    print(f"{'ok' if has_passed else 'FAILED'}: {kind}: {len(expected)} queries, {with_rows} with rows, {differences} differences")
    return has_passed


def compare(alluvium, postgres, seed):
    """Returns whether the servers agree for both types."""
    rng = random.Random(seed)
    settings = {"autocommit": True, "prepare_threshold": None}
    with psycopg.connect(alluvium.url, **settings) as tested, psycopg.connect(postgres.url, **settings) as oracle:
        tested.execute("SET enable_seqscan = off")
        plane = compare_type(tested, oracle, rng, "geometry", draw_geometry)
        sphere = compare_type(tested, oracle, rng, "geography", draw_geography)
    return plane and sphere

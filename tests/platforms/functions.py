"""The transcendental functions of SQL give the same bits on both processors.

An index on an expression is wrong for a compute whose function differs in the last bit.
"""

from .commands import require

# The arguments come from exact arithmetic. `u` and `v` lie between 0 and 1.
ARGUMENTS = """
CREATE EXTENSION earthdistance CASCADE;
CREATE EXTENSION postgis;
CREATE TABLE argument (n int PRIMARY KEY, u float8, v float8);
INSERT INTO argument SELECT n, (n * 7919 % 10007)::float8 / 10007, (n * 104729 % 16001)::float8 / 16001 FROM generate_series(1, 4000) n;
"""
PLACE = "ST_Point(358 * u - 179, 160 * v - 80, 4326)"
OTHER_PLACE = "ST_Point(100 * v, 70 * u, 4326)"
CALLS = [
    *(f"{name}(200 * u - 100)" for name in ("sin", "cos", "tan", "cot", "atan", "atand", "asinh", "exp", "cbrt")),
    *(f"{name}(720 * u - 360)" for name in ("sind", "cosd", "tand", "cotd")),
    *(f"{name}(2 * u - 1)" for name in ("asin", "acos", "asind", "acosd", "atanh")),
    *(f"{name}(10 * u - 5)" for name in ("sinh", "cosh", "tanh", "erf", "erfc")),
    *(f"{name}(30 * u)" for name in ("ln", "log10", "gamma", "lgamma")),
    "acosh(1 + 30 * u)",
    "atan2(u - 0.5, v - 0.5)",
    "atan2d(u - 0.5, v - 0.5)",
    "power(30 * u, 20 * v - 10)",
    "point(u, v) <-> point(v, 0)",
]
# These calls take longer, so they get a tenth of the arguments.
SLOW_CALLS = [
    "exp((20 * u)::numeric)",
    "ln((30 * u)::numeric)",
    "power((30 * u)::numeric, (5 * v)::numeric)",
    "ll_to_earth(160 * v - 80, 358 * u - 179)",
    "earth_distance(ll_to_earth(160 * v - 80, 358 * u - 179), ll_to_earth(70 * u, 100 * v))",
    "point(358 * u - 179, 160 * v - 80) <@> point(100 * v, 70 * u)",
    "polygon(5, circle(point(u, v), 1 + u))",
    "ts_rank(to_tsvector('simple', 'a ' || repeat('c ', n % 50) || 'b'), 'a & b', n % 32)",
    f"ST_Distance({PLACE}::geography, {OTHER_PLACE}::geography)",
    f"ST_DistanceSphere({PLACE}, {OTHER_PLACE})",
    f"ST_Azimuth({PLACE}, {OTHER_PLACE})",
    f"ST_Azimuth({PLACE}::geography, {OTHER_PLACE}::geography)",
    f"ST_Area(ST_Expand({PLACE}, 0.5)::geography)",
    f"ST_Transform({PLACE}, 3857)",
    "ST_Transform(ST_Point(6 + 6 * u, 80 * v, 4326), 32632)",
]
STATEMENTS = {call: f"SELECT {call} FROM argument ORDER BY n;" for call in CALLS}
STATEMENTS |= {call: f"SELECT {call} FROM argument WHERE n <= 400 ORDER BY n;" for call in SLOW_CALLS}


def results(program, folder):
    """Returns the values of each call. A float is printed with as many digits as determine its bits, and a shape as its bytes."""
    with program.serve(folder) as server:
        server.sql(ARGUMENTS)
        return {call: server.sql(statement).splitlines() for call, statement in STATEMENTS.items()}


def check(builds, scratch, _options):
    native = results(builds.native, scratch / "native")
    arm = results(builds.arm, scratch / "arm")
    findings = []
    for call, values in native.items():
        if pairs := [pair for pair in zip(values, arm[call], strict=True) if pair[0] != pair[1]]:
            findings.append(f"{call} differs for {len(pairs)} of {len(values)} arguments, such as {' and '.join(pairs[0])}")
    require(not findings, "\n".join(findings))
    print(f"{builds.native.name} and {builds.arm.name} agree on {len(native)} calls")

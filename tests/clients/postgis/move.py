"""Moves a database with shapes from PostGIS into Alluvium and back. The check and the cutover must refuse a system that was added or redefined."""

import subprocess

SCHEMA = """
    CREATE EXTENSION postgis;
    CREATE TABLE original AS SELECT * FROM spatial_ref_sys WHERE srid = 25832;
    ALTER TABLE original ADD PRIMARY KEY (srid);
    CREATE TABLE place (id int PRIMARY KEY, shape geometry(Point, 25832), spot geography);
    CREATE INDEX ON place USING gist (spot);
    INSERT INTO place VALUES (1, 'POINT(571666 5539109)', 'LINESTRING(179 -20,-179 -21)')"""
ANSWER = "SELECT ST_AsText(ST_Transform(shape, 4326), 6), spot FROM place ORDER BY id"
LATER_WRITES = "INSERT INTO place VALUES (2, 'POINT(500000 5000000)', 'POINT(0 90)'); UPDATE place SET spot = 'POLYGON EMPTY' WHERE id = 1"
# Each change has a part of its refusal.
CHANGES = {
    "INSERT INTO spatial_ref_sys (srid) VALUES (990000)": "has added reference systems",
    "UPDATE spatial_ref_sys SET auth_name = NULL, proj4text = '+proj=utm +zone=33' WHERE srid = 25832": "redefined reference systems (25832)",
    "UPDATE spatial_ref_sys SET auth_srid = 25833 WHERE srid = 25832": "redefined reference systems (25832)",
}
# Other versions of PostGIS differ in these ways, which change no answer and must not stop an import.
OTHER_VERSION = "UPDATE spatial_ref_sys SET proj4text = proj4text || '+wktext' WHERE srid = 2154; DELETE FROM spatial_ref_sys WHERE srid = 2155"
UNDO = "DELETE FROM spatial_ref_sys WHERE srid IN (25832, 990000); INSERT INTO spatial_ref_sys TABLE original"


def check(alluvium, postgres, binary):
    """Returns whether each change is refused, and whether the database moves in and back without them."""
    postgres.psql("CREATE DATABASE moved")
    source, target = (f"{server.url.rpartition('/')[0]}/moved" for server in (postgres, alluvium))

    def psql(url, sql):
        return subprocess.run(["psql", "-XAtq", "-c", sql, url], stdout=subprocess.PIPE, text=True, check=True).stdout

    def expect(arguments, refusal=None):
        command = [binary, "ctl", "import", *arguments, "--from", source, "--to", target]
        run = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        is_expected = run.returncode != 0 and refusal in run.stdout if refusal else run.returncode == 0
        if not is_expected:
            print(f"  import {arguments} should {f'say {refusal!r}' if refusal else 'succeed'}:\n{run.stdout}")
        return is_expected

    def refuses_changes(arguments):
        outcomes = []
        for change, refusal in CHANGES.items():
            psql(source, change)
            outcomes.append(expect(arguments, refusal))
            psql(source, UNDO)
        return all(outcomes)

    psql(source, SCHEMA)
    psql(source, OTHER_VERSION)
    has_passed = refuses_changes(["--check"]) and expect([]) and refuses_changes(["cutover"]) and expect(["verify"])
    has_passed = has_passed and expect(["cutover", "--keep-source-current"]) and psql(source, ANSWER) == psql(target, ANSWER)
    if has_passed:
        psql(target, LATER_WRITES)
        has_passed = expect(["verify"]) and expect(["rollback"]) and psql(source, ANSWER) == psql(target, ANSWER)
    print(f"{'ok' if has_passed else 'FAILED'}: import: {len(CHANGES)} changes of spatial_ref_sys, before the import and before the cutover; the way back")
    return has_passed

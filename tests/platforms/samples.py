"""The stored directories of `tests/formats` give the same answers on ARM as on x86-64.

The gate compares the answers on x86-64 with those of the version that has written the directories.
"""

from .commands import CHECKOUT, require, require_equal, run

SECRET_ROWS = "SELECT count(*), sum(n), count(DISTINCT place) FROM secret"


def answers(program, sample, folder):
    """Opens a copy of the plain directory, of the encrypted one and of the cluster's bucket. Returns all their answers."""
    folder.mkdir()
    run("tar", "--extract", "--no-same-owner", "--touch", f"--file={sample}/data.tar.xz", f"--directory={folder}")
    questions = (sample / "questions.sql").read_text()

    with program.serve(folder / "plain", "--backup-to", f"file://{folder}/plain/backups") as server:
        given = server.sql(questions)
        server.sql((sample / "writes.sql").read_text())
        server.require_sound()

    with program.serve(folder / "encrypted", "--backup-to", f"file://{folder}/encrypted/backups", "--encryption-key-file", folder / "key") as server:
        given += server.sql(SECRET_ROWS)
        server.require_sound()

    bucket = f"file://{folder}/cluster/objects"
    program.ctl("disaster-recovery", "--store", bucket, "--force", "--yes")
    with program.serve(folder / "recovered", "--store", bucket) as server:
        given += server.sql(questions)
        server.require_sound()
    return given


def check(builds, scratch, _options):
    # The one version that must be refused has no questions.
    samples = sorted(path.parent for path in CHECKOUT.glob("tests/formats/*/questions.sql"))
    require(samples, "tests/formats has no samples")
    for sample in samples:
        expected = answers(builds.native, sample, scratch / f"native-{sample.name}")
        require_equal(answers(builds.arm, sample, scratch / f"arm-{sample.name}"), expected, f"the answers of {sample.name}")
        print(f"{builds.arm.name}: the directories of {sample.name} give the same answers")

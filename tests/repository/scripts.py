"""Tests of `tests/cached` and `tests/long`. They run the real scripts, Git and Cargo on a tiny project with a cache of its own."""

import os
import shutil
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

TESTS = Path(__file__).resolve().parent.parent
PROJECT = {
    ".gitignore": "ignored\n",
    "Cargo.toml": '[package]\nname = "tiny"\nedition = "2024"\n',
    "Cargo.lock": 'version = 4\n\n[[package]]\nname = "tiny"\nversion = "0.0.0"\n',
    "src/main.rs": 'fn main() { print!("{}", include_str!("word")); }\n',
    "src/word": "one",
    "tests/long-record.tsv": "heading\n",
    "tests/tools/long_suites.py": """
from types import SimpleNamespace
suite = SimpleNamespace(seeds=10, needs=(), run=lambda builds, seeds: builds.run("grep", "one", "src/word"))
SUITES = {"first": suite, "second": suite}
""",
}


class Project(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
        self.environment |= {"XDG_CACHE_HOME": str(self.folder / "cache"), "GIT_CONFIG_GLOBAL": os.devnull, "CARGO_TERM_COLOR": "never"}
        self.clone = self.folder / "clone"
        shutil.copytree(TESTS / "tools", self.clone / "tests/tools")
        for script in ("cached", "long"):
            shutil.copy(TESTS / script, self.clone / "tests")
        (self.clone / "src").mkdir()
        for name, text in PROJECT.items():
            (self.clone / name).write_text(text)
        self.shell("git init && git config user.name test && git config user.email test@localhost && git add . && git commit -m first")

    def shell(self, line, clone=None, succeeds=True):
        result = subprocess.run(line, shell=True, cwd=clone or self.clone, env=self.environment, capture_output=True, text=True, timeout=300)
        self.assertEqual(result.returncode == 0, succeeds, result)
        return result


class BuildCache(Project):
    def assert_prints(self, clone, word, compiles):
        result = self.shell("tests/cached cargo run --locked", clone)
        self.assertEqual((result.stdout, "Compiling" in result.stderr), (word, compiles))

    def test_two_clones_change_restore_and_delete_a_file_in_turn(self):
        self.assert_prints(self.clone, "one", compiles=True)
        other = self.folder / "other"
        self.shell("git clone . ../other")
        self.assert_prints(other, "one", compiles=False)
        # The change keeps the file's size, and has a time before the build.
        self.shell("printf two >src/word && touch -d 2000-01-01 src/word", other)
        self.assert_prints(other, "two", compiles=True)
        self.assert_prints(self.clone, "one", compiles=True)
        self.shell("printf one >src/word", other)
        self.assert_prints(other, "one", compiles=False)
        self.assertIn("src/word", self.shell("rm src/word && tests/cached cargo run", other, succeeds=False).stderr)
        self.assert_prints(self.clone, "one", compiles=True)
        self.shell("echo >>tests/tools/rustc-wrapper")
        self.assert_prints(self.clone, "one", compiles=True)
        self.shell("echo >>tests/tools/rustc-wrapper", other)
        # A link can lead to a file that is older than the build.
        self.shell("ln -s ../.gitignore src/word", other)
        self.assert_prints(other, "ignored\n", compiles=True)

    def test_the_copy_follows_the_kind_of_a_file_and_needs_no_history(self):
        self.shell("touch ignored new && tests/cached test -f new -a ! -e ignored")
        self.shell("rm new && mkdir new && touch new/inner && tests/cached test -f new/inner")
        self.shell("rm -rf new .git && touch new && tests/cached test -f new -a ! -x new -a ! -e ignored")
        self.shell("chmod +x new && tests/cached test -x new")

    def test_written_files_come_back_but_overwrite_no_edit(self):
        self.shell("tests/cached sh -c 'printf blessed | tee src/word new ignored'")
        self.assertEqual(self.shell("test ! -e ignored && cat src/word new").stdout, "blessedblessed")
        self.shell('tests/cached sh -c "printf again >new; printf edited >$PWD/new"', succeeds=False)
        self.assertEqual((self.clone / "new").read_text(), "edited")

    def test_the_lock_is_held_while_the_command_runs(self):
        probe = "flock --nonblock $XDG_CACHE_HOME/alluvium/lock true"
        self.shell(f"tests/cached tests/cached sh -c '! {probe}' && {probe}")

    def test_a_terminated_command_leaves_no_process(self):
        start = "tests/cached sh -c 'flock $0 sh -c \"touch $0.begun; sleep 200\"; true' $PWD/../held >/dev/null 2>&1 &"
        self.shell(f"{start} until test -e ../held.begun; do sleep 0.1; done; sleep 0.2; kill $!; ! wait $! && flock --nonblock ../held true")

    def test_a_clock_that_has_gone_back_is_refused(self):
        self.shell("tests/cached true")
        later = time.time() + 3600
        os.utime(self.folder / "cache/alluvium/lock", (later, later))
        self.assertIn("clock", self.shell("tests/cached true", succeeds=False).stderr)


class LongSuites(Project):
    def column(self, index):
        return [line.split("\t")[index] for line in (self.clone / "tests/long-record.tsv").read_text().splitlines()[1:]]

    def assert_overdue(self, names):
        self.assertIn(f"overdue: {names}\n", self.shell("tests/long --status", succeeds=False).stdout)

    def test_suites_take_turns_with_new_seeds_and_become_overdue(self):
        self.shell("tests/long first")
        self.assert_overdue("second")
        self.shell("tests/long")
        self.assertEqual(self.column(1), ["first", "second", "first"])
        seeds = [int(first) + offset for first in self.column(3) for offset in range(10)]
        self.assertEqual(len(set(seeds)), 30)
        self.shell("for n in $(seq 150); do git -c maintenance.auto=false commit --allow-empty -m $n; done; tests/long --status")
        self.shell("git commit --allow-empty -m last")
        self.assert_overdue("first second")

    def test_a_failure_stands_until_its_seeds_pass_on_a_commit(self):
        self.shell("tests/long && printf two >src/word && git commit -am break")
        self.shell("printf one >src/word && tests/long first", succeeds=False)
        self.assert_overdue("first")
        # The merged record of another clone has a later pass with other seeds.
        self.shell("sed -n 2p tests/long-record.tsv >>tests/long-record.tsv")
        self.assert_overdue("first")
        self.shell("git commit -am mend && tests/long first && tests/long --status")
        self.assertEqual(self.column(3)[-1], self.column(3)[-3])
        self.shell("git commit --amend -m rewritten")
        self.assert_overdue("first")

    def test_a_new_toolchain_or_library_makes_every_suite_overdue(self):
        for name in ("Cargo.lock", "rust-toolchain.toml"):
            self.shell("tests/long && tests/long --status")
            self.shell(f"echo >>{name} && git add . && git commit -m upgrade")
            self.assert_overdue("first second")

    def test_a_combined_suite_runs_every_part_and_fails_with_any(self):
        parts = """
def part(count, command):
    return Suite(lambda builds, seeds: builds.run(command, "seeds", seeds.start, len(seeds)), (), count)
SUITES = {"all": combined(part(3, "echo"), part(1, "false"), part(0, "echo"), part(7, "echo"))}
"""
        (self.clone / "tests/tools/long_suites.py").write_text((TESTS / "tools/long_suites.py").read_text() + parts)
        self.shell("git commit -am parts")
        for scale in (1, 10):
            lines = self.shell(f"tests/long --scale {scale}", succeeds=False).stdout.splitlines()
            first = self.column(3)[0]
            self.assertEqual([line for line in lines if line.startswith("seeds")], [f"seeds {first} {n * scale}" for n in (3, 0, 7)])
        self.assertEqual((self.column(4), self.column(6)), (["11", "110"], ["failed", "failed"]))

    def test_uncommitted_suites_are_refused(self):
        self.shell("echo >>tests/tools/long_suites.py && tests/long", succeeds=False)
        self.assertEqual(self.column(1), [])


if __name__ == "__main__":
    unittest.main()

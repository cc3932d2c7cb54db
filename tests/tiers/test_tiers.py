"""Loses a test of a small project in each known way. The check must name it."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

MANIFEST = '[package]\nname = "toy"\nedition = "2024"\nautotests = false\n[workspace]\n'
LIBRARY = "#[test]\nfn fast() {}\n#[test]\n#[ignore]\nfn long() {}\n"
FULL = "PARTS=(long)\nlong() {\n  .ci/nextest run long\n}\n"
STRAY = "#[test]\nfn stray() {}\n"
PROGRAM = MANIFEST + '[[test]]\nname = "more"\ntest = false\n'
NEXTEST = """#!/bin/sh
[ $2 = default ] || set -- "$@" --run-ignored only
shift && exec "$INSTALLED" nextest list --profile "$@"
"""
PROJECT = {
    "Cargo.toml": MANIFEST,
    "src/lib.rs": LIBRARY,
    ".ci/run": "PARTS=(quick)\nquick() {\n  cargo test --workspace --locked\n  .ci/deploy quick\n}\n",
    ".ci/full": FULL,
    ".ci/nextest": NEXTEST,
    ".config/nextest.toml": '[profile.long]\ndefault-filter = "test(long)"\n',
    "tests/deploy/test_a.py": "def test_a(): ...\n",
}


def check(root, changes):
    for name, text in (PROJECT | changes).items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    (root / ".ci/nextest").chmod(0o755)
    installed = subprocess.check_output([Path(__file__).parents[2] / ".ci/nextest", "install"], text=True).strip()
    subprocess.run(["git", "init", "--quiet"], cwd=root, check=True)
    command = [sys.executable, Path(__file__).with_name("tiers.py"), "--list"]
    environment = os.environ | {"CARGO_TARGET_DIR": str(root / "target"), "INSTALLED": installed}
    return subprocess.run(command, cwd=root, env=environment, capture_output=True, text=True)


def test_each_test_is_listed_with_its_part(tmp_path):
    done = check(tmp_path, {})
    assert done.returncode == 0, done.stderr
    assert done.stdout.splitlines()[:3] == [
        "tests/deploy/test_a.py test_a\t.ci/run quick",
        "toy fast\t.ci/run quick",
        "toy long\t.ci/full long",
    ]


@pytest.mark.parametrize(
    ("changes", "lost"),
    [
        ({"src/lib.rs": LIBRARY + "#[ignore]\n" + STRAY}, "toy stray"),
        ({"src/lib.rs": LIBRARY + "#[cfg(any())]\n" + STRAY}, "src/lib.rs stray"),
        ({"src/orphan.rs": "#[test]\nfn fast() {}\n"}, "src/orphan.rs fast"),
        ({"Cargo.toml": PROGRAM, "tests/more.rs": STRAY}, "tests/more.rs stray"),
        ({"Cargo.toml": PROGRAM + "harness = false\n", "tests/more.rs": "fn main() {}"}, "more"),
        ({".ci/full": FULL.replace("(long)", "()")}, "toy long"),
        ({".ci/full": FULL.replace(".ci", "# .ci")}, "toy long"),
        ({"tests/deploy/b.py": "def test_b(): ...\n"}, "tests/deploy/b.py test_b"),
        ({"tests/deploy/test_a.py": "@mark.skip\ndef test_a(): ...\n"}, "tests/deploy/test_a.py [skip] test_a"),
        ({"tests/console/a.test.js": 'test("it works", () => {});\n'}, "tests/console/a.test.js it works"),
        ({"a_test.go": "func TestA(t *testing.T) {}\n"}, "a_test.go TestA"),
    ],
)
def test_a_lost_test_is_named(tmp_path, changes, lost):
    done = check(tmp_path, changes)
    assert done.returncode == 1
    assert f"No tier runs these tests:\n  {lost}\nAdd" in done.stderr

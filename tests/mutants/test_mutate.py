"""Checks the real table, and spoils that of a small project in each known way. The message must name the entry."""

import subprocess
from pathlib import Path

import pytest

from mutate import NAMES, PROXY_TESTS, SIMULATOR_TESTS, TABLE, main

ENTRY = "[m1]\nname = 'Lax'\n[[m1.edits]]\nfile = 'a.rs'\nold = 'is_valid'\nnew = 'is_valid || ON'\n"
PROJECT = {
    "a.rs": "if is_valid {}",
    "b.rs": "",
    TABLE: ENTRY,
    NAMES: '    Lax "m1"\n',
    SIMULATOR_TESTS[0]: "(Mutant::Lax, 0)",
    SIMULATOR_TESTS[1]: "",
    PROXY_TESTS: "",
}


def project(root, changes):
    for name, text in (PROJECT | changes).items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    subprocess.run(["git", "init", "--quiet"], cwd=root, check=True)
    return root


def test_the_table_fits_the_sources():
    main(Path(__file__).parents[2])


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"a.rs": "if valid {}"}, "[m1] a.rs does not have this text"),
        ({"a.rs": "is_valid is_valid"}, "[m1] a.rs has this text 2 times"),
        ({TABLE: ENTRY.replace("a.rs", "gone.rs")}, "[m1] gone.rs does not have this text"),
        ({TABLE: ENTRY.replace("is_valid ||", "") + ENTRY.replace("m1", "m2")}, "[m2] a.rs has this text, but"),
        ({TABLE: ENTRY.replace("ON", "true")}, "[m1] changes nothing"),
        ({TABLE: ""}, "[m1] is missing"),
        ({PROXY_TESTS: "caught no-lock Test"}, "[no-lock] is missing"),
        ({NAMES: '    Strict "m1"\n'}, "[m1] must have the same name"),
        ({SIMULATOR_TESTS[0]: "Mutant::Laxer"}, "[m1] has no test"),
    ],
)
def test_a_bad_entry_is_named(tmp_path, changes, message):
    with pytest.raises(SystemExit) as ended:
        main(project(tmp_path, changes))
    assert message in str(ended.value)


def test_a_copy_follows_the_sources_and_keeps_its_build(tmp_path):
    root, copy = project(tmp_path / "sources", {}), tmp_path / "copy"
    main(root, copy)
    assert (copy / "a.rs").read_text() == 'if is_valid || (quorate_types::switch::MUTANT.get() == "m1") {}'
    assert (root / "a.rs").read_text() == PROJECT["a.rs"]
    written = (copy / "a.rs").stat().st_mtime_ns
    (copy / "target").mkdir()
    (root / "b.rs").rename(root / "c.rs")
    main(root, copy)
    assert [(copy / name).exists() for name in ("b.rs", "c.rs", "target")] == [False, True, True]
    assert (copy / "a.rs").stat().st_mtime_ns == written


def test_the_sources_are_never_taken_for_a_copy(tmp_path):
    with pytest.raises(SystemExit, match="name a new folder"):
        main(project(tmp_path, {}), tmp_path)
    assert (tmp_path / "a.rs").read_text() == PROJECT["a.rs"]

"""Runs commands on a small project in the kept folder, as .ci/run does."""

import os
import select
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

SOURCES = {
    ".gitignore": "/target\n",
    "Cargo.toml": '[package]\nname = "toy"\nedition = "2024"\n[workspace]\n',
    "src/main.rs": "fn main() { assert!(1 < 2); }\n",
    "docs/a page.md": "text\n",
}


@pytest.fixture
def clone(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))

    def make(name):
        root = tmp_path / name
        shutil.copytree(Path(__file__).parents[2] / ".ci", root / ".ci")
        for file, text in SOURCES.items():
            (root / file).parent.mkdir(exist_ok=True)
            (root / file).write_text(text)
        subprocess.run("git init --quiet && git add .", shell=True, cwd=root, check=True)
        return root

    return make


def keep(root, *command):
    return subprocess.run([root / ".ci/keep", *command], capture_output=True, text=True)


def compiles(root, *options):
    done = keep(root, *options, "cargo", "run")
    assert done.returncode == 0, done.stderr
    return "Compiling" in done.stderr


def test_only_a_cold_run_or_another_toolchain_compiles_again(clone, tmp_path):
    assert compiles(clone("first"))
    second = clone("second")
    assert not compiles(second)
    assert compiles(second, "--cold")
    (tmp_path / "cache/quorate-gate/target/toolchain").write_text("rustc 1.0.0\n")
    assert compiles(second)


def test_a_bug_in_a_file_with_an_old_date_fails(clone):
    good, bad = clone("good"), clone("bad")
    assert compiles(good)
    (bad / "src/main.rs").write_text(SOURCES["src/main.rs"].replace("<", ">"))
    os.utime(bad / "src/main.rs", (0, 0))
    assert keep(bad, "cargo", "run").returncode == 101
    assert compiles(good)


def test_the_folder_has_the_sources_and_nothing_of_an_earlier_run(clone):
    root = clone("one")
    assert keep(root, "sh", "-ec", "test -d docs; touch litter; echo spoilt > Cargo.toml").returncode == 0
    shutil.rmtree(root / "docs")
    (root / "src/main.rs").unlink()
    (root / "src/main.rs").mkdir()
    (root / "src/main.rs/untracked").touch()
    done = keep(root, "diff", "-r", "-x", ".git", "-x", "target", ".", root)
    assert done.returncode == 0, done.stdout


@pytest.mark.parametrize("ending", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
def test_no_detached_process_outlives_an_interrupt(clone, ending):
    command = [clone("one") / ".ci/keep", "sh", "-c", "setsid --fork sleep 300; echo detached; sleep 300"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as run:
        assert b"detached\n" in run.stdout
        run.send_signal(ending)
        # The pipe ends with the last process that has it.
        assert select.select([run.stdout], [], [], 120)[0]
        assert run.stdout.read() == b""
        assert run.wait() != 0


def test_the_cost_includes_detached_processes(clone, tmp_path):
    spin = "import os, time\nwhile time.process_time() < 1.2: sum(range(10**5))\nprint(os.getpid())"
    script = 'pid=$(setsid --fork "$0" -c "$1"); while [ -e /proc/$pid ]; do sleep 0.01; done'
    contain = [clone("one") / ".ci/contain", "--cost", tmp_path / "cost", "spin"]
    subprocess.run([*contain, "sh", "-c", script, sys.executable, spin], check=True)
    _, user, system, name = (tmp_path / "cost").read_text().split()
    assert name == "spin"
    assert float(user) + float(system) >= 1

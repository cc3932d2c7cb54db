"""The packages that users install."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tarfile
import venv
import zipfile
from pathlib import Path

import pytest

import quorate_client

PROJECT = Path(__file__).parents[1]
ROOT = PROJECT.parents[2]
NAME = f"quorate_client-{quorate_client.__version__}"


@pytest.fixture
def sdist(tmp_path: Path) -> Path:
    subprocess.run([sys.executable, "-m", "maturin", "sdist", "--out", tmp_path], cwd=PROJECT, check=True)
    return tmp_path / f"{NAME}.tar.gz"


def test_the_source_package_has_all_that_a_build_needs(sdist: Path, tmp_path: Path) -> None:
    with tarfile.open(sdist) as archive:
        files = {one.name.removeprefix(f"{NAME}/") for one in archive.getmembers()}
        archive.extractall(tmp_path, filter="data")
    assert {"LICENSE-MIT", "LICENSE-APACHE", "Cargo.lock", "quorate_client/py.typed", "quorate_client/_native.pyi"} <= files
    assert not [file for file in files if file.endswith(".so")]
    # This fails if a crate of the workspace is missing.
    subprocess.run(["cargo", "tree", "--offline", "--workspace"], cwd=tmp_path / NAME, check=True, stdout=subprocess.DEVNULL)


@pytest.mark.long
def test_a_wheel_from_the_source_package_runs_the_first_program_without_rust(sdist: Path, tmp_path: Path) -> None:
    subprocess.run([sys.executable, "-m", "pip", "wheel", "--quiet", "--wheel-dir", tmp_path, sdist], check=True)
    [wheel] = tmp_path.glob("*.whl")
    assert wheel.name.startswith(f"{NAME}-cp311-abi3-")
    with zipfile.ZipFile(wheel) as archive:
        assert b"Permission is hereby granted" in archive.read(f"{NAME}.dist-info/licenses/LICENSE-MIT")
        assert {"quorate_client/py.typed", "quorate_client/_native.pyi"} < set(archive.namelist())
    venv.create(tmp_path / "fresh", with_pip=True)
    bare = {"PATH": str(tmp_path / "fresh/bin"), "HOME": str(tmp_path)}
    subprocess.run(["pip", "install", "--quiet", "--no-index", wheel], env=bare, check=True)
    [program] = re.findall(r"(?s)```python\n(.*?)```", (PROJECT / "README.md").read_text(encoding="utf-8"))
    dev = [os.environ.get("QUORATE", ROOT / "target/debug/quorate"), "-q", "dev", "--port", "0", "--", "python", "-c", program]
    done = subprocess.run(dev, cwd=tmp_path, env=bare, check=True, capture_output=True, text=True)
    assert re.fullmatch(r"committed in block \d+\nb'world'\n", done.stdout)


def test_the_licences_are_copies() -> None:
    """On Windows, git may check out a symbolic link as a file that holds only the path."""
    for name in ("LICENSE-MIT", "LICENSE-APACHE"):
        assert not (PROJECT / name).is_symlink()
        assert (PROJECT / name).read_bytes() == (ROOT / name).read_bytes()


def test_the_readme_has_no_link_that_only_works_in_the_repository() -> None:
    text = (PROJECT / "README.md").read_text(encoding="utf-8")
    assert [link for link in re.findall(r"\]\(([^)]*)\)", text) if not link.startswith(("https://", "#"))] == []

"""The packages that users install. These tests need no ledger, but they need the registry of Python packages."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tarfile
import zipfile
from pathlib import Path

import quorate_client

PROJECT = Path(__file__).parents[1]
_BUILD = "import sys; from setuptools import build_meta as b; to = sys.argv[1]; b.build_sdist(to); b.build_wheel(to)"


def test_packages_have_what_users_need(tmp_path: Path) -> None:
    tools, built, site = tmp_path / "tools", tmp_path / "built", tmp_path / "site"
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--target"]
    subprocess.run([*pip, tools, "setuptools>=77"], check=True)
    # A build leaves files behind, so this test builds a copy of the project.
    copy = shutil.copytree(
        PROJECT, tmp_path / "project", ignore=shutil.ignore_patterns("build", "*.egg-info", ".*", "__pycache__")
    )
    built.mkdir()
    environment = {**os.environ, "PYTHONPATH": str(tools)}
    subprocess.run([sys.executable, "-c", _BUILD, built], cwd=copy, env=environment, check=True, capture_output=True)
    name = f"quorate_client-{quorate_client.__version__}"
    with tarfile.open(built / f"{name}.tar.gz") as sdist:
        files = {one.name.removeprefix(f"{name}/"): one for one in sdist.getmembers()}
        for file in ("LICENSE-MIT", "LICENSE-APACHE", "tests/conftest.py", "tests/test_client.py", "quorate_client/py.typed"):
            assert files[file].isfile(), file
    wheel = built / f"{name}-py3-none-any.whl"
    with zipfile.ZipFile(wheel) as archive:
        licence = archive.read(f"{name}.dist-info/licenses/LICENSE-MIT")
        assert {"quorate_client/py.typed", "quorate_client/ledger.binpb"} < set(archive.namelist())
    assert b"Permission is hereby granted" in licence
    subprocess.run([*pip, site, wheel], check=True)
    program = f"import quorate_client as q; assert q.__file__.startswith({str(site)!r}); print(q.__version__)"
    environment["PYTHONPATH"] = str(site)
    done = subprocess.run(
        [sys.executable, "-c", program], cwd=tmp_path, env=environment, check=True, capture_output=True, text=True
    )
    assert done.stdout.strip() == quorate_client.__version__


def test_the_licences_are_copies() -> None:
    """On Windows, git may check out a symbolic link as a file that holds only the path."""
    for name in ("LICENSE-MIT", "LICENSE-APACHE"):
        assert not (PROJECT / name).is_symlink()
        assert (PROJECT / name).read_bytes() == (PROJECT.parents[2] / name).read_bytes()


def test_the_readme_has_no_link_that_only_works_in_the_repository() -> None:
    text = (PROJECT / "README.md").read_text(encoding="utf-8")
    assert [link for link in re.findall(r"\]\(([^)]*)\)", text) if not link.startswith(("https://", "#"))] == []

"""Windows and macOS, as far as Linux can imitate them. The scenarios are in `other_system.py`."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
from conftest import Net


@pytest.mark.parametrize(
    ("platform", "scenario"),
    [
        ("win32", "clients_share_a_session"),
        ("darwin", "clients_share_a_session"),
        ("win32", "a_lease_follows_the_wall_clock"),
        ("darwin", "a_lease_follows_the_wall_clock"),
        ("win32", "a_file_in_use_loses_no_outcome"),
        ("win32", "an_agent_is_refused_with_advice"),
        ("win32", "ctrl_c_ends_a_wait"),
    ],
)
def test_on_another_system(net: Net, platform: str, scenario: str) -> None:
    program = Path(__file__).with_name("other_system.py")
    done = subprocess.run(
        [sys.executable, program, platform, scenario, net.directory], capture_output=True, text=True, timeout=60
    )
    assert done.returncode == 0, done.stderr

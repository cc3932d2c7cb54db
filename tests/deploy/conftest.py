import os
from contextlib import ExitStack

import pytest

from support import docker
from support.consortium import Consortium
from support.network import Network
from support.organisations import Internet


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    """Keeps the tools away from the user's own settings and clusters."""
    for name in set(os.environ) - {"PATH", "QUORATE", "PYTEST_CURRENT_TEST"}:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "kubeconfig"))
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def network(tmp_path, monkeypatch):
    directory = tmp_path / "containers"
    directory.mkdir()
    print(f"the logs are in {directory}")
    (directory / "quorate").symlink_to(os.environ["QUORATE"])
    monkeypatch.setenv("PATH", str(directory), prepend=":")
    with ExitStack() as cleanup:
        yield Network(directory, cleanup)


@pytest.fixture
def consortium(network):
    consortium = Consortium(Internet(network))
    consortium.found()
    return consortium


@pytest.fixture(scope="session")
def engine(tmp_path_factory):
    with ExitStack() as cleanup:
        yield docker.of_this_host() or docker.in_a_machine(Network(tmp_path_factory.mktemp("docker"), cleanup))


@pytest.fixture
def checkout(engine):
    with engine.checkout() as terminal:
        yield terminal

from contextlib import closing

import pytest

from driver import COMMANDS, SDKS, Driver
from ledger import running


@pytest.fixture(scope="session")
def drivers(tmp_path_factory):
    """Starts each driver when a test first needs it."""
    started = {}
    yield lambda name: started.get(name) or started.setdefault(name, Driver(name, tmp_path_factory.mktemp(name)))
    for driver in started.values():
        driver.close()


@pytest.fixture(params=COMMANDS)
def call(request, drivers):
    return drivers(request.param)


@pytest.fixture(params=SDKS)
def sdk(request, drivers):
    return drivers(request.param)


@pytest.fixture(scope="module")
def ledger(tmp_path_factory):
    with running(tmp_path_factory.mktemp("ledger")) as ledger:
        yield ledger


@pytest.fixture(scope="module")
def other(ledger):
    """Another client with the same key, which talks to the nodes directly."""
    with closing(ledger.client()) as client:
        yield client


@pytest.fixture
def name(tmp_path):
    """A key, topic or lock that no other test uses."""
    return tmp_path.name + "/"

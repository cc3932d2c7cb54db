"""Runs the block "Containers" of docs/operate/deploy.md under Docker."""

from concurrent.futures import ThreadPoolExecutor
from copy import copy

import pytest

from support.pages import steps
from support.tools import Failed, block, until

pytestmark = pytest.mark.containers

# No quorum forms without the container. Its published UDP port is the only way between the two.
SETUP = """
quorate key new --out client.pem > client.pub
quorate key new --role operator --out operator.pem > operator.pub
for name in alice bob; do quorate key new --role replica --out $name; done
quorate genesis new --name two --allow-crash-only --plain --client app=client.pub --operator admin=operator.pub \\
  --member alice/member.toml@127.0.0.1:7238 --member bob/member.toml@127.0.0.1:7239
cp genesis.toml alice
printf '[node]\\ngenesis = "genesis.toml"\\n[api]\\nlisten = "0.0.0.0:7238"\\nplain = true\\n' > alice/quorate.toml
printf '[api]\\nlisten = "127.0.0.1:7239"\\n[peer]\\nlisten = "127.0.0.1:7239"\\n' > bob/quorate.toml
quorate node init --dir bob
"""
PUT = """
quorate node run --dir bob 2> bob.log &
quorate --genesis genesis.toml --key client.pem --endpoints 127.0.0.1:7238 kv put hello world || code=$?
kill $! && wait $! && exit ${code:-0}
"""


def test_the_image_runs_a_member(checkout):
    checkout(SETUP)
    build, init, run = (command for command, _ in steps(block("docker build", "deploy")))
    checkout(build + init)
    with pytest.raises(Failed, match="executable file not found"):
        checkout("docker run --rm --entrypoint sh quorate")

    with ThreadPoolExecutor() as pool:
        node = pool.submit(copy(checkout), run)
        try:
            until("the member commits", lambda: node.done() or checkout(PUT))
            assert not node.done(), node.result()
        finally:
            containers = 'docker ps --all --quiet --filter ancestor=quorate --filter volume="$PWD/alice"'
            checkout(f"{containers} | xargs docker stop | xargs docker rm")
        node.result()

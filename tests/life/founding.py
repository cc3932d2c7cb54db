"""Sets up the first ledger of a life, as docs/operate/production.md says."""

import re
from pathlib import Path

import wasmtime

from .clients import Clients
from .machines import Ledger, Site
from .steps import Operator

COUNTER = Path(__file__).parents[2] / "crates/simulator/src/counter.wat"
# With these, epochs end and nodes prune within one step.
PARAMETERS = {"checkpoint-every": "8", "window": "32", "tick": '"100ms"'}


def found(site: Site, clients: Clients, guests: int) -> Operator:
    program, shape = site.program, site.shape

    def new_keys(role: str, names: list[str]) -> dict[str, str]:
        command = ["key", "new", "--role", role, "--out"]
        return {name: program.run(*command, f"{name}.pem").accepted()["public"] for name in names}

    operators = new_keys("operator", [f"operator{number}" for number in range(shape.approvals)])
    visitors = new_keys("client", [f"guest{number}" for number in range(guests)])
    (program.folder / "ledger0").mkdir()
    ledger = Ledger("ledger0", [site.new_node("ledger0") for _ in range(shape.members)])
    site.ledgers.append(ledger)
    # Until 0.6: the previous release lacks `--plain` and `--registry`, and must be able to lead a life too.
    program.run(
        *["genesis", "new", "--name", "life", "--out", ledger.genesis, "--allow-crash-only", "--private"],
        *["--standby"] * shape.standby,
        *(f"--member={node.dir}/member.toml@{node.address}" for node in ledger.members),
        *(f"--client={name}={key}" for name, key in (new_keys("client", ["client"]) | visitors).items()),
        *(f"--operator={name}={key}" for name, key in operators.items()),
    ).accepted()
    genesis = program.folder / ledger.genesis
    text = genesis.read_text(encoding="utf-8").replace("https://", "http://")
    if not shape.private:
        text = text.replace('"private"', '"closed"')
    for name, value in PARAMETERS.items():
        text = re.sub(rf"(?m)^{name} = .*", f"{name} = {value}", text)
    if shape.raised:
        text = re.sub(r"(?m)^(rules|changes) = .*\n", "", text).replace("format = 3", f"format = {1 + shape.standby}")
    genesis.write_text(text, encoding="utf-8")
    for node in ledger.members:
        site.configure(node)
        program.run("node", "init", "--dir", node.dir).accepted()
    for node in ledger.members:
        site.start(node)

    operator = Operator(site, clients, visitors)
    operator.adviser.follow()
    clients.pad(5)
    (program.folder / "counter.wasm").write_bytes(wasmtime.wat2wasm(COUNTER.read_text(encoding="utf-8")))
    seconds = int(program.patience)
    raising = "rules raise" if shape.approvals == 1 else "rules propose"
    for command in (*[raising] * shape.raised, "app add coord", "contract deploy counter --wasm counter.wasm"):
        done = site.ask(*command.split(), key="operator0", seconds=seconds).accepted()
        if shape.approvals == 2:
            site.ask("proposal", "approve", done["proposal"], key="operator1", seconds=seconds).accepted()
    return operator

"""Desks and servers that find each other through a name server, and the guide that their people follow."""

import re
from dataclasses import dataclass, field

from .machine import Machine
from .network import Network
from .pages import assert_shows
from .terminal import Terminal
from .tools import blocks


class Internet:
    """Has a name server for example.com."""

    def __init__(self, network: Network) -> None:
        self.network, self.dns = network, Machine(network, "dns")
        dnsmasq = "dnsmasq --no-resolv --no-hosts --local=/#/ --addn-hosts=/etc/names"
        self.dns.run(f"touch /etc/names && systemd-run --unit dns --service-type forking {dnsmasq}")

    def machine(self, name: str, *shared: str) -> Machine:
        machine = Machine(self.network, name, *shared, name_server=self.dns.address)
        self.dns.run(f"echo {machine.address} {name}.example.com >> /etc/names && systemctl kill -s HUP dns")
        return machine

    def server(self, name: str, *shared: str) -> Machine:
        server = self.machine(name, *shared)
        server.run("cp /src/deploy/systemd/*.service /etc/systemd/system")
        return server

    def desk(self, user: str, *servers: Machine) -> Terminal:
        """The terminal of a user without privileges, whom only these servers let in, as root."""
        machine = self.machine(f"{user}-desk")
        machine.run(f"useradd --create-home {user}")
        desk = machine.terminal(user)
        key = desk("ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519 && cat ~/.ssh/id_ed25519.pub")
        for server in servers:
            server.run("mkdir -p .ssh && cat > .ssh/authorized_keys", stdin=key)
            desk(f"ssh -o StrictHostKeyChecking=accept-new root@{server.name}.example.com true")
        return desk


class Organisation:
    def __init__(self, name: str, machine: Machine, desk: Terminal) -> None:
        self.name, self.machine, self.desk, self.server = name, machine, desk, machine.terminal()


def mail(sender: Terminal, file: str, *receivers: Terminal) -> None:
    text = sender(f"cat {file}")
    for receiver in receivers:
        if receiver is not sender:
            receiver(f"cat > {file}", typed=text)


@dataclass
class Step:
    """A block of the guide, and the output that the guide shows below it."""

    code: str
    shown: str = ""
    # What each organisation saw last.
    outputs: dict[str, str] = field(default_factory=dict)

    def run(self, *people: Organisation, proposal: str = "ID") -> str:
        """Runs it where its comment says. Returns the output of the first organisation."""
        comment = self.code.splitlines()[0]
        for one in people:
            places = {"desk": [one.desk], "server": [one.server], "both places": [one.desk, one.server]}
            [terminals] = [places[place] for place in places if place in comment]
            code = re.sub(r"\bID\b", proposal, self.code)
            if "export ORG=" in code:
                code = code.replace("alice", one.name)
            self.outputs[one.name] = "".join(terminal(code) for terminal in terminals)
        return self.outputs[people[0].name]

    def check(self, *people: Organisation, proposal: str = "ID") -> str:
        """Also demands that the comment names these organisations, and that each sees what the guide shows."""
        if named := re.match(r"# ([a-z]+),", self.code):
            assert [one.name for one in people] == [named[1]], self.code
        output = self.run(*people, proposal=proposal)
        for one in people:
            assert_shows(self.shown, self.outputs[one.name])
        return output


class Guide:
    """Hands out the blocks of production.md in their order, so that a test can leave none out."""

    def __init__(self) -> None:
        self.steps: list[Step] = []
        for language, code in blocks("production"):
            if language == "sh":
                self.steps.append(Step(code))
            else:
                assert language == "text", f"no test reads this block:\n{code}"
                self.steps[-1].shown = code
        self.alone = [step for step in self.steps if step.code.startswith("# acme")]
        self.rest = [step for step in self.steps if step not in self.alone]

    def next(self, text: str) -> Step:
        step = self.rest.pop(0)
        assert text in step.code, f"the test expects a block with '{text}' in place of\n{step.code}"
        return step

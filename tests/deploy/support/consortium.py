"""The four organisations of docs/operate/production.md, with the steps that the guide refers back to."""

import re

from .organisations import Guide, Internet, Organisation, mail
from .tools import MEMBERS, until


class Consortium:
    def __init__(self, internet: Internet) -> None:
        self.internet, self.guide = internet, Guide()
        take = self.guide.next
        self.variables, self.keys = take("export ORG"), take("setup keys")
        self.genesis, self.check = take("genesis new"), take("genesis check")
        self.user, self.copy, self.start = take("useradd"), take("scp"), take("node init")
        self.status, self.write = take("quorate status"), take("kv put")
        self.show, self.approve, self.wait = take("proposal show"), take("proposal approve"), take("--wait")
        self.members: list[Organisation] = []

    def found(self) -> None:
        """Steps 1 to 4."""
        self.members = alice, *_ = [self.prepare(name) for name in MEMBERS]
        self.exchange_cards(*self.members)
        self.genesis.check(alice)
        mail(alice.desk, "genesis.toml", *(one.desk for one in self.members))
        self.check.check(*self.members)
        compared = {tuple(re.findall(r"(?m)^(?:id|checksum) .*", said)) for said in self.check.outputs.values()}
        assert [len(lines) for lines in compared] == [2], "all have the same id and the same checksum"

        for step in (self.user, self.copy, self.start):
            step.check(*self.members)
        self.await_links(*self.members)
        assert "committed" in self.write.check(alice)

    def prepare(self, name: str) -> Organisation:
        server = self.internet.server(name)
        organisation = Organisation(name, server, self.internet.desk(name, server))
        self.variables.check(organisation)
        self.keys.check(organisation)
        return organisation

    def await_links(self, *people: Organisation) -> None:
        settled = re.compile(r"\s1\s+0\s+3/3")
        until("all four have block 1 and all links", lambda: len(settled.findall(self.status.run(*people))) == 4)
        self.status.check(*people)

    def exchange_cards(self, *people: Organisation) -> None:
        for one in people:
            mail(one.desk, f"cards/{one.name}.toml", *(other.desk for other in people))

    def decide(self, proposed: str, proposer: Organisation, *others: Organisation) -> None:
        proposal = re.search(r"quorate proposal approve (\w+)", proposed)[1]
        for one in others:
            self.show.run(one, proposal=proposal)
            self.approve.check(one, proposal=proposal)
        self.wait.check(proposer, proposal=proposal)

"""Runs every block of docs/operate/production.md under systemd, with a machine for each desk and each server."""

import json
import re

import pytest

from support.consortium import Consortium
from support.organisations import Internet, Organisation, mail
from support.pages import assert_shows
from support.tools import MEMBERS, Failed, until

pytestmark = pytest.mark.containers


def process(one):
    return one.server("systemctl show quorate@$ORG --property=MainPID,NRestarts,ActiveState")


def all_vote(one, number):
    until(f"{number} members vote", lambda: f"{number} of {number} replicas vote" in one.desk("quorate status"))


def test_the_life_of_a_consortium(consortium):
    before = list(map(process, consortium.members))
    begins_safe(consortium)
    eve = join(consortium)
    renew_a_certificate(consortium)
    replace_keys(consortium)
    assert list(map(process, consortium.members)) == before, "no node has needed a restart"
    replace_a_disk(consortium)
    leave(consortium, eve)
    assert not consortium.guide.rest


def begins_safe(consortium):
    bob = consortium.members[1]
    assert json.loads(bob.desk("quorate -q -o json proposal list | cat"))["proposals"] == []
    warnings = re.findall("warning: .*", bob.desk("quorate status"))
    assert all("unlimited budget" in warning for warning in warnings), "only budgets are left to the operators"
    with pytest.raises(Failed, match="Q0304"):
        bob.desk("env -u QUORATE_KEY quorate kv list")
    with pytest.raises(Failed, match="Q0417"):
        bob.desk("quorate kv delete alice/hello")


def join(consortium):
    take, members = consortium.guide.next, consortium.members
    alice, bob, carol, _ = members
    eve = consortium.prepare("eve")
    consortium.exchange_cards(*members, eve)
    mail(alice.desk, "genesis.toml", eve.desk)
    trust = take("setup trust")
    trust.check(*members, eve)
    assert len({re.search("checksum.*", said)[0] for said in trust.outputs.values()}) == 1
    take("scp trust.pem").check(*members)

    consortium.user.check(eve)
    consortium.copy.check(eve)
    take("--join").check(eve)
    mail(eve.server, "eve-request.toml", alice.desk)
    consortium.decide(take("member add").check(alice), alice, bob, carol)
    assert_shows(consortium.show.shown, consortium.show.outputs["carol"])
    for command in ["role allow", "client add", "operator add", "role give"]:
        consortium.decide(take(command).check(alice), alice, bob, carol)
    until("eve sees all vote", lambda: consortium.status.run(eve))
    take("quorate status").check(*members, eve)
    assert "committed" in eve.desk("quorate kv put eve/joined yes")
    return eve


def renew_a_certificate(consortium):
    alice, bob, *_ = consortium.members

    def is_served():
        served = alice.desk(
            "curl -sSf -o /dev/null -w '%{certs}' --cacert trust.pem https://bob.example.com:7238/livez"
        )
        return bob.desk("sed '/END/q' bob/tls.pem") in served

    assert is_served()
    old = bob.desk("cat bob/tls.pem")
    consortium.guide.next("tls add").check(bob)
    assert bob.desk("cat bob/tls.pem") != old
    until("bob serves the new certificate", is_served)
    all_vote(alice, 5)


def replace_keys(consortium):
    take = consortium.guide.next
    alice, bob, carol, _ = consortium.members
    request = take("--rotate").check(bob)
    new = re.search(r"qpk1\w+", request)[0]
    bob.server("ls $NODE/vote.next.pem $NODE/transport.next.pem")
    proposed = take("member rotate").check(bob)
    assert new in proposed
    consortium.decide(proposed, bob, alice, carol)
    until("bob uses the new keys", lambda: new in bob.server("cat $NODE/member.toml"))
    all_vote(alice, 5)


def replace_a_disk(consortium):
    take = consortium.guide.next
    alice, _, carol, _ = consortium.members
    take("backup create").check(carol)
    alice.desk("quorate kv put alice/after backup")
    # A new file system belongs to root.
    carol.server("""
        systemctl stop quorate@$ORG && find $NODE/data -mindepth 1 -delete
        mkdir /new-disk && mkdir -m 700 /new-disk/lost+found && mount --bind /new-disk $NODE/data""")
    take("scp client.pem").check(carol)
    take("backup restore").check(carol)
    all_vote(alice, 5)
    assert carol.desk("quorate -q --endpoints https://$HOST:7238 kv get alice/after").strip() == "backup"


def leave(consortium, eve):
    take = consortium.guide.next
    alice, bob, carol, dave = consortium.members
    for command in ["member remove", "client remove", "operator remove"]:
        consortium.decide(take(command).check(alice), alice, bob, eve)
    until("dave's node has ended for good", lambda: "ActiveState=failed" in process(dave))
    assert "Q0302" in dave.server("journalctl -u quorate@$ORG -p warning")
    with pytest.raises(Failed, match="Q0402"):
        dave.desk("quorate kv get alice/hello")

    take("rm cards/dave.toml").check(alice, bob, carol, eve)
    # Only a start shows that a node can read all files that root has written.
    for one in (alice, bob, carol, eve):
        one.server("systemctl restart quorate@$ORG")
        all_vote(one, 4)
        assert one.desk("quorate -q kv get alice/hello").strip() == "world"
    # Now no block commits without the new member, the new keys and the new disk.
    alice.server("systemctl stop quorate@$ORG")
    assert "committed" in eve.desk("quorate --timeout 2m kv put eve/dave left")


def test_one_organisation(network):
    internet = Internet(network)
    ledger = Consortium(internet)
    servers = [internet.server(name) for name in MEMBERS]
    acme = Organisation("acme", servers[0], internet.desk("acme", *servers))
    [keys] = ledger.guide.alone
    keys.check(acme)
    for server in servers:
        member = Organisation(server.name, server, acme.desk)
        for step in (ledger.variables, ledger.user, ledger.copy, ledger.start):
            step.check(member)
    acme.desk(f"rm -r {' '.join(MEMBERS)}")
    ledger.await_links(acme)
    assert "warning: the ledger follows version" not in ledger.status.run(acme)
    assert "committed" in ledger.write.run(acme)

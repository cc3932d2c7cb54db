"""Checks what Helm makes of good and bad values."""

import re
import tomllib
from pathlib import Path

import pytest
import yaml

from support.tools import CHART, ROOT, Failed, block, run

FOUR = block("members: {alice")
PROXY = block("proxy:\n")


def render(changes):
    Path("four.yaml").write_text(FOUR)
    text = run("helm", "template", "trade", CHART, "-f", "four.yaml", "-f", "-", stdin=changes)
    return {f"{one['kind']}/{one['metadata']['name']}": one.get("spec") for one in yaml.safe_load_all(text) if one}


@pytest.mark.parametrize("values", [FOUR, FOUR + PROXY, block("loadBalancer")], ids=["four", "proxy", "one"])
def test_helm_accepts_the_values_of_the_manual(values):
    run("helm", "lint", "--strict", CHART, "-f", "-", stdin=values)


def test_the_chart_has_the_version_of_the_program():
    version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == version


def test_a_task_stops_only_its_member():
    objects = render("tasks: {bob: node init --join}")
    assert [spec["replicas"] for name, spec in objects.items() if name.startswith("StatefulSet")] == [1, 0, 1, 1]
    [job] = [spec for name, spec in objects.items() if name.startswith("Job")]
    assert job["template"]["spec"]["containers"][0]["args"] == ["node", "init", "--join"]


def test_only_the_named_clients_may_reach_the_proxy():
    nodes, proxies = render(PROXY)["NetworkPolicy/trade"]["ingress"]
    assert nodes == {"ports": [{"port": 7238, "protocol": "TCP"}, {"port": 7238, "protocol": "UDP"}]}
    assert proxies["from"] == yaml.safe_load(PROXY)["proxy"]["allowFrom"]
    assert {port["port"] for port in proxies["ports"]} == {2379, 8500}


def test_a_list_of_clients_does_not_part_the_members():
    objects = render("allowFrom: [{ipBlock: {cidr: 192.0.2.0/24}}]")
    own, listed = objects["NetworkPolicy/trade"]["ingress"][0]["from"]
    labels = objects["StatefulSet/trade-bob"]["template"]["metadata"]["labels"]
    assert own["podSelector"]["matchLabels"].items() <= labels.items()
    assert own["podSelector"]["matchLabels"]["app.kubernetes.io/instance"] == "trade"
    assert listed == {"ipBlock": {"cidr": "192.0.2.0/24"}}


def test_a_map_may_lose_its_last_entry():
    assert render("env:\ntasks:\npodAnnotations:\n") == render("")


def test_an_image_may_have_a_port_and_a_digest():
    bob = render("image: {repository: 'registry:5000/quorate', tag: '1@sha256:ab'}")["StatefulSet/trade-bob"]
    assert bob["template"]["spec"]["containers"][0]["image"] == "registry:5000/quorate:1@sha256:ab"


def test_a_load_balancer_carries_both_protocols_before_the_node_is_ready():
    service = render("members: {bob: {loadBalancer: {}}}")["Service/trade-bob-external"]
    assert service["publishNotReadyAddresses"]
    assert {port["protocol"] for port in service["ports"]} == {"TCP", "UDP"}


def test_a_release_needs_members():
    with pytest.raises(Failed, match="members is empty"):
        run("helm", "template", "trade", CHART, "--set=image.repository=quorate")


@pytest.mark.parametrize(
    ("changes", "error"),
    [
        ("image: {repository: ''}", "image.repository is missing"),
        ("image: {repository: 'quorate:1'}", "move it to image.tag"),
        ("startMinutes:", "missing property 'startMinutes'"),
        ("spreadBy:", "missing property 'spreadBy'"),
        ("clientSecret: trade-bob", "clientSecret is the Secret of bob"),
        (PROXY.replace("matchLabels", "labels"), "'labels' not allowed"),
        (PROXY.replace("{app: shop}", ""), "/podSelector/matchLabels"),
        ("replicas: 4", "'replicas' not allowed"),
        ("members: {Eve: {}}", "must be a host name"),
        ("members: {" + "e" * 47 + ": {}}", "at most 52"),
        ("members: {proxy: {}}", "needs this name"),
        ("members: {bob: {secret: trade-alice}}", "alice and bob have the same Secret"),
        ("tasks: {eve: node init}", "no such member"),
        ("maxUnavailable: 2", "at most 1"),
        ("storage: {size: 20GB}", "/storage/size"),
        ("env: {QUORATE_STORAGE__RETAIN_BLOCKS: 1000000}", "want string"),
        ("env: {QUORATE_API__TLS_CLIENTS: ca.pem}", "no client certificate"),
        ("proxy: {ports: {etcd: 2379}}", "proxy.allowFrom is empty"),
        (PROXY + "clientSecret: ''", "clientSecret is missing"),
        (PROXY.replace("8500", "7238"), "proxy.ports must differ"),
    ],
)
def test_a_bad_value_is_explained(changes, error):
    with pytest.raises(Failed, match=re.escape(error)):
        render(changes)

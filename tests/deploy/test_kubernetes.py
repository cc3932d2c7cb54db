"""Runs the commands of docs/operate/kubernetes.md."""

import json
import re
from pathlib import Path
from urllib.error import HTTPError

import pytest

from support import images, node
from support.control_plane import DEFAULT, ControlPlane
from support.network import GATEWAY
from support.pages import steps
from support.tools import CHART, MEMBERS, ROOT, TIME_LIMIT, Failed, block, http, run, until

pytestmark = pytest.mark.containers

# The cluster has one machine, with two cores.
SMALL = 'spreadBy: ""\nresources: {requests: {cpu: 250m}}\n'
CERTIFICATE = "--cert shop/tls.pem --key shop/tls-key.pem"
OTHER_VALUES = """
image: {tag: "1", pullSecrets: [registry]}
tls: false
ledgerConfigMap: trade
allowFrom: [{ipBlock: {cidr: 10.47.0.0/24}}]
env: {QUORATE_LOG__FORMAT: pretty}
storage: {size: 1Ti, className: fast}
tolerations: [{key: ledger, operator: Exists}]
podAnnotations: {team: ledger}
members:
  alice: {secret: trade-alice, nodeSelector: {disk: fast}, loadBalancer: {annotations: {team: ledger}}}
"""


@pytest.fixture(scope="module")
def disk(engine, tmp_path_factory):
    disk = images.disk(engine, tmp_path_factory.mktemp("images"))
    yield disk
    disk.unlink()


@pytest.fixture
def cluster(disk, network, monkeypatch):
    monkeypatch.setenv("CHART", str(CHART))
    cluster = ControlPlane(network)
    node.boot(cluster, disk)
    yield cluster
    print(run("kubectl", "get", "pods,events", "--output=wide"))


def shell(commands):
    # A block may wait for each member in turn.
    output = run("sh", "-ec", commands, stdin="yes\n", limit=len(MEMBERS) * TIME_LIMIT)
    print(commands, output, sep="\n")
    return output


def four_members():
    return block("members: {alice") + SMALL


def in_pod(pod, command):
    return shell(f"kubectl exec {pod} -- {command}")


def pods(cluster):
    return {pod["metadata"]["name"]: pod["status"] for pod in cluster.ask(f"{DEFAULT}/pods")["items"]}


def address(cluster, pod):
    return cluster.ask(f"{DEFAULT}/pods/{pod}")["status"]["podIP"]


def last_words(cluster):
    """What the kubelet reports of the containers that have ended."""
    containers = [one for status in pods(cluster).values() for one in status.get("containerStatuses", [])]
    ends = [one[key].get("terminated", {}) for one in containers for key in ("state", "lastState")]
    return "".join(end.get("message", "") for end in ends)


def wait_until_started(pod):
    """The container `node` has passed its startup probe."""
    shell(f"kubectl wait pod/{pod} --for create --timeout 5m")
    shell(f"kubectl wait pod/{pod} --for 'jsonpath={{.status.containerStatuses[0].started}}=true' --timeout 5m")


def probe(cluster, pod, kind, name="node"):
    """Asks what the kubelet asks, which would act only after many failures."""
    [container] = [one for one in cluster.ask(f"{DEFAULT}/pods/{pod}")["spec"]["containers"] if one["name"] == name]
    get = container[kind]["httpGet"]
    [port] = [port["containerPort"] for port in container["ports"] if port["name"] == get["port"]]
    return http(f"{get['scheme'].lower()}://{address(cluster, pod)}:{port}{get['path']}")


def wait_until_bob_follows(cluster):
    wait_until_started("trade-bob-0")
    status = f"https://{address(cluster, 'trade-bob-0')}:7238/v1/status"
    until("bob follows", lambda: '"state":"learner"' in http(status))


def may_evict(cluster, pod):
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
    try:
        cluster.ask(f"{DEFAULT}/pods/{pod}/eviction?dryRun=All", "POST", eviction)
    except HTTPError as error:
        assert error.code == 429
        return False
    return True


def test_four_members(cluster):
    shell(block("quorate genesis new"))
    shell(block("kubectl create configmap"))
    Path("trade.yaml").write_text(four_members())
    shell(block("helm install"))
    for number, (command, _) in enumerate(steps(block("kubectl port-forward"))):
        cluster.network.start(f"forward-{number}", *command.removesuffix("&\n").split())
    until("the ledger commits", lambda: shell(block("export QUORATE_GENESIS")))
    shell(block("export QUORATE_GENESIS") + "quorate --timeout 2m app add coord --key operator.pem")
    add_the_proxy(cluster)
    lose_a_volume(cluster)
    shell("helm uninstall trade")
    until("the pods have ended", lambda: not pods(cluster))
    claims = cluster.ask(f"{DEFAULT}/persistentvolumeclaims")["items"]
    assert ["deletionTimestamp" in claim["metadata"] for claim in claims] == [False] * 4


def add_the_proxy(cluster):
    shell(block("trade-proxy-users --from-file") + "quorate tls add --host shop --ca proxy-tls --out shop")
    Path("trade.yaml").write_text(four_members() + block("proxy:\n"))
    shell("helm upgrade trade $CHART -f trade.yaml")
    shell("kubectl wait statefulset --all --for jsonpath=.status.observedGeneration=3 --timeout 5m")
    found = cluster.ask(f"{DEFAULT}/pods?labelSelector=app.kubernetes.io/component=replica")["items"]
    old = [pod for pod in found if len(pod["spec"]["containers"]) == 1 and "deletionTimestamp" not in pod["metadata"]]
    assert len(old) == 4, "an upgrade restarts no pod"
    shell(block("kubectl delete pod"))
    until("all links are open", lambda: in_pod("trade-dave-0", "quorate why"))

    first, *_, last = until(
        "the Service has four proxies", lambda: len(found := cluster.endpoints()["trade-proxy"]) == 4 and found
    )

    def ask(pod, path, body, method="POST"):
        options = f"-X {method} --connect-to ::{pod}: --cacert proxy-tls/ca.pem {CERTIFICATE}".split()
        return run("curl", "-sSf", *options, f"https://trade-proxy.default.svc:{path}", "--data-binary", body)

    until("a proxy writes", lambda: ask(first, "2379/v3/kv/put", '{"key": "YQ==", "value": "Yg=="}'))
    answer = until("another reads", lambda: ask(last, "2379/v3/kv/range", '{"key": "YQ=="}'))
    assert json.loads(answer)["kvs"][0]["value"] == "Yg=="
    until("it serves Consul", lambda: json.loads(ask(first, "8500/v1/kv/a", "b", "PUT")))
    assert any(node.files(f"trade-{name}", "proxy/state/quorate") for name in MEMBERS), "a proxy keeps its sessions"


def lose_a_volume(cluster):
    until("the budget lets a member go", lambda: may_evict(cluster, "trade-alice-0"))
    shell("kubectl scale statefulset/trade-bob --replicas 0")
    until("bob has stopped", lambda: "trade-bob-0" not in pods(cluster))
    until("the budget keeps the others", lambda: not may_evict(cluster, "trade-alice-0"))

    shell(block("tasks.bob=node recover"))
    wait_until_bob_follows(cluster)
    probe(cluster, "trade-bob-0", "livenessProbe")
    with pytest.raises(HTTPError, match="503"):
        probe(cluster, "trade-bob-0", "readinessProbe")
    assert not pods(cluster)["trade-bob-0"]["containerStatuses"][0]["ready"]
    shell(block("kubectl exec trade-bob-0"))
    until("all vote", lambda: in_pod("trade-bob-0", "quorate status"))
    assert "world" in in_pod("trade-bob-0", "quorate --timeout 2m kv get hello")


def test_the_proxy_serves_http_without_coord(cluster):
    password = shell(block("trade-proxy-users --from-file") + "quorate tls add --host shop --ca proxy-tls --out shop")
    [password] = re.findall(r"^[0-9a-f]{32}$", password, re.MULTILINE)
    proxy = block("proxy:\n").replace("etcd: 2379, consul: 8500", "http: 7300") + "  usersSecret: trade-proxy-users\n"
    install(values=proxy.replace("  clientsSecret: trade-proxy-clients\n", ""))
    url = "https://trade-proxy.default.svc:7300/verified/v1"
    assert url in shell("helm get notes trade")

    def ask(member, route, body, options=f"--user shop:{password}"):
        to = f"--connect-to ::{address(cluster, f'trade-{member}-0')}: --cacert proxy-tls/ca.pem"
        return run("curl", "-sSf", *f"{to} {options}".split(), f"{url}/{route}", "--json", body)

    until("the Service has four proxies", lambda: len(cluster.endpoints()["trade-proxy"]) == 4)
    signed = ask("alice", "sign", '{"operations": [{"op": "put", "key": "a", "value": "b"}]}')
    assert json.loads(until("another submits", lambda: ask("bob", "submit", signed)))["outcome"] == "committed"
    with pytest.raises(Failed, match="error: 401"):
        ask("bob", "submit", signed, "")

    Path("trade.yaml").write_text(four_members() + proxy)
    assert url in shell("helm upgrade trade $CHART -f trade.yaml")
    shell("kubectl wait statefulset --all --for jsonpath=.status.observedGeneration=3 --timeout 5m")
    shell(block("kubectl delete pod").replace("alice bob carol dave", "dave"))
    probe(cluster, "trade-dave-0", "livenessProbe", "proxy")
    certified = f"--user shop:{password} {CERTIFICATE}"
    assert json.loads(until("it reads", lambda: ask("dave", "get", '{"key": "a"}', certified)))["value"] == "b"
    with pytest.raises(Failed):
        ask("dave", "get", '{"key": "a"}')


def release(name, options=""):
    Path("one.yaml").write_text(block("loadBalancer").replace("alice", name))
    Path("other.yaml").write_text(OTHER_VALUES.replace("alice", name) + SMALL)
    shell(f"helm upgrade --install {name} $CHART -f one.yaml -f other.yaml {options}")


def test_one_member_in_each_release(cluster):
    """Each release is an organisation, which the others reach by its load balancer's Service."""
    shell(block("quorate genesis new").replace("--name trade", "--name trade --plain"))
    shell(r"sed -i -E 's/trade-([a-z]+)\./\1-\1-external./' genesis.toml")
    shell(block("kubectl create configmap"))

    release("alice")
    until("alice refuses the empty volume", lambda: "Q0801" in last_words(cluster))

    for name in MEMBERS:
        release(name, f"--set 'tasks.{name}=node init'")
    shell("kubectl wait job --all --for condition=Complete --timeout 5m")
    for name in MEMBERS:
        release(name)
    shell("kubectl wait pdb --all --for jsonpath=.status.currentHealthy=1 --timeout 5m")
    assert "committed" in in_pod("alice-alice-0", "quorate --timeout 2m kv put hello world")
    assert not may_evict(cluster, "alice-alice-0")
    assert 'event="started"' in run("kubectl", "logs", "alice-alice-0"), "env is applied"
    join(cluster)


def join(cluster):
    shell("quorate key new --role replica --out eve; kubectl create secret generic trade-eve --from-file eve")
    release("eve", "--set 'tasks.eve=node init --join'")
    shell("kubectl wait job/eve-eve-1 --for condition=Complete --timeout 5m")
    release("eve")
    wait_until_started("eve-eve-0")
    probe(cluster, "eve-eve-0", "livenessProbe")
    request = in_pod("eve-eve-0", "quorate -q member request --peer eve-eve-external.default.svc:7238")
    Path("request.toml").write_text(request)

    # The operator uses the cluster's names.
    Path("resolv.conf").write_text(f"nameserver {GATEWAY}\nsearch cluster.local\noptions ndots:5\n")
    add = """mount --bind resolv.conf /etc/resolv.conf
        quorate member add request.toml --genesis genesis.toml --key operator.pem --timeout 2m"""
    until("the operator has added eve", lambda: run("unshare", "--mount", "sh", "-ec", add))
    shell("kubectl wait pod/eve-eve-0 --for condition=Ready --timeout 5m")


def install(values=""):
    shell(block("quorate genesis new"))
    # Short epochs make a recovery quick.
    shell("sed -i 's/checkpoint-every = 128/checkpoint-every = 8/' genesis.toml")
    shell(block("kubectl create configmap"))
    Path("trade.yaml").write_text(four_members() + values)
    shell(block("helm install"))
    quorate("kv put hello world")


def quorate(command):
    return shell(f"kubectl exec trade-alice-0 -- quorate --timeout 2m {command}")


def identities(kinds):
    return shell(f"kubectl get {kinds} -l app.kubernetes.io/component!=task -o jsonpath='{{.items[*].metadata.uid}}'")


def test_a_released_chart_is_upgraded_and_rolled_back(cluster, monkeypatch):
    shell(f"git -C {ROOT} archive 5399887c deploy/helm | tar -x")
    with monkeypatch.context() as released:
        released.setenv("CHART", "deploy/helm/quorate")
        install()
    before = identities("pod,pvc")
    shell("helm upgrade trade $CHART --reuse-values")
    assert identities("pod,pvc") == before
    shell("helm upgrade trade $CHART -f trade.yaml --set backup.schedule=@yearly")
    before = identities("pod,pvc")
    shell("helm rollback trade 2; helm rollback trade 4")
    assert identities("pod,pvc") == before
    assert "world" in quorate("kv get hello")

    before = identities("pvc")
    Path("three.yaml").write_text(four_members().replace(", dave: {}", ""))
    shell("helm upgrade trade $CHART -f three.yaml")
    assert shell("kubectl get pdb/trade -o jsonpath={.spec.minAvailable}") == "3", "the genesis lists four"
    assert identities("pvc") == before


def test_disasters(cluster):
    install()
    refuse_a_rollback()
    back_up()
    restore(cluster)
    reopen(cluster)


def refuse_a_rollback():
    before = identities("pod,pvc")
    with pytest.raises(Failed, match="revision-has-tasks"):
        shell("helm rollback trade 1")
    assert not shell("kubectl get job -o name")
    shell(block("pending-rollback"))
    until("only the same pods are left", lambda: identities("pod,pvc") == before)


def back_up():
    # After the first runs, none may get in the way of the test.
    Path("trade.yaml").write_text(four_members() + block("backup: {").replace("17 * * *", "0 0 29 2"))
    shell("helm upgrade trade $CHART -f trade.yaml --set 'backup.schedule=* * * * *'")
    shell("kubectl wait cronjob --all --for jsonpath=.status.lastSuccessfulTime --timeout 5m")
    shell("helm upgrade trade $CHART -f trade.yaml")
    until("no backup runs", lambda: not shell("kubectl get cronjob -o jsonpath='{.items[*].status.active}'"))
    for number in range(10):
        quorate(f"kv put count {number}")
    shell(block("backup-now"))
    assert "certified up to block 12" in shell(block("backup.shell=true"))
    # A replay needs the temporary folder, however young the ledger is.
    quorate("verify /data --replay")


def restore(cluster):
    delete, task = block("tasks.bob=node recover").split("\n", 1)
    for backup, preparation in [("/backups/bob", ""), ("/data/alice", block("tar -c -C saved"))]:
        shell(f"{delete}\n{preparation}" + task.replace("node recover", f"backup restore {backup}"))
        wait_until_bob_follows(cluster)
    shell(block("kubectl exec trade-bob-0"))
    until("all vote", lambda: quorate("status"))


def reopen(cluster):
    quorate("kv put hello later")
    revision = json.loads(shell("helm history trade -o json"))[-1]["revision"]
    delete, task, *_ = block("tasks.bob=node recover").splitlines()
    for name in ["carol", "dave"]:
        shell(delete.replace("bob", name))
    shell(block("reopen seal") + block("old/secrets.yaml"))
    assert "nothing is lost" in shell(block("quorate reopen all"))
    shell(block("update()") * 2)
    shell(block("# without tasks"))
    assert "later" in quorate("kv get hello")
    assert "committed" in quorate("kv put hello again")
    assert all("SEALED" in node.files(f"trade-{name}", "data.~1~") for name in ["alice", "bob"])
    shell(block("backup-now"))

    shell(f"helm rollback trade {revision}")
    assert "again" in quorate("kv get hello")
    shell(f"{delete}\n{task.replace('node recover', 'node init')}")
    refusal = "these keys have signed an opening"
    until("init is refused", lambda: refusal in last_words(cluster))

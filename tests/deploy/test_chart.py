"""Checks what Helm makes of good and bad values."""

import re
import tomllib
from pathlib import Path

import pytest
import yaml

from support.tools import CHART, ROOT, Failed, block, run

FOUR = block("members: {alice")
PROXY = block("proxy:\n")
OPEN = PROXY.split("  tlsSecret")[0]
USERS = "  usersSecret: trade-proxy-users\n"
SECURE = PROXY + USERS
HTTP = PROXY.replace("etcd: 2379, consul: 8500", "http: 7300")
BACKUP = block("backup: {")
DATED_TASKS = block("tasksUntil")
ALL_PODS = PROXY + "backup: {schedule: '@daily', shell: true}\ntasks: {bob: node recover, carol: shell}\n"


def render(changes, part="spec"):
    Path("four.yaml").write_text(FOUR)
    text = run("helm", "template", "trade", CHART, "-f", "four.yaml", "-f", "-", stdin=changes)
    return {f"{one['kind']}/{one['metadata']['name']}": one.get(part) for one in yaml.safe_load_all(text) if one}


@pytest.mark.parametrize("values", [FOUR, FOUR + PROXY + BACKUP, block("loadBalancer")], ids=["four", "proxy", "one"])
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


@pytest.mark.parametrize(("values", "days"), [("{}", None), ("storage: {retainDays: 30}", "30")])
def test_a_node_keeps_all_blocks_unless_days_are_given(values, days):
    [node] = render(values)["StatefulSet/trade-bob"]["template"]["spec"]["containers"]
    assert {one["name"]: one.get("value") for one in node["env"]}.get("QUORATE_STORAGE__RETAIN_DAYS") == days


@pytest.mark.parametrize(("values", "plain"), [("{}", None), ("tls: false", "true")])
def test_a_node_does_without_tls_only_on_request(values, plain):
    [node] = render(values)["StatefulSet/trade-bob"]["template"]["spec"]["containers"]
    assert {one["name"]: one.get("value") for one in node["env"]}.get("QUORATE_API__PLAIN") == plain
    assert "plain" not in render(values, "data")["ConfigMap/trade-config"]["quorate.toml"]


def test_only_the_named_clients_may_reach_the_proxy():
    nodes, proxies = render(PROXY)["NetworkPolicy/trade"]["ingress"]
    ports = [(7238, "TCP"), (7238, "UDP"), (2381, "TCP")]
    assert nodes == {"ports": [{"port": port, "protocol": protocol} for port, protocol in ports]}
    assert proxies["from"] == yaml.safe_load(PROXY)["proxy"]["allowFrom"]
    assert {port["port"] for port in proxies["ports"]} == {2379, 8500}


@pytest.mark.parametrize("others", [{}, {"etcd": 2379}, {"kubernetes": 8001}], ids=["alone", "etcd", "kubernetes"])
def test_the_proxy_serves_http(others):
    values = yaml.safe_load(HTTP)
    ports = values["proxy"]["ports"] = {"http": 7300} | others
    objects = render(yaml.safe_dump(values))
    _, proxy = objects["StatefulSet/trade-bob"]["template"]["spec"]["containers"]
    listening = {f"--{name}=[::]:{port}" for name, port in (ports | {"metrics": 2381}).items()}
    assert {arg for arg in proxy["args"] if not arg.startswith("--tls-")} == {"proxy", "--shared", *listening}
    named = {port["name"]: port["containerPort"] for port in proxy["ports"]}
    assert named.pop(proxy["readinessProbe"]["httpGet"]["port"]) == 2381 and named == ports
    service = objects["Service/trade-proxy"]
    assert {port["targetPort"]: port["port"] for port in service["ports"]} == ports
    assert ("sessionAffinity" in service) == bool(others), "any proxy can answer any request of http"
    _, proxies = objects["NetworkPolicy/trade"]["ingress"]
    assert proxies["from"] == values["proxy"]["allowFrom"]
    assert {port["port"] for port in proxies["ports"]} == set(ports.values())


@pytest.mark.parametrize("ports", ["http: 7300", "etcd: 2379", "http: 7300, etcd: 2379"])
def test_passwords_are_enough_where_all_clients_can_log_in(ports):
    bob = render(f"proxy: {{ports: {{{ports}}}, tlsSecret: a, usersSecret: b}}")["StatefulSet/trade-bob"]
    assert "--users=/proxy-users/users.toml" in bob["template"]["spec"]["containers"][1]["args"]


@pytest.mark.parametrize("proxy", [PROXY, HTTP], ids=["etcd", "http"])
def test_only_the_proxy_gets_its_secrets_and_its_probes_need_no_certificate(proxy):
    objects = render(proxy + USERS + "tasks: {alice: shell}")
    pod = objects["StatefulSet/trade-bob"]["template"]["spec"]
    node, proxy = pod["containers"]
    options = dict(arg.split("=") for arg in proxy["args"] if "=" in arg)
    secrets = {volume["name"]: volume["secret"]["secretName"] for volume in pod["volumes"] if "secret" in volume}
    mounted = {mount["mountPath"]: secrets.get(mount["name"]) for mount in proxy["volumeMounts"]}
    values = yaml.safe_load(SECURE)["proxy"]
    for option, key in [("tls-cert", "tls"), ("tls-key", "tls"), ("tls-clients", "clients"), ("users", "users")]:
        assert mounted[str(Path(options[f"--{option}"]).parent)] == values[f"{key}Secret"]
    others = [node] + [spec for name, spec in objects.items() if "shell" in name]
    assert len(others) == 2 and "proxy-" not in str(others)

    ports = {port["name"]: port["containerPort"] for port in proxy["ports"]}
    assert {ports[proxy[probe]["httpGet"]["port"]] for probe in ["livenessProbe", "readinessProbe"]} == {2381}
    assert options["--metrics"] == "[::]:2381"
    assert {"port": 2381, "protocol": "TCP"} in objects["NetworkPolicy/trade"]["ingress"][0]["ports"]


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


def pods(changes):
    """The labels and the spec of each pod that has volumes, by the object that makes it."""
    metadata = render(changes, "metadata")
    for name, spec in render(changes).items():
        spec = spec["jobTemplate"]["spec"] if name.startswith("CronJob") else spec or {}
        pod = spec.get("template", {"metadata": metadata[name], "spec": spec})
        if "volumes" in pod["spec"]:
            yield name, pod["metadata"]["labels"], pod["spec"]


@pytest.mark.parametrize("path", ["/more", "/tmp"])
def test_each_container_has_a_temporary_folder_and_each_pod_the_extra_volumes(path):
    extra = {"name": "more", "mountPath": path}
    values = yaml.safe_dump({"extraVolumes": [{"name": "more", "emptyDir": {}}], "extraVolumeMounts": [extra]})
    found = [spec for _, _, spec in pods(ALL_PODS + values)]
    assert len(found) == 10
    for spec in found:
        assert extra in spec["containers"][0]["volumeMounts"]
        for mounts in (container["volumeMounts"] for container in spec["containers"]):
            assert {mount["name"] for mount in mounts} <= {volume["name"] for volume in spec["volumes"]}
            assert [mount.get("readOnly") for mount in mounts if mount["mountPath"] == "/tmp"] == [None]


def test_a_backup_runs_beside_its_member_without_its_keys():
    found = {name: pod for name, *pod in pods(ALL_PODS)}

    def selected(selector):
        return {name for name, (labels, _) in found.items() if selector["matchLabels"].items() <= labels.items()}

    def affine(name, kind):
        [term] = found[name][1]["affinity"][kind]["requiredDuringSchedulingIgnoredDuringExecution"]
        return selected(term["labelSelector"])

    for name in ["CronJob/trade-alice", "Pod/trade-alice-backups"]:
        assert affine(name, "podAffinity") == {"StatefulSet/trade-alice"}
        assert name not in affine("StatefulSet/trade-alice", "podAntiAffinity")
        assert "keys" not in [volume["name"] for volume in found[name][1]["volumes"]]
    objects = render(ALL_PODS + "allowFrom: [{ipBlock: {cidr: 192.0.2.0/24}}]")
    assert "CronJob/trade-alice" in selected(objects["NetworkPolicy/trade"]["ingress"][0]["from"][-1]["podSelector"])
    assert {name.split("/")[0] for name in selected(objects["PodDisruptionBudget/trade"]["selector"])} == {
        "StatefulSet"
    }


@pytest.mark.parametrize(
    ("members", "values", "staying"),
    [
        (1, {}, 1),
        (2, {}, 2),
        (2, {"quorum": 1}, 2),
        (3, {}, 2),
        (4, {}, 3),
        (3, {"quorum": 3}, 3),
        (6, {"quorum": 5}, 5),
        (5, {"quorum": 3, "maxUnavailable": 2}, 3),
        (1, {"maxUnavailable": 1}, 0),
        (4, {"maxUnavailable": 0}, 4),
    ],
)
def test_the_budget_keeps_a_quorum(members, values, staying):
    values = values | {"image": {"repository": "quorate"}, "members": {f"m{at}": {} for at in range(members)}}
    text = run("helm", "template", CHART, "-s", "templates/budget.yaml", "-f", "-", stdin=yaml.safe_dump(values))
    assert yaml.safe_load(text)["spec"]["minAvailable"] == staying


def test_argo_cd_gets_another_job_for_another_task():
    recover = "tasks: {bob: node recover}\n"
    different = [
        recover,
        "tasks: {bob: node init}",
        recover + "image: {tag: b}",
        DATED_TASKS.replace("2027", "2127"),
    ]
    jobs = {name for changes in [recover, *different] for name in render(changes) if name.startswith("Job")}
    assert len(jobs) == len(different)


@pytest.mark.parametrize(("changes", "count"), [("", 4), (BACKUP, 8), ("backup: {schedule: '@daily', claim: nfs}", 4)])
def test_neither_helm_nor_argo_cd_deletes_a_volume(changes, count):
    kept = {"helm.sh/resource-policy": "keep", "argocd.argoproj.io/sync-options": "Prune=false,Delete=false"}
    claims = [one for name, one in render(changes, "metadata").items() if name.startswith("PersistentVolumeClaim")]
    assert [claim["annotations"] for claim in claims] == [kept] * count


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
        ("maxUnavailable: 1\nquorum: 5", "at most 0"),
        (DATED_TASKS.replace("2027", "2020"), "tasksUntil has passed"),
        ("backup: {schedule: hourly}", "/backup/schedule"),
        ("backup: {shell: true}", "no backups to show"),
        ("extraVolumes: [{name: keys}]", "the name keys is taken"),
        ("extraVolumeMounts: [{name: keys, mountPath: /k}]", "has no volume keys"),
        ("extraVolumes: [{name: a}]\nextraVolumeMounts: [{name: a, mountPath: /data/}]", "the chart uses /data"),
        ("storage: {size: 20GB}", "/storage/size"),
        ("storage: {retainDays: 0}", "/storage/retainDays"),
        ("env: {QUORATE_STORAGE__RETAIN_BLOCKS: 1000000}", "want string"),
        ("env: {QUORATE_API__TLS_CLIENTS: ca.pem}", "no client certificate"),
        (OPEN, "a cluster may ignore a NetworkPolicy"),
        (PROXY + "clientSecret: ''", "clientSecret is missing"),
        (PROXY.replace("8500", "7238"), "proxy.ports must differ"),
        (SECURE.replace("8500", "2381"), "proxy.metricsPort, by default 2381, must differ"),
        (OPEN + "  clientsSecret: a", "needs proxy.tlsSecret"),
        (OPEN + "  usersSecret: a", "would bypass proxy.usersSecret"),
        (PROXY.replace("etcd: 2379, ", "") + "  usersSecret: a", "needs proxy.ports.etcd"),
        (OPEN.replace("etcd: 2379", "http: 7300") + "  usersSecret: a", "would bypass proxy.usersSecret"),
        ("proxy: {ports: {http: 7300}, tlsSecret: a}", "a cluster may ignore a NetworkPolicy"),
        ("proxy: {ports: {http: 7300}, usersSecret: a}", "passwords would travel in plain"),
        (HTTP.replace("7300", "7238"), "proxy.ports must differ"),
        (HTTP.replace("7300", "80"), "/proxy/ports/http"),
        (PROXY.replace("trade-proxy-tls", "trade-bob"), "the proxy has the Secret of bob"),
    ],
)
def test_a_bad_value_is_explained(changes, error):
    with pytest.raises(Failed, match=re.escape(error)):
        render(changes)

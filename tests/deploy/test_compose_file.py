"""Checks what `docker compose config` makes of the Compose file."""

import json
from pathlib import Path

import yaml

from support.tools import DEPLOY, MEMBERS, run


def services(profile="*"):
    file = DEPLOY / "compose/compose.yaml"
    config = run("docker-compose", "-f", file, f"--profile={profile}", "config", "--format=json")
    return json.loads(config)["services"]


def test_ports_are_published_only_on_loopback():
    assert {port["host_ip"] for service in services().values() for port in service.get("ports", [])} == {"127.0.0.1"}


def test_only_the_variables_let_the_replicas_do_without_tls():
    """The volumes of an older release lack the setting, and its program would refuse it."""
    assert all(services()[name]["environment"]["QUORATE_API__PLAIN"] == "true" for name in MEMBERS)
    assert "plain =" not in (DEPLOY / "compose/setup.sh").read_text()


def test_the_sql_copy_runs_only_on_request():
    plain = services(profile="")
    assert services(profile="sql").keys() - plain.keys() == {"postgres", "sql"}
    assert not any("postgres" in str(service) for service in plain.values())


def test_postgres_has_no_network():
    assert services()["postgres"]["network_mode"] == "none"


def test_the_files_and_stages_exist():
    for service in services().values():
        assert all(Path(mount["source"]).is_file() for mount in service["volumes"] if mount["type"] == "bind")
        if build := service.get("build"):
            assert f" AS {build['target']}\n" in Path(build["context"], build["dockerfile"]).read_text()


def test_a_plain_start_builds_each_image_once():
    """Otherwise `run` builds, and may mix the log into its output, or runs an image that `up --build` has left old."""
    builders = {name: service for name, service in services().items() if "build" in service}
    assert builders.keys() <= services(profile="").keys()
    stages = {service["build"]["target"] for service in builders.values()}
    images = {service["image"] for service in builders.values()}
    assert len(stages) == len(images) == len(builders)
    assert images == {service["image"] for service in services().values() if service.get("pull_policy") == "never"}


def test_grafana_is_pointed_at_the_dashboard_and_at_prometheus():
    found = services()
    files = {Path(mount["target"]): Path(mount["source"]) for mount in found["grafana"]["volumes"]}

    def provisioned(kind):
        return yaml.safe_load(files[Path("/etc/grafana/provisioning", kind, "quorate.yml")].read_text())

    [source] = provisioned("datasources")["datasources"]
    assert source["url"] == f"http://prometheus:{found['prometheus']['ports'][0]['target']}"
    dashboard = Path(found["grafana"]["environment"]["GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH"])
    assert files[dashboard] == DEPLOY / "grafana/quorate.json"
    [provider] = provisioned("dashboards")["providers"]
    assert Path(provider["options"]["path"]) == dashboard.parent

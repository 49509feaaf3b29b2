"""The examples for Kubernetes, ECS and systemd: their platforms' schemas accept them, and so does the program."""

import json
import re
import shlex
import shutil
import subprocess
from pathlib import Path
from typing import Any

import botocore.session
import botocore.validate
import kubernetes_validate
import pytest
import yaml

EXAMPLES = Path(__file__).parents[3] / "examples/service"
OUTBOX = str(shutil.which("outbox"))
KUBERNETES_VERSIONS = ["1.33", "1.37"]


def manifests() -> dict[str, Any]:
    return {manifest["kind"]: manifest for manifest in yaml.safe_load_all((EXAMPLES / "kubernetes.yaml").read_text())}


def pod() -> Any:
    return manifests()["Deployment"]["spec"]["template"]


def ecs_task() -> Any:
    return json.loads((EXAMPLES / "ecs-task.json").read_text())


@pytest.mark.parametrize("version", KUBERNETES_VERSIONS)
def test_the_manifests_match_the_schemas_of_kubernetes(version: str) -> None:
    for manifest in manifests().values():
        kubernetes_validate.validate(manifest, version, strict=True)


def test_the_schemas_refuse_a_misspelt_field() -> None:
    deployment = manifests()["Deployment"]
    deployment["spec"]["template"]["spec"]["containers"][0]["livenessProbe"]["httpGet"]["pth"] = "/livez"
    with pytest.raises(kubernetes_validate.ValidationError, match="pth"):
        kubernetes_validate.validate(deployment, KUBERNETES_VERSIONS[-1], strict=True)


def test_the_task_matches_the_api_of_ecs() -> None:
    operation = botocore.session.get_session().get_service_model("ecs").operation_model("RegisterTaskDefinition")
    botocore.validate.validate_parameters(ecs_task(), operation.input_shape)


def test_probes_and_scrapes_go_to_the_port_that_the_relay_listens_on() -> None:
    def port_of(args: list[str]) -> str:
        return args[args.index("--listen") + 1].rpartition(":")[2]

    [container] = pod()["spec"]["containers"]
    [port] = container["ports"]
    assert port_of(container["args"]) == str(port["containerPort"]) == pod()["metadata"]["annotations"]["prometheus.io/port"]
    assert container["livenessProbe"]["httpGet"]["port"] == container["readinessProbe"]["httpGet"]["port"] == port["name"]

    [container] = ecs_task()["containerDefinitions"]
    [port] = container["portMappings"]
    assert port_of(container["command"]) == str(port["containerPort"]) == container["dockerLabels"]["ECS_PROMETHEUS_EXPORTER_PORT"]


def test_the_program_takes_the_arguments_of_every_example() -> None:
    [start] = re.findall(r"^ExecStart=\S+ (.*)$", (EXAMPLES / "outbox-relay.service").read_text(), re.MULTILINE)
    for args in [pod()["spec"]["containers"][0]["args"], ecs_task()["containerDefinitions"][0]["command"], shlex.split(start)]:
        # Without settings it stops after parsing its arguments, before it listens.
        ended = subprocess.run([OUTBOX, *args], env={}, capture_output=True, text=True, timeout=60)
        assert ended.stderr.startswith("outbox: OUTBOX_DATABASE_URL"), ended.stderr


def test_every_example_names_only_settings_that_exist_and_both_purges_and_reloads() -> None:
    known = {setting["name"] for setting in json.loads(subprocess.check_output([OUTBOX, "settings", "--output", "json"]))}
    for name in ["kubernetes.yaml", "ecs-task.json", "outbox-relay.service"]:
        named = set(re.findall(r"OUTBOX_\w+", (EXAMPLES / name).read_text()))
        assert {"OUTBOX_PURGE_DATABASE_URL", "OUTBOX_DESTINATIONS_FILE"} <= named <= known, name

"""Reads the functions' files from their Lambda layers."""

import io
import posixpath
import zipfile
from http.client import HTTPException
from urllib.request import urlopen

from .aws import Missing
from .common import Error, split
from .plan import Plan

# Lambda unpacks all layers here.
FOLDER = "/opt/"
TIMEOUT_SECONDS = 60


def destinations_file(plan: Plan) -> bytes | None:
    path = plan["DestinationsFile"].strip()
    if path.startswith(FOLDER):
        return find(plan, "DestinationsFile")
    # The user may have added it to the relay's zip.
    if path.startswith("/var/task/") or (path and is_deployed(plan, "DestinationsFile")):
        plan.notes.append(f"Not checked: DestinationsFile, because {path} is in no layer")
    elif path:
        plan.stop(f"The functions have no {path}", f"Put it into a Lambda layer. Then set Layers, and DestinationsFile={FOLDER}NAME")
    return None


def require_ca_file(plan: Plan) -> None:
    """A new value of Layers may have dropped the layer that an earlier --ca-file has added."""
    if plan["DatabaseCaFile"].startswith(FOLDER) and not (is_deployed(plan, "DatabaseCaFile") and is_deployed(plan, "Layers")):
        find(plan, "DatabaseCaFile", "\nOr pass --ca-file")


def is_deployed(plan: Plan, parameter: str) -> bool:
    return plan[parameter] == plan.stack.live_parameters.get(parameter)


def find(plan: Plan, parameter: str, other_cure: str = "") -> bytes | None:
    name = posixpath.normpath(plan[parameter].strip().removeprefix(FOLDER))
    # A later layer replaces the file of an earlier one. The layer for --ca-file may not exist yet.
    for arn in reversed([arn for arn in split(plan["Layers"]) if not arn.endswith(":new")]):
        try:
            if (content := read(plan, arn, name)) is not None:
                return content
        except (Error, OSError, HTTPException, zipfile.BadZipFile) as error:
            # A function keeps working with a layer that has been deleted.
            if isinstance(error, Missing) and not is_deployed(plan, "Layers"):
                plan.stop(f"The layer {arn} doesn't exist", "Correct Layers")
            else:
                plan.notes.append(f"Not checked: {parameter}, because {error}")
            return None
    plan.stop(f"No layer has the {parameter} {FOLDER}{name}", f"Add its layer to Layers. The zip must have the file as {name}{other_cure}")
    return None


def read(plan: Plan, arn: str, name: str) -> bytes | None:
    location = plan.aws.call("lambda", "get_layer_version_by_arn", Arn=arn)["Content"]["Location"]
    with urlopen(location, timeout=TIMEOUT_SECONDS) as reply, zipfile.ZipFile(io.BytesIO(reply.read())) as archive:
        return next((archive.read(entry) for entry in archive.namelist() if posixpath.normpath(entry) == name), None)

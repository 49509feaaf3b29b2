"""Gets a certificate authority to the functions, in a Lambda layer."""

import hashlib
import io
import re
import ssl
import zipfile
from contextlib import suppress
from pathlib import Path

from .aws import Denied, Missing
from .common import Error, read_text, split
from .plan import Plan

MAX_LAYERS = 5
MAX_BYTES = 1_000_000
CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----")
# A certificate that is not in PEM starts like this, as Windows exports it.
DER_START = b"\x30\x82"
# The regions in shared/outbox-runtime/roots/rds.pem. A test compares them.
BUILT_IN = """
af-south-1 ap-east-1 ap-northeast-1 ap-northeast-2 ap-northeast-3 ap-south-1 ap-south-2 ap-southeast-1 ap-southeast-2 ap-southeast-3
ap-southeast-4 ca-central-1 eu-central-1 eu-central-2 eu-north-1 eu-south-1 eu-south-2 eu-west-1 eu-west-2 eu-west-3 me-central-1
me-south-1 sa-east-1 us-east-1 us-east-2 us-west-1 us-west-2
""".split()
# In China, "rds" comes before the region.
RDS_HOST = re.compile(r"\.([a-z-]+-\d+)\.rds\.amazonaws\.|\.rds\.([a-z-]+-\d+)\.amazonaws\.")
BUNDLES = "https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/UsingWithRDS.SSL.html"


def check_region(plan: Plan) -> None:
    """A proxy has a certificate of Amazon's public authorities, but the migration bypasses it."""
    # A stack that already runs there may have been built with more authorities.
    if plan["DatabaseCaFile"] or not plan.changes("DatabaseHost", "MigrationDatabaseHost", "MigrateInDeploy", "DatabaseCaFile"):
        return
    for host in (plan["DatabaseHost"], plan["MigrationDatabaseHost"] if plan["MigrateInDeploy"] == "true" else ""):
        found = RDS_HOST.search(host)
        if found and ".proxy-" not in host and (region := found[1] or found[2]) not in BUILT_IN:
            cure = f"Download {region}-bundle.pem from {BUNDLES}\nThen pass --ca-file {region}-bundle.pem"
            if plan.is_behind_proxy:
                cure += "\nFor the proxy, first add Amazon's root authorities to that file: https://www.amazontrust.com/repository/"
            plan.stop(f"The functions have no built-in certificate authority for RDS in {region}", cure)


def read(path: Path) -> str:
    """Returns only the certificates, so a private key in the same file never leaves this machine."""
    if not path.is_file() or path.stat().st_size > MAX_BYTES:
        raise Error(f"{path} must be a file with the database's certificate authority, of at most {MAX_BYTES:,} bytes")
    content = path.read_bytes()
    try:
        if content.startswith(DER_START):
            certificates = [content]
        else:
            certificates = [ssl.PEM_cert_to_DER_cert(found) for found in CERTIFICATE.findall(read_text(path))]
        pem = "".join(map(ssl.DER_cert_to_PEM_cert, certificates))
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=pem)
    except (ValueError, ssl.SSLError):
        raise Error(f"{path} has no valid certificate. Give the PEM file of the database's certificate authority") from None
    return pem


def look_up(plan: Plan, path: Path) -> str:
    """Returns the certificates. The file in the layer is named by its content, so the same authority is published only once."""
    pem = read(path)
    file = f"database-ca-{hashlib.sha256(pem.encode()).hexdigest()[:16]}.pem"
    layer = f"{plan.stack.name}-database-ca"
    plan.facts.append(("Trust", f"only the authorities in {path}"))
    others = [arn for arn in split(plan["Layers"]) if f":layer:{layer}:" not in arn]
    if plan["DatabaseCaFile"] == f"/opt/{file}" and others != split(plan["Layers"]):
        return pem
    if "DatabaseCaFile" in plan.by_hand:
        plan.stop("Both --ca-file and DatabaseCaFile are given", "Leave out DatabaseCaFile, which --ca-file sets")
    if len(others) >= MAX_LAYERS:
        plan.stop(f"--ca-file needs a layer, and Layers already has {MAX_LAYERS}", "Put the file into one of them, and set DatabaseCaFile")

    def use(arn: str) -> None:
        plan.parameters |= {"DatabaseCaFile": f"/opt/{file}", "Layers": ",".join([*others, arn])}

    if published := find(plan, layer, file):
        use(published)
    else:
        use(plan.aws.arn("lambda", f"layer:{layer}:new"))
        plan.tasks.append((f"Publish {path} in the Lambda layer {layer}", lambda: use(publish(plan, layer, file, pem))))
    return pem


def find(plan: Plan, layer: str, file: str) -> str:
    with suppress(Denied, Missing):
        for version in plan.aws.call("lambda", "list_layer_versions", LayerName=layer).get("LayerVersions", []):
            if version.get("Description") == file:
                return version["LayerVersionArn"]
    return ""


def publish(plan: Plan, layer: str, file: str, pem: str) -> str:
    content = io.BytesIO()
    entry = zipfile.ZipInfo(file)
    # The functions run as another user than the file's owner.
    entry.external_attr = 0o100644 << 16
    with zipfile.ZipFile(content, "w") as archive:
        archive.writestr(entry, pem)
    reply = plan.aws.call("lambda", "publish_layer_version", LayerName=layer, Description=file, Content={"ZipFile": content.getvalue()})
    return reply["LayerVersionArn"]

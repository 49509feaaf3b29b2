"""The functions' code, and the last step: outbox verify."""

import hashlib
import os
import subprocess
from pathlib import Path

from .aws import Aws
from .template import find_zips, with_code


class Code:
    """Objects are named by their content, so the same release always gives the same template."""

    def __init__(self, template: str, folder: Path, architecture: str, prefix: str) -> None:
        self.source, self.prefix = template, prefix
        self.zips = {name: path.read_bytes() for name, path in find_zips(folder, architecture).items()}

    def key(self, content: bytes, extension: str) -> str:
        return f"{self.prefix}/{hashlib.sha256(content).hexdigest()[:32]}.{extension}"

    def template(self, bucket: str) -> str:
        return with_code(self.source, {name: f"s3://{bucket}/{self.key(content, 'zip')}" for name, content in self.zips.items()})

    def upload(self, aws: Aws, bucket: str) -> None:
        print(f"Uploading the functions to s3://{bucket}.", flush=True)
        for content in self.zips.values():
            aws.call("s3", "put_object", Bucket=bucket, Key=self.key(content, "zip"), Body=content)

    def upload_template(self, aws: Aws, bucket: str, first_line: str = "") -> tuple[str, str]:
        """Returns its text and its URL."""
        template = first_line + self.template(bucket)
        key = self.key(template.encode(), "yaml")
        aws.call("s3", "put_object", Bucket=bucket, Key=key, Body=template.encode())
        return template, f"{aws.client('s3').meta.endpoint_url}/{bucket}/{key}"


def verify(program: str, aws: Aws, prefix: str) -> bool:
    """Hands over the deploy's credentials, so both use the same account. Settings for a local outbox are left out."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("OUTBOX_", "AWS_SESSION_TOKEN"))}
    settings = {"AWS_REGION": aws.region, "AWS_PROFILE": aws.profile}
    if credentials := aws.session.get_credentials():
        keys = credentials.get_frozen_credentials()
        settings |= {"AWS_ACCESS_KEY_ID": keys.access_key, "AWS_SECRET_ACCESS_KEY": keys.secret_key, "AWS_SESSION_TOKEN": keys.token}
    print(f"\n$ outbox verify {prefix}", flush=True)
    return subprocess.call([program, "verify", prefix], env=environment | {name: value for name, value in settings.items() if value}) == 0

"""Scripted replies of RDS. MiniStack's instances need Docker, and have no master secret.

botocore's model checks each reply, and gives its XML. Every list starts with an empty page, so a caller must follow the marker.
"""

import threading
from collections.abc import Generator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl
from xml.sax.saxutils import escape

import botocore.session  # type: ignore[import-untyped]
from botocore.validate import validate_parameters  # type: ignore[import-untyped]

MODEL = botocore.session.get_session().get_service_model("rds")

# For each call: the list that it returns, the field that selects an item, and the error for a missing item.
CALLS = {
    "DescribeDBInstances": ("DBInstances", "DBInstanceIdentifier", "DBInstanceNotFoundFault"),
    "DescribeDBClusters": ("DBClusters", "DBClusterIdentifier", "DBClusterNotFoundFault"),
    "DescribeBlueGreenDeployments": ("BlueGreenDeployments", "BlueGreenDeploymentIdentifier", "BlueGreenDeploymentNotFoundFault"),
}


class Rds:
    """An account with one instance."""

    def __init__(self, instance: dict[str, Any]) -> None:
        self.lists = {"DBInstances": [instance]}
        self.unscripted: list[str] = []
        self.endpoint = ""

    @contextmanager
    def running(self) -> Generator[Rds]:
        reply = self.reply

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                status, text = reply(dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode())))
                self.send_response_only(status)
                self.end_headers()
                self.wfile.write(text.encode())

        with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
            self.endpoint = f"http://127.0.0.1:{server.server_port}"
            threading.Thread(target=server.serve_forever, daemon=True).start()
            try:
                yield self
            finally:
                server.shutdown()

    def reply(self, request: dict[str, str]) -> tuple[int, str]:
        action = request["Action"]
        if action not in CALLS:
            self.unscripted.append(action)
            return 400, error("InvalidAction", f"{action} has no scripted reply.")
        name, key, fault = CALLS[action]
        items = [item for item in self.lists.get(name, []) if request.get(key) in (None, item[key])]
        if key in request and not items:
            return 404, error(MODEL.shape_for(fault).error_code, f"{request[key]} not found.")
        page = {name: items} if key in request or "Marker" in request else {name: [], "Marker": "next"}
        shape = MODEL.operation_model(action).output_shape
        validate_parameters(page, shape)
        return 200, f"<{action}Response>{element(shape.serialization['resultWrapper'], shape, page)}</{action}Response>"


def element(tag: str, shape: Any, value: Any) -> str:
    match shape.type_name:
        case "structure":
            content = "".join(element(name, shape.members[name], member) for name, member in value.items())
        case "list":
            content = "".join(element("member", shape.member, item) for item in value)
        case "boolean":
            content = str(value).lower()
        case _:
            content = escape(str(value))
    tag = shape.serialization.get("name", tag)
    return f"<{tag}>{content}</{tag}>"


def error(code: str, message: str) -> str:
    return f"<ErrorResponse><Error><Code>{code}</Code><Message>{escape(message)}</Message></Error></ErrorResponse>"

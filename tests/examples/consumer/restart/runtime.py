"""Lambda's runtime API, as far as one function needs it."""

import json
import os
import subprocess
import time
from collections.abc import Callable, Generator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from queue import Queue
from threading import Thread
from typing import Any

TIMEOUT_SECONDS = 60

Invoke = Callable[[object], Any]


@contextmanager
def running_function(command: list[str], environment: dict[str, str]) -> Generator[Invoke]:
    events: Queue[bytes] = Queue()
    responses: Queue[bytes] = Queue()

    class Api(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            event = events.get()
            self.send_response_only(200)
            self.send_header("Lambda-Runtime-Aws-Request-Id", "request")
            self.send_header("Lambda-Runtime-Deadline-Ms", str(int(time.time() + TIMEOUT_SECONDS) * 1000))
            self.end_headers()
            self.wfile.write(event)

        def do_POST(self) -> None:
            response = self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response_only(202)
            self.end_headers()
            responses.put(response)

    def invoke(event: object) -> Any:
        events.put(json.dumps(event).encode())
        return json.loads(responses.get(timeout=TIMEOUT_SECONDS))

    with ThreadingHTTPServer(("127.0.0.1", 0), Api) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        of_lambda = {
            "AWS_LAMBDA_RUNTIME_API": f"127.0.0.1:{server.server_port}",
            "AWS_LAMBDA_FUNCTION_NAME": "consumer",
            "AWS_LAMBDA_FUNCTION_MEMORY_SIZE": "256",
            "AWS_LAMBDA_FUNCTION_VERSION": "1",
        }
        with subprocess.Popen(command, env=os.environ | of_lambda | environment) as process:
            try:
                yield invoke
            finally:
                process.kill()
                server.shutdown()

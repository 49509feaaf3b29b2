"""Reads a password, and prints its SCRAM verifier for Postgres with a single iteration. The password must be random."""

import hashlib
import hmac
import os
import sys
from base64 import b64encode

salt = os.urandom(16)
salted = hashlib.pbkdf2_hmac("sha256", sys.stdin.buffer.read(), salt, 1)
stored_key = hashlib.sha256(hmac.digest(salted, b"Client Key", "sha256")).digest()
server_key = hmac.digest(salted, b"Server Key", "sha256")
print(f"SCRAM-SHA-256$1:{b64encode(salt).decode()}${b64encode(stored_key).decode()}:{b64encode(server_key).decode()}")

"""PgBouncer in front of a PostgreSQL, so that a comparison with the gateway has a proxy on both sides."""

import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import harness

MAX_CLIENTS = 400


class PgBouncer(harness.Server):  # type: ignore[misc, unused-ignore]
    """A pool with one connection to the server for each client. With a certificate and its key, both sides use TLS."""

    name = "pgbouncer"

    def __init__(self, directory: str | Path, server: Any, tls: tuple[str, str] | None = None) -> None:
        program = shutil.which("pgbouncer", path=f"{os.environ['PATH']}:/usr/sbin") or sys.exit("PgBouncer is not installed")
        port, users, configuration = harness.free_port(), Path(directory, "users"), Path(directory, "pgbouncer.ini")
        users.write_text('"postgres" ""\n')
        settings = {"listen_addr": "127.0.0.1", "listen_port": port, "unix_socket_dir": "", "auth_type": "trust", "auth_file": users}
        settings |= {"max_client_conn": MAX_CLIENTS, "default_pool_size": MAX_CLIENTS}
        if tls:
            settings |= {"client_tls_cert_file": tls[0], "client_tls_key_file": tls[1]}
            settings |= {"client_tls_sslmode": "require", "server_tls_sslmode": "require"}
        lines = ["[databases]", f"postgres = host=127.0.0.1 port={urlsplit(server.url).port}", "[pgbouncer]"]
        configuration.write_text("\n".join([*lines, *(f"{name} = {value}" for name, value in settings.items()), ""]))
        self.url = f"postgresql://postgres@127.0.0.1:{port}/postgres"
        self.process = subprocess.Popen([program, "--quiet", configuration], **harness.postgres_identity())
        self.wait()

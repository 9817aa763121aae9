"""Runs the proxies around the bot: PgBouncer, Caddy, nginx and microsocks."""

import os
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from testbed.ports import is_listening, reserve_port
from testbed.servers.postgres import PostgresServer, drop_privileges
from testbed.servers.tools import provide_hosting_program, require

_START_S: Final = 20
# Round-robin gives consecutive transactions of a client different sessions.
_PGBOUNCER: Final = """
[databases]
* = host={socket_dir} user=postgres
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = {port}
unix_socket_dir =
auth_type = any
pool_mode = {mode}
server_round_robin = 1
client_tls_sslmode = require
client_tls_cert_file = {certificate.file}
client_tls_key_file = {certificate.key}
"""
_NGINX: Final = """
daemon off;
master_process off;
pid nginx.pid;
events {{}}
http {{
    access_log log;
    client_body_temp_path body;
    fastcgi_temp_path fastcgi;
    proxy_temp_path proxy;
    scgi_temp_path scgi;
    uwsgi_temp_path uwsgi;
    {site}
}}
"""


@dataclass(frozen=True, slots=True)
class Certificate:
    """A self-signed certificate for ``localhost``."""

    file: Path
    key: Path


@contextmanager
def create_certificate() -> Iterator[Certificate]:
    with _create_home() as home:
        certificate = Certificate(home / "certificate.pem", home / "key.pem")
        command = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes"]
        command += ["-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"]
        command += ["-out", str(certificate.file), "-keyout", str(certificate.key)]
        subprocess.run(command, check=True, capture_output=True)
        certificate.key.chmod(0o644)  # PgBouncer may run as another user
        yield certificate


@contextmanager
def run_pgbouncer(postgres: PostgresServer, mode: str, certificate: Certificate) -> Iterator[int]:
    """Yield the port of a pooler that requires TLS, and accepts any password."""
    port = reserve_port()
    config = _PGBOUNCER.format(
        socket_dir=postgres.socket_path.parent, port=port, mode=mode, certificate=certificate
    )
    with _create_home() as home:
        (home / "pgbouncer.ini").write_text(config)
        with _run("pgbouncer", ["pgbouncer.ini"], home, port):
            yield port


@contextmanager
def run_nginx(location: str) -> Iterator[int]:
    """Yield the port of a server with this ``location`` block."""
    port = reserve_port()
    with run_nginx_site(f"server {{ listen 127.0.0.1:{port}; {location} }}", port):
        yield port


@contextmanager
def run_nginx_site(site: str, port: int) -> Iterator[Path]:
    """Run nginx with ``site`` in its ``http`` block, and yield its log.

    ``site`` must listen on ``port``. The log is the file ``log``, with both requests and errors.
    """
    with _create_home() as home:
        (home / "nginx.conf").write_text(_NGINX.format(site=site))
        arguments = ["-p", str(home), "-c", "nginx.conf", "-e", "stderr"]
        with _run("nginx", arguments, home, port) as log:
            yield log


@contextmanager
def run_caddy(caddyfile: str, port: int) -> Iterator[Path]:
    """Run Caddy, and yield its log.

    ``caddyfile`` must begin with its global options, and listen on ``port``.
    """
    # The admin endpoint has a fixed port, which another Caddy may be using.
    caddyfile = caddyfile.replace("{", "{\nadmin off\ndefault_bind 127.0.0.1", 1)
    with _create_home() as home:
        (home / "Caddyfile").write_text(caddyfile)
        with _run("caddy", ["run"], home, port) as log:
            yield log


@contextmanager
def run_microsocks(user: str, password: str) -> Iterator[int]:
    """Yield the port of a SOCKS5 proxy."""
    port = reserve_port()
    arguments = ["-i", "127.0.0.1", "-p", str(port), "-u", user, "-P", password]
    with _create_home() as home, _run("microsocks", arguments, home, port):
        yield port


@contextmanager
def _create_home() -> Iterator[Path]:
    """Yield a temporary folder that other users can read."""
    with TemporaryDirectory(prefix="codemojex-", dir="/tmp") as name:
        home = Path(name)
        home.chmod(0o755)
        yield home


@contextmanager
def _run(name: str, arguments: Sequence[str], home: Path, port: int) -> Iterator[Path]:
    """Run a program in ``home``, and yield its log as soon as it listens on ``port``."""
    program = require(provide_hosting_program(name))
    command = [*drop_privileges(home), *program, *arguments]
    log = home / "log"
    log.touch()
    log.chmod(0o666)  # nginx may run as another user
    # Caddy saves its state in these folders.
    environment = os.environ | {"XDG_CONFIG_HOME": str(home), "XDG_DATA_HOME": str(home)}
    with log.open("ab") as output:  # nginx also appends its access log to this file
        process = subprocess.Popen(command, cwd=home, env=environment, stdout=output, stderr=output)
    try:
        deadline_s = time.monotonic() + _START_S
        while not is_listening(port):
            if process.poll() is not None or time.monotonic() > deadline_s:
                raise RuntimeError(f"{name} did not start: {log.read_text()}")
            time.sleep(0.005)
        yield log
    finally:
        process.kill()
        process.wait()

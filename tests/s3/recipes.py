"""Blocks of the guides, and the proxies that run those of docs/proxies.md."""

import os
import re
import shutil
from contextlib import contextmanager
from pathlib import Path

from checks import expect
from processes import Port, call, succeeds, until
from tools import running

DOCS = Path(__file__).resolve().parents[2] / "docs"
# Each frame stands for the main file of the package, and keeps the proxy in its folder. Debian's file enables gzip.
FRAMES = {
    "nginx": """daemon off; pid nginx.pid; error_log stderr; worker_processes 2; events {}
        http {
            gzip on; access_log off;
            client_body_temp_path temp; proxy_temp_path temp;
            fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
            RECIPE
        }""",
    "haproxy": "global\n maxconn 200\nRECIPE",
    "caddy": "{\n admin off\n auto_https off\n ocsp_stapling off\n default_bind 127.0.0.1\n grace_period 1s\n}\nRECIPE",
}
COMMANDS = {
    "nginx": "nginx -e stderr -p . -c config",
    "haproxy": "haproxy -db -f config",
    "caddy": "caddy run --adapter caddyfile --config config",
}
LISTENERS = {"nginx": " 443", "haproxy": " :443", "caddy": "s3.example.com:443"}
PROXIES = tuple(COMMANDS)


def blocks(page, language, replacements):
    """Returns the blocks of a page in one language, with the trial's addresses and paths."""
    found = re.findall(rf"(?ms)^```{language}\n(.*?)^```$", (DOCS / page).read_text())
    for shown, real in replacements.items():
        expect(f"{page} has {shown}", any(shown in block for block in found), True)
        found = [block.replace(shown, str(real)) for block in found]
    return found


def answers(url, *flags):
    return succeeds(lambda: call("curl", "--fail", "--silent", *flags, url))


@contextmanager
def proxy(name, cluster, nodes=None):
    """Yields the address of a proxy before the cluster's nodes, or before other servers with their certificates."""
    address, home = Port(), cluster.work / name
    home.mkdir(exist_ok=True)
    shutil.copy(cluster.authority, home / "authority.pem")
    shutil.copy(cluster.certificate(1), home / "site.pem")
    replacements = {f"10.0.0.{node}:7402": port for node, port in (nodes or cluster.s3).items()}
    (recipe,) = blocks("proxies.md", name, {LISTENERS[name]: f" {address}", "/etc/ssl/s3": home} | replacements)
    (home / "config").write_text(FRAMES[name].replace("RECIPE", recipe))
    with (
        (cluster.work / f"{name}.log").open("a") as log,
        running(*COMMANDS[name].split(), log=log, cwd=home, env=os.environ | {"HOME": str(home)}) as process,
    ):

        def is_ready():
            expect(f"exit code of {name}", process.poll(), None)
            return answers(f"https://{address}/-/ready", "--cacert", cluster.authority)

        until(f"a ready node behind {name}", is_ready, 0.5)
        yield address

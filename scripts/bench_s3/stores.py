"""The stores, and how each starts on three nodes.

Each rival has the fastest settings that give the durability in its description. No rival contacts another host.
"""

import json
import os
import re
import tomllib
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from http.client import HTTPConnection
from pathlib import Path

from processes import KEY_ID, REGION, SECRET, Failure, Processes, free_ports, last_line

NODES = range(3)
RINGWAY_KEY = {"RINGWAY_S3_ACCESS_KEY": KEY_ID, "RINGWAY_S3_SECRET_KEY": SECRET}


def rival_pids(processes: Processes, node: int) -> list[int]:
    return [pid for name, pid in processes.servers().items() if name.endswith(f"-{node}")]


@dataclass(frozen=True)
class Store:
    title: str
    program: str
    version_argument: str
    # Starts the nodes with a path of the program, and returns their endpoints.
    start: Callable[[Processes, str], list[str]]
    # Bytes on the disks for each byte of an object.
    copies: float
    # The copies, and what is flushed before the answer to a PUT.
    durability: str
    # Counts the committed entries of all logs.
    entries: Callable[[Processes], int] = lambda _: 0
    # Returns the processes of one node.
    pids: Callable[[Processes, int], list[int]] = rival_pids
    # A web server answers only GETs, from files in its folder.
    is_web_server: bool = False

    @property
    def is_ringway(self) -> bool:
        return self.pids is ringway_pids


def addresses(ports: list[int]) -> list[str]:
    return [f"127.0.0.1:{port}" for port in ports]


def start_ringway(processes: Processes, program: str, cores: int | None = None) -> list[str]:
    command = [program, "up", "--s3", "--root", "root"]
    if cores:
        # `ringway up` has no option for cores, but keeps the configurations of an existing root.
        processes.run(*command, "--exit-when-synced", variables=RINGWAY_KEY)
        for node in NODES:
            config = ringway_config(processes, node)
            config.write_text(with_cores(config.read_text(), cores))
    processes.serve("up", command, **RINGWAY_KEY)

    def endpoints() -> list[str]:
        found = re.search(r"RINGWAY_S3_ENDPOINTS=(.*)\n", (processes.folder / "root/s3.env").read_text())
        if not found:
            raise Failure("s3.env names no endpoints")
        return found[1].strip("'").split(",")

    return processes.until(endpoints)


def with_cores(config: str, cores: int) -> str:
    """Returns a node's configuration with this `cores.count`, also in the place of another one."""
    section = re.search(r"(?m)^\[cores\]\n(count = .*\n)?", config)
    if not section:
        raise Failure("node.toml has no section [cores]")
    return config.replace(section[0], f"[cores]\ncount = {cores}\n")


def ringway_config(processes: Processes, node: int) -> Path:
    return processes.folder / f"root/node-{node + 1}/node.toml"


def ringway_pids(processes: Processes, node: int) -> list[int]:
    """Returns the child of `ringway up` that has this node's configuration."""
    config = bytes(ringway_config(processes, node))
    for pid in processes.members():
        with suppress(OSError):
            if config in Path(f"/proc/{pid}/cmdline").read_bytes():
                return [pid]
    raise Failure(f"node {node + 1} does not run")


def ringway_admin(processes: Processes, node: int, path: str) -> str:
    """Returns a page of a node's admin address. Fails unless the status is 200."""
    admin = tomllib.loads(ringway_config(processes, node).read_text())["admin"]
    try:
        with closing(HTTPConnection(admin, timeout=60)) as connection:
            connection.request("GET", path)
            answer = connection.getresponse()
            text = answer.read().decode()
    except OSError as error:
        raise Failure(f"cannot read {path} at {admin}: {error}") from error
    if answer.status != 200:
        raise Failure(f"{path} at {admin} has the status {answer.status}: {last_line(text)}")
    return text


def ringway_entries(processes: Processes) -> int:
    metrics = ringway_admin(processes, 0, "/metrics")
    return sum(map(int, re.findall(r"(?m)^ringway_group_committed_index\S* (\d+)", metrics)))


def start_minio(processes: Processes, program: str) -> list[str]:
    nodes = addresses(free_ports(3))
    drives = [f"http://{nodes[node]}{processes.folder}/{node}" for node in NODES]
    for node in NODES:
        processes.serve(
            f"node-{node}",
            [program, "server", "--quiet", "--address", nodes[node], *drives],
            MINIO_ROOT_USER=KEY_ID,
            MINIO_ROOT_PASSWORD=SECRET,
            MINIO_UPDATE="off",
            MINIO_CALLHOME_ENABLE="off",
            MINIO_BROWSER="off",
            # Allows drives on the root file system.
            MINIO_CI_CD="1",
            # The scanner would walk through all objects every minute, also while another store is measured.
            _MINIO_SCANNER="off",
            # In a container, a node does not find itself among addresses on loopback.
            _MINIO_SERVER_LOCAL=nodes[node],
        )
    return nodes


def start_seaweedfs(processes: Processes, program: str) -> list[str]:
    """Starts three masters, and three processes with a volume server, a filer and a gateway each.

    Parts in one process talk by Unix sockets, which is faster. A filer's rule `fsync` does nothing for S3 in 4.18.
    """
    http = {part: free_ports(3) for part in ("master", "volume", "filer", "s3")}
    grpc = {part: free_ports(3) for part in http}
    for part, ports in http.items():
        names = [f"{part}-{port}" for port in ports] + [f"{part}-grpc-{port}" for port in grpc[part]]
        processes.leftovers += [Path(f"/tmp/seaweedfs-{name}.sock") for name in names]
    identity = {"name": "bench", "actions": ["Admin"], "credentials": [{"accessKey": KEY_ID, "secretKey": SECRET}]}
    (processes.folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
    masters = ",".join(f"127.0.0.1:{http['master'][node]}.{grpc['master'][node]}" for node in NODES)
    # Without these flags, weed listens on the host's outer address.
    local = ["-ip=127.0.0.1", "-ip.bind=127.0.0.1"]

    for node in NODES:
        (processes.folder / str(node)).mkdir()
        flags = [f"-port={http['master'][node]}", f"-port.grpc={grpc['master'][node]}", f"-peers={masters}"]
        flags += [f"-mdir={node}", "-defaultReplication=002", "-electionTimeout=2s", "-telemetry=false"]
        processes.serve(f"master-{node}", [program, "-logtostderr", "master", *local, *flags])
    for node in NODES:
        flags = [f"-dir={node}", "-master=false", f"-master.peers={masters}", "-master.telemetry=false"]
        for part in ("volume", "filer", "s3"):
            flags += [f"-{part}", f"-{part}.port={http[part][node]}", f"-{part}.port.grpc={grpc[part][node]}"]
        flags += ["-volume.max=100", "-volume.hasSlowRead=false", "-s3.config=s3.json", "-s3.port.iceberg=0"]
        processes.serve(f"node-{node}", [program, "-logtostderr", "server", *local, *flags])
        # A new filer copies the names from the oldest one, and ends if that one does not listen yet.
        processes.until_listening(grpc["filer"][0])
    return addresses(http["s3"])


def start_garage(processes: Processes, program: str) -> list[str]:
    nodes, peers = addresses(free_ports(3)), addresses(free_ports(3))
    for node in NODES:
        # Larger blocks than the default of 1 MiB need fewer flushes. With SQLite, a commit would not be flushed.
        (processes.folder / f"{node}.toml").write_text(f"""
            replication_factor = 3
            metadata_dir = "{node}/meta"
            data_dir = "{node}/data"
            metadata_fsync = true
            data_fsync = true
            db_engine = "lmdb"
            block_size = "10MiB"
            compression_level = "none"
            rpc_secret = "{SECRET}"
            rpc_bind_addr = "{peers[node]}"
            rpc_public_addr = "{peers[node]}"
            s3_api = {{ api_bind_addr = "{nodes[node]}", s3_region = "{REGION}" }}
        """)
        processes.serve(f"node-{node}", [program, "-c", f"{node}.toml", "server"], RUST_LOG="warn")

    def garage(*words: str, node: int = 0) -> str:
        return processes.until(partial(processes.run, program, "-c", f"{node}.toml", *words)).strip()

    ids = [garage("node", "id", "-q", node=node) for node in NODES]
    for node, other in (0, 1), (0, 2), (1, 2):
        garage("node", "connect", ids[other], node=node)
    garage("layout", "assign", "-z", "bench", "-c", "100G", *(one.partition("@")[0] for one in ids))
    garage("layout", "apply", "--version", "1")
    garage("key", "import", "--yes", "-n", "bench", KEY_ID, SECRET)
    garage("key", "allow", "--create-bucket", "bench")
    return nodes


def start_nginx(processes: Processes, program: str) -> list[str]:
    """Starts one server with three ports, so that the client has as many connections as to a store."""
    nodes = addresses(free_ports(3))
    listen = " ".join(f"listen {node} reuseport;" for node in nodes)
    # The built-in paths are outside of the folder.
    paths = " ".join(f"{kind}_temp_path temp;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    # The workers of root would otherwise run as a user who may not read the folder.
    user = "user root root;" if os.geteuid() == 0 else ""
    (processes.folder / "nginx.conf").write_text(f"""
        {user}
        daemon off;
        pid nginx.pid;
        worker_processes auto;
        events {{ }}
        http {{
            {paths}
            access_log off;
            sendfile on;
            keepalive_requests 1000000000;
            server {{ {listen} root .; }}
        }}
    """)
    processes.serve("nginx", [program, "-p", str(processes.folder), "-c", "nginx.conf", "-e", "stderr"])
    return nodes


RINGWAY = "3 copies; a majority has flushed data and name before the answer, and the third node follows"
MINIO = "cannot keep 3 copies: 2 data parts and 1 of parity; flushes their files, but no folder"
SEAWEEDFS = "3 copies; flushes neither data nor names; the other nodes learn a name after the answer"
GARAGE = "3 copies; a majority has flushed data and name before the answer, except for LMDB's meta page"
NGINX = "the limit for reads: one copy in plain files, sent by sendfile; checks no signature and no digest"

STORES = {
    "ringway": Store("Ringway", "ringway", "--version", start_ringway, 3, RINGWAY, ringway_entries, ringway_pids),
    "minio": Store("MinIO", "minio", "--version", start_minio, 1.5, MINIO),
    "seaweedfs": Store("SeaweedFS", "weed", "version", start_seaweedfs, 3, SEAWEEDFS),
    "garage": Store("Garage", "garage", "--version", start_garage, 3, GARAGE),
    "nginx": Store("nginx", "nginx", "-v", start_nginx, 1, NGINX, is_web_server=True),
}


def version(store: Store, processes: Processes) -> str:
    """Returns the release that the program names, or else that of its conda package, or else its own words."""
    # nginx prints its version to standard error.
    told = processes.run(store.program, store.version_argument, with_errors=True).strip().partition("\n")[0]
    program = Path(store.program).resolve()
    packages = " ".join(path.name for path in program.parent.parent.glob(f"conda-meta/{program.name}-*.json"))
    found = re.search(r"\d{4}-\d\d-\d\d|\d+(\.\d+)+", f"{told} {packages}")
    return found[0] if found else told

"""Runs the pods of the Kubernetes manifest, each with a network and a read-only root of its own.

Arguments, variables, files, user and probes come from the manifest. A hosts file stands in for the cluster's DNS.
scripts/test-pods.sh starts this program in new namespaces, whose end removes all mounts and processes.
The client of S3 is curl.
"""

import http.client
import json
import os
import re
import secrets
import subprocess
import sys
import time
from pathlib import Path

import yaml

assert os.getpid() == 1, "run scripts/test-pods.sh instead"
PROGRAM, WORK = sys.argv[1], Path(sys.argv[2])
MANIFEST = {part["kind"]: part for part in yaml.safe_load_all(Path("scripts/package/kubernetes.yaml").read_text())}
POD = MANIFEST["StatefulSet"]["spec"]["template"]["spec"]
CONTAINER, USER = POD["containers"][0], POD["securityContext"]
NODES = range(1, MANIFEST["StatefulSet"]["spec"]["replicas"] + 1)
FILES = {"config": MANIFEST["ConfigMap"]["data"], "secret": {"secret": secrets.token_hex(32)}, "data": {}}
# Content of the optional Secret `ringway-s3`, which does not exist at first.
S3_SECRET = {}


def run(*command):
    subprocess.run(command, check=True)


def ip(*commands):
    for command in commands:
        run("ip", *command.split())


def until(what, condition):
    end = time.monotonic() + 90
    while not condition():
        assert time.monotonic() < end, what
        time.sleep(0.5)
    print(what, flush=True)


def make_pod(node):
    """Makes the network and the root of a pod. A program that is not static gets its libraries too."""
    ip(
        f"netns add pod{node}",
        f"link add to{node} up master pods type veth peer eth0 netns pod{node}",
        f"-n pod{node} address add 192.0.2.{node}/24 dev eth0",
        f"-n pod{node} link set eth0 up",
        f"-n pod{node} link set lo up",
    )
    root = WORK / str(node)
    linked = subprocess.run(["ldd", PROGRAM], capture_output=True, text=True, check=False)
    libraries = re.findall(r"/\S+", linked.stdout)
    mounts = {path: path for path in [*libraries, "/etc/hosts", "/dev/null", "/dev/urandom"]} | {"/ringway": PROGRAM}
    for path, source in mounts.items():
        (root / path[1:]).parent.mkdir(parents=True, exist_ok=True)
        (root / path[1:]).touch()
        run("mount", "--bind", source, root / path[1:])
    run("mount", "--mkdir", "-t", "proc", "proc", root / "proc")
    modes = {volume["name"]: volume.get("secret", {}).get("defaultMode", 0o644) for volume in POD["volumes"]}
    for mount in CONTAINER["volumeMounts"]:
        folder = root / mount["mountPath"][1:]
        folder.mkdir()
        os.chown(folder, 0, USER["fsGroup"])
        folder.chmod(0o2755 if mount["name"] in modes else 0o2775)
        for name, text in FILES[mount["name"]].items():
            (folder / name).write_text(text)
            (folder / name).chmod(modes[mount["name"]])


def environment(node):
    for variable in CONTAINER["env"]:
        source = variable.get("valueFrom", {}).get("secretKeyRef")
        if source is None:
            yield variable["name"], variable.get("value", str(node))
        elif S3_SECRET or not source.get("optional"):
            yield variable["name"], S3_SECRET[source["key"]]


def start(node, command, **options):
    variables = dict(environment(node))
    user = f"--userspec=+{USER['runAsUser']}:+{USER['runAsGroup']}"
    enter = ["ip", "netns", "exec", f"pod{node}", "chroot", user, WORK / str(node)]
    return subprocess.Popen(enter + command, env=variables | {"PATH": os.environ["PATH"]}, **options)


def port_of(name):
    return next(port["containerPort"] for port in CONTAINER["ports"] if port["name"] == name)


def status_of(node, probe):
    request = CONTAINER[probe]["httpGet"]
    return ask(f"192.0.2.{node}:{port_of(request['port'])}", "GET", request["path"])[0]


def passes(probe):
    return all(status_of(node, probe) == 200 for node in NODES)


def ask(address, method, path):
    connection = http.client.HTTPConnection(address, timeout=30)
    try:
        connection.request(method, path)
    except ConnectionRefusedError:
        return None, b""
    answer = connection.getresponse()
    return answer.status, answer.read()


def count(query):
    status, body = ask("127.0.0.1:9090", "GET", f"/api/v1/query?query={query}")
    return len(json.loads(body)["data"]["result"]) if status == 200 else 0


def switch_s3_on(pods):
    """Follows the head of the manifest: creates the Secret, uncomments the section, and restarts one pod at a time."""
    S3_SECRET.update({"access-key": "admin", "secret-key": secrets.token_hex(20)})
    for node in NODES:
        (WORK / str(node) / "config/node.toml").write_text(re.sub(r"(?m)^#(?=\S)", "", FILES["config"]["node.toml"]))
        pods[node - 1].terminate()
        assert pods[node - 1].wait(POD["terminationGracePeriodSeconds"]) == 0
        pods[node - 1] = start(node, ["/ringway", *CONTAINER["args"]])
        until(f"all pods are ready after the restart of pod {node}", lambda: passes("readinessProbe"))


def s3(node, method, path, *arguments):
    port = port_of("s3")
    signed = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", "{access-key}:{secret-key}".format_map(S3_SECRET)]
    command = ["curl", "-fsS", "--noproxy", "*", *signed, "-X", method, *arguments, f"192.0.2.{node}:{port}{path}"]
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout


def check_s3():
    s3(1, "PUT", "/demo")
    s3(2, "PUT", "/demo/key", "--data", "hello")
    assert s3(3, "GET", "/demo/key") == "hello"
    upload = re.search("<UploadId>(.*)</UploadId>", s3(1, "POST", "/demo/large?uploads="))[1]
    s3(2, "DELETE", f"/demo/large?uploadId={upload}")
    print("the pods serve S3, and pass requests on to each other", flush=True)


def check_readiness(pods):
    """Stops all pods, and starts them with one object lost everywhere and one that the last pod has to fetch."""
    for key in ["lost", "missed"]:
        s3(1, "PUT", f"/demo/{key}", "--data", secrets.token_hex(50_000))
    folders = [WORK / str(node) / "data/node/shard-0000/segments/demo" for node in NODES]
    until("every pod has the objects", lambda: all(len(list(folder.iterdir())) == 3 for folder in folders))
    for node, pod in enumerate(pods, 1):
        status_of(node, "readinessProbe")
        time.sleep(CONTAINER["readinessProbe"]["periodSeconds"])
        status_of(node, "readinessProbe")
        pod.terminate()
        if node == 1:
            until("a pod that stops is not ready", lambda: status_of(1, "readinessProbe") == 503)
            assert s3(1, "GET", "/demo/key") == "hello"
        assert pod.wait(POD["terminationGracePeriodSeconds"]) == 0
        (folders[node - 1] / "lost").unlink()
    (folders[-1] / "missed").unlink()
    pods[:] = [start(node, ["/ringway", *CONTAINER["args"]]) for node in NODES]
    until("a lost object takes no pod out of the Service", lambda: passes("readinessProbe"))
    assert (folders[-1] / "missed").exists()
    s3(1, "DELETE", "/demo/lost")


def check_policy():
    """Only the nodes reach the port of their plain links. No plugin enforces the policy here, so it is read."""
    rules = MANIFEST["NetworkPolicy"]["spec"]["ingress"]
    sources = [rule.get("from") for rule in rules if {"port": port_of("nodes")} in rule["ports"]]
    assert sources == [[{"podSelector": MANIFEST["StatefulSet"]["spec"]["selector"]}]], sources


def main():
    check_policy()
    hosts = WORK / "hosts"
    hosts.touch()
    run("mount", "--bind", hosts, "/etc/hosts")
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    ip("link set lo up", "link add pods up type bridge", "address add 192.0.2.254/24 dev pods")
    for node in NODES:
        make_pod(node)
    pods = [start(node, ["/ringway", *CONTAINER["args"]]) for node in NODES]
    # Kubernetes publishes the name of a pod some time after its start.
    for node in NODES:
        time.sleep(2)
        assert all(pod.poll() is None for pod in pods), "the nodes wait for their names"
        with hosts.open("a") as file:
            file.write(f"192.0.2.{node} ringway-{node}.ringway ringway-{node}.ringway.default.svc\n")
    for probe in ["startupProbe", "livenessProbe", "readinessProbe"]:
        until(f"every {probe} passes", lambda probe=probe: passes(probe))

    port = port_of("admin")
    assert ask(f"192.0.2.1:{port}", "GET", "/metrics")[0] == 200
    assert [ask(f"192.0.2.1:{port}", "POST", path)[0] for path in ["/v1/change", "/v1/content"]] == [401, 401]
    switch_s3_on(pods)
    check_s3()
    check_readiness(pods)
    options = ["--web.listen-address=127.0.0.1:9090", f"--storage.tsdb.path={WORK}/metrics", "--log.level=warn"]
    subprocess.Popen(["prometheus", "--config.file=scripts/observe/prometheus-kubernetes.yaml", *options])
    until("Prometheus sees every node ready", lambda: count("ringway_node_ready==1") == len(NODES))
    pods[-1].terminate()
    assert pods[-1].wait(POD["terminationGracePeriodSeconds"]) == 0
    until("an alert names the stopped pod", lambda: count("ALERTS{alertname='RingwayDown'}") == 1)


main()

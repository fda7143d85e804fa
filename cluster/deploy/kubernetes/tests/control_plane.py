"""Starts Kubernetes on the machine: etcd, the control plane, CoreDNS, kube-proxy, containerd and a kubelet."""

import json
import secrets

from api import Api
from images import PAUSE
from machine import ADDRESS, PODS, SERVICES, Machine
from waiting import until

# A company's names for its load balancers.
BALANCER = "198.51.100.250"
OUTSIDE_NAME = "ledger.example.com"

COREFILE = f"""
.:53 {{
  bind {ADDRESS}
  hosts /dev/null {{
    {BALANCER} {OUTSIDE_NAME}
    fallthrough
  }}
  kubernetes cluster.local {{
    kubeconfig config
  }}
}}
"""

NETWORK = {
    "cniVersion": "0.4.0",
    "name": "pods",
    "plugins": [{"type": "bridge", "bridge": "pods", "ipam": {"type": "host-local", "subnet": PODS, "routes": [{"dst": SERVICES}]}}],
}

# A user namespace has no cgroups, so no limit of a pod is enforced.
CONTAINERD = """
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{pause}"
disable_apparmor = true
disable_cgroup = true
disable_hugetlb_controller = true
restrict_oom_score_adj = true
cni = {{ bin_dir = "{machine.debian}/usr/lib/cni", conf_dir = "{machine.directory}" }}
"""

KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "featureGates": {"KubeletInUserNamespace": True},
    "cgroupsPerQOS": False,
    "enforceNodeAllocatable": [],
    "failSwapOn": False,
    "localStorageCapacityIsolation": False,
    "evictionHard": {"memory.available": "1Mi"},
    "imageGCHighThresholdPercent": 100,
    "makeIPTablesUtilChains": False,
    "hairpinMode": "none",
    "address": ADDRESS,
    "clusterDNS": [ADDRESS],
    "clusterDomain": "cluster.local",
    "resolvConf": "",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    # A changed Secret reaches a pod after this time, instead of a minute.
    "syncFrequency": "4s",
}


def start(machine: Machine) -> Api:
    """Returns when the API server answers. The other programs may still be starting."""
    token = secrets.token_hex()
    config = {
        "clusters": [{"name": "test", "cluster": {"server": "https://127.0.0.1:6443", "certificate-authority": "apiserver.crt"}}],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        "current-context": "test",
    }
    files = {
        "config": json.dumps(config),
        "tokens": f"{token},admin,admin,system:masters\n",
        "Corefile": COREFILE,
        "containerd.toml": CONTAINERD.format(pause=PAUSE, machine=machine),
        "pods.conflist": json.dumps(NETWORK),
        "kubelet.yaml": json.dumps(KUBELET),
    }
    for name, text in files.items():
        machine.run("sh", "-c", f"umask 077; cat >{name}", given=text.encode())
    machine.run("openssl", "genrsa", "-out", "accounts.key")

    machine.serve("containerd", "--config=containerd.toml")
    machine.serve(
        "etcd", "--data-dir=/var/lib/etcd", "--listen-client-urls=http://127.0.0.1:2379", "--advertise-client-urls=http://127.0.0.1:2379"
    )
    machine.serve(
        "kube-apiserver",
        *("--etcd-servers=http://127.0.0.1:2379", "--bind-address=127.0.0.1", f"--advertise-address={ADDRESS}", "--cert-dir=."),
        *("--token-auth-file=tokens", "--authorization-mode=RBAC", f"--service-cluster-ip-range={SERVICES}"),
        *("--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key"),
        *("--service-account-issuer=https://cluster.example", "--kubelet-preferred-address-types=InternalIP"),
    )

    def is_ready() -> bool:
        machine.assert_servers_run()
        return machine.run("sh", "-c", "kubectl get --raw /readyz || true") == "ok"

    until("the API server is ready", is_ready)
    alone = ("--kubeconfig=config", "--leader-elect=false", "--secure-port=0")
    machine.serve("kube-controller-manager", *alone, "--root-ca-file=apiserver.crt", "--service-account-private-key-file=accounts.key")
    machine.serve("kube-scheduler", *alone)
    machine.serve("kubelet", "--config=kubelet.yaml", "--kubeconfig=config", f"--node-ip={ADDRESS}")
    # Zero leaves the kernel's settings alone.
    conntrack = ("max-per-core", "tcp-timeout-established", "tcp-timeout-close-wait")
    machine.serve("kube-proxy", "--kubeconfig=config", *(f"--conntrack-{setting}=0" for setting in conntrack))
    machine.serve("coredns")

    proxy = machine.directory / "api.socket"
    machine.serve("kubectl", "proxy", f"--unix-socket={proxy}")
    until("kubectl is a proxy", proxy.exists)
    return Api(proxy)

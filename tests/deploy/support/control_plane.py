"""A real etcd, kube-apiserver, kube-controller-manager, kube-scheduler and CoreDNS, in the test's network."""

import json
import os
import secrets

from .network import GATEWAY
from .tools import http, run, until

URL = f"https://{GATEWAY}:6443"
DEFAULT = "/api/v1/namespaces/default"
SERVICES, PODS = "10.48.0.0/24", "10.49.0.0/24"
# With the cache that kubeadm sets up.
COREFILE = """. {{
  kubernetes cluster.local {{
    kubeconfig {kubeconfig} test
    ttl 30
  }}
  cache 30
}}
"""


class ControlPlane:
    def __init__(self, network):
        self.network, self.token = network, secrets.token_hex()
        files = network.directory / "control-plane"
        files.mkdir()
        (files / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        run("openssl", "genrsa", "-out", files / "key")
        self._start("etcd", f"--data-dir={files}/etcd")
        self._start(
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            "--kubelet-preferred-address-types=InternalIP",
            f"--advertise-address={GATEWAY}",
            f"--service-cluster-ip-range={SERVICES}",
            f"--cert-dir={files}",
            f"--token-auth-file={files}/tokens",
            f"--service-account-issuer={URL}",
            f"--service-account-key-file={files}/key",
            f"--service-account-signing-key-file={files}/key",
        )
        run("kubectl", "config", "set-cluster", "test", f"--server={URL}", "--insecure-skip-tls-verify")
        run("kubectl", "config", "set-credentials", "test", f"--token={self.token}")
        run("kubectl", "config", "set-context", "test", "--cluster=test", "--user=test")
        run("kubectl", "config", "use-context", "test")
        until("the API server is ready", lambda: run("kubectl", "get", "--raw=/readyz"))
        kubeconfig = os.environ["KUBECONFIG"]
        for program in ["kube-controller-manager", "kube-scheduler"]:
            self._start(program, f"--kubeconfig={kubeconfig}", "--secure-port=0", "--leader-elect=false")
        (files / "Corefile").write_text(COREFILE.format(kubeconfig=kubeconfig))
        self._start("coredns", f"-conf={files}/Corefile")
        until("the controllers run", lambda: self.ask(f"{DEFAULT}/serviceaccounts/default"))
        run("kubectl", "label", "namespace/default", "pod-security.kubernetes.io/enforce=restricted")

    def ask(self, path, method="GET", body=None):
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        return json.loads(http(URL + path, body and json.dumps(body), method=method, headers=headers))

    def endpoints(self):
        """The addresses to which each Service leads."""
        found = {}
        for part in self.ask("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices")["items"]:
            ready = [one["addresses"][0] for one in part["endpoints"] or [] if one["conditions"]["ready"]]
            found.setdefault(part["metadata"]["labels"]["kubernetes.io/service-name"], []).extend(ready)
        return found

    def _start(self, *command):
        self.network.start(command[0], *command)

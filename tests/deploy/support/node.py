"""A node of Kubernetes with the real kubelet. That changes the kernel's settings, so it runs in qemu."""

import json
import re
from pathlib import Path

from .control_plane import PODS, SERVICES, ControlPlane
from .network import GATEWAY
from .tools import ROOT, run, until

BUILT = ROOT / "target/deploy/guest"
NAME = "machine"
# As many as machine/node.sh makes.
VOLUMES = 40


def boot(api: ControlPlane, images: Path) -> None:
    address = api.network.address()
    cable = "tuntap add cable mode tap\nlink set cable master switch up\n"
    routes = f"route add {PODS} via {address}\nroute add {SERVICES} via {address}\n"
    run("ip", "-batch", "-", stdin=cable + routes)

    kernel = "root=/dev/nvme0n1 rootwait rw init=/init console=ttyS0 quiet panic=-1"
    # These spare the emulator work. A busy host must not make the kernel distrust its fastest clock.
    kernel += " mitigations=off preempt=none init_on_alloc=0 audit=0 no_timer_check tsc=reliable"
    kernel += f" TOKEN={api.token} ADDRESS={address} GATEWAY={GATEWAY} PODS={PODS}"
    # qemu runs with its own libraries, so the host needs none.
    usr = BUILT / "qemu/usr"
    [loader] = usr.glob("lib/*-linux-gnu/ld-linux*")
    qemu = [loader, "--library-path", loader.parent, usr / "bin/qemu-system-x86_64"]
    qemu += ["-L", usr / "share/qemu", "-L", usr / "share/seabios", "-kernel", BUILT / "vmlinuz", "-append", kernel]
    qemu += ["-drive", f"file={BUILT}/root,format=raw,snapshot=on,if=none,id=root"]
    qemu += ["-drive", f"file={images},format=raw,snapshot=on,if=virtio"]
    options = f"""{accelerators()} -smp 2 -m 6G -nodefaults -display none -no-reboot
        -chardev stdio,id=log,mux=on -serial chardev:log -device virtio-serial -device virtconsole,chardev=log
        -device nvme,drive=root,serial=root
        -netdev tap,id=cable,ifname=cable,script=no,downscript=no -device virtio-net-pci,netdev=cable,romfile="""
    process = api.network.start(NAME, *qemu, *options.split())

    run("kubectl", "create", "-f", "-", stdin="".join(json.dumps(volume(number)) for number in range(VOLUMES)))

    def is_ready() -> bool:
        assert process.poll() is None, f"the node has stopped: see {NAME}.log"
        return not api.ask(f"/api/v1/nodes/{NAME}")["spec"].get("taints")

    until("the node is ready", is_ready)


def accelerators() -> str:
    """Without the processor's help, /dev/kvm may open and yet fail to run this kernel."""
    has_help = re.search(r"\b(vmx|svm)\b", Path("/proc/cpuinfo").read_text())
    return "-accel kvm " * bool(has_help) + "-accel tcg,tb-size=1024 -cpu Westmere"


def volume(number: int) -> dict:
    here = {"key": "kubernetes.io/hostname", "operator": "In", "values": [NAME]}
    spec = {
        "storageClassName": "fast" if number < 5 else "",
        "capacity": {"storage": "1Ti"},
        "accessModes": ["ReadWriteOnce"],
        "local": {"path": f"/srv/volumes/{number}"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
    }
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": str(number)}, "spec": spec}


def files(claim: str, folder: str) -> list[str]:
    """The names in a folder of the claim's volume."""
    number = run("kubectl", "get", f"pvc/{claim}", "--output=jsonpath={.spec.volumeName}")
    listing = run("kubectl", "get", f"--raw=/api/v1/nodes/{NAME}/proxy/logs/volumes/{number}/{folder}/")
    return re.findall(r">([^<>/]+)/?</a>", listing)

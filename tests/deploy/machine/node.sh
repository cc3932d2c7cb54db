#!/bin/bash
# Process 1 of the virtual machine, which makes it a node of Kubernetes. The kernel's command line sets TOKEN, for the
# API server, and ADDRESS, GATEWAY and PODS, for the network.
set -euo pipefail
mount -t cgroup2 none /sys/fs/cgroup
# In the top group, each thread of the kubelet would weigh more than all pods together, which have 79.
echo +cpu > /sys/fs/cgroup/cgroup.subtree_control
mkdir /sys/fs/cgroup/system
echo 40 > /sys/fs/cgroup/system/cpu.weight
echo $$ > /sys/fs/cgroup/system/cgroup.procs
mount -t tmpfs none /run
mount --make-rshared /
modprobe -a virtio_console virtio_net overlay br_netfilter veth nf_conntrack
hostname machine
ip -batch - << EOF
link set lo up
link set eth0 up
address add $ADDRESS/24 dev eth0
route add default via $GATEWAY
EOF
: > /etc/resolv.conf
echo 1 > /proc/sys/net/ipv4/ip_forward

# Each volume looks like a new file system. The kubelet serves /var/log, so that tests can read them there.
mkdir -p /srv/volumes/{0..39}/lost+found /etc/cni/net.d
ln -s /srv/volumes /var/log/volumes

cat > /etc/cni/net.d/pods.conflist << EOF
{"cniVersion": "1.0.0", "name": "pods", "plugins": [
  {"type": "bridge", "isDefaultGateway": true, "hairpinMode": true, "ipam": {"type": "host-local", "subnet": "$PODS"}}
]}
EOF
cat > /etc/containerd/config.toml << EOF
version = 2
root = "/srv/containerd"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "registry.example.com/pause:1"
cni.bin_dir = "/usr/lib/cni"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options.BinaryName = "crun"
EOF
cat > /etc/kubeconfig << EOF
current-context: test
contexts: [{name: test, context: {cluster: test, user: test}}]
clusters: [{name: test, cluster: {server: "https://$GATEWAY:6443", insecure-skip-tls-verify: true}}]
users: [{name: test, user: {token: "$TOKEN"}}]
EOF
cat > /etc/kubelet.yaml << EOF
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [$GATEWAY]
clusterDomain: cluster.local
makeIPTablesUtilChains: false
localStorageCapacityIsolation: false
EOF

# Under emulation, the serial port, switches between threads, garbage, statistics and post-quantum TLS would take the
# time that the pods need.
exec &> /dev/hvc0
chrt --batch --pid 0 $$
export GOGC=400 GOMAXPROCS=1 GODEBUG=tlsmlkem=0
containerd --log-level warn &
/srv/kube-proxy --kubeconfig /etc/kubeconfig --proxy-mode nftables --conntrack-max-per-core 0 &
until [ -S /run/containerd/containerd.sock ]; do sleep 0.2; done
/srv/kubelet --config /etc/kubelet.yaml --kubeconfig /etc/kubeconfig --housekeeping-interval 5m --node-labels disk=fast

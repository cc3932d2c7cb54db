# docs/operate/kubernetes.md explains the steps. RELEASE stands for the name of the Helm release.

image:
  # Required. The project publishes no image, so build deploy/docker/Dockerfile and push it.
  repository: ""
  # By default the chart's appVersion.
  tag: ""
  # Names of Secrets.
  pullSecrets: []

# Required: the members that this release runs, such as {alice: {}}. Each may have these keys:
#   secret:        its Secret with vote.pem and transport.pem; by default RELEASE-NAME
#   nodeSelector:  labels of the machines on which it may run
#   loadBalancer:  {} for an address outside the cluster; may have annotations and sourceRanges
members: {}

# Stops a member, and runs one command on its volume: --set tasks.alice="node recover".
# Never keep a task in a file of values.
tasks: {}

# The ConfigMap with genesis.toml; by default RELEASE.
ledgerConfigMap: ""

# With TLS, each member's Secret also holds tls.pem and tls-key.pem, and the ConfigMap trust.pem.
tls: true

# A Secret with client.pem. The proxy signs with it, and so do commands in a node's container.
clientSecret: ""

# Settings of the nodes, such as QUORATE_STORAGE__RETAIN_BLOCKS: "100000". The member's Secret is
# at /keys, and its volume at /data.
env: {}

# Who may reach the nodes, as in `from` of a NetworkPolicy; by default everybody. A list must
# include clients, Prometheus, and the members outside this release. Behind a load balancer, the
# policy may see only your machines' addresses.
allowFrom: []

storage:
  size: 20Gi
  # By default the cluster's default class.
  className: ""

resources:
  requests: {cpu: 500m, memory: 512Mi}

# How long a node may load its data before Kubernetes restarts it.
startMinutes: 60

# How many of this release's members may be away after an eviction. 0 makes a drain wait for you.
maxUnavailable: 1

# No two members run on machines with the same value of this label. "" lets them share a machine.
spreadBy: kubernetes.io/hostname
tolerations: []
podAnnotations: {}

proxy:
  # A port for each protocol to serve: etcd, consul or kubernetes. With none, there is no proxy.
  ports: {}
  # Who may reach these ports, as in `from` of a NetworkPolicy. Required with a proxy.
  allowFrom: []
  # More options of `quorate proxy`, such as [--scope, "shop/*"].
  args: []
  resources:
    requests: {cpu: 100m, memory: 512Mi}

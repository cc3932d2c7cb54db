# docs/operate/kubernetes.md explains the steps. RELEASE stands for the name of the Helm release.

image:
  # Required. The project publishes no image, so build deploy/docker/Dockerfile and push it.
  repository: ""
  # By default the chart's appVersion.
  tag: ""
  # Names of Secrets.
  pullSecrets: []

# Required: the members that this release runs, such as {alice: {}}. Each may have these keys:
#   secret:        its Secret with vote.pem and transport.pem; by default RELEASE-NAME. If a reopening
#                  has left the file OPENING beside these keys, the Secret must hold that too.
#   nodeSelector:  labels of the machines on which it may run
#   loadBalancer:  {} for an address outside the cluster; may have annotations and sourceRanges
members: {}

# Stops a member, and runs one command on its volume: --set tasks.alice="node recover".
# The task "shell" starts the pod RELEASE-NAME-shell instead, through which files enter and leave.
tasks: {}

# A time such as "2027-01-31T12:00:00Z", after which the chart refuses tasks. Set it whenever tasks
# are in a file of values, as with Argo CD, so that going back to that file cannot repeat them.
tasksUntil: ""

# The image of the shell pods. It needs sh, tar and GNU coreutils.
shellImage: debian:bookworm-slim

# The ConfigMap with genesis.toml; by default RELEASE.
ledgerConfigMap: ""

# With TLS, each member's Secret also holds tls.pem and tls-key.pem, and the ConfigMap trust.pem.
# false sets api.plain, and suits only a network that you trust.
tls: true

# A Secret with client.pem. The proxy signs with it, and so do commands in a node's container.
clientSecret: ""

# Settings of the nodes, such as QUORATE_STORAGE__CACHE_MIB: "256". The member's Secret is
# at /keys, and its volume at /data.
env: {}

# Who may reach the nodes, as in `from` of a NetworkPolicy; by default everybody. A list must
# include clients, Prometheus, and the members outside this release. Behind a load balancer, the
# policy may see only your machines' addresses.
allowFrom: []

storage:
  # With four members and 5 small writes a second, blocks take 0.45 GB a day, so 20Gi are full within
  # 48 days. docs/operate/checklist.md has the formula.
  # With a proxy that serves more than http, add twice the sum of its data and its --history-mib.
  size: 20Gi
  # For how many days a node keeps blocks, with their receipts and topic entries; by default for ever.
  # retainDays: 30
  # By default the cluster's default class.
  className: ""

# With a schedule or a claim, each member's backup is /backups/NAME, also for its tasks.
backup:
  # When to add the new blocks, as in a CronJob: "17 * * * *".
  schedule: ""
  # Each member gets a volume for its backup; by default of the same size and class as `storage`.
  # A backup ignores retainDays, so it needs room for all days of the ledger.
  size: ""
  className: ""
  # Or name your own PersistentVolumeClaim, which all members' machines can mount at once.
  claim: ""
  # Starts the pod RELEASE-NAME-backups beside each running member, to copy its backup out.
  shell: false
  # For backups and shells. They must fit on the member's machine, beside the node.
  resources:
    requests: {cpu: 100m, memory: 256Mi}

# More volumes for nodes, tasks, backups and shells, as in a pod and its container. A mount at /tmp
# replaces the chart's temporary folder, which for nodes and tasks lies on the member's volume.
extraVolumes: []
extraVolumeMounts: []

resources:
  requests: {cpu: 500m, memory: 512Mi}

# How long a node may load its data before Kubernetes restarts it.
startMinutes: 60

# How many of this release's members may be away after an eviction. 0 makes a drain wait for you.
# By default 1 if the release's other members are a quorum, and else 0.
# maxUnavailable: 1

# How many members a commit needs, as `quorate status` says. Set it if the ledger has members outside
# this release, so that the disruption budget does not count on them.
# quorum: 3

# No two members run on machines with the same value of this label. "" lets them share a machine.
spreadBy: kubernetes.io/hostname
tolerations: []
podAnnotations: {}

proxy:
  # A port for each protocol to serve: http, etcd, consul or kubernetes, as in {http: 7300}. With none,
  # there is no proxy. All but http need the application coord.
  ports: {}
  # Who may reach these ports, as in `from` of a NetworkPolicy. By default anybody.
  allowFrom: []
  # A Secret with tls.crt and tls.key, as `kubectl create secret tls` makes it. The ports accept only
  # TLS. A proxy needs this Secret, and at least one of the next two.
  tlsSecret: ""
  # A Secret with ca.crt. Clients then need a certificate from one of its authorities, which no list
  # in that file revokes.
  clientsSecret: ""
  # A Secret with users.toml, from `quorate password set`. Clients of http and etcd must then log in.
  usersSecret: ""
  # A port for probes and metrics alone, without TLS. It is open to the same clients as the nodes.
  # metricsPort: 2381
  # More options of `quorate proxy`, such as [--scope, "shop/*"].
  args: []
  resources:
    requests: {cpu: 100m, memory: 512Mi}

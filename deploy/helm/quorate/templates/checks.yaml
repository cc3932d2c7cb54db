{{- /* Refuses values that have the right types, but cannot work. */}}
{{- if not .Values.image.repository }}
  {{- fail "image.repository is missing: build deploy/docker/Dockerfile, push the image, and name it here" }}
{{- end }}
{{- if regexMatch "[:@][^/]*$" (trimSuffix "@sha256" .Values.image.repository) }}
  {{- fail "image.repository has a tag or a digest: move it to image.tag, as TAG or TAG@sha256:DIGEST" }}
{{- end }}
{{- if not .Values.members }}
  {{- fail "members is empty: name the members that this release runs, as in members: {alice: {}}" }}
{{- end }}

{{- $owners := dict }}
{{- range $name, $member := .Values.members }}
  {{- $full := printf "%s-%s" $.Release.Name $name }}
  {{- if not (regexMatch "^[a-z][a-z0-9-]{0,50}[a-z0-9]$" $full) }}
    {{- fail (printf "members.%s: %q must be a host name of at most 52 small letters, digits and hyphens" $name $full) }}
  {{- end }}
  {{- if regexMatch "^proxy$|-external$" $name }}
    {{- fail (printf "members.%s: the chart needs this name for another Service, so choose another" $name) }}
  {{- end }}
  {{- $secret := $member.secret | default $full }}
  {{- if eq $secret ($.Values.clientSecret | default "") }}
    {{- fail (printf "clientSecret is the Secret of %s: every container could read that member's keys" $name) }}
  {{- end }}
  {{- with get $owners $secret }}
    {{- fail (printf "%s and %s have the same Secret, %s: each member needs its own keys" . $name $secret) }}
  {{- end }}
  {{- $_ := set $owners $secret $name }}
{{- end }}

{{- range $name, $_ := .Values.tasks }}
  {{- if not (hasKey $.Values.members $name) }}
    {{- fail (printf "tasks.%s: members has no such member" $name) }}
  {{- end }}
{{- end }}

{{- if and .Values.tasksUntil (.Values.tasks | default dict | values | compact) }}
  {{- if now.After (mustToDate "2006-01-02T15:04:05Z07:00" .Values.tasksUntil) }}
    {{- fail "tasksUntil has passed, so these tasks may have run before: remove them, or set a later time" }}
  {{- end }}
{{- end }}

{{- if and (.Values.backup).shell (not (include "quorate.backupClaim" (list . ""))) }}
  {{- fail "backup.shell has no backups to show: set backup.schedule or backup.claim" }}
{{- end }}
{{- $own := list "data" "config" "ledger" "keys" "client" }}
{{- if include "quorate.backupClaim" (list . "") }}{{ $own = append $own "backups" }}{{ end }}
{{- $extra := list }}
{{- range .Values.extraVolumes }}
  {{- if has .name (concat $own $extra (include "quorate.proxySecrets" $ | fromJson | keys)) }}
    {{- fail (printf "extraVolumes: the name %s is taken, so choose another" .name) }}
  {{- end }}
  {{- $extra = append $extra .name }}
{{- end }}
{{- range .Values.extraVolumeMounts }}
  {{- if not (has .name $extra) }}
    {{- fail (printf "extraVolumeMounts: extraVolumes has no volume %s" .name) }}
  {{- end }}
  {{- if has (clean .mountPath | trimPrefix "/") (append $own "data/data") }}
    {{- fail (printf "extraVolumeMounts: the chart uses %s, so choose another path" .mountPath) }}
  {{- end }}
{{- end }}

{{- $spare := max 1 (div (sub (len .Values.members) 1) 3) }}
{{- with .Values.quorum }}{{ $spare = max 0 (sub (len $.Values.members) (max 2 .)) }}{{ end }}
{{- if gt (int .Values.maxUnavailable) $spare }}
  {{- fail (printf "maxUnavailable may be at most %d, or a drain could stop the ledger" $spare) }}
{{- end }}
{{- if (.Values.env).QUORATE_API__TLS_CLIENTS }}
  {{- fail "env.QUORATE_API__TLS_CLIENTS cannot work, because the probes of Kubernetes have no client certificate" }}
{{- end }}

{{- if .Values.proxy.ports }}
  {{- if not .Values.clientSecret }}
    {{- fail "clientSecret is missing: the proxy needs a Secret with client.pem" }}
  {{- end }}
  {{- $ports := append (values .Values.proxy.ports) 7238 | toStrings }}
  {{- if ne (len $ports) (len (uniq $ports)) }}
    {{- fail "proxy.ports must differ from each other, and from the node's port, 7238" }}
  {{- end }}
  {{- if has (include "quorate.proxyMetrics" .) $ports }}
    {{- fail "proxy.metricsPort, by default 2381, must differ from proxy.ports and from the node's port, 7238" }}
  {{- end }}
  {{- with .Values.proxy }}
    {{- if and .clientsSecret (not .tlsSecret) }}
      {{- fail "proxy.clientsSecret needs proxy.tlsSecret: clients show their certificates only over TLS" }}
    {{- end }}
    {{- if and .usersSecret (not .ports.etcd) (not .ports.http) }}
      {{- fail "proxy.usersSecret needs proxy.ports.etcd or proxy.ports.http: only their clients can log in" }}
    {{- end }}
    {{- if and .usersSecret (omit .ports "etcd" "http") (not .clientsSecret) }}
      {{- fail "the other ports would bypass proxy.usersSecret: serve only etcd and http, or set proxy.clientsSecret" }}
    {{- end }}
    {{- if not (or .clientsSecret .usersSecret) }}
      {{- fail "whoever reaches the proxy would write with its key, and a cluster may ignore a NetworkPolicy: set proxy.tlsSecret, with proxy.clientsSecret or proxy.usersSecret" }}
    {{- end }}
    {{- if not .tlsSecret }}
      {{- fail "proxy.usersSecret needs proxy.tlsSecret: passwords would travel in plain" }}
    {{- end }}
  {{- end }}
  {{- range include "quorate.proxySecrets" . | fromJson }}
    {{- with get $owners . }}
      {{- fail (printf "the proxy has the Secret of %s: every proxy could read that member's keys" .) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* What all pods of a member share. Takes a list: the root, the member's name, and its volumes. */}}
{{- define "quorate.pod" -}}
{{- $name := index . 1 }}
{{- $isBeside := eq (first (last .)) "backups" }}
{{- with first . }}
{{- $member := get .Values.members $name -}}
automountServiceAccountToken: false
# Links to Services could set variables that begin with QUORATE_.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with $member.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- if $isBeside }}
# Only one machine at a time can mount the member's volumes.
affinity:
  podAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels: {{- include "quorate.replicas" . | nindent 12 }}
            quorate/member: {{ quote $name }}
{{- else if .Values.spreadBy }}
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: {{ quote .Values.spreadBy }}
        labelSelector:
          matchLabels: {{- include "quorate.labels" . | nindent 12 }}
{{- end }}
{{- end }}
{{ include "quorate.volumes" . }}
{{- end }}

{{- define "quorate.confined" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- /* What all containers with the program share. Takes a list: the root, and further variables. */}}
{{- define "quorate.container" -}}
{{- $root := first . }}
{{- $values := $root.Values }}
{{- $env := dict "QUORATE_GENESIS" "/ledger/genesis.toml" "XDG_STATE_HOME" "/data/state" }}
{{- if $values.tls }}{{ $_ := set $env "QUORATE_TLS_TRUST" "/ledger/trust.pem" }}{{ end }}
{{- if $values.clientSecret }}{{ $_ := set $env "QUORATE_KEY" "/client/client.pem" }}{{ end -}}
image: "{{ $values.image.repository }}:{{ $values.image.tag | default $root.Chart.AppVersion }}"
terminationMessagePolicy: FallbackToLogsOnError
{{ include "quorate.confined" . }}
env:
  {{- range $name, $value := mergeOverwrite $env (last .) }}
  - {name: {{ quote $name }}, value: {{ quote $value }}}
  {{- end }}
{{- end }}

{{- /* A container with the files of a node. Takes the same list as its pod. */}}
{{- define "quorate.node" -}}
{{- $root := first . }}
{{- $env := dict "QUORATE_CONFIG" "/config/quorate.toml" "QUORATE_DAMAGED_STORE_EXIT" "9" }}
{{- /* A variable changes together with the image. The ConfigMap would also reach pods that still run an older one. */}}
{{- if not $root.Values.tls }}{{ $_ := set $env "QUORATE_API__PLAIN" "true" }}{{ end }}
{{- with $root.Values.storage.retainDays }}{{ $_ := set $env "QUORATE_STORAGE__RETAIN_DAYS" (toString .) }}{{ end -}}
{{ include "quorate.container" (list $root (mergeOverwrite $env ($root.Values.env | default dict))) }}
resources: {{ toJson $root.Values.resources }}
{{ include "quorate.mounts" . }}
{{- end }}

{{- /* A pod that waits for `kubectl exec` and `kubectl cp`. Takes the same list. */}}
{{- define "quorate.shell" -}}
{{ include "quorate.pod" . }}
terminationGracePeriodSeconds: 1
containers:
  - name: shell
    image: {{ (first .).Values.shellImage | default "debian:bookworm-slim" | quote }}
    command: [sleep, infinity]
    workingDir: /{{ first (last .) }}
    resources: {{ toJson (((first .).Values.backup).resources | default dict) }}
    {{- include "quorate.confined" . | nindent 4 }}
    {{- include "quorate.mounts" . | nindent 4 }}
{{- end }}

{{- /* The pod of a task's Job. Takes a list: the root, and the member's name. */}}
{{- define "quorate.task" -}}
{{- $pod := append . (list "data" "config" "keys" "client" "backups") -}}
{{ include "quorate.pod" $pod }}
restartPolicy: Never
containers:
  - name: task
    args: {{ get (first .).Values.tasks (last .) | splitList " " | compact | toJson }}
    {{- include "quorate.node" $pod | nindent 4 }}
{{- end }}

{{- /*
The name of that Job. A Job cannot change, so each revision has its own. `helm template`, which Argo CD
uses, sees no cluster and calls every revision 1, so there a hash tells the Jobs apart.
*/}}
{{- define "quorate.job" -}}
{{- $root := first . -}}
{{ $root.Release.Name }}-{{ last . }}-{{ $root.Release.Revision }}
{{- if and (eq $root.Release.Revision 1) (not (include "quorate.genesis" $root)) -}}
-{{ print (include "quorate.task" .) $root.Values.tasksUntil | sha256sum | trunc 8 }}
{{- end }}
{{- end }}

{{- /* The text of the genesis, if Helm can see it in the cluster. */}}
{{- define "quorate.genesis" -}}
{{ lookup "v1" "ConfigMap" .Release.Namespace (.Values.ledgerConfigMap | default .Release.Name) | dig "data" "genesis.toml" "" }}
{{- end }}

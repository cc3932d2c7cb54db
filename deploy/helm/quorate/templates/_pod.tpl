{{- /* What the pods of a replica and of its task share. Takes a list: the root, and the member's name. */}}
{{- define "quorate.pod" -}}
{{- $name := last . }}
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
{{- if .Values.spreadBy }}
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: {{ quote .Values.spreadBy }}
        labelSelector:
          matchLabels: {{- include "quorate.labels" . | nindent 12 }}
{{- end }}
volumes:
  - name: data
    persistentVolumeClaim: {claimName: {{ .Release.Name }}-{{ $name }}}
  - name: config
    configMap: {name: {{ .Release.Name }}-config}
  - name: ledger
    configMap: {name: {{ .Values.ledgerConfigMap | default .Release.Name | quote }}}
  # 288 is the mode 0440. Quorate refuses keys with the default, 0644.
  - name: keys
    secret: {secretName: {{ $member.secret | default (printf "%s-%s" .Release.Name $name) | quote }}, defaultMode: 288}
  {{- with .Values.clientSecret }}
  - name: client
    secret: {secretName: {{ quote . }}, defaultMode: 288}
  {{- end }}
{{- end }}
{{- end }}

{{- /* What all containers share. Takes a list: the root, and further variables. */}}
{{- define "quorate.container" -}}
{{- $root := first . }}
{{- $values := $root.Values }}
{{- $env := dict "QUORATE_GENESIS" "/ledger/genesis.toml" "XDG_STATE_HOME" "/data/state" }}
{{- if $values.tls }}{{ $_ := set $env "QUORATE_TLS_TRUST" "/ledger/trust.pem" }}{{ end }}
{{- if $values.clientSecret }}{{ $_ := set $env "QUORATE_KEY" "/client/client.pem" }}{{ end -}}
image: "{{ $values.image.repository }}:{{ $values.image.tag | default $root.Chart.AppVersion }}"
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
env:
  {{- range $name, $value := mergeOverwrite $env (last .) }}
  - {name: {{ quote $name }}, value: {{ quote $value }}}
  {{- end }}
{{- end }}

{{- /* A container with the files of a node. */}}
{{- define "quorate.node" -}}
{{- $env := dict "QUORATE_CONFIG" "/config/quorate.toml" "QUORATE_DAMAGED_STORE_EXIT" "9" -}}
{{ include "quorate.container" (list . (mergeOverwrite $env (.Values.env | default dict))) }}
resources: {{ toJson .Values.resources }}
volumeMounts:
  - {name: data, mountPath: /data}
  - {name: config, mountPath: /config, readOnly: true}
  - {name: ledger, mountPath: /ledger, readOnly: true}
  - {name: keys, mountPath: /keys, readOnly: true}
  {{- if .Values.clientSecret }}
  - {name: client, mountPath: /client, readOnly: true}
  {{- end }}
{{- end }}

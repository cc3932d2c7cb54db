{{- /* The claim with a member's backup, if there is one. Takes a list: the root, and the member's name. */}}
{{- define "quorate.backupClaim" -}}
{{- $backup := (first .).Values.backup | default dict }}
{{- if $backup.claim }}{{ $backup.claim }}
{{- else if $backup.schedule }}{{ (first .).Release.Name }}-{{ last . }}.backups
{{- end }}
{{- end }}

{{- /* Takes a list: the root, the member's name, and the names of the volumes that a pod may have. */}}
{{- define "quorate.volumes" -}}
{{- $name := index . 1 }}
{{- $wanted := last . }}
{{- with first . }}
{{- $full := printf "%s-%s" .Release.Name $name }}
{{- $backups := include "quorate.backupClaim" (list . $name) -}}
volumes:
  {{- if has "data" $wanted }}
  - name: data
    persistentVolumeClaim: {claimName: {{ $full }}}
  {{- end }}
  {{- if has "config" $wanted }}
  - name: config
    configMap: {name: {{ .Release.Name }}-config}
  - name: ledger
    configMap: {name: {{ .Values.ledgerConfigMap | default .Release.Name | quote }}}
  {{- end }}
  {{- if has "keys" $wanted }}
  # 288 is the mode 0440. Quorate refuses keys with the default, 0644.
  - name: keys
    secret: {secretName: {{ (get .Values.members $name).secret | default $full | quote }}, defaultMode: 288}
  {{- end }}
  {{- if and (has "client" $wanted) .Values.clientSecret }}
  - name: client
    secret: {secretName: {{ quote .Values.clientSecret }}, defaultMode: 288}
  {{- end }}
  {{- if has "proxy" $wanted }}
  {{- range $volume, $secret := include "quorate.proxySecrets" . | fromJson }}
  - name: {{ $volume }}
    secret: {secretName: {{ quote $secret }}, defaultMode: 288}
  {{- end }}
  {{- end }}
  {{- if and (has "backups" $wanted) $backups }}
  - name: backups
    persistentVolumeClaim: {claimName: {{ quote $backups }}}
  {{- end }}
  {{- range .Values.extraVolumes }}
  - {{ toJson . }}
  {{- end }}
{{- end }}
{{- end }}

{{- /* Mounts those volumes, and takes the same list. The first of them also holds /tmp. */}}
{{- define "quorate.mounts" -}}
{{- $values := (first .).Values }}
{{- $home := first (last .) }}
{{- $extra := list }}
{{- range $values.extraVolumes }}{{ $extra = append $extra .name }}{{ end -}}
volumeMounts:
  {{- range (include "quorate.volumes" . | fromYaml).volumes }}
  {{- if not (has .name $extra) }}
  - {name: {{ .name }}, mountPath: /{{ .name }}{{ if not (eq .name $home "backups") }}, readOnly: true{{ end }}}
  {{- end }}
  {{- end }}
  {{- $paths := list }}
  {{- range $values.extraVolumeMounts }}
  {{- $paths = append $paths (clean .mountPath) }}
  - {{ toJson . }}
  {{- end }}
  {{- if not (has "/tmp" $paths) }}
  # Temporary files can be as large as the state. An emptyDir would also make `kubectl drain` refuse.
  - {name: {{ $home }}, mountPath: /tmp, subPath: .tmp}
  {{- end }}
{{- end }}

{{- define "quorate.labels" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- /* Selects the pods of replicas, and not those of tasks. */}}
{{- define "quorate.replicas" -}}
{{ include "quorate.labels" . }}
app.kubernetes.io/component: replica
{{- end }}

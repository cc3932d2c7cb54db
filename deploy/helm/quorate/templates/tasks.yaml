{{- /* A member does not run while it has a task, so nobody can forget `node init` in the values. */}}
{{- range $name, $task := .Values.tasks }}
{{- if and $task (hasKey $.Values.members $name) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  # A Job cannot change, so each revision has its own.
  name: {{ $.Release.Name }}-{{ $name }}-{{ $.Release.Revision }}
  labels: {{- include "quorate.labels" $ | nindent 4 }}
spec:
  # The first attempt can find the directory locked by the node, which is still stopping.
  backoffLimit: 3
  template:
    metadata:
      labels: {{- include "quorate.labels" $ | nindent 8 }}
        app.kubernetes.io/component: task
    spec: {{- include "quorate.pod" (list $ $name) | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: task
          args: {{ splitList " " $task | compact | toJson }}
          {{- include "quorate.node" $ | nindent 10 }}
{{- end }}
{{- end }}

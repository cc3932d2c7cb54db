{{- with .Values.proxy.ports }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-proxy
  labels: {{- include "quorate.labels" $ | nindent 4 }}
spec:
  {{- if omit . "http" }}
  # Each proxy has its own history, so a client should stay with one.
  sessionAffinity: ClientIP
  {{- end }}
  selector: {{- include "quorate.replicas" $ | nindent 4 }}
  ports:
    {{- range $protocol, $port := . }}
    - {name: {{ $protocol }}, port: {{ $port }}, targetPort: {{ $protocol }}, protocol: TCP}
    {{- end }}
{{- end }}

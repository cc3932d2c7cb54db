{{- /* The policy exists without a proxy too: old pods keep theirs until they restart. */ -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ quote .Release.Name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "quorate.replicas" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 7238, protocol: TCP}
        - {port: 7238, protocol: UDP}
        {{- with include "quorate.proxyMetrics" . }}
        - {port: {{ . }}, protocol: TCP}
        {{- end }}
      {{- with .Values.allowFrom }}
      from:
        - podSelector:
            matchLabels: {{- include "quorate.labels" $ | nindent 14 }}
        {{- toYaml . | nindent 8 }}
        {{- if ($.Values.backup).schedule }}
        - podSelector:
            matchLabels: {{- include "quorate.backups" $ | nindent 14 }}
        {{- end }}
      {{- end }}
{{- with .Values.proxy.ports }}
    - from: {{ toJson ($.Values.proxy.allowFrom | default list) }}
      ports:
        {{- range . }}
        - {port: {{ . }}, protocol: TCP}
        {{- end }}
{{- end }}

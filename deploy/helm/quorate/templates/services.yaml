{{- define "quorate.service" -}}
# A node becomes ready only after the others have reached it.
publishNotReadyAddresses: true
selector: {{- include "quorate.replicas" (first .) | nindent 2 }}
  quorate/member: {{ last . | quote }}
ports:
  - {name: api, port: 7238, protocol: TCP}
  - {name: peer, port: 7238, protocol: UDP}
{{- end }}

{{- range $name, $member := .Values.members }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-{{ $name }}
  labels: {{- include "quorate.labels" $ | nindent 4 }}
spec:
  clusterIP: None
  {{- include "quorate.service" (list $ $name) | nindent 2 }}
{{- if hasKey $member "loadBalancer" }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-{{ $name }}-external
  labels: {{- include "quorate.labels" $ | nindent 4 }}
  {{- with $member.loadBalancer.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: LoadBalancer
  {{- with $member.loadBalancer.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  {{- include "quorate.service" (list $ $name) | nindent 2 }}
{{- end }}
{{- end }}

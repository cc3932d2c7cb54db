{{- /* Each member has its own StatefulSet, so that no pod can read the keys of another. */}}
{{- $scheme := ternary "HTTPS" "HTTP" .Values.tls }}
{{- $metrics := include "quorate.proxyMetrics" . }}
{{- range $name, $_ := .Values.members }}
{{- $pod := list $ $name (list "data" "config" "keys" "client") }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $.Release.Name }}-{{ $name }}
  labels: {{- include "quorate.labels" $ | nindent 4 }}
    quorate/member: {{ quote $name }}
spec:
  replicas: {{ if get ($.Values.tasks | default dict) $name }}0{{ else }}1{{ end }}
  serviceName: {{ $.Release.Name }}-{{ $name }}
  # A rolling update would restart all members at once.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {{- include "quorate.replicas" $ | nindent 6 }}
      quorate/member: {{ quote $name }}
  template:
    metadata:
      labels: {{- include "quorate.replicas" $ | nindent 8 }}
        quorate/member: {{ quote $name }}
      annotations: {{ merge (dict "kubectl.kubernetes.io/default-container" "node") ($.Values.podAnnotations | default dict) | toJson }}
    spec: {{- include "quorate.pod" (list $ $name (append (last $pod) "proxy")) | nindent 6 }}
      containers:
        - name: node
          args: [node, run]
          {{- include "quorate.node" $pod | nindent 10 }}
          ports:
            - {name: api, containerPort: 7238, protocol: TCP}
            - {name: peer, containerPort: 7238, protocol: UDP}
          startupProbe:
            httpGet: {path: /livez, port: api, scheme: {{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: {{ mul $.Values.startMinutes 12 }}
          livenessProbe:
            httpGet: {path: /livez, port: api, scheme: {{ $scheme }}}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: api, scheme: {{ $scheme }}}
            # A quorum makes a member ready. It needs up to 4 s for its other links, before the next may go.
            successThreshold: 2
            periodSeconds: 5
            timeoutSeconds: 5
        {{- with $.Values.proxy.ports }}
        - name: proxy
          args:
            - proxy
            - --shared
            {{- range $protocol, $port := . }}
            - --{{ $protocol }}=[::]:{{ $port }}
            {{- end }}
            - --tls-cert=/proxy-tls/tls.crt
            - --tls-key=/proxy-tls/tls.key
            {{- if $.Values.proxy.clientsSecret }}
            - --tls-clients=/proxy-clients/ca.crt
            {{- end }}
            {{- if $.Values.proxy.usersSecret }}
            - --users=/proxy-users/users.toml
            {{- end }}
            - --metrics=[::]:{{ $metrics }}
            {{- range $.Values.proxy.args }}
            - {{ quote . }}
            {{- end }}
          {{- include "quorate.container" (list $ dict) | nindent 10 }}
          resources: {{ toJson $.Values.proxy.resources }}
          volumeMounts:
            # Keeps the proxy's sessions and history, and hides the node's data.
            - {name: data, mountPath: /data, subPath: proxy}
            - {name: data, mountPath: /tmp, subPath: .proxy-tmp}
            - {name: ledger, mountPath: /ledger, readOnly: true}
            - {name: client, mountPath: /client, readOnly: true}
            {{- range $volume, $_ := include "quorate.proxySecrets" $ | fromJson }}
            - {name: {{ $volume }}, mountPath: /{{ $volume }}, readOnly: true}
            {{- end }}
          ports:
            {{- range $protocol, $port := . }}
            - {name: {{ $protocol }}, containerPort: {{ $port }}, protocol: TCP}
            {{- end }}
            - {name: proxy-metrics, containerPort: {{ $metrics }}, protocol: TCP}
          # This port opens before the proxy loads its state, so a long start needs no probe of its own.
          livenessProbe:
            httpGet: {path: /livez, port: proxy-metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /health, port: proxy-metrics}
            periodSeconds: 5
            timeoutSeconds: 5
        {{- end }}
{{- end }}

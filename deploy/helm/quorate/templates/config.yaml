apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-config
  labels: {{- include "quorate.labels" . | nindent 4 }}
data:
  quorate.toml: |
    [node]
    dir = "/data/data"
    genesis = "/ledger/genesis.toml"
    keys = "/keys"

    [api]
    listen = "[::]:7238"
    {{- if .Values.tls }}
    tls-cert = "/keys/tls.pem"
    tls-key = "/keys/tls-key.pem"

    [peer]
    gateways-trust = "/ledger/trust.pem"
    {{- end }}
  # A backup has none of the member's keys.
  backup.toml: |
    [node]
    dir = "/data/data"
    genesis = "/ledger/genesis.toml"

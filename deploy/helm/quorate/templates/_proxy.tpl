{{- /* The proxy's port for probes and metrics, if there is a proxy. Probes have no client certificate. */}}
{{- define "quorate.proxyMetrics" -}}
{{- with .Values.proxy }}
{{- if .ports }}{{ .metricsPort | default 2381 }}{{ end }}
{{- end }}
{{- end }}

{{- /* The Secrets that only the proxy mounts, by the names of their volumes, as JSON. */}}
{{- define "quorate.proxySecrets" -}}
{{- $secrets := dict }}
{{- range $kind := list "tls" "clients" "users" }}
{{- with and $.Values.proxy.ports (get $.Values.proxy (print $kind "Secret")) }}
{{- $_ := set $secrets (print "proxy-" $kind) . }}
{{- end }}
{{- end }}
{{- toJson $secrets }}
{{- end }}

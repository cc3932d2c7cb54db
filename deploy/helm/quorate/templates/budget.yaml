apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ quote .Release.Name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  # Unlike maxUnavailable, this also counts a member that a task has stopped.
  minAvailable: {{ sub (len .Values.members) .Values.maxUnavailable }}
  selector:
    matchLabels: {{- include "quorate.replicas" . | nindent 6 }}
